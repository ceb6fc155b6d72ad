"""Two clusters, and the programs that use them."""

import contextlib
import json
import re
import shlex
import subprocess
import threading
from pathlib import Path

import ledger
from nodes import LIMIT, OTHER_CLUSTER_ID, Cluster, Node, expect, ottla, until
from support.broker import ROOT, binary
from tools import Wrong

HERE = Path(__file__).resolve().parent
SETTINGS = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "broker.session.timeout.ms=6000",
    "broker.heartbeat.interval.ms=1000",
    "log.cleaner.backoff.ms=1000",
    "auto.create.topics.enable=false",
]
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
REPLICAS = ["default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor"]


def page(name):
    """The text below each heading of a page of the manual."""
    return dict(re.findall(r"^##+ ([^\n]+)\n(.*?)(?=^##|\Z)", (ROOT / "docs" / name).read_text(), re.MULTILINE | re.DOTALL))


def blocks(text, language):
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def says(text, *parts):
    for part in parts:
        if part not in text:
            raise Wrong(f"`{part}` is not in: {text[:600]}")


def produce(cluster, topic, lines, *options, code=0):
    command = [binary(), "produce", topic, "-b", cluster.bootstrap, "--timeout", f"{LIMIT}s", *options]
    done = subprocess.run(command, input="".join(f"{it}\n" for it in lines), text=True, capture_output=True, check=False)
    expect(f"exit code of a producer ({done.stderr[-300:]})", done.returncode, code)
    return done.stderr


def records(cluster, topic, isolation="--read-uncommitted"):
    """The timestamp, key and value at each partition and offset."""
    lines = cluster.run("consume", topic, "--until-end", "-f", r"%p %o %d %k %v\n", isolation).splitlines()
    return {(int(partition), int(offset)): rest for partition, offset, rest in (it.split(" ", 2) for it in lines)}


class Member(threading.Thread):
    """Runs audit.py or Audit.java."""

    def __init__(self, command, cluster, topic, group):
        super().__init__(daemon=True)
        self.read, self.committed = [], {}
        with open(cluster.nodes[1].folder.parent / f"{group}.log", "ab") as log:
            self.process = subprocess.Popen([*command, cluster.bootstrap, topic, group], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.start()

    def run(self):
        for what, partition, offset in map(bytes.split, self.process.stdout):
            if what == b"read":
                self.read.append((int(partition), int(offset)))
            else:
                self.committed[int(partition)] = int(offset)


class Sites:
    """A story gets one, and calls `found`."""

    def __init__(self, name, kind, is_sample=False):
        self.old, self.new = Cluster(f"links-{name}-old", kind), Cluster(f"links-{name}-new")
        self.is_kafka, self.is_sample = kind is not Node, is_sample
        self.cleanup = contextlib.ExitStack()

    def add(self, size=1, settings=()):
        for cluster in (self.old, self.new):
            for _ in range(size):
                sized = [f"{key}={size}" for key in REPLICAS] + [f"{key}={min(size, 2)}" for key in ("min.insync.replicas", "transaction.state.log.min.isr")]
                cluster.add().settings = [*SETTINGS, *sized, *settings]
        for node in self.old.nodes.values():
            node.cluster_id = OTHER_CLUSTER_ID

    def found(self, size=1, settings=()):
        if not self.old.nodes:
            self.add(size, settings)
        for cluster in (self.old, self.new):
            cluster.found(("broker,controller",) * len(cluster.nodes))
        return self.old, self.new

    def link(self, *options, code=0):
        return self.new.run("link", "create", "old", "--source", self.old.bootstrap, "--topics", ".*", *options, code=code)

    def command(self, *words):
        """Runs a command in the new cluster, with any exit code."""
        return subprocess.run([binary(), *words, "-b", self.new.bootstrap], capture_output=True, text=True, timeout=2 * LIMIT, check=False)

    def status(self, *options):
        return json.loads(self.command("link", "status", "old", "--output", "json", "--timeout", f"{LIMIT}s", *options).stdout)

    def reports(self, *parts):
        """Waits until the link has a problem or a warning with these words."""

        def is_there():
            status = self.status()
            return any(all(part in it for part in parts) for it in status["problems"] + status["warnings"])

        until(f"a report of {parts}", is_there)

    def expect_copied(self, topic, count):
        wanted = records(self.old, topic)
        expect(f"records of {topic} at the source", len(wanted), count)
        until(f"the link to have {topic}", lambda: any(it["topic"] == topic for it in self.status()["topics"]))
        until(f"the copy of {topic}", lambda: records(self.new, topic) == wanted)

    def promote(self, *words):
        """Repeats a promotion that is refused for now, or cancelled by a fault. Returns how often it has tried."""
        for tries in range(1, 9):
            with contextlib.suppress(Wrong):
                self.new.run("link", "promote", "old", *words)
                return tries
        return self.new.run("link", "promote", "old", *words)

    def type_in(self, block, addresses):
        """Runs the commands of a block of the manual."""
        for line in block.splitlines():
            for name, cluster in addresses.items():
                line = line.replace(name, cluster.bootstrap)
            prompt, program, *words = shlex.split(line)
            expect("the start of a command", (prompt, program), ("$", "ottla"))
            ottla(*words, "--timeout", f"{LIMIT}s")

    def own(self, program):
        self.cleanup.callback(program.process.kill)
        return program

    def writer(self, name, command, cluster, topic):
        return self.own(ledger.Producer(name, command, cluster, 3, topic))

    def close(self):
        self.cleanup.close()
        return self.old.close() + self.new.close()


def stop(programs):
    for it in programs:
        it.process.stdin.close()
    for it in programs:
        expect(f"exit code of {it.process.args[-2:]}", it.process.wait(LIMIT), 0)
        it.join()


def flows(writers):
    """Waits until each writer has new acknowledgements on all its partitions."""
    for writer, begin in [(it, len(it.acks) + 50) for it in writers]:

        def has_more(writer=writer, begin=begin):
            expect(f"exit code of {writer.name} (see {writer.log})", writer.process.poll(), None)
            return len({it.partition for it in writer.acks[begin:]}) == 3

        until(f"acknowledgements for {writer.name}", has_more)
