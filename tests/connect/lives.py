#!/usr/bin/env python3
"""Generates lives of databases, and checks that each copy equals its source, or that a status says why not.

    lives.py [--version 15|18]... [--shrink] [--jobs N] SEED|FIRST..END
    lives.py --sample        runs the lives for CI

A life is a list of steps from life/steps.py and life/operators.py, and ends with `ottla-connect verify`, which must agree with a comparison of
all rows. The source must also neither refuse nor hold up a statement of the application.

The lives of a batch share a server, a node and a worker, and take each step together, so a kill hits them all.
A seed fixes the steps, but not how far the connectors are when each is taken.
A batch waits for much of its time, so --jobs (2) run at once. PATIENCE limits the wait for equal copies, in seconds.
"""

import argparse
import contextlib
import os
import shutil
import signal
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random

import duck
from database import Postgres, programs
from life import operators  # noqa: F401
from life.application import Watch
from life.compare import Lake
from life.database_life import Life
from life.steps import STEPS
from support import LIMIT, Broker, Results, Worker, until

# An idle connector costs CPU time too, so a larger batch is dearer for each life.
BATCH = 10
LENGTH = 40
PATIENCE = int(os.environ.get("PATIENCE", LIMIT))
# Within this time the source has surveyed the catalog, and decided about a table with new files.
QUIET = 4
SERVER = f"max_replication_slots = {2 * BATCH}\nmax_wal_senders = {3 * BATCH}\nmax_connections = {15 * BATCH}\nfull_page_writes = off\nwal_init_zero = off"
# The lives kill processes, and the operating system keeps their writes.
NODE = ["ottla.durability=replicated", "ottla.disk.journal.bytes=0"]
Plan = list[tuple[str, int] | None]


def plan(seed: int) -> Plan:
    """Each life leaves out some kinds of steps, so that the others meet more often."""
    rng = Random(f"steps {seed}")
    names = [it for it in STEPS if it == "insert" or rng.random() < 0.7]
    return [(it, rng.getrandbits(32)) for it in rng.choices(names, [STEPS[it].weight for it in names], k=LENGTH)]


def events(batch: int) -> dict[int, str]:
    """What happens to all lives of a batch, before the step with each number."""
    rng = Random(f"events {batch}")
    kinds = ["wait"] * 4 + rng.choices(["kill the worker", "kill the node", "freeze the node", "crash the server", "fail over"], [3, 1, 3, 2, 1], k=rng.randint(0, 2))
    chosen = dict(zip(rng.sample(range(LENGTH), len(kinds)), kinds, strict=True))
    if rng.random() < 0.08:
        save, restore = sorted(rng.sample(range(LENGTH), 2))
        chosen |= {save: "save the disk", restore: rng.choice(["restore the disk", "promote the saved disk"])}
    return chosen


