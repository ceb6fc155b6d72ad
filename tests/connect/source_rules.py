"""Stories in which the source must neither harm the application nor lose a row or a value."""

import json
import signal
import subprocess

from database import Gate, Postgres, Session
from source_changes import QUICK, SKIPPING, await_changes, await_trouble, changes, patch
from stories import resume, source, stop, story, troubles, values, wait
from support import Broker, Worker, until

# A text that PostgreSQL cannot compress into its row.
LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 400) n)"
OWN_SESSIONS = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'ottla-connect' AND backend_type = 'client backend'"


def replay(broker: Broker, topic: str) -> list[str]:
    """The sorted rows that the events leave, as JSON. A change without a key must find its old row."""
    rows = []
    for event in values(broker, topic):
        if event["op"] == "t":
            rows.clear()
        if event["before"]:
            rows.remove(event["before"])
        if event["after"]:
            rows.append(event["after"])
    return sorted(json.dumps(it) for it in rows)


def await_rows(worker: Worker, server: Postgres, database: str, table: str) -> None:
    expected = sorted(json.dumps(json.loads(it)) for it in server.sql(database, f"SELECT to_json(t) FROM {table} t"))
    wait(worker, f"the rows of {table}", lambda: replay(worker.broker, f"{database}.public.{table}") == expected)


@story
def halted_brokers(server: Postgres, broker: Broker, worker: Worker) -> None:
    """While the brokers halt in the middle of a snapshot, a migration gets its lock. With a key, no transaction is open."""
    for name, key in ("keyed", "PRIMARY KEY"), ("keyless", ""):
        server.create(name, f"CREATE TABLE t (id int {key}); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t SELECT generate_series(1, 200000)")
        worker.put(name, source(server, name, **QUICK))
        until("the snapshot to run", lambda name=name: server.sql(name, f"SELECT 1 {OWN_SESSIONS} AND query ~ 'ORDER BY \"id\"|RELEASE'"))
        broker.process.send_signal(signal.SIGSTOP)
        try:
            until("the source to wait", lambda name=name: not server.sql(name, f"SELECT 1 {OWN_SESSIONS} AND state_change > now() - interval '2 s'"))
            server.sql(name, "SET lock_timeout = '1s'; ALTER TABLE t ADD note text")
            assert len(server.sql(name, f"SELECT 1 {OWN_SESSIONS} AND state <> 'idle'")) == (0 if key else 1)
        finally:
            broker.process.send_signal(signal.SIGCONT)
        worker.call("DELETE", f"/connectors/{name}")


