"""What applications and migrations do to a database. operators.py has the other steps.

A step chooses among the tables and columns that exist when it runs, so any part of a life is a life too. PostgreSQL may
refuse its statements. A step is *dark* if the WAL cannot say what it does to the rows: only such a step excuses a complaint.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

LARGE = "(SELECT string_agg(md5(i || '{}'), '') FROM generate_series(1, 90) i)"
# For each type, a constant from a number, and the types to which a migration changes it.
TYPES = {
    "integer": (str, ["bigint", "numeric(12,2)", "text"]),
    "bigint": (str, ["numeric(12,2)", "integer"]),
    "numeric(12,2)": (lambda n: f"{n}.5", ["numeric(14,4)", "integer"]),
    "numeric(14,4)": (lambda n: f"{n}.125", ["numeric(12,2)"]),
    "character varying(20)": (lambda n: f"'v{n}'", ["text"]),
    "text": (lambda n: f"'t{n}'" if n % 4 else LARGE.format(n), ["character varying(20)"]),
    "boolean": (lambda n: str(n % 2 == 0), ["integer", "text"]),
    "date": (lambda n: f"date '2020-01-01' + {n}", ["text"]),
    "integer[]": (lambda n: f"ARRAY[{n}, NULL]", ["text"]),
    "mood": (lambda n: f"(enum_range(NULL::mood))[{n % 2 + 1}]", ["text"]),
}
# For each type of key, the SQL that makes a key of a number, and a number of a key.
KEYS = {
    "citext": ("('k' || {})::citext", "substr({}::text, 2)::int"),
    "uuid": ("lpad(({})::text, 32, '0')::uuid", "replace({}::text, '-', '')::numeric::int"),
}
KINDS = {"plain": 6, "full": 2, "deferrable": 2, "keyless": 2, "partitioned": 4, "inherited": 2, "large": 2, "identity": 2, "stamped": 2, "citext": 2, "uuid": 2, "bare": 1, "unlogged": 1}
# What each database has, and each target with the source's definitions. A second run of the trigger changes a row.
BASE = """CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.stamp = coalesce(NEW.stamp, 0) + 1;RETURN NEW;END'"""
COLUMNS = ["a", "b", "c", "d", "e"]
NAMES = ["t1", "t2", "t3", "t4", "t5", "t6"]
# A partition has the keys with one remainder of ten.
SHARES = ["0, 1, 2, 3", "4, 5, 6", "7, 8", "9"]


@dataclass
class Table:
    name: str
    is_partitioned: bool
    parent: str | None
    has_key: bool
    # The first column is the key, if there is one. A partitioned table has its share as the second.
    columns: dict[str, str]

    def __str__(self) -> str:
        return self.name

    @property
    def id(self) -> str:
        return next(iter(self.columns))

    @property
    def others(self) -> list[str]:
        return [it for it in list(self.columns)[1:] if it not in ("share", "stamp")]

    @property
    def number(self) -> str:
        return KEYS.get(self.columns[self.id], ("{}", "{}"))[1].format(self.id)

    def key(self, number: object) -> str:
        return KEYS.get(self.columns[self.id], ("{}", "{}"))[0].format(f"({number})" if isinstance(number, str) else number)


@dataclass
class Step:
    run: Callable[..., str | list[str] | None]
    weight: int
    is_dark: bool
    # Whether it is dark for a table without a key, which cannot be copied again if truncations are skipped.
    needs_key: bool
    # Whether a target with the source's own definitions would need the same migration.
    migrates: bool


STEPS: dict[str, Step] = {}


def step(weight: int, dark: bool = False, needs_key: bool = True, migrates: bool = True):
    """A step gets the life, its randomness, and a table that is no partition. It returns the transactions to run."""

    def register(function):
        STEPS[function.__name__] = Step(function, weight, dark, needs_key, migrates)
        return function

    return register


def value(rng: Random, kind: str) -> str:
    return "NULL" if rng.random() < 0.1 else TYPES[kind][0](rng.randrange(100))


def rows(rng: Random, table: Table, into: str | None = None, share: int | None = None) -> str:
    def row(key: int) -> str:
        cells = [table.key(key), *([str(key % 10)] if "share" in table.columns else []), *(value(rng, table.columns[it]) for it in table.others)]
        return f"({', '.join(cells)})"

    keys = rng.sample(range(share or 0, 60, 1 if share is None else 10), rng.randint(1, 5))
    names = [it for it in table.columns if it != "stamp"]
    return f"INSERT INTO {into or table} ({', '.join(names)}) OVERRIDING SYSTEM VALUE VALUES {', '.join(map(row, keys))} ON CONFLICT DO NOTHING"


