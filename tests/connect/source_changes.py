"""Stories in which a database changes under its source. lives.py checks the copies; these check the events and the words."""

import json
import os
import signal

from database import Gate, Postgres, Session
from stories import (
    PLAIN_JSON,
    offset,
    resume,
    source,
    stop,
    story,
    troubles,
    values,
    wait,
)
from support import Broker, Worker, until

QUICK = PLAIN_JSON | {"errors.retry.delay.max.ms": "300"}
SKIPPING = QUICK | {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}
SIGNALS = "CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)"


def changes(broker: Broker, topic: str) -> list[str]:
    """Each event as its operation and its id, if it has a row."""
    return [f"{it['op']}{(it['after'] or it['before'] or {'id': ''})['id']}" for it in values(broker, topic)]


def await_changes(worker: Worker, topic: str, expected: str) -> None:
    found = wait(worker, f"{expected} in {topic}", lambda: len(it := changes(worker.broker, topic)) >= len(expected.split()) and it)
    assert found == expected.split(), (topic, found)


def await_trouble(worker: Worker, name: str, *words: str) -> None:
    wait(worker, f"trouble with {words}", lambda: any(all(it in line for it in words) for line in troubles(worker, name).splitlines()))


def await_stream(worker: Worker, name: str) -> None:
    wait(worker, "the stream", lambda: "retained_bytes" in json.dumps(worker.tasks(name)))


def patch(worker: Worker, name: str, partition: dict, value: dict | None) -> None:
    status, body = worker.call("PATCH", f"/connectors/{name}/offsets", {"offsets": [{"partition": partition, "offset": value}]})
    assert status == 200, body


