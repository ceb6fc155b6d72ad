"""Stories about `ottla-connect verify`."""

import json
import threading
import time
from collections import Counter

from database import PASSWORD, Postgres, Session
from stories import PATIENCE, Json, source, story, wait
from support import Broker, Worker

SHOP = """
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE items (id int PRIMARY KEY, name text, note text, price numeric(12,2), at timestamptz, sold boolean, picture bytea, facts jsonb, tags int[],
    ratio float8, story text, code char(4), mood mood, span interval, bits bit(1), fee money, address inet, place point);
INSERT INTO items SELECT n, 'name ' || n, NULL, n + 0.5, timestamptz '2020-01-01' + n * interval '1 day', n % 2 = 0, '\\x0102', '{"a": {"b": 1}}', '{1,2}',
    n / 7.0, CASE n WHEN 26 THEN repeat('long ', 20000) END, 'ab', 'ok', '1 day', B'1', 1.5, '10.0.0.1', '(1,2)' FROM generate_series(10, 40) n WHERE n <> 30;
CREATE TABLE numbers (n bigint PRIMARY KEY);
INSERT INTO numbers SELECT generate_series(1, 1100);
CREATE TABLE lines (shop text, line int, amount int, PRIMARY KEY (shop, line));
INSERT INTO lines VALUES ('a;''b', 1, 1), ('a;''b', 2, 2), ('c', 1, 3);
CREATE TABLE users (mail citext PRIMARY KEY, age int);
INSERT INTO users VALUES ('Ann@x', 1), ('bob@x', 2);
CREATE TABLE tokens (id uuid PRIMARY KEY, owner int);
INSERT INTO tokens VALUES ('00000000-0000-0000-0000-000000000001', 1);
CREATE TABLE clicks (page text);
ALTER TABLE clicks REPLICA IDENTITY FULL;
INSERT INTO clicks VALUES ('a'), ('a'), ('b'), ('b');
CREATE TABLE days (day date PRIMARY KEY, visits int) PARTITION BY RANGE (day);
CREATE TABLE days_all PARTITION OF days DEFAULT;
INSERT INTO days VALUES ('2020-01-01', 1), ('2020-01-02', 2);
"""
# Each statement for the copy, and the lines that must name its result.
PLANTED = {
    "DELETE FROM items WHERE id = 10": ["items missing_row id=10"],
    "DELETE FROM items WHERE id = 40": ["items missing_row id=40"],
    "INSERT INTO items (id) VALUES (-1)": ["items extra_row id=-1"],
    "INSERT INTO items (id) VALUES (2000000000)": ["items extra_row id=2000000000"],
    "UPDATE items SET id = 30 WHERE id = 31": ["items extra_row id=30", "items missing_row id=31"],
    "UPDATE items SET name = upper(name) WHERE id = 11": ["items different_row id=11 name"],
    "UPDATE items SET name = name || ' ' WHERE id = 12": ["items different_row id=12 name"],
    "UPDATE items SET note = '' WHERE id = 13": ["items different_row id=13 note"],
    "UPDATE items SET name = 'name', note = ' 14' WHERE id = 14": ["items different_row id=14 name note"],
    "UPDATE items SET price = price + 0.001 WHERE id = 15": ["items different_row id=15 price"],
    "UPDATE items SET at = at + '1 microsecond' WHERE id = 16": ["items different_row id=16 at"],
    "UPDATE items SET sold = NULL WHERE id = 17": ["items different_row id=17 sold"],
    "UPDATE items SET picture = '\\x010200' WHERE id = 18": ["items different_row id=18 picture"],
    """UPDATE items SET facts = '{"a": {"b": "1"}}' WHERE id = 19""": ["items different_row id=19 facts"],
    "UPDATE items SET tags = '{2,1}' WHERE id = 20": ["items different_row id=20 tags"],
    "UPDATE items SET ratio = ratio * (1 + 2 ^ -52) WHERE id = 21": ["items different_row id=21 ratio"],
    "UPDATE items SET price = 46 - price WHERE id IN (22, 23)": ["items different_row id=22 price", "items different_row id=23 price"],
    "UPDATE items SET story = overlay(story PLACING 'x' FROM 50000) WHERE id = 26": ["items different_row id=26 story"],
    "DELETE FROM numbers WHERE n IN (1024, 1025)": ["numbers missing_row n=1024", "numbers missing_row n=1025"],
    "DELETE FROM lines WHERE line = 2": ["lines missing_row line=2 shop=a;'b"],
    "UPDATE users SET mail = 'ann@x' WHERE age = 1": ["users extra_row mail=ann@x", "users missing_row mail=Ann@x"],
    "ALTER TABLE tokens DROP owner": ["tokens different_row id=00000000-0000-0000-0000-000000000001 owner"],
    "INSERT INTO clicks VALUES ('a')": ["clicks extra_row"],
    "DELETE FROM clicks WHERE ctid = (SELECT min(ctid) FROM clicks WHERE page = 'b')": ["clicks missing_row"],
    "UPDATE days_all SET visits = 0 WHERE visits = 2": ["days_all different_row day=2020-01-02 visits"],
    "ALTER TABLE lines ADD former int": ["lines leftover_column former"],
    "CREATE TABLE former (id int)": ["former leftover_table"],
}


