#!/usr/bin/env python3
"""Fills a compacted topic on Ottla and on Kafka in turns, lets them compact it beside a light load, and prints a table in Markdown."""

import json
import os
import random
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402
from support import wire  # noqa: E402

SEGMENT_MS = 1_000_000
# The topic is compacted only when the lag is set to 0.
TOPIC = f"-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0 -c segment.ms={SEGMENT_MS} -c min.compaction.lag.ms=1000000000"


class Row(NamedTuple):
    name: str
    records: int
    keys: int
    codec: str = "none"
    # Of the JSON in a value. One has about 22 bytes.
    fields: int = 4
    partitions: int = 1


ROWS = [
    Row("few-keys", 4_000_000, 1_000),
    Row("many-keys", 4_000_000, 3_000_000),
    Row("large-values", 500_000, 250_000, fields=46),
    *(Row(codec, 2_000_000, 1_000_000, codec) for codec in ("lz4", "snappy", "zstd", "gzip")),
    Row("partitions", 200_000, 10_000, partitions=200),
]


def updates(row, folder):
    """A file with a key and a value in each line."""
    path = folder / f"updates-{row.records}-{row.keys}-{row.fields}"
    if not path.exists():
        chance = random.Random(1)
        values = [json.dumps({f"field_{it}": chance.randrange(10**8) for it in range(row.fields)}) for _ in range(20_000)]
        lines = zip(chance.choices(range(row.keys), k=row.records), chance.choices(values, k=row.records))
        with open(path, "w") as file:
            file.writelines(f"customer-{key} {value}\n" for key, value in lines)
    return path


def close_segments(link, topic, partitions):
    """Returns the offset of an outdated record at the end of each closed segment."""

    def append(later_ms):
        batch = wire.batch([b"x"], keys=[b"last"], timestamp=int(time.time() * 1e3) + later_ms)
        link.produce(topic, dict.fromkeys(range(partitions), batch))
        answers = link.produced()[1]
        if any(error for error, _ in answers.values()):
            raise SystemExit(f"the broker has refused a record: {answers}")
        return {partition: offset for partition, (_, offset) in answers.items()}

    return [append(later_ms) for later_ms in (0, 0, 2 * SEGMENT_MS)][0]


def wait_until_removed(link, topic, offsets):
    deadline = time.monotonic() + 600
    for partition, offset in offsets.items():
        while next(wire.batches(link.fetch(topic, {partition: offset}, 0, 100)[partition][2]), [offset])[0] == offset:
            if time.monotonic() > deadline:
                raise SystemExit(f"partition {partition} was not compacted in ten minutes")
            time.sleep(0.02)


def measure(args, row, side):
    topic = f"{row.name}-{os.urandom(4).hex()}"
    side.ask(args.ottla, f"topic create {topic} -p {row.partitions} {TOPIC}")
    # Kafka may not know the topic at once. The offsets come when all logs are open.
    wait_for_the_disk(side.folder)
    side.ask(args.ottla, f"topic offsets {topic}")
    file, before = updates(row, side.folder.parent), side.cpu_seconds()
    side.ask(args.ottla, f"produce {topic} -z {row.codec} --file", file, "-f", r"%k %v\n")
    run = {"CPU s to fill": side.cpu_seconds() - before}
    with closing(wire.Connection(side.address)) as link:
        outdated = close_segments(link, topic, row.partitions)

        def compact():
            side.ask(args.ottla, f"topic alter {topic} -c min.compaction.lag.ms=0")
            wait_until_removed(link, topic, outdated)

        run |= zip(["s to compact", "CPU s to compact", "slowest record, ms"], turns.beside_a_light_load(args, side, compact))
    side.ask(args.ottla, f"topic delete {topic} --yes")
    return run


if __name__ == "__main__":
    turns.compare(turns.parser(__doc__, ROWS).parse_args(), ROWS, measure, settings=["log.cleaner.backoff.ms=100"])
