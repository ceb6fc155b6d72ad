#!/usr/bin/env python3
"""Lets a released program write the data directories of tests/compat/data. README.md describes them.

    tests/compat/record_data.py PROGRAM COMMIT

Needs confluent-kafka. Run it once for each commit that writes a new format.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer

PROGRAM, COMMIT = str(Path(sys.argv[1]).resolve()), sys.argv[2]
OUT = Path(__file__).resolve().parent / "data" / COMMIT
# Format 1 has one node, and neither transactions, share groups, ACLs, compaction nor backups.
IS_FORMAT_1 = COMMIT == "4598a25"

# Nothing may expire, however old the fixtures become.
SETTINGS = {
    "log.retention.ms": -1,
    "offsets.retention.minutes": 2**31 - 1,
    "offsets.topic.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    "ottla.disk.reserve.bytes": 0,
}
if not IS_FORMAT_1:
    SETTINGS |= {
        "transaction.state.log.num.partitions": 2,
        "transaction.remove.expired.transaction.cleanup.interval.ms": 2**31 - 1,
        "share.coordinator.state.topic.num.partitions": 2,
        "log.cleaner.backoff.ms": 200,
        "ottla.disk.journal.bytes": 16 << 20,
        "ottla.http.listener": "127.0.0.1:0",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
if COMMIT not in ("4598a25", "d1c4e19b"):
    # Only producers expire, so that `log-state` has the ages of the batches.
    SETTINGS |= {"producer.id.expiration.ms": 8000, "log.retention.check.interval.ms": 200}

# These fields depend on the moment of the question, not on the stored data.
VOLATILE = {"leader", "leader_epoch", "isr", "offline", "coordinator", "last_rebalance", "state", "members", "in_flight"}


def until(what, is_done):
    deadline = time.monotonic() + 180
    while not is_done():
        assert time.monotonic() < deadline, f"waited in vain: {what}"
        time.sleep(0.2)


def lasting(value):
    if isinstance(value, dict):
        return {key: lasting(inner) for key, inner in value.items() if key not in VOLATILE}
    return [lasting(inner) for inner in value] if isinstance(value, list) else value


class Cluster:
    def __init__(self, folder, nodes):
        self.folder, self.size, self.nodes, self.expected = folder, nodes, [], []
        ports = []
        for _ in range(nodes):
            with socket.create_server(("127.0.0.1", 0)) as free:
                ports.append(free.getsockname()[1])
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports)
        (folder / "server.properties").write_text("".join(f"{k}={v}\n" for k, v in SETTINGS.items()))
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(ports, 1))
        for node, port in enumerate(ports, 1):
            args = ["serve", "--config", "server.properties", "-X", f"node.id={node}", "-X", f"log.dirs=node-{node}"]
            args += ["-X", f"listeners=PLAINTEXT://127.0.0.1:{port}", "--log", "warn"]
            env = dict(os.environ)
            if nodes > 1:
                args += ["-X", f"controller.quorum.voters={voters}"]
                env["CLUSTER_ID"] = "b3R0bGEtY29tcGF0LTMAAA"
            self.nodes.append(subprocess.Popen([PROGRAM, *args], cwd=folder, env=env, stdout=subprocess.PIPE))
        for node in self.nodes:
            assert node.stdout.readline().startswith(b"ready")

    def run(self, line, stdin=b""):
        args = [PROGRAM, *line.split(), "--bootstrap", self.bootstrap, "--timeout", "60s"]
        return subprocess.run(args, input=stdin, stdout=subprocess.PIPE, cwd=self.folder, check=True).stdout

    def rows(self, line):
        return [lasting(json.loads(row)) for row in self.run(f"{line} --output jsonl").splitlines()]

    def expect(self, line):
        rows = self.rows(line)
        assert rows, line
        self.expected.append({"command": line, "rows": rows})

    def producer(self, **settings):
        return Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, **settings})

    def end(self, how):
        for node in self.nodes:
            node.send_signal(how)
        for node in self.nodes:
            assert node.wait() == (0 if how == signal.SIGTERM else -how)


def write_records(cluster):
    cluster.run("topic create orders -p 2 -c max.message.bytes=2000000 -c segment.bytes=1048576")
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        producer = cluster.producer(**{"compression.type": codec})
        for number in range(20):
            value = None if number == 7 else f"{codec} order {number} ".encode() * 20 + b"\xff"
            producer.produce("orders", value, f"key-{number}", number % 2, headers={"codec": codec, "none": None})
        assert producer.flush(60) == 0
    # Three of these fill a segment.
    for number in range(4):
        cluster.run("produce orders -p 0", f"{number}".encode() * 300_000 + b"\n")
    cluster.run("topic trim orders -p 1 --before 3 --yes")
    cluster.run("topic create deleted")
    cluster.run("topic delete deleted --yes")
    for line in ["topic describe orders", "consume orders -p 0 -o :end", "consume orders -p 1 -o :end"]:
        cluster.expect(line)


def write_groups(cluster):
    for protocol in ["classic"] if IS_FORMAT_1 else ["classic", "consumer"]:
        settings = {"group.id": protocol, "group.protocol": protocol, "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "auto.offset.reset": "earliest", **settings})
        consumer.subscribe(["orders"])
        assert len(consumer.consume(70, 120)) == 70
        consumer.commit(asynchronous=False)
        consumer.close()
        cluster.expect(f"group describe {protocol}")


def write_compacted(cluster):
    cluster.run(
        "topic create table -p 1 -c cleanup.policy=compact -c segment.ms=100"
        " -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=9000000000000"
    )
    for rows in [b"a,1\nb,1\nc,1\n", b"a,2\nb,\n", b"d,1\n"]:
        cluster.run("produce table -Z -f %k,%v\\n", rows)
        time.sleep(0.5)
    until("compaction", lambda: len(cluster.rows("consume table -o :end")) == 4)
    # Followers compact by themselves, and any of them may lead later.
    time.sleep(3)
    cluster.expect("consume table -o :end")


def write_queue(cluster):
    cluster.run("topic create tasks -p 1")
    cluster.run("config set --group workers share.auto.offset.reset=earliest")
    cluster.run("produce tasks", b"".join(b"task %d\n" % number for number in range(6)))
    settings = {"group.id": "workers", "share.acknowledgement.mode": "explicit"}
    with ShareConsumer({"bootstrap.servers": cluster.bootstrap, **settings}) as worker:
        worker.subscribe(["tasks"])
        tasks = []
        until("tasks", lambda: tasks.extend(worker.poll(1)) or tasks)
        assert len(tasks) == 6
        for task in tasks:
            worker.acknowledge(task, AcknowledgeType.RELEASE if task.offset() in (2, 4) else AcknowledgeType.ACCEPT)
        assert not any(worker.commit_sync().values())
    cluster.expect("group share describe workers")
    cluster.expect("config get --group workers --set-only")


def write_security(cluster):
    cluster.run("user create alice --password-file -", b"a throwaway password")
    cluster.run("acl create alice read,describe topic:orders group:billing-*")
    cluster.run("acl create alice delete topic:orders --deny")
    cluster.run("quota set --user alice producer_byte_rate=1000")
    for line in ["user list", "acl list", "quota list"]:
        cluster.expect(line)


def write_transactions(cluster):
    """Leaves a transaction open, and returns its producer."""
    cluster.run("topic create payments -p 1")
    producer = cluster.producer(**{"transactional.id": "billing", "transaction.timeout.ms": 60_000})
    producer.init_transactions(120)
    for value, end in [("committed", producer.commit_transaction), ("aborted", producer.abort_transaction)]:
        producer.begin_transaction()
        producer.produce("payments", value)
        producer.flush()
        end(120)
    until("the markers", lambda: cluster.rows("topic describe payments")[0]["partitions"][0]["end"] == 4)
    cluster.expect("consume payments -o :end --read-committed")
    if cluster.size == 1 and not (OUT / "backup.tar.gz").exists():
        write_backup(cluster)
    cluster.expected.pop()
    producer.begin_transaction()
    producer.produce("payments", "open")
    producer.flush()
    cluster.run("produce payments", b"after\n")
    cluster.expect("consume payments -o :end --read-uncommitted")
    # The transaction has timed out when a test opens the data. Only its abort makes `after` readable.
    rows = [row for row in cluster.expected[-1]["rows"] if row["value"] in ("committed", "after")]
    cluster.expected.append({"command": "consume payments -o :end --read-committed", "rows": rows})
    return producer


def write_burst(cluster):
    """Writes small batches so fast that the newest are only in the journal."""
    producer = cluster.producer(**{"batch.size": 16384, "linger.ms": 0})
    count = 1000
    for number in range(4 * count):
        producer.produce("burst", f"{number // 4:04}" * 250, partition=number % 4)
    assert producer.flush(120) == 0
    for partition in range(4):
        rows = [{"offset": offset, "value": f"{offset:04}" * 250} for offset in range(count)]
        cluster.expected.append({"command": f"consume burst -p {partition} -o :end", "rows": rows})


def write_backup(cluster):
    with tempfile.TemporaryDirectory() as name:
        cluster.run(f"backup create {name}/backup")
        # A restore keeps the records, but gives new offsets where the old ones have gaps.
        kept = [it for it in cluster.expected if it["command"].startswith(("consume", "acl", "quota"))]
        moved = [{**it, "rows": [{k: v for k, v in row.items() if k != "offset"} for row in it["rows"]]} for it in kept]
        shutil.copy(cluster.folder / "server.properties", name)
        pack(Path(name), moved, "backup")


def without_owner(entry):
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return entry


def pack(folder, expected, name):
    (folder / "expected.json").write_text(json.dumps(expected))
    OUT.mkdir(exist_ok=True)
    with tarfile.open(OUT / f"{name}.tar.gz", "w:gz", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name, filter=without_owner)


def record(nodes, how, name):
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder), nodes)
        try:
            write_records(cluster)
            write_groups(cluster)
            if not IS_FORMAT_1:
                write_compacted(cluster)
                write_queue(cluster)
                write_security(cluster)
                # Its transaction stays open as long as it lives.
                _producer = write_transactions(cluster)
            cluster.run("topic create burst -p 4")
            cluster.expect("topic list")
            if how == signal.SIGKILL:
                write_burst(cluster)
            cluster.end(how)
        finally:
            for node in cluster.nodes:
                node.kill()
        pack(cluster.folder, cluster.expected, name)


for size, word in [(1, "one")] if IS_FORMAT_1 else [(1, "one"), (3, "three")]:
    record(size, signal.SIGTERM, f"{word}-stopped")
    record(size, signal.SIGKILL, f"{word}-killed")
