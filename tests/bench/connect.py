#!/usr/bin/env python3
"""Runs ottla-connect and Kafka Connect in turns against a node of Ottla, both exactly-once.

Each run has a new node and a new worker, and must commit each record once. CPU time is the worker's, from when it is ready or warm.
The load `verify` has no Java side. It compares the time of `ottla-connect verify` with that of the snapshot that it checks.
"""

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "connect"))
import steady
from database import Postgres
from figures import ratio
from java_worker import JavaWorker
from steady import Figures, Progress
from support import Broker, Worker, brokers, until

SIDES = "rust", "java"
LIMIT = 1800
# The last record of each load contains this.
END = "the end"
PLAIN_JSON = {
    f"{part}.converter{name}": value
    for part in ("key", "value")
    for name, value in (("", "org.apache.kafka.connect.json.JsonConverter"), (".schemas.enable", "false"))
}
# Java's producer gets the size of batches that ours has.
JAVA_SETTINGS = {"producer.batch.size": 256 << 10}


class Load(NamedTuple):
    records: int
    config: dict[str, str]
    # The last record is in the last topic.
    topics: list[str]
    # The position of the slot `backlog`, if the connector reads a copy of it.
    start_lsn: int | None = None


def file(server: Postgres, options: argparse.Namespace) -> Load:
    path = server.folder / "lines.txt"
    with path.open("w") as lines:
        lines.writelines(f"{number:>10} {'x' * 88}\n" for number in range(options.lines - 1))
        lines.write(f"{END}\n")
    config = {
        "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
        "file": str(path),
        "topic": "lines",
        "transforms": "hoist,insert",
        "transforms.hoist.type": "org.apache.kafka.connect.transforms.HoistField$Value",
        "transforms.hoist.field": "line",
        "transforms.insert.type": "org.apache.kafka.connect.transforms.InsertField$Value",
        "transforms.insert.static.field": "origin",
        "transforms.insert.static.value": "benchmark",
    }
    return Load(options.lines, config, ["lines"])


def create_bank(server: Postgres, database: str, accounts: int) -> dict[str, str]:
    """Creates the tables of pgbench, and returns the configuration of their source."""
    server.create(database)
    subprocess.run(server.command("pgbench", "-iq", "-I", "dtp", database), check=True, capture_output=True)
    server.sql(
        database,
        f"""INSERT INTO pgbench_accounts SELECT n, 1, 0, CASE n WHEN {accounts} THEN '{END}' ELSE '' END FROM generate_series(1, {accounts}) n;
        CREATE PUBLICATION bench FOR ALL TABLES;
        VACUUM ANALYZE pgbench_accounts""",
    )
    return server.login(database) | {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "topic.prefix": "bank",
        "slot.name": "bench",
        "publication.name": "bench",
    }


def snapshot(server: Postgres, options: argparse.Namespace) -> Load:
    config = create_bank(server, "copied", options.rows) | {"table.include.list": "public.pgbench_accounts"}
    return Load(options.rows, config, ["bank.public.pgbench_accounts"])


def changes(server: Postgres, options: argparse.Namespace) -> Load:
    """The backlog has the writes of pgbench's transaction. A loop in the server makes it in much less time than pgbench."""
    config, transactions = create_bank(server, "changed", 100_000) | {"snapshot.mode": "no_data"}, options.changes // 4
    [start_lsn] = server.sql(
        "changed",
        f"""INSERT INTO pgbench_branches VALUES (1, 0);
        INSERT INTO pgbench_tellers SELECT generate_series(1, 10), 1, 0;
        SELECT lsn - '0/0' FROM pg_create_logical_replication_slot('backlog', 'pgoutput');
        DO $$ BEGIN FOR n IN 1..{transactions}::bigint LOOP
            UPDATE pgbench_accounts SET abalance = abalance + 7 WHERE aid = n::bigint * 7919 % 100000 + 1;
            UPDATE pgbench_tellers SET tbalance = tbalance + 7 WHERE tid = n % 10 + 1;
            UPDATE pgbench_branches SET bbalance = bbalance + 7;
            INSERT INTO pgbench_history VALUES (n % 10 + 1, 1, n, 7, now(), CASE n WHEN {transactions} THEN '{END}' END);
            COMMIT;
        END LOOP; END $$""",
    )
    topics = [f"bank.public.pgbench_{name}" for name in ("accounts", "tellers", "branches", "history")]
    return Load(4 * transactions, config, topics, int(start_lsn))