def some(rng: Random, table: Table) -> str:
    return f"{table.number} % 3 = {rng.randrange(3)}"


def free(life, rng: Random) -> str:
    """A name that no table has had, because a used topic keeps its rows."""
    name = next((it for it in NAMES if it not in life.names), f"t{rng.randrange(10, 10**6)}")
    life.names.add(name)
    return name


def create(life, rng: Random, name: str, kind: str | None = None) -> list[str]:
    """A bare table has no replica identity. The child of an inherited one can be bare."""
    kind = kind or rng.choices(list(KINDS), list(KINDS.values()))[0]
    columns = {"id": kind if kind in KEYS else "integer"} | ({"share": "integer"} if kind == "partitioned" else {})
    columns |= {it: rng.choice(list(TYPES)) for it in COLUMNS[: rng.randint(1, 3)]}
    columns |= {"large": {"e": "text"}, "stamped": {"stamp": "integer"}}.get(kind, {})
    keys = {"deferrable": ", PRIMARY KEY (id) DEFERRABLE", "keyless": "", "bare": "", "partitioned": ", PRIMARY KEY (id, share)"}
    listed = ", ".join(f"{column} {it}" for column, it in columns.items())
    sql = f"CREATE {'UNLOGGED ' * (kind == 'unlogged')}TABLE {name} ({listed}{keys.get(kind, ', PRIMARY KEY (id)')})"
    table = Table(name, False, None, True, columns)
    first = [rows(rng, table, share=1 if kind == "partitioned" else None)]
    match kind:
        case "partitioned":
            sql += " PARTITION BY LIST (share)"
            sql += "".join(f"; CREATE TABLE {name}_{n} PARTITION OF {name} FOR VALUES IN ({SHARES[n]})" for n in range(2))
        case "full" | "deferrable" | "keyless":
            sql += f"; ALTER TABLE {name} REPLICA IDENTITY FULL"
        case "inherited":
            sql += f"; CREATE TABLE {name}_child ({rng.choice(['PRIMARY KEY (id)', 'PRIMARY KEY (id)', ''])}) INHERITS ({name})"
            first.append(rows(rng, table, f"{name}_child"))
        case "identity":
            sql += f"; ALTER TABLE {name} ALTER id ADD GENERATED ALWAYS AS IDENTITY"
        case "stamped":
            sql += f"; CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON {name} FOR EACH ROW EXECUTE FUNCTION stamp()"
        case "large":
            first.append(f"UPDATE {name} SET e = {LARGE.format(0)}")
    life.define(sql)
    is_empty = rng.random() < 0.15
    return [sql, *(it.removesuffix(" ON CONFLICT DO NOTHING") for it in first if not is_empty), *life.publish(name)]


@step(24, needs_key=False, migrates=False)
def insert(life, rng, table):
    sql = rows(rng, table, share=rng.randrange(10) if table.is_partitioned else None)
    # A deferrable key allows no ON CONFLICT.
    return [sql, sql.removesuffix(" ON CONFLICT DO NOTHING")][: 2 if table.has_key else 1]


@step(14, needs_key=False, migrates=False)
def update(life, rng, table):
    if table.others:
        column = rng.choice(table.others)
        return f"UPDATE {table} SET {column} = {value(rng, table.columns[column])} WHERE {some(rng, table)}"
    return None


@step(6, needs_key=False, migrates=False)
def delete(life, rng, table):
    return f"DELETE FROM {table} WHERE {some(rng, table)} AND {table.number} > {rng.randrange(40)}"


@step(6, needs_key=False, migrates=False)
def change_keys(life, rng, table):
    shift = rng.choice([1, -1, 10, 100, 101])
    share = f", share = abs({table.id} + {shift}) % 10" if "share" in table.columns else ""
    key = table.key(f"{table.number} + {shift}")
    if table.columns[table.id] == "citext" and rng.random() < 0.6:
        key = f"{rng.choice(['upper', 'lower'])}({table.id})"
    return f"UPDATE {table} SET {table.id} = {key}{share} WHERE {rng.choice(['true', some(rng, table)])}"


