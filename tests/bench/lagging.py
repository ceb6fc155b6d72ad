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


def fetch(link, topic, positions, max_wait=0, **limits):
    """Advances the positions. Returns the high watermarks."""
    answers = link.fetch(topic, positions, max_wait, **limits)
    for index, (error, _, records) in answers.items():
        if error:
            raise wire.Refused("Fetch", error)
        positions[index] = offset_after(records, positions[index])
    return {index: end for index, (_, end, _) in answers.items()}


def catch_up(side, topic, positions, ends=(), **limits):
    """Reads up to the `ends`, or what the topic has now. Returns the milliseconds."""
    began, ends, behind = time.monotonic(), dict(ends), dict(positions)
    with closing(wire.Connection(side.address, limit=120)) as link:
        while behind:
            ends = fetch(link, topic, behind, **limits) | ends
            positions |= behind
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


def fill(args, side, topic, megabytes, options=""):
    """The page cache does not keep these records."""
    side.ask(args.ottla, f"bench produce --topic {topic} --num-records {megabytes * 1000} {options}")
    forget_pages(side.folder, topic)


def forget_pages(folder, topic):
    wait_for_the_disk(folder)
    for segment in folder.glob(f"**/{topic}-*/*.log"):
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


def slow_sink(args, row, side, topic):
    """A consumer of old records needs three seconds for each answer."""
    fill(args, side, topic, 100)
    positions, times = dict.fromkeys(range(row.partitions), 0), []
    with closing(wire.Connection(side.address)) as link:
        for seconds in (0, 3):
            fetch(link, topic, positions)
            time.sleep(seconds)
        used = meter(side)
        for _ in range(6):
            began = time.monotonic()
            fetch(link, topic, positions)
            times.append((time.monotonic() - began) * 1e3)
            time.sleep(3)
    return {"slowest fetch, ms": max(times), **used()}


def tasks(args, row, side, topic):
    """Each task has a connection of its own, and reads 8 MB from the start of one partition. So do Spark and kafka-go."""
    fill(args, side, topic, 16 * row.partitions)
    began, used = time.monotonic(), meter(side)
    with ThreadPoolExecutor(row.groups) as threads:
        list(threads.map(lambda index: catch_up(side, topic, {index: 0}, {index: 8000}), range(row.partitions)))
    return {"ms": (time.monotonic() - began) * 1e3, **used()}


def small_limit(args, row, side, topic):
    """Each batch exceeds `max.partition.fetch.bytes`, so an answer has only one."""
    fill(args, side, topic, 400, row.load)
    used, indexes = meter(side), range(row.partitions)
    return {"ms": catch_up(side, topic, dict.fromkeys(indexes, 0), dict.fromkeys(indexes, 1000), max_bytes=65536), **used()}


def large_minimum(args, row, side, topic):
    """Consumers wait for a megabyte of small records."""

    def group(_):
        positions = dict.fromkeys(range(row.partitions), 0)
        with closing(wire.Connection(side.address)) as link:
            while not load.done():
                fetch(link, topic, positions, 2500, min_bytes=1_000_000)

    used = meter(side)
    with ThreadPoolExecutor(row.groups + 1) as threads:
        load = threads.submit(side.ask, args.ottla, f"bench produce --topic {topic} {row.load} --warm-up 500ms -d 4s --output json")
        list(threads.map(group, range(row.groups)))
    return {**of_producer(load), **used()}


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
    Row("slow-sink", slow_sink, 4, 1, ""),
    Row("few-tasks", tasks, 48, 2, ""),
    Row("many-tasks", tasks, 48, 48, ""),
    Row("small-limit", small_limit, 50, 1, "--batch 250"),
    Row("large-minimum", large_minimum, 1, 4, "--rate 2000 --batch 1 --record-size 100 --acks 1"),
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
