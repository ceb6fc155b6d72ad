#!/usr/bin/env python3
"""The schema registry with its commands, other clients, kills, moves and backups. README.md describes the stories.

  schemas.py [STORY]...
"""

import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path[1:1] = [str(HERE.parent / name) for name in ("clients", "cluster", "tools")]
import formats
from nodes import LIMIT, Cluster, expect, free_port, until
from run import Missing, cached, program, run
from support.broker import WORK, Results, binary
from tools import Wrong

FOLDER = WORK / "run" / "schemas"
SMALL = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "ottla.disk.reserve.bytes=0"]
SMALL.append("ottla.http.listener=127.0.0.1:0")
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
CLIENTS = 20
# The command of a client, and its environment variables.
Client = tuple[list[Any], dict[str, str]]


def call(url: str, path: str, body: dict[str, str] | None = None) -> Any:
    """The JSON of a response, or None if the request can be repeated."""
    data = body and json.dumps(body).encode()
    request = urllib.request.Request(url + path, data, {"Content-Type": "application/json"})
    try:
        with OPENER.open(request, timeout=LIMIT) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        if error.code < 500:
            raise Wrong(f"{path}: {error.read()}") from None
    except (OSError, http.client.HTTPException):
        pass
    return None


def execute(command: list[Any], text: str = "", code: int = 0, variables: dict[str, str] | None = None) -> tuple[str, str]:
    """Runs a program without the user's settings. Returns its stdout and its stderr."""
    plain = {k: v for k, v in os.environ.items() if not k.startswith("OTTLA_")} | {"XDG_CONFIG_HOME": str(FOLDER)}
    words = [str(word) for word in command]
    more = {"cwd": FOLDER, "env": plain | (variables or {}), "timeout": 4 * LIMIT}
    done = subprocess.run(words, input=text, capture_output=True, text=True, check=False, **more)
    if done.returncode != code:
        raise Wrong(f"{' '.join(words[1:])} ended with {done.returncode}: {done.stderr[-900:]}")
    return done.stdout, done.stderr


class Site(Cluster):
    """A cluster with a registry on each node."""

    def launch(self, count: int = 1, is_unchanged: bool = False) -> Site:
        self.urls = [f"http://127.0.0.1:{free_port()}" for _ in range(count)]
        self.url = self.urls[0]
        for url in self.urls:
            self.add().settings = SMALL + [f"ottla.schemas.listener={url}"]
        self.found(("broker,controller",) * count)
        if is_unchanged:
            until("the registry", lambda: call(self.url, "/config"))
        else:
            self.warm_up()
        return self

    def warm_up(self) -> None:
        """The first change creates the cluster's internal topics, which can take longer than a request may."""
        command = [binary(), "schema", "level", "--set", "BACKWARD", "--schemas", self.url]
        until("the registry", lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0)

    def ottla(self, line: str, *more: str, text: str = "", code: int = 0) -> tuple[str, str]:
        variables = {"OTTLA_BOOTSTRAP": self.bootstrap, "OTTLA_SCHEMAS": self.url}
        return execute([binary(), *line.split(), *more, "--timeout", f"{LIMIT}s"], text, code, variables)

    def schema(self, line: str, code: int = 0) -> Any:
        return json.loads(self.ottla(f"schema {line} --output json", code=code)[0] or "null")

    def register(self, subject: str, kind: str, text: str, options: str = "") -> Any:
        file = FOLDER / f"schema.{formats.ENDINGS[kind]}"
        file.write_text(text)
        return self.schema(f"register {subject} {file.name} {options}")[0]

    def register_order(self, kind: str, version: int) -> Any:
        name = formats.MONEY_NAMES[kind]
        self.register(name, kind, formats.money(kind))
        return self.register(f"{kind}-value", kind, formats.order(kind, version), f"--reference {name}={name}:1")

    def everything(self) -> list[Any]:
        found = until("the schemas", lambda: call(self.url, "/schemas?deleted=true"))
        return sorted(found, key=lambda it: (it["subject"], it["version"]))


Story = Callable[[Site, Site], str | None]


