#!/usr/bin/env python3
"""Tests the Postgres source and sink against PostgreSQL.

    postgres.py [STORY...]   runs the named stories, or all
    postgres.py --sample     runs the stories for CI
    postgres.py --record     lets Debezium and our source read one database, compares their events, and saves Debezium's
                             in debezium/events.jsonl; needs Java and Maven

PATIENCE limits each wait, in seconds.
"""

import json
import subprocess
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import source_changes
import source_rules  # noqa: F401
import source_settings  # noqa: F401
import verification  # noqa: F401
from database import PASSWORD, Gate, Postgres
from java_worker import JavaWorker
from stories import (
    PATIENCE,
    PLAIN_JSON,
    STORIES,
    Json,
    offset,
    resume,
    rows,
    sink,
    source,
    stop,
    story,
    troubles,
    values,
    wait,
    wait_until_equal,
)
from support import Broker, Results, Worker, program, until

DEBEZIUM = Path(__file__).resolve().parent / "debezium"
SAMPLE = "debezium", "round-trip", "added-tables", "planted-differences"


def capture(server: Postgres, *workers: Worker) -> list[list[Json]]:
    """Plays the two scripts while all workers read the database, and returns the events of each."""
    server.create("shop", (DEBEZIUM / "before.sql").read_text())
    config = source(server, "shop") | {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput"}
    for worker in workers:
        worker.put("shop", config | {"skipped.operations": "none"} | ({} if isinstance(worker, JavaWorker) else {"unavailable.value.mode": "placeholder"}))
        wait(worker, "the snapshot", lambda worker=worker: worker.broker.lines("shop.public.until_here"))
    server.sql("shop", (DEBEZIUM / "changes.sql").read_text())
    for worker in workers:
        wait(worker, "the changes", lambda worker=worker: len(worker.broker.lines("shop.public.until_here")) == 2)
    return [comparable_events(server, worker.broker) for worker in workers]


def comparable_events(server: Postgres, broker: Broker) -> list[Json]:
    """The events of all tables, without clocks, positions and versions."""
    events = []
    for table in server.sql("shop", "SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1"):
        known = {}
        for line in broker.lines(f"shop.public.{table}", "json"):
            record = json.loads(line)
            event = {"table": table, "headers": headers(record)}
            for part in "key", "value":
                data = parsed(record[part]) or {"schema": None, "payload": None}
                event[part] = data["payload"]
                # A schema is noted where it changes.
                if data["schema"] and known.get(part) != data["schema"]:
                    known[part] = event[f"{part}_schema"] = data["schema"]
            if value := event["value"]:
                for fields in value, value["source"]:
                    for name in fields.keys() & {"ts_ms", "ts_us", "ts_ns", "version", "sequence", "txId", "lsn"}:
                        fields[name] = type(fields[name]).__name__
            events.append(event)
    return events


def parsed(data: Json) -> Json:
    return json.loads(data) if isinstance(data, str) else data


def headers(record: Json) -> dict[str, str]:
    """The headers, without those that name Debezium's process, and without our exact texts."""
    return {it["key"]: it["value"] for it in record["headers"] if not it["key"].startswith(("__debezium.context.", "__ottla."))}


def differences(path: str, theirs: Json, ours: Json) -> Iterator[str]:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in theirs | ours:
            yield from differences(f"{path}.{theirs.get('field', '')}/{name}", theirs.get(name, "(absent)"), ours.get(name, "(absent)"))
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for index, pair in enumerate(zip(theirs, ours, strict=True)):
            yield from differences(f"{path}[{index}]", *pair)
    elif theirs != ours:
        yield f"{path}: Debezium has {theirs!r:.200}, we have {ours!r:.200}"


def compare_with_recorded(ours: list[Json]) -> None:
    """Allows five intended differences."""
    theirs = [json.loads(line) for line in (DEBEZIUM / "events.jsonl").read_text().splitlines()]
    for event in theirs:
        structs = [it for it in event.get("value_schema", {}).get("fields", []) if it["field"] in ("before", "after")]
        for field in [field for struct in structs for field in struct["fields"]]:
            # A column that can be null has no default, because a converter would write the default for a null.
            if field["field"] == "nullable":
                del field["default"]
            # A sink can tell json from jsonb.
            if (event["table"], field["field"]) == ("texts", "j"):
                field["parameters"] = {"__ottla.type": "json"}
            # Rare types are strings.
            if field["field"] == "unknown":
                field.clear()
                field.update(type="string", optional=True, field="unknown")
        if event["table"] == "defaults" and event["value"] and event["value"]["before"]:
            event["value"]["before"]["nullable"] = None
        # The stand-ins in the old row of a delete are values of their types.
        if event["table"] == "pairs" and event["value"] and event["value"]["op"] == "d":
            event["value"]["before"] |= {"u": "00000000-0000-0000-0000-000000000000", "j": "{}"}
        if event["table"] == "texts":
            event["value"]["after"]["unknown"] = "<(0,0),1>"
    assert Counter(it["table"] for it in ours) == Counter(it["table"] for it in theirs)
    found = [line for pair in zip(theirs, ours, strict=True) for line in differences(pair[0]["table"], *pair)]
    assert not found, "\n".join(found)


@story
def debezium(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Our events are those that Debezium has written."""
    compare_with_recorded(*capture(server, worker))

    # The sink restores the types and the values. It also keeps TOAST values, follows keys and adds the column.
    server.create("shop_copy")
    compared = dict.fromkeys(["arrays", "defaults", "full_rows", "pairs", "toast"], "*") | {
        "numbers": "id, small, medium, single, double, fixed, whole, trim_scale(free), cash::numeric, own, flag, object, one::int, bits",
        "texts": "id, t, v, c::char(4), ci, bin, j::jsonb, jb, x, m, ip, net, mac, path, span, days, spot, words, unknown",
        "times": "id, day, t, t3, tz AT TIME ZONE 'UTC', stamp, stamp3, stamp0, zoned, zoned3",
    }
    topics = [f"shop.public.{table}" for table in compared]
    worker.put("copy", sink(server, "shop_copy", topics, **{"table.name.format": "${source.schema}.${source.table}"}))
    for table, columns in compared.items():
        wait_until_equal(worker, server, "shop", "shop_copy", table, columns)


@story
def round_trip(server: Postgres, broker: Broker, worker: Worker) -> None:
    """pgbench writes while source and sink copy its tables, and each kind of process is killed."""
    server.create("bank")
    server.create("bank_copy")
    subprocess.run(server.command("pgbench", "-iq", "-I", "dtp", "bank"), check=True, capture_output=True)
    server.sql(
        "bank",
        """ALTER TABLE pgbench_history ADD id bigserial PRIMARY KEY;
        INSERT INTO pgbench_branches VALUES (1, 0);
        INSERT INTO pgbench_tellers SELECT generate_series(1, 10), 1, 0;
        INSERT INTO pgbench_accounts SELECT generate_series(1, 3000), 1, 0, '';""",
    )
    script = broker.folder / "transfer.sql"
    script.write_text(
        """\\set aid random(1, 3000)
        \\set tid random(1, 10)
        \\set delta random(-5000, 5000)
        BEGIN;
        INSERT INTO pgbench_history VALUES (:tid, 1, :aid, :delta, now());
        UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
        UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
        UPDATE pgbench_branches SET bbalance = bbalance + :delta;
        DELETE FROM pgbench_accounts WHERE aid = :aid + 1 AND :tid = 1;
        END;"""
    )
    tables = [f"pgbench_{name}" for name in ("accounts", "branches", "history", "tellers")]
    topics = [f"bank.public.{table}" for table in tables]
    benches = []

    def write() -> None:
        """Starts a limited load, so that a slow machine has no more to copy than a fast one."""
        command = server.command("pgbench", "-n", "-f", script, "-c", 3, "-t", 40, "-R", 60, "bank")
        benches.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def wait_for_new(what: str, probe: Callable[[], Any]) -> None:
        before = probe()
        wait(worker, what, lambda: probe() not in (before, None))

    def copied_accounts() -> int:
        return sum(it["payload"]["op"] == "r" for it in values(broker, topics[0]))

    def kill_worker() -> None:
        worker.kill()
        worker.start()

    def kill_broker() -> None:
        broker.kill()
        broker.start()

    def crash_server() -> None:
        server.crash()
        gate.cut()
        server.start()

    # The session of a snapshot carries only about a tenth of the accounts, so each fault hits the snapshot.
    gate = Gate(server.port, marker=b"default_transaction_read_only")
    gate.allow(30_000)
    quick = {"errors.retry.delay.max.ms": "500"}
    worker.put("bank", source(server, "bank", gate.port, **quick, **{"incremental.snapshot.chunk.size": "100"}))
    worker.put("copy", sink(server, "bank_copy", topics, **quick, **{"table.name.format": "${source.table}"}))
    wait(worker, "the first rows", lambda: "snapshot_key" in offset(worker, "bank"))
    for fault in kill_worker, crash_server:
        write()
        before = copied_accounts()
        fault()
        wait(worker, "the snapshot to go on", lambda before=before: copied_accounts() > before)
    write()
    assert copied_accounts() < 2900
    kill_broker()
    gate.allow()
    for fault in crash_server, kill_worker, kill_broker:
        write()
        wait_for_new("the next copied change", lambda: rows(server, "bank_copy", "pgbench_branches"))
        write()
        fault()
    for bench in benches:
        bench.wait(PATIENCE)
    server.sql("bank", "UPDATE pgbench_branches SET filler = 'end'")
    for table in sorted(tables, key=lambda it: "branches" not in it):
        wait_until_equal(worker, server, "bank", "bank_copy", table, "*")

    for topic in topics:
        events = [it["payload"] for it in values(broker, topic) if it["payload"]["op"] != "t"]
        streamed = [(*map(int, json.loads(it["source"]["sequence"])),) for it in events if it["op"] != "r"]
        assert streamed and streamed == sorted(set(streamed)), f"{topic} has changes twice or out of order"
        copied = [json.dumps(next(it["after"][key] for key in ("id", "aid", "tid", "bid") if key in it["after"])) for it in events if it["op"] == "r"]
        assert len(copied) == len(set(copied)), f"{topic} has rows of the snapshot twice"
    # Upserts would hide a lost update of a balance, but each transaction has updated the only branch.
    updates = [it for it in values(broker, "bank.public.pgbench_branches") if it["payload"]["op"] == "u"]
    assert len(updates) == len(rows(server, "bank", "pgbench_history")) + 1


@story
def large_transaction(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A task ends within a transaction, and the next one goes on behind its index. The slot follows quiet tables."""
    server.create("bulk", "CREATE TABLE t (id int PRIMARY KEY, filler text); CREATE TABLE other (n int)")
    gate = Gate(server.port)
    worker.put("bulk", source(server, "bulk", gate.port, **PLAIN_JSON, **{"table.include.list": "public.t", "publication.autocreate.mode": "filtered"}))
    wait(worker, "the empty table", lambda: values(broker, "bulk.public.t"))
    gate.allow(100_000)
    # The rows of a COPY share their LSNs.
    server.sql("bulk", "COPY t FROM STDIN;\n" + "".join(f"{n}\t{'x' * 100}\n" for n in range(3000)) + "\\.\n")
    halfway = wait(worker, "a part of the transaction", lambda: (it := offset(worker, "bulk")).get("index") and it)
    assert halfway["index"] < 3000
    worker.kill()
    gate.allow()
    worker.start()
    wait(worker, "the commit", lambda: offset(worker, "bulk")["commit_lsn"] > halfway["commit_lsn"])
    assert [it["after"]["id"] for it in values(broker, "bulk.public.t")[1:]] == list(range(3000))

    [end] = server.sql("bulk", "INSERT INTO other VALUES (1); SELECT pg_current_wal_flush_lsn()")
    has_followed = f"SELECT 1 FROM pg_replication_slots WHERE slot_name = 'ottla_bulk' AND confirmed_flush_lsn >= '{end}'"
    wait(worker, "the slot to follow", lambda: server.sql("bulk", has_followed))


@story
def lost_slot(server: Postgres, broker: Broker, worker: Worker) -> None:
    """A slot that is ahead, invalid or missing fails the task. Deleting the offsets starts a new snapshot."""
    server.create("lost", "CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES")
    worker.put("lost", source(server, "lost", **PLAIN_JSON))
    wait(worker, "the snapshot", lambda: values(broker, "lost.public.t"))

    def invalidate() -> None:
        server.sql("lost", "ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()")
        step = "INSERT INTO t DEFAULT VALUES; SELECT pg_switch_wal(); CHECKPOINT; SELECT wal_status FROM pg_replication_slots WHERE database = 'lost'"
        until("the slot to be invalid", lambda: "lost" in server.sql("lost", step))
        server.sql("lost", "ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")

    damages = {
        "ahead of the connector's offset": lambda: server.sql("lost", "SELECT pg_replication_slot_advance('ottla_lost', pg_current_wal_lsn())"),
        "is invalid": invalidate,
        "does not exist": lambda: server.sql("lost", "SELECT pg_drop_replication_slot('ottla_lost')"),
    }
    for explanation, damage in damages.items():
        stop(worker, server, "lost")
        server.sql("lost", "INSERT INTO t DEFAULT VALUES")
        damage()
        resume(worker, "lost")
        [task] = worker.wait("lost", "FAILED")
        assert explanation in task["trace"] and "delete the connector's offsets" in task["trace"], task
    assert len(values(broker, "lost.public.t")) == 1

    stop(worker, server, "lost")
    assert worker.call("DELETE", "/connectors/lost/offsets")[0] == 200
    resume(worker, "lost")
    wait(worker, "a new snapshot", lambda: len(values(broker, "lost.public.t")) == 1 + len(rows(server, "lost", "t")))

    # The statement in the response to a deletion drops the slot.
    stop(worker, server, "lost")
    status, body = worker.call("DELETE", "/connectors/lost")
    assert status == 200 and "remain" in body["message"], body
    server.sql("lost", body["message"].partition("run: ")[2])
    assert not server.sql("lost", "SELECT 1 FROM pg_replication_slots WHERE database = 'lost'")


@story
def publications(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The default does not break the updates of a table without a key. An owner can publish a partitioned table as one."""
    # SASLprep changes the password's ligature.
    server.create(
        "parts",
        """CREATE USER owner REPLICATION PASSWORD 'o\ufb03ce'; ALTER DATABASE parts OWNER TO owner; SET ROLE owner;
        CREATE TABLE keyless AS SELECT 1 AS n;
        CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
        INSERT INTO t VALUES (1);""",
    )
    config = source(server, "parts", **PLAIN_JSON, **{"database.user": "owner", "database.password": "o\ufb03ce", "table.include.list": "public.t"})
    config |= {"table.include.list": "public.t,public.keyless", "publish.via.partition.root": "true"}
    worker.put("parts", config)
    wait(worker, "the snapshot", lambda: values(broker, "parts.public.t"))
    server.sql("parts", "UPDATE keyless SET n = 2; CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (20); UPDATE t SET id = 11")
    events = wait(worker, "the changes", lambda: (it := values(broker, "parts.public.t"))[2:] and it)
    assert [(it["op"], (it["after"] or it["before"])["id"]) for it in events] == [("r", 1), ("d", 1), ("c", 11)], events
    assert "public.keyless: It has no replica identity" in troubles(worker, "parts")

    # The server does not describe the table again under its new name.
    worker.put("parts", config | {"table.include.list": "public.[tu]"})
    server.sql("parts", "INSERT INTO t VALUES (2)")
    source_changes.await_changes(worker, "parts.public.t", "r1 d1 c11 c2")
    server.sql("parts", "ALTER TABLE t RENAME TO u")
    source_changes.await_changes(worker, "parts.public.u", "r2 r11")
    server.sql("parts", "INSERT INTO u VALUES (3)")
    source_changes.await_changes(worker, "parts.public.u", "r2 r11 c3")

    status, body = worker.call("PUT", "/connectors/parts/config", config | {"publish.via.partition.root": "false"})
    assert status == 400 and "publish_via_partition_root = true" in body["message"], body


@story
def bad_values(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Odd names stay names, an old null stays null, and a value without a representation is not dropped silently."""
    table = """"a'b""; c" """
    server.create("odd", f"""CREATE TABLE {table} ("i'd\\" text PRIMARY KEY, n numeric); INSERT INTO {table} VALUES ('1', 1)""")
    config = source(server, "odd", **PLAIN_JSON, **{"publication.name": "it's \"odd\""})
    worker.put("odd", config)
    wait(worker, "the snapshot", lambda: values(broker, "odd.public.a_b___c"))
    worker.call("PUT", "/connectors/odd/stop")
    until("the task to end", lambda: not worker.tasks("odd"))
    server.sql("odd", f"INSERT INTO {table} VALUES ('2', NULL); UPDATE {table} SET n = 'NaN' WHERE n IS NULL; ALTER TABLE {table} ALTER n SET NOT NULL")
    worker.call("PUT", "/connectors/odd/resume")
    wait(worker, "the warning", lambda: "decimal.handling.mode" in troubles(worker, "odd"))
    events = until("the changes", lambda: (it := values(broker, "odd.public.a_b___c"))[2:] and it)
    assert [it["after"] for it in events[1:]] == [{"i'd\\": "2", "n": None}] * 2, events
    assert ["NaN" in str(json.loads(it)["headers"]) for it in broker.lines("odd.public.a_b___c", "json")] == [False, False, True]

    worker.put("odd", config | {"event.converting.failure.handling.mode": "fail"})
    wait(worker, "the new task", lambda: "retained_bytes" in json.dumps(worker.tasks("odd")))
    server.sql("odd", f"INSERT INTO {table} VALUES ('3', 'Infinity')")
    [task] = worker.wait("odd", "FAILED")
    assert "decimal.handling.mode" in task["trace"], task
    worker.put("odd", config | {"decimal.handling.mode": "string"})
    until("the change", lambda: values(broker, "odd.public.a_b___c")[-1]["after"] == {"i'd\\": "3", "n": "Infinity"})

    # Such a database holds any bytes.
    server.sql("postgres", "CREATE DATABASE bytes ENCODING 'SQL_ASCII' TEMPLATE template0")
    server.sql("bytes", r"CREATE TABLE t (id int PRIMARY KEY, t text NOT NULL); INSERT INTO t VALUES (1, E'\xff'), (2, 'é')")
    worker.put("bytes", source(server, "bytes", **PLAIN_JSON))
    wait(worker, "the snapshot", lambda: values(broker, "bytes.public.t"))
    server.sql("bytes", "INSERT INTO t SELECT id + 2, t FROM t")
    events = wait(worker, "the changes", lambda: (it := values(broker, "bytes.public.t"))[3:] and it)
    assert [it["after"]["t"] for it in events] == [None, "é"] * 2, events
    wait(worker, "the warning", lambda: "UTF-8" in troubles(worker, "bytes"))


@story
def plain_sink(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The sink stores plain JSON once, also as a zombie. Names are data, and bad records are dead letters."""
    server.create("plain", "CREATE TABLE notes (id int CHECK (id > 0), short varchar(3))")
    name = '"; DROP TABLE notes; --'
    good = [{"id": 1, "short": "a'b", name: "'); --"}, {"id": 2, "nested": {"a": [1.5, None]}}]
    bad = [{"id": -1}, {"id": 3, "short": "too long"}, {"id": "x"}, {"id": 4, "n" * 64: 1}, {"id": 5, "xmin": 1}, {"id": 6, "short": "\0"}, 7]

    def produce(records: list[Json]) -> None:
        broker.run("produce", "notes", text="".join(json.dumps(it) + "\n" for it in records))

    def wait_for(*ids: int) -> None:
        wait(worker, "the rows", lambda: f"({ids[-1]})" in rows(server, "plain", "notes", "id"))
        assert rows(server, "plain", "notes", "id") == [f"({it})" for it in ids]

    broker.run("topic", "create", "notes", "--partitions", 1)
    produce([good[0], *bad, good[1]])
    tolerant = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.retry.delay.max.ms": "500"}
    worker.put("notes", sink(server, "plain", ["notes"], **PLAIN_JSON, **tolerant))
    wait_for(1, 2)
    stored = [json.loads(it) for it in server.sql("plain", "SELECT to_json(n) FROM notes n ORDER BY id")]
    assert [{key: value for key, value in it.items() if value is not None} for it in stored] == good, stored

    # A server that is down causes no dead letters.
    server.crash()
    produce([{"id": 3}])
    wait(worker, "the error", lambda: "PostgreSQL" in json.dumps(worker.tasks("notes")))
    server.start()
    wait_for(1, 2, 3)

    # Another task stores the next record. This one is a zombie then, and must not store it again.
    server.sql("plain", "INSERT INTO notes VALUES (4); UPDATE ottla_connect_offsets SET next_offset = next_offset + 1")
    produce([{"id": 4}, {"id": 5}])
    wait_for(1, 2, 3, 4, 5)
    assert sorted(broker.lines("dead")) == sorted(json.dumps(it) for it in bad)

    worker.call("PUT", "/connectors/notes/stop")
    until("the task to end", lambda: not worker.tasks("notes"))
    change = {"offsets": [{"partition": {"kafka_topic": "notes", "kafka_partition": 0}, "offset": {"kafka_offset": len(good + bad) + 2}}]}
    assert worker.call("PATCH", "/connectors/notes/offsets", change)[0] == 200
    worker.call("PUT", "/connectors/notes/resume")
    wait(worker, "the repeated row", lambda: rows(server, "plain", "notes", "id").count("(5)") == 2)


@story
def trial(server: Postgres, broker: Broker, _: Worker) -> None:
    """`try` shows rows, and leaves neither a slot nor a publication."""
    server.create("trial", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (41), (42), (43)")
    file = broker.folder / "trial.json"
    file.write_text(json.dumps({"name": "trial", "config": source(server, "trial", **PLAIN_JSON)}))
    command = [program(), "try", file, "-b", broker.bootstrap, "-n", "2", "--wait", f"{PATIENCE}s"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0 and [f'"id":{it}' in done.stdout for it in (41, 42, 43)] == [True, True, False], done
    left = "SELECT 1 FROM pg_replication_slots WHERE database = 'trial' UNION ALL SELECT 1 FROM pg_publication"
    until("the temporary slot to go", lambda: not server.sql("trial", left))


@story
def tls(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Each sslmode verifies what it promises, a certificate logs in, and a wrong password is refused without showing it."""
    server.create("secure", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE USER holder SUPERUSER")

    def refusal(**settings: object) -> str:
        config = source(server, "secure", **PLAIN_JSON) | {f"database.{name}": str(value) for name, value in settings.items()}
        status, body = worker.call("PUT", "/connector-plugins/PostgresSource/config/validate", config | {"name": "secure"})
        assert status == 200, body
        return " ".join(error for it in body["configs"] for error in it["value"]["errors"])

    def certificate(name: str, *more: object) -> list[Path]:
        files = [broker.folder / f"{name}.{end}" for end in ("crt", "key")]
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
        subprocess.run([*command, "-out", files[0], "-keyout", files[1], *more], check=True, capture_output=True)
        return files

    assert "no TLS" in refusal(sslmode="require")
    authority, other = certificate("authority"), certificate("other")
    issued = ["-CA", authority[0], "-CAkey", authority[1], "-addext", "basicConstraints=CA:FALSE"]
    holder = certificate("holder", *issued)
    for file in authority[0], *certificate("server", *issued, "-addext", "subjectAltName=DNS:localhost"):
        copy = server.data / file.name
        copy.write_bytes(file.read_bytes())
        copy.chmod(0o600)
        server.own(copy)
    rules = server.data / "pg_hba.conf"
    rules.write_text("hostssl secure holder all cert\nhostnossl secure all all reject\n" + rules.read_text())
    server.sql("secure", "ALTER SYSTEM SET ssl = on; ALTER SYSTEM SET ssl_ca_file = 'authority.crt'")
    server.crash()
    server.start()

    assert "pg_hba.conf" in refusal(sslmode="disable")
    assert not refusal() and not refusal(sslmode="require")
    assert not refusal(sslmode="verify-ca", sslrootcert=authority[0])
    assert "certificate" in refusal(sslmode="verify-ca", sslrootcert=other[0])
    assert "certificate" in refusal(sslmode="require", sslrootcert=other[0])
    assert "certificate" in refusal(sslmode="verify-full", sslrootcert=authority[0])
    assert "certificate" in refusal(user="holder")
    wrong = refusal(password="wrong-secret")
    assert "password authentication failed" in wrong and "wrong-secret" not in wrong, wrong

    login = {"hostname": "localhost", "user": "holder", "sslmode": "verify-full", "sslrootcert": authority[0], "sslcert": holder[0], "sslkey": holder[1]}
    worker.put("secure", source(server, "secure", **PLAIN_JSON) | {f"database.{name}": str(value) for name, value in login.items()})
    wait(worker, "the snapshot", lambda: values(broker, "secure.public.t"))
    server.sql("secure", "INSERT INTO t VALUES (2)")
    wait(worker, "the change", lambda: len(values(broker, "secure.public.t")) == 2)


def record() -> None:
    with Postgres() as server, Broker("postgres-java") as first, Broker("postgres-ours") as second:
        theirs, ours = capture(server, JavaWorker(first).start(), Worker(second).start())
    (DEBEZIUM / "events.jsonl").write_text("".join(json.dumps(it, separators=(",", ":")) + "\n" for it in theirs))
    compare_with_recorded(ours)
    print(f"{len(ours)} events are equal")


def main() -> int:
    if sys.argv[1:] == ["--record"]:
        record()
        return 0
    part, names = ("postgres-sample", SAMPLE) if sys.argv[1:] == ["--sample"] else ("postgres", sys.argv[1:] or STORIES)
    if unknown := set(names) - STORIES.keys():
        raise SystemExit(f"unknown stories: {', '.join(unknown)}. There are: {', '.join(STORIES)}")
    results = Results(part)
    with Postgres(settings="max_replication_slots = 40") as server:
        for name in names:
            with Broker(f"postgres-{name}", ["group.min.session.timeout.ms=1000"]) as broker:
                try:
                    STORIES[name](server, broker, Worker(broker, "--session-timeout", "3s").start())
                    for worker in broker.workers:
                        log = worker.log.read_text()
                        assert PASSWORD not in log and "panicked" not in log, f"see {worker.log}"
                    results.ok(name)
                except (AssertionError, OSError, RuntimeError, subprocess.SubprocessError):
                    results.fail(name, traceback.format_exc())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
