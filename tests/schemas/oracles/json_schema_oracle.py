"""No generated document disproves a "compatible", and each example in a refusal really breaks."""

import collections
import copy
import json
import pathlib
import random
import signal
import sys
import warnings
from collections.abc import Callable, Iterator
from typing import Any

import hypothesis
import jsonschema
from hypothesis_jsonschema import from_schema

DRAFT_2020 = "https://json-schema.org/draft/2020-12/schema"
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
NAMES = ["a", "b", "c", "xa", "ya"]
PATTERNS = ["^x", "^y", "a$", "^a+$"]
SCALARS = [None, True, False, -1, 0, 1, 2, 3, 4, 6, 0.5, 1.5, -2.5, "", "a", "b", "aa", "xa", "yab", "aaaa"]
HYPOTHESIS_EXAMPLES = 15
# Hypothesis can search for minutes on a schema that accepts little.
HYPOTHESIS_CPU_SECONDS = 0.4
RANDOM_DOCUMENTS = 150


class OutOfTime(BaseException):
    pass


class Generator:
    def __init__(self, rng: random.Random) -> None:
        self.rng, self.is_modern, self.is_recursive = rng, rng.random() < 0.3, rng.random() < 0.15

    def schema(self, depth: int, may_refer: bool = True) -> Any:
        rng = self.rng
        if rng.random() < 0.08:
            return rng.random() < 0.5
        if may_refer and rng.random() < 0.15:
            return {"$ref": "#" if self.is_recursive and rng.random() < 0.5 else "#/definitions/d"}
        schema = {"type": rng.choice(TYPES + ["object", "object", "array"] * depth)} if rng.random() < 0.8 else {}
        for _ in range(rng.randint(0, 2 + depth)):
            self.add_keyword(schema, depth, may_refer)
        return schema

    def add_keyword(self, schema: Any, depth: int, may_refer: bool) -> None:
        rng = self.rng

        def inner() -> Any:
            return self.schema(depth - 1, may_refer) if depth > 0 else rng.choice([False, {"type": rng.choice(TYPES)}])

        def some() -> list[Any]:
            return [inner() for _ in range(rng.randint(1, 3))]

        def count() -> int:
            return rng.randint(0, 3)

        def names() -> list[str]:
            return rng.sample(NAMES, rng.randint(1, 2))

        numbers = dict.fromkeys(["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"], lambda: rng.randint(-2, 8) / 2)
        numbers["multipleOf"] = lambda: rng.choice([0.5, 1, 2, 3, 4])
        strings = {"minLength": count, "maxLength": count, "pattern": lambda: rng.choice(PATTERNS)}
        arrays = {"items": inner, "minItems": count, "maxItems": count, "uniqueItems": lambda: True, "contains": inner}
        objects = {
            "properties": lambda: {name: inner() for name in names()},
            "patternProperties": lambda: {rng.choice(PATTERNS): inner()},
            "additionalProperties": lambda: rng.choice([False, inner()]),
            "propertyNames": lambda: rng.choice([{"maxLength": count()}, {"pattern": rng.choice(PATTERNS)}]),
            "required": names,
            "minProperties": count,
            "maxProperties": count,
        }
        if self.is_modern:
            arrays |= {"prefixItems": some, "unevaluatedItems": inner, "minContains": count, "maxContains": count}
            objects |= {"dependentRequired": lambda: {"a": names()}, "dependentSchemas": lambda: {"b": inner()}}
            objects["unevaluatedProperties"] = inner
        else:
            arrays |= {"items": lambda: rng.choice([inner, some])(), "additionalItems": inner}
            objects["dependencies"] = lambda: {rng.choice(NAMES): rng.choice([names, inner])()}
        general = {
            "type": lambda: rng.sample(TYPES, rng.randint(1, 3)),
            "enum": lambda: rng.sample(SCALARS + [[], {"a": 1}], rng.randint(1, 4)),
            "const": lambda: rng.choice(SCALARS),
            **dict.fromkeys(["allOf", "anyOf", "oneOf"], some),
            **dict.fromkeys(["not", "if"], inner),
        }
        by_type = {"integer": numbers, "number": numbers, "string": strings, "array": arrays, "object": objects}
        makers = by_type.get(str(schema.get("type")), general) if rng.random() < 0.8 else general
        keyword = "properties" if makers is objects and rng.random() < 0.25 else rng.choice(list(makers))
        schema[keyword] = makers[keyword]()
        if keyword == "if":
            schema |= {branch: inner() for branch in rng.sample(["then", "else"], rng.randint(1, 2))}

    def mutate(self, root: dict[str, Any]) -> None:
        rng = self.rng
        schema = rng.choice(list(subschemas(root)))
        keywords = [it for it in schema if it not in ("$schema", "definitions")]
        keyword, dice = rng.choice(keywords) if keywords else None, rng.random()
        if keyword is None or dice < 0.35:
            self.add_keyword(schema, 1, may_refer=False)
        elif dice < 0.7 and type(schema[keyword]) in (int, float) and keyword != "multipleOf":
            schema[keyword] = abs(schema[keyword] + rng.choice([-1, 1]))
        elif dice < 0.7 and keyword in ("anyOf", "oneOf", "allOf", "prefixItems"):
            schema[keyword].append(self.schema(1, may_refer=False))
        elif dice < 0.7 and keyword == "properties":
            schema[keyword][rng.choice(NAMES)] = self.schema(0, may_refer=False)
        else:
            del schema[keyword]


