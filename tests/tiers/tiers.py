#!/usr/bin/env python3
"""A tiered topic on three nodes with SeaweedFS: kill -9 of leaders, an outage of the store, and the loss of all disks."""

import json
import shutil
import signal
import subprocess
import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("backup", "clients", "cluster", "tools")]
from backup import BUCKET, FOLDER, start_seaweedfs  # noqa: E402
from nodes import LIMIT, Cluster, expect, ottla, until  # noqa: E402
from run import Missing, conda_program, program  # noqa: E402
from support.broker import Results, binary  # noqa: E402
from tools import Wrong  # noqa: E402

URL = f"{BUCKET}/tiers"
SETTINGS = [
    f"ottla.objects.url={URL}",
    "ottla.objects.chunk.ms=500",
    "ottla.objects.request.timeout.ms=1000",
    "ottla.objects.snapshot.interval.ms=500",
    "ottla.objects.snapshot.retention.ms=0",
    "ottla.objects.sweep.interval.ms=1000",
    "log.retention.check.interval.ms=500",
]
BATCH = 2000


def kcat(cluster: Cluster, *arguments: str, text: str = "") -> str:
    """Runs kcat against the running nodes, and returns its output."""
    nodes = ",".join(node.address for node in cluster.nodes.values() if node.alive())
    command = ["kcat", "-b", nodes, *arguments]
    return subprocess.run(command, input=text, text=True, check=True, capture_output=True, timeout=LIMIT).stdout


def produce(cluster: Cluster, topic: str, first: int) -> int:
    """Appends records that begin with their offsets. Returns the end of the log."""
    lines = "".join(f"{offset} {'x' * 1000}\n" for offset in range(first, first + BATCH))
    kcat(cluster, "-P", "-t", topic, "-K", " ", "-X", "enable.idempotence=true", text=lines)
    return first + BATCH


def expect_records(cluster: Cluster, topic: str, end: int) -> None:
    """Each record comes once, in order, and at its offset."""
    options = ["-o", "beginning", "-e", "-X", "check.crcs=true", "-X", "auto.offset.reset=error"]
    found = kcat(cluster, "-C", "-t", topic, "-f", r"%o %k\n", *options).splitlines()
    expect(f"records of {topic}", (len(found), found == [f"{it} {it}" for it in range(end)]), (end, True))


def await_uploads(cluster: Cluster) -> None:
    """Waits until the bucket has all records, and the disks have deleted most of them."""

    def is_done() -> bool:
        described = cluster.ask("topic describe events")
        tiers = (described[0] if isinstance(described, list) else described)["tiers"]
        return bool(tiers) and tiers["upload_lag"] == 0 and tiers["local_bytes"] < tiers["remote_bytes"] / 2

    until("the uploads, and local retention", is_done)


def faults(cluster: Cluster, store: subprocess.Popen[bytes]) -> int:
    """Returns the number of records."""
    for _ in range(3):
        cluster.add().settings = SETTINGS
    cluster.found()
    cluster.ask("topic create local -r 3")
    cluster.ask("topic create events -r 3 -c remote.storage.enable=true -c local.retention.ms=1000 -c segment.bytes=1048576")
    end = produce(cluster, "events", 0)
    for _ in range(2):
        leader = cluster.leader("events")
        leader.kill()
        end = produce(cluster, "events", end)
        leader.start()
        cluster.heal()
    await_uploads(cluster)
    expect_records(cluster, "events", end)

    store.send_signal(signal.SIGSTOP)
    end = produce(cluster, "events", end)
    expect_records(cluster, "local", produce(cluster, "local", 0))
    leader = cluster.leader("events")
    leader.kill()
    leader.start()
    end = produce(cluster, "events", end)
    store.send_signal(signal.SIGCONT)
    await_uploads(cluster)
    expect_records(cluster, "events", end)
    return end


def restore(old: Cluster, new: Cluster, end: int) -> None:
    """The bucket alone gives the same records, and the log goes on after them."""
    node = new.add()
    command = ["objects", "restore", URL, "--data", node.data, "--output", "json"]

    def restorable() -> int:
        return next(it["records"] for it in json.loads(ottla(*command, "--dry-run")) if it["topic"] == "events")

    until("a snapshot with all uploads", lambda: restorable() == end)
    for lost in old.nodes.values():
        lost.destroy()
    expect("problems", json.loads(ottla("objects", "verify", URL, "--records", "--output", "json"))["problems"], [])
    usage = json.loads(ottla("objects", "usage", URL, "--output", "json"))
    expect("topics in the bucket", {"(metadata)", "events"}, {it["topic"] for it in usage})
    ottla(*command)
    node.options += ["-X", SETTINGS[0]]
    node.start()
    expect_records(new, "events", produce(new, "events", end))


def story(old: Cluster, new: Cluster) -> None:
    """Runs both halves against one store."""
    program("kcat", "kcat")
    weed = conda_program("weed", "seaweedfs")
    store, master = start_seaweedfs(weed)

    def has_bucket() -> bool:
        shell = [weed, "shell", f"-master={master}"]
        subprocess.run(shell, input=b"s3.bucket.create -name backups\n", capture_output=True, timeout=LIMIT, check=False)
        return subprocess.run([binary(), "objects", "usage", URL], capture_output=True, check=False).returncode == 0

    try:
        until("the bucket", has_bucket)
        restore(old, new, faults(old, store))
    finally:
        store.kill()
        store.wait()


def main() -> int:
    """Returns the exit code."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    results, old, new = Results("tiers"), Cluster("tiers-old"), Cluster("tiers-new")
    try:
        story(old, new)
        results.ok("faults and restore")
    except Missing as missing:
        results.skip("faults and restore", str(missing))
    except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
        results.fail("faults and restore", f"{error} (logs: tests/.work/run/tiers*)")
    finally:
        if panics := old.close() + new.close():
            results.check("panics", panics)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
