"""What happens to a cluster while producers write to it. A story can return lines with figures."""

import json
import math
import time
from collections import defaultdict

from ledger import TOPIC
from network import Network
from nodes import CLUSTER_ID, LIMIT, expect, ottla, until
from support.broker import Broker, binary
from tools import want


def failover(cluster, ledger, options):
    """The leader is killed again and again. Every second time it is the active controller, too."""
    cluster.found()
    ledger.open(1, "-r 3 -c min.insync.replicas=2")
    gaps = defaultdict(list)
    for kill in range(options.kills):
        cluster.heal()
        controller = cluster.active_controller()
        order = sorted(cluster.nodes, key=lambda node: node == controller.id, reverse=kill % 2 == 1)
        cluster.ask(f"cluster partitions move {TOPIC} --to {','.join(map(str, order))} --yes")
        cluster.ask("cluster partitions elect")
        time.sleep(options.rest)
        ledger.flows()
        leader = cluster.leader(TOPIC)
        case = "leader and active controller" if leader is controller else "leader"
        for client, gap in ledger.gaps(leader.kill).items():
            gaps[f"{case} killed, {client}"].append(gap)
        leader.start()
    return figures(gaps)


def figures(gaps):
    lines = []
    for case, times in sorted(gaps.items()):
        p50, p99 = (sorted(times)[math.ceil(len(times) * share) - 1] for share in (0.5, 0.99))
        lines.append(f"{case}: no acknowledgement for p50 {p50:.0f} ms, p99 {p99:.0f} ms ({len(times)} times)")
    return lines


def restart(cluster, ledger, _):
    """A rolling restart, one node drained first. Then all nodes are killed at once."""
    nodes = [cluster.add() for _ in range(3)]
    voters = ",".join(f"{node.id}@{node.address}" for node in nodes)
    for node in nodes:
        ottla("format", "--data", node.data, "--cluster-id", CLUSTER_ID, "--node-id", node.id, "--voters", voters)
        node.options = ["--data", node.data]
    cluster.start(nodes)
    ledger.open(3)
    expect_safe(cluster, TOPIC)
    expect("partitions led by a drained node", cluster.ask("cluster drain 1")["leads"], 0)
    until("node 1 is shown as drained", lambda: cluster.ask("cluster nodes")[0]["state"] == "drained")
    gaps = defaultdict(list)
    for node in nodes:
        cluster.heal()
        expect("nodes that may be restarted", cluster.ask("cluster health")["may_restart"], [1, 2, 3])
        for client, gap in ledger.gaps(node.stop).items():
            gaps[f"node stopped, {client}"].append(gap)
        until("health forbids a second restart", lambda: not cluster.ask("cluster health")["may_restart"])
        cluster.run("cluster", "health", "--wait", "1ms", code=1)
        node.start()
    expect("partitions led after undrain", cluster.ask("cluster undrain 1")["leads"], 1)
    for node in nodes:
        node.kill()
    cluster.start(nodes)
    return figures(gaps)


def upgrade(cluster, ledger, options):
    """Each node changes from an older program to this one, and the first goes back once. Then the features are raised."""
    first, second, third = nodes = [cluster.add() for _ in range(3)]
    old, new = options.upgrade_from, binary()
    for node in nodes:
        node.program = old
    cluster.found()
    ledger.open(3)
    commit(cluster)
    before = cluster.ask("cluster info")["features"]
    gaps = defaultdict(list)
    probe = Broker(f"{cluster.name}/probe").start()
    newest = json.loads(ottla("cluster", "info", "--output", "json", "--bootstrap", probe.address))["features"]
    probe.stop()
    for node, program in ((first, new), (second, new), (first, old), (third, new), (first, new)):
        cluster.heal()
        if newest != before:
            want(cluster.run("cluster", "upgrade", "--yes", code=7), "not all nodes run this version")
        for client, gap in ledger.gaps(node.stop).items():
            gaps[f"node stopped, {client}"].append(gap)
        node.program = program
        node.start()
        expect_committed(cluster)
        commit(cluster, to=7)
    cluster.heal()
    raised = {row["feature"]: row["to"] for row in cluster.ask("cluster upgrade --yes")}
    until("the new levels", lambda: cluster.ask("cluster info")["features"] == before | raised)
    ledger.flows()
    expect_committed(cluster)
    return [f"features before: {before}, raised: {raised}", *figures(gaps)]


def expect_safe(cluster, topic):
    until(f"{topic} has three replicas in sync", lambda: all(len(row["in_sync"]) == 3 for row in cluster.partitions(topic)))
    setting = f"config get --topic {topic} min.insync.replicas"
    until(f"{topic} needs two of them", lambda: cluster.ask(setting)[0]["value"] == "2")


def commit(cluster, to="+7"):
    cluster.ask(f"group seek readers --to {to} --topic {TOPIC} --yes")


def expect_committed(cluster):
    rows = cluster.ask("group describe readers")[0]["partitions"]
    expect("committed offsets", {row["committed"] for row in rows}, {7})
    expect("groups", [row["group"] for row in cluster.ask("group list")], ["readers"])


