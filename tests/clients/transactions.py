#!/usr/bin/env python3
"""Runs transactions of other clients on three nodes. README.md describes the tests.

  transactions.py [PATTERN]      only the tests whose names match
"""

import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "cluster"), str(HERE.parent / "tools")]
import run as clients  # noqa: E402
from nodes import LIMIT, Cluster, expect, until  # noqa: E402
from support import wire  # noqa: E402
from support.broker import Results  # noqa: E402
from tools import Wrong, tool, want  # noqa: E402

TRANSACTIONAL = 0x10
VERIFICATION = "transaction.partition.verification.enable"


class Story:
    """One client with its own topic, group and transactional id. All three have the same name."""

    def __init__(self, cluster, client, name, cleanup):
        self.cluster, self.client, self.name, self.cleanup = cluster, client, name, cleanup
        self.node = cluster.nodes[1]
        self.arguments = ["--bootstrap", self.node.address, "--topic", name, "--group"]
        cluster.run("topic", "create", name, "--partitions", 3)
        cluster.heal()

    def producer(self):
        """Starts a producer. Returns a function that runs commands in it."""
        command, more = self.client
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = subprocess.Popen([*command, "transact", *self.arguments, self.name], env=os.environ | more, text=True, **pipes)
        watchdog = threading.Timer(LIMIT, process.kill)
        watchdog.start()
        self.cleanup.callback(watchdog.cancel)
        self.cleanup.callback(process.kill)

        def run(commands):
            for line in commands.split("; "):
                print(line, file=process.stdin, flush=True)
                said = ""
                while (answer := process.stdout.readline()) != "OK\n":
                    if not answer:
                        raise Wrong(f"{line}: {said}")
                    said += answer

        return run

    def offset(self):
        """The committed offset of the group."""
        _, address = wire.Connection(self.node.address).find_coordinator(self.name)
        return wire.Connection(address).offset_fetch(self.name, {self.name: 1})[self.name, 0]

    def read(self, *wanted):
        """Checks the keys in each partition. The last record of each must be a committed one."""
        log = self.node.folder / f"{self.name}.log"
        member = clients.Member(self.client, ["consume", *self.arguments, f"{self.name}-reader"], log)
        self.cleanup.callback(member.process.kill)
        until("the last records", lambda: {keys[-1] for keys in wanted} <= {record[3] for record in member.seen[:]})
        found = tuple("".join(record[3] for record in member.seen if record[1] == at) for at in range(3))
        expect("the committed records", found, wanted)

    def commit_abort_fence(self):
        first = self.producer()
        # franz-go commits offsets only in a session of its own.
        has_offsets = not self.name.startswith("go")
        commands = "begin; send 0 a; send 1 b; send 2 c; offset 1; commit; begin; send 0 X; send 1 X; offset 2; abort; begin; send 0 d; offset 3"
        first(commands if has_offsets else re.sub(r"; offset \d", "", commands))
        if has_offsets:
            expect("the committed offset", self.offset(), 1)
        first("commit")
        until("the offset of the transaction", lambda: not has_offsets or self.offset() == 3)
        first("begin; send 0 Z; send 2 Z")
        self.producer()("begin; send 0 e; send 1 f; send 2 g; commit")
        until("the markers", lambda: self.cluster.ask(f"txn describe {self.name}")["state"] == "CompleteCommit")
        try:
            first("commit")
        except Wrong as error:
            if not re.search("fenced|old epoch", str(error), re.IGNORECASE):
                raise
        else:
            raise Wrong("a fenced producer has committed")
        self.read("ade", "bf", "cg")

    def operator(self):
        """One transaction hangs in partition 1, and one is only open."""
        ask = self.cluster.ask
        self.producer()("begin; send 0 a; commit; begin; send 0 X; send 1 X")
        leader = wire.Connection(self.cluster.nodes[self.cluster.partitions(self.name)[1]["leader"]].address)
        stray = wire.batch([b"H"], 999_999, 0, 0, keys=[b"H"], attributes=TRANSACTIONAL)

        def is_accepted():
            leader.produce(self.name, {1: stray}, transactional_id="nobody")
            return leader.produced()[1][1][0] == 0

        expect("a batch outside a transaction is accepted", is_accepted(), False)
        self.cluster.run("config", "set", "--all-brokers", f"{VERIFICATION}=false")
        until("a batch without verification", is_accepted)
        self.cluster.run("config", "unset", "--all-brokers", VERIFICATION)
        expect("open transactions", len(ask(f"txn producers {self.name} --open")), 3)
        expect("ongoing", [row["id"] for row in ask("txn list --state Ongoing")], [self.name])
        for command in ("hanging", "abort --hanging --yes"):
            found = [(row["partition"], row["producer"]) for row in ask(f"txn {command} --older-than 0s")]
            expect(command, found, [(1, 999_999)])
        expect("aborted", [row["partition"] for row in ask(f"txn abort {self.name} --yes")], [0, 1])
        expect("open transactions", ask("txn producers --open"), [])
        self.producer()("begin; send 0 b; send 1 c; send 2 d; commit")
        self.read("ab", "c", "d")

    def kafka_tools(self):
        clients.java()
        at = ("--bootstrap-server", self.node.address)
        self.producer()("begin; send 2 a")
        want(tool("TransactionsCommand", *at, "describe", "--transactional-id", self.name, limit=300), rf"Ongoing.*{self.name}-2")
        records = sum(it["end"] for it in self.cluster.ask("topic describe __transaction_state")[0]["partitions"])
        log = ("--topic", "__transaction_state", "--from-beginning", "--max-messages", records)
        formatter = ("--formatter", "org.apache.kafka.tools.consumer.TransactionLogMessageFormatter")
        want(tool("consumer.ConsoleConsumer", *at, *log, *formatter, limit=300), r'"transactionStatus":"Ongoing","transactionPartitions":\[\{"topic"')

    def coordinator_killed(self):
        producer = self.producer()
        producer("begin; send 0 a; send 1 b; send 2 c")
        coordinator = self.cluster.nodes[self.cluster.ask(f"txn describe {self.name}")["coordinator"]]
        coordinator.kill()
        producer("commit; begin; send 0 X; send 1 X; abort; begin; send 0 d; send 1 e; send 2 f; commit")
        self.cluster.start([coordinator])
        self.read("ad", "be", "cf")


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results, cluster = Results("transactions"), Cluster("transactions")
    os.environ |= {"OTTLA_OFFSETS_TOPIC_NUM_PARTITIONS": "3", "OTTLA_TRANSACTION_STATE_LOG_NUM_PARTITIONS": "3"}
    stories = [(client, Story.commit_abort_fence) for client in ("python", "node", "go", "java")]
    stories += [("python", Story.operator), ("java", Story.coordinator_killed), ("python", Story.kafka_tools)]
    try:
        cluster.found()
        for client, story in stories:
            name = f"{client}-{story.__name__.replace('_', '-')}"
            if not re.search("|".join(sys.argv[1:]), name):
                continue
            try:
                with ExitStack() as cleanup:
                    story(Story(cluster, clients.CLIENTS[client](), name, cleanup))
                results.ok(name)
            except clients.Missing as missing:
                results.skip(name, str(missing))
            except (Wrong, OSError, subprocess.SubprocessError, wire.Refused) as error:
                results.fail(name, str(error)[:2000])
    finally:
        results.check("no panic in the logs", cluster.close())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
