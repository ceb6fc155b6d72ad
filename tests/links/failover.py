"""Follows docs/operating/disaster-recovery.md: a site is lost under load, and comes back. That happens three times."""

import json
import subprocess
import threading
import time
from collections import Counter

import ledger
import run as clients
from nodes import Cluster, expect, until
from sites import HERE, Member, blocks, flows, page, produce, records, says, stop

PAGE = page("operating/disaster-recovery.md")
GAP = 1_000_000_000
BOOKS = ("debits", "credits", "totals")
# The lag can grow between a look at it and the loss of the site.
SLACK_NS = 2_000_000_000


class Bank(threading.Thread):
    """Runs bank.py, and keeps the time of each commit."""

    def __init__(self, command, cluster, name):
        super().__init__(daemon=True)
        self.commits = {}
        with open(cluster.nodes[1].folder.parent / f"bank-{name}.log", "ab") as log:
            self.process = subprocess.Popen([*command, cluster.bootstrap, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.start()

    def run(self):
        for value, at in map(str.split, self.process.stdout):
            self.commits[value] = int(at)


def values(cluster, topic):
    return Counter(rest.split(" ")[-1] for rest in records(cluster, topic, "--read-committed").values())


class Drills:
    def __init__(self, sites):
        self.sites = sites
        self.writes, self.reads, self.banks = (clients.python(it)[0] for it in (HERE.parent / "cluster" / "producer.py", HERE / "audit.py", HERE / "bank.py"))
        self.primary, self.standby = sites.found(3)
        self.read, self.lost, self.behind_ms = set(), [], []
        self.primary.ask("topic create orders -p 3")
        self.primary.ask(f"topic create {' '.join(BOOKS)} -p 2")
        self.follow("Set up a standby")

    def follow(self, heading):
        self.sites.type_in(blocks(PAGE[heading], "console")[0], {"primary:9092": self.primary, "standby:9092": self.standby})

    def start(self, cluster, name):
        own = self.sites.own
        crew = self.sites.writer(name, self.writes, cluster, "orders"), own(Member(self.reads, cluster, "orders", "billing")), own(Bank(self.banks, cluster, name))
        flows(crew[:1])
        until("the programs to work", lambda: crew[1].committed and any(it.startswith(f"{name}-") for it in values(cluster, "totals")))
        return crew

    def fail_over(self, name):
        """Returns what the primary has acknowledged, and the standby lacks."""
        writer, member, bank = self.start(self.primary, name)
        self.standby.run("link", "status", "primary", "--wait")
        until("the groups to be held", lambda: self.standby.ask("link list")[0]["held_groups"] == 2)
        says(self.standby.run("link", "failover", "primary", "--all", "--yes", code=7), "the source responds")
        behind_ms, lost_at = self.standby.ask("link status primary")["behind_ms"], time.monotonic_ns()
        for node in self.primary.nodes.values():
            node.kill()
        for it in writer, member, bank:
            it.process.kill()
            it.join()
        self.read |= set(member.read)
        until("the link to notice", lambda: all(it["behind_ms"] is None or it["behind_ms"] > 5000 for it in self.standby.ask("link list")[0]["topics"]))
        self.follow("Fail over")

        log = {at: rest.split(" ")[-1] for at, rest in records(self.standby, "orders").items()}
        debits, credits, totals = (values(self.standby, it) for it in BOOKS)
        expect("half transactions", (debits - credits) + (credits - debits), Counter())
        expect("results without their cause", totals - debits, Counter())
        lost = {f"{name}:{it.number}": it.time for it in writer.acks if (it.partition, it.offset) not in log}
        lost |= {value: at for value, at in bank.commits.items() if value not in debits}
        expect("lost records from before the lag", [it for it, at in lost.items() if at < lost_at - behind_ms * 1_000_000 - SLACK_NS], [])
        own = {at: value for at, value in log.items() if value.startswith(name)}
        expect("the audit", ledger.problems(own, {name: [it for it in writer.acks if f"{name}:{it.number}" not in lost]})[:5], [])
        self.lost.append(len(lost))
        self.behind_ms.append(behind_ms)
        return lost

    def fail_back(self, name, lost):
        crew = writer, member, bank = self.start(self.standby, name)
        expect("new records follow the gap", min(it.offset for it in writer.acks) > GAP, True)
        Cluster.start(self.primary.nodes.values())
        until("the lockout", lambda: "ottla.sealed.by" in self.primary.run("config", "get", "--topic", "orders"))
        says(produce(self.primary, "orders", ["late"], code=1), "has taken this topic over")
        file = self.standby.nodes[1].folder.parent / f"{name}.jsonl"
        file.unlink(missing_ok=True)
        says(self.standby.run("link", "reverse", "primary", "--save", file, "--yes", code=7), "the primary has caught up")
        saved = {json.loads(it)["value"] for it in file.read_text().splitlines()} if file.exists() else set()
        expect("lost records that are not saved", lost.keys() - saved, set())
        flows([writer])
        stop(crew[:1])
        until("the group to have read all", lambda: records(self.standby, "orders").keys() <= self.read | set(member.read))
        stop([bank, member])
        self.read |= set(member.read)
        kept = {it: records(self.standby, it, "--read-committed") for it in ("orders", *BOOKS)}
        expect("saved records that the standby has", saved & values(self.standby, "orders").keys(), set())
        self.follow("Fail back")
        for topic, wanted in kept.items():
            expect(f"{topic} after the way back", records(self.primary, topic, "--read-committed") == wanted, True)
        expect("links of the primary", self.primary.ask("link list"), [])
        expect("fences", self.standby.ask("link status primary")["fences"], [])
        says(self.standby.run("link", "check", "primary", "--all-records"), "a switch would work")

    def balance(self):
        bank = self.sites.own(Bank(self.banks, self.primary, "last"))
        until("the books to catch up", lambda: any(it.startswith("last-") for it in values(self.primary, "totals")))

        def is_exact():
            debits, totals = ({it: count for it, count in values(self.primary, topic).items() if not it.startswith("last-")} for topic in ("debits", "totals"))
            expect("transfers that are counted twice", [it for it, count in totals.items() if count > 1], [])
            return debits == totals

        until("each transfer to be counted", is_exact)
        stop([bank])
        produce(self.primary, "orders", ["again"])
        expect("the next record of the group", self.primary.run("consume", "orders", "-g", "billing", "-n", 1).split(), ["again"])


def failover(sites):
    drills = Drills(sites)
    for number in range(1 if sites.is_sample else 3):
        drills.fail_back(f"back{number}", drills.fail_over(f"forth{number}"))
    drills.balance()
    return f"lost {drills.lost} acknowledged records and transfers, with {drills.behind_ms} ms of lag"
