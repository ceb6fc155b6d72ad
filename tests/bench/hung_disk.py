#!/usr/bin/env python3
"""Stops the disk of one of three nodes, and shows how long the records of a real producer wait. Needs root, and confluent-kafka."""

import json
import os
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

sys.dont_write_bytecode = True
import cloud_disk  # noqa: E402
import turns  # noqa: E402
from brokers import parser_with_sides, sides_of  # noqa: E402

NODES, PARTITIONS = 3, 12


class Row(NamedTuple):
    name: str
    is_controller: bool


ROWS = [Row("broker", False), Row("controller", True)]


def produce(producer, seconds, waits):
    """Adds the seconds of each record to `waits`."""

    def delivered(error, record):
        if error:
            raise SystemExit(f"a record was refused: {error}")
        waits.append(record.latency())

    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for partition in range(PARTITIONS):
            producer.produce("load", b"x" * 1000, partition=partition, on_delivery=delivered)
        time.sleep(0.05)
        producer.poll(0)


def measure(args, row, kind, name, program):
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        side, devices = kind(name, folder, NODES, args.port), {}
        for id in range(1, NODES + 1):
            disk = cloud_disk.parser().parse_args([str(side.folder / f"data-{id}"), "--gib=2"])
            disk.folder.mkdir()
            devices[id] = cloud_disk.mount(stack, disk)
        ottla = partial(side.start(stack, *program).ask, args.ottla)
        ottla(f"topic create load -p {PARTITIONS} -r {NODES} -c min.insync.replicas=2")
        producer, waits = Producer({"bootstrap.servers": side.address, "enable.idempotence": True, "log_level": 0}), []
        produce(producer, 5, [])
        leader = json.loads(ottla("cluster quorum status --output json"))["leader"]
        device = devices[leader if row.is_controller else leader % NODES + 1]
        os.kill(device.pid, signal.SIGSTOP)
        try:
            produce(producer, args.seconds, waits)
        finally:
            os.kill(device.pid, signal.SIGCONT)
        produce(producer, 5, waits)
        producer.flush()
        return max(waits)


def main():
    parser = parser_with_sides(__doc__)
    parser.add_argument("--only", default="", metavar="NAME", help="whose disk hangs: broker, or controller")
    parser.add_argument("--seconds", type=int, default=60, help="how long the disk hangs (default: 60)")
    args = parser.parse_args()
    print("| the disk of a | side | slowest record, s |\n|---|---|--:|")
    for row in turns.chosen(args, ROWS):
        for kind, name, program in sides_of(args):
            print(f"| {row.name} | {name} | {measure(args, row, kind, name, program):.1f} |", flush=True)


if __name__ == "__main__":
    main()
