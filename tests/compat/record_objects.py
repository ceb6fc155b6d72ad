#!/usr/bin/env python3
"""Records a node with tiered and diskless topics, and its bucket: `record_objects.py PROGRAM NAME`. README.md describes it."""

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PROGRAM, OUT = str(Path(sys.argv[1]).resolve()), Path(__file__).resolve().parent / "data" / sys.argv[2]
# Nothing may expire, however old the fixture becomes.
SETTINGS = """\
log.retention.ms=-1
offsets.retention.minutes=2147483647
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
ottla.disk.reserve.bytes=0
ottla.disk.journal.bytes=16777216
ottla.http.listener=127.0.0.1:0
"""
HURRY = ["ottla.objects.snapshot.interval.ms=1000", "log.retention.check.interval.ms=200", "log.cleaner.backoff.ms=200"]
SOON = "-c local.retention.ms=500 -c segment.ms=500"


def until(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not is_done():
        assert time.monotonic() < deadline, f"waited in vain: {what}"
        time.sleep(0.3)


def record(folder: Path, address: str) -> list[Any]:
    """Returns what the node prints for some commands."""

    def run(line: str, text: str = "") -> list[Any]:
        command = [PROGRAM, *line.split(), "--bootstrap", address, "--timeout", "60s", "--output", "jsonl"]
        lines = subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, check=True).stdout.splitlines()
        return [json.loads(it) for it in lines]

    def await_chunks(topic: str) -> None:
        until(f"the upload of {topic}", lambda: run(f"topic describe {topic}")[0]["tiers"]["upload_lag"] == 0)

    run(f"topic create orders -p 2 -c remote.storage.enable=true {SOON}")
    run(f"topic create merged -c diskless.enable=true {SOON}")
    run("topic create unmerged -c diskless.enable=true")
    compaction = "-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=9000000000000"
    run(f"topic create table -c remote.storage.enable=true {compaction} {SOON}")
    for target in "orders -p 0", "orders -p 1", "merged", "unmerged":
        for options in "--txn writer", "-z none", "-z zstd":
            run(f"produce {target} {options}", "".join(f"{target} {options} {number}\n" for number in range(5)))
    run("topic trim orders -p 1 --before 3 --yes")
    run("group seek billing --to 4 --topic orders --yes")
    run("group share seek workers --to 2 --topic unmerged --yes")
    for rows in "a,1\nb,1\nc,1\n", "a,2\nb,\n", "d,1\n":
        run(r"produce table -Z -f %k,%v\n", rows)
        await_chunks("table")
    until("compaction", lambda: len(run("consume table -o :end")) == 4)
    for topic in "orders", "merged":
        await_chunks(topic)
    until("local retention", lambda: run("topic describe orders")[0]["tiers"]["local_bytes"] == 0)
    snapshots = set(folder.rglob("*.snapshot"))
    until("a snapshot", lambda: len(set(folder.glob("bucket/**/*.snapshot")) - snapshots) > 1 and any(folder.rglob("*.offsets")))
    targets = ["orders -p 0", "orders -p 1", "merged", "table", "unmerged"]
    commands = [f"consume {it} -o :end --read-committed" for it in targets]
    return [{"command": it, "rows": [{k: v for k, v in row.items() if k != "leader_epoch"} for row in run(it)]} for it in commands]


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return entry


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "server.properties").write_text(SETTINGS)
        command = [PROGRAM, "serve", "--config", "server.properties", "--data", "node-1", "--listen", "127.0.0.1:0", "--output", "json"]
        command += ["--log", "warn", *(f"-X{it}" for it in [f"ottla.objects.url=file://{folder}/bucket", *HURRY])]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as node:
            try:
                assert node.stdout
                expected = record(folder, json.loads(node.stdout.readline())["listeners"][0])
            finally:
                node.kill()
        (folder / "expected.json").write_text(json.dumps(expected))
        OUT.mkdir(exist_ok=True)
        with tarfile.open(OUT / "one-killed.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
            for path in sorted(folder.iterdir()):
                archive.add(path, path.name, filter=without_owner)


if __name__ == "__main__":
    main()
