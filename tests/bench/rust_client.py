#!/usr/bin/env python3
"""Runs the producer and the consumer of `ottla-client` and of `rdkafka` against one node, and prints a table."""

import argparse
import itertools
import json
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import network
from brokers import DIST, Kafka, Ottla
from figures import number, ratio

LIBRARIES = ["ottla", "rdkafka"]
PROGRAM = Path(__file__).resolve().parent / "rust_client/target/release/ottla-client-bench"
PARTITIONS = 6


def options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--ottla", type=lambda it: Path(it).absolute(), default=DIST, help="the broker (default: what `cargo xtask dist` builds)")
    add("--kafka", action="store_true", help="use Apache Kafka as the node, and --ottla only to create topics")
    add("--program", type=Path, default=PROGRAM, help="the release build of the crate in rust_client")
    add("--data", type=Path, help="a folder for the broker's logs")
    add("--port", type=int, default=19000, help="the lowest port to use")
    add("--rtt", type=float, metavar="MS", help="add so much to each round trip (needs root)")
    add("--bytes", type=int, nargs="+", default=[100, 10_000], help="the sizes of values")
    add("--codecs", nargs="+", default=["none", "lz4", "zstd"])
    add("--batch", type=int, default=1_000_000, help="batch.size of both producers (default: that of rdkafka)")
    add("--megabytes", type=int, default=300, help="the values of one run")
    add("--trials", type=int, default=3)
    parser.set_defaults(tls=False)
    return parser.parse_args()


def run(args, node, library, task, topic, codec, size):
    """The records per second, those per CPU second, and the peak memory of one run."""
    records = args.megabytes * 10**6 // size
    command = [args.program, library, task, node.address, topic, codec, str(args.batch), str(size), str(records)]
    figures = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    return records / figures["seconds"], records / figures["cpu_seconds"], figures["peak_mib"]


def measure(args, node, codec, size):
    """The runs by task and library. Both consumers read the same topic, and the libraries write it in turn."""
    runs = {(task, library): [] for task in ["produce", "consume"] for library in LIBRARIES}
    for trial in range(args.trials):
        order = LIBRARIES[::-1] if trial % 2 else LIBRARIES
        for writer in order:
            topic = f"{writer}-{codec}-{size}-{trial}"
            node.ask(args.ottla, f"topic create {topic} --partitions {PARTITIONS}")
            runs["produce", writer].append(run(args, node, writer, "produce", topic, codec, size))
            for reader in order if writer == order[-1] else []:
                runs["consume", reader].append(run(args, node, reader, "consume", topic, codec, size))
            node.ask(args.ottla, f"topic delete {topic} --yes")
    return runs


def cells(ours, theirs):
    """For each figure the two medians, and for the first two also their ratio."""
    for column, unit in enumerate([1000, 1000, 1]):
        figures = [[it[column] / unit for it in runs] for runs in (ours, theirs)]
        yield " / ".join(number(median(it)) for it in figures)
        if column < 2:
            yield ratio(*figures)


def main():
    args = options()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.data)))
        place = folder, 1, args.port, network.set_up(stack, folder, args)
        node = Kafka("Kafka", *place).start(stack) if args.kafka else Ottla("Ottla", *place).start(stack, args.ottla)
        print("Each pair is ottla-client / rdkafka.\n")
        print("| Task | Bytes | Codec | 1,000 records/s | Ratio | 1,000 records per CPU second | Ratio | Peak MiB |")
        print("|---|---|---|---|---|---|---|---|")
        for size, codec in itertools.product(args.bytes, args.codecs):
            runs = measure(args, node, codec, size)
            for task in ["produce", "consume"]:
                row = [task, f"{size:,}", codec, *cells(*(runs[task, library] for library in LIBRARIES))]
                print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
