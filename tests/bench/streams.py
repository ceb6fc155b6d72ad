#!/usr/bin/env python3
"""Runs ottla-streams and Kafka Streams in turns against one node, exactly once with commits every 100 ms.

Each run is a new process that works through the same input. Only for Rust, its start counts. All sides must have equal results.
"""

import argparse
import hashlib
import itertools
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "streams"))
import programs
import steady
import streams_input
from programs import Program, properties
from steady import Figures, Progress

# isort: split
import nodes
import run as clients
from nodes import Cluster, expect
from support.broker import binary
from tools import Wrong

nodes.LIMIT = 1800
INPUTS = {
    "words": ["lines"],
    "q1": ["bids"],
    "q3": ["persons", "auctions"],
    "q5": ["bids"],
    "q8": ["persons", "auctions"],
    "state": ["blobs"],
    "restart": ["blobs"],
}
# The results of these loads are tables. Java's cache leaves out updates, so only the last value of each key is compared.
TABLES = {"words", "q5", "state"}
SIDES = "rust", "java", "java-cached"


class Bench:
    """One load, on a node of its own."""

    def __init__(self, load: str, options: argparse.Namespace, cluster: Cluster) -> None:
        self.load, self.options, self.cluster = load, options, cluster
        self.folder = cluster.nodes[1].folder
        self.at = ["--bootstrap", cluster.bootstrap, "--timeout", f"{nodes.LIMIT}s"]
        self.digests: dict[str, str] = {}
        self.runs = itertools.count()
        self.create(*INPUTS[load])
        self.records = self.write_input()

    def create(self, *topics: str) -> None:
        self.cluster.run("topic", "create", *topics, "--partitions", self.options.partitions)

    def write_input(self) -> int:
        dice, count = Random(self.options.seed), self.options.records
        topic = INPUTS[self.load][0]
        if topic == "blobs":
            mib, rounds = (self.options.state_mib, 2) if self.load == "state" else (self.options.restart_mib, 1)
            keys = (mib << 20) // streams_input.BLOB_BYTES
            records, count = streams_input.blobs(dice, keys), rounds * keys
        else:
            records = {"lines": streams_input.lines, "bids": streams_input.bids, "persons": streams_input.sales}[topic](dice)
        # No generator takes more than 13 ms for a record, so no timestamp is in the future.
        start_ms = (int(time.time() * 1000) - 13 * count) // 10_000 * 10_000
        self.produce(itertools.islice(records, count), start_ms)
        return count

    def produce(self, records: Iterator[streams_input.Record], start_ms: int) -> None:
        command = [binary(), "produce", "-f", "%t %d %k %v\\n", *self.at]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as producer:
            producer.stdin.writelines(f"{topic} {start_ms + ms} {key} {value}\n" for topic, ms, key, value in records)
        expect("the exit code of the producer", producer.returncode, 0)

    def command(self, side: str, name: str) -> list[object]:
        load, state = "state" if self.load == "restart" else self.load, self.folder / name
        if side == "rust":
            return [programs.applications(False), load, self.cluster.bootstrap, name, state, self.options.memory_mib]
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "application.id": name,
            "processing.guarantee": "exactly_once_v2",
            "commit.interval.ms": 100,
            "state.dir": state,
            "num.stream.threads": len(os.sched_getaffinity(0)),
            # A static member gets its tasks back after a crash without a session timeout, as the Rust one does.
            "group.instance.id": name,
        }
        if side == "java":
            settings["statestore.cache.max.bytes"] = 0
        java = programs.java(HERE / "StreamsLoads.java", self.folder, self.options.java_flags.split())
        return [*java, "StreamsLoads", load, properties(self.folder / f"{name}.properties", settings), self.options.memory_mib]

    def trial(self, side: str) -> Figures:
        if self.load == "restart":
            return self.run(side)[1]
        return steady.trial(lambda: self.run(side), self.options.seconds)

    def run(self, side: str) -> tuple[Progress | None, Figures]:
        name, warm_up = f"{self.load}-{side}-{next(self.runs)}", steady.warm_up(side, self.options)
        self.create(f"{name}-out")
        command = self.command(side, name)
        with ExitStack() as cleanup:
            start, app = time.monotonic(), Program(command, self.folder / name, cleanup)
            warm = None if warm_up else Progress(0, 0, 0)

            def progress() -> Progress:
                """It counts the records of all topics that the application reads."""
                return Progress(sum(row["committed"] or 0 for row in self.positions(name)), time.monotonic() - start, self.cpu_seconds(app))

            def has_ended() -> bool:
                nonlocal warm
                time.sleep(0.4)
                app.check()
                if warm is None and time.monotonic() - start >= warm_up:
                    warm = progress()
                return self.is_done(name)

            nodes.until(f"the end of {name}", has_ended)
            end = progress()
            part = warm and end.since(warm)._replace(records=self.records * (1 - warm.records / end.records))
            figures = self.restart(app, name, cleanup) if self.load == "restart" else {"peak MiB": self.peak_mib(app)}
        if self.load != "restart" and side not in self.digests:
            self.digests[side] = self.digest(name)
            expect(f"the number of different results in {self.digests}", len(set(self.digests.values())), 1)
        self.cluster.run("topic", "delete", *self.topics_of(name), "--yes", "--force")
        shutil.rmtree(self.folder / name, ignore_errors=True)
        return part, figures

    def topics_of(self, name: str) -> list[str]:
        return [row["topic"] for row in self.cluster.ask("topic list") if row["topic"].startswith(f"{name}-")]

    def positions(self, name: str) -> list[dict[str, Any]]:
        if name not in [row["group"] for row in self.cluster.ask("group list")]:
            return []
        return list(self.cluster.ask(f"group describe {name}")[0]["partitions"])

    def is_done(self, name: str) -> bool:
        rows = self.positions(name)
        inputs = [row["committed"] or 0 for row in rows if row["topic"] in INPUTS[self.load]]
        # The last offset of a repartition topic is a marker, which the group need not commit.
        has_lag = any(row["end"] - (row["committed"] or 0) > 1 for row in rows)
        if sum(inputs) < self.records or has_lag:
            return False
        return {it for it in self.topics_of(name) if it.endswith("-repartition")} <= {row["topic"] for row in rows}

    def cpu_seconds(self, app: Program) -> float:
        fields = Path(f"/proc/{app.process.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self, app: Program) -> float:
        return int(Path(f"/proc/{app.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024

    def consume(self, name: str, *more: str) -> list[object]:
        return [binary(), "consume", f"{name}-out", "--read-committed", *more, *self.at]

    def digest(self, name: str) -> str:
        nodes.until("the last markers", lambda: not self.cluster.ask(f"txn producers {name}-out --open"))
        with subprocess.Popen(self.consume(name, "-o", ":end", "-f", "%k %v{base64}\\n"), stdout=subprocess.PIPE) as reader:
            results = {line.split()[0]: line for line in reader.stdout}.values() if self.load in TABLES else reader.stdout
            count = total = 0
            for line in results:
                count, total = count + 1, total ^ int.from_bytes(hashlib.blake2b(line, digest_size=8).digest())
        if reader.returncode or not count:
            raise Wrong(f"cannot read results of {name}")
        return f"{count} results, hash {total:016x}"

    def restart(self, app: Program, name: str, cleanup: ExitStack) -> Figures:
        """The time from `kill -9` to the committed result of a record that was sent while the application was down."""
        reader = Program(self.consume(name, "--from-beginning", "-f", "%k\\n"), self.folder / f"{name}-reader", cleanup)
        out = cleanup.enter_context(reader.out.open())

        def send(key: str) -> None:
            self.produce(iter([("blobs", 0, key, "12345678")]), int(time.time() * 1000))

        def await_result(key: str) -> None:
            text, end = "", time.monotonic() + nodes.LIMIT
            while key not in (text := text[-len(key) :] + out.read()):
                app.check()
                reader.check()
                if time.monotonic() > end:
                    raise Wrong(f"no result for {key}")
                time.sleep(0.005)

        send(f"before-{name}")
        await_result(f"before-{name}")
        app.kill()
        send(f"after-{name}")
        start = time.monotonic()
        app.start()
        await_result(f"after-{name}")
        return {"first result s": time.monotonic() - start}


def measure(load: str, options: argparse.Namespace) -> dict[str, list[Figures]]:
    cluster = Cluster(f"bench-streams-{load}")
    cluster.add().settings += [f"group.{kind}initial.rebalance.delay.ms=0" for kind in ("", "streams.")]
    runs: dict[str, list[Figures]] = {side: [] for side in options.sides}
    try:
        cluster.found(("broker,controller",))
        bench = Bench(load, options, cluster)
        for trial in range(options.trials):
            for side in options.sides[:: -1 if trial % 2 else 1]:
                runs[side].append(bench.trial(side))
                figures = ", ".join(f"{value:,.2f} {unit}" for unit, value in runs[side][-1].items())
                print(f"{load}, {side}: {figures}", file=sys.stderr, flush=True)
    finally:
        panics = cluster.close()
        shutil.rmtree(cluster.nodes[1].data, ignore_errors=True)
    expect("panics of the node", panics, [])
    return runs


def rows(load: str, runs: dict[str, list[Figures]]) -> Iterator[str]:
    """The median of each side. Behind it stands the range of the first side's ratios to it, trial by trial."""
    first = next(iter(runs.values()))
    for unit in first[0]:
        cells = []
        for trials in runs.values():
            cells.append(f"{statistics.median(it[unit] for it in trials):,.{2 if load == 'restart' else 0}f}")
            if trials is not first:
                ratios = [a[unit] / b[unit] for a, b in zip(first, trials)]
                cells[-1] += f" ({min(ratios):.2f} to {max(ratios):.2f})"
        yield f"| {load} | {unit} | {' | '.join(cells)} |"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("loads", nargs="*", default=list(INPUTS), help="the loads to run")
    parser.add_argument("--sides", type=lambda it: it.split(","), default=",".join(SIDES), help="java has no record cache")
    parser.add_argument("--trials", type=int, default=3, help="of each side")
    parser.add_argument("--records", type=int, default=10_000_000, help="of the word count and of each query")
    parser.add_argument("--partitions", type=int, default=4, help="of each topic")
    parser.add_argument("--memory-mib", type=int, default=64, help="for all stores of an application")
    parser.add_argument("--state-mib", type=int, default=256, help="the state of the load `state`")
    parser.add_argument("--restart-mib", type=int, default=1024, help="the state of the load `restart`")
    parser.add_argument("--java-flags", default="-Xmx256m", help="write it as --java-flags=FLAGS")
    parser.add_argument("--seed", type=int, default=1, help="of the input")
    steady.add_options(parser)
    options = parser.parse_args()
    if unknown := (set(options.loads) - set(INPUTS)) | (set(options.sides) - set(SIDES)):
        parser.error(f"there is no load or side {min(unknown)}")
    if min(options.trials, options.records, options.state_mib, options.restart_mib) < 1:
        parser.error("trials and sizes must be at least 1")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"| Load | Figure | {' | '.join(options.sides)} |\n|---|---|{'---:|' * len(options.sides)}", flush=True)
    try:
        for load in options.loads:
            print(*rows(load, measure(load, options)), sep="\n", flush=True)
    except (Wrong, clients.Missing) as error:
        sys.exit(f"{error} (logs: tests/.work/run/bench-streams-*)")
    return 0


if __name__ == "__main__":
    sys.exit(main())
