"""Three nodes take over three brokers under load. At each step, a node of each cluster is killed."""

import itertools
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import ledger
import run as clients
from nodes import Cluster, expect, until
from sites import (
    AUTHORIZER,
    HERE,
    Member,
    flows,
    produce,
    records,
    says,
    stop,
)
from words import count_words, expect_counts

# The first is promoted without a fault, to measure how long producers wait.
LEDGERS = ["calm", "ledger"]
# Clients are anonymous. Controllers must be super users, because they talk before they have read the ACLs.
ACLS = [
    AUTHORIZER,
    "allow.everyone.if.no.acl.found=true",
    "super.users=User:node",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.mechanism.controller.protocol=PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
    'listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="node" user_node="node";',
]


class Takeover:
    def __init__(self, sites):
        self.sites, self.victims, self.kills = sites, itertools.cycle((1, 2, 3)), 0
        self.producers = {
            "java": clients.java(HERE.parent / "cluster" / "LedgerProducer.java")[0],
            "librdkafka": clients.python(HERE.parent / "cluster" / "producer.py")[0],
        }
        self.consumers = {"java": clients.java(HERE / "Audit.java")[0], "librdkafka": clients.python(HERE / "audit.py")[0]}
        self.words, self.rows = Counter(), {}
        sites.add(3)
        for node in sites.old.nodes.values():
            node.settings += ACLS
        self.old, self.new = sites.found()

    def writers(self, cluster, side):
        started = [(topic, f"{client}-{topic}-{side}", command) for topic in LEDGERS for client, command in self.producers.items()]
        return [(topic, self.sites.writer(name, command, cluster, topic)) for topic, name, command in started]

    def members(self, cluster):
        return [self.sites.own(Member(command, cluster, "ledger", f"audit-{client}")) for client, command in self.consumers.items()]

    def feed(self, cluster):
        paths = ["/".join(random.choices("abcdefghij", k=3)) for _ in range(300)]
        produce(cluster, "paths", paths)
        self.words.update(word for path in paths for word in path.split("/"))
        rows = [(random.randrange(40), random.random()) for _ in range(300)]
        produce(cluster, "table", [f"{key} {value}" for key, value in rows], "-f", r"%k %v\n")
        self.rows.update((str(key), str(value)) for key, value in rows)

    def strike(self, writers, feeds=None):
        """Kills a node of each cluster, and starts both again when the writers have got over it."""
        number = next(self.victims)
        victims = [self.old.nodes[number], self.new.nodes[number]]
        for node in victims:
            node.kill()
        self.kills += 2
        flows(it for _, it in writers)
        if feeds:
            self.feed(feeds)
        Cluster.start(victims)
        for cluster in (self.old, self.new):
            until("all replicas", lambda cluster=cluster: all(len(it["in_sync"]) == 3 for it in cluster.partitions()))

    def run(self):
        sites, old, new = self.sites, self.old, self.new
        old.ask(f"topic create {' '.join(LEDGERS)} paths counts -p 3")
        old.ask("topic create table -p 1 -c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0")
        before, members, app = self.writers(old, "old"), self.members(old), count_words(self.sites, old)
        until("compaction", lambda: self.feed(old) or len(records(old, "table")) < self.words.total() // 3 - 300)
        until("counts", lambda: records(old, "counts", "--read-committed"))
        sites.link("--skip", "acls")
        self.strike(before, old)
        sites.status("--wait")
        says(new.run("link", "promote", "old", "calm", "--allow-everyone", code=7), "still has producers at the source")

        new.run("link", "forward", "old")
        after, successors = self.writers(new, "new"), self.members(new)
        self.strike(before + after, new)
        expect("records that a group has read in both clusters", [it.read for it in successors], [[], []])
        stop([it for _, it in before] + members)
        self.strike(after, new)
        until("the groups to move", lambda: all(it.read for it in successors))

        begin = time.monotonic_ns()
        sites.promote("calm", "--allow-everyone")
        flows(it for _, it in after)
        held = max(it.longest_gap(begin, time.monotonic_ns()) for topic, it in after if topic == "calm")

        # The application dies in the middle of its work.
        self.feed(new)
        app.kill()
        with ThreadPoolExecutor() as pool:
            promotion = pool.submit(sites.promote, "--all", "--allow-everyone", "--hold", "40s")
            until("the lockout", lambda: promotion.done() or any("ledger" in str(it) for it in old.ask("acl list")))
            self.strike(after)
            promotion.result()
        count_words(self.sites, new)
        self.strike(after, new)
        stop([it for _, it in after])
        total = self.audit(before + after, members, successors)
        expect("problems", sites.status()["problems"], [])
        return f"{total} records and {self.words.total()} counts are there once, after {self.kills} kills; a promotion held producers for {held:.0f} ms"

    def audit(self, writers, members, successors):
        logs = {}
        for topic in LEDGERS:
            found = records(self.new, topic)
            expect(f"records of {topic} that only the source has", records(self.old, topic).items() - found.items(), set())
            logs[topic] = {at: rest.split(" ")[-1] for at, rest in found.items()}
            acks = {it.name: it.acks for own, it in writers if own == topic}
            expect(f"the audit of {topic}", ledger.problems(logs[topic], acks)[:5], [])
            expect(f"records of {topic}", len(found), sum(map(len, acks.values())))
        for first, second in zip(members, successors, strict=True):
            until("a group to have read all", lambda first=first, second=second: logs["ledger"].keys() <= {*first.read, *second.read})
            expect("committed records that were read again", [at for at in second.read if at[1] < first.committed[at[0]]][:5], [])

        expect_counts(self.new, self.words)
        expect("the compacted topic", dict(it.split(" ")[1:] for _, it in sorted(records(self.new, "table").items())), self.rows)
        return sum(map(len, logs.values()))


def takeover(sites):
    return Takeover(sites).run()
