"""Random schemas and values, in the JSON of Kafka Connect's JsonConverter."""

import base64
import math
import struct
from datetime import datetime, timedelta
from random import Random
from typing import Any

Json = dict[str, Any]

NAMES = ["id", "name", "a", "b", "ts", "price", "Aa", "BB", "a.b", "größe", "created_at", "x y", "n1", "n2", "n3", "k"]
LOGICAL = "org.apache.kafka.connect.data."
# Patterns of SimpleDateFormat, with the patterns of strftime that write text for them.
FORMATS = {
    "yyyy-MM-dd": "%Y-%m-%d",
    "yyyyMMddHHmmss": "%Y%m%d%H%M%S",
    "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'": "%Y-%m-%dT%H:%M:%S.123Z",
    "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX": "%Y-%m-%dT%H:%M:%S.%f-05:30",
    "EEE, d MMM yyyy HH:mm:ss Z": "%a, %d %b %Y %H:%M:%S +0200",
    "MMMM d, yyyy h:mm a z": "%B %d, %Y %I:%M %p UTC",
    "HH:mm": "%H:%M and more",
    "d/M/yyyy G": "%j/%S/%Y BC",
    "yyyy.DDD kk 'o''clock' X": "%Y.%j %H o'clock Z",
}
TEXTS = [
    "", "text", "12", "-7", "+5", "300", "1.5", " 2.5f ", "1e3", "NaN", "inf", "TRUE", "false", "99999999999",
    'q"\\/', "\n\t\r\b\f\x01\x1f\x7f", "é€😀\u2028", "a longer text, which fills more than one chunk of 16 bytes\n",
]  # fmt: skip


def schema(rng: Random, depth: int = 0) -> Json:
    kinds = ["int8", "int16", "int32", "int64", "int64", "float", "double", "boolean", "string", "string", "string"]
    kinds += ["bytes", "Decimal", "Date", "Time", "Timestamp"]
    kind = rng.choice(kinds + (["array", "map", "struct", "struct"] if depth < 3 else []))
    if kind == "struct":
        return struct_schema(rng, depth)
    result: Json = {"type": kind}
    if kind == "array":
        result["items"] = schema(rng, depth + 1)
    elif kind == "map":
        result["keys"] = {"type": rng.choice(["string", "string", "int32", "int64", "boolean"])}
        result["values"] = schema(rng, depth + 1)
    elif kind == "Decimal":
        result = {"type": "bytes", "name": LOGICAL + kind, "parameters": {"scale": str(rng.choice([0, 2, 9, -2]))}}
    elif kind[0].isupper():
        result = {"type": "int64" if kind == "Timestamp" else "int32", "name": LOGICAL + kind, "version": 1}
    if kind not in ("array", "map") and rng.random() < 0.2:
        result["default"] = value(rng, result)
    return decorate(rng, result)


def struct_schema(rng: Random, depth: int = 0) -> Json:
    count = rng.choice([1, 2, 3, 4, 6, 13] if depth == 0 else [0, 1, 2, 3])
    fields = [{**schema(rng, depth + 1), "field": name} for name in rng.sample(NAMES, count)]
    return decorate(rng, {"type": "struct", "fields": fields})


def decorate(rng: Random, result: Json) -> Json:
    extras = {"name": "shop.Row", "version": 3, "doc": rng.choice(TEXTS), "parameters": {"z": "1", "a": "é"}}
    chosen = {name: extra for name, extra in extras.items() if rng.random() < 0.1}
    return {**chosen, **result, "optional": rng.random() < 0.4}


def value(rng: Random, of: Json) -> Any:
    if rng.random() < (0.2 if of.get("optional") or "default" in of else 0.002):
        return None
    kind = of["name"].removeprefix(LOGICAL) if of.get("name", "").startswith(LOGICAL) else of["type"]
    if kind == "struct":
        members = [(field["field"], value(rng, field)) for field in of["fields"]]
        if rng.random() < 0.1:
            members = [member for member in [*reversed(members), ("other", [{}])] if member[1] is not None]
        return dict(members)
    if kind == "array":
        return [value(rng, of["items"]) for _ in range(rng.randrange(4))]
    if kind == "map":
        pairs = [[value(rng, of["keys"]), value(rng, of["values"])] for _ in range(rng.randrange(4))]
        return dict(pairs) if of["keys"]["type"] == "string" else pairs
    return scalar(rng, kind)


def scalar(rng: Random, kind: str) -> Any:
    if kind.startswith("int"):
        bits = rng.randrange(1, int(kind[3:]) + 1)
        # Larger numbers are no Date if they count seconds.
        bits = min(bits, 47)
        return rng.randrange(-(2 ** (bits - 1)), 2 ** (bits - 1))
    if kind in ("float", "double"):
        code, size = ("f", 4) if kind == "float" else ("d", 8)
        any_float = struct.unpack(code, rng.randbytes(size))[0]
        usual = round(rng.uniform(-1000, 1000), rng.randrange(4)) * 10.0 ** rng.choice([0, 0, 0, -6, 4, 20])
        return any_float if math.isfinite(any_float) and rng.random() < 0.4 else usual or 0.0  # Java reads -0.0 as 0.0.
    choices = {
        "boolean": lambda: rng.random() < 0.5,
        "string": lambda: rng.choice(TEXTS),
        "bytes": lambda: base64.b64encode(rng.randbytes(rng.randrange(6))).decode(),
        "Decimal": lambda: rng.choice(
            [base64.b64encode(rng.randbytes(rng.randrange(1, 20))).decode()] * 9 + [rng.randrange(10**6) / 100]
        ),
        "Date": lambda: rng.randrange(-800_000 if rng.random() < 0.1 else 0, 40_000),
        "Time": lambda: rng.randrange(86_400_001),
        "Timestamp": lambda: rng.randrange(-(10**14) if rng.random() < 0.1 else 0, 4 * 10**12),
    }
    return choices[kind]()


def time_text(rng: Random, pattern: str) -> str:
    moment = datetime.fromisoformat("1000-01-01") + timedelta(microseconds=rng.randrange(4 * 10**16))
    return moment.strftime(FORMATS[pattern])


def change_event(rng: Random) -> tuple[Json, Json]:
    """The schema and the payload of an event from Debezium."""
    row = {**struct_schema(rng), "optional": True}
    text, number = {"type": "string"}, {"type": "int64", "optional": True}
    source = [{**text, "field": "table"}, {**number, "field": "lsn", "default": 0}, {**number, "field": "ts_ms"}]
    transaction = [{**text, "field": "id"}, {**number, "field": "total_order"}]
    fields = [
        {**row, "field": "before"},
        {**row, "field": "after"},
        {"type": "struct", "fields": source, "field": "source"},
        {"type": "struct", "fields": transaction, "optional": True, "field": "transaction"},
        {**text, "field": "op"},
        {**number, "field": "ts_ms"},
    ]
    envelope = {"type": "struct", "fields": fields, "name": rng.choice(["shop.Envelope"] * 9 + ["shop.Other"])}
    payload = {field["field"]: value(rng, field) for field in fields}
    operation = rng.choice("cud")
    return envelope, {**payload, "op": operation, **{"c": {"before": None}, "u": {}, "d": {"after": None}}[operation]}
