"""Three nodes with SeaweedFS. Real clients read both kinds of topic over crashes and outages. Then all disks are lost.

The values of each partition count from 0, so a lost, repeated or moved record shows.
"""

import json
import os
import signal
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

import programs
from nodes import LIMIT, Cluster, expect, ottla, until
from run import conda_program, program
from seaweedfs import KEY, SeaweedFS
from support.broker import WORK
from topics import (
    KINDS,
    await_bucket,
    bucket_checks,
    consume,
    create,
    describe,
    expect_lines,
    hurry,
    produce,
)

URL = "s3://events/cluster"
PARTITIONS = 2
# kcat reads its input in pieces of 1 KiB.
FILLING = "x" * 256
# The offset and the number of each record, by topic and partition.
Logs = dict[tuple[str, int], list[tuple[int, int]]]


def parse(lines: Iterable[str]) -> Logs:
    logs: Logs = defaultdict(list)
    for topic, partition, offset, number, filling in map(str.split, lines):
        expect(f"the value at offset {offset} of {topic}-{partition}", filling, FILLING)
        logs[topic, int(partition)].append((int(offset), int(number)))
    return logs


def expect_counting(who: str, logs: Logs) -> None:
    for (topic, partition), log in logs.items():
        expect_lines(f"{who}, {topic}-{partition}", [number for _, number in log], list(range(len(log))))


class Writer(threading.Thread):
    """An idempotent kcat that gets 16 records a second for one partition."""

    def __init__(self, bootstrap: str, at: tuple[str, int], log: Path, cleanup: ExitStack) -> None:
        super().__init__(daemon=True)
        self.at, self.count, self.ends = at, 0, threading.Event()
        command = ["kcat", "-b", bootstrap, "-PE", "-t", at[0], "-p", str(at[1]), "-k", str(at[1]), "-X", "enable.idempotence=true"]
        with open(log, "ab") as errors:
            self.process = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stderr=errors, bufsize=0))
        cleanup.callback(self.kill)

    def run(self) -> None:
        assert self.process.stdin
        while not self.ends.wait(0.25):
            self.process.stdin.write("".join(f"{self.count + it} {FILLING}\n" for it in range(4)).encode())
            self.count += 4
        self.process.stdin.close()

    def kill(self) -> None:
        self.ends.set()
        self.process.kill()


