"""Requests of every API and version that can be decoded, with hostile values."""

import json
import struct

from support.broker import ROOT

SCHEMAS = [json.loads(it.read_text()) for it in sorted((ROOT / "crates/protocol/schemas/api").glob("*Request.json"))]
WIDTHS = {"bool": 1, "int8": 1, "int16": 2, "uint16": 2, "int32": 4, "int64": 8, "float64": 8, "uuid": 16}
NAMES = [b"vault"] * 12 + b"User User:bob admin * 1 __cluster_metadata __consumer_offsets".split() + [b"", b"x" * 9000]


def versions(text):
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", "-99").partition("-")
    return range(int(first), int(last or first) + 1)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def forge(chance, offered):
    """Returns the key, the version, and all that follows the client id."""
    # Another API ends the connection.
    any_api = chance.random() < 0.05
    schema = chance.choice([it for it in SCHEMAS if it["validVersions"] != "none" and (any_api or it["apiKey"] in set(offered))])
    version = chance.choice(versions(schema["validVersions"]))
    tags = b"\0" if version in versions(schema["flexibleVersions"]) else b""
    common = {it["name"]: it["fields"] for it in schema.get("commonStructs", [])}

    def length(count, form):
        return varint(count + 1) if tags else struct.pack(form, count)

    def value(kind, fields, may_be_null=False):
        if kind in WIDTHS:
            bits = 8 * WIDTHS[kind]
            number = chance.choice([0, 0, 0, 1, 1, 2, 3, 4, -1, -2, 1 << bits - 1, (1 << bits - 1) - 1])
            return (number % (1 << bits)).to_bytes(WIDTHS[kind], "big")
        if kind[0].isupper():
            return b"\1" * may_be_null + record(fields or common[kind])
        form = ">h" if kind == "string" else ">i"
        if may_be_null and chance.random() < 0.3:
            return length(-1, form)
        if kind.startswith("[]"):
            item = value(kind[2:], fields)
            count = chance.choice([0, 2, 30_000 // len(item)] + [1] * 12)
            return length(count, form) + item * count
        name = chance.choice(NAMES)
        return length(len(name), form) + name

    def record(fields):
        present = (it for it in fields if version in versions(it["versions"]) and "tag" not in it)
        values = (value(it["type"], it.get("fields"), version in versions(it.get("nullableVersions", "none"))) for it in present)
        return b"".join(values) + tags

    return schema["apiKey"], version, tags + record(schema["fields"])
