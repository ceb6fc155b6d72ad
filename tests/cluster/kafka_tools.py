"""Kafka's own tools look after the cluster."""

import json

from ledger import TOPIC
from nodes import CLUSTER_ID, expect, until
from tools import lack, tool, want


def tools(cluster, ledger, _):
    """Kafka's tools: quorum, cluster, features, log dirs, topics, leader election, reassignment."""
    cluster.found()
    ledger.open(3)
    at = ("--bootstrap-server", cluster.bootstrap)
    describe(at)
    elect(cluster, at)
    reassign(cluster, at)


def describe(at):
    quorum = ("MetadataQuorumCommand", *at, "describe")
    want(tool(*quorum, "--status"), rf"ClusterId:\s+{CLUSTER_ID}", r"LeaderId:\s+[123]", r'CurrentVoters:.*"id": 3.*CONTROLLER://')
    want(tool(*quorum, "--replication"), r"Leader\s*$", r"Follower\s*\n.*Follower")
    want(tool("ClusterTool", "cluster-id", *at), CLUSTER_ID)
    want(tool("ClusterTool", "list-endpoints", *at), *(rf"^{node}\s+127.0.0.1 .*unfenced" for node in (1, 2, 3)))
    want(tool("FeatureCommand", *at, "describe"), r"Feature: metadata.version .*FinalizedVersionLevel: \d\.\d")
    out = tool("LogDirsCommand", *at, "--describe", "--topic-list", TOPIC)
    brokers = json.loads(next(line for line in out.splitlines() if line.startswith("{")))["brokers"]
    expect("replicas on each broker", [len(broker["logDirs"][0]["partitions"]) for broker in brokers], [3, 3, 3])


def elect(cluster, at):
    troubled = ("TopicCommand", *at, "--describe", "--under-replicated-partitions")
    node = cluster.nodes[cluster.partitions(TOPIC)[0]["replicas"][0]]
    node.stop()
    want(until("under-replicated partitions", lambda: tool(*troubled)), rf"Topic: {TOPIC}\s+Partition: 0.*Isr: \d,\d\s")
    node.start()
    cluster.heal()
    lack(tool(*troubled), "Topic:")
    tool("LeaderElectionCommand", *at, "--election-type", "preferred", "--topic", TOPIC, "--partition", 0)
    until("the preferred replica leads", lambda: cluster.leader(TOPIC) is node)


def reassign(cluster, at):
    tool("TopicCommand", *at, "--create", "--topic", "moving", "--replica-assignment", 1)
    tool("ConsoleProducer", *at, "--topic", "moving", stdin=("x" * 9_999 + "\n") * 1000)
    plan = cluster.nodes[1].folder / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [2, 3]}]}))
    command = ("reassign.ReassignPartitionsCommand", *at, "--reassignment-json-file", plan)
    # At this rate the move takes hours.
    want(tool(*command, "--execute", "--throttle", 1000), "Successfully started")
    want(tool(*command[:3], "--list"), r"moving-0: replicas: .* adding: 2,3\. removing: 1\.")
    want(tool(*command, "--verify"), "still in progress")
    tool(*command, "--execute", "--additional", "--throttle", 100_000_000)
    until("the move ends", lambda: cluster.partitions("moving")[0]["replicas"] == [2, 3])
    want(tool(*command, "--verify"), "is completed", "Clearing broker-level throttles")
    expect("records after the move", cluster.run("consume", "moving", "--until-end").count("\n"), 1000)
