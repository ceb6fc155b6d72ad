"""Our verdicts on pairs of Avro schemas equal those of Apache Avro's SchemaCompatibility."""

import collections
import copy
import json
import pathlib
import random
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

HERE = pathlib.Path(__file__).parent
DEFAULTS = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 1.5, "double": 2.5, "bytes": "b", "string": "s"}
LOGICAL = [
    {"type": "int", "logicalType": "date"},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "long", "logicalType": "time-micros"},
    {"type": "string", "logicalType": "uuid"},
    {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
    {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 3},
]


class Generator:
    def __init__(self, rng: random.Random) -> None:
        self.rng, self.names = rng, []

    def name(self) -> str:
        # Some types share their short name, because resolution ignores namespaces.
        short = f"T{self.rng.randrange(3)}" if self.rng.random() < 0.3 else f"N{len(self.names)}"
        name = f"{self.rng.choice(['a', 'a', 'b', 'a.c'])}.{short}"
        self.names.append(name if name not in self.names else f"{name}_{len(self.names)}")
        return self.names[-1]

    def type(self, depth: int) -> Any:
        rng = self.rng
        kinds = ["plain"] * 4 + ["logical", "enum", "fixed", "named"]
        kind = rng.choice(kinds + ["record", "record", "union", "union", "array", "map"] * (depth > 0))
        if kind == "logical":
            return dict(rng.choice(LOGICAL))
        if kind == "enum":
            return {"type": "enum", "name": self.name(), "symbols": rng.sample("ABCD", rng.randint(1, 3))}
        if kind == "fixed":
            return {"type": "fixed", "name": self.name(), "size": rng.randint(1, 2)}
        if kind == "named" and self.names:
            return rng.choice(self.names)
        if kind == "record":
            return self.record(depth)
        if kind == "union":
            return union([self.type(depth - 1) for _ in range(rng.randint(1, 4))])
        if kind in ("array", "map"):
            return {"type": kind, "items" if kind == "array" else "values": self.type(depth - 1)}
        return rng.choice(list(DEFAULTS))

    def record(self, depth: int) -> dict[str, Any]:
        record = {"type": "record", "name": self.name()}
        record["fields"] = [self.field(name, depth - 1) for name in self.rng.sample("uvwxyz", self.rng.randint(0, 4))]
        return record

    def field(self, name: str, depth: int) -> dict[str, Any]:
        field = {"name": name, "type": self.type(depth)}
        if self.rng.random() < 0.5:
            add_default(field)
        return field

    def mutate(self, holder: list[Any]) -> None:
        rng = self.rng
        owner, key = rng.choice(list(places(holder, 0)))
        old, dice = owner[key], rng.random()
        kind = old["type"] if isinstance(old, dict) else None
        if kind in ("record", "enum", "fixed") and dice < 0.25:
            name, new = old["name"], rng.choice([self.name(), "moved." + old["name"].rpartition(".")[2]])
            holder[0] = json.loads(json.dumps(holder[0]).replace(f'"{name}"', f'"{new}"'))
            for owner, key in places(holder, 0):
                if isinstance(owner[key], dict) and owner[key].get("name") == new and rng.random() < 0.6:
                    owner[key]["aliases"] = [rng.choice([name, name.rpartition(".")[2]])]
        elif kind == "record":
            self.mutate_fields(old["fields"])
        elif kind == "enum":
            old["symbols"] = rng.sample("ABCD", rng.randint(1, 4))
            old.pop("default", None)
            if rng.random() < 0.4:
                old["default"] = old["symbols"][0]
        elif kind == "fixed":
            old["size"] = rng.randint(1, 2)
        elif isinstance(old, list) and old and dice < 0.4:
            owner[key] = rng.choice([rng.choice(old), old[1:], old[:-1]])
        elif dice < 0.7 and not isinstance(owner, list):
            owner[key] = union([old, self.type(1)])
        else:
            owner[key] = self.type(rng.randrange(2))
        for field, key in places(holder, 0):
            if key == "type" and "default" in field:
                add_default(field)

    def mutate_fields(self, fields: list[Any]) -> None:
        rng, dice = self.rng, self.rng.random()
        free = [name for name in "stuvwxyz" if all(field["name"] != name for field in fields)]
        if free and (dice < 0.4 or not fields):
            fields.append(self.field(rng.choice(free), 1))
        elif dice < 0.6:
            fields.pop(rng.randrange(len(fields)))
        elif free and dice < 0.9:
            field = rng.choice(fields)
            field["aliases"] = rng.choice([[field["name"]], [field["name"], rng.choice("uvw")], []])
            field["name"] = rng.choice([name for name in free if name not in field["aliases"]] or ["r"])
        else:
            rng.choice(fields).pop("default", None)


