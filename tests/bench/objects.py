#!/usr/bin/env python3
"""Measures tiered and diskless topics, and prints tables in Markdown. README.md describes the loads."""

import argparse
import http.client
import json
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

sys.dont_write_bytecode = True
from brokers import (
    Brokers,
    Kafka,
    Ottla,
    parser_with_sides,
    plain_environment,
    sides_of,
    wait_for_the_disk,
)
from figures import number
from turns import print_table

PLUGIN = Path(__file__).resolve().parents[2] / "target/peers/kafka-tiered"
KAFKA_SETTINGS = [
    "remote.log.storage.system.enable=true",
    "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    f"remote.log.storage.manager.class.path={PLUGIN}/*",
    "remote.log.metadata.manager.listener.name=PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.replication.factor=1",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "rlmm.config.remote.log.metadata.topic.min.isr=1",
    "remote.log.manager.task.interval.ms=1000",
    "log.initial.task.delay.ms=1000",
]
BOTH_SETTINGS = ["log.retention.check.interval.ms=1000"]
# The objects of a deleted topic go within seconds, as in Kafka.
SWEEPS = ["ottla.objects.snapshot.interval.ms=2000", "ottla.objects.snapshot.retention.ms=0", "ottla.objects.sweep.interval.ms=2000"]
# Kafka uploads only closed segments.
SEGMENTS = "-c segment.bytes=67108864"
TIERED = "-c remote.storage.enable=true"
GIB = 2**30
Figures = dict[str, float]


def options() -> argparse.Namespace:
    parser = parser_with_sides(__doc__)
    add = parser.add_argument
    add("--only", choices=["folder", "delayed"], help="only this part")
    add("--buckets", type=Path, metavar="DIR", help="a place for the buckets, best on another disk or on tmpfs (default: --data)")
    add("--gib", type=float, default=4, help="records in a run at full speed (default: 4)")
    add("--replica-gib", type=float, default=10, help="size of the partition that gets a new replica (default: 10)")
    add("--seconds", type=float, default=60, help="time of the run at 10 MB/s; old records get half of it (default: 60)")
    add("--pairs", type=int, default=5, help="turns (default: 5)")
    add("--prime", type=int, default=1, metavar="TURNS", help="turns for Kafka's JIT compiler first (default: 1)")
    return parser.parse_args()


def until(what: str, is_done: Callable[[], object]) -> None:
    end = time.monotonic() + 600
    while not is_done():
        if time.monotonic() > end:
            raise SystemExit(f"waited in vain: {what}")
        time.sleep(0.25)


class Site:
    """Runs commands and loads against one side."""

    def __init__(self, program: Path, side: Brokers) -> None:
        self.program, self.side = program, side

    def ask(self, words: str) -> Any:
        return json.loads(self.side.ask(self.program, words, "--output", "json"))

    def bench(self, words: str) -> Any:
        """The first series of a run, with the brokers' CPU time."""
        run = self.ask(f"bench {words} --pid {','.join(map(str, self.side.pids))}")
        series = run["series"][0]
        return series | {"cpu": run["broker"]["cpu_seconds"] * 1e9 / series["bytes"]}

    def fill(self, topic: str, gib: float) -> Any:
        wait_for_the_disk(self.side.folder)
        return self.bench(f"produce --topic {topic} --num-records {gib * 2**20:.0f}")

    def empty_the_disks(self, topic: str) -> None:
        """Waits until only the bucket has the records."""
        self.ask(f"topic alter {topic} -c local.retention.ms=1000")

        def offsets(time: str) -> list[str]:
            command = ["kafka-get-offsets.sh", "--bootstrap-server", self.side.address, "--topic", topic, "--time", time]
            return subprocess.check_output(command, executable=self.program, env=plain_environment(), text=True).split()

        ends = offsets("latest")
        until(f"the records of {topic} leave the disks of {self.side.name}", lambda: offsets("earliest-local") == ends)

    def puts(self) -> int:
        return sum(self.values(r'ottla_objects_requests_total\{operation="put"\}'))

    def values(self, series: str) -> list[int]:
        """The values of a series on all nodes, which take every second port."""
        pages = [get_metrics(self.side.port + 2 * node + 1) for node in range(self.side.nodes)]
        return [int(it) for page in pages for it in re.findall(rf"^{series} (\d+)", page, re.MULTILINE)]

    def bytes_between_nodes(self) -> int:
        """The payload of TCP, in both directions, on the open connections between the nodes."""
        ports = " or ".join(f"dport = :{self.side.port + 2 * node}" for node in range(self.side.nodes))
        lines = subprocess.check_output(["ss", "-tinpOH", ports], text=True).splitlines()
        own = [line for line in lines if any(f"pid={pid}," in line for pid in self.side.pids)]
        return sum(int(it) for line in own for it in re.findall(r"bytes_(?:acked|received):(\d+)", line))

    def peak_mib(self) -> float:
        """The most resident memory that any node has had."""
        return max(int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{it}/status").read_text())[0]) for it in self.side.pids) / 1024


def get_metrics(port: int) -> str:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    with closing(connection):
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()


class OttlaWithMetrics(Ottla):
    def listeners(self, id: int) -> list[str]:
        return [*super().listeners(id), f"ottla.http.listener=127.0.0.1:{self.port + 2 * id - 1}"]


def one_turn(site: Site, gib: float, turn: int) -> Figures:
    local, tiered = f"local-{turn}", f"tiered-{turn}"
    site.ask(f"topic create {local} -p 4 {SEGMENTS}")
    plain = site.fill(local, gib)
    site.ask(f"topic delete {local} --yes")
    site.ask(f"topic create {tiered} -p 4 {SEGMENTS} {TIERED}")
    tiering = site.fill(tiered, gib)
    began = time.monotonic()
    site.empty_the_disks(tiered)
    rest = time.monotonic() - began
    old = site.bench(f"consume --topic {tiered} --once")
    site.ask(f"topic delete {tiered} --yes")
    rate = "megabytes_per_second"
    figures = {
        "produce, MB/s": plain[rate],
        "produce, CPU s/GB": plain["cpu"],
        "produce while tiering, MB/s": tiering[rate],
        "produce while tiering, CPU s/GB": tiering["cpu"],
        "share of the rate that stays, %": 100 * tiering[rate] / plain[rate],
        "until only the bucket has the records, s": rest,
        "old records, MB/s": old[rate],
        "old records, CPU s/GB": old["cpu"],
    }
    print(site.side.name, "; ".join(f"{name} {number(it)}" for name, it in figures.items()), file=sys.stderr)
    return figures


def folder(args: argparse.Namespace, stack: ExitStack, data: Path, buckets: Path) -> None:
    """One node on each side."""
    sites = []
    for kind, name, program in sides_of(args):
        own = [f"ottla.objects.url=file://{buckets / name}", *SWEEPS]
        if kind is Kafka:
            fetch_plugin()
            (buckets / name).mkdir()
            own = [f"rsm.config.dir={buckets / name}", *KAFKA_SETTINGS]
        side = kind(name, data, 1, args.port).start(stack, *program, *(f"-X{it}" for it in own + BOTH_SETTINGS))
        sites.append(Site(args.ottla, side))
    results: dict[tuple[str, str], list[Figures]] = {}
    for turn in range(-args.prime, args.pairs):
        # Each turn starts with the other side.
        for site in sites[::-1] if turn % 2 else sites:
            if turn >= 0:
                results.setdefault(("folder", site.side.name), []).append(one_turn(site, args.gib, turn))
            elif site.side.is_kafka:
                one_turn(site, args.gib, turn)
    print_table([SimpleNamespace(name="folder")], [it.side for it in sites], results)


def fetch_plugin() -> None:
    """`LocalTieredStorage` is among Kafka's tests."""
    version, *_ = re.findall(r"<kafka.version>(.*)</", (Path(__file__).resolve().parents[1] / "peers/pom.xml").read_text())
    if not (PLUGIN / f"kafka-storage-{version}-test.jar").exists():
        artifact = f"-Dartifact=org.apache.kafka:kafka-storage:{version}:jar:test"
        subprocess.run(["mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={PLUGIN}"], check=True)


def delayed(args: argparse.Namespace, stack: ExitStack, data: Path, buckets: Path) -> None:
    """Three nodes of Ottla."""
    settings = [f"ottla.objects.url=file://{buckets}/delayed?put.delay.ms=100&get.delay.ms=30", *BOTH_SETTINGS]
    site = Site(args.ottla, OttlaWithMetrics("Delayed", data, 3, args.port).start(stack, args.ottla, *(f"-X{it}" for it in settings)))
    print("\n| load | what | Ottla |\n|---|---|---|")

    def show(load: str, figures: Figures) -> None:
        print("\n".join(f"| {load} | {name} | {number(it)} |" for name, it in figures.items()), flush=True)

    site.bench(f"consume -r 3 --fill {args.gib * 256:.0f}MiB --once")
    local_mib = site.peak_mib()

    site.ask("topic create diskless -p 6 -r 3 -c diskless.enable=true")
    full_speed = f"--num-records {args.gib * 2**20:.0f} --connections 6 --in-flight 100"
    for load, words in ("10 MB/s", f"--rate 9766 --batch 63 -d {args.seconds * 1e3:.0f}ms --warm-up 0s"), ("full speed", full_speed):
        wait_for_the_disk(data)
        puts, between = site.puts(), site.bytes_between_nodes()
        run = site.bench(f"produce --topic diskless {words}")
        figures = {"MB/s": run["megabytes_per_second"], "CPU s/GB": run["cpu"], "p50 ms": run["latency_ms"]["p50"], "p99 ms": run["latency_ms"]["p99"]}
        figures["traffic between nodes, %"] = 100 * (site.bytes_between_nodes() - between) / run["bytes"]
        figures["PUTs per GiB"] = (site.puts() - puts) * GIB / run["bytes"]
        if words is full_speed:
            site.empty_the_disks("diskless")
            figures["PUTs per GiB, with all merging"] = (site.puts() - puts) * GIB / run["bytes"]
        show(f"diskless, {load}", figures)

    site.ask(f"topic create large -p 1 -r 1 {TIERED}")
    puts, written = site.puts(), site.fill("large", args.replica_gib)["bytes"]
    until("the uploads", lambda: site.ask("topic describe large")[0]["tiers"]["upload_lag"] * 1024 < 32 << 20)
    show("tiered", {"PUTs per GiB": (site.puts() - puts) * GIB / written})
    began = time.monotonic()
    site.side.ask(args.ottla, "cluster partitions reassign large --replicas 2 --yes")
    seconds = time.monotonic() - began
    copied = min(site.values(r'kafka_log_log_size\{topic="large",partition="0"\}'))
    show(f"new replica of {args.replica_gib:g} GiB", {"in sync after s": seconds, "copied MiB": copied / 2**20})

    site.empty_the_disks("large")
    old = site.bench(f"consume --topic large -d {args.seconds * 500:.0f}ms --warm-up 0s")
    show("old records of one partition", {"MB/s": old["megabytes_per_second"], "CPU s/GB": old["cpu"], "longest fetch, ms": old["latency_ms"]["max"]})
    show("peak memory of a node", {"with local topics, MiB": local_mib, "after all loads, MiB": site.peak_mib()})


def main() -> None:
    args = options()
    if not args.ottla.exists():
        raise SystemExit(f"{args.ottla} is missing: cargo xtask dist")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    for part in folder, delayed:
        if args.only in (None, part.__name__):
            with ExitStack() as stack:
                places = (tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=it) for it in (args.data, args.buckets or args.data))
                part(args, stack, *(Path(stack.enter_context(it)).resolve() for it in places))


if __name__ == "__main__":
    main()
