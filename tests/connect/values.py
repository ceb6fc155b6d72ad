"""One table of PostgreSQL's types with extreme and odd values, in snapshot and stream, through each converter into each sink."""

import json
from pathlib import Path

from database import Postgres
from duck import query
from support import Broker, Worker, until

TIMESTAMPS = ["4713-01-01 00:00:00 BC", "0001-12-31 23:59:59.999 BC", "1582-10-10 12:00", "1969-12-31 23:59:59.5", "9999-12-31 23:59:59", "infinity", "-infinity"]
FLOATS = ["0", "-0", "NaN", "Infinity", "-Infinity", "0.1"]
TEXTS = ["", " ", "NULL", "é😀\u2028", 'a"b\\c\'d,{e}', "\x01\t\r\n", "007"]
# Each type, its values, and DuckDB's expression for a text that PostgreSQL reads. Without one, only the rows of the files are counted.
TYPES: list[tuple[str, list[str], str | None]] = [
    ("boolean", ["true", "false"], "v"),
    ("smallint", ["-32768", "32767"], "v"),
    ("integer", ["-2147483648", "2147483647"], "v"),
    ("bigint", ["-9223372036854775808", "9223372036854775807"], "v"),
    ("oid", ["0", "4294967295"], "v"),
    ("real", [*FLOATS, "1e-45", "3.4028235e38"], "v"),
    ("double precision", [*FLOATS, "5e-324", "1.7976931348623157e308"], "v"),
    ("numeric", ["0", "1.50", "-1e-16383", "9e131071", "NaN", "Infinity", "-Infinity"], "v"),
    ("numeric(6, 2)", ["-9999.99", "0", "NaN"], "v"),
    ("numeric(38, 38)", ["0." + "9" * 38], "v"),
    ("numeric(1000, 500)", ["-" + "9" * 500 + "." + "9" * 500], "v"),
    ("numeric(3, -2)", ["99900"], "v"),
    ("numeric(2, 5)", ["0.00099"], "v"),
    ("money", ["-92233720368547758.08", "0.01"], "v"),
    ("text", TEXTS, "v"),
    ("varchar(20)", TEXTS, "v"),
    ("char(4)", ["", "a", " é "], "v"),
    ('"char"', ["a", ""], "v"),
    ("name", ["n" * 63], "v"),
    ("bytea", ["", "\\x00ff5c27"], "'\\x' || hex(v)"),
    ("bit(1)", ["0", "1"], "v::int"),
    ("bit(9)", ["000000000", "100000001"], None),
    ("varbit", ["", "0", "0010", "1" * 70], None),
    ("date", ["4713-01-01 BC", "0001-12-31 BC", "1582-10-10", "5874897-12-31", "infinity", "-infinity"], "v"),
    ("time", ["00:00", "23:59:59.999999", "24:00"], "v"),
    ("time(3)", ["23:59:59.999", "24:00"], "v"),
    ("timetz", ["00:00+15:59", "24:00-15:59", "12:00:00.000001+00"], None),
    ("timestamp", [*TIMESTAMPS, "294276-12-31 23:59:59.999999"], "v"),
    ("timestamp(3)", TIMESTAMPS, "v"),
    ("timestamptz", [*TIMESTAMPS, "9999-12-31 23:59:59-05", "294276-12-31 23:59:59.999999+00"], "v"),
    ("interval", ["0", "1 month", "-1 day +0.000001 s", "25 hours", "178000000 years", "-2562047788 hours"], None),
    ("uuid", ["00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"], "v"),
    ("json", ["null", '{"b": 1,  "a":2, "a":3}', '"\\u0000"', "1e999999"], "v"),
    ("jsonb", ["null", '{"a": [1.10, "\\"😀"]}', '""'], "v"),
    ("jsonpath", ["$.a[*] ? (@ > 1)"], "v"),
    ("xml", ["", "a<b/>c", '<?xml version="1.0" standalone="yes"?><a>é</a>'], "v"),
    ("inet", ["::1", "10.0.0.1/8"], "v"),
    ("cidr", ["10.0.0.0/8"], "v"),
    ("macaddr", ["08:00:2b:01:02:03"], "v"),
    ("macaddr8", ["08:00:2b:01:02:03:04:05"], "v"),
    ("point", ["(0,-0)", "(NaN,Infinity)", "(1e308,5e-324)"], "concat(v.x, ',', v.y)"),
    ("line", ["{1,-1,0}"], "v"),
    ("lseg", ["[(0,0),(1,1)]"], "v"),
    ("box", ["(1,1),(0,0)"], "v"),
    ("path", ["[(0,0),(1,1)]", "((0,0),(1,1))"], "v"),
    ("polygon", ["((0,0),(1,1),(1,0))"], "v"),
    ("circle", ["<(0,0),1>"], "v"),
    ("tsvector", ["", "'a b':1A 'é'"], "v"),
    ("tsquery", ["a & !b:*"], "v"),
    ("int4range", ["empty", "(,)", "[1,5)"], "v"),
    ("numrange", ["[1.50,NaN]"], "v"),
    ("tstzrange", ["[-infinity,2020-01-01 00:00+05)"], "v"),
    ("datemultirange", ["{}", "{[2020-01-01,2020-02-01),[2021-01-01,)}"], "v"),
    ("pg_lsn", ["FFFFFFFF/FFFFFFFF"], "v"),
    ("pg_snapshot", ["10:20:10,14"], "v"),
    ("xid8", ["18446744073709551615"], "v"),
    ("tid", ["(4294967295,65535)"], "v"),
    ("regtype", ["integer"], "v"),
    ("mood", ["", "a,b"], "v"),
    ("positive", ["1"], "v"),
    ("pair", ['(1,"a ""b""")', "(,)"], "v"),
    ("int[]", ["{}", "{{1,2},{3,NULL}}", "[0:1]={1,2}"], None),
]
OWN_TYPES = "CREATE TYPE mood AS ENUM ('', 'a,b'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE pair AS (n int, t text);"
# No connector may depend on these. The server also has another style of dates, and another zone.
UNUSUAL = {"intervalstyle": "sql_standard", "bytea_output": "escape", "extra_float_digits": "-3", "xmloption": "document", "array_nulls": "off"}
USUAL = "SET intervalstyle = postgres; SET bytea_output = hex; SET extra_float_digits = 1; SET xmloption = content; SET array_nulls = on;"
UNWRAP = {"transforms": "row", "transforms.row.type": "ExtractNewRecordState", "transforms.row.delete.tombstone.handling.mode": "rewrite"}
TEXT_MODES = {"decimal.handling.mode": "string", "interval.handling.mode": "string", "time.precision.mode": "isostring"}


