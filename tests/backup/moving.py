#!/usr/bin/env python3
"""Follows each recipe of docs/moving-from-kafka.md, with the commands and settings of that page.

  moving.py [--sample] [RECIPE...]      with --sample: without Java, so Ottla stands in for Kafka, and nothing is mirrored
"""

import argparse
import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("clients", "cluster", "tools")]
import run as clients
from nodes import (
    LIMIT,
    OTHER_CLUSTER_ID,
    Cluster,
    KafkaNode,
    Node,
    expect,
    ottla,
    until,
)
from support import jvm
from support.broker import ROOT, WORK, Results, binary
from tools import Wrong

FOLDER = WORK / "run" / "moving"
# The text below each heading.
PAGE = dict(re.findall(r"^##+ ([^\n]+)\n(.*?)(?=^##|\Z)", (ROOT / "docs" / "moving-from-kafka.md").read_text(), re.MULTILINE | re.DOTALL))
SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
]
OF_ONE_NODE = ["offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"]


def blocks(heading, language):
    return re.findall(rf"^```{language}\n(.*?)^```", PAGE[heading], re.MULTILINE | re.DOTALL)


def produce(cluster, *options):
    command = [binary(), "produce", "orders", "-f", r"%k %v\n", "-b", cluster.bootstrap, "--timeout", f"{LIMIT}s", *options]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, text=True)


def values(cluster, *options):
    return cluster.run("consume", "orders", "--until-end", "-f", r"%v\n", *options).split()


def content(cluster):
    """The committed records of each partition, in their order."""
    lines = cluster.run("consume", "orders", "--until-end", "--read-committed", "-f", r"%p %d %k %v\n").splitlines()
    return sorted(lines, key=lambda line: line.split()[0])


