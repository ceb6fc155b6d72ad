"""What the disk takes when nothing else is done: writes and syncs, without a broker or a network."""

import mmap
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

HUGE_PAGE = 2 << 20
ALLOCATED_AT_ONCE = 64 << 20


class Writes(NamedTuple):
    """Each of some threads appends so many bytes to a file of its own, syncs them, and starts again."""

    threads: int
    size: int
    # The requests that one write stands for.
    requests: int


def synced_appends(folder, size):
    """Yields after each append. Direct writes from huge pages are the fastest way that we know."""
    with tempfile.NamedTemporaryFile(dir=folder) as named:
        memory = mmap.mmap(-1, -(-size // HUGE_PAGE) * HUGE_PAGE, mmap.MAP_PRIVATE)
        if os.path.exists("/sys/kernel/mm/transparent_hugepage"):
            memory.madvise(mmap.MADV_HUGEPAGE)
        memory.write(os.urandom(size))
        with open(os.open(named.name, os.O_WRONLY | os.O_DIRECT), "wb", buffering=0) as file:
            allocated = 0
            while True:
                if file.tell() + size > allocated:
                    os.posix_fallocate(file.fileno(), allocated, ALLOCATED_AT_ONCE)
                    allocated += ALLOCATED_AT_ONCE
                file.write(memoryview(memory)[:size])
                os.fdatasync(file)
                yield


def rates(folder, writes, copies, seconds):
    """The rates, under their names in a result of `ottla bench`. Each byte is written `copies` times."""

    def per_second(appends):
        next(appends)
        began = time.monotonic()
        for count, _ in enumerate(appends, 1):
            if (took := time.monotonic() - began) >= seconds:
                return count / took

    # The list keeps the files until all threads have ended. A deletion would slow the others down.
    files = [synced_appends(folder, writes.size) for _ in range(writes.threads * copies)]
    with ThreadPoolExecutor(len(files)) as threads:
        rate = sum(threads.map(per_second, files)) / copies
    return {"megabytes_per_second": rate * writes.size / 1e6, "requests_per_second": rate * writes.requests}