def verify(worker: Worker, *arguments: object) -> tuple[int, str]:
    done = worker.verify(*arguments)
    assert PASSWORD not in done.stdout + done.stderr, done
    return done.returncode, done.stdout + done.stderr


def report(worker: Worker, name: str, code: int, *arguments: object) -> list[Json]:
    done = worker.verify(name, f"{name}-copy", "--output", "json", "--wait", f"{PATIENCE}s", *arguments)
    tables = json.loads(done.stdout or "[]")
    assert done.returncode == code, f"{done.stderr}{[it for it in tables if it['state'] not in ('equal', 'repaired')]}"
    return tables


def named(tables: list[Json]) -> Counter:
    def line(table: Json, it: Json) -> str:
        key = [f"{name}={value}" for name, value in it["key"].items() if name != "position"]
        return " ".join([table["copy"].removeprefix("public."), it["kind"], *key, *it["columns"], *([] if it["confirmed"] else ["unconfirmed"])])

    return Counter(line(table, it) for table in tables for it in table["differences"])


def start(server: Postgres, worker: Worker, name: str, sql: str, own: dict[str, str] | None = None, other: dict[str, str] | None = None, target: str = "") -> None:
    server.create(name, sql)
    server.create(f"{name}_copy", target)
    worker.put(name, source(server, name) | (own or {}))
    wait(worker, "the first topic", lambda: worker.call("GET", f"/connectors/{name}/topics")[1][name]["topics"])
    sink = {"connector.class": "PostgresSink", "topics.regex": rf"{name}\..*", "table.name.format": "${source.table}"}
    worker.put(f"{name}-copy", sink | server.login(f"{name}_copy") | (other or {}))


@story
def planted_differences(server: Postgres, _: Broker, worker: Worker) -> None:
    """The first comparison runs during the snapshot."""
    start(server, worker, "planted", SHOP)
    tables = report(worker, "planted", 0)
    assert {it["state"] for it in tables} == {"equal"} and sum(it["rows"] for it in tables) == 1142 and not any(it["notes"] for it in tables), tables

    server.sql("planted_copy", ";\n".join(PLANTED))
    expected = Counter(line for lines in PLANTED.values() for line in lines)
    tables = report(worker, "planted", 1)
    assert named(tables) == expected, (named(tables) - expected, expected - named(tables))

    tables = report(worker, "planted", 0, "--repair", "--allow-leftovers")
    assert named(tables) == expected and {it["state"] for it in tables} == {"repaired", "leftover"}, tables
    server.sql("planted_copy", "ALTER TABLE lines DROP former; DROP TABLE former")
    assert not named(report(worker, "planted", 0))
    assert server.sql("planted_copy", "SELECT count(*) FROM clicks; SELECT name FROM items WHERE id = 11") == ["4", "name 11"]


@story
def rows_in_flight(server: Postgres, _: Broker, worker: Worker) -> None:
    start(server, worker, "flight", "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 300), 0")
    report(worker, "flight", 0)

    # A paused sink confirms nothing, and a repair leaves such rows alone.
    worker.call("PUT", "/connectors/flight-copy/pause")
    worker.wait("flight-copy", "PAUSED")
    server.sql("flight", "UPDATE t SET n = 1 WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (301, 0)")
    code, text = verify(worker, "flight", "flight-copy", "--wait", "2s", "--repair")
    assert code == 6 and "extra row id=2 (unconfirmed)" in text and "may be in flight" in text, text
    assert server.sql("flight_copy", "SELECT count(*) FROM t WHERE id = 2") == ["1"]
    worker.call("PUT", "/connectors/flight-copy/resume")
    report(worker, "flight", 0)

    def write() -> None:
        session = Session(server, "flight")
        session("SET synchronous_commit = off")
        while not done.wait(0.01):
            session("UPDATE t SET n = 1 - n WHERE id IN (1, (SELECT 3 + (random() * 200)::int))")
            session("WITH gone AS (DELETE FROM t WHERE id = 2 RETURNING 1) INSERT INTO t SELECT 2, 0 WHERE NOT EXISTS (TABLE gone)")
        session.close()

    done = threading.Event()
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(3):
            report(worker, "flight", 0)
        server.sql("flight_copy", "UPDATE t SET n = 7 WHERE id = 250")
        assert named(report(worker, "flight", 0, "--repair")) == {"t different_row id=250 n": 1}
    finally:
        done.set()
        writer.join()

    # Rows that a migration changes outside the WAL are in flight too.
    server.sql("flight", "ALTER TABLE t ADD late int DEFAULT 5")
    report(worker, "flight", 0)
    begin = time.monotonic()
    report(worker, "flight", 0, "--rate", 100)
    assert time.monotonic() - begin > 2.9