@step(1, needs_key=False, migrates=False)
def write_huge_value(life, rng, table):
    """It is larger than the records that a topic takes by default."""
    texts = [it for it in table.others if table.columns[it] == "text"]
    return [f"UPDATE {table} SET {it} = repeat(md5('{rng.random()}'), 33000) WHERE {table.number} = (SELECT min({table.number}) FROM {table})" for it in texts[:1]]


@step(3, needs_key=False, migrates=False)
def open_transaction(life, rng, table):
    life.write_slowly(rows(rng, table, share=1 if table.is_partitioned else None))


@step(5, needs_key=False, migrates=False)
def create_table(life, rng, _):
    return create(life, rng, free(life, rng))


@step(1, needs_key=False)
def load_unlogged(life, rng, _):
    name = free(life, rng)
    return [*create(life, rng, name, "unlogged"), f"ALTER TABLE {name} SET LOGGED", *life.publish(name)]


@step(1, needs_key=False)
def move_into_schema(life, rng, _):
    name = free(life, rng)
    made = f"CREATE TABLE staging.{name} (id int PRIMARY KEY, a text); INSERT INTO staging.{name} VALUES (1, 'moved')"
    return [made, f"ALTER TABLE staging.{name} SET SCHEMA public", *life.publish(name)]


@step(8, migrates=False)
def add_column(life, rng, table):
    column, kind = rng.choice(COLUMNS), rng.choice(list(TYPES))
    constant = TYPES[kind][0](rng.randrange(25) * 4 + 1)
    tail = rng.choice([kind, f"{kind} DEFAULT {constant}", f"{kind} NOT NULL DEFAULT {constant}", "integer DEFAULT (random() * 99)::int", "date NOT NULL DEFAULT now()"])
    return [f"ALTER TABLE {table} ADD {column} {tail}", f"ALTER TABLE {table} ALTER {column} DROP DEFAULT"][: rng.randint(1, 2)]


def on_column(template: Callable[[Random, Table, str], str | list[str]], name: str, weight: int) -> None:
    def run(life, rng, table):
        return template(rng, table, rng.choice(table.others)) if table.others else None

    run.__name__ = name
    step(weight)(run)


def retype(rng: Random, table: Table, column: str) -> str:
    kind = rng.choice(TYPES[table.columns[column]][1])
    return f"ALTER TABLE {table} ALTER {column} DROP DEFAULT, ALTER {column} TYPE {kind} USING {column}::{kind}"


on_column(retype, "change_type", 5)
on_column(lambda rng, table, it: f"ALTER TABLE {table} DROP {it}", "drop_column", 3)
on_column(lambda rng, table, it: f"ALTER TABLE {table} RENAME {it} TO {rng.choice(COLUMNS)}", "rename_column", 4)
on_column(lambda rng, table, it: [f"ALTER TABLE {table} DROP {it}", f"ALTER TABLE {table} ADD {it} {table.columns[it]}"], "replace_column", 2)
on_column(lambda rng, table, it: f"ALTER TABLE {table} ALTER {it} TYPE {table.columns[it]} USING NULL", "rewrite_values", 2)
on_column(lambda rng, table, it: f"ALTER TABLE {table} ALTER {it} {rng.choice(['SET', 'DROP'])} NOT NULL", "change_nulls", 2)


@step(1)
def widen_key(life, rng, table):
    return f"ALTER TABLE {table} ALTER {table.id} TYPE bigint"


@step(1)
def rename_key(life, rng, table):
    return f"ALTER TABLE {table} RENAME {table.id} TO id{rng.randrange(1000)}"


@step(2)
def change_enum(life, rng, _):
    label = life.sql("SELECT (enum_range(NULL::mood))[1]")[0]
    life.may_copy_again("it has other values")
    return f"ALTER TYPE mood {rng.choice([f'RENAME VALUE $${label}$$ TO', 'ADD VALUE'])} 'm{rng.randrange(1000)}'"


@step(2)
def rename_table(life, rng, table):
    return f"ALTER TABLE {table} RENAME TO {free(life, rng)}"


@step(2, needs_key=False, migrates=False)
def change_identity(life, rng, table):
    return f"ALTER TABLE {table} REPLICA IDENTITY {rng.choice(['FULL', 'DEFAULT'])}" if table.has_key and not life.is_deferrable(table) else None


@step(3, migrates=False)
def maintain(life, rng, table):
    command = rng.choice(["ANALYZE", "REINDEX TABLE", "VACUUM FREEZE", "VACUUM FULL", "VACUUM FULL"])
    life.run(f"{command} {table}")
    if command == "VACUUM FULL":
        life.note_new_files(table)