LOADS = {it.__name__: it for it in (file, snapshot, changes)}


def cpu_seconds(worker: Worker) -> float:
    fields = Path(f"/proc/{worker.process.pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")


def peak_mib(worker: Worker) -> float:
    return int(Path(f"/proc/{worker.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def request(worker: Worker, method: str, path: str, body: object = None) -> None:
    """Repeats a request while Java's worker rebalances."""

    def is_accepted() -> bool:
        status, response = worker.call(method, path, body)
        if status >= 400 and "rebalanc" not in str(response):
            sys.exit(f"{method} {path}: {status} {response}")
        return status < 400

    until(f"{method} {path}", is_accepted)


def start_connector(worker: Worker, load: Load) -> None:
    connector = {"name": "bench", "config": load.config | PLAIN_JSON}
    if load.start_lsn is None:
        request(worker, "POST", "/connectors", connector)
        return
    # Without an offset, Debezium would start behind the backlog.
    lsn, is_java = load.start_lsn, isinstance(worker, JavaWorker)
    offset = {"lsn": lsn, "lsn_proc": lsn, "lsn_commit": lsn, "txId": 1, "ts_usec": 1} if is_java else {"commit_lsn": lsn, "index": 0}
    request(worker, "POST", "/connectors", connector | {"initial_state": "STOPPED"})
    request(worker, "PATCH", "/connectors/bench/offsets", {"offsets": [{"partition": {"server": "bank"}, "offset": offset}]})
    request(worker, "PUT", "/connectors/bench/resume")


def has_ended(worker: Worker, load: Load) -> bool:
    time.sleep(0.2)
    if "ERROR" in worker.log.read_text() or not worker.alive():
        sys.exit(f"the worker has failed: see {worker.log}")
    return END in worker.broker.run("consume", load.topics[-1], "-o", "-3", "--until-end", "--read-committed")


def written(broker: Broker, load: Load) -> int:
    """The few markers of transactions count as records."""
    return sum(row["end"] for topic in load.topics for row in json.loads(broker.run("topic", "offsets", topic, "--output", "json")))


def count(broker: Broker, load: Load) -> int:
    command = [brokers.binary(), "consume", *load.topics, "-o", ":end", "--read-committed", "-f", r"\n", "-b", broker.bootstrap]
    return len(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


def run(server: Postgres, load: Load, side: str, options: argparse.Namespace) -> tuple[Progress | None, Figures]:
    if load.start_lsn is not None:
        server.sql("changed", "SELECT pg_copy_logical_replication_slot('backlog', 'bench')")
    with Broker(f"bench-connect-{side}") as broker:
        broker.run("topic", "create", *load.topics, "--partitions", 1)
        worker = JavaWorker(broker, options.java_flags.split(), JAVA_SETTINGS) if side == "java" else Worker(broker, "--allow-path", server.folder)
        start = time.monotonic()
        worker.start()
        ready, warm_up = time.monotonic(), steady.warm_up(side, options)
        warm = None if warm_up else Progress(0, ready, cpu_seconds(worker))

        def is_done() -> bool:
            nonlocal warm
            if warm is None and time.monotonic() - ready >= warm_up:
                warm = Progress(written(broker, load), time.monotonic(), cpu_seconds(worker))
            return has_ended(worker, load)

        start_connector(worker, load)
        until("the last record", is_done, LIMIT)
        part = warm and Progress(load.records, time.monotonic(), cpu_seconds(worker)).since(warm)
        figures = {"peak MiB": peak_mib(worker), "ready ms": 1000 * (ready - start)}
        worker.kill()
        if (found := count(broker, load)) != load.records:
            sys.exit(f"{side} has committed {found:,} records instead of {load.records:,}")
    shutil.rmtree(broker.data)
    until("the slot to be free", lambda: not server.sql("postgres", "SELECT 1 FROM pg_replication_slots WHERE active"))
    server.sql("postgres", "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'bench'")
    return part, figures


def measure(name: str, options: argparse.Namespace) -> dict[str, list[Figures]]:
    runs: dict[str, list[Figures]] = {side: [] for side in options.sides}
    with Postgres() as server:
        load = LOADS[name](server, options)
        for trial in range(options.trials):
            for side in options.sides[:: -1 if trial % 2 else 1]:
                runs[side].append(steady.trial(partial(run, server, load, side, options), options.seconds))
                figures = ", ".join(f"{value:,.0f} {unit}" for unit, value in runs[side][-1].items())
                print(f"{name}, {side}: {figures}", file=sys.stderr, flush=True)
    return runs


def verify(options: argparse.Namespace) -> list[Figures]:
    """The sink starts after the source's snapshot, so that each time is that of one part alone."""
    runs = []
    with Postgres() as server:
        load = snapshot(server, argparse.Namespace(rows=options.verified_rows))
        sink = server.login("copy") | {"connector.class": "PostgresSink", "topics": load.topics[0]}
        server.create("copy")
        with Broker("bench-connect-verify") as broker:
            broker.run("topic", "create", *load.topics, "--partitions", 1)
            worker = Worker(broker).start()
            start = time.monotonic()
            start_connector(worker, load)
            until("the last record", partial(has_ended, worker, load), LIMIT)
            read = time.monotonic()
            worker.put("copy", sink | PLAIN_JSON)
            table = "bank_public_pgbench_accounts"
            until("the copy", lambda: server.sql("copy", f"SELECT 1 FROM pg_tables WHERE tablename = '{table}'"), LIMIT)
            until("the last row", lambda: server.sql("copy", f"SELECT 1 FROM {table} WHERE aid = {load.records}") or time.sleep(0.2), LIMIT)
            stored = time.monotonic()
            for _ in range(options.trials):
                begin = time.monotonic()
                done = worker.verify("bench", "copy", "--output", "json")
                seconds = time.monotonic() - begin
                if done.returncode or sum(it["rows"] for it in json.loads(done.stdout)) != load.records:
                    sys.exit(f"verify has failed: {done.stdout}{done.stderr}")
                times = {"snapshot to the topic, ms": read - start, "from there to the copy, ms": stored - read, "verify, ms": seconds}
                shares = {"verify, % of the snapshot to the topic": seconds / (read - start), "verify, % of the snapshot to the copy": seconds / (stored - start)}
                runs.append({unit: 1000 * it for unit, it in times.items()} | {unit: 100 * it for unit, it in shares.items()})
        shutil.rmtree(broker.data)
    return runs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("loads", nargs="*", default=[*LOADS, "verify"], help="the loads to run")
    parser.add_argument("--sides", type=lambda it: it.split(","), default=",".join(SIDES), help="the workers")
    parser.add_argument("--trials", type=int, default=3, help="of each side")
    parser.add_argument("--lines", type=int, default=25_000_000, help="of the file, with 100 bytes each")
    parser.add_argument("--rows", type=int, default=5_000_000, help="of the snapshot")
    parser.add_argument("--verified-rows", type=int, default=1_000_000, help="of the table that verify compares")
    parser.add_argument("--changes", type=int, default=2_000_000, help="of the backlog, four in each transaction")
    parser.add_argument("--java-flags", default="-Xms256m -Xmx2g -XX:+UseG1GC", help="write it as --java-flags=FLAGS")
    steady.add_options(parser)
    options = parser.parse_args()
    if unknown := (set(options.loads) - {*LOADS, "verify"}) | (set(options.sides) - set(SIDES)):
        parser.error(f"there is no load or side {min(unknown)}")
    if min(options.trials, options.lines, options.rows, options.verified_rows, options.changes // 4) < 1:
        parser.error("there must be at least one trial, line, row and transaction")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    heads = ["Load", "Figure", *options.sides, *(f"ratio to {side} (spread)" for side in options.sides[1:])]
    print(f"| {' | '.join(heads)} |\n|---|---|{'---:|' * (len(heads) - 2)}", flush=True)
    for name in options.loads:
        runs = [verify(options)] if name == "verify" else list(measure(name, options).values())
        for unit in runs[0][0]:
            first, *others = values = [[it[unit] for it in trials] for trials in runs]
            cells = [*(f"{statistics.median(it):,.0f}" for it in values), *(ratio(first, it) for it in others)]
            print(f"| {name} | {unit} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