class Story:
    """Each step goes on from the one before."""

    def __init__(self, cleanup: ExitStack, old: Cluster, new: Cluster, is_sample: bool) -> None:
        program("kcat", "kcat")
        self.cleanup, self.cluster, self.new = cleanup, old, new
        for _ in range(3):
            old.add().settings = [f"ottla.objects.url={URL}", *hurry(1000 if is_sample else 3000)]
        self.folder = WORK / "run" / old.name
        self.store = SeaweedFS(conda_program("weed", "seaweedfs"), self.folder / "store", "events")
        os.environ |= {"AWS_ACCESS_KEY_ID": KEY["accessKey"], "AWS_SECRET_ACCESS_KEY": KEY["secretKey"]}
        os.environ["AWS_ENDPOINT_URL"] = self.store.endpoint
        self.java = [] if is_sample else [*programs.java(Path(__file__).with_name("Clients.java"), self.folder, programs.FAST_START), "Clients"]
        self.topics = [*KINDS, *(f"{kind}-copy" for kind in KINDS if self.java)]
        self.writers: list[Writer] = []
        self.readers: dict[str, list[programs.Program]] = {}
        self.others: list[programs.Program] = []
        self.read: Logs = {}

    def launch(self, name: str, *command: object) -> programs.Program:
        return programs.Program(list(command), self.folder / name, self.cleanup)

    def start_readers(self, name: str) -> None:
        """They begin at offset 0, and fail at OFFSET_OUT_OF_RANGE."""
        kcat = ["kcat", "-b", self.cluster.bootstrap, "-CEqu", "-o", "0", "-f", r"%t %p %o %s\n"]
        kcat += ["-X", "check.crcs=true", "-X", "auto.offset.reset=error", "-X", "isolation.level=read_committed"]
        self.readers = {"kcat": [self.launch(f"{name}-kcat-{it}", *kcat, "-t", it) for it in self.topics]}
        if self.java:
            self.readers["Java"] = [self.launch(f"{name}-java", *self.java, "read", self.cluster.bootstrap, *self.topics)]

    def await_readers(self) -> list[Logs]:
        """Waits until each client has read all that the writers have got so far, and returns that."""
        counts = {(topic, it.at[1]): it.count for it in self.writers for topic in self.topics if topic.startswith(it.at[0])}

        def has_read(name: str) -> Logs | None:
            # Parsing all output takes CPU time from the clients.
            time.sleep(0.5)
            for client in self.readers[name] + self.others:
                client.check()
            logs = parse(line for it in self.readers[name] for line in it.lines())
            expect_counting(name, logs)
            return logs if all(len(logs[at]) >= count for at, count in counts.items()) else None

        return [until(f"{name} reads all records (see {self.folder})", lambda name=name: has_read(name)) for name in self.readers]

    def expect_local_topic(self, value: str) -> None:
        produce(self.cluster, "local", [f"key {value}"])
        expect("the last record of the local topic", consume(self.cluster, "local")[-1], f"key {value}")
        self.cluster.heal()

    def nodes_start_before_the_store(self) -> None:
        self.cluster.found()
        self.cluster.ask("topic create local")
        for topic in self.topics:
            create(self.cluster, topic, topic.removesuffix("-copy"), f"-p {PARTITIONS} -c segment.ms=3000")
        for at in [(kind, partition) for kind in KINDS for partition in range(PARTITIONS)]:
            self.writers.append(Writer(self.cluster.bootstrap, at, self.folder / "writers.log", self.cleanup))
            self.writers[-1].start()
        self.expect_local_topic("without a store")
        until("the doctor names the store", lambda: self.store.endpoint in bucket_checks(self.cluster, "failed"))
        until("the tiered topic takes records", lambda: describe(self.cluster, "tiered")["tiers"]["upload_lag"])
        expect("the ends of the diskless topic", [it["end"] for it in self.cluster.ask("topic offsets diskless")], [0] * PARTITIONS)

    def clients_read_from_the_bucket(self) -> None:
        self.cleanup.enter_context(self.store)
        for kind in KINDS:
            until(f"records in {kind}", lambda kind=kind: all(it["end"] for it in self.cluster.ask(f"topic offsets {kind}")))
            await_bucket(self.cluster, kind)
        if self.java:
            self.others.append(self.launch("streams", *self.java, "copy", self.cluster.bootstrap, *KINDS))
        self.cluster.ask("group seek billing --to 3 --topic tiered --topic diskless --yes")
        self.start_readers("following")
        self.await_readers()

    def leaders_are_killed(self) -> None:
        for topic in KINDS:
            leader = self.cluster.leader(topic)
            leader.kill()
            self.await_readers()
            leader.start()
            self.cluster.heal()

    def the_store_hangs_and_a_leader_is_killed(self) -> None:
        self.store.process.send_signal(signal.SIGSTOP)
        until("the doctor sees the outage", lambda: bucket_checks(self.cluster, "failed"))
        leader = self.cluster.leader("diskless")
        leader.kill()
        leader.start()
        self.expect_local_topic("during the outage")
        self.store.process.send_signal(signal.SIGCONT)
        self.await_readers()

    def each_client_has_each_record_once(self) -> str:
        for writer in self.writers:
            writer.ends.set()
        for writer in self.writers:
            writer.join()
            expect(f"exit code of the writer of {writer.at}", writer.process.wait(LIMIT), 0)
        results = self.await_readers()
        for client in [*self.others, *(it for all in self.readers.values() for it in all)]:
            client.kill()
        self.others = []
        for topic in self.topics:
            await_bucket(self.cluster, topic)
        # These get all records from the bucket.
        self.start_readers("late")
        self.read, *others = results + self.await_readers()
        expect("all clients agree", [it == self.read for it in others], [True] * len(others))
        expect("records", [len(self.read[it.at]) for it in self.writers], [it.count for it in self.writers])
        for client in (it for all in self.readers.values() for it in all):
            client.kill()
        return f"{sum(map(len, self.read.values()))} records, read by {' and '.join(self.readers)}"

    def wrong_keys_are_named(self) -> None:
        node = self.cluster.nodes[1]
        node.stop()
        node.prefix = ["env", "AWS_SECRET_ACCESS_KEY=not-the-secret"]
        node.start()
        until("the doctor names the cause", lambda: "SignatureDoesNotMatch" in bucket_checks(self.cluster, "failed"))
        self.expect_local_topic("with wrong keys")
        expect("a secret is shown", "not-the-secret" in node.log.read_text() + bucket_checks(self.cluster, "failed"), False)
        node.stop()
        node.prefix = []
        node.start()
        self.cluster.heal()

    def all_disks_are_lost(self) -> str:
        node = self.new.add()
        restore = ["objects", "restore", URL, "--data", node.data, "--output", "json"]
        ends = {topic: sum(it["end"] for it in self.cluster.ask(f"topic offsets {topic}")) for topic in KINDS}

        def has_snapshot() -> bool:
            rows = json.loads(ottla(*restore, "--dry-run"))
            return all(it["records"] == ends[it["topic"]] for it in rows if it["topic"] in ends)

        until("a snapshot with all uploads", has_snapshot)
        # The last records are acknowledged, but wait for their chunks.
        self.cluster.ask("config set --all-brokers ottla.objects.chunk.ms=3600000 log.local.retention.ms=3600000")
        for topic in KINDS:
            self.cluster.ask(f"topic alter {topic} --unset segment.ms")
        for writer in self.writers:
            topic, partition = writer.at
            produce(self.cluster, topic, [f"{partition} {writer.count} {FILLING}"], "-p", str(partition))
        for lost in self.cluster.nodes.values():
            lost.destroy()
        expect("problems", json.loads(ottla("objects", "verify", URL, "--records", "--output", "json"))["problems"], [])
        usage = {it["topic"] for it in json.loads(ottla("objects", "usage", URL, "--output", "json"))}
        expect("topics that the bucket lacks", set(self.topics) - usage, set())
        ottla(*restore)
        node.options += ["-X", f"ottla.objects.url={URL}"]
        node.start()
        restored = parse(self.new.run("consume", *self.topics, "--until-end", "--read-committed", "-f", r"%t %p %o %v\n").splitlines())
        expect_counting("after the restore", restored)
        for at, log in self.read.items():
            common = len(log) if at[0] in KINDS else min(len(log), len(restored[at]))
            expect_lines(f"the offsets of {at} after the restore", restored[at][:common], log[:common])
        self.new.ask(f"objects restore-groups {URL}")
        [group] = self.new.ask("group describe billing")
        expect("the offsets of a group", [it["committed"] for it in group["partitions"]], [3] * len(self.writers))
        expect("the local topic", consume(self.new, "local"), [])
        for topic in KINDS:
            end = len(restored[topic, 0])
            produce(self.new, topic, ["0 new"], "-p", "0")
            expect(f"a new record of {topic}", consume(self.new, topic, "-p", "0", "-o", str(end)), ["0 new"])
        return f"{sum(map(len, restored.values()))} of {sum(map(len, self.read.values())) + len(self.writers)} records"


STEPS = [
    Story.nodes_start_before_the_store,
    Story.clients_read_from_the_bucket,
    Story.leaders_are_killed,
    Story.the_store_hangs_and_a_leader_is_killed,
    Story.each_client_has_each_record_once,
    Story.wrong_keys_are_named,
    Story.all_disks_are_lost,
]
SAMPLE = [it for it in STEPS if it not in (Story.leaders_are_killed, Story.wrong_keys_are_named)]
