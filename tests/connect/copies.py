"""Tests that a copy stays complete, and that it can have its source's definitions. A real source writes the topics."""

import json
import subprocess
from typing import Self

from database import Postgres
from duck import query
from postgres_sink import Copy, event
from stories import rows, sink, source
from support import Broker, Worker, until

UNWRAP = {"transforms": "row", "transforms.row.type": "ExtractNewRecordState", "transforms.row.delete.tombstone.handling.mode": "rewrite"}


class Pair:
    """A source database NAME, its copy NAME_copy, and connectors with those names. As a context manager, it deletes them."""

    def __init__(self, server: Postgres, broker: Broker, worker: Worker, name: str, sql: str, copy_sql: str = "") -> None:
        self.server, self.broker, self.worker, self.name, self.copy = server, broker, worker, name, f"{name}_copy"
        server.create(name, sql)
        server.create(self.copy, copy_sql)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for name in self.name, self.copy:
            self.worker.call("DELETE", f"/connectors/{name}")
        self.drop_slot()

    def drop_slot(self) -> None:
        slots = f"pg_replication_slots WHERE database = '{self.name}'"
        sql = f"SELECT 1, pg_drop_replication_slot(slot_name) FROM {slots} AND NOT active; SELECT 1 FROM {slots}"
        until("the slot to go", lambda: not self.server.sql("postgres", sql))

    def start_source(self, *tables: str, **more: str) -> None:
        """Waits until the workers know that the source writes the topics of these tables."""
        self.worker.put(self.name, source(self.server, self.name, **more))
        topics = {self.topic(it) for it in tables}
        until("the topics", lambda: topics <= set(self.worker.call("GET", f"/connectors/{self.name}/topics")[1][self.name]["topics"]))

    def start_sink(self, *tables: str, **more: str) -> None:
        settings = {"table.name.format": "${source.table}", "errors.retry.delay.max.ms": "200"} | more
        self.worker.put(self.copy, sink(self.server, self.copy, [self.topic(it) for it in tables], **settings))

    def topic(self, table: str) -> str:
        return f"{self.name}.public.{table}"

    def change(self, sql: str) -> None:
        self.server.sql(self.name, sql)

    def change_and_trim(self, table: str, sql: str) -> None:
        """The trim stands for the retention."""
        count = len(self.broker.lines(self.topic(table), r"%o\n"))
        self.change(sql)
        until("the change", lambda: len(self.broker.lines(self.topic(table), r"%o\n")) > count)
        self.broker.run("topic", "trim", self.topic(table), "--before", "end", "--yes")

    def aim(self, verb: str) -> None:
        self.worker.call("PUT", f"/connectors/{self.copy}/{verb}")
        until("the sink to follow", lambda: verb == "resume" or not self.server.sql("postgres", f"SELECT 1 FROM pg_stat_activity WHERE datname = '{self.copy}'"))

    def trace(self) -> str:
        return "".join(it.get("trace", "") for it in self.worker.tasks(self.copy))

    def is_equal(self, table: str, columns: str = "*") -> None:
        def both() -> list[list[str] | None]:
            return [rows(self.server, it, table, columns) for it in (self.name, self.copy)]

        try:
            until(f"the copy of {table}", lambda: (it := both())[0] == it[1] and not self.trace())
        except TimeoutError:
            raise AssertionError(f"{table} has {both()}: {self.worker.tasks(self.copy)}") from None


def a_copy_gets_a_snapshot_for_what_its_topic_lacks(server: Postgres, broker: Broker, worker: Worker) -> None:
    with Pair(server, broker, worker, "late", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)") as pair:
        pair.start_source("t")
        pair.change_and_trim("t", "INSERT INTO t VALUES (4)")
        pair.start_sink("t")
        pair.is_equal("t")
        pair.aim("stop")
        pair.change_and_trim("t", "DELETE FROM t WHERE id = 1")
        pair.aim("resume")
        pair.is_equal("t")


