#!/usr/bin/env python3
"""Runs Apache Kafka's own performance tools on Ottla and on Kafka in turns, and prints a table in Markdown."""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
import network  # noqa: E402
import turns  # noqa: E402
from brokers import KAFKA_SCRIPT, wait_for_the_disk  # noqa: E402
from rows import DEFAULT, SYNCED, UNSYNCED, Durability  # noqa: E402

LIBS = Path(os.environ.get("KAFKA_LIBS", Path(__file__).resolve().parents[2] / "target/peers/kafka"))
JAVA = ["java", "-Xms512m", "-Xmx512m", "-XX:+UseSerialGC", f"-Dlog4j2.configurationFile={KAFKA_SCRIPT.parent / 'log4j2.xml'}"]
STREAMS_LIBS = LIBS.with_name("streams")
RECORD_BYTES = 1024
# Without keys, a producer fills one partition at a time. This spreads its records as keys would.
AS_WITH_KEYS = "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"


def tool(name, side, words):
    return java(side, LIBS, f"org.apache.kafka.tools.{name}", "--bootstrap-server", side.address, *words.split())


def java(side, libs, name, *words):
    command = [*JAVA, "-cp", f"{libs}/*", name, *map(str, words), *side.network.client_options()]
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


def count_with_streams(side, topic, records, settings):
    subprocess.run(["bash", KAFKA_SCRIPT.with_name("jars.sh"), KAFKA_SCRIPT.with_name("pom.xml"), STREAMS_LIBS, "ecosystem"], check=True)
    output = java(side, STREAMS_LIBS, Path(__file__).with_name("Counting.java"), side.address, topic, records, side.folder / topic, side.nodes)
    count, ns = figures(r"(\d+) records in (\d+) ns", output)
    return {"MB/s": count * RECORD_BYTES * 1e3 / ns}


def list_offsets(side, topic, records, settings):
    output = java(side, LIBS, Path(__file__).with_name("Offsets.java"), side.address, topic)
    _, ns = figures(r"(\d+) calls, each of (\d+) ns", output)
    return {"median ms": ns / 1e6}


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
    Row("produce-100-txn", produce, 100, f"{AS_WITH_KEYS} --transaction-duration-ms 100"),
    Row("consume-6", consume, 6),
    Row("consume-100", consume, 100),
    Row("streams", count_with_streams, 12),
    Row("latency", end_to_end, 1, "--producer-acks all"),
    Row("offsets-3000", list_offsets, 3000),
]
# The sides that have the topic of `list_offsets`. It takes long to create, and the row does not change it.
with_large_topic = set()


def measure(args, row, side):
    is_kept = row.run is list_offsets
    topic = row.name if is_kept else f"{row.name}-{os.urandom(4).hex()}"
    create = f"topic create {topic} -p {row.partitions} -r {args.nodes} -c min.insync.replicas={min(args.nodes, 2)}"
    if not (is_kept and side in with_large_topic):
        side.ask(args.ottla, " ".join(side.prepare(row, create.split())))
    wait_for_the_disk(side.folder)
    # The offsets come when all logs are open.
    side.ask(args.ottla, f"topic offsets {topic}")
    if row.run in (consume, count_with_streams):
        produce(side, topic, args.records, "")
    before = side.cpu_seconds()
    run = {**row.run(side, topic, args.records, row.settings), "CPU s": side.cpu_seconds() - before}
    if is_kept:
        with_large_topic.add(side)
    else:
        side.ask(args.ottla, f"topic delete {topic} --yes")
    if row.run is count_with_streams:
        side.ask(args.ottla, f"topic delete {topic}-keys-repartition {topic}-counts-changelog --yes --force")
    return run


def main():
    parser = turns.parser(__doc__, ROWS)
    add = parser.add_argument
    add("--nodes", type=int, choices=range(1, 10), metavar="N", help="nodes on each side, and replicas")
    add("--records", type=int, default=1_000_000, help="of a run; the rows of latency have a 200th (default: 1000000)")
    network.add_options(parser)
    args = parser.parse_args()
    subprocess.run([KAFKA_SCRIPT, "libs"], stdout=subprocess.DEVNULL, check=True)
    turns.compare(args, ROWS, measure)


if __name__ == "__main__":
    main()
