"""Compares the tables of a database with their copies in PostgreSQL and in Parquet files."""

import json
import subprocess
from collections import Counter
from decimal import Decimal
from pathlib import Path
from typing import Any

import duck
from database import Session

PLACEHOLDER = "__debezium_unavailable_value"
Row = dict[str, Any]


def parse(lines: list[str]) -> list[Row]:
    return [json.loads(it, parse_float=Decimal) for it in lines]


def rows_of(session: Session, table: str) -> tuple[str, list[str]] | None:
    """The FROM clause for a table's own rows, and its columns."""
    sql = f"SELECT relkind, attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE c.oid = to_regclass('{table}') AND attnum > 0"
    found = [it.split("|") for it in session(sql)]
    return (f"{'ONLY ' * (found[0][0] == 'r')}{table}", [name for _, name in found]) if found else None


def texts(session: Session, table: str, columns: list[str]) -> Counter | None:
    """The rows as texts, or None if the table is missing. A sink adds a column only for a record, so a missing one has nulls."""
    if not (found := rows_of(session, table)):
        return None
    cells = ", ".join(f"{it}::text" if it in found[1] else "NULL" for it in columns)
    return Counter(session(f"SELECT json_build_array({cells}) FROM {found[0]}"))


def values(rows: list[Row], columns: list[str]) -> Counter:
    def plain(value: Any) -> Any:
        return value.normalize() + 0 if isinstance(value, Decimal) else tuple(value) if isinstance(value, list) else value

    return Counter(tuple(plain(row.get(it)) for it in columns) for row in rows)


def difference(source: Counter, copy: Counter) -> str | None:
    lacking, surplus = ([f"{it!s:.150}" for it in list(rows)[:2]] for rows in (source - copy, copy - source))
    return f"lacks {lacking} and has {surplus}" if lacking or surplus else None


class Lake:
    """Reads the envelopes in a folder, as a user would who wants the newest row of each key."""

    def __init__(self, folder: Path, has_placeholders: bool) -> None:
        self.folder, self.has_placeholders = folder, has_placeholders
        self.files: dict[Path, list[Row]] = {}

    @staticmethod
    def read(lakes: list[Lake]) -> None:
        """One process reads for all lakes, because its start is dear. Each file has its own query, because their columns differ."""
        if new := [(lake, it) for lake in lakes for it in sorted(set(lake.folder.glob("*/*.parquet")) - lake.files.keys())]:
            script = "".join(f"SELECT to_json({{file: {n}, op: op, ts: ts_us, place: kafka_offset, before: before, after: after}}) FROM '{it}';\n" for n, (_, it) in enumerate(new))
            done = subprocess.run([duck.duckdb(), "-list", "-noheader", "-cmd", "SET threads = 1"], input=script, capture_output=True, text=True, check=True)
            for lake, file in new:
                lake.files[file] = []
            for event in parse(done.stdout.splitlines()):
                lake, file = new[event["file"]]
                lake.files[file].append(event)

    def rows(self, topic: str, key: list[str]) -> list[Row]:
        events = [event for file in sorted(self.files) if file.parent.name == topic for event in self.files[file]]
        rows: dict[object, Row] = {}
        # A topic can get more partitions, so time comes first. The events of one poll share their time.
        for number, event in enumerate(sorted(events, key=lambda it: (it["ts"], it["place"]))):
            row = event["after"] or event["before"]
            if event["op"] == "t":
                rows.clear()
            elif not key:
                # An old row can lack a column that was added since, and have one that was dropped.
                before = event["before"]
                rows.pop(next((name for name, it in rows.items() if before and all(it.get(column) == before[column] for column in before)), None), None)
                rows |= {number: event["after"]} if event["after"] else {}
            elif all(it in row for it in key):
                name = str([row[it] for it in key])
                old = rows.pop(name, {})
                if event["after"]:
                    rows[name] = {column: old.get(column) if it == PLACEHOLDER and self.has_placeholders else it for column, it in row.items()}
        return list(rows.values())
