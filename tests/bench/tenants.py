#!/usr/bin/env python3
"""Measures clients with quotas, huge batches, old times or large groups beside a light load, on Ottla and on Kafka in turns. Prints a table in Markdown."""

import os
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from typing import NamedTuple

sys.dont_write_bytecode = True
import turns  # noqa: E402
from lagging import catch_up, meter, wire  # noqa: E402

# As on a node with little memory.
SETTINGS = [f"queued.max.request.bytes={256 << 20}"]
PARTITIONS = 12
CONSUMER_GROUP_HEARTBEAT, COORDINATOR_IS_LOADING = 68, (14, 15, 16)
HUGE = "--batch 20000 --num-records 720000 --connections 3 --in-flight 2"


def together(clients, work):
    with ThreadPoolExecutor(clients) as threads:
        return list(threads.map(lambda _: work(), range(clients)))


# Each of these functions prepares a topic, and returns the work that is measured.


def huge_batches(side, ottla, topic):
    return partial(ottla, f"bench produce --topic {topic} {HUGE}")


def huge_backlog(side, ottla, topic):
    huge_batches(side, ottla, topic)()
    return partial(together, 3, lambda: catch_up(side, topic, dict.fromkeys(range(PARTITIONS), 0)))


def throttled_producers(side, ottla, topic):
    """Their quota is used up for ten seconds. Each gives up when it has waited for twelve."""
    ottla(f"quota set --client {topic} producer_byte_rate=900000")
    batch = {0: wire.batch([bytes(900_000)], timestamp=int(time.time() * 1e3))}
    with closing(wire.Connection(side.address, topic)) as link:
        link.produce(topic, dict.fromkeys(range(PARTITIONS), wire.batch([bytes(1_500_000)])))
        link.produced()

    def produce():
        with closing(wire.Connection(side.address, topic, limit=12)) as link, suppress(TimeoutError):
            link.produce(topic, batch)
            link.produced()

    return partial(together, 400, produce)


def search_after_a_backfill(side, ottla, topic):
    now = int(time.time() * 1e3)
    first, old, last = (wire.batch([bytes(500_000)], timestamp=now + it) for it in (0, -3_600_000, 2))
    with closing(wire.Connection(side.address)) as link:
        for batch in [first, *[old] * 1_600, last]:
            link.produce(topic, {0: batch})
            link.produced()

    def search():
        with closing(wire.Connection(side.address)) as link:
            link.list_offset(topic, 0, now + 1)

    return search


def two_subscriptions(side, ottla, group):
    """As during a deployment, half of 600 members have one more topic. Twenty further ones join."""
    names = [f"wide-{number}" for number in range(1_000)]
    with closing(wire.Connection(side.address)) as link:
        for name in names:
            with suppress(wire.Refused):
                link.create_topic(name, 1)
        while link.find_coordinator(group)[0]:
            time.sleep(0.1)

    def text(it):
        return bytes([len(it) + 1]) + it.encode()

    def join(members):
        with closing(wire.Connection(side.address)) as link:
            for member in members:
                topics = names[member % 2 :]
                count = bytes([(len(topics) + 1) % 128 + 128, (len(topics) + 1) // 128])
                # Epoch 0, no instance id, no rack, and the rebalance timeout. After the topics: no assignor, and no partitions.
                head = b"\0" + text(group) + text(f"{member:04}") + struct.pack(">ibbi", 0, 0, 0, 60_000)
                body = head + count + b"".join(map(text, topics)) + b"\0\1\0"
                while (error := link.call(CONSUMER_GROUP_HEARTBEAT, 0, body).num("5xh")) in COORDINATOR_IS_LOADING:
                    time.sleep(0.1)
                if error:
                    raise wire.Refused("ConsumerGroupHeartbeat", error)

    join(range(600))
    return partial(join, range(600, 620))


class Row(NamedTuple):
    name: str
    prepare: object
    # Of the light load. Only larger requests need the memory that all clients share.
    record_bytes: int = 100


ROWS = [
    Row("huge-batches", huge_batches),
    Row("huge-backlog", huge_backlog),
    Row("backfill-search", search_after_a_backfill),
    Row("two-subscriptions", two_subscriptions),
    Row("throttled", throttled_producers, 50_000),
]


def measure(args, row, side):
    topic, ottla = f"{row.name}-{os.urandom(4).hex()}", partial(side.ask, args.ottla)
    ottla(f"topic create {topic} -p {PARTITIONS} -r {side.nodes} -c max.message.bytes=30000000")
    # The other brokers learn of it, and open its logs.
    time.sleep(1)
    work, used = row.prepare(side, ottla, topic), meter(side)
    seconds, _, slowest = turns.beside_a_light_load(args, side, work, row.record_bytes)
    figures = {"ms": seconds * 1e3, **used(), "slowest other record, ms": slowest}
    ottla(f"topic delete {topic} --yes")
    return figures


if __name__ == "__main__":
    parser = turns.parser(__doc__, ROWS)
    parser.add_argument("--nodes", type=int, default=1, metavar="N", help="nodes and replicas; only huge-batches works with several")
    turns.compare(parser.parse_args(), ROWS, measure, SETTINGS)
