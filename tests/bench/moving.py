#!/usr/bin/env python3
"""Moves replicas between four models of cloud disks, on Ottla and on Kafka in turns. Needs root, and 8 GiB of memory."""

import os
import struct
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
import cloud_disk  # noqa: E402
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402
from lagging import forget_pages, wire  # noqa: E402

ALTER_REPLICA_LOG_DIRS = 34
DISKS = 4


class Row(NamedTuple):
    name: str
    partitions: int
    megabytes: int
    segment_bytes: int
    # The partitions take turns: from disk 1 to disk 2, from 3 to 0.
    routes: int = 1


ROWS = [
    Row("large-segment", 1, 600, 1 << 30),
    Row("many-segments", 1, 300, 1 << 20),
    Row("small-logs", 40, 80, 1 << 30),
    Row("four-disks", 4, 600, 1 << 30, routes=2),
]


def move(args, side, topic, disks):
    """Moves each partition to its disk, and waits for that."""
    dirs = [disk / side.name for disk in args.disks]
    body = struct.pack(">i", len(set(disks)))
    for disk in set(disks):
        indexes = [index for index, it in enumerate(disks) if it == disk]
        body += wire.string(str(dirs[disk])) + struct.pack(">i", 1) + wire.string(topic)
        body += struct.pack(f">{len(indexes) + 1}i", len(indexes), *indexes)
    with closing(wire.Connection(side.address)) as link:
        link.call(ALTER_REPLICA_LOG_DIRS, 1, body)
    deadline = time.monotonic() + 120
    for index, disk in enumerate(disks):
        while [it for it in dirs if (it / f"{topic}-{index}").exists()] != [dirs[disk]]:
            if time.monotonic() > deadline:
                raise SystemExit(f"{side.name} has not moved {topic}-{index}")
            time.sleep(0.02)


def slowest_record(side, topic, is_done):
    """Writes to the first partition. Returns the milliseconds of the longest wait, with its retries."""
    slowest, batch = 0, wire.batch([b"x" * 100], timestamp=int(time.time() * 1e3))
    with closing(wire.Connection(side.address, limit=120)) as link:
        while not is_done.wait(0.01):
            began, error = time.monotonic(), True
            while error:
                link.produce(topic, {0: batch})
                error, _ = link.produced()[1][0]
            slowest = max(slowest, time.monotonic() - began)
    return slowest * 1e3


def measure(args, row, side):
    moved, *_ = topics = [f"{it}-{os.urandom(4).hex()}" for it in ("moved", "source", "target")]
    sources = [1 + index % row.routes * 2 for index in range(row.partitions)]
    for topic, disks in zip(topics, [sources, [1], [2]]):
        side.ask(args.ottla, f"topic create {topic} -p {len(disks)} -c segment.bytes={row.segment_bytes}")
        side.ask(args.ottla, f"topic offsets {topic}")
        move(args, side, topic, disks)
    side.ask(args.ottla, f"bench produce --topic {moved} --num-records {row.megabytes * 1000}")
    for disk in args.disks:
        forget_pages(disk, moved)
    is_done = threading.Event()
    with ThreadPoolExecutor(len(topics)) as threads, ExitStack() as stack:
        stack.callback(is_done.set)
        waits = threads.map(lambda it: slowest_record(side, it, is_done), topics)
        time.sleep(0.5)
        began = time.monotonic()
        move(args, side, moved, [(it + 1) % DISKS for it in sources])
        seconds = time.monotonic() - began
        time.sleep(1)
    for topic in topics:
        side.ask(args.ottla, f"topic delete {topic} --yes")
    wait_for_the_disk(args.disks[2])
    names = [f"slowest record {it}, ms" for it in ("of a moved log", "on the old disk", "on the new disk")]
    return {"seconds": seconds, **dict(zip(names, waits))}


def main():
    args = turns.parser(__doc__, ROWS).parse_args()
    with ExitStack() as stack:
        args.disks = [Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-"))) for _ in range(DISKS)]
        for disk in args.disks:
            cloud_disk.mount(stack, cloud_disk.parser().parse_args([str(disk), "--gib=2"]))
        turns.compare(args, ROWS, measure, ["log.dirs=" + ",".join(f"{it}/{{side}}" for it in args.disks)])


if __name__ == "__main__":
    main()