def commands(site: Site, _: Site) -> None:
    site.launch()
    first = formats.record("Order", [{"name": "id", "type": "long"}])
    second = formats.record("Order", [{"name": "id", "type": "long"}, {"name": "note", "type": "string", "default": "-"}])
    (FOLDER / "windows.avsc").write_bytes(f"\ufeff{first}\r\n".encode("utf-16-le"))
    ids = [site.schema("register orders-value windows.avsc")[0]["id"], site.register("orders-value", "avro", first)["id"]]
    expect("ids of a file from Windows and a plain one", ids, [1, 1])
    (FOLDER / "bad.avsc").write_text(formats.record("Order", [{"name": "id", "type": "string"}]))
    expect("compatible", site.schema("check orders-value bad.avsc", code=1)["compatible"], False)
    expect("a mistyped subject is reported", "no versions" in site.ottla("schema check ordres-value bad.avsc")[1], True)
    site.schema("register orders-value bad.avsc", code=1)
    expect("version", site.register("orders-value", "avro", second)["version"], 2)
    expect("subjects", [(it["subject"], it["version"]) for it in site.schema("list")], [("orders-value", 2)])
    expect("schema 1", json.loads(site.ottla("schema show --id 1")[0])["fields"], json.loads(first)["fields"])
    added = [it["text"] for it in site.schema("diff orders-value") if it["change"] == "+"]
    expect("the difference has the new field", '"note"' in "".join(added), True)
    site.schema("show nothing", code=4)

    site.ask("topic create orders")
    site.ottla("produce orders --schema orders-value --schema-version 1", text='{"id": 9007199254740993}\n')
    site.ottla("produce orders --schema orders-value -k k", text='\r\n{"id": 2, "note": "gift"}\r\n\r\n')
    expect("the error names the field", "id" in site.ottla("produce orders --schema orders-value", text='{"id": "x"}\n', code=1)[1], True)
    site.ask("topic create written")
    _, said = site.ottla("produce written --schema orders-value", text='{\n"id": 1.0\n}\n[{"id": 2},\n{"id": 3,\n"note": 4}]\n', code=1)
    expect("the error names the line", "line 6: the value that starts in line 5" in said, True)
    expect("pretty values and items", site.ottla("consume written --until-end")[0].split(), [f'{{"id":{it},"note":"-"}}' for it in (1, 2)])
    site.ottla("produce orders", text="plain\n\0\0\0\0\x09unknown\n")
    printed, said = site.ottla("consume orders --until-end")
    expect("values", printed.splitlines(), ['{"id":9007199254740993}', '{"id":2,"note":"gift"}', "plain", "\0\0\0\0\x09unknown"])
    expect("the unknown id is reported", "offset 3" in said, True)
    expect("matches", site.ottla("consume orders --until-end -f %k --filter", '.decoded.value.note == "gift"')[0], "k")
    expect("the advice for a wrong filter", ".decoded.value" in site.ottla("consume orders -o 1:2 --filter .value.id")[1], True)
    stored = json.loads(site.ottla("consume orders -o 1:2 -f json --schemas off")[0])
    decoded = json.loads(site.ottla("consume orders -o 1:2 -f json")[0])
    expect("JSON output", decoded, stored | {"decoded": {"value": {"id": 2, "note": "gift"}}})
    execute([binary(), "profile", "create", "p", "-b", site.bootstrap, "--set", f"schema.registry.url={site.url}"])
    expect("with a profile", site.ottla("consume orders -o 1:2 --profile p"), ('{"id":2,"note":"gift"}\n', ""))
    site.ottla(f"consume orders --until-end --schemas {site.url}/wrong", code=1)

    expect("level", site.schema("level orders-value --set none")[0]["value"], "NONE")
    expect("inherited", site.schema("level orders-value --unset")[0]["inherited"], True)
    site.schema("mode --set readonly")
    site.schema("delete orders-value 2 --yes", code=7)
    site.schema("mode --set readwrite")
    site.schema("delete orders-value 2", code=7)
    site.schema("delete orders-value 2 --yes")
    expect("versions", [len(site.schema(f"list orders-value {it}")) for it in ("", "--deleted")], [1, 2])
    expect("deleted", site.schema("delete orders-value --permanent --yes")[0]["versions"], [1, 2])
    expect("subjects", site.schema("list --deleted"), [])

    key = '{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}'
    site.ottla("produce _schemas -k", key, text="no JSON\n", code=1)
    site.ottla("produce _schemas --client-id __admin_client -k", key, text="no JSON\n")

    def findings() -> list[Any]:
        command = [binary(), "doctor", "cluster", "-b", site.bootstrap, "--schemas", site.url, "--output", "json"]
        checks = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
        return [it for it in checks if it["check"] == "schemas" and it["status"] != "ok"]

    until("the doctor finds the record", lambda: len(findings()) == 1)
    site.ottla("produce _schemas --client-id __admin_client --tombstone -k", key, text="\n")
    until("the doctor's advice helps", lambda: not findings())


