"""Tests how the PostgreSQL sink follows its records. The records are written here, so no source takes part."""

import json
import subprocess
from typing import Any

from database import PASSWORD, Postgres
from positions import continue_at
from support import Broker, Worker, until

DEBEZIUM, CONFLUENT = "io.debezium.connector.jdbc.JdbcSinkConnector", "io.confluent.connect.jdbc.JdbcSinkConnector"
TYPES = {bool: "boolean", int: "int32", float: "double", str: "string"}


def struct(fields: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The schema and the payload. A value can be a pair of a schema and the value itself."""
    pairs = {name: it if isinstance(it, tuple) else struct(it) if isinstance(it, dict) else ({"type": TYPES[type(it)]}, it) for name, it in fields.items()}
    schema = {"type": "struct", "fields": [{"optional": True, "field": name} | it for name, (it, _) in pairs.items()]}
    return schema, {name: it for name, (_, it) in pairs.items()}


def event(operation: str, row: dict[str, Any] | None = None) -> dict[str, Any]:
    nothing = {"type": "string"}, None
    before, after = (row, None) if operation == "d" else (None, row)
    return {"before": before or nothing, "after": after or nothing, "source": {"schema": "public", "table": "t"}, "op": operation}


class Copy:
    """A topic, a database and a sink, all with one name."""

    def __init__(self, server: Postgres, broker: Broker, worker: Worker, name: str, sql: str = "", partitions: int = 1) -> None:
        self.server, self.broker, self.worker, self.name = server, broker, worker, name
        server.create(name, sql)
        broker.run("topic", "create", name, "--partitions", partitions)

    def start(self, **more: str) -> None:
        config = {"connector.class": "PostgresSink", "topics": self.name, "table.name.format": "t", **self.server.login(self.name)}
        self.worker.put(self.name, config | more)

    def send(self, *records: tuple[dict[str, Any] | None, dict[str, Any] | None]) -> None:
        def text(fields):
            return json.dumps(dict(zip(("schema", "payload"), struct(fields) if fields else (None, None), strict=True)))

        self.broker.run("produce", self.name, "-f", r"%k|%v\n", text="".join(f"{text(key)}|{text(value)}\n" for key, value in records))

    def has(self, *rows: str, select: str = "TABLE t") -> None:
        def found():
            try:
                return sorted(self.server.sql(self.name, select))
            except RuntimeError as error:
                return [str(error)]

        try:
            until("the rows", lambda: found() == sorted(rows))
        except TimeoutError:
            raise AssertionError(f"{found()} instead of {rows}: {self.worker.tasks(self.name)}") from None

    def says(self, words: str) -> dict[str, Any]:
        return until(f"a status with {words}", lambda: next((it for it in self.worker.tasks(self.name) if words in it.get("trace", "")), None))

    def call(self, method: str, path: str, body: object = None) -> None:
        status, response = self.worker.call(method, f"/connectors/{self.name}{path}", body)
        assert status < 300, response

    def continue_at(self, offset: int) -> None:
        continue_at(self.worker, self.name, offset)


def columns_types_and_keys_are_followed(server: Postgres, broker: Broker, worker: Worker) -> None:
    """All records are in one poll, so each change of the table comes between rows that wait."""
    copy = Copy(server, broker, worker, "shapes")
    state, long = {"type": "string", "optional": False, "default": "it's"}, {"type": "int64"}
    copy.send(
        ({"id": 1}, {"id": 1, "n": 1, "code": 7, "word": "1"}),
        ({"id": 2}, {"id": 2, "n": (long, 2**40), "code": "007", "word": 2, "state": (state, "paid")}),
        ({"id": 3}, {"id": 3, "n": 3, "code": 8, "word": 3}),
        ({"no": 3}, None),
        ({"no": 4}, {"no": 4, "n": 4, "code": "x", "word": 4}),
        ({"no": 4, "n": 5}, {"no": 4, "n": 5, "code": "y", "word": 5}),
    )
    copy.start()
    copy.has("1|1|7|1|it's", f"2|{2**40}|007|2|paid", "4|4|x|4|it's", "4|5|y|5|it's")
    copy.has("no integer", "n bigint", "code text", "word integer", "state text", select="SELECT attname || ' ' || atttypid::regtype FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0")
    wide = {"nr": (long, 2**41), "n": 5}
    copy.send((wide, wide | {"code": "w", "word": 6}))
    copy.has("1", "2", "4", "4", str(2**41), select="SELECT nr FROM t ORDER BY 1")
    # The task notices a change that a user has made.
    server.sql("shapes", "DROP TABLE t")
    copy.send(({"no": 6, "n": 6}, {"no": 6, "n": 6, "code": "z", "word": 6}))
    copy.has("6|6|z|6")


def a_users_table_keeps_its_kinds_of_columns(server: Postgres, broker: Broker, worker: Worker) -> None:
    table = """CREATE TABLE t (id int PRIMARY KEY, firstname text, price numeric(4, 1), ip inet, ratio real, twice int GENERATED ALWAYS AS (id * 2) STORED);
        CREATE VIEW v AS SELECT ratio FROM t"""
    copy = Copy(server, broker, worker, "owned", table)
    cents = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
    copy.send(({"ID": 1}, {"ID": 1, "firstName": "Ada", "price": (cents, 1.25), "ip": "::1", "ratio": 0.5, "twice": 0}))
    copy.start()
    copy.has("1|Ada|1.25|::1|0.5|2")
    assert copy.says("can be rounded")["state"] == "RUNNING"


def a_truncation_is_followed_skipped_or_refused(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "prices")
    records = [({"id": 1}, event("c", {"id": 1})), (None, event("t")), ({"id": 2}, event("c", {"id": 2}))]
    copy.send(*records)
    copy.start()
    copy.has("2")
    copy.start(**{"truncate.enabled": "false"})
    worker.wait("prices")
    copy.send(*records)
    copy.has("1", "2")
    assert copy.says("has kept its rows")["state"] == "RUNNING"

    divided = Copy(server, broker, worker, "divided", partitions=2)
    divided.send(*records)
    divided.start()
    divided.says("several partitions")


def rows_without_a_key_are_found_by_their_values(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "keyless")
    twin, other = {"n": 1, "position": ({"type": "string"}, None)}, {"n": 2, "position": "x"}
    events = [*[event("c", twin)] * 4, event("d", twin), event("u", other) | {"before": twin}, event("d", twin), event("d", other | {"n": 3})]
    copy.send(*[(None, it) for it in events])
    copy.start(**{"errors.tolerance": "all"})
    copy.has("1|", "2|x")
    copy.says("no equal row")


def an_offset_belongs_to_one_topic(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The table of offsets has the form of the release before topic ids."""
    older = """CREATE TABLE ottla_connect_offsets (connector text, topic text, partition integer, next_offset bigint NOT NULL,
        PRIMARY KEY (connector, topic, partition)); INSERT INTO ottla_connect_offsets VALUES ('visits', 'visits', 0, 1)"""
    copy = Copy(server, broker, worker, "visits", older)
    copy.send(*[({"id": it}, {"id": it}) for it in (1, 2)])
    copy.start()
    copy.has("2")
    broker.run("topic", "delete", "visits", "--yes")
    broker.run("topic", "create", "visits", "--partitions", 1)
    copy.send(*[({"id": it}, {"id": it}) for it in (3, 4, 5)])
    copy.says("created again")
    copy.call("PUT", "/stop")
    copy.call("PATCH", "/offsets", {"offsets": [{"partition": {"kafka_topic": "visits", "kafka_partition": 0}, "offset": None}]})
    copy.call("PUT", "/resume")
    copy.has("2", "3", "4", "5")

    copy.call("PUT", "/pause")
    worker.wait("visits", "PAUSED")
    copy.send(*[({"id": it}, {"id": it}) for it in (6, 7, 8)])
    broker.run("topic", "trim", "visits", "--before", 5, "--yes")
    copy.call("PUT", "/resume")
    assert copy.says("from 3 to 4 were deleted")["state"] == "FAILED"
    copy.continue_at(5)
    copy.has("2", "3", "4", "5", "8")


def a_missing_privilege_and_a_lock_are_named(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "locked", "CREATE USER writer PASSWORD 'made-up'; CREATE TABLE t (id int PRIMARY KEY)")
    copy.send(({"id": 1}, {"id": 1}))
    copy.start(**{"database.user": "writer", "database.password": "made-up"})
    for words, grant in [('CREATE on the schema "public"', "CREATE ON SCHEMA public"), ("SELECT, INSERT and UPDATE", "SELECT, INSERT, UPDATE ON t")]:
        copy.says(words)
        server.sql("locked", f"GRANT {grant} TO writer")
        copy.call("POST", "/restart")
    copy.has("1")
    with subprocess.Popen(server.command("psql", "-XqAt", "locked"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        print("BEGIN; LOCK t; SELECT 1;", file=holder.stdin, flush=True)
        holder.stdout.readline()
        copy.send(({"id": 2}, {"id": 2}))
        assert copy.says('"public"."t"')["stalled"]
        assert 'stalls{connector="locked",task="0"} 1' in worker.call("GET", "/metrics")[1]
    copy.has("1", "2")
    until("the stall to end", lambda: "trace" not in worker.tasks("locked")[0])


def an_update_without_its_large_value_needs_the_stored_row(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy, lacking = Copy(server, broker, worker, "pages"), {"n": 2, "body": "__debezium_unavailable_value"}
    copy.send(({"id": 1}, event("c", {"id": 1, "n": 1, "body": "text"})))
    copy.start()
    copy.has("1|1|text")
    copy.send(({"id": 1}, event("u", {"id": 1} | lacking)))
    copy.has("1|2|text")
    copy.send(({"id": 2}, event("u", {"id": 2} | lacking)))
    assert copy.says("unchanged large values")["state"] == "FAILED"
    copy.has("1|2|text")


def an_instant_is_shown_in_the_chosen_zone(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy, noon = Copy(server, broker, worker, "zones"), ({"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}, 43_200_000)
    copy.send((None, {"plain": noon, "zoned": noon}))
    for number, (zone, shown) in enumerate([("America/New_York", "07:00"), ("+05:30", "17:30"), ("GMT-8", "04:00")]):
        server.sql("zones", f"CREATE TABLE t{number} (plain timestamp, zoned timestamptz)")
        config = {"connector.class": CONFLUENT, "topics": "zones", "table.name.format": f"t{number}", "db.timezone": zone, **server.login("zones")}
        worker.put(f"zones-{number}", config)
        copy.has(f"1970-01-01 {shown}:00|1970-01-01 12:00:00+00", select=f"TABLE t{number}")
    status, body = worker.call("PUT", "/connectors/zones/config", config | {"db.timezone": "Europe/Atlantis"})
    assert status == 400 and "db.timezone" in body["message"], body


def the_warning_of_a_loss_outlasts_a_kill(server: Postgres, broker: Broker, _: Worker) -> None:
    worker = Worker(broker, "--group", "losses", "--allow-host", "127.0.0.1").start()
    copy = Copy(server, broker, worker, "losses")
    copy.send((None, event("t")), ({"id": 1}, event("c", {"id": 1})))
    copy.start(**{"truncate.enabled": "false"})
    copy.has("1")
    until("the stored status", lambda: "has kept its rows" in "".join(broker.lines("losses-status")))
    worker.kill()
    worker.start()
    copy.send(({"id": 2}, event("c", {"id": 2})))
    copy.has("1", "2")
    copy.says("has kept its rows")
    copy.call("POST", "/restart")
    assert "trace" not in worker.wait("losses")[0]
    worker.kill()


def the_files_of_the_jdbc_sinks_work_with_their_defaults(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "jdbc")
    copy.send(*[({"Id": id_}, {"Id": id_, "Name": name, "secret": "x"}) for id_, name in [(1, "a"), (1, "b"), (2, "c")]], ({"Id": 2}, None))
    url = f"jdbc:postgresql://127.0.0.1:{server.port}/jdbc"
    common = {"topics": "jdbc", "connection.url": url, "connection.password": PASSWORD, "batch.size": "10"}
    debezium = common | {"connector.class": DEBEZIUM, "connection.username": "cdc", "schema.evolution": "basic", "field.exclude.list": "jdbc:secret"}
    confluent = common | {"connector.class": CONFLUENT, "connection.user": "cdc", "auto.create": "true", "fields.whitelist": "Name"}
    upserts = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"}
    server.sql("jdbc", """CREATE TABLE known AS SELECT 2 AS "Id", '' AS "Name" """)
    for number, (config, select, rows) in enumerate([
        (debezium | {"collection.name.format": "All_${topic}"}, "SELECT id, name FROM all_jdbc", ["1|a", "1|b", "2|c"]),
        (debezium | upserts | {"connection.url": f"{url}?currentSchema=public&ssl=false"}, "TABLE jdbc", ["1|b"]),
        (confluent | {"table.name.format": "Log.${topic}", "pk.mode": "kafka"}, 'TABLE "Log".jdbc', ["jdbc|0|0|a", "jdbc|0|1|b", "jdbc|0|2|c"]),
        (confluent | {"table.name.format": "known", "pk.mode": "record_value", "pk.fields": "Id", "insert.mode": "UPDATE"}, "TABLE known", ["2|c"]),
    ]):
        worker.put(f"jdbc-{number}", config)
        copy.has(*rows, select=select)

    hidden = {"connector.class": CONFLUENT, "name": "hidden", "topics": "jdbc", "connection.url": f"{url}?user=cdc&password=wrong-secret", "max.retries": "1"}
    _, body = worker.call("PUT", f"/connector-plugins/{CONFLUENT}/config/validate", hidden)
    values = {it["value"]["name"]: it["value"] for it in body["configs"]}
    assert "authentication failed" in values["connection.url"]["errors"][0] and "wrong-secret" not in json.dumps(body), body
    assert "no effect" in values["max.retries"]["warnings"][0]
    status, body = worker.call("PUT", "/connectors/hidden/config", hidden | {"connection.url": f"{url}?user=cdc&sslrootcert={broker.folder.parent}/other.pem"})
    assert status == 400 and "--allow-secrets" in body["message"], body


STORIES = [
    columns_types_and_keys_are_followed,
    a_users_table_keeps_its_kinds_of_columns,
    a_truncation_is_followed_skipped_or_refused,
    rows_without_a_key_are_found_by_their_values,
    an_offset_belongs_to_one_topic,
    the_files_of_the_jdbc_sinks_work_with_their_defaults,
]
# The sample leaves these out. Some wait until a status changes by the clock.
SLOW_STORIES = [
    a_missing_privilege_and_a_lock_are_named,
    an_update_without_its_large_value_needs_the_stored_row,
    an_instant_is_shown_in_the_chosen_zone,
    the_warning_of_a_loss_outlasts_a_kill,
]
