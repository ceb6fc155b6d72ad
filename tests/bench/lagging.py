#!/usr/bin/env python3
"""Measures groups that are behind the end of a topic, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import json
import os
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402
from support import wire  # noqa: E402

# Seconds. The first two periods are not measured.
PERIOD = 4
WARM_UP, MEASURED = 2 * PERIOD, 2 * PERIOD


def offset_after(records, offset):
    """Kafka can cut the last batch off."""
    at = 0
    while at + 27 <= len(records):
        base, length, last_delta = struct.unpack_from(">qi11xi", records, at)
        at += 12 + length
        if at <= len(records):
            offset = base + last_delta + 1
    return offset


def catch_up(side, topic, positions):
    """Reads what the topic has now. Returns the milliseconds."""
    began, ends, behind = time.monotonic(), {}, dict(positions)
    with closing(wire.Connection(side.address, limit=120)) as link:
        while behind:
            for index, (error, end, records) in link.fetch(topic, behind, max_wait=0).items():
                if error:
                    raise wire.Refused("Fetch", error)
                positions[index] = offset_after(records, positions[index])
                ends.setdefault(index, end)
            behind = {index: at for index, at in positions.items() if at < ends[index]}
    return (time.monotonic() - began) * 1e3


def meter(side):
    """Returns a function that tells what the brokers have used since this call."""

    def used():
        counters = [dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines()) for pid in side.pids]
        return {"read from the disk, MB": sum(int(it["read_bytes"]) for it in counters) / 1e6, "CPU s": side.cpu_seconds()}

    before = used()
    return lambda: {name: value - before[name] for name, value in used().items()}


def latencies(output):
    return json.loads(output)["series"][0]["latency_ms"]


def of_producer(load):
    return {f"producer's {it}, ms": latencies(load.result())[it] for it in ("p50", "p99")}


def micro_batches(args, row, side, topic):
    """Each group wakes once in a period, and reads what has come, as a job of Spark does."""
    began = time.monotonic()

    def group(number):
        positions, times = dict.fromkeys(range(row.partitions), 0), []
        for second in range(0, WARM_UP + MEASURED, PERIOD):
            time.sleep(max(0, began + second + PERIOD * number / row.groups - time.monotonic()))
            times.append(catch_up(side, topic, positions))
        return median(times[WARM_UP // PERIOD :])

    with ThreadPoolExecutor(row.groups + 1) as threads:
        load = threads.submit(side.ask, args.ottla, f"bench produce --topic {topic} {row.load} --warm-up {WARM_UP}s -d {MEASURED}s --output json")
        times = threads.map(group, range(row.groups))
        time.sleep(WARM_UP)
        used = meter(side)
        return {"a micro-batch, ms": median(times), **of_producer(load), **used()}


def first_pause(args, row, side, topic):
    """A group that has kept up stops for six seconds, as in a deployment."""
    positions, used = dict.fromkeys(range(row.partitions), 0), meter(side)
    with ThreadPoolExecutor(1) as threads:
        load = threads.submit(side.ask, args.ottla, f"bench produce --topic {topic} {row.load} --warm-up 1s -d 9s --output json")
        for seconds in [0.02] * 50 + [6]:
            time.sleep(seconds)
            ms = catch_up(side, topic, positions)
        return {"ms": ms, **of_producer(load), **used()}


def fill(args, side, topic, megabytes):
    """The page cache does not keep these records."""
    side.ask(args.ottla, f"bench produce --topic {topic} --num-records {megabytes * 1000}")
    wait_for_the_disk(side.folder)
    for segment in side.folder.glob(f"**/{topic}-*/*.log"):
        with open(segment) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def from_the_start(args, row, side, topic):
    """All groups read old records at the same time. The load goes to another topic."""
    fill(args, side, topic, 300)
    used = meter(side)
    with ThreadPoolExecutor(row.groups + 1) as threads:
        load = threads.submit(side.ask, args.ottla, f"bench produce {row.load} --warm-up 1s -d 4s --output json")
        time.sleep(1)
        times = threads.map(lambda _: catch_up(side, topic, dict.fromkeys(range(row.partitions), 0)), range(row.groups))
        return {"ms": max(times), **of_producer(load), **used()}


def at_the_end(args, row, side, topic):
    used = meter(side)
    output = side.ask(args.ottla, f"bench e2e --topic {topic} {row.load} --consumers {row.groups} --warm-up 1s -d 4s --output json")
    return {"p50 to a consumer, ms": latencies(output)["p50"], **used()}


class Row(NamedTuple):
    name: str
    run: object
    partitions: int
    groups: int
    load: str


ROWS = [
    Row("one-group", micro_batches, 4, 1, "--rate 40000 --batch 60"),
    Row("four-groups", micro_batches, 4, 4, "--rate 40000 --batch 60"),
    Row("small-batches", micro_batches, 4, 4, "--rate 20000 --batch 15"),
    Row("fast", micro_batches, 4, 1, "--rate 200000 --batch 60"),
    Row("first-pause", first_pause, 4, 1, "--rate 40000 --batch 60"),
    Row("backfill", from_the_start, 4, 1, "--rate 40000 --batch 60"),
    Row("start-together", from_the_start, 20, 10, "--rate 200 --record-size 100"),
    Row("large-records", at_the_end, 1, 10, "--rate 1 --batch 1 --connections 1 --record-size 10MB"),
]


def measure(args, row, side):
    topic = f"{row.name}-{os.urandom(4).hex()}"
    side.ask(args.ottla, f"topic create {topic} -p {row.partitions} -c max.message.bytes=20000000")
    wait_for_the_disk(side.folder)
    side.ask(args.ottla, f"topic offsets {topic}")
    figures = row.run(args, row, side, topic)
    side.ask(args.ottla, f"topic delete {topic} --yes")
    return figures


if __name__ == "__main__":
    turns.compare(turns.parser(__doc__, ROWS).parse_args(), ROWS, measure)