def union(types: list[Any]) -> list[Any]:
    branches = {}
    for it in types:
        for branch in union(it) if isinstance(it, list) else [it]:
            branches.setdefault(branch if isinstance(branch, str) else branch.get("name", branch["type"]), branch)
    return list(branches.values())


def add_default(field: dict[str, Any]) -> None:
    field.pop("default", None)
    it = field["type"][0] if isinstance(field["type"], list) and field["type"] else field["type"]
    kind = it["type"] if isinstance(it, dict) else str(it)
    if kind in DEFAULTS or kind in ("array", "map"):
        field["default"] = {**DEFAULTS, "array": [], "map": {}}[kind]


def places(owner: Any, key: str | int) -> Iterator[tuple[Any, str | int]]:
    """Yields each place that holds a type."""
    yield owner, key
    it = owner[key]
    if isinstance(it, list):
        for index in range(len(it)):
            yield from places(it, index)
    elif isinstance(it, dict):
        for inner in ("items", "values"):
            if inner in it:
                yield from places(it, inner)
        for field in it.get("fields", []):
            yield from places(field, "type")


def pair(rng: random.Random) -> dict[str, str]:
    generator = Generator(rng)
    old = [generator.record(3) if rng.random() < 0.7 else generator.type(3)]
    new = copy.deepcopy(old)
    while new == old or rng.random() < 0.4:
        generator.mutate(new)
    reader, writer = (json.dumps(it[0], separators=(",", ":")) for it in rng.sample([old, new], 2))
    return {"format": "AVRO", "reader": reader, "writer": writer}


def java_verdicts(questions: list[dict[str, Any]], work: pathlib.Path) -> list[list[str]]:
    jars = work / "jars"
    subprocess.run(["bash", HERE.parents[1] / "peers/jars.sh", HERE / "pom.xml", jars], check=True)
    flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dslf4j.internal.verbosity=ERROR"]
    lines = "".join(f"{it['reader']}\t{it['writer']}\n" for it in questions)
    command = ["java", *flags, "-cp", f"{jars}/*", HERE / "AvroVerdicts.java"]
    out = subprocess.run(command, input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout
    return [line.split("\t") for line in out.splitlines()]


def run(rng: random.Random, cases: int, ask: Callable[[list[Any]], list[Any]], work: pathlib.Path) -> tuple[str, list[str], list[Any]]:
    # A mutation can leave a name undefined, so there are more pairs than needed.
    questions = [pair(rng) for _ in range(cases * 6 // 5 + 10)]
    counts, failures, sample = collections.Counter(), [], []
    for question, ours, (verdict, text) in zip(questions, ask(questions), java_verdicts(questions, work), strict=True):
        if counts["COMPATIBLE"] + counts["INCOMPATIBLE"] == cases:
            break
        counts[verdict] += 1
        expected = {} if verdict == "INVALID" else {"compatible": verdict == "COMPATIBLE", "text": text}
        if ours.get("compatible") != expected.get("compatible"):
            failures.append(f"Java says {verdict}, we say {ours}\n{question['reader']}\n{question['writer']}")
        elif expected and ours["text"] != text:
            failures.append(f"Java prints\n{text}\nwe print\n{ours['text']}")
        elif expected and len(sample) < 100 and 150 < len(text) < 400:
            sample.append({"question": question, "answer": expected})
    if counts["COMPATIBLE"] + counts["INCOMPATIBLE"] < cases:
        failures.append("too few generated pairs are valid")
    summary = (
        f"{counts['COMPATIBLE']} compatible and {counts['INCOMPATIBLE']} incompatible pairs, "
        f"and {counts['INVALID']} more that are invalid"
    )
    return summary, failures, sample
