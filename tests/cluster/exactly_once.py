"""Writers fill a topic in transactions, and a group copies it. Brokers and clients are killed. `ottla check` judges."""

import itertools
import json
import subprocess
from collections import Counter
from pathlib import Path

import run as clients
from nodes import LIMIT, expect, until
from support.broker import binary

WRITERS = ["writer-1", "writer-2"]
COPIERS = ["copier-classic", "copier-consumer"]
SETTINGS = """\
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.consumer.min.session.timeout.ms=6000
group.consumer.session.timeout.ms=6000
group.consumer.min.heartbeat.interval.ms=500
group.consumer.heartbeat.interval.ms=500
"""


class Pipeline:
    def __init__(self, cluster):
        self.history = cluster.nodes[1].folder.parent / "history.jsonl"
        self.history.write_text("")
        command, _ = clients.python(Path(__file__).with_name("transact.py"))
        self.command = [*command, cluster.bootstrap, self.history]
        self.processes, self.numbers = {}, itertools.count()

    def start(self, name):
        with open(self.history.with_name(f"{name}.log"), "ab") as log:
            self.processes[name] = subprocess.Popen([*self.command, name, str(next(self.numbers))], stderr=log)
        return self.processes[name]

    def kill(self, names):
        for process in [self.processes.pop(name) for name in names]:
            process.kill()
            process.wait()

    def keep_running(self, names):
        for name in names:
            if name not in self.processes or self.processes[name].poll() is not None:
                self.start(name)

    def successes(self):
        events = map(json.loads, self.history.read_text().split("\n")[:-1])
        return [event for event in events if event["type"] == "ok"]

    def commits(self):
        return Counter(it["process"] for it in self.successes() if any(step["f"] == "send" for step in it["steps"]))

    def flows(self):
        before = self.commits()

        def all_have_committed():
            self.keep_running(WRITERS + COPIERS)
            more = self.commits() - before
            return all(more[name] >= 5 for name in WRITERS + COPIERS)

        until("each client commits transactions", all_have_committed)

    def is_copied(self):
        """Does final polls. Returns whether the output is as long as the input."""
        self.keep_running(COPIERS)
        if self.start("reader").wait(LIMIT) != 0:
            return False
        steps = [step for it in self.successes() if it["process"] == "reader" for step in it["steps"]]
        records = {(step["key"].split("-")[0], step["records"][0][1]) for step in steps if step["f"] == "poll"}
        counts = Counter(topic for topic, _ in records)
        return counts["output"] >= counts["input"]


def check(history):
    done = subprocess.run([binary(), "check", "-"], input=history, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def transactions(cluster, _, options):
    nodes = [cluster.add() for _ in range(3)]
    for node in nodes:
        node.configure("broker,controller", nodes)
        node.file.write_text(node.file.read_text() + SETTINGS)
    cluster.start(nodes)
    cluster.ask("topic create input output -p 3 -r 3 -c min.insync.replicas=2")
    pipeline = Pipeline(cluster)
    try:
        pipeline.flows()
        victims = zip(itertools.cycle(nodes), itertools.cycle(WRITERS + COPIERS))
        for node, client in itertools.islice(victims, max(1, options.kills * 2 // 5)):
            node.kill()
            pipeline.kill([client])
            pipeline.flows()
            node.start()
            cluster.heal()
        pipeline.kill(WRITERS)
        until("the output is complete", pipeline.is_copied)
    finally:
        pipeline.kill(list(pipeline.processes))
    history = pipeline.history.read_text()
    code, report = check(history)
    expect(f"{report}exit code of the check", code, 0)
    code, forged = check(history.replace('"type": "fail"', '"type": "ok"'))
    expect("the check if aborts count as commits", (code, "error: lost-write" in forged), (1, True))
    return report.splitlines()[-1:]