def literal(text: str | None) -> str:
    return "NULL" if text is None else f"$v${text}$v$"


def inserts(first: int) -> str:
    """A row has one value. Another has a null, and an array of all values."""
    sql = USUAL
    for number, (kind, values, _) in enumerate(TYPES):
        rows = [f"({first + at}, {literal(it)}, NULL)" for at, it in enumerate(values)]
        items = "NULL" if kind.endswith("[]") else f"ARRAY[{', '.join(map(literal, [*values, None]))}]::{kind}[]"
        sql += f"INSERT INTO t{number} VALUES {', '.join(rows)}, ({first + 99}, NULL, {items});"
    return sql


def texts(server: Postgres, database: str) -> list[str]:
    """All rows, read as the source's types."""
    selects = (f"SELECT json_build_array({n}, id, v::{kind}::text, a::{kind}[]::text) FROM t{n};" for n, (kind, *_) in enumerate(TYPES))
    sql = "".join(selects).replace("::bit(1)", "::text::flag").replace("::text::flag::text", "::text IN ('1', 'true')")
    return sorted(server.sql(database, USUAL + sql.replace("::text::flag[]::text", "::text IN ('{0,1,NULL}', '{f,t,NULL}')")))


def check_parquet(server: Postgres, folder: Path, warnings: str) -> None:
    """A value is equal, or is a null or an infinity of which a status warns."""
    # DuckDB uses the statistics of a file only if a query names no other file.
    selects = [
        f"SELECT {n} AS n, id, CASE WHEN v IS NOT NULL THEN ({text or 'v'})::text END AS v, len(a) AS items FROM '{file}'"
        for n, (_, _, text) in enumerate(TYPES)
        for file in folder.glob(f"*.t{n}/*.parquet")
    ]
    sql = USUAL
    for row in query(" UNION ALL ".join(selects)):
        kind, values, text = TYPES[row["n"]]
        is_list = row["id"] % 100 == 99
        if (row["items"] if is_list else row["v"]) is None and not (is_list and kind.endswith("[]")):
            assert f"public.t{row['n']}" in warnings, f"a {kind} has become a null in silence: {row}"
        elif row["v"] == "infinity" and "infinity" not in values[row["id"] % 100]:
            assert f"public.t{row['n']}: The column" in warnings, f"a {kind} has become infinite in silence: {row}"
        elif is_list:
            # The items of a box[] have another delimiter, so it is one string.
            assert row["items"] in (None, len(values) + 1) or kind == "box", (kind, row)
        elif text:
            found = literal(row["v"] if "time" not in kind and kind != "date" else row["v"].replace(" (BC)", "") + " BC" * ("(BC)" in row["v"]))
            # Debezium's numbers without a fixed scale have no zeros at their end.
            differs = f"v <> {found}" if kind == "numeric" else f"v::text <> {found}::{kind}::text"
            sql += f"SELECT {literal(kind)}, left(v::text, 50), left({found}, 50) FROM t{row['n']} WHERE id = {row['id']} AND {differs};"
    assert not (different := server.sql("kinds", sql)), different