def python() -> Client:
    source = HERE / "python" / "requirements.txt"

    def build(folder: Path) -> None:
        run([sys.executable, "-m", "venv", "--clear", folder])
        run([folder / "bin" / "pip", "install", "-q", "--no-compile", "-r", source])

    return [cached("schemas-python", [source], build) / "bin" / "python", HERE / "python" / "client.py"], {}


def node() -> Client:
    sources = [HERE / "node" / "package.json", HERE / "node" / "package-lock.json"]

    def build(folder: Path) -> None:
        for source in sources:
            shutil.copy(source, folder)
        run([program("npm", "npm"), "ci", "--no-audit", "--no-fund"], cwd=folder)

    variables = {"NODE_CLIENT_MODULES": str(cached("schemas-node", sources, build))}
    return [program("node", "nodejs"), HERE / "node" / "client.js"], variables


def go() -> Client:
    def build(folder: Path) -> None:
        run([program("go", "golang-go"), "build", "-o", folder / "client", "."], cwd=HERE / "go")

    return [cached("schemas-go", [HERE / "go" / name for name in ("main.go", "go.mod", "go.sum")], build) / "client"], {}


def rust() -> Client:
    example = binary().parent / "examples" / "orders"
    if not example.exists():
        raise Missing(f"{example} is missing: build it with cargo build -p ottla-registry-http --example orders")
    return [example], {}


def fields(line: str) -> tuple[int, str, int, str]:
    order = json.loads(line)
    return order["id"], order["by"], order["price"]["cents"], order.get("note", "")


def clients(site: Site, _: Site, installers: Sequence[Callable[[], Client]] = (python, rust)) -> str:
    """Each client writes with both versions, and reads what all have written. The broker validates each payload."""
    installed = {install.__name__: install() for install in installers}
    site.launch()

    def convert(name: str, action: str, kind: str, text: str) -> str:
        command, variables = installed[name]
        return execute([*command, action, site.url, kind], text, variables=variables)[0]

    for kind in formats.FORMATS:
        site.ask(f"topic create {kind} -p 1 -c ottla.schema.validation=payload")
        written = []
        for version in (1, 2):
            site.register_order(kind, version)
            for name in (*installed, "ottla"):
                order = {"id": len(written) + 1, "by": name, "price": {"cents": -250}}
                line = json.dumps(order | ({"note": "größer"} if version == 2 else {})) + "\n"
                if name == "ottla":
                    site.ottla(f"produce {kind} --schema {kind}-value", text=line)
                else:
                    site.ottla(f"produce {kind} -f", r"%v{hex}\n", text=convert(name, "write", kind, line))
                written.append(fields(line))
        expect(f"{kind}: versions", len(site.schema(f"list {kind}-value")), 2)
        stored = site.ottla(f"consume {kind} --until-end -f", r"%v{hex}\n")[0]
        for name in (*installed, "ottla"):
            text = site.ottla(f"consume {kind} --until-end")[0] if name == "ottla" else convert(name, "read", kind, stored)
            expect(f"{kind}: what {name} reads", [fields(line) for line in text.splitlines()], written)
    return f"{', '.join(installed)} and the commands"


def kills(site: Site, _: Site) -> str:
    """Clients go on until each node was killed once, and registrations have succeeded while it was down and afterwards."""
    site.launch(3)
    acknowledged, done = [], threading.Event()

    def register(client: int) -> None:
        urls = itertools.cycle(site.urls)
        for number in itertools.count():
            # Pairs of clients race with the same schema in different subjects.
            name, subject = f"R{client // 2}_{number}", f"c{client}-{number}"
            body = {"schema": formats.record(name, [])}
            for _ in range(client % 3):
                next(urls)
            while not (answer := call(next(urls), f"/subjects/{subject}/versions", body)):
                if done.wait(0.2):
                    return
            acknowledged.append((subject, answer["id"], name))
            if done.wait(0.05):
                return

    def progress() -> None:
        goal = len(acknowledged) + CLIENTS
        while len(acknowledged) < goal:
            before = len(acknowledged)
            until("a registration", lambda count=before: len(acknowledged) > count or any(it.done() for it in running))
            for client in running:
                if client.done():
                    client.result()

    with ThreadPoolExecutor(CLIENTS) as pool:
        running = [pool.submit(register, client) for client in range(CLIENTS)]
        try:
            progress()
            leader = site.leader("_schemas")
            for victim in sorted(site.nodes.values(), key=lambda it: it is not leader):
                victim.kill()
                progress()
                site.start([victim])
                site.heal()
                progress()
        finally:
            done.set()
    for client in running:
        client.result()
    pairs = {(schema_id, name) for _, schema_id, name in acknowledged}
    expect("ids, and schemas", [len({pair[at] for pair in pairs}) for at in (0, 1)], [len(pairs)] * 2)
    for url in site.urls:
        found = until("the schemas", lambda url=url: call(url, "/schemas"))
        stored = {(it["subject"], it["id"], json.loads(it["schema"])["name"]) for it in found}
        expect(f"lost at {url}", set(acknowledged) - stored, set())
        expect(f"meanings of ids at {url}", len({it[1:] for it in stored}), len({it[1] for it in stored}))
    return f"{len(acknowledged)} registrations, 3 kills"


