#!/usr/bin/env python3
"""Records a node with a link: `record_links.py PROGRAM NAME`. README.md describes it."""

import contextlib
import json
import subprocess
import tarfile
import tempfile
from pathlib import Path

from record_objects import OUT, PROGRAM, SETTINGS, without_owner


def start(folder, data, cleanup):
    command = [PROGRAM, "serve", "--config", "server.properties", "--data", data, "--listen", "127.0.0.1:0", "--output", "json", "--log", "warn"]
    node = cleanup.enter_context(subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE))
    cleanup.callback(node.kill)
    return json.loads(node.stdout.readline())["listeners"][0]


def run(address, line, text=""):
    command = [PROGRAM, *line.split(), "--bootstrap", address, "--timeout", "60s", "--output", "jsonl"]
    return [json.loads(it) for it in subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, check=True).stdout.splitlines()]


def record(folder, old, new):
    """Returns what the node prints for some commands."""
    run(old, "topic create orders lost copied -p 2")
    for topic in "orders", "lost", "copied":
        for options in "-p 0 --txn writer", "-p 1 -z zstd":
            run(old, f"produce {topic} {options}", "a\nb\nc\n")
    run(old, "group seek held --to 2 --topic copied --yes")
    run(old, "group seek moved --to 1 --topic orders --yes")
    run(old, "quota set --user alice producer_byte_rate=1000000")
    # The file stays behind, so whoever opens the archive connects to nothing.
    (folder / "links").mkdir()
    (folder / "links" / "old.properties").write_text(f"bootstrap.servers={old}\n")
    run(old, "user create bob")
    for line in "create old --topics .*", "status old --wait", "promote old orders", "move-group old moved":
        run(new, f"link {line}")
    # The recovery point needs a moment for this transaction, so the failover discards it.
    run(old, "produce lost -p 0 --txn writer", "unsettled\n")
    run(new, "link failover old lost --unfenced --yes")
    run(new, "produce lost -p 0", "after the gap\n")
    commands = [f"consume {topic} -p {it} -o :end --read-committed" for topic in ("orders", "lost", "copied") for it in (0, 1)]
    expected = [{"command": it, "rows": run(new, it)} for it in [*commands, "quota describe", "group describe", "user list"]]
    link = run(new, "link status old")[0]
    topics = [{key: it[key] for key in ("topic", "state")} for it in link["topics"]]
    kept = {key: link[key] for key in ("name", "source_cluster", "settings", "groups", "fences")}
    return [*expected, {"command": "link list", "rows": [{**kept, "topics": topics}]}]


def main():
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "server.properties").write_text(SETTINGS)
        with contextlib.ExitStack() as cleanup:
            expected = record(folder, start(folder, "source", cleanup), start(folder, "node-1", cleanup))
        (folder / "expected.json").write_text(json.dumps(expected))
        OUT.mkdir(exist_ok=True)
        with tarfile.open(OUT / "one-killed.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
            for path in "expected.json", "node-1", "server.properties":
                archive.add(folder / path, path, filter=without_owner)


if __name__ == "__main__":
    main()