@story
def verify_follows_the_settings(server: Postgres, broker: Broker, worker: Worker) -> None:
    """Two tables share a copy, columns are renamed and hidden, and the publication has a row filter."""
    sql = """CREATE TABLE east (id int PRIMARY KEY, "Name" text, card text, secret text, picture bytea); CREATE TABLE west (LIKE east INCLUDING ALL);
    INSERT INTO east VALUES (1, 'a', '1', 's', 'x'), (-1, 'unpublished', '1', 's', 'x'); INSERT INTO west VALUES (2, 'b', '2', 's', 'y');
    CREATE UNLOGGED TABLE cache (id int PRIMARY KEY); CREATE PUBLICATION ottla_mapped FOR TABLE east WHERE (id > 0), west"""
    own = {"column.mask.with.4.chars": r".*\.card", "column.exclude.list": r".*\.secret", "binary.handling.mode": "base64"}
    other = {
        "table.name.format": "everywhere",
        "transforms": "unwrap,rename",
        "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.unwrap.add.fields": "op,source.lsn",
        "transforms.rename.type": "org.apache.kafka.connect.transforms.ReplaceField$Value",
        "transforms.rename.renames": "Name:title",
    }
    start(server, worker, "mapped", sql, own, other)
    everywhere, cache = report(worker, "mapped", 0)
    assert everywhere["tables"] == ["public.east", "public.west"] and everywhere["rows"] == 2 and "card, secret" in everywhere["notes"][0], everywhere
    assert cache["state"] == "skipped" and "not in the WAL" in cache["notes"][0], cache
    server.sql("mapped_copy", "UPDATE everywhere SET title = 'c' WHERE id = 2; INSERT INTO everywhere (id) VALUES (3)")
    assert named(report(worker, "mapped", 0, "--repair")) == {"everywhere different_row id=2 Name": 1, "everywhere extra_row id=3": 1}

    # A table that both connectors choose must have a copy. A sequence without a column is only named.
    server.sql("mapped_copy", "CREATE SEQUENCE loose; CREATE SEQUENCE moved; SELECT setval('moved', 7)")
    file = broker.folder / "chosen.json"
    file.write_text(json.dumps(source(server, "mapped") | own | {"name": "mapped", "schema.include.list": "public"}))
    code, text = verify(worker, file, "mapped-copy")
    assert code == 3 and "public.cache: the source does not read it" in text and "public.loose: No column" in text and "moved" not in text, text

    # The rows of another source are no extra rows.
    server.create("north", "CREATE TABLE north (id int PRIMARY KEY); INSERT INTO north VALUES (4)")
    worker.put("north", source(server, "north", **{"topic.prefix": "mapped.north"}))
    wait(worker, "the other source's row", lambda: server.sql("mapped_copy", "SELECT 1 FROM everywhere WHERE id = 4"))
    assert "also writes the topic" in report(worker, "mapped", 0, "--repair")[0]["notes"][-1]
    assert server.sql("mapped_copy", "SELECT count(*) FROM everywhere") == ["3"]

    # Files work in place of names, in either order.
    file = broker.folder / "source.json"
    file.write_text(json.dumps(source(server, "mapped") | own | {"name": "mapped"}))
    code, text = verify(worker, "mapped-copy", file, "--table", "public.east")
    assert code == 0 and "public.everywhere  equal" in text, text
    for arguments, expected, words in [
        (["mapped", "absent"], 4, "no file and no connector absent"),
        (["mapped", "north"], 2, "one source and one sink"),
        (["mapped", "mapped-copy", "--table", "east"], 4, "SCHEMA.TABLE"),
        (["mapped", "mapped-copy", "--group", "other"], 2, "--group"),
    ]:
        code, text = verify(worker, *arguments)
        assert code == expected and words in text, text
    file.write_text(json.dumps(source(server, "mapped") | {"database.password": "wrong-secret"}))
    code, text = verify(worker, file, "mapped-copy")
    assert code == 2 and "password authentication failed" in text and "wrong-secret" not in text, text


