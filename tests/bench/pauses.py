#!/usr/bin/env python3
"""Shows whether the host stops this virtual machine when its cores and its disk are busy at the same time, and what new and freed memory cost. No broker runs."""

import argparse
import mmap
import os
import sys
import time
from multiprocessing import Pool
from statistics import median

sys.dont_write_bytecode = True
from disk import HUGE_PAGE, synced_appends  # noqa: E402

SECONDS = 5
# The scheduler of the guest causes shorter ones.
PAUSE_SECONDS_MIN = 0.01
NEW_MEMORY_BYTES = 2 << 30


def spin(core):
    """Keeps a core busy. Returns the start and the end of each time in which it did not run."""
    os.sched_setaffinity(0, {core})
    pauses, last = [], time.monotonic()
    end = last + SECONDS
    while last < end:
        if (now := time.monotonic()) - last >= PAUSE_SECONDS_MIN:
            pauses.append((last, now))
        last = now
    return pauses


def measure(beside):
    """Describes the pauses that all cores have in common, while `beside` is called again and again."""
    cores = os.sched_getaffinity(0)
    with Pool(len(cores)) as processes:
        spinning = processes.map_async(spin, cores, chunksize=1)
        while not spinning.ready():
            beside()
        common, *others = spinning.get()
    for pauses in others:
        overlaps = [(max(one[0], other[0]), min(one[1], other[1])) for one in common for other in pauses]
        common = [(start, end) for start, end in overlaps if end - start >= PAUSE_SECONDS_MIN]
    lengths = [end - start for start, end in common]
    text = f"{len(common)} pauses of all cores, {sum(lengths) / SECONDS:.0%} of the time"
    if len(common) > 2:
        period = median(later[1] - earlier[1] for earlier, later in zip(common, common[1:]))
        text += f"; usually {median(lengths) * 1e3:.0f} ms of each {period * 1e3:.0f} ms"
    return text


def new_memory():
    """A host can take free memory away from its guest, and must then give back each page that a program touches."""
    times = []
    with mmap.mmap(-1, NEW_MEMORY_BYTES, mmap.MAP_PRIVATE) as memory:
        for start in range(0, len(memory), HUGE_PAGE):
            began = time.monotonic()
            memory[start : start + HUGE_PAGE : mmap.PAGESIZE] = bytes(HUGE_PAGE // mmap.PAGESIZE)
            times.append(time.monotonic() - began)
    return f"{HUGE_PAGE / median(times) / 1e6:.0f} MB/s in the median; 2 MiB took {min(times) * 1e3:.1f} to {max(times) * 1e3:.1f} ms"


def slowest_sync(appends):
    start, times = time.monotonic(), []
    while (began := time.monotonic()) < start + 2 * SECONDS:
        next(appends)
        times.append((time.monotonic() - began, began - start))
    took, at = max(times)
    return f"{took * 1e3:.0f} ms, after {at:.1f} s"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", help="a folder on the disk that you want to measure")
    folder = parser.parse_args().data
    small, appends = synced_appends(folder, 4096), synced_appends(folder, 4 << 20)
    print("slowest small sync:", slowest_sync(small))
    print("idle disk:", measure(lambda: time.sleep(0.1)))
    print("busy disk:", measure(lambda: next(appends)))
    print("new memory:", new_memory())
    # The disk can stand still while the host takes that memory back.
    print("slowest small sync after it is freed:", slowest_sync(small))


if __name__ == "__main__":
    main()
