#!/usr/bin/env python3
"""Runs Apache Kafka's own performance tools on Ottla and on Kafka in turns, and prints a table in Markdown."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import NamedTuple

sys.dont_write_bytecode = True
import network  # noqa: E402
from brokers import KAFKA_SCRIPT, parser_with_sides, sides_of, wait_for_the_disk  # noqa: E402
from pairs import number, ratio  # noqa: E402
from rows import DEFAULT, SYNCED, UNSYNCED, Durability  # noqa: E402

LIBS = Path(os.environ.get("KAFKA_LIBS", Path(__file__).resolve().parents[2] / "target/peers/kafka"))
JAVA = ["java", "-Xms512m", "-Xmx512m", "-XX:+UseSerialGC", f"-Dlog4j2.configurationFile={KAFKA_SCRIPT.parent / 'log4j2.xml'}"]
RECORD_BYTES = 1024
# Without keys, a producer fills one partition at a time. This spreads its records as keys would.
AS_WITH_KEYS = "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"


def tool(name, side, words):
    command = [*JAVA, "-cp", f"{LIBS}/*", f"org.apache.kafka.tools.{name}", "--bootstrap-server", side.address, *words.split()]
    command += side.network.client_options()
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0 or "Exception" in done.stderr:
        raise SystemExit(f"{name} on {side.name}: {done.stdout}{done.stderr}")
    return done.stdout


def figures(pattern, output):
    if not (found := re.findall(pattern, output)):
        raise SystemExit(f"the tool has printed no result:\n{output}")
    return map(float, found[-1])


def produce(side, topic, records, settings):
    """With `--record-size`, the tool would spend most of its time on random numbers."""
    payload = side.folder / "payload"
    payload.write_text("x" * RECORD_BYTES)
    words = f"--topic {topic} --num-records {records} --warmup-records {records // 4} --throughput -1 --payload-file {payload}"
    output = tool("ProducerPerformance", side, f"{words} --command-property client.id=perf {settings}")
    per_second, p99 = figures(r"steady state records sent, ([\d.]+) records/sec.* (\d+) ms 99th", output)
    return {"MB/s": per_second * RECORD_BYTES / 1e6, "p99 ms": p99}


def consume(side, topic, records, settings):
    output = tool("ConsumerPerformance", side, f"--topic {topic} --num-records {records} {settings}")
    count, per_second = figures(r"(?m), (\d+), [\d.]+, \d+, \d+, [\d.]+, ([\d.]+)$", output)
    if count < records:
        raise SystemExit(f"{side.name} has delivered {count:.0f} of {records} records")
    return {"MB/s": per_second * RECORD_BYTES / 1e6}


def end_to_end(side, topic, records, settings):
    output = tool("EndToEndLatency", side, f"--topic {topic} --num-records {records // 200} --record-size {RECORD_BYTES} {settings}")
    mean, p99 = figures(r"Avg latency: ([\d.]+) ms\s+Percentiles: .* 99th = (\d+)", output)
    return {"mean ms": mean, "p99 ms": p99}


class Row(NamedTuple):
    name: str
    run: object
    partitions: int
    settings: str = ""
    durability: Durability = DEFAULT


# The clients have their defaults: acks=all, idempotence, batches of 16 KiB, and a linger of 5 ms.
ROWS = [
    Row("produce-1", produce, 1),
    Row("produce-6", produce, 6),
    Row("produce-100-keys", produce, 100, AS_WITH_KEYS),
    Row("produce-6-large", produce, 6, "batch.size=262144"),
    Row("produce-6-acks-1", produce, 6, "acks=1"),
    Row("produce-6-unsynced", produce, 6, durability=UNSYNCED),
    Row("produce-6-synced", produce, 6, durability=SYNCED),
    Row("consume-6", consume, 6),
    Row("consume-100", consume, 100),
    Row("latency", end_to_end, 1, "--producer-acks all"),
]


def options():
    parser = parser_with_sides(__doc__)
    add = parser.add_argument
    add("--nodes", type=int, default=1, choices=range(1, 10), metavar="N", help="nodes on each side, and replicas")
    add("--only", default="", metavar="NAME,...", help=f"only these rows: {', '.join(row.name for row in ROWS)}")
    add("--pairs", type=int, default=3, help="turns (default: 3)")
    add("--records", type=int, default=1_000_000, help="of a run; the rows of latency have a 200th (default: 1000000)")
    add("--prime", type=int, default=1, metavar="TURNS", help="turns for Kafka's JIT compiler first (default: 1)")
    network.add_options(parser)
    return parser.parse_args()


def measure(args, row, side):
    topic = f"{row.name}-{os.urandom(4).hex()}"
    create = f"topic create {topic} -p {row.partitions} -r {args.nodes} -c min.insync.replicas={min(args.nodes, 2)}"
    side.ask(args.ottla, " ".join(side.prepare(row, create.split())))
    wait_for_the_disk(side.folder)
    # The offsets come when all logs are open.
    side.ask(args.ottla, f"topic offsets {topic}")
    if row.run is consume:
        produce(side, topic, args.records, "")
    before = side.cpu_seconds()
    run = {**row.run(side, topic, args.records, row.settings), "CPU s": side.cpu_seconds() - before}
    side.ask(args.ottla, f"topic delete {topic} --yes")
    print(f"{row.name:18} {side.name:6}", ", ".join(f"{number(value)} {name}" for name, value in run.items()), file=sys.stderr)
    return run


def compare(args, rows, stack):
    subprocess.run([KAFKA_SCRIPT, "libs"], stdout=subprocess.DEVNULL, check=True)
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
    way = network.set_up(stack, folder, args)
    sides = [kind(name, folder, args.nodes, args.port, way).start(stack, *program) for kind, name, program in sides_of(args)]
    for side in filter(lambda side: side.is_kafka, sides):
        for row in rows * args.prime:
            measure(args, row, side)
    results = {}
    for turn in range(args.pairs):
        for row in rows:
            # Each turn starts with the other side.
            for side in sides[::-1] if turn % 2 else sides:
                results.setdefault((row.name, side.name), []).append(measure(args, row, side))
    heads = ["row", "what", *(side.name for side in sides), *(f"ratio to {side.name} (spread)" for side in sides[1:])]
    print("| " + " | ".join(heads) + " |\n" + "|---" * len(heads) + "|")
    for row in rows:
        for name in results[row.name, sides[0].name][0]:
            ours, *theirs = values = [[run[name] for run in results[row.name, side.name]] for side in sides]
            cells = [*(number(median(its)) for its in values), *(ratio(ours, its) for its in theirs)]
            print("| " + " | ".join([row.name, name, *cells]) + " |")


def main():
    args = options()
    by_name = {row.name: row for row in ROWS}
    names = args.only.split(",") if args.only else by_name
    if unknown := [name for name in names if name not in by_name]:
        raise SystemExit(f"there is no row {unknown[0]}: see --help")
    rows = [by_name[name] for name in names]
    if not args.ottla.exists():
        raise SystemExit(f"{args.ottla} is missing: cargo xtask dist")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    with ExitStack() as stack:
        compare(args, rows, stack)


if __name__ == "__main__":
    main()
