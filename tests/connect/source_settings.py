"""Stories about the settings of Debezium that the source has."""

import hashlib
import json

from database import Postgres
from source_changes import QUICK, await_changes, await_stream, await_trouble, changes
from stories import resume, source, stop, story, values, wait
from support import Broker, Worker


def both(server: Postgres, worker: Worker, database: str, prefix: str, settings: dict[str, str]) -> list[dict]:
    """The records of the row 1 of `t` in a snapshot and in the stream, whose rows must be equal."""
    topic = f"{prefix}.public.t"
    worker.put(prefix, source(server, database, **{"topic.prefix": prefix, "tombstones.on.delete": "false"}) | settings)
    wait(worker, "the snapshot", lambda: worker.broker.lines(topic))
    server.sql(database, "WITH old AS (DELETE FROM t RETURNING *) INSERT INTO t SELECT * FROM old")
    copied, _, inserted = map(json.loads, wait(worker, "the changes", lambda: len(it := worker.broker.lines(topic, r"[%k,%v]\n")) == 3 and it))
    assert copied[1]["payload"]["after"] == inserted[1]["payload"]["after"] and copied[1]["schema"] == inserted[1]["schema"], (copied, inserted)
    worker.call("DELETE", f"/connectors/{prefix}")
    return inserted