@step(4, needs_key=False, migrates=False)
def truncate(life, rng, table):
    if life.truncates or life.may_be_dark(f"{table} is truncated without an event"):
        return f"TRUNCATE {table}"
    return None


@step(5)
def add_partition(life, rng, table):
    n = rng.choice([2, 3])
    name, bound = f"{table}_{n}", f"FOR VALUES IN ({SHARES[n]})"
    if not table.is_partitioned or name in life.names:
        return None
    life.names.add(name)
    first = rows(rng, table, name, int(SHARES[n][0]))
    if rng.random() < 0.5:
        return [f"CREATE TABLE {name} PARTITION OF {table} {bound}", first]
    attach = [f"CREATE TABLE staging.{name} (LIKE {table} INCLUDING INDEXES)", first.replace("INTO ", "INTO staging.", 1)]
    attach.append(f"ALTER TABLE {table} ATTACH PARTITION staging.{name} {bound}; ALTER TABLE staging.{name} SET SCHEMA public")
    return rng.choice([attach, "; ".join(attach)])


@step(3, dark=True)
def remove_partition(life, rng, table):
    if leaves := life.leaves(table):
        leaf = rng.choice(leaves)
        bound = life.sql(f"SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE oid = '{leaf}'::regclass")[0]
        detach = f"ALTER TABLE {table} DETACH PARTITION {leaf}"
        back = [detach, f"DELETE FROM {leaf} WHERE {some(rng, leaf)}", f"ALTER TABLE {table} ATTACH PARTITION {leaf} {bound}"]
        reload = [f"CREATE TEMP TABLE kept AS SELECT * FROM {leaf} WHERE {some(rng, leaf)}; TRUNCATE {leaf}; INSERT INTO {leaf} TABLE kept; DROP TABLE kept"]
        reload.append(f"VACUUM FULL {leaf}")
        return rng.choice([f"DROP TABLE {leaf}", f"TRUNCATE {leaf}", detach, back, reload])
    return None


@step(2, dark=True)
def replace_table(life, rng, table):
    swap = f"CREATE TABLE new (LIKE {table} INCLUDING ALL); ALTER TABLE new REPLICA IDENTITY FULL; INSERT INTO new SELECT * FROM {table} WHERE {some(rng, table)}"
    swapped = [swap, f"ALTER TABLE {table} RENAME TO {free(life, rng)}; ALTER TABLE new RENAME TO {table}", *life.publish(table.name)]
    return rng.choice([swapped, [f"DROP TABLE {table}"], [f"DROP TABLE {table}", *create(life, rng, table.name)]])


@step(3, dark=True)
def hide_changes(life, rng, table):
    life.application.may_be_refused = True
    out, back = rng.choice(
        [
            (f"ALTER PUBLICATION p DROP TABLE {table}", f"ALTER PUBLICATION p ADD TABLE {table}"),
            ("ALTER PUBLICATION p SET (publish = 'insert')", "ALTER PUBLICATION p SET (publish = 'insert, update, delete, truncate')"),
            ("ALTER PUBLICATION p RENAME TO q", "ALTER PUBLICATION q RENAME TO p"),
            ("DROP PUBLICATION p", life.publication),
            (f"ALTER TABLE {table} SET UNLOGGED", f"ALTER TABLE {table} SET LOGGED"),
            (f"ALTER TABLE {table} SET SCHEMA staging", f"ALTER TABLE staging.{table} SET SCHEMA public"),
            (f"ALTER TABLE {table} RENAME TO aside", f"ALTER TABLE aside RENAME TO {table}"),
        ]
    )
    deletes = [f"DELETE FROM {name} WHERE {some(rng, table)}" for name in (table.name, f"staging.{table}", "aside") if table.has_key]
    return [out, *deletes, back][: None if rng.random() < 0.8 else -1]


@step(2, dark=True)
def replace_key(life, rng, table):
    life.application.may_be_refused = True
    keys = life.sql(f"SELECT conname FROM pg_constraint WHERE conrelid = to_regclass('{table}') AND contype = 'p'")
    drop = "".join(f"DROP CONSTRAINT {it}, " for it in keys)
    changes = [f"ALTER {table.id} TYPE {table.columns[table.id]} USING {table.id} + 1000", f"{drop}ADD PRIMARY KEY ({', '.join([table.id, *table.others[:1]])})"]
    return f"ALTER TABLE {table} {rng.choice(changes)}"
