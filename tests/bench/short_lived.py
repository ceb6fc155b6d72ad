#!/usr/bin/env python3
"""Measures a node on which short-lived clients have left many groups, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import struct
import sys
import time
import uuid
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from support import wire  # noqa: E402

LIST_GROUPS, DELETE_TOPICS = 16, 20
TOPIC = "events"
IN_FLIGHT = 100


@cache
def leave_groups(side, count):
    """Each has a random id and one offset. By default, it stays for a week."""
    offsets = struct.pack(">i", 1) + wire.string(TOPIC) + struct.pack(">iiqi", 1, 0, 0, -1) + wire.string("")
    with closing(wire.Connection(side.address)) as link:
        link.create_topic(TOPIC, 1)
        link.find_coordinator("first")
        while count > 0:
            for _ in range(IN_FLIGHT):
                link.send(wire.OFFSET_COMMIT, 6, wire.string(str(uuid.uuid4())) + struct.pack(">i", -1) + wire.string("") + offsets)
            # The answer ends with the error. At first, the coordinators are not ready.
            count -= sum(link.receive()[1].data[-2:] == b"\0\0" for _ in range(IN_FLIGHT))


# Each of these functions returns what is measured.


def list_groups(link, groups):
    def run():
        _, error, count = map(link.call(LIST_GROUPS, 2, b"").num, "ihi")
        if error or count < groups:
            raise wire.Refused(f"ListGroups with {count} groups", error)

    return run


def delete_topics(link, groups):
    """No group has read them."""
    names = [str(uuid.uuid4()) for _ in range(100)]
    for name in names:
        link.create_topic(name, 1)

    def run():
        answer = link.call(DELETE_TOPICS, 3, struct.pack(">i", len(names)) + b"".join(map(wire.string, names)) + struct.pack(">i", 30_000))
        answer.num("i")
        for name, error in answer.array(lambda: (answer.string(), answer.num("h"))):
            if error:
                raise wire.Refused(f"DeleteTopics {name}", error)
        # The coordinators learn of it afterwards.
        time.sleep(1)

    return run


class Row(NamedTuple):
    name: str
    prepare: object


ROWS = [Row("list-groups", list_groups), Row("delete-topics", delete_topics)]


def measure(args, row, side):
    leave_groups(side, args.groups)
    with closing(wire.Connection(side.address)) as link:
        _, cpu_seconds, slowest = turns.beside_a_light_load(args, side, row.prepare(link, args.groups))
    return {"CPU ms": cpu_seconds * 1e3, "slowest record, ms": slowest, "memory, MiB": side.memory_mib()}


if __name__ == "__main__":
    parser = turns.parser(__doc__, ROWS)
    parser.add_argument("--groups", type=int, default=300_000, help="default: 300000, or one new group in two seconds for a week")
    turns.compare(parser.parse_args(), ROWS, measure)
