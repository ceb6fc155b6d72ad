#!/usr/bin/env python3
"""Fills a partition that remembers many producers, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import os
import re
import sys
import time
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402
from support import wire  # noqa: E402

BATCHES, BATCH_BYTES = 2_048, 512 << 10


class Row(NamedTuple):
    name: str
    producers: int


# Ten new producers a second make 864,000 a day.
ROWS = [Row("none", 0), Row("a-day", 864_000)]


def append(side, topic, batches, in_flight):
    with closing(wire.Connection(side.address)) as link:
        for first in range(0, len(batches), in_flight):
            part = batches[first : first + in_flight]
            for batch in part:
                link.produce(topic, {0: batch}, acks=1)
            for _ in part:
                if error := link.produced()[1][0][0]:
                    raise wire.Refused("Produce", error)


@cache
def first_batches(producers):
    return [wire.batch([b"x"], it, 0, 0, int(time.time() * 1e3)) for it in range(producers)]


@cache
def topic_of(ottla, side, producers):
    name = f"producers-{os.urandom(4).hex()}"
    side.ask(ottla, f"topic create {name} -p 1")
    # Kafka may not know the topic at once.
    wait_for_the_disk(side.folder)
    append(side, name, first_batches(producers), 100)
    return name


def written_bytes(side):
    return int(re.search(r"^write_bytes: (\d+)", Path(f"/proc/{side.pids[0]}/io").read_text(), re.M)[1])


def measure(args, row, side):
    topic = topic_of(args.ottla, side, row.producers)
    batches = [wire.batch([bytes(BATCH_BYTES)], timestamp=int(time.time() * 1e3))] * BATCHES
    wait_for_the_disk(side.folder)
    before = written_bytes(side)
    seconds, cpu_seconds, slowest = turns.beside_a_light_load(args, side, lambda: append(side, topic, batches, 4))
    written = (written_bytes(side) - before) / (BATCHES * BATCH_BYTES)
    return {"s": seconds, "CPU s": cpu_seconds, "GiB written": written, "slowest record, ms": slowest, "memory, MiB": side.memory_mib()}


if __name__ == "__main__":
    turns.compare(turns.parser(__doc__, ROWS).parse_args(), ROWS, measure)
