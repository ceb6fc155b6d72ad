#!/usr/bin/env python3
"""Asks what exporters and web consoles ask about thousands of topics, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import struct
import sys
import time
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from support import wire  # noqa: E402

DESCRIBE_CONFIGS, DELETE_RECORDS, MAX_TIMESTAMP = 32, 21, -3
TOPICS, PARTITIONS = [f"team-{it % 50}.events-{it}" for it in range(3_000)], 2


def each_topic(before=b"", after=b""):
    return struct.pack(">i", len(TOPICS)) + b"".join(before + wire.string(it) + after for it in TOPICS)


class Row(NamedTuple):
    name: str
    times: int
    api: int
    version: int
    request: bytes
    # A shorter answer is an error.
    bytes_min: int


ROWS = [
    Row("metadata", 50, wire.METADATA, 7, struct.pack(">i?", -1, False), 200_000),
    Row("configs", 5, DESCRIBE_CONFIGS, 3, each_topic(b"\2", struct.pack(">i", -1)) + b"\0\0", 2_000_000),
    # kafka_exporter names all partitions for each group.
    Row("offsets", 200, wire.OFFSET_FETCH, 5, wire.string("group") + each_topic(after=struct.pack(f">i{PARTITIONS}i", PARTITIONS, *range(PARTITIONS))), 150_000),
    Row("newest-time", 5, wire.LIST_OFFSETS, 7, b"\0" + struct.pack(">ib", -1, 0) + b"\2\7purged\2" + struct.pack(">iiq", 0, -1, MAX_TIMESTAMP) + b"\0\0\0", 40),
]


@cache
def prepare(program, side):
    with closing(wire.Connection(side.address)) as link:
        for name in TOPICS:
            link.create_topic(name, PARTITIONS)
        link.create_topic("purged", 1)
        while link.find_coordinator("group")[0] or any(link.offset_commit("group", "purged", {0: 0}).values()):
            time.sleep(0.2)
        side.ask(program, "bench produce --topic purged --rate 100000 --record-size 1000 --warm-up 0s -d 5s")
        link.call(DELETE_RECORDS, 1, struct.pack(">i", 1) + wire.string("purged") + struct.pack(">iiqi", 1, 0, 1, 30_000))
        assert link.list_offset("purged", 0, -2) == 1


def measure(args, row, side):
    def work():
        for _ in range(row.times):
            assert len(link.call(row.api, row.version, row.request).data) >= row.bytes_min

    prepare(args.ottla, side)
    with closing(wire.Connection(side.address)) as link:
        seconds, cpu_seconds, slowest = turns.beside_a_light_load(args, side, work)
    return {"ms": seconds * 1e3 / row.times, "CPU ms": cpu_seconds * 1e3 / row.times, "slowest record, ms": slowest}


if __name__ == "__main__":
    turns.compare(turns.parser(__doc__, ROWS).parse_args(), ROWS, measure)
