#!/usr/bin/env python3
"""Works off a queue in which a few tasks wait, and prints a table in Markdown. Kafka has no delays, so `--against` is another Ottla."""

import os
import sys
import time
from typing import NamedTuple

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

sys.dont_write_bytecode = True
import turns  # noqa: E402

TASKS, ONE_IN = 300_000, 200
SETTINGS = "share.auto.offset.reset=earliest ottla.share.backoff.ms=300 ottla.share.not.before.header=at"


class Row(NamedTuple):
    name: str
    fails: bool = False
    is_delayed: bool = False


ROWS = [Row("plain"), Row("retries", fails=True), Row("new-worker", is_delayed=True)]


def send(side, name, count, is_delayed=False):
    producer = Producer({"bootstrap.servers": side.address, "batch.size": 16_384, "queue.buffering.max.messages": 0})
    tomorrow = {"at": str(int(time.time() + 86_400) * 1_000)}
    for number in range(count):
        producer.produce(name, bytes(1_000), headers=tomorrow if is_delayed and number % ONE_IN == 0 else None)
    if producer.flush(120):
        raise SystemExit(f"{side.name} has not taken all tasks")


def work(side, name, count, fails=False):
    """A new worker finishes so many tasks."""
    began, before = time.monotonic(), side.cpu_seconds()
    with ShareConsumer({"bootstrap.servers": side.address, "group.id": name, "share.acknowledgement.mode": "explicit"}) as worker:
        worker.subscribe([name])
        while count > 0:
            if time.monotonic() > began + 120:
                raise SystemExit(f"{side.name} has not delivered {count} tasks")
            for task in worker.poll(1):
                has_failed = fails and task.offset() % ONE_IN == 0 and task.delivery_count() == 1
                worker.acknowledge(task, AcknowledgeType.RELEASE if has_failed else AcknowledgeType.ACCEPT)
                count -= not has_failed
        worker.commit_sync()
        return {"s": time.monotonic() - began, "CPU s": side.cpu_seconds() - before}


def measure(args, row, side):
    name = f"tasks-{os.urandom(4).hex()}"
    side.ask(args.ottla, f"topic create {name} -p 1")
    side.ask(args.ottla, f"config set --group {name} {SETTINGS}")
    send(side, name, TASKS, row.is_delayed)
    if not row.is_delayed:
        return work(side, name, TASKS, row.fails)
    work(side, name, TASKS - TASKS // ONE_IN)
    send(side, name, 1)
    return work(side, name, 1)


if __name__ == "__main__":
    parser = turns.parser(__doc__, ROWS)
    parser.set_defaults(against="nothing")
    turns.compare(parser.parse_args(), ROWS, measure)