class Move:
    """An application that writes orders in transactions, and bills them. It must bill each committed order once."""

    def __init__(self, old, new):
        self.old, self.new = old, new
        self.orders, self.billed = [], []

    def found(self):
        self.old.add().settings = SETTINGS + OF_ONE_NODE
        self.old.nodes[1].cluster_id = OTHER_CLUSTER_ID
        for _ in range(3):
            self.new.add().settings = SETTINGS
        self.old.found(("broker,controller",))
        self.new.found()
        self.old.ask("topic create orders -p 2 -c retention.ms=30d")
        for right in ("read topic:orders", "write topic:orders", "read group:billing"):
            self.old.ask(f"acl create alice {right}")
        self.old.ask("quota set --user alice producer_byte_rate=1000000")

    def with_addresses(self, text):
        return text.replace("kafka:9092", self.old.bootstrap).replace("ottla:9092", self.new.bootstrap)

    def type_in(self, block):
        for line in self.with_addresses(block).splitlines():
            prompt, program, *words = shlex.split(line)
            expect("the start of a command", (prompt, program), ("$", "ottla"))
            output = ottla(*words)
        return output

    def order(self, cluster, count):
        """Aborts a transaction, and commits one."""
        aborted = f"aborted-{len(self.orders)}"
        with produce(cluster, "--txn", "shop") as producer:
            producer.stdin.write(f"0 {aborted}\n")
            producer.stdin.flush()
            until("the record to abort", lambda: aborted in values(cluster, "--read-uncommitted"))
            producer.terminate()
            producer.wait(LIMIT)
        orders = [f"order-{len(self.orders) + number}" for number in range(count)]
        with produce(cluster, "--txn", "shop") as producer:
            producer.communicate("".join(f"{order} {order}\n" for order in orders), LIMIT)
        expect("exit code of the producer", producer.returncode, 0)
        until("the markers", lambda: set(orders) <= set(values(cluster, "--read-committed")))
        self.orders += orders

    def bill(self, cluster, leaving=0):
        count = len(self.orders) - len(self.billed) - leaving
        self.billed += cluster.run("consume", "orders", "-g", "billing", "--from-beginning", "--read-committed", "-n", count).split()

    def expect_same(self, line):
        until(f"the same result of `{line}`", lambda: self.new.ask(line) == self.old.ask(line))

    def expect_copied(self):
        found = content(self.new)
        expect("records", (len(found), found == content(self.old)), (len(self.orders), True))
        expect("retention", *[it.run("config", "get", "--topic", "orders", "retention.ms").split() for it in (self.new, self.old)])

    def finish(self):
        """The application goes on in the new cluster."""
        self.expect_same("acl list")
        self.expect_same("quota describe")
        self.order(self.new, 20)
        self.bill(self.new)
        wrong = sorted(set(self.orders) ^ set(self.billed))
        expect("bills, and those that are wrong or missing", (len(self.billed), wrong[:5]), (len(self.orders), []))
        self.new.heal()
        expect("the group is described", "billing" in self.type_in(*blocks("4. Check the result", "console")), True)
        return f"{len(self.orders)} orders were billed once"

    def link(self):
        _, copy, forward, check, promote = blocks("With a link", "console")
        self.order(self.old, 100)
        self.bill(self.old, leaving=30)
        self.type_in(copy)
        self.order(self.old, 200)
        self.bill(self.old, leaving=10)
        self.expect_same("acl list")
        self.type_in(forward)
        self.bill(self.new, leaving=5)
        self.type_in(check)
        self.type_in(promote)
        self.expect_copied()
        expect("offsets", *[it.run("consume", "orders", "--until-end", "--read-uncommitted", "-p", 0, "-f", r"%o %v\n") for it in (self.new, self.old)])
        if self.old.ask("acl list") != self.new.ask("acl list"):
            # Only the source has the fences.
            for principal in {it["principal"] for it in self.old.ask("acl list") if it not in self.new.ask("acl list")}:
                self.old.run("acl", "delete", principal, "--yes")

    def backup(self):
        first, last = blocks("With a pause", "console")
        self.order(self.old, 100)
        self.bill(self.old, leaving=30)
        self.type_in(first)
        # The rehearsal.
        self.type_in(last.splitlines()[-1])
        self.order(self.old, 200)
        self.bill(self.old, leaving=10)
        self.old.ask("quota set --user alice producer_byte_rate=2000000")
        self.old.ask("acl create bob describe topic:orders")
        self.type_in(last)
        self.expect_copied()

    def fresh(self):
        self.order(self.old, 100)
        self.type_in(*blocks("Without the old records", "console"))
        expect("topics", self.new.ask("topic list"), [])
        self.new.ask("topic create orders -p 2")
        self.bill(self.old)

    def mirror(self):
        jars = clients.mirror_maker_jars()
        self.order(self.old, 100)
        self.bill(self.old, leaving=30)
        self.type_in(*blocks("Without the old records", "console"))
        # The last line only shortens the start.
        settings = self.with_addresses(*blocks("With MirrorMaker 2", "properties")) + "plugin.discovery = service_load\n"
        Path("mirror.properties").write_text(settings)
        java = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={jvm.PEERS / 'log4j2.xml'}"]
        java += ["-cp", f"{jars}/*", "org.apache.kafka.connect.mirror.MirrorMaker", "mirror.properties"]
        with open("mirror.log", "w") as log, subprocess.Popen(java, stdout=log, stderr=log) as mirror, contextlib.ExitStack() as cleanup:
            cleanup.callback(mirror.kill)
            until("the topic", lambda: "orders" in [it["topic"] for it in self.new.ask("topic list")])
            self.order(self.old, 200)
            self.bill(self.old)
            until("the mirror to catch up", lambda: set(self.orders) <= set(values(self.new)))
            until("the group", lambda: "billing" in [it["group"] for it in self.new.ask("group list")])
            until("its lag to end", lambda: self.new.ask("group describe billing")[0]["lag"] == 0)
        self.expect_copied()
        expect("the doctor finds too few copies", "one disk alone" in self.new.run("doctor", "cluster"), False)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("recipes", nargs="*", help="link, backup, fresh, mirror")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ["OTTLA_BIN"] = str(binary())
    results = Results("moving-sample" if options.sample else "moving")
    for name in options.recipes or ["link", "backup", "fresh", "mirror"][: 3 if options.sample else 4]:
        shutil.rmtree(FOLDER / name, ignore_errors=True)
        (FOLDER / name).mkdir(parents=True)
        os.chdir(FOLDER / name)
        move = Move(Cluster(f"moving-{name}-old", Node if options.sample else KafkaNode), Cluster(f"moving-{name}-new"))
        try:
            if not options.sample:
                clients.java()
            move.found()
            getattr(move, name)()
            results.ok(name, move.finish())
        except clients.Missing as missing:
            results.skip(name, str(missing))
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            results.fail(name, f"{error} (logs: tests/.work/run/moving*)")
        finally:
            if panics := move.old.close() + move.new.close():
                results.check(name, panics)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
