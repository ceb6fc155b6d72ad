#!/usr/bin/env python3
"""Records an encrypted backup: `record_backup.py PROGRAM NAME`. README.md describes it."""

import json
import os
import subprocess
import tarfile
import tempfile
from pathlib import Path

from record_objects import OUT, PROGRAM, without_owner

SETTINGS = """\
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
ottla.disk.reserve.bytes=0
ottla.http.listener=off
"""
SCHEMA = {"type": "record", "name": "Task", "fields": [{"name": "id", "type": "long"}]}


def record(folder, ready):
    """Returns what the node prints for some commands, without the fields that a restore changes."""

    def run(line, text="", registry="off"):
        env = os.environ | {"OTTLA_BOOTSTRAP": ready["listeners"][0], "OTTLA_SCHEMAS": registry}
        command = [PROGRAM, *line.split(), "--timeout", "60s", "--output", "jsonl"]
        printed = subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, cwd=folder, env=env, check=True).stdout
        return [json.loads(it) for it in printed.splitlines()]

    def expected(line, *fields):
        return {"command": line, "rows": [{key: row[key] for key in fields} for row in run(line)]}

    (folder / "task.avsc").write_text(json.dumps(SCHEMA))
    (folder / "backup.key").write_text("a made-up key, which protects only this fixture\n")
    run("topic create tasks -p 1")
    run("schema register tasks-value task.avsc", registry=ready["schemas"])
    run("produce tasks --schema tasks-value", "".join(f'{{"id": {it}}}\n' for it in range(9)), ready["schemas"])
    run("group share seek workers --to 4 --topic tasks --yes")
    run("group seek audit --to 2 --topic tasks --yes")
    run("config set --group workers share.delivery.count.limit=3")
    run("backup create backup --topic tasks --key-file backup.key")
    return [
        expected("consume tasks -o :end", "offset", "timestamp", "value"),
        expected("consume _schemas -o :end --read-committed", "key", "value"),
        expected("group describe workers", "lag"),
        expected("group describe audit", "lag"),
        expected("config get --group workers share.delivery.count.limit", "value"),
    ]


def main():
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "server.properties").write_text(SETTINGS)
        command = [PROGRAM, "serve", "--config", "server.properties", "--data", "source", "--output", "json", "--log", "warn"]
        command += ["--listen", "127.0.0.1:0", "--schemas", "127.0.0.1:0"]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as node:
            try:
                expected = record(folder, json.loads(node.stdout.readline()))
            finally:
                node.kill()
        (folder / "expected.json").write_text(json.dumps(expected))
        OUT.mkdir(exist_ok=True)
        with tarfile.open(OUT / "backup.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
            for path in "expected.json", "backup", "backup.key", "server.properties":
                archive.add(folder / path, path, filter=without_owner)


if __name__ == "__main__":
    main()