def subschemas(schema: Any) -> Iterator[dict[str, Any]]:
    if not isinstance(schema, dict):
        return
    yield schema
    for keyword, value in schema.items():
        if keyword in ("properties", "patternProperties", "definitions", "dependencies", "dependentSchemas"):
            value = list(value.values())
        if keyword not in ("enum", "const", "dependentRequired"):
            for inner in value if isinstance(value, list) else [value]:
                yield from subschemas(inner)


def pair(rng: random.Random) -> dict[str, str]:
    generator, old = Generator(rng), None
    while not isinstance(old, dict) or "$ref" in old:
        old = generator.schema(2)
    if "definitions/d" in json.dumps(old):
        old["definitions"] = {"d": generator.schema(1, may_refer=False)}
    if generator.is_modern:
        old["$schema"] = DRAFT_2020
    new = copy.deepcopy(old)
    while new == old or rng.random() < 0.4:
        generator.mutate(new)
    reader, writer = (json.dumps(it, separators=(",", ":")) for it in rng.sample([old, new], 2))
    return {"format": "JSON", "reader": reader, "writer": writer}


def document(rng: random.Random, depth: int) -> Any:
    dice = rng.random()
    if depth == 0 or dice < 0.35:
        return rng.choice(SCALARS)
    if dice < 0.6:
        return [document(rng, depth - 1) for _ in range(rng.randint(0, 4))]
    return {name: document(rng, depth - 1) for name in rng.sample(NAMES + ["x", "aa", "z"], rng.randint(0, 3))}


def hypothesis_documents(schema: Any, seed: int, cpu_seconds: float = HYPOTHESIS_CPU_SECONDS) -> list[Any]:
    """hypothesis-jsonschema knows neither draft 2020-12 nor recursion."""
    documents = []
    if "$schema" in schema or '"$ref": "#"' in json.dumps(schema):
        return documents
    settings = {"database": None, "deadline": None, "suppress_health_check": list(hypothesis.HealthCheck)}

    @hypothesis.seed(seed)
    @hypothesis.settings(max_examples=HYPOTHESIS_EXAMPLES, phases=[hypothesis.Phase.generate], **settings)
    @hypothesis.given(hypothesis.strategies.deferred(lambda: from_schema(copy.deepcopy(schema))))
    def collect(value: Any) -> None:
        documents.append(value)

    def interrupt(*_: object) -> None:
        interrupts.append(True)
        raise OutOfTime

    interrupts = []
    signal.signal(signal.SIGVTALRM, interrupt)
    try:
        signal.setitimer(signal.ITIMER_VIRTUAL, cpu_seconds, cpu_seconds)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            collect()
    except (hypothesis.errors.HypothesisException, OutOfTime):
        # Some generated schemas accept nothing. The summary counts the pairs that got documents.
        pass
    except Exception:
        # An interrupt can leave hypothesis in a state in which it fails.
        if not interrupts:
            raise
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    return documents


def validator(text: str) -> Any:
    schema = json.loads(text)
    return jsonschema.validators.validator_for(schema, default=jsonschema.Draft7Validator)(schema)


def overlaps(error: Any) -> bool:
    """Whether a document fails because it matches several alternatives of a oneOf. Such a change may pass."""
    return (error.validator == "oneOf" and not error.context) or any(map(overlaps, error.context))


def run(rng: random.Random, cases: int, ask: Callable[[list[Any]], list[Any]], _work: pathlib.Path) -> tuple[str, list[str], list[Any]]:
    # An interrupt inside a finalizer is lost, and the timer repeats it.
    sys.unraisablehook = lambda it: it.exc_type is OutOfTime or sys.__unraisablehook__(it)
    # The first use builds tables, which takes longer than one schema may.
    if not hypothesis_documents({"type": "object"}, 0, cpu_seconds=60):
        raise RuntimeError("hypothesis generates no documents")
    questions = [pair(rng) for _ in range(cases)]
    counts, failures, sample = collections.Counter(), [], []
    for question, ours in zip(questions, ask(questions), strict=True):
        shown = f"\nreader {question['reader']}\nwriter {question['writer']}"
        if "error" in ours:
            counts["circular"] += 1
            if "leads back to itself" not in ours["error"]:
                failures.append(ours["error"] + shown)
            continue
        reader, writer = validator(question["reader"]), validator(question["writer"])
        if ours["compatible"]:
            generated = hypothesis_documents(writer.schema, rng.getrandbits(32))
            documents = generated + [document(rng, 2) for _ in range(RANDOM_DOCUMENTS)]
            written = [it for it in documents if writer.is_valid(it)]
            counts.update(compatible=1, hypothesis=bool(generated), documents=len(written))
            wrong = [f"{json.dumps(it)} disproves compatible" for it in written if not all(map(overlaps, reader.iter_errors(it)))]
        else:
            examples = [json.loads(it) for it in ours["examples"]]
            counts.update(refused=1, shown=bool(examples))
            wrong = [f"{json.dumps(it)} does not break" for it in examples if reader.is_valid(it) or not writer.is_valid(it)]
        failures += [it + shown for it in wrong[:1]]
        if (ours["compatible"] or ours["examples"]) and len(sample) < 100 and 150 < len(shown) < 600:
            sample.append({"question": question, "answer": {"compatible": ours["compatible"]}})
    if counts["compatible"] >= 20 and not counts["hypothesis"]:
        failures.append("no pair got documents from hypothesis: raise HYPOTHESIS_CPU_SECONDS")
    summary = (
        f"{counts['compatible']} compatible pairs with {counts['documents']} documents of their writers "
        f"({counts['hypothesis']} pairs with documents from hypothesis), {counts['refused']} refused pairs "
        f"({counts['shown']} with an example), {counts['circular']} with a circular $ref"
    )
    return summary, failures, sample
