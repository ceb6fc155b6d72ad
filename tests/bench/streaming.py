#!/usr/bin/env python3
"""Does what stream processors do besides reading and writing, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import os
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402
from support import wire  # noqa: E402

DELETE_RECORDS, ADD_PARTITIONS_TO_TXN = 21, 24
TRANSACTIONAL = 0x10
RECORD = [b"x" * 100]


def now():
    return int(time.time() * 1e3)


class Topic(NamedTuple):
    name: str
    partitions: int
    address: str
    link: wire.Connection
    ottla: object

    def each(self, fields):
        """The topics of a request, with the same fields for each partition."""
        partitions = b"".join(struct.pack(">i", it) + fields for it in range(self.partitions))
        return struct.pack(">i", 1) + wire.string(self.name) + struct.pack(">i", self.partitions) + partitions

    def append(self, batch, **options):
        self.link.produce(self.name, dict.fromkeys(range(self.partitions), batch), **options)
        check("Produce", [error for error, _ in self.link.produced()[1].values()])


def check(what, errors):
    if error := next(filter(None, errors), None):
        raise wire.Refused(what, error)


def errors_of(answer, fields):
    """The errors in the topics of an answer. A partition has these `fields` of `struct`, and `h` is its error."""
    ((_, rows),) = answer.array(lambda: (answer.string(), answer.array(lambda: [answer.num(it) for it in fields])))
    return [row[fields.index("h")] for row in rows]


# Each of these functions prepares the topic, and returns what is measured.


def create(topic):
    """A new job gets its partitions. The offsets come when all logs are open."""

    def run():
        topic.ottla(f"topic add-partitions {topic.name} --to 1000")
        topic.ottla(f"topic offsets {topic.name}")

    return run


def first_records(topic):
    """Each log needs its first segment."""
    return lambda: topic.append(wire.batch(RECORD, timestamp=now()))


def purge(topic):
    """Kafka Streams deletes what it has processed of its repartition topics, by default every 30 seconds."""
    for _ in range(3):
        topic.append(wire.batch(RECORD, timestamp=now()))

    def delete_before(offset):
        answer = topic.link.call(DELETE_RECORDS, 1, topic.each(struct.pack(">q", offset)) + struct.pack(">i", 30_000))
        answer.num("i")
        check("DeleteRecords", errors_of(answer, "iqh"))

    delete_before(1)
    topic.append(wire.batch(RECORD, timestamp=now()))
    return lambda: delete_before(2)


def search(topic):
    """A job starts at a point in time."""
    first = now() - 100
    for step in range(20):
        topic.append(wire.batch([b"x" * 4_000], timestamp=first + step))
    request = struct.pack(">i", -1) + topic.each(struct.pack(">q", first + 10))
    return lambda: check("ListOffsets", errors_of(topic.link.call(wire.LIST_OFFSETS, 1, request), "ihqq"))


def begin_transaction(topic):
    name = wire.string(topic.name)
    for _ in range(300):
        topic.link.call(wire.FIND_COORDINATOR, 2, name + b"\1")
        answer = topic.link.call(wire.INIT_PRODUCER_ID, 1, name + struct.pack(">i", 600_000))
        _, error, *producer = (answer.num(it) for it in "ihqh")
        if not error:
            break
        time.sleep(0.1)
    topic.link.call(ADD_PARTITIONS_TO_TXN, 1, name + struct.pack(">qh", *producer) + topic.each(b""))
    topic.append(wire.batch(RECORD, *producer, 0, now(), attributes=TRANSACTIONAL), transactional_id=topic.name)


def open_transaction(topic):
    """Flink commits only at its checkpoints. Ten consumers wait for that, while records keep coming."""
    begin_transaction(topic)
    read_committed = struct.pack(">iiiib", -1, 500, 1, 1 << 20, 1) + topic.each(struct.pack(">qi", 0, 1 << 20))

    def poll():
        with closing(wire.Connection(topic.address)) as link:
            for _ in range(6):
                link.call(wire.FETCH, 4, read_committed)

    def run():
        with ThreadPoolExecutor(10) as threads:
            polls = [threads.submit(poll) for _ in range(10)]
            topic.ottla(f"bench produce --topic {topic.name} --rate 2000 --batch 1 --warm-up 0s -d 3s")
            for it in polls:
                it.result()

    return run


def wide_fetch(topic):
    """A consumer without a fetch session names all its partitions for each record."""
    topic.append(wire.batch(RECORD, timestamp=now()))
    return lambda: topic.ottla(f"bench e2e --topic {topic.name} --rate 200 --record-size 100 --warm-up 0s -d 3s")


def new_producers(topic):
    """Flink uses new producers for each checkpoint. Each partition remembers them."""

    def run():
        for producer in range(5_000):
            topic.append(wire.batch([b"x"], producer, 0, 0, now()), acks=1)

    return run


class Row(NamedTuple):
    name: str
    prepare: object
    partitions: int
    # Of the light load. A log syncs large records itself, and gives small ones to the journal.
    record_bytes: int = 100


ROWS = [
    Row("create", create, 1),
    Row("first-records", first_records, 500),
    Row("first-records-64k", first_records, 500, 64 << 10),
    Row("purge", purge, 300),
    Row("search", search, 300),
    Row("open-transaction", open_transaction, 100),
    Row("wide-fetch", wide_fetch, 1_000),
    Row("new-producers", new_producers, 100),
]


def measure(args, row, side):
    name = f"{row.name}-{os.urandom(4).hex()}"
    side.ask(args.ottla, f"topic create {name} -p {row.partitions}")
    # Kafka may not know the topic at once. The offsets come when all logs are open.
    wait_for_the_disk(side.folder)
    side.ask(args.ottla, f"topic offsets {name}")
    with closing(wire.Connection(side.address)) as link:
        work = row.prepare(Topic(name, row.partitions, side.address, link, lambda words: side.ask(args.ottla, words)))
        seconds, cpu_seconds, slowest = turns.beside_a_light_load(args, side, work, row.record_bytes)
    run = {"ms": seconds * 1e3, "CPU ms": cpu_seconds * 1e3, "slowest record, ms": slowest, "memory, MiB": side.memory_mib()}
    side.ask(args.ottla, f"topic delete {name} --yes")
    return run


if __name__ == "__main__":
    turns.compare(turns.parser(__doc__, ROWS).parse_args(), ROWS, measure)
