#!/usr/bin/env python3
"""Restarts one of three nodes beside a real producer, and shows how long its records wait in each step. Needs confluent-kafka."""

import itertools
import os
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

sys.dont_write_bytecode = True
import cloud_disk  # noqa: E402
from brokers import parser_with_sides, plain_environment, sides_of  # noqa: E402

NODES = 3
RECORD = b"x" * 1000
# After each step, for the clients to notice it.
SETTLE_SECONDS = 3


class Load(threading.Thread):
    """Sends records to all partitions in turn. The wait of a record counts for the step in which it was sent."""

    def __init__(self, args, address):
        super().__init__(daemon=True)
        self.args, self.waits, self.errors, self.is_done = args, [], [], False
        settings = dict(it.split("=", 1) for it in args.producer)
        self.producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0, **settings})

    def delivered(self, waits, error, record):
        (self.errors if error else waits).append(error or record.latency())

    def run(self):
        began = time.monotonic()
        for number in itertools.takewhile(lambda _: not self.is_done, itertools.count()):
            time.sleep(max(0, began + number / self.args.batches - time.monotonic()))
            for _ in range(self.args.records):
                self.producer.produce("load", RECORD, partition=number % self.args.partitions, on_delivery=partial(self.delivered, self.waits))
            self.producer.poll(0)

    def finish(self):
        self.is_done = True
        self.join()
        self.producer.flush()
        if self.errors:
            raise SystemExit(f"a record was refused: {self.errors[0]}")


def steps(args, stack, side):
    """Yields the name of each step when it is done."""
    admin = AdminClient({"bootstrap.servers": side.address, "log_level": 0})

    def wait_until(holds):
        while not all(map(holds, admin.list_topics("load", 60).topics["load"].partitions.values())):
            time.sleep(0.5)

    pid = side.pids[-1]
    command, folder = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1], os.readlink(f"/proc/{pid}/cwd")
    time.sleep(5)
    yield "nothing happens"
    with os.fdopen(os.pidfd_open(pid)) as ended:
        os.kill(pid, signal.SIGTERM)
        select.select([ended], [], [])
    yield "the node stops"
    time.sleep(args.down)
    yield "it is down"
    with open(side.folder / f"{NODES}.log", "a") as log:
        process = stack.enter_context(subprocess.Popen(command, cwd=folder, env=plain_environment(), stdout=log, stderr=log))
    stack.callback(process.kill)
    wait_until(lambda it: len(it.isrs) == NODES)
    yield "it starts and catches up"
    side.ask(args.ottla, "cluster partitions elect")
    wait_until(lambda it: it.leader == it.replicas[0])
    yield "its leaders return"


def measure(args, kind, name, program):
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        side = kind(name, folder, NODES, args.port)
        for id in range(1, NODES + 1) if args.cloud_disks else []:
            disk = cloud_disk.parser().parse_args([str(side.folder / f"data-{id}"), "--gib=4"])
            disk.folder.mkdir()
            cloud_disk.mount(stack, disk)
        side.start(stack, *program, "-Xauto.leader.rebalance.enable=false")
        side.ask(args.ottla, f"topic create load -p {args.partitions} -r {NODES} -c min.insync.replicas=2")
        load, rows = Load(args, side.address), []
        load.start()
        time.sleep(args.prime if side.is_kafka else 15)
        load.waits, began = [], time.monotonic()
        for step in steps(args, stack, side):
            rows.append((step, time.monotonic() - began, load.waits))
            time.sleep(SETTLE_SECONDS)
            load.waits, began = [], time.monotonic()
        load.finish()
    for step, seconds, waits in rows:
        waits.sort()
        cells = [f"{waits[int(share * (len(waits) - 1))] * 1e3:.0f}" for share in (0.5, 0.99, 1)]
        print("| " + " | ".join([name, step, f"{seconds:.1f}", *cells]) + " |", flush=True)


def main():
    parser = parser_with_sides(__doc__)
    add = parser.add_argument
    add("--partitions", type=int, default=600, help="each has three replicas (default: 600)")
    add("--batches", type=int, default=500, help="batches a second (default: 500)")
    add("--records", type=int, default=8, help="records of 1 KB in a batch (default: 8)")
    add("--down", type=int, default=10, help="seconds for which the node stays down (default: 10)")
    add("--prime", type=int, default=90, help="seconds of load that Kafka gets first (default: 90)")
    add("--producer", action="append", default=[], metavar="KEY=VALUE", help="a setting of librdkafka, such as retry.backoff.ms=5")
    add("--cloud-disks", action="store_true", help="give each node a model of a cloud disk; needs root")
    args = parser.parse_args()
    print("| side | step | seconds | p50, ms | p99 | slowest |\n|---|---|--:|--:|--:|--:|")
    for side in sides_of(args):
        measure(args, *side)


if __name__ == "__main__":
    main()