def destroy(cluster, ledger, _):
    """Two of three brokers are destroyed, and come back with empty disks. The controller is elsewhere."""
    cluster.found(["broker", "broker", "broker", "controller"])
    ledger.open(3)
    commit(cluster)
    expect_safe(cluster, "__consumer_offsets")
    cluster.heal()
    lost = [cluster.nodes[1], cluster.nodes[2]]
    for node in lost:
        node.destroy()
    for node in lost:
        node.format()
    cluster.start(lost)
    cluster.heal()
    # The audit reads the new copies.
    cluster.nodes[3].destroy()
    ledger.flows()
    expect_committed(cluster)


def recover(cluster, ledger, _):
    """Two of three voters are destroyed with their brokers. The quorum is recovered from the third."""
    cluster.found()
    ledger.open(3)
    cluster.heal()
    *lost, survivor = cluster.nodes.values()
    for node in lost:
        node.destroy()
    survivor.kill()
    ottla("cluster", "quorum", "recover", "--config", survivor.file, "--lost", "1,2", "--yes")
    survivor.start()
    for node in lost:
        node.format()
    cluster.start(lost)
    until("three voters", lambda: cluster.voters() == [1, 2, 3])
    cluster.heal()
    survivor.destroy()


def grow(cluster, ledger, _):
    """A single node grows to three. Then a fourth replaces the first."""
    first, *others, fourth = [cluster.add() for _ in range(4)]
    first.start()
    ledger.open(3)
    commit(cluster)
    for node in (*others, fourth):
        node.options += ["--join", first.address]
    cluster.start(others)
    until("three voters", lambda: cluster.voters() == [1, 2, 3])
    cluster.ask("cluster partitions reassign --replicas 3 --yes")
    for topic in (TOPIC, "__consumer_offsets"):
        expect_safe(cluster, topic)
    until("each node leads", lambda: {row["leader"] for row in cluster.partitions(TOPIC)} == {1, 2, 3})
    want(cluster.run("cluster", "remove", 1, "--yes", code=7), "3 replicas need 3 running nodes")
    fourth.start()
    until("four voters", lambda: cluster.voters() == [1, 2, 3, 4])
    cluster.heal()
    cluster.ask("cluster partitions reassign --balance --throttle 10 --yes")
    spread = lambda counts: max(counts) - min(counts)
    until("even replicas", lambda: spread([row["replicas"] for row in cluster.ask("cluster nodes")]) <= 1)
    throttled = f"config get --topic {TOPIC} follower.replication.throttled.replicas"
    until("no throttle", lambda: not cluster.ask(throttled)[0]["value"])
    cluster.ask("cluster remove 1 --yes")
    first.process.wait(LIMIT)
    expect("voters", cluster.voters(), [2, 3, 4])
    cluster.heal()
    expect_committed(cluster)


def strangers(cluster, ledger, _):
    """A node with an id that is taken is refused, and so is one with the disk of another cluster."""
    first, second, twin, foreign = [cluster.add() for _ in range(4)]
    first.start()
    join = ["--join", first.address, "-X", "initial.broker.registration.timeout.ms=10000"]
    second.options += join[:2]
    second.start()
    twin.is_broker = foreign.is_broker = False
    ledger.open(2)
    twin.options[1] = second.id
    want(ottla("serve", *twin.options, *join, code=1), r"(?i)duplicate|node\.id")
    foreign.start().stop()
    want(ottla("serve", *foreign.options, *join, code=1), r"(?i)another cluster|cluster.id")
    expect("nodes", [row["address"] for row in cluster.ask("cluster nodes")], [first.address, second.address])


def emptied(cluster, ledger, _):
    """The first node of a grown cluster starts with an empty disk and without --join. It refuses to found a cluster."""
    first, *others = [cluster.add() for _ in range(3)]
    first.start()
    for node in others:
        node.options += ["--join", first.address]
    cluster.start(others)
    until("three voters", lambda: cluster.voters() == [1, 2, 3])
    cluster.heal()
    first.destroy()
    until("another controller", lambda: cluster.active_controller() in others)
    want(ottla("serve", *first.options, code=1), "has lost its disk")
    first.destroy()
    first.options += ["--join", others[0].address]
    first.start()
    ledger.open(3)


def partition(cluster, ledger, _):
    """The active controller, then a leader, is cut off from the other nodes until they have replaced it."""
    network = Network(cluster)
    cluster.found()
    ledger.open(3)
    for choose in (cluster.active_controller, lambda: cluster.leader(TOPIC)):
        node = choose()
        network.cut(node)
        other = cluster.nodes[node.id % 3 + 1]
        # Not through `cluster`: the node that is cut off knows nothing of this.
        nodes = ("cluster", "info", "--bootstrap", other.address, "--output", "json", "--timeout", f"{LIMIT}s")
        until("the node is fenced", lambda: json.loads(ottla(*nodes))["brokers"][node.id - 1]["fenced"])
        network.heal()
        cluster.heal()
        ledger.flows()
