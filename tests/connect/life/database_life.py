"""One database with its source, its PostgreSQL sink and its Parquet sink."""

import contextlib
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from random import Random

from database import Postgres, Session
from support import Worker, until

from . import compare, steps
from .application import Application, Watch
from .steps import STEPS, Table

TABLES = """SELECT json_build_array(relname, relkind = 'p', pg_partition_root(c.oid) <> c.oid, pg_partition_root(c.oid)::text,
    EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary),
    (SELECT json_object_agg(attname, format_type(atttypid, atttypmod) ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped))
    FROM pg_class c WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND relname ~ '^t[0-9]' ORDER BY relname"""
# The tables that the WAL cannot carry, or that would refuse updates if they were published.
UNFIT = """SELECT relname FROM pg_class c WHERE relnamespace = 'public'::regnamespace AND relkind = 'r'
    AND (relpersistence = 'u' OR relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary))"""
SEQUENCES = """SELECT json_build_array(attrelid::regclass, attname) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE attidentity <> '' AND relnamespace = '{}'::regnamespace"""
DEBEZIUM = "io.debezium.connector.postgresql.PostgresConnector"
REPLACED = "It or one of its partitions was truncated outside the publication, or was unlogged for a while. The topic keeps the rows that were removed."


class Life:
    def __init__(self, name: str, seed: int, server: Postgres, worker: Worker, watch: Watch) -> None:
        self.name, self.seed, self.server, self.worker = name, seed, server, worker
        self.sql, self.slow, self.copy = Session(server, name), Session(server, name), Session(server, "copy")
        self.application = Application(self.sql, name, watch)
        self.log: list[str] = []
        self.names: set[str] = set()
        self.held: set[str] = set()
        # What the WAL could not say. Without any, a complaint is wrong.
        self.excuses: list[str] = []
        self.may_look_replaced = False
        self.explained: set[str] = set()
        self.complained: list[str] = []
        self.is_slow_open = False
        self.backups: dict[str, str] = {}
        # The tables whose records retention deletes before the sink resumes.
        self.expiring: set[str] = set()
        rng = Random(f"settings {seed}")
        # Whether the target is created with the source's own definitions, and not by the sink.
        self.has_own_target = rng.random() < 0.25
        self.is_dark = rng.random() < 0.4 and not self.has_own_target
        self.is_sink_late = rng.random() < 0.2
        self.scope = rng.choice(["own", "own", "own", "all_tables", "filtered", "schema", "listed"])
        self.application.may_be_refused = self.scope not in ("own", "filtered")
        self.via_root = rng.random() < 0.5
        self.is_debezium = rng.random() < 0.2
        self.truncates = not self.is_debezium or rng.random() < 0.5
        self.lake = compare.Lake(worker.broker.folder / name, self.is_debezium) if rng.random() < 0.5 else None
        tables = {"all_tables": "FOR ALL TABLES", "schema": "FOR TABLES IN SCHEMA public"}.get(self.scope, "FOR TABLE signals")
        self.publication = f"CREATE PUBLICATION p {tables} WITH (publish_via_partition_root = {self.via_root})"
        self.settings: dict[str, dict[str, str]] = {}

    @property
    def roles(self) -> list[str]:
        return ["source", "sink", *(["lake"] if self.lake else [])]

    def begin(self) -> None:
        self.copy(f"CREATE DATABASE {self.name} STRATEGY file_copy")
        self.copy(f"CREATE SCHEMA {self.name}")
        self.define(steps.BASE)
        self.run(f"{steps.BASE}; CREATE SCHEMA staging; CREATE TABLE signals (id text PRIMARY KEY, type text, data text)")
        self.run([] if self.scope == "own" else self.publication)
        rng = Random(f"tables {self.seed}")
        for _ in range(2):
            self.run(steps.create(self, rng, steps.free(self, rng)))
        quick = {"errors.retry.delay.max.ms": "500"}
        topics = quick | {"topics.regex": rf"{self.name}\.public\..*"}
        source = {
            "connector.class": DEBEZIUM if self.is_debezium else "PostgresSource",
            "topic.prefix": self.name,
            "publication.name": "p",
            "schema.include.list": "public",
            "table.exclude.list": "public.signals,public.aside,public.new",
            "signal.data.collection": "public.signals",
        }
        source |= {"skipped.operations": "none"} if self.is_debezium and self.truncates else {}
        mode = "filtered" if self.scope == "filtered" else "disabled"
        source |= {"publish.via.partition.root": str(self.via_root).lower()} if self.scope == "own" else {"publication.autocreate.mode": mode}
        self.log.append(f"-- the source has {source}")
        sink = {"connector.class": "PostgresSink", "table.name.format": "${source.table}", "connection.currentSchema": f"{self.name},public"}
        self.settings = {"source": source | quick | self.server.login(self.name), "sink": sink | topics | self.server.login("copy")}
        if self.lake:
            self.settings["lake"] = {"connector.class": "ObjectSink", "store.location": str(self.lake.folder), "rotate.schedule.interval.ms": "4000"} | topics
        for role, config in self.settings.items():
            is_late = role == "sink" and self.is_sink_late
            status, body = self.worker.call("POST", "/connectors", {"name": f"{self.name}-{role}", "config": config, "initial_state": "STOPPED" if is_late else "RUNNING"})
            assert status == 201, (self.log, body)
        if self.is_sink_late:
            self.held.add("sink")
            self.expiring.add("t1")
            self.log.append("-- the sink starts when it is resumed")

    def take(self, name: str, seed: int) -> None:
        step, rng = STEPS[name], Random(seed)
        if step.migrates and self.has_own_target:
            return
        if name not in ("insert", "hold", "create_table"):
            self.commit_slowly()
        tables = [it for it in self.tables() if not it.parent]
        table = rng.choice(tables) if tables else Table("t0", False, None, True, {"id": "integer"})
        if (step.is_dark or step.needs_key and not table.has_key and not self.truncates) and not self.may_be_dark(f"{name} of {table}"):
            return
        # A write to a key that the open transaction has would wait for ever.
        self.sql("SET lock_timeout = '100ms'" if self.is_slow_open else "SET lock_timeout = '20s'")
        self.run(step.run(self, rng, table) or [])

    def run(self, transactions: str | list[str]) -> None:
        for sql in [transactions] if isinstance(transactions, str) else transactions:
            if self.application.run(sql):
                self.log.append(sql + ";")

    def resume(self) -> None:
        self.commit_slowly()
        for role in sorted(self.held):
            self.aim(role, "resume")

    def differences(self) -> list[str]:
        """The differences that no status explains, and the complaints without an excuse."""
        complaints = {role: self.complaints(role) for role in self.roles}
        if self.may_look_replaced and not self.excuses:
            complaints["source"] = [it for it in complaints["source"] if it.partition(": ")[2] != REPLACED]
        tables, unfit = self.tables(), self.sql(UNFIT)

        def is_about(table: object, complaint: str) -> bool:
            return bool(re.search(rf"public\.{table}\b|{self.name}\W+{table}\b", complaint))

        def is_needless(role: str, complaint: str) -> bool:
            # The source completes a renamed table only under its new name.
            is_present = role != "sink" or complaint.startswith("FAILED") or any(is_about(it, complaint) for it in tables)
            return is_present and not self.excuses and not any(is_about(it, complaint) for it in unfit)

        found = [f"the {role} complains without an excuse: {it}" for role in self.roles for it in complaints[role] if is_needless(role, it)]
        self.explained = set()
        for table in filter(self.is_shown, tables):

            def is_explained(role: str, table: Table = table) -> bool:
                return any(re.search("FAILED|the publication p:", it) or is_about(table, it) for it in complaints["source"] + complaints[role])

            if is_explained("sink"):
                self.explained.add(table.name)
            elif why := self.compare_copy(table):
                found.append(f"the copy of {table} {why}")
            if self.lake and not is_explained("lake") and (why := self.compare_lake(self.lake, table)):
                found.append(f"the files of {table} {why}")
        for name, column in map(json.loads, self.copy(SEQUENCES.format(self.name))):
            sql = f"SELECT max({column}) FROM {name} HAVING max({column}) > coalesce(pg_sequence_last_value(pg_get_serial_sequence('{name}', '{column}')), 0)"
            found += [f"the sequence of {name} is below {it}" for it in self.copy(sql) if not complaints["sink"]]
        return found

    def compare_copy(self, table: Table) -> str | None:
        rows, copied = (compare.texts(*side, list(table.columns)) for side in [(self.sql, table.name), (self.copy, f"{self.name}.{table}")])
        if copied is None:
            # Debezium's format has no event for an empty table, unless truncations have one.
            return "is missing" if rows or self.truncates else None
        return compare.difference(rows, copied)

    def compare_lake(self, lake: compare.Lake, table: Table) -> str | None:
        columns, (own, _) = list(table.columns), compare.rows_of(self.sql, table.name)
        key = self.sql(f"SELECT attname FROM pg_attribute, pg_index WHERE (attrelid, indrelid) = ('{table}'::regclass, attrelid) AND indisprimary AND attnum = ANY(indkey)")
        rows = compare.values(compare.parse(self.sql(f"SELECT to_json(r) FROM {own} r")), columns)
        return compare.difference(rows, compare.values(lake.rows(f"{self.name}.public.{table}", key), columns))

    def verify(self) -> subprocess.CompletedProcess:
        files = [self.worker.broker.folder / f"{self.name}-{role}.json" for role in ("source", "sink")]
        for file, config in zip(files, self.settings.values(), strict=False):
            file.write_text(json.dumps(config))
        return self.worker.verify(*files, "--output", "json", "--wait", "10s")

    def disagreements(self, report: subprocess.CompletedProcess) -> list[str]:
        """Where `verify` and the comparison of all rows have different results."""
        if not report.stdout:
            return [] if "copies no table" in report.stderr and self.explained >= {it.name for it in self.tables() if self.is_shown(it)} else [f"verify says {report.stderr}"]
        outcomes, found = {name: it for it in json.loads(report.stdout) for name in it["tables"]}, []
        for table in filter(self.is_shown, self.tables()):
            outcome, why = outcomes.get(f"public.{table}", {"state": "absent"}), self.compare_copy(table)
            is_absent = [it["kind"] for it in outcome.get("differences", [])] == ["missing_table"]
            says_equal = outcome["state"] in ("equal", "leftover")
            if says_equal if why else not (says_equal or is_absent or table.name in self.explained):
                found.append(f"the copy of {table} {why or 'is equal'}, but verify says {outcome}")
        return found

    def complaints(self, role: str) -> list[str]:
        tasks = self.worker.tasks(f"{self.name}-{role}")
        failed = [f"FAILED: {it['trace']}" for it in tasks if it["state"] == "FAILED"]
        return failed + [f"{it['subject']}: {it['cause']}" for task in tasks for it in task.get("troubles", [])]

    def has_caught_up(self, tasks: list[dict]) -> bool:
        return "source" in self.held or any(it["state"] == "FAILED" or it["lag_ms"] == 0 or it.get("stalled") for it in tasks)

    def end(self) -> None:
        for role in self.roles:
            self.worker.call("DELETE", f"/connectors/{self.name}-{role}")
        self.sql.close()
        self.slow.close()

    def drop(self) -> None:
        self.drop_database()
        self.copy(f"DROP SCHEMA IF EXISTS {self.name} CASCADE")
        self.copy.close()
        shutil.rmtree(self.worker.broker.folder / self.name, ignore_errors=True)

    def drop_database(self) -> None:
        def is_dropped() -> bool:
            # A session that creates a slot waits for the open transactions of all lives, even if its client has gone.
            self.copy(f"SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE database = '{self.name}'")
            try:
                self.copy(f"DROP DATABASE IF EXISTS {self.name} (FORCE)")
            except RuntimeError as error:
                if "replication slot" not in str(error):
                    raise
                return False
            return True

        until(f"the slot of {self.name} to be free", is_dropped)

    # The steps use the rest.

    def tables(self) -> list[Table]:
        rows = map(json.loads, self.sql(TABLES))
        return [Table(name, is_partitioned, root if is_leaf else None, has_key, columns) for name, is_partitioned, is_leaf, root, has_key, columns in rows]

    def is_shown(self, table: Table) -> bool:
        return not table.parent if self.via_root else not table.is_partitioned

    def leaves(self, table: Table) -> list[Table]:
        return [it for it in self.tables() if it.parent == table.name]

    def is_read(self, table: Table) -> bool:
        """A signal is wrong if it names a table that the source does not know yet."""
        offsets = self.worker.call("GET", f"/connectors/{self.name}-source/offsets")[1].get("offsets", [])
        return "source" not in self.held and any(it["offset"].get("name") == f"public.{table}" for it in offsets)

    def is_deferrable(self, table: Table) -> bool:
        return bool(self.sql(f"SELECT 1 FROM pg_index WHERE indrelid = to_regclass('{table}') AND NOT indimmediate"))

    def publish(self, name: str) -> list[str]:
        return [f"ALTER PUBLICATION p ADD TABLE {name}"] if self.scope == "listed" else []

    def may_be_dark(self, what: str) -> bool:
        if self.is_dark:
            self.excuses.append(what)
        return self.is_dark

    def note_new_files(self, table: Table) -> None:
        """If a vacuumed leaf has only new rows, the catalog may not rule out a truncation. That doubt excuses no difference."""
        leaves = f"relkind = 'r' AND coalesce(pg_partition_root(oid), oid) = to_regclass('{table}')"
        unproven = f"relispartition AND {self.via_root} OR reltoastrelid = 0 AND oid NOT IN (SELECT prrelid FROM pg_publication_rel)"
        self.may_look_replaced |= bool(self.sql(f"SELECT 1 FROM pg_class WHERE {leaves} AND ({unproven})"))

    def may_copy_again(self, why: str) -> None:
        """Without an event for a truncation, the topic of a table without a key then has rows twice."""
        if not self.truncates and any(not it.has_key for it in self.tables()):
            self.excuses.append(f"a table without a key may be copied again: {why}")

    def write_slowly(self, sql: str) -> None:
        with contextlib.suppress(RuntimeError):
            self.is_slow_open = True
            self.slow(f"BEGIN; {sql}")
            self.log.append(f"-- a second session: BEGIN; {sql};")

    def commit_slowly(self) -> None:
        if self.is_slow_open:
            self.is_slow_open = False
            self.slow("COMMIT")
            self.log.append("-- the second session: COMMIT;")

    def aim(self, role: str, verb: str) -> None:
        if role not in self.roles or verb == "resume" and role not in self.held:
            return
        if (role, verb) == ("sink", "resume"):
            while self.expiring:
                self.expire(self.expiring.pop())
        self.worker.call("PUT", f"/connectors/{self.name}-{role}/{verb}")
        self.held = self.held - {role} if verb == "resume" else self.held | {role}
        self.log.append(f"-- {verb} the {role}")

    @contextlib.contextmanager
    def stopped(self, role: str) -> Iterator[None]:
        was_held = role in self.held
        self.aim(role, "stop")
        until(f"the {role} to stop", lambda: not self.worker.tasks(f"{self.name}-{role}"))
        yield
        if not was_held:
            self.aim(role, "resume")

    def reset_offsets(self, role: str) -> None:
        until("the offsets to be deleted", lambda: self.worker.call("DELETE", f"/connectors/{self.name}-{role}/offsets")[0] == 200)

    def back_up(self, name: str, database: str, *arguments: str) -> None:
        """A dump can fail if the sink changes a table meanwhile."""
        done = subprocess.run(self.server.command("pg_dump", *arguments, database), capture_output=True, text=True, check=False)
        if done.returncode == 0:
            self.backups[name] = done.stdout
            self.log.append(f"-- back up the {name}")

    def define(self, sql: str) -> None:
        if self.has_own_target:
            self.on_target(sql)

    def on_target(self, sql: str) -> None:
        with contextlib.suppress(RuntimeError):
            self.copy(f"SET LOCAL search_path = {self.name}, public; {sql}")
            self.log.append(f"-- in the target: {sql};")

    def expire(self, name: str) -> None:
        """Deletes the records of a table, as retention does."""
        self.end_lake()
        self.may_copy_again("the sink lacks records")
        for table in self.tables():
            if name in (table.name, table.parent) and self.is_shown(table):
                self.on_topic("trim", table, "--before", "end", "--yes", "--force")

    def end_lake(self) -> None:
        """Files cannot forget rows or ask for a snapshot. They are not compared once the topics lack something."""
        if self.lake:
            self.worker.call("DELETE", f"/connectors/{self.name}-lake")
            self.lake = None

    def await_free_slot(self) -> None:
        until("the slot to be free", lambda: not self.sql("SELECT 1 FROM pg_replication_slots WHERE active AND database = current_database()"))

    def on_topic(self, verb: str, table: Table, *arguments: str) -> None:
        with contextlib.suppress(subprocess.CalledProcessError):
            self.worker.broker.run("topic", verb, f"{self.name}.public.{table}", *arguments)
            self.log.append(f"-- {verb} the topic of {table}")