def a_target_can_have_the_definitions_of_its_source(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE EXTENSION hstore;
        CREATE TABLE parent (id serial PRIMARY KEY, ticket int GENERATED ALWAYS AS IDENTITY (INCREMENT -1), pairs hstore, flags bit(1)[], seen timestamptz);
        CREATE TABLE child (id int PRIMARY KEY DEFERRABLE, parent int REFERENCES parent);
        CREATE TABLE keyless (n int GENERATED ALWAYS AS IDENTITY, price numeric); ALTER TABLE keyless REPLICA IDENTITY FULL;
        ALTER TABLE child REPLICA IDENTITY FULL; CREATE TABLE empty (id int PRIMARY KEY, name text);
        CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.seen = clock_timestamp(); RETURN NEW; END';
        CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON parent FOR EACH ROW EXECUTE FUNCTION touch();"""
    fill = r"""INSERT INTO parent (pairs, flags) VALUES ('"a\"b"=>"c\\", d=>NULL', '{1,0}'), ('', NULL); INSERT INTO child VALUES (1, 1);
        INSERT INTO keyless (price) VALUES (3.50)"""
    names = "child", "empty", "keyless", "parent"
    with Pair(server, broker, worker, "same", tables + fill, tables + "DROP TABLE empty") as pair:
        pair.start_source(*names)
        pair.start_sink(*names)
        pair.is_equal("parent")
        pair.change("""TRUNCATE parent, child; INSERT INTO parent DEFAULT VALUES; UPDATE parent SET ticket = DEFAULT; UPDATE keyless SET price = 4.10;
            INSERT INTO child VALUES (2, 3); UPDATE child SET parent = NULL""")
        for table in names:
            pair.is_equal(table)
        assert server.sql(pair.copy, "INSERT INTO parent DEFAULT VALUES RETURNING id, ticket") == ["4|-5"]


def a_copy_that_is_dropped_emptied_or_restored_is_filled_again(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (n int); ALTER TABLE u REPLICA IDENTITY FULL;
        INSERT INTO t VALUES (1); INSERT INTO u VALUES (1), (1)"""
    with Pair(server, broker, worker, "lost", tables) as pair:
        pair.start_source("t", "u")
        pair.start_sink("t")
        pair.is_equal("t")
        backup = subprocess.run(server.command("pg_dump", pair.copy), check=True, capture_output=True, text=True).stdout
        pair.start_sink("t", "u")
        pair.is_equal("u")
        for number, damage in enumerate(["DROP TABLE t", "TRUNCATE t", "VACUUM FULL t; TRUNCATE u"], 2):
            server.sql(pair.copy, damage)
            pair.change(f"INSERT INTO t VALUES ({number})")
            pair.is_equal("t")
            pair.is_equal("u")
        pair.aim("stop")
        pair.change_and_trim("t", "DELETE FROM t WHERE id = 1")
        server.sql("postgres", f"DROP DATABASE {pair.copy}")
        server.create(pair.copy, backup)
        pair.aim("resume")
        pair.is_equal("t")
        pair.is_equal("u")
        pair.start_sink("t", "u", **{"table.name.format": "other_${source.table}"})
        until("the table with the new name", lambda: rows(server, pair.copy, "other_t") == rows(server, pair.name, "t"))


def two_tasks_follow_a_truncation_and_a_gap_in_several_partitions(server: Postgres, broker: Broker, worker: Worker) -> None:
    with Pair(server, broker, worker, "split", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 20)") as pair:
        broker.run("topic", "create", pair.topic("t"), "--partitions", 4)
        pair.start_source("t")
        pair.start_sink("t", **{"tasks.max": "2"})
        pair.is_equal("t")
        assert len(broker.lines(pair.topic("t"))) == 20, "the first snapshot is enough"
        until("the lag of both tasks", lambda: [it["lag"] for it in worker.tasks(pair.copy)] == [0, 0])
        worker.put("files", {"connector.class": "ObjectSink", "topics": pair.topic("t"), "store.location": str(broker.folder / "split")})
        pair.change("TRUNCATE t; INSERT INTO t SELECT generate_series(15, 30)")
        pair.is_equal("t")
        until("the warning of the files", lambda: "several partitions" in str(worker.tasks("files")))
        worker.call("DELETE", "/connectors/files")
        pair.aim("stop")
        pair.change_and_trim("t", "DELETE FROM t WHERE id % 2 = 0")
        pair.aim("resume")
        pair.is_equal("t")


def the_sinks_own_table_follows_types_and_keeps_deleted_rows(server: Postgres, broker: Broker, worker: Worker) -> None:
    table = "CREATE TABLE t (id int PRIMARY KEY, owner uuid NOT NULL, big bigint, word text); INSERT INTO t SELECT n, gen_random_uuid(), n, 'x' FROM generate_series(1, 3) n"
    with Pair(server, broker, worker, "typed", table) as pair:
        pair.start_source("t")
        pair.start_sink("t")
        worker.put("marks", sink(server, pair.copy, [pair.topic("t")], **UNWRAP, **{"table.name.format": "marked_${source.table}"}))
        pair.is_equal("t")
        owners = server.sql(pair.name, "SELECT owner FROM t ORDER BY id")
        marked = "SELECT owner, __deleted FROM marked_t ORDER BY id"
        pair.change("DELETE FROM t WHERE id = 1")
        expected = [f"{it}|{str(at == 0).lower()}" for at, it in enumerate(owners)]
        until("the mark", lambda: rows(server, pair.copy, "marked_t") and server.sql(pair.copy, marked) == expected)
        pair.change("ALTER TABLE t ALTER big TYPE smallint, ALTER word TYPE date USING '2026-03-01'")
        pair.is_equal("t", "*, pg_typeof(big) AS a, pg_typeof(word) AS b")
        pair.change("TRUNCATE t")
        until("all marks", lambda: server.sql(pair.copy, marked) == [f"{it}|true" for it in owners])
        worker.call("DELETE", "/connectors/marks")


def a_copy_stops_if_no_source_repeats_its_snapshot(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "foreign_events")
    copy.send(*[({"id": it}, event("c", {"id": it})) for it in (1, 2, 3)])
    broker.run("topic", "trim", copy.name, "--before", 2, "--yes")
    copy.start()
    assert copy.says("set the offset of this partition to 2")["state"] == "FAILED"
    copy.continue_at(2)
    copy.has("3")


def a_copy_stops_if_compaction_can_have_removed_its_deletes(server: Postgres, broker: Broker, worker: Worker) -> None:
    copy = Copy(server, broker, worker, "compacted")
    copy.send(({"id": 1}, event("c", {"id": 1})))
    copy.start()
    copy.has("1")
    copy.call("PUT", "/pause")
    worker.wait(copy.name, "PAUSED")
    copy.send(({"id": 1}, event("d", {"id": 1})), ({"id": 1}, None))
    broker.run("config", "set", "--topic", copy.name, "cleanup.policy=compact", "delete.retention.ms=1", "--force", "--yes")
    copy.call("PUT", "/resume")
    copy.says("delete.retention.ms")
    broker.run("config", "set", "--topic", copy.name, "delete.retention.ms=86400000", "--force", "--yes")
    copy.continue_at(1)
    copy.has()


def a_snapshot_can_overtake_changes_of_a_unique_value(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Row 1 gives its name to row 2. The snapshot has seen that, and the changes come behind it."""
    copy = Copy(server, broker, worker, "overtaken", "CREATE TABLE t (id int PRIMARY KEY, name text); CREATE UNIQUE INDEX ON t (lower(name)) WHERE id > 0")
    copy.send(({"id": 1}, event("c", {"id": 1, "name": "Ada"})), ({"id": 2}, event("r", {"id": 2, "name": "ada"})))
    copy.start()
    copy.has("2|ada")
    copy.says("Rows are missing")
    copy.send(({"id": 1}, event("u", {"id": 1, "name": "Bo"})))
    copy.has("1|Bo", "2|ada")
    until("the warning to end", lambda: "trace" not in worker.tasks(copy.name)[0])
    # Outside a snapshot, such a row is a bad record.
    copy.send(({"id": 3}, event("c", {"id": 3, "name": "bo"})))
    assert copy.says("23505")["state"] == "FAILED"


def partitions_and_rare_keys_can_have_the_definitions_of_their_source(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = "CREATE TABLE whole (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF whole DEFAULT;"
    fill, names = "INSERT INTO whole DEFAULT VALUES;", ["part"]
    if server.version >= 18:
        tables += """CREATE TABLE computed (n int, id int GENERATED ALWAYS AS (n / 10) STORED PRIMARY KEY);
            CREATE TABLE timed (id int4range, during int4range, n int, PRIMARY KEY (id, during WITHOUT OVERLAPS));"""
        fill += "INSERT INTO computed VALUES (10), (20); INSERT INTO timed VALUES ('[1,2)', '[1,5)', 1), ('[1,2)', '[5,9)', 2);"
        names += ["computed", "timed"]
    with Pair(server, broker, worker, "rare", tables + fill, tables) as pair:
        pair.start_source(*names)
        pair.start_sink(*names)
        for table in names[1:]:
            pair.is_equal(table)
            pair.change(f"UPDATE {table} SET n = n + 1")
        for table in names:
            pair.is_equal(table)
        assert server.sql(pair.copy, "INSERT INTO whole DEFAULT VALUES RETURNING id") == ["2"]


def the_partitions_of_a_copy_follow_the_columns_of_their_source(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE TABLE whole (id int, share int, n int, PRIMARY KEY (id, share)) PARTITION BY LIST (share);
        CREATE TABLE odd PARTITION OF whole FOR VALUES IN (1); CREATE TABLE even PARTITION OF whole FOR VALUES IN (2);"""
    with Pair(server, broker, worker, "parted", tables + "INSERT INTO whole VALUES (1, 1, 1), (2, 2, 2)", tables) as pair:
        pair.start_source("odd", "even")
        pair.start_sink("odd", "even")
        pair.is_equal("whole")
        for change in "ADD note text DEFAULT 'none'", "ALTER n TYPE bigint; UPDATE whole SET n = n + 10 ^ 12", "RENAME id TO number":
            pair.change(f"ALTER TABLE whole {change}; UPDATE whole SET n = n + 1")
            pair.is_equal("whole")


def a_copy_stops_if_row_security_could_hide_its_rows(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE USER tenant PASSWORD 'made-up'; GRANT CREATE ON SCHEMA public TO tenant; CREATE TABLE t (id int PRIMARY KEY); GRANT ALL ON t TO tenant;
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY reads ON t FOR SELECT USING (true); CREATE POLICY adds ON t FOR INSERT WITH CHECK (true)"""
    copy = Copy(server, broker, worker, "guarded", tables)
    copy.send(*[({"id": it}, event("c", {"id": it})) for it in (1, 2)])
    copy.start(**{"database.user": "tenant", "database.password": "made-up"})
    assert copy.says("BYPASSRLS")["state"] == "FAILED"
    server.sql(copy.name, "ALTER USER tenant BYPASSRLS")
    copy.call("POST", "/restart?includeTasks=true")
    copy.has("1", "2")
    copy.send(({"id": 1}, event("d", {"id": 1})))
    copy.has("2")


def outdated_rows_make_room_in_each_kind_of_index(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The update of row 1 gets no event, because its large value is gone when the source reads it."""
    indexes = {
        "plain": "UNIQUE (n)",
        "nulls": "other int, UNIQUE NULLS NOT DISTINCT (n, other)",
        "computed": "twice int GENERATED ALWAYS AS (2 * n) STORED UNIQUE",
        "booked": "EXCLUDE USING gist (int4range(n, n + 2) WITH &&)",
    }
    tables = "".join(f"CREATE TABLE {name} (id int PRIMARY KEY, n int, body text, {index}); ALTER TABLE {name} ALTER body SET STORAGE EXTERNAL;" for name, index in indexes.items())
    with Pair(server, broker, worker, "room", tables, tables) as pair:
        pair.start_source(*indexes)
        pair.start_sink(*indexes, **{"consumer.override.max.poll.records": "1"})
        pair.change("".join(f"INSERT INTO {it} VALUES (1, 1, repeat('x', 9000));" for it in indexes))
        for table in indexes:
            pair.is_equal(table, "id, n")
            pair.change(f"BEGIN; UPDATE {table} SET n = 5; INSERT INTO {table} VALUES (2, 1); DELETE FROM {table} WHERE id = 1; COMMIT")
            pair.is_equal(table)


def a_copy_with_older_rows_is_replaced_or_named(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (n int); ALTER TABLE u REPLICA IDENTITY FULL;
        INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (1)"""
    with Pair(server, broker, worker, "older", tables) as pair:
        pair.start_source("t", "u")
        # A connector with another name has filled the copy.
        worker.put("earlier", sink(server, pair.copy, [pair.topic("t"), pair.topic("u")], **{"table.name.format": "${source.table}"}))
        pair.is_equal("t")
        pair.is_equal("u")
        worker.call("DELETE", "/connectors/earlier")
        until("the sink to end", lambda: not server.sql("postgres", f"SELECT 1 FROM pg_stat_activity WHERE datname = '{pair.copy}'"))
        pair.change_and_trim("t", "DELETE FROM t WHERE id = 1")
        pair.start_sink("t", "u")
        pair.change("INSERT INTO u VALUES (2)")
        pair.is_equal("t")
        pair.is_equal("u")
        # Only one table is restored. A rewrite is no loss.
        server.sql(pair.copy, "BEGIN; TRUNCATE t; INSERT INTO t VALUES (1); COMMIT; INSERT INTO u VALUES (7); VACUUM FULL u")
        pair.change("INSERT INTO t VALUES (3); INSERT INTO u VALUES (3)")
        pair.is_equal("t")
        until("the last row", lambda: rows(server, pair.copy, "u") == ["(1)", "(2)", "(3)", "(7)"])
        # The sink does not know where these rows come from.
        server.sql(pair.copy, "CREATE TABLE loaded_t (id int PRIMARY KEY); INSERT INTO loaded_t VALUES (1)")
        worker.put("loaded", sink(server, pair.copy, [pair.topic("t")], **{"table.name.format": "loaded_${source.table}"}))
        until("the warning", lambda: "had rows before" in str(worker.tasks("loaded")))
        server.sql(pair.copy, "TRUNCATE loaded_t")
        until("the right rows", lambda: rows(server, pair.copy, "loaded_t") == rows(server, pair.name, "t"))
        worker.call("DELETE", "/connectors/loaded")


def the_table_of_a_changed_router_gets_all_rows(server: Postgres, broker: Broker, worker: Worker) -> None:
    router = {"table.name.format": "${topic}", "transforms": "route", "transforms.route.type": "RegexRouter", "transforms.route.regex": ".*"}
    with Pair(server, broker, worker, "routed", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)") as pair:
        pair.start_source("t")
        pair.start_sink("t", **router, **{"transforms.route.replacement": "first"})
        until("the first table", lambda: rows(server, pair.copy, "first"))
        pair.aim("stop")
        pair.change("INSERT INTO t VALUES (2)")
        pair.start_sink("t", **router, **{"transforms.route.replacement": "t"})
        pair.aim("resume")
        pair.is_equal("t")


def a_sink_does_not_write_to_the_table_of_its_source(server: Postgres, broker: Broker, worker: Worker) -> None:
    with Pair(server, broker, worker, "circle", "CREATE TABLE t (n int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1)") as pair:
        pair.start_source("t")
        pair.start_sink("t", **{"database.dbname": pair.name})
        until("the refusal", lambda: "the source's slot" in pair.trace())
        assert rows(server, pair.name, "t") == ["(1)"]


def a_text_can_look_like_a_placeholder(server: Postgres, broker: Broker, worker: Worker) -> None:
    with Pair(server, broker, worker, "alike", "CREATE TABLE t (id int PRIMARY KEY, body text); INSERT INTO t VALUES (1, 'old')") as pair:
        pair.start_source("t")
        pair.start_sink("t")
        pair.is_equal("t")
        pair.change("UPDATE t SET body = '__debezium_unavailable_value'")
        pair.is_equal("t")


def a_role_with_few_privileges_is_told_what_it_lacks(server: Postgres, broker: Broker, worker: Worker) -> None:
    tables = """CREATE USER modest PASSWORD 'made-up'; CREATE TABLE t (id serial PRIMARY KEY, n int);
        CREATE TABLE ottla_connect_offsets (connector text, topic text, partition integer, next_offset bigint NOT NULL, topic_id text, PRIMARY KEY (connector, topic, partition));
        GRANT SELECT, INSERT, UPDATE, DELETE ON t, ottla_connect_offsets TO modest;
        CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = 0; RETURN NEW; END';
        CREATE TRIGGER spoil BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION spoil()"""
    copy = Copy(server, broker, worker, "modest", tables)
    copy.start(**{"database.user": "modest", "database.password": "made-up"})
    grants = ["SET ON PARAMETER session_replication_role", "SELECT, UPDATE ON SEQUENCE t_id_seq", 'CREATE ON SCHEMA "public"']
    for number, grant in enumerate(grants, 1):
        copy.send(({"id": number}, event("c", {"id": number, "n": 7})))
        copy.says(f"GRANT {grant}")
        server.sql(copy.name, f"GRANT {grant} TO modest")
        copy.call("POST", "/restart")
        copy.has(*[f"{it}|7" for it in range(1, number + 1)])
    copy.send((None, event("t")), ({"id": 9}, event("c", {"id": 9, "n": 7})))
    copy.has("9|7")
    assert server.sql(copy.name, "SELECT nextval('t_id_seq')") == ["10"] and "trace" not in worker.wait(copy.name)[0]


def files_show_that_a_source_has_started_anew(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Debezium's class sends no truncation then."""
    folder = broker.folder / "anew"
    with Pair(server, broker, worker, "anew", "CREATE TABLE t (id int PRIMARY KEY, n numeric); INSERT INTO t VALUES (1, 1), (2, 'NaN')") as pair:
        pair.start_source("t", **{"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput"})
        files = {"connector.class": "ObjectSink", "topics": pair.topic("t"), "store.location": str(folder), "rotate.schedule.interval.ms": "200"}
        worker.put(pair.copy, files | UNWRAP)
        current = f"""SELECT id, n FROM read_parquet('{folder}/*/*.parquet', union_by_name = true)
            QUALIFY kafka_offset = max(kafka_offset) OVER (PARTITION BY id) AND __deleted = 'false'
              AND kafka_offset >= max(CASE __deleted WHEN 'all' THEN kafka_offset ELSE 0 END) OVER () ORDER BY id"""
        odd = {"id": 2, "n": None}
        until("both rows", lambda: query(current) == [{"id": 1, "n": "1"}, odd])
        [row] = query(f"SELECT __texts FROM read_parquet('{folder}/*/*.parquet', union_by_name = true) WHERE id = 2")
        assert json.loads(row["__texts"]) == {"n": "NaN"}, row
        for deleted, left in (1, [odd]), (2, []):
            worker.call("PUT", "/connectors/anew/stop")
            pair.drop_slot()
            pair.change(f"DELETE FROM t WHERE id = {deleted}")
            worker.call("DELETE", "/connectors/anew/offsets")
            worker.call("PUT", "/connectors/anew/resume")
            until("the rows that are left", lambda left=left: query(current) == left)


STORIES = [a_copy_gets_a_snapshot_for_what_its_topic_lacks, a_target_can_have_the_definitions_of_its_source]
SLOW_STORIES = [
    a_copy_that_is_dropped_emptied_or_restored_is_filled_again,
    two_tasks_follow_a_truncation_and_a_gap_in_several_partitions,
    the_sinks_own_table_follows_types_and_keeps_deleted_rows,
    a_copy_stops_if_no_source_repeats_its_snapshot,
    a_copy_stops_if_compaction_can_have_removed_its_deletes,
    a_snapshot_can_overtake_changes_of_a_unique_value,
    partitions_and_rare_keys_can_have_the_definitions_of_their_source,
    the_partitions_of_a_copy_follow_the_columns_of_their_source,
    a_copy_stops_if_row_security_could_hide_its_rows,
    outdated_rows_make_room_in_each_kind_of_index,
    a_copy_with_older_rows_is_replaced_or_named,
    the_table_of_a_changed_router_gets_all_rows,
    a_sink_does_not_write_to_the_table_of_its_source,
    a_text_can_look_like_a_placeholder,
    a_role_with_few_privileges_is_told_what_it_lacks,
    files_show_that_a_source_has_started_anew,
]
