"""What the stories share: the two kinds of topic, and ways to look at them."""

import json
import subprocess
from typing import Any

from nodes import LIMIT, Cluster, expect, until
from support.broker import binary

KINDS = {"tiered": "remote.storage.enable=true", "diskless": "diskless.enable=true"}


def hurry(ms: int) -> list[str]:
    """The settings of a node that uploads records after `ms`, and deletes them from its disk."""
    times = {
        "ottla.objects.chunk.ms": ms,
        "ottla.objects.snapshot.interval.ms": ms,
        "ottla.objects.snapshot.retention.ms": 5 * ms,
        "ottla.objects.sweep.interval.ms": 3 * ms,
        "log.local.retention.ms": ms,
        "log.retention.check.interval.ms": ms,
        "log.cleaner.backoff.ms": ms,
        "ottla.objects.request.timeout.ms": 3000,
        # On a busy machine, the markers of a transaction take longer than the default.
        "add.partitions.to.txn.retry.backoff.max.ms": 10_000,
    }
    internal = [f"{it}.num.partitions=1" for it in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")]
    return [*(f"{key}={value}" for key, value in times.items()), *internal, "ottla.disk.reserve.bytes=0"]


def create(cluster: Cluster, topic: str, kind: str, options: str = "") -> None:
    cluster.ask(f"topic create {topic} -c {KINDS[kind]} {options}")


def describe(cluster: Cluster, topic: str) -> Any:
    return cluster.ask(f"topic describe {topic}")[0]


def local_starts(cluster: Cluster, topic: str) -> list[int]:
    """The first offset that the leader of each partition has on its disk."""
    command = ["kafka-get-offsets.sh", "--bootstrap-server", cluster.bootstrap, "--topic", topic, "--time", "earliest-local"]
    lines = subprocess.run(command, executable=binary(), capture_output=True, text=True, check=False).stdout
    return [int(line.rsplit(":", 1)[1]) for line in lines.splitlines()]


def await_bucket(cluster: Cluster, topic: str) -> None:
    """Waits until only the bucket has the records that the topic has at this moment."""
    ends = [it["end"] for it in cluster.ask(f"topic offsets {topic}")]

    def have_left() -> bool:
        starts = local_starts(cluster, topic)
        return len(starts) == len(ends) and all(start >= end for start, end in zip(starts, ends))

    until(f"the records of {topic} leave the disks", have_left)


def produce(cluster: Cluster, topic: str, lines: list[str], *options: str) -> None:
    """Each line has a key, a blank and a value."""
    command = [str(binary()), "produce", topic, "-f", r"%k %v\n", "-b", cluster.bootstrap, "--timeout", f"{LIMIT}s", *options]
    done = subprocess.run(command, input="".join(f"{it}\n" for it in lines), text=True, capture_output=True, check=False)
    expect(f"exit code of producing to {topic} ({done.stderr})", done.returncode, 0)


def consume(cluster: Cluster, topic: str, *options: str) -> list[str]:
    return str(cluster.run("consume", topic, "--until-end", "--read-committed", "-f", r"%k %v\n", *options)).splitlines()


def expect_lines(what: str, found: list[Any], wanted: list[Any]) -> None:
    first = next(((at, str(a)[:60], str(b)[:60]) for at, (a, b) in enumerate(zip(found, wanted)) if a != b), None)
    expect(f"{what}: the count and the first difference", (len(found), first), (len(wanted), None))


def bucket_checks(cluster: Cluster, status: str) -> str:
    """What `ottla doctor cluster` says about the bucket with this status. Other checks depend on the machine."""
    command = [str(binary()), "doctor", "cluster", "-b", cluster.bootstrap, "--timeout", f"{LIMIT}s", "--output", "json"]
    checks = json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout or "[]")
    return "\n".join(it["what"] for it in checks if (it["check"], it["status"]) == ("bucket", status))