@story
def any_standby(_: Postgres, broker: Broker, worker: Worker) -> None:
    """A server that takes any stream for its synchronous standby waits for the real one, and not for the brokers."""
    with Postgres() as server:
        server.create("sync", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        worker.put("sync", source(server, "sync", **QUICK))
        await_changes(worker, "sync.public.t", "r1")
        with subprocess.Popen(server.command("pg_receivewal", "--synchronous", "--no-loop", "-D", server.folder), stderr=subprocess.DEVNULL) as standby:
            try:
                server.sql("sync", "ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")
                await_trouble(worker, "sync", "synchronous_standby_names", "by name")
                [end] = server.sql("sync", "INSERT INTO t VALUES (2) RETURNING pg_current_wal_insert_lsn()")
                until("the slot to advance", lambda: server.sql("sync", f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn > '{end}'"))
                broker.process.send_signal(signal.SIGSTOP)
                subprocess.run(server.command("psql", "-Xqc", "INSERT INTO t VALUES (3)", "sync"), check=True, timeout=5)
            finally:
                broker.process.send_signal(signal.SIGCONT)
                standby.kill()
        await_changes(worker, "sync.public.t", "r1 c2 c3")


@story
def identities(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A table is published only while it has an identity, and the status names each table that is not read."""
    server.create(
        "ids",
        """CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE TABLE lob (id int PRIMARY KEY, body oid); SELECT lo_create(0);
        CREATE TABLE heir () INHERITS (t); CREATE UNLOGGED TABLE fast (id int PRIMARY KEY);
        CREATE FOREIGN DATA WRAPPER nothing; CREATE SERVER nowhere FOREIGN DATA WRAPPER nothing; CREATE FOREIGN TABLE far (id int) SERVER nowhere""",
    )
    worker.put("ids", source(server, "ids", **QUICK, **{"table.include.list": "public.(t|late|fast|far|lob)", "replica.identity.autoset.values": "public.t:NOTHING"}))
    await_changes(worker, "ids.public.t", "r1")
    server.sql("ids", "CREATE TABLE late AS SELECT 1 AS id")
    named = {"lob": "large objects", "heir": "inherits from public.t", "fast": "unlogged", "far": "foreign", "late": "no replica identity", "t": "cannot set its replica identity"}
    for table, words in named.items():
        await_trouble(worker, "ids", f"public.{table}:", words)
    server.sql("ids", "UPDATE t SET id = id; UPDATE late SET id = 2; ALTER TABLE late ADD PRIMARY KEY (id)")
    await_changes(worker, "ids.public.late", "r2")
    server.sql("ids", "ALTER TABLE late DROP CONSTRAINT late_pkey")
    await_trouble(worker, "ids", "public.late:", "It is not read")
    server.sql("ids", "UPDATE late SET id = 3; ALTER TABLE late ADD PRIMARY KEY (id)")
    await_changes(worker, "ids.public.late", "r2 t r3")
    wait(worker, "the warnings to end", lambda: "public.late" not in troubles(worker, "ids"))


@story
def keyless_snapshot(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A table without a key has each row once, though it is written during its snapshot, and the worker is killed."""
    server.create("bag", "CREATE TABLE t (id int, filler text); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t SELECT n / 2, repeat('x', 500) FROM generate_series(1, 1500) n")
    gate = Gate(server.port)
    gate.allow(250_000)
    worker.put("bag", source(server, "bag", gate.port, **QUICK, **{"incremental.snapshot.chunk.size": "64"}))
    wait(worker, "the first rows", lambda: values(broker, "bag.public.t") and gate.is_holding)
    server.sql("bag", "DELETE FROM t WHERE id IN (1, 700)")
    worker.kill()
    gate.allow(250_000)
    worker.start()
    wait(worker, "the new beginning", lambda: "t" in changes(broker, "bag.public.t") and gate.is_holding)
    server.sql("bag", "UPDATE t SET filler = '' WHERE id IN (2, 701); INSERT INTO t VALUES (3)")
    migration = Session(server, "bag")
    migration("BEGIN; LOCK TABLE t")
    gate.allow()
    until("the changes to be deferred", lambda: "repeat" in json.dumps(worker.call("GET", "/connectors/bag/offsets")[1]))
    migration.close()
    await_rows(worker, server, "bag", "t")
    assert not troubles(worker, "bag")


@story
def open_transactions_on_a_standby(_: Postgres, broker: Broker, worker: Worker) -> None:
    """A standby shows neither the locks nor the ids of open transactions. Their rows arrive once anyway."""
    with Postgres(18) as primary, Postgres(18) as standby:
        tables = "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE late (id int PRIMARY KEY); CREATE TABLE bag (id int, filler text)"
        primary.create("far", f"{tables}; ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO t VALUES (1); CREATE PUBLICATION ottla_far FOR TABLE t")
        primary.sql("far", "INSERT INTO bag SELECT n, repeat('x', 500) FROM generate_series(1, 600) n")
        standby.follow(primary, "-R")
        gate, writer = Gate(standby.port, b"default_transaction_read_only"), Session(primary, "far")
        worker.put("far", source(standby, "far", gate.port, **QUICK))
        wait(worker, "the first row", lambda: primary.sql("far", "SELECT pg_log_standby_snapshot()") and changes(broker, "far.public.t") == ["r1"])

        # This row is older than the table's place in the publication.
        [xid] = writer("BEGIN; INSERT INTO late VALUES (1); SELECT pg_current_xact_id()")
        primary.sql("far", "ALTER PUBLICATION ottla_far ADD TABLE late")
        await_trouble(worker, "far", "public.late", f"transaction {xid} of the primary")
        writer("COMMIT")
        await_changes(worker, "far.public.late", "r1")

        # This transaction begins behind that wait. It is open at the snapshot, and a later one has ended.
        until("the session of the snapshots to end", lambda: len(standby.sql("far", f"SELECT 1 {OWN_SESSIONS}")) == 1)
        gate.allow(0)
        primary.sql("far", "ALTER PUBLICATION ottla_far ADD TABLE bag")
        wait(worker, "the snapshot's session", lambda: gate.is_holding)
        writer("BEGIN; INSERT INTO bag VALUES (-1)")
        primary.sql("far", "INSERT INTO bag VALUES (-2)")
        until("the standby", lambda: standby.sql("far", "SELECT 1 FROM bag WHERE id = -2"))
        gate.allow(100_000)
        wait(worker, "the first rows", lambda: values(broker, "far.public.bag") and gate.is_holding)
        writer("COMMIT")
        writer.close()
        until("the standby", lambda: standby.sql("far", "SELECT 1 FROM bag WHERE id = -1"))
        gate.allow()
        await_rows(worker, primary, "far", "bag")
        worker.call("DELETE", "/connectors/far")


@story
def odd_keys(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Each kind of key gives each row once, in chunks of two rows. A key keeps its bytes when its default and its labels change."""
    keys = {
        "folded": ("id citext PRIMARY KEY", "chr(96 + n - n % 2 * 32)"),
        "mixed": ("id citext, part int DEFAULT 1, PRIMARY KEY (part, id)", "n"),
        "domained": ("id positive PRIMARY KEY", "n"),
        "listed": ("id int[] PRIMARY KEY", "ARRAY[n]"),
        "labelled": ("id serial, mood mood DEFAULT 'calm', PRIMARY KEY (mood, id)", "n"),
    }
    tables = "".join(f"CREATE TABLE {name} ({columns}); INSERT INTO {name} (id) SELECT {id} FROM generate_series(1, 7) n;" for name, (columns, id) in keys.items())
    server.create("keys", f"CREATE EXTENSION citext; CREATE DOMAIN positive int CHECK (VALUE > 0); CREATE TYPE mood AS ENUM ('calm'); {tables}")
    worker.put("keys", source(server, "keys", **{"value.converter": "JsonConverter", "value.converter.schemas.enable": "false", "incremental.snapshot.chunk.size": "2"}))
    for table in keys:
        await_rows(worker, server, "keys", table)
    server.sql("keys", "ALTER TYPE mood ADD VALUE 'wild'; ALTER TABLE labelled ALTER id DROP DEFAULT; UPDATE labelled SET id = id WHERE id = 1")
    found = wait(worker, "the update", lambda: (it := broker.lines("keys.public.labelled", r"%k\n"))[7:] and it)
    assert found[7] == found[0], found


@story
def large_values(server: Postgres, broker: Broker, worker: Worker) -> None:
    """An update has the large values that it has not changed, also if its row has moved or its table is locked. A row can have 16 MiB."""
    server.create("toast", f"CREATE TABLE t (id int PRIMARY KEY, n int, body text); INSERT INTO t SELECT n, 0, {LARGE} FROM generate_series(1, 3) n")
    worker.put("toast", source(server, "toast", **SKIPPING))
    await_changes(worker, "toast.public.t", "r1 r2 r3")
    server.sql("toast", "BEGIN; UPDATE t SET n = 1; DELETE FROM t WHERE id = 2; UPDATE t SET id = 4 WHERE id = 3; UPDATE t SET id = 5 WHERE id = 4; COMMIT")
    await_changes(worker, "toast.public.t", events := "r1 r2 r3 u1 d2 d3 d4 c5")
    stop(worker, server, "toast")
    server.sql("toast", "UPDATE t SET n = 2 WHERE id = 1; INSERT INTO t VALUES (6)")
    migration = Session(server, "toast")
    migration("BEGIN; LOCK TABLE t IN ACCESS EXCLUSIVE MODE")
    resume(worker, "toast")
    await_changes(worker, "toast.public.t", f"{events} c6")
    migration.close()
    await_changes(worker, "toast.public.t", f"{events} c6 r1")
    assert {len(it["after"]["body"]) for it in values(broker, "toast.public.t") if it["after"] and it["after"]["id"] != 6} == {12800}

    server.sql("toast", "INSERT INTO t VALUES (7, 0, repeat('x', 16 << 20))")
    wait(worker, "the large row", lambda: len(values(broker, "toast.public.t")[-1]["after"]["body"]) == 16 << 20)
    assert not troubles(worker, "toast")


@story
def truncations(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Empty and truncated tables get events, also in a compacted topic. A repair copies the rows that it names, or replaces all."""
    server.create("wipe", "CREATE TABLE t (id int PRIMARY KEY)")
    broker.run("topic", "create", "wipe.public.t", "--partitions", 1, "--config", "cleanup.policy=compact")
    worker.put("wipe", source(server, "wipe", **QUICK))
    await_changes(worker, "wipe.public.t", "t")
    headers = {it["key"]: it["value"] for it in json.loads(broker.lines("wipe.public.t", "json")[0])["headers"]}
    assert headers == {"__ottla.key": '["id"]', "__ottla.begin": "first"}, headers
    server.sql("wipe", "INSERT INTO t VALUES (1); TRUNCATE t; INSERT INTO t VALUES (2), (3)")
    await_changes(worker, "wipe.public.t", events := "t c1 t c2 c3")
    [oid] = server.sql("wipe", "SELECT 't'::regclass::oid")
    for request, more in ({"condition": "id = 3"}, "r3"), ({}, "t r2 r3"):
        stop(worker, server, "wipe")
        patch(worker, "wipe", {"request": "test"}, {"table": int(oid)} | request)
        resume(worker, "wipe")
        await_changes(worker, "wipe.public.t", events := f"{events} {more}")
    assert "request" not in json.dumps([it["partition"] for it in worker.call("GET", "/connectors/wipe/offsets")[1]["offsets"]])


@story
def slow_queries(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A condition or a user's query that is too slow for one statement still gives each of its rows once."""
    server.create("lazy", "".join(f"CREATE TABLE {it} (id int PRIMARY KEY); INSERT INTO {it} SELECT generate_series(1, 300);" for it in "tu"))
    query = "SELECT id FROM u, pg_sleep(1) WHERE id > 297"
    override = {"snapshot.select.statement.overrides": "public.u", "snapshot.select.statement.overrides.public.u": query, "streaming.delay.ms": "1"}
    worker.put("lazy", source(server, "lazy", **QUICK, **override))
    await_changes(worker, "lazy.public.u", "r298 r299 r300")
    stop(worker, server, "lazy")
    [oid] = server.sql("lazy", "SELECT 't'::regclass::oid")
    patch(worker, "lazy", {"request": "test"}, {"table": int(oid), "condition": "length(pg_sleep(0.005) || id::text) + id IN (2, 303)"})
    resume(worker, "lazy")
    await_changes(worker, "lazy.public.t", " ".join(f"r{n}" for n in [*range(1, 301), 1, 300]))