class Stage:
    """The processes of a batch."""

    def __init__(self, server: Postgres, worker: Worker) -> None:
        self.server, self.worker = server, worker
        self.pool = ThreadPoolExecutor(BATCH)
        self.watch = Watch(server)
        self.saved = None
        self.count = 0

    def play(self, batch: int, plans: list[tuple[int, Plan]]) -> list[tuple[Life, list[str]]]:
        """Returns each life with what is wrong at its end."""
        lives = []
        for seed, _ in plans:
            self.count += 1
            lives.append(Life(f"life_{seed}_{self.count}", seed, self.server, self.worker, self.watch))
        self.each(Life.begin, lives)
        self.happen("wait", lives)
        for number in range(LENGTH):
            if event := events(batch).get(number):
                self.happen(event, lives)
            self.each(lambda life, step: step and life.take(*step), lives, [steps[number] for _, steps in plans])
        if any(it.expiring for it in lives):
            self.happen("wait", lives)
        self.each(Life.resume, lives)
        self.happen("wait", lives)
        time.sleep(QUIET)
        found, end = {life: ["not compared"] for life in lives}, time.monotonic() + PATIENCE
        while any(found.values()) and time.monotonic() < end:
            Lake.read([life.lake for life, it in found.items() if it and life.lake])
            found = {life: it and life.differences() for life, it in found.items()}
            time.sleep(1.5 * any(found.values()))
        reports = self.each(Life.verify, lives)
        Lake.read([life.lake for life, it in found.items() if it and life.lake])
        for life, report in zip(lives, reports, strict=True):
            # `verify` has waited for the rows that were still in flight on a slow machine.
            found[life] = found[life] and life.differences()
            found[life] += [f"-- verify: {report.stderr.strip()}"] * bool(found[life]) + life.application.harms + life.disagreements(report)
            life.complained = [it for role in life.roles for it in life.complaints(role)]
        self.each(Life.end, lives)
        self.each(Life.drop, lives)
        return list(found.items())

    def each(self, function: Callable, *arguments: list) -> list:
        """The lives act at once. Idle connectors cost CPU time too, so a shorter batch is a cheaper one."""
        return list(self.pool.map(function, *arguments))

    def happen(self, event: str, lives: list[Life]) -> None:
        for life in lives:
            life.commit_slowly()
            life.log.append(f"-- {event}")
            if event != "wait":
                life.may_copy_again("its snapshot is interrupted")
            if event in ("restore the disk", "promote the saved disk"):
                life.excuses.append(event)
        match event:
            case "wait":
                time.sleep(1)
                # A source that stays behind fails the comparison at the end.
                with contextlib.suppress(TimeoutError):
                    until("the sources to catch up", lambda: self.have_caught_up(lives) or time.sleep(0.5), PATIENCE / 4)
            case "kill the worker" | "kill the node":
                process = self.worker if event == "kill the worker" else self.worker.broker
                process.kill()
                process.start()
            case "freeze the node":
                # The first migration starts snapshots, whose records the node does not take. The second needs their tables.
                self.worker.broker.process.send_signal(signal.SIGSTOP)
                for number, pause in enumerate([3, 0]):
                    for life in lives:
                        life.take("add_column", life.seed + number)
                    time.sleep(pause)
                self.worker.broker.process.send_signal(signal.SIGCONT)
            case "crash the server":
                self.server.crash()
                self.server.start()
            case "fail over":
                self.server.restore(self.server.save(restarts=False), is_promoted=True)
            case "save the disk":
                self.saved = self.server.save()
            case _:
                self.server.restore(self.saved, is_promoted=event == "promote the saved disk")

    def have_caught_up(self, lives: list[Life]) -> bool:
        status, connectors = self.worker.call("GET", "/connectors?expand=status")
        return status == 200 and all(it.has_caught_up(connectors[f"{it.name}-source"]["status"]["tasks"]) for it in lives)

    def shrink(self, seed: int) -> tuple[Life, list[str]] | None:
        """Tries a batch of shorter lives at a time, and goes on with the shortest that fails."""
        steps, failure, parts = plan(seed), None, 4
        while used := [number for number, it in enumerate(steps) if it]:
            cuts = [used[len(used) * it // parts : len(used) * (it + 1) // parts] for it in range(parts)]
            candidates = [[None if number in cut else it for number, it in enumerate(steps)] for cut in cuts if cut]
            outcomes = [it for first in range(0, len(candidates), BATCH) for it in self.play(seed // BATCH, [(seed, it) for it in candidates[first : first + BATCH]])]
            if failing := [pair for pair in zip(candidates, outcomes, strict=True) if pair[1][1]]:
                steps, failure = failing[0]
            elif parts >= len(used):
                break
            else:
                parts *= 2
        return failure


def run(results: Results, version: int | None, seeds: range, batches: list[int], shrinks: bool) -> None:
    with Postgres(version, SERVER) as server:
        # SCRAM would be much of the CPU time of a worker without optimization.
        (server.data / "pg_hba.conf").write_text("local all all trust\nhost all all 127.0.0.1/32 trust\n")
        server.sql("template1", "SELECT pg_reload_conf(); CREATE EXTENSION citext")
        server.create("copy")
        for batch in batches:
            with Broker(f"lives-{server.version}-{batch}", NODE) as broker:
                stage = Stage(server, Worker(broker, "--session-timeout", "8s").start())
                for life, found in stage.play(batch, [(it, plan(it)) for it in seeds if it // BATCH == batch]):
                    name = f"PostgreSQL {server.version}, seed {life.seed}"
                    if found and shrinks:
                        life, found = stage.shrink(life.seed) or (life, found)
                    if found:
                        results.fail(name, "\n".join([*found, *(f"-- the status: {it}" for it in life.complained), *life.log]))
                    else:
                        results.ok(name, f"{len(life.complained)} complaints" if life.complained else "all copies are equal")
                stage.watch.close()
                stage.pool.shutdown()
                if "panicked" in stage.worker.log.read_text():
                    results.fail(f"batch {batch}", f"see {stage.worker.log}")
            if not results.failures:
                shutil.rmtree(broker.data)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seeds", nargs="?", default="0..300")
    parser.add_argument("--version", type=int, action="append")
    parser.add_argument("--shrink", action="store_true")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--sample", action="store_true")
    arguments = parser.parse_args()
    first, _, end = ("0..4" if arguments.sample else arguments.seeds).partition("..")
    results = Results("postgres-lives-sample" if arguments.sample else "postgres-lives")
    seeds = range(int(first), int(end or int(first) + 1))
    batches = sorted({it // BATCH for it in seeds})
    for version in arguments.version or [None]:
        # The jobs must not install the same program at once.
        programs(version)
        duck.duckdb()
        with ThreadPoolExecutor(arguments.jobs) as pool:
            shares = [batches[job :: arguments.jobs] for job in range(arguments.jobs)]
            for job in [pool.submit(run, results, version, seeds, it, arguments.shrink) for it in shares if it]:
                job.result()
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