@story
def repair_of_own_definitions(server: Postgres, _: Broker, worker: Worker) -> None:
    """More rows are wrong than a request can name, and a delete must not cascade."""
    tables = """CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE TABLE users (mail citext PRIMARY KEY, visits numeric(9,2));
    CREATE TABLE moods (mood mood PRIMARY KEY, mail citext REFERENCES users ON DELETE CASCADE);
    CREATE TABLE numbers (n int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * n) STORED);"""
    rows = "INSERT INTO users VALUES ('Ann', 1); INSERT INTO moods VALUES ('ok', 'Ann'); INSERT INTO numbers SELECT FROM generate_series(1, 1200)"
    start(server, worker, "own", tables + rows, target=tables)
    report(worker, "own", 0)
    server.sql(
        "own_copy",
        """UPDATE users SET mail = 'ANN'; ALTER TYPE mood ADD VALUE 'new'; INSERT INTO moods VALUES ('new', NULL);
        DELETE FROM numbers WHERE n > 100; INSERT INTO numbers OVERRIDING SYSTEM VALUE SELECT generate_series(-3000, -1)""",
    )
    tables = report(worker, "own", 0, "--repair", "--max-named", 2)
    counts = {it["copy"]: (it["state"], it["missing"], it["extra"], len(it["differences"])) for it in tables}
    assert counts == {"public.moods": ("repaired", 0, 1, 1), "public.numbers": ("repaired", 1100, 3000, 2), "public.users": ("repaired", 1, 1, 2)}, tables
    assert server.sql("own_copy", "TABLE moods") == ["ok|Ann"]


@story
def verify_late_standby(server: Postgres, broker: Broker, worker: Worker) -> None:
    """The command reads a standby that lacks a new row. That row of the copy is not extra."""
    start(server, worker, "ahead", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    report(worker, "ahead", 0)
    with Postgres() as standby:
        standby.follow(server)
        server.sql("ahead", "INSERT INTO t VALUES (2)")
        report(worker, "ahead", 0)
        file = broker.folder / "standby.json"
        file.write_text(json.dumps(source(standby, "ahead") | {"name": "ahead"}))
        code, text = verify(worker, file, "ahead-copy", "--repair", "--wait", "2s")
    assert server.sql("ahead_copy", "SELECT count(*) FROM t") == ["2"] and code == 6 and "standby that is behind" in text, text


@story
def verify_odd_tables(server: Postgres, broker: Broker, worker: Worker) -> None:
    """No connector runs, the copy has another encoding, and the role may only read."""
    wide = ", ".join(f"c{it} int DEFAULT {it}" for it in range(300))
    tables = f"""CREATE DOMAIN number AS int; CREATE TABLE wide (id number PRIMARY KEY, {wide}); INSERT INTO wide (id) SELECT generate_series(1, 1500);
    CREATE TABLE "O dd" ("K y" text PRIMARY KEY, v text); INSERT INTO "O dd" SELECT 'é' || n, 'ü' FROM generate_series(1, 1500) n;
    CREATE TABLE heap (n int); ALTER TABLE heap REPLICA IDENTITY FULL; INSERT INTO heap SELECT generate_series(1, 20000) % 1000;
    CREATE TABLE two (a int, b text, PRIMARY KEY (a, b)); INSERT INTO two SELECT n % 7, n FROM generate_series(1, 6000) n;
    CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY HASH (id);
    CREATE TABLE even PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 0); CREATE TABLE odd PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 1);
    INSERT INTO parts SELECT generate_series(1, 6000); GRANT SELECT ON ALL TABLES IN SCHEMA public TO auditor;"""
    server.sql("postgres", f"CREATE USER auditor PASSWORD $${PASSWORD}$$; CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0")
    server.create("unusual", f"{tables} CREATE PUBLICATION ottla_unusual FOR ALL TABLES WITH (publish_via_partition_root)")
    server.sql("latin", tables)
    sink = {"connector.class": "PostgresSink", "topics.regex": "unusual.*", "table.name.format": "${source.table}"} | server.login("latin")
    files = {broker.folder / "unusual.json": source(server, "unusual"), broker.folder / "latin.json": sink}
    for file, config in files.items():
        file.write_text(json.dumps(config | {"database.user": "auditor"}))
    done = worker.verify(*files, "--output", "json")
    assert done.returncode == 0 and sum(it["rows"] for it in json.loads(done.stdout)) == 35000, done

    server.sql(
        "latin",
        """UPDATE wide SET c299 = 0 WHERE id = 1400; DELETE FROM heap WHERE ctid = '(70,1)'; UPDATE "O dd" SET v = 'u' WHERE "K y" = 'é77';
        DELETE FROM parts WHERE id = 5500; REVOKE SELECT ON two FROM auditor""",
    )
    done = worker.verify(*files, "--output", "json")
    found = json.loads(done.stdout)
    lines = ["wide different_row id=1400 c299", "heap missing_row", "O dd different_row K y=é77 v", "parts missing_row id=5500"]
    assert named(found) == {f"{it} unconfirmed": 1 for it in lines} and "the workers have no connector unusual" in done.stdout, found
    assert done.returncode == 3 and "permission denied for table two" in done.stdout, done