@story
def added_tables(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A table is copied beside the stream, and goes on behind its last key after a lock and a kill. No row comes twice."""
    server.create(
        "grow",
        f"""CREATE TABLE small (id int PRIMARY KEY); CREATE TABLE big (id int PRIMARY KEY, filler text); {SIGNALS};
        INSERT INTO big SELECT generate_series(1, 1500), repeat('x', 500); CREATE PUBLICATION ottla_grow FOR TABLE small, signals""",
    )
    gate = Gate(server.port)
    worker.put("grow", source(server, "grow", gate.port, **QUICK, **{"signal.data.collection": "public.signals", "incremental.snapshot.chunk.size": "50"}))
    await_changes(worker, "grow.public.small", "t")
    gate.allow(250_000)
    server.sql("grow", "ALTER PUBLICATION ottla_grow ADD TABLE big")
    wait(worker, "the first rows", lambda: values(broker, "grow.public.big") and gate.is_holding)
    server.sql("grow", "DELETE FROM big WHERE id = 1; UPDATE big SET filler = '' WHERE id = 1500")
    migration = Session(server, "grow")
    migration("BEGIN; LOCK TABLE big")
    gate.allow()
    server.sql("grow", "INSERT INTO small VALUES (1)")
    await_changes(worker, "grow.public.small", "t c1")
    early = changes(broker, "grow.public.big")
    assert early[-2:] == ["d1", "u1500"] and worker.tasks("grow")[0]["lag_ms"] > 0, early
    worker.kill()
    migration.close()
    worker.start()
    await_changes(worker, "grow.public.big", " ".join(early + [f"r{n}" for n in range(len(early) - 1, 1501)]))
    assert values(broker, "grow.public.big")[0]["source"]["snapshot"] == "incremental"

    request = {"data-collections": ["public.b.*"], "additional-conditions": [{"data-collection": "public.big", "filter": "id = 7"}]}
    server.sql("grow", f"INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{json.dumps(request)}'); INSERT INTO small VALUES (2)")
    wait(worker, "the row", lambda: changes(broker, "grow.public.big")[1502:] == ["r7"])
    await_changes(worker, "grow.public.small", "t c1 c2")
    assert not troubles(worker, "grow")
    server.sql("grow", """INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{"data-collections": ["bog"]}')""")
    await_trouble(worker, "grow", "the signal 2", "bog matches no table")


@story
def new_tables(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A table that is published from its creation needs no snapshot. An offset without a history or a ledger starts none."""
    server.create("born", "CREATE TABLE old (id int PRIMARY KEY); INSERT INTO old VALUES (1); CREATE PUBLICATION ottla_born FOR ALL TABLES")
    worker.put("born", source(server, "born", **QUICK, **{"publication.autocreate.mode": "disabled"}))
    await_changes(worker, "born.public.old", "r1")
    stop(worker, server, "born")
    position = {name: offset(worker, "born")[name] for name in ("commit_lsn", "index")}
    assert worker.call("DELETE", "/connectors/born/offsets")[0] == 200
    patch(worker, "born", {"server": "born"}, position)
    server.sql("born", "INSERT INTO old VALUES (2)")
    resume(worker, "born")
    await_changes(worker, "born.public.old", "r1 c2")
    server.sql(
        "born",
        """CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyed VALUES (1); CREATE TABLE keyless AS SELECT 1 AS id; CREATE TABLE empty (id int);
        CREATE UNLOGGED TABLE late AS SELECT 1 AS id; ALTER TABLE late SET LOGGED; INSERT INTO late VALUES (2); VACUUM FULL old""",
    )
    await_changes(worker, "born.public.late", "r1 r2")
    await_changes(worker, "born.public.empty", "t")
    assert "__ottla.begin" in broker.lines("born.public.empty", "json")[0]
    wait(worker, "no lag", lambda: worker.tasks("born")[0]["lag_ms"] == 0)
    assert [changes(broker, f"born.public.{it}") for it in ("old", "keyed", "keyless")] == [["r1", "c2"], ["c1"], ["c1"]]
    assert not troubles(worker, "born") and "system" in offset(worker, "born")


@story
def doubts(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A doubt outlives its task, and ends by its remedy. A fault of the publication ends with its cause."""
    server.create("doubt", "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1); CREATE PUBLICATION ottla_doubt FOR TABLE t")
    worker.put("doubt", source(server, "doubt", **SKIPPING, **{"table.include.list": "public.t,public.u,public.v"}))
    await_trouble(worker, "doubt", "public.u", "ADD TABLE")
    await_trouble(worker, "doubt", "public.v", "matches no table")
    server.sql("doubt", "CREATE TABLE v (LIKE t INCLUDING ALL); ALTER PUBLICATION ottla_doubt ADD TABLE u, v")
    wait(worker, "the warnings to end", lambda: not troubles(worker, "doubt"))

    server.sql("doubt", "TRUNCATE t; INSERT INTO t VALUES (2)")
    await_changes(worker, "doubt.public.t", "r1 c2")
    stop(worker, server, "doubt")
    resume(worker, "doubt")
    await_trouble(worker, "doubt", "public.t", "truncated", "skipped.operations")
    partition = json.loads(troubles(worker, "doubt").partition("the partition ")[2].partition(" to null")[0])
    stop(worker, server, "doubt")
    patch(worker, "doubt", partition, None)
    resume(worker, "doubt")
    await_changes(worker, "doubt.public.t", "r1 c2 r2")
    assert not troubles(worker, "doubt")


@story
def new_files(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A vacuum causes no snapshot, even without old rows. A truncation without an event causes one, whatever follows it."""
    partitioned = "CREATE TABLE {0} (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE {0}_1 PARTITION OF {0} DEFAULT; INSERT INTO {0} VALUES (1);"
    server.create(
        "files",
        f"""{partitioned.format("kept")} {partitioned.format("reloaded")} CREATE TABLE hot (id int PRIMARY KEY); INSERT INTO hot VALUES (1);
        CREATE PUBLICATION ottla_files FOR TABLE hot, kept, reloaded WITH (publish_via_partition_root)""",
    )
    worker.put("files", source(server, "files", **QUICK))
    for table in "kept", "reloaded", "hot":
        await_changes(worker, f"files.public.{table}", "r1")
    stop(worker, server, "files")
    server.sql("files", "UPDATE hot SET id = 1; TRUNCATE reloaded_1; INSERT INTO reloaded VALUES (2); VACUUM FULL hot, kept, reloaded")
    resume(worker, "files")
    await_changes(worker, "files.public.reloaded", "r1 c2 t r2")
    wait(worker, "no lag", lambda: worker.tasks("files")[0]["lag_ms"] == 0)
    assert [changes(broker, f"files.public.{it}") for it in ("kept", "hot")] == [["r1"], ["r1", "u1"]]
    assert not troubles(worker, "files")


@story
def renamed_keys(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A rewrite beside the renaming of a key causes a warning only if it has rewritten the key."""
    server.create("rekey", "".join(f"CREATE TABLE {it} (id int PRIMARY KEY, n int); INSERT INTO {it} VALUES (1, 1);" for it in ("kept", "moved")))
    worker.put("rekey", source(server, "rekey", **SKIPPING))
    await_changes(worker, "rekey.public.moved", "r1")
    stop(worker, server, "rekey")
    for table, column in ("kept", "n"), ("moved", "id"):
        server.sql("rekey", f"ALTER TABLE {table} ALTER {column} TYPE int USING {column} + 1; ALTER TABLE {table} RENAME id TO nr")
    resume(worker, "rekey")
    await_trouble(worker, "rekey", "public.moved", "Its key has changed")
    assert len(troubles(worker, "rekey").splitlines()) == 1, troubles(worker, "rekey")


@story
def histories(_: Postgres, broker: Broker, worker: Worker) -> None:
    """A promotion behind the position is followed. A restore is a doubt, also once the new WAL has passed the position."""
    with Postgres() as server:
        server.create("past", "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE noise (n int); INSERT INTO t VALUES (1); CREATE PUBLICATION ottla_past FOR TABLE t")
        worker.put("past", source(server, "past", **QUICK))
        await_changes(worker, "past.public.t", "r1")
        server.restore(server.save(restarts=False), is_promoted=True)
        server.sql("past", "INSERT INTO t VALUES (2)")
        await_changes(worker, "past.public.t", "r1 c2")
        assert offset(worker, "past")["timeline"] == 2

        disks = [server.save(restarts=it == 2) for it in range(3)]
        server.sql("past", "INSERT INTO noise SELECT generate_series(1, 5000); INSERT INTO t VALUES (3)")
        await_changes(worker, "past.public.t", "r1 c2 c3")
        stop(worker, server, "past")
        position = offset(worker, "past")
        noise = "INSERT INTO t VALUES (4); INSERT INTO noise SELECT generate_series(1, 50000); INSERT INTO t VALUES (5)"
        for disk, is_promoted, sql, words in zip(disks, [False, True, False], ["", noise, noise], ["WAL ends at", "has left the timeline 2", "lacks the transaction"], strict=True):
            server.restore(disk, is_promoted)
            server.sql("past", sql)
            resume(worker, "past")
            assert words in worker.wait("past", "FAILED")[0]["trace"]
            stop(worker, server, "past")
            assert words in offset(worker, "past")["doubt"]
            if not sql:
                server.sql("past", noise)
                resume(worker, "past")
                assert words in worker.wait("past", "FAILED")[0]["trace"]
                stop(worker, server, "past")
            patch(worker, "past", {"server": "past"}, position)
        assert changes(broker, "past.public.t") == ["r1", "c2", "c3"]


@story
def quiet_restore(_: Postgres, broker: Broker, worker: Worker) -> None:
    """A restored server has the last commit that was read, and a new one in a stretch that the source has passed."""
    with Postgres() as server:
        server.create("quiet", "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE noise (n int); INSERT INTO t VALUES (1)")
        worker.put("quiet", source(server, "quiet", **QUICK, **{"table.include.list": "public.t"}))
        await_changes(worker, "quiet.public.t", "r1")
        server.sql("quiet", "INSERT INTO t VALUES (2)")
        await_changes(worker, "quiet.public.t", "r1 c2")
        disk = server.save()
        [end] = server.sql("quiet", "INSERT INTO noise SELECT generate_series(1, 5000); SELECT pg_current_wal_flush_lsn() - '0/0'")
        wait(worker, "the offset to follow", lambda: offset(worker, "quiet")["commit_lsn"] >= int(end))
        stop(worker, server, "quiet")
        server.restore(disk)
        server.sql("quiet", "INSERT INTO t VALUES (3); INSERT INTO noise SELECT generate_series(1, 50000)")
        resume(worker, "quiet")
        assert "was not there when the connector passed it" in worker.wait("quiet", "FAILED")[0]["trace"]


@story
def waits(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The status says what the source waits for, and a table that waits holds up no other."""
    server.create("slow", "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY); CREATE PUBLICATION ottla_slow FOR TABLE t")
    writer = Session(server, "slow")
    [process] = writer("BEGIN; INSERT INTO t VALUES (1); SELECT pg_backend_pid()")
    worker.put("slow", source(server, "slow", **QUICK, **{"database.query.timeout.ms": "12000"}))
    await_trouble(worker, "slow", "open transactions", f"the process {process}")
    writer("COMMIT")
    await_changes(worker, "slow.public.t", "r1")

    # This row is older than the table's place in the publication, and newer than a snapshot that would not wait.
    writer("BEGIN; INSERT INTO u VALUES (1)")
    server.sql("slow", "ALTER PUBLICATION ottla_slow ADD TABLE u; INSERT INTO t VALUES (2)")
    await_trouble(worker, "slow", "public.u", f"the process {process}")
    await_changes(worker, "slow.public.t", "r1 c2")
    writer("COMMIT")
    await_changes(worker, "slow.public.u", "r1")

    writer("BEGIN; LOCK TABLE u")
    server.sql("slow", "ALTER TABLE t ADD n int; INSERT INTO t VALUES (3)")
    await_changes(worker, "slow.public.t", "r1 c2 c3")
    writer.close()

    [hung] = until("one session", lambda: len(it := server.sql("slow", "SELECT pid FROM pg_stat_activity WHERE datname = 'slow' AND application_name = 'ottla-connect' AND backend_type = 'client backend'")) == 1 and it)
    os.kill(int(hung), signal.SIGSTOP)
    try:
        await_trouble(worker, "slow", "slow to answer")
        server.sql("slow", "INSERT INTO t VALUES (4)")
        await_changes(worker, "slow.public.t", "r1 c2 c3 c4")
    finally:
        os.kill(int(hung), signal.SIGCONT)


@story
def privileges(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Each error names the privilege that is missing. A column that is left out needs none."""
    server.create(
        "rights",
        """CREATE USER reader PASSWORD 'reader-secret'; CREATE TABLE mine (id int PRIMARY KEY); ALTER TABLE mine OWNER TO reader;
        CREATE TABLE theirs (id int PRIMARY KEY, secret text); INSERT INTO mine VALUES (1); INSERT INTO theirs VALUES (1, 'x')""",
    )
    login = {"database.user": "reader", "database.password": "reader-secret", "publication.autocreate.mode": "filtered", "column.exclude.list": ".*secret"}
    config = source(server, "rights", **QUICK, **login)
    status, body = worker.call("PUT", "/connectors/rights/config", config)
    assert status == 400 and "REPLICATION" in body["message"], body
    server.sql("rights", "ALTER USER reader REPLICATION")
    worker.put("rights", config)
    assert "GRANT CREATE ON DATABASE" in worker.wait("rights", "FAILED")[0]["trace"]
    stop(worker, server, "rights")
    server.sql("rights", "GRANT CREATE ON DATABASE rights TO reader")
    resume(worker, "rights")
    await_changes(worker, "rights.public.mine", "r1")
    await_trouble(worker, "rights", "public.theirs", "OWNER")
    server.sql("rights", "ALTER PUBLICATION ottla_rights ADD TABLE theirs")
    await_trouble(worker, "rights", "public.theirs", "GRANT SELECT")
    server.sql("rights", "INSERT INTO mine VALUES (2); GRANT SELECT (id) ON theirs TO reader")
    await_changes(worker, "rights.public.mine", "r1 c2")
    await_changes(worker, "rights.public.theirs", "r1")
    wait(worker, "the warnings to end", lambda: not troubles(worker, "rights"))


@story
def neighbours(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Two connectors share neither a slot nor a topic in silence, and two tables no topic."""
    for name in "east", "west":
        server.create(name, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE TABLE "é" (LIKE t INCLUDING ALL); CREATE TABLE "è" (LIKE t INCLUDING ALL)')
    worker.put("east", source(server, "east", **QUICK))
    await_trouble(worker, "east", "public.è", "shares the topic")
    second = source(server, "west", **QUICK, **{"topic.prefix": "east", "topic.naming.strategy": "io.debezium.schema.SchemaUnicodeTopicNamingStrategy"})
    status, body = worker.call("PUT", "/connectors/west/config", second)
    assert status == 400 and "ottla_east" in body["message"], body
    worker.put("west", second | {"slot.name": "west"})
    await_trouble(worker, "west", "east.public.t", "The connector east")
    await_changes(worker, "east.public._u00e9", "t")
    server.sql("west", 'INSERT INTO "é" VALUES (1)')
    await_changes(worker, "east.public._u00e9", "t c1")