def fill(site: Site) -> None:
    """All formats with references, gaps before and after the ids, a soft deleted version, and a level."""
    site.register("gone", "avro", '"int"')
    site.schema("delete gone --permanent --yes")
    for kind, version in itertools.product(formats.FORMATS, (1, 2)):
        site.register_order(kind, version)
    site.schema("delete avro-value 1 --yes")
    site.schema("level json-value --set FULL")
    site.register("gone", "avro", '"boolean"')
    site.schema("delete gone --permanent --yes")


def expect_copy(source: Site, target: Site) -> None:
    expect("schemas", target.everything(), source.everything())
    expect("level", target.schema("level json-value")[0]["value"], "FULL")
    highest = max(it["id"] for it in source.everything())
    expect("the next id", target.register("new", "avro", '"long"')["id"], highest + 2)


def moving(source: Site, target: Site) -> None:
    fill(source.launch())
    target.launch()
    expect("versions", source.schema("export all.json")[0]["versions"], 9)
    source.schema("export all.json", code=7)
    saved = json.loads((FOLDER / "all.json").read_text())
    wrong = {"subject": "late", "version": 1, "id": 2, "schema": '"int"'}
    (FOLDER / "wrong.json").write_text(json.dumps(saved | {"versions": [*saved["versions"], wrong]}))
    expect("the error names the version", "of late" in target.ottla("schema import wrong.json", code=1)[1], True)
    target.schema("import all.json --dry-run")
    expect("after a refusal and a dry run", (target.schema("list --deleted"), target.schema("mode")[0]["value"]), ([], "READWRITE"))
    target.schema("import all.json")
    target.schema(f"import {source.url}")
    source.schema(f"export {target.url}")
    expect_copy(source, target)
    target.schema(f"import {source.url}", code=7)
    target.schema(f"import {source.url} --force")
    source.register("a-first", "avro", '"long"')
    source.register("other", "avro", '"string"')
    source.register("z-last", "avro", '"bytes"')
    source.schema("delete a-first --permanent --yes")
    target.register("taken", "avro", '"float"')
    before = target.everything()
    target.schema(f"import {source.url} --force --dry-run", code=7)
    target.schema(f"import {source.url} --force", code=7)
    expect("after an id that is taken", (target.everything(), target.schema("mode")[0]["value"]), (before, "READWRITE"))


def backup(source: Site, target: Site) -> None:
    fill(source.launch())
    source.ask("topic create avro -p 1")
    source.ottla("produce avro", text="older than the validation\n")
    source.ask("config set --topic avro ottla.schema.validation=payload")
    source.ottla("produce avro --schema avro-value", text='{"id": 1, "by": "ann", "price": {"cents": 2}}\n')
    source.run("backup", "create", FOLDER / "backup")
    target.launch(is_unchanged=True)
    target.run("backup", "restore", FOLDER / "backup")
    target.warm_up()
    expect_copy(source, target)
    expect("records", target.ottla("consume avro --until-end")[0], source.ottla("consume avro --until-end")[0])
    expect("the topic validates again", "INVALID_RECORD" in target.ottla("produce avro", text="plain\n", code=1)[1], True)


def run_stories(part: str, stories: dict[str, Story]) -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if unknown := set(sys.argv[1:]) - set(stories):
        sys.exit(f"there is no story {', '.join(unknown)}; the stories: {' '.join(stories)}")
    results = Results(part)
    for name in sys.argv[1:] or stories:
        shutil.rmtree(FOLDER, ignore_errors=True)
        FOLDER.mkdir(parents=True)
        sites = [Site(f"schemas-{name}-{it}") for it in ("source", "target")]
        try:
            results.ok(name, stories[name](*sites))
        except Missing as missing:
            results.skip(name, str(missing))
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            results.fail(name, f"{error} (logs: tests/.work/run/schemas-{name}-*)")
        finally:
            if panics := [line for site in sites for line in site.close()]:
                results.check(name, panics)
    return results.close()


if __name__ == "__main__":
    sys.exit(run_stories("schemas", {it.__name__: it for it in (commands, clients, kills, moving, backup)}))
