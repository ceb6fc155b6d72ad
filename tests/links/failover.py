"""Follows docs/operating/disaster-recovery.md: a site is lost under load, and comes back."""

import time

import ledger
import run as clients
from nodes import Cluster, expect, until
from sites import HERE, Member, blocks, flows, page, produce, records, says, stop

PAGE = page("operating/disaster-recovery.md")
GAP = 1_000_000_000


def failover(sites):
    (writes, _), (reads, _) = clients.python(HERE.parent / "cluster" / "producer.py"), clients.python(HERE / "audit.py")
    old, new = sites.found(3)
    addresses = {"primary:9092": old, "standby:9092": new}
    old.ask("topic create orders -p 3")
    sites.type_in(*blocks(PAGE["Set up a standby"], "console"), addresses)
    writer, member = sites.writer("before", writes, old, "orders"), sites.own(Member(reads, old, "orders", "billing"))
    flows([writer])
    until("offsets of the group", lambda: any(it["committed"] for group in new.ask("group describe") for it in group["partitions"]))
    says(new.run("link", "failover", "primary", "--all", "--yes", code=7), "the source responds")
    behind_ms, lost_at = new.ask("link status primary")["behind_ms"], time.monotonic_ns()
    for node in old.nodes.values():
        node.kill()
    for it in (writer, member):
        it.process.kill()
        it.join()
    until("the link to notice", lambda: new.ask("link list")[0]["problems"])
    sites.type_in(*blocks(PAGE["Fail over"], "console"), addresses)

    later, successor = sites.writer("after", writes, new, "orders"), sites.own(Member(reads, new, "orders", "billing"))
    flows([later])
    stop([later])
    kept = records(new, "orders")
    log = {at: rest.split(" ")[-1] for at, rest in kept.items()}
    lost = [it for it in writer.acks if (it.partition, it.offset) not in log]
    expect("lost records from before the lag", [it for it in lost if it.time < lost_at - (behind_ms + 1) * 1_000_000 - 1_000_000_000], [])
    expect("the audit", ledger.problems(log, {"before": [it for it in writer.acks if it not in lost], "after": later.acks})[:5], [])
    expect("new records follow the gap", min(it.offset for it in later.acks) > GAP, True)
    until("the group to have read all", lambda: log.keys() <= {*member.read, *successor.read})
    repeated = len(set(member.read) & set(successor.read))
    stop([successor])

    Cluster.start(old.nodes.values())
    until("the fence", lambda: "ottla.sealed.by" in old.run("config", "get", "--topic", "orders"))
    says(produce(old, "orders", ["late"], code=1), "has taken this topic over")
    copied = {at: rest for at, rest in kept.items() if at[1] < GAP}
    tail = records(old, "orders").items() - copied.items()
    expect("copied records that the source lacks", copied.items() - records(old, "orders").items(), set())
    until("the count of lost records", lambda: new.ask("link status primary")["topics"][0]["lag"] == len(tail))
    until("the old member's session to end", lambda: not old.ask("group describe billing")[0]["members"])
    sites.type_in(*blocks(PAGE["Fail back"], "console"), addresses)
    expect("the records after the way back", records(old, "orders") == kept, True)
    produce(old, "orders", ["again"])
    expect("the next record of the group", old.run("consume", "orders", "-g", "billing", "-n", 1).split(), ["again"])
    return f"{len(lost)} of {len(writer.acks)} acknowledged records were lost, {behind_ms} ms behind; the group has repeated {repeated}"
