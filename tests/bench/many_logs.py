#!/usr/bin/env python3
"""Writes small batches at a fixed rate to thousands of partitions, on Ottla and on Kafka in turns, and prints a table in Markdown."""

import json
import os
import sys
from typing import NamedTuple

sys.dont_write_bytecode = True
import turns  # noqa: E402
from brokers import wait_for_the_disk  # noqa: E402

# Each log needs its first segment before the measurement.
FIRST_RECORDS_A_SECOND = 400


class Row(NamedTuple):
    name: str
    partitions: int
    megabytes_a_second: int
    batch_kb: int


ROWS = [Row("600", 600, 20, 10), Row("2400", 2_400, 20, 10), Row("2400-small", 2_400, 10, 2)]


def measure(args, row, side):
    topic = f"many-{os.urandom(4).hex()}"
    side.ask(args.ottla, f"topic create {topic} -p {row.partitions}")
    wait_for_the_disk(side.folder)
    side.ask(args.ottla, f"topic offsets {topic}")
    load = f"bench produce --topic {topic} --record-size 1000 --in-flight 100 --warm-up 1s --output json"
    side.ask(args.ottla, f"{load} --rate {FIRST_RECORDS_A_SECOND} --batch 1 --connections 1 -d {row.partitions // FIRST_RECORDS_A_SECOND}s")
    result = side.ask(args.ottla, f"{load} --rate {row.megabytes_a_second * 1000} --batch {row.batch_kb} --connections 8 -d {args.seconds}s")
    side.ask(args.ottla, f"topic delete {topic} --yes")
    wait_for_the_disk(side.folder)
    latency = json.loads(result)["series"][0]["latency_ms"]
    return {f"{key}, ms": latency[key] for key in ("p50", "p99", "max")}


if __name__ == "__main__":
    parser = turns.parser(__doc__, ROWS)
    parser.add_argument("--seconds", type=int, default=40, help="the length of a run (default: 40)")
    turns.compare(parser.parse_args(), ROWS, measure)