@story
def modes(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Each mode gives its types Debezium's schemas and values."""
    server.create(
        "modes",
        r"""CREATE EXTENSION hstore;
        CREATE TABLE t (id int PRIMARY KEY, day date, t time(3), stamp timestamp(3), span interval, bin bytea, pairs hstore, cash money);
        INSERT INTO t VALUES (1, '1970-01-03', '00:00:01.5', '1970-01-01 00:00:02.25', '1 month -0.5 s', '\xfbff', 'a=>NULL', 15)""",
    )
    debezium, kafka = "io.debezium.time.", "org.apache.kafka.connect.data."
    ways = {
        "connect": (
            {"interval.handling.mode": "string", "binary.handling.mode": "hex", "hstore.handling.mode": "map"},
            {"day": (kafka + "Date", 2), "t": (kafka + "Time", 1500), "stamp": (kafka + "Timestamp", 2250), "bin": (None, "fbff"), "pairs": (None, {"a": None})}
            | {"span": (debezium + "Interval", "P0Y1M0DT0H0M-0.5S")},
        ),
        "isostring": (
            {"binary.handling.mode": "base64-url-safe", "decimal.handling.mode": "string", "money.fraction.digits": "0"},
            {"day": (debezium + "IsoDate", "1970-01-03Z"), "t": (debezium + "IsoTime", "00:00:01.5Z"), "bin": (None, "-_8="), "cash": (None, "1500")}
            | {"stamp": (debezium + "IsoTimestamp", "1970-01-01T00:00:02.25Z")},
        ),
        "microseconds": ({"binary.handling.mode": "base64"}, {"stamp": (debezium + "MicroTimestamp", 2_250_000), "bin": (None, "+/8=")}),
        "nanoseconds": ({}, {"t": (debezium + "NanoTime", 1_500_000_000), "stamp": (debezium + "NanoTimestamp", 2_250_000_000)}),
        "adaptive_time_microseconds": ({}, {"t": (debezium + "MicroTime", 1_500_000), "stamp": (debezium + "Timestamp", 2250)}),
    }
    for mode, (settings, expected) in ways.items():
        _, value = both(server, worker, "modes", mode, settings | {"time.precision.mode": mode})
        found = {it["field"]: (it.get("name"), value["payload"]["after"][it["field"]]) for it in value["schema"]["fields"][1]["fields"]}
        assert {name: found[name] for name in expected} == expected, found


@story
def columns(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Columns are left out, masked, cut, described, renamed and made the key."""
    server.create(
        "cols",
        """CREATE TABLE t (id int PRIMARY KEY, gone text NOT NULL, star text, pin int, one text, two varchar(8), long text, "a b" numeric(5, 2));
        INSERT INTO t VALUES (1, 'private', 'private', 1234, 'hello', 'hello', 'ééé', NULL)""",
    )
    settings = {
        "column.blacklist": r"public\.t\.(id|gone)",
        "column.mask.with.3.chars": "public.t.star,public.t.pin",
        "column.mask.hash.SHA-256.with.salt.pepper": "public.t.one",
        "column.mask.hash.v2.MD5.with.salt.pepper": "public.t.two",
        "column.truncate.to.2.chars": "public.t.long",
        "datatype.propagate.source.type": ".+numeric",
        "field.name.adjustment.mode": "avro",
        "message.key.columns": "public.t:long,id",
        "replica.identity.autoset.values": "public.t:FULL",
    }
    key, value = both(server, worker, "cols", "cols", settings)
    hashes = {"one": hashlib.sha256(b"pepper\xac\xed\0\5t\0\5hello").hexdigest(), "two": hashlib.md5(b"pepperhello").hexdigest()[:8]}
    assert value["payload"]["after"] == {"star": "***", "pin": None, "long": "éé", "a_b": None} | hashes, value
    assert list(key["payload"].items()) == [("long", "ééé"), ("id", 1)], key
    assert "private" not in "".join(broker.lines("cols.public.t", "json"))
    described = {name.rpartition(".")[2]: it for name, it in value["schema"]["fields"][1]["fields"][-1]["parameters"].items() if name.startswith("__debezium")}
    assert described == {"type": "NUMERIC", "length": "5", "scale": "2", "name": "a b"}, described
    assert server.sql("cols", "SELECT relreplident FROM pg_class WHERE relname = 't'") == ["f"]


@story
def markers(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Heartbeats run their action, and transactions have a start, counted events and an end."""
    server.create("marks", "CREATE TABLE t (id int PRIMARY KEY, n int, seen int); ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE beats (id serial PRIMARY KEY)")
    settings = {
        "heartbeat.interval.ms": "500",
        "heartbeat.action.query": "INSERT INTO beats DEFAULT VALUES",
        "provide.transaction.metadata": "true",
        "table.include.list": "public.t",
        "column.exclude.list": "public.t.seen",
        "skip.messages.without.change": "true",
    }
    worker.put("marks", source(server, "marks", **QUICK, **settings))
    await_changes(worker, "marks.public.t", "t")
    wait(worker, "two heartbeats", lambda: values(broker, "__debezium-heartbeat.marks")[1:] and server.sql("marks", "SELECT 1 FROM beats")[1:])
    server.sql("marks", "BEGIN; INSERT INTO t VALUES (1); UPDATE t SET seen = 1; UPDATE t SET id = 2; COMMIT")
    begin, end = wait(worker, "the end", lambda: (it := values(broker, "marks.transaction"))[1:] and it)
    assert (begin["status"], end["status"], end["data_collections"]) == ("BEGIN", "END", [{"data_collection": "public.t", "event_count": 3}]), end
    assert changes(broker, "marks.public.t") == ["t", "c1", "d1", "c2"]
    assert [it["transaction"] for it in values(broker, "marks.public.t")[1:]] == [{"id": end["id"], "total_order": n, "data_collection_order": n} for n in (1, 2, 3)]
    server.sql("marks", "DROP TABLE beats")
    await_trouble(worker, "marks", "heartbeat.action.query", "beats")


@story
def snapshot_modes(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Each mode copies when it says. Only a connector that streams has a slot."""
    server.create("snap", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
    override = {"snapshot.select.statement.overrides": "public.t", "snapshot.select.statement.overrides.public.t": "SELECT * FROM t WHERE id > 1;"}
    worker.put("once", source(server, "snap", **QUICK, **override, **{"topic.prefix": "once", "snapshot.locking.mode": "minimal", "snapshot.mode": "initial_only"}))
    await_changes(worker, "once.public.t", "r2")
    assert not server.sql("snap", "SELECT 1 FROM pg_replication_slots WHERE database = 'snap' UNION SELECT 1 FROM pg_publication")

    def put(mode: str, **more: str) -> None:
        worker.put("snap", source(server, "snap", **QUICK, **more, **{"snapshot.mode": mode, "slot.failover": str(server.version >= 17)}))
        resume(worker, "snap")
        await_stream(worker, "snap")

    put("no_data")
    server.sql("snap", "INSERT INTO t VALUES (3)")
    await_changes(worker, "snap.public.t", "c3")
    assert server.version < 17 or server.sql("snap", "SELECT failover FROM pg_replication_slots WHERE database = 'snap'") == ["t"]
    put("always")
    await_changes(worker, "snap.public.t", "c3 r1 r2 r3")
    stop(worker, server, "snap")
    server.sql("snap", "SELECT pg_drop_replication_slot('ottla_snap'); DELETE FROM t WHERE id > 1")
    put("when_needed", **{"snapshot.repeat.mode": "never"})
    await_changes(worker, "snap.public.t", "c3 r1 r2 r3 t r1")
    server.sql("snap", "ALTER TABLE t ADD n int DEFAULT 1")
    await_trouble(worker, "snap", "public.t", "added with a default")
    assert changes(broker, "snap.public.t") == ["c3", "r1", "r2", "r3", "t", "r1"] and changes(broker, "once.public.t") == ["r2"]
