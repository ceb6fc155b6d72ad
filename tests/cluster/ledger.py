"""Producers that write down every acknowledgement, and the audit of the log against these notes.

A producer sends `NAME:0`, `NAME:1`, ... to the partitions in turn, until its stdin closes. For each acknowledgement it
prints the number, the partition, the offset, and the time on the monotonic clock in nanoseconds.
"""

import subprocess
import threading
import time
from collections import Counter, namedtuple

from nodes import LIMIT, expect, until

TOPIC = "ledger"
Ack = namedtuple("Ack", "number partition offset time")


class Producer(threading.Thread):
    def __init__(self, name, command, cluster, partitions, topic=TOPIC):
        super().__init__(name=name, daemon=True)
        self.acks = []
        self.log = cluster.nodes[1].folder.parent / f"{name}.log"
        words = [*command, cluster.bootstrap, topic, str(partitions), name]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.start()

    def run(self):
        for line in self.process.stdout:
            self.acks.append(Ack(*map(int, line.split())))

    def longest_gap(self, begin, end):
        """The longest time without an acknowledgement on one partition, in milliseconds."""
        last, longest = {}, 0
        for ack in self.acks[:]:
            if begin <= ack.time <= end:
                longest = max(longest, ack.time - last.get(ack.partition, begin))
                last[ack.partition] = ack.time
        return longest / 1e6


class Ledger:
    def __init__(self, cluster, clients):
        self.cluster, self.clients = cluster, clients
        self.producers = []
        self.partitions = 0

    def open(self, partitions, options=""):
        self.partitions = partitions
        self.cluster.ask(f"topic create {TOPIC} -p {partitions} {options}")
        self.producers = [Producer(*client, self.cluster, partitions) for client in self.clients.items()]
        self.flows()

    def flows(self):
        """Waits for more acknowledgements on each partition than can have been on their way."""
        for producer, begin in [(producer, len(producer.acks)) for producer in self.producers]:

            def has_enough():
                expect(f"exit code of {producer.name} (see {producer.log})", producer.process.poll(), None)
                # The acknowledgements of one response come within a few milliseconds.
                moments = {(ack.partition, ack.time // 10_000_000) for ack in producer.acks[begin:]}
                counts = Counter(partition for partition, _ in moments)
                return all(counts[partition] > 10 for partition in range(self.partitions))

            until(f"acknowledgements for {producer.name}", has_enough)

    def gaps(self, fault):
        """Runs `fault`. Returns how long each producer had no acknowledgement."""
        begin = time.monotonic_ns()
        fault()
        self.flows()
        return {producer.name: producer.longest_gap(begin, time.monotonic_ns()) for producer in self.producers}

    def read(self):
        lines = self.cluster.run("consume", TOPIC, "--until-end", "-f", r"%p %o %v\n").splitlines()
        return {(int(partition), int(offset)): value for partition, offset, value in map(str.split, lines)}

    def audit(self):
        """Stops the producers. The log must be exactly what was acknowledged, in the order in which it was sent."""
        for producer in self.producers:
            producer.process.stdin.close()
        for producer in self.producers:
            expect(f"exit code of {producer.name} (see {producer.log})", producer.process.wait(LIMIT), 0)
            producer.join()
        log = self.read()
        expect("the audit", problems(log, {producer.name: producer.acks for producer in self.producers})[:5], [])
        return f"{len(log)} records, none lost, none twice, in order"

    def close(self):
        for producer in self.producers:
            producer.process.kill()
            producer.process.wait()


def problems(log, acks):
    """
    >>> acks = {"a": [Ack(0, 0, 0, 0), Ack(1, 0, 1, 0)]}
    >>> problems({(0, 0): "a:0", (0, 1): "a:1"}, acks)
    []
    >>> problems({(0, 0): "a:0"}, acks)
    ['a:1 is not at offset 1 of partition 0']
    >>> problems({(0, 0): "a:0", (0, 1): "a:1", (0, 2): "a:1"}, acks)
    ['a:1 follows a:1 in partition 0']
    """
    found = []
    for name, its in acks.items():
        for number, partition, offset, _ in its:
            # A broker need not know the offset of a batch that it gets for the second time.
            is_there = log.get((partition, offset)) == f"{name}:{number}" if offset >= 0 else f"{name}:{number}" in log.values()
            if not is_there:
                found.append(f"{name}:{number} is not at offset {offset} of partition {partition}")
    last = {}
    for (partition, _), value in sorted(log.items()):
        name, number = value.split(":")
        if int(number) <= last.get((name, partition), -1):
            found.append(f"{value} follows {name}:{last[name, partition]} in partition {partition}")
        last[name, partition] = int(number)
    return found
