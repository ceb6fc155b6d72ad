#!/usr/bin/env python3
"""Restarts one of three nodes beside real clients, and shows how long they wait in each step. Needs confluent-kafka."""

import itertools
import os
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

sys.dont_write_bytecode = True
import cloud_disk  # noqa: E402
from brokers import parser_with_sides, plain_environment, sides_of  # noqa: E402

NODES = 3
# With so many, each node is probably a coordinator.
GROUPS = 6
RACKS = ["-Xbroker.rack=rack-{id}", "-Xreplica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"]
RECORD = b"x" * 1000
# After each step, for the clients to notice it.
SETTLE_SECONDS = 3


class Clients:
    """A producer sends records to all partitions in turn, a consumer reads them, and some groups commit all the time."""

    def __init__(self, args, address):
        self.args, self.is_done, self.errors = args, False, []
        self.settings = {"bootstrap.servers": address, "log_level": 0}
        # When each wait has begun, and how long it was.
        self.waits = {"producer": [], "consumer": [], "commit": []}
        readers = [self.consume, *(partial(self.commit, f"group-{it}") for it in range(GROUPS))]
        self.threads = [threading.Thread(target=self.run, args=[it], daemon=True) for it in [self.produce, *readers * args.consumers]]
        for thread in self.threads:
            thread.start()

    def run(self, client):
        try:
            client()
        except Exception as error:
            self.errors.append(repr(error))

    def note(self, who, began, error):
        if error:
            self.errors.append(f"{who}: {error}")
        self.waits[who].append((began, time.time() - began))

    def produce(self):
        settings = dict(it.split("=", 1) for it in self.args.producer)
        producer, began = Producer({**self.settings, "enable.idempotence": True, **settings}), time.monotonic()
        for number in itertools.takewhile(lambda _: not self.is_done, itertools.count()):
            time.sleep(max(0, began + number / self.args.batches - time.monotonic()))
            for _ in range(self.args.records):
                producer.produce("load", RECORD, partition=number % self.args.partitions, on_delivery=self.delivered)
            producer.poll(0)
        producer.flush()

    def delivered(self, error, record):
        self.note("producer", time.time() - (record.latency() or 0), error)

    def consume(self):
        consumer = Consumer({**self.settings, "group.id": "reader", "enable.auto.commit": False, "client.rack": f"rack-{NODES}"})
        consumer.assign([TopicPartition("load", index, 0) for index in range(self.args.partitions)])
        while self.threads[0].is_alive() or len(self.waits["consumer"]) < len(self.waits["producer"]):
            if (record := consumer.poll(0.1)) is not None:
                self.note("consumer", record.timestamp()[1] / 1e3, record.error())

    def commit(self, group):
        consumer, began = Consumer({**self.settings, "group.id": group}), time.time()
        while True:
            # After a refusal, the wait goes on.
            with suppress(KafkaException):
                consumer.commit(offsets=[TopicPartition("load", 0, 0)], asynchronous=False)
                self.note("commit", began, None)
                if self.is_done:
                    return
                time.sleep(0.02)
                began = time.time()

    def finish(self):
        self.is_done = True
        for thread in self.threads:
            thread.join(60)
            if thread.is_alive():
                self.errors.append("a client still waits, a minute after the last step")
                break
        if self.errors:
            raise SystemExit(self.errors[0])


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
        os.kill(pid, signal.SIGKILL if args.kill else signal.SIGTERM)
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
        side.start(stack, *program, "-Xauto.leader.rebalance.enable=false", *RACKS * args.racks)
        side.ask(args.ottla, f"topic create load -p {args.partitions} -r {NODES} -c min.insync.replicas=2")
        clients, rows = Clients(args, side.address), []
        time.sleep(args.prime if side.is_kafka else 15)
        began = time.time()
        for step in steps(args, stack, side):
            rows.append((step, began, time.time()))
            time.sleep(SETTLE_SECONDS)
            began = time.time()
        clients.finish()
    for (who, all_waits), (step, began, ended) in itertools.product(clients.waits.items(), rows):
        if waits := sorted(wait for at, wait in all_waits if began <= at < ended + SETTLE_SECONDS):
            cells = [f"{waits[int(share * (len(waits) - 1))] * 1e3:.0f}" for share in (0.5, 0.99, 1)]
            print("| " + " | ".join([name, who, step, f"{ended - began:.1f}", *cells]) + " |", flush=True)


def main():
    parser = parser_with_sides(__doc__)
    add = parser.add_argument
    add("--partitions", type=int, default=600, help="each has three replicas (default: 600)")
    add("--batches", type=int, default=500, help="batches a second (default: 500)")
    add("--records", type=int, default=8, help="records of 1 KB in a batch (default: 8)")
    add("--down", type=int, default=10, help="seconds for which the node stays down (default: 10)")
    add("--prime", type=int, default=90, help="seconds of load that Kafka gets first (default: 90)")
    add("--producer", action="append", default=[], metavar="KEY=VALUE", help="a setting of librdkafka, such as retry.backoff.ms=5")
    add("--consumers", action="store_true", help="also read the records, and commit offsets")
    add("--racks", action="store_true", help="the consumer reads from the node that restarts, also where that is a follower")
    add("--kill", action="store_true", help="stop the node with SIGKILL")
    add("--cloud-disks", action="store_true", help="give each node a model of a cloud disk; needs root")
    args = parser.parse_args()
    print("| side | who waits | step | seconds | p50, ms | p99 | slowest |\n|---|---|---|--:|--:|--:|--:|")
    for side in sides_of(args):
        measure(args, *side)


if __name__ == "__main__":
    main()