def every_value_arrives(broker: Broker, worker: Worker, registry: str, *, is_sample: bool) -> str:
    avro = {f"{part}.converter{name}": value for part in ("key", "value") for name, value in [("", "AvroConverter"), (".schema.registry.url", f"http://{registry}")]}
    # The converters, the source's modes, and the transforms before the PostgreSQL sink.
    ways = {
        "json": ({}, {}, {}),
        "avro": (avro, {}, UNWRAP),
        "numeric": ({"value.converter.decimal.format": "NUMERIC"}, {"time.precision.mode": "connect"}, UNWRAP),
        "texts": (avro, TEXT_MODES, {}),
    }
    ways = dict(list(ways.items())[:1] if is_sample else ways)
    count = 2 * sum(len(values) + 1 for _, values, _ in TYPES)
    with Postgres() as server:
        tables = "".join(f"CREATE TABLE t{n} (id int PRIMARY KEY, v {kind}, a {kind}[]);" for n, (kind, *_) in enumerate(TYPES))
        server.create("kinds", OWN_TYPES + tables + inserts(100))
        for name in ways:
            server.create(name + "_copy", OWN_TYPES)
        server.sql("postgres", "".join(f"ALTER ROLE cdc SET {name} = '{value}';" for name, value in UNUSUAL.items()))

        def wait(what, probe):
            def checked():
                for connector in worker.call("GET", "/connectors?expand=status")[1].values():
                    status = connector["status"]
                    assert not status["name"].startswith("values-") or all(it["state"] != "FAILED" for it in status["tasks"]), status
                return probe()

            until(what, checked, 300)

        def copied(name):
            counts = " + ".join(f"(SELECT count(*) FROM t{n})" for n in range(len(TYPES)))
            try:
                return int(server.sql(name + "_copy", f"SELECT {counts}")[0])
            except RuntimeError:
                return 0

        for name, (converters, modes, transforms) in ways.items():
            source = {"connector.class": "PostgresSource", "topic.prefix": name, "topic.creation.default.partitions": "1"}
            worker.put(f"values-{name}", source | server.login("kinds") | converters | modes)
            reading = {"topics.regex": rf"{name}\.public\..*", **converters}
            routed = {"transforms": ",".join(["table", *["row"] * bool(transforms)]), "transforms.table.type": "RegexRouter"}
            routed |= {"transforms.table.regex": r".*\.(.*)", "transforms.table.replacement": "$1"}
            copy = {"connector.class": "PostgresSink", **server.login(name + "_copy")}
            worker.put(f"values-{name}-copy", copy | reading | transforms | routed)
            for form in "parquet", "jsonl":
                lake = {"connector.class": "ObjectSink", "store.location": str(broker.folder / f"values-{name}"), "format": form}
                worker.put(f"values-{name}-{form}", lake | reading | UNWRAP | {"rotate.schedule.interval.ms": "1000"})
        wait("the snapshots", lambda: all(copied(it) == count // 2 for it in ways))
        server.sql("kinds", inserts(200))
        expected = texts(server, "kinds")
        for name in ways:
            folder = broker.folder / f"values-{name}"
            wait(f"the changes in {name}", lambda name=name: copied(name) == count)
            different = sorted(set(expected) ^ set(texts(server, name + "_copy")))
            if ways[name][1].get("time.precision.mode") == "connect":
                # This mode asks for milliseconds.
                different = [it for it in different if TYPES[json.loads(it)[0]][0] not in ("time", "timestamp")]
            assert not different, (name, [(TYPES[json.loads(it)[0]][0], it[:120]) for it in different])
            wait("the lines", lambda folder=folder: sum(1 for it in folder.glob("*/*.jsonl") for _ in map(json.loads, it.read_bytes().splitlines())) == count)
            counted = f"SELECT sum(num_rows)::int AS n FROM parquet_file_metadata('{folder}/*/*.parquet')"
            wait("the rows in Parquet", lambda counted=counted: query(counted) == [{"n": count}])
            if not ways[name][1]:
                check_parquet(server, folder, json.dumps(worker.tasks(f"values-{name}") + worker.tasks(f"values-{name}-parquet")))
        for name in worker.call("GET", "/connectors")[1]:
            if name.startswith("values-"):
                worker.call("DELETE", f"/connectors/{name}")
    return f"{count} rows of {len(TYPES)} types, in {len(ways)} ways"
