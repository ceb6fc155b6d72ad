#!/usr/bin/env python3
"""Share groups with Java's and Python's clients and Kafka's tools. README.md describes the stories.

  queues.py [--kafka] [STORY ...]      without a story: all, as in CI
  queues.py --compare [BROKER ...]     a hundred workers with ottla, kafka and rabbitmq; --records N
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("clients", "tools", "cluster")]
import run as clients  # noqa: E402
from compare import compare  # noqa: E402
from nodes import LIMIT, Cluster, KafkaNode, Node, expect, until  # noqa: E402
from support.broker import ROOT, Results, binary  # noqa: E402
from tools import Wrong, lack, tool, want  # noqa: E402

# No lock ends by itself, unless a story wants that.
SETTINGS = """
group.share.min.record.lock.duration.ms=1000
group.share.record.lock.duration.ms=3600000
group.share.max.record.lock.duration.ms=3600000
group.share.min.heartbeat.interval.ms=1000
group.share.heartbeat.interval.ms=1000
offsets.topic.num.partitions=3
share.coordinator.state.topic.num.partitions=6
share.coordinator.state.topic.prune.interval.ms=1000
"""
ALONE = """
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""
DELIVERY_LIMIT = 5


def configured(kind, settings):
    class Configured(kind):
        def format(self):
            self.file.write_text(self.file.read_text() + settings)
            super().format()

    return Configured


class Queue:
    """A topic, a share group of the same name, and the programs that read it."""

    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        self.programs = []
        self.killed = []

    def create(self, partitions=1, *settings):
        self.cluster.run("topic", "create", self.name, "-p", partitions)
        self.cluster.run("config", "set", "--group", self.name, "share.auto.offset.reset=earliest", *settings)

    def shell(self, line, stdin=None):
        """Runs a line as a user would type it. Returns its stdout."""
        variables = {"PATH": os.environ["PATH"], "OTTLA_BOOTSTRAP": self.cluster.bootstrap}
        line = re.sub(r"^ottla (.*)", rf"{binary()} \1 --timeout {LIMIT}s", line)
        done = subprocess.run(line, shell=True, input=stdin, env=variables, capture_output=True, text=True, timeout=LIMIT)
        if done.returncode:
            raise Wrong(f"{line} ended with {done.returncode}: {done.stderr[-600:]}")
        return done.stdout

    def produce(self, values, partition=0):
        self.shell(f"ottla produce {self.name} -p {partition}", "".join(f"{it}\n" for it in values))

    def start(self, command):
        """Starts a program. Its stdout goes to the file in its attribute `file`."""
        file = self.cluster.nodes[1].folder / f"{self.name}-{len(self.programs)}.out"
        with open(file, "w") as out, open(file.with_suffix(".log"), "w") as log:
            program = subprocess.Popen(command, stdout=out, stderr=log, stdin=subprocess.DEVNULL)
        program.file = file
        self.programs.append(program)
        return program

    def workers(self, count, mode="work", records_per_poll=10):
        command = clients.java(HERE / "Workers.java")[0]
        arguments = (self.cluster.bootstrap, self.name, self.name, count, mode, records_per_poll)
        return self.start([*command, *map(str, arguments)])

    def kill(self, program):
        program.kill()
        program.wait()
        self.killed.append(program)

    def check_alive(self):
        for program in self.programs:
            if program.poll() is not None and program not in self.killed:
                raise Wrong(f"a worker has ended: {program.file.with_suffix('.log').read_text()[-800:]}")

    def events(self, word, *programs):
        """The numbers of each complete line that begins with `word`."""
        self.check_alive()
        found = []
        for program in programs or self.programs:
            lines = (line.split() for line in program.file.read_text().split("\n")[:-1])
            found += [tuple(map(int, line[1:])) for line in lines if line[:1] == [word]]
        return found

    def describe(self):
        return self.cluster.ask(f"group share describe {self.name}")[0]

    def await_lag(self, lag):
        until("a first record", lambda: self.events("got"))

        def is_reached():
            self.check_alive()
            partitions = self.describe()["partitions"]
            return None not in (lags := [it["lag"] for it in partitions]) and sum(lags) == lag

        until(f"the lag is {lag}", is_reached)

    def audit(self, wanted, *programs):
        """Each record was processed, none was delivered too often, and none was accepted twice."""
        got = self.events("got", *programs)
        expect("records that nobody got", sorted(set(wanted) - {event[:2] for event in got})[:5], [])
        expect("deliveries beyond the limit", [event for event in got if event[2] > DELIVERY_LIMIT][:5], [])
        expect("records accepted twice", [it for it, count in Counter(self.events("done")).items() if count > 1][:5], [])
        return f"{len(wanted)} records, {len(self.events('got'))} deliveries"

    def close(self):
        for program in self.programs:
            self.kill(program)


def acknowledgements(queue):
    queue.create()
    queue.produce(["accept", "release", "reject", "renew"])
    queue.workers(1)
    queue.await_lag(0)
    until("both acceptances", lambda: sorted(queue.events("done")) == [(0, 0), (0, 3)])
    # The client hands a renewed record out again, but the broker does not deliver it again.
    deliveries = [(0, 0, 1), *((0, 1, count + 1) for count in range(DELIVERY_LIMIT)), (0, 2, 1), (0, 3, 1), (0, 3, 1)]
    expect("deliveries", sorted(queue.events("got")), deliveries)


def lock(queue):
    queue.create(1, "share.record.lock.duration.ms=1000", "share.delivery.count.limit=10")
    queue.produce(["late"])
    queue.workers(2)
    queue.await_lag(0)
    expect("first and later deliveries", {count == 1 for _, _, count in queue.events("got")}, {True, False})


def kafka_tools(queue):
    queue.create(2)
    for partition in (0, 1):
        queue.produce(range(100), partition)
    at, name = ("--bootstrap-server", queue.cluster.bootstrap), queue.name
    groups = ("consumer.group.ShareGroupCommand", *at)
    group = (*groups, "--group", name)

    def consume(count):
        options = ("--topic", name, "--group-id", name, "--max-messages", count, "--acknowledgement-mode", "sync")
        lines = tool("VerifiableShareConsumer", *at, *options).splitlines()
        events = [json.loads(line) for line in lines if line.startswith("{")]
        return sum(it["count"] for it in events if it["name"] == "offsets_acknowledged" and it["success"])

    expect("acknowledged records", consume(200), 200)
    want(tool(*groups, "--list", "--state"), rf"^{name}\s+Empty")
    want(tool(*group, "--describe"), *(rf"^{name}\s+{name}\s+{partition}\s+100\s+0\s*$" for partition in (0, 1)))
    want(tool(*group, "--reset-offsets", "--topic", f"{name}:1", "--to-earliest", "--execute"), rf"{name}\s+1\s+0")
    expect("lag after the reset", queue.cluster.ask(f"group describe {name}")[0]["lag"], 100)
    expect("acknowledged records after the reset", consume(100), 100)
    queue.cluster.run("group", "seek", name, "--to", "current-3", "--yes")
    console = tool("consumer.ConsoleShareConsumer", *at, "--topic", name, "--group", name, "--max-messages", 6)
    expect("the last records", sorted(re.findall(r"^\d+$", console, re.M)), ["97", "97", "98", "98", "99", "99"])
    want(tool(*group, "--delete-offsets", "--topic", name), r"Successful")
    expect("partitions after their deletion", queue.describe()["partitions"], [])
    want(tool(*group, "--delete"), r"was successful")
    lack(queue.cluster.run("group", "list"), name)
    # The leaders still have the state of the old group.
    expect("acknowledged records of a new group with the same name", consume(200), 200)


def added_partition(queue):
    queue.cluster.run("topic", "create", queue.name, "-p", 1)
    queue.cluster.run("group", "share", "seek", queue.name, "--to", "end", "--topic", queue.name, "--yes")
    queue.cluster.run("topic", "add-partitions", queue.name, "--to", 2)
    queue.produce(["first"], 1)
    queue.workers(1)
    until("the record of the new partition", lambda: queue.events("done") == [(1, 0)])


def deleted_while_waiting(queue):
    queue.create(1, "share.partition.max.record.locks=100")
    queue.cluster.run("config", "set", "--topic", queue.name, f"ottla.share.delay.ms={10**12}")
    queue.produce(range(150))
    queue.workers(1)

    def has_started_at(offset):
        queue.check_alive()
        found = queue.describe()
        return [it["start"] for it in found["partitions"]] == [offset] and found["in_flight"]

    until("the group exists", lambda: queue.name in queue.cluster.run("group", "list"))
    until("delayed records fill the window", lambda: has_started_at(0))
    until("a warning", lambda: "the limit of 100 records in flight" in queue.cluster.run("group", "share", "describe", queue.name))
    queue.cluster.run("topic", "trim", queue.name, "--before", 120, "--yes")
    until("the group has passed the deleted records", lambda: has_started_at(120))
    expect("deliveries", queue.events("got"), [])


def hundred(queue):
    count = 10_000
    queue.create()
    queue.produce(range(count))
    stuck = queue.workers(10, "stuck", 5)
    until("ten workers are stuck", lambda: len(queue.events("got")) == 50)
    doomed = queue.workers(20)
    until("the doomed workers work", lambda: queue.events("done"))
    steady = queue.workers(70)
    until("a hundred members", lambda: len(queue.describe()["members"]) == 100)
    queue.produce(range(count))
    queue.kill(doomed)
    # The stuck workers hold the first records, and everything behind them gets done.
    queue.await_lag(50)
    held = [it for it in queue.describe()["in_flight"] if it["state"] == "acquired"]
    offsets = [(0, offset, 1) for it in held for offset in range(it["first"], it["last"] + 1)]
    expect("records in flight", offsets, sorted(queue.events("got", stuck)))
    expect("their members", len({it["member"] for it in held}), 10)
    released = queue.cluster.ask(f"group share release {queue.name} --member {held[0]['member']} --yes")
    expect("released members", {it["member"] for it in released}, {held[0]["member"]})
    queue.await_lag(45)
    queue.kill(stuck)
    queue.await_lag(0)
    return queue.audit([(0, offset) for offset in range(2 * count)], doomed, steady)


def example(queue):
    page = (ROOT / "docs" / "using" / "queues.md").read_text().split("## A task queue in Python")[1].split("\n## ")[0]
    script = queue.cluster.nodes[1].folder / "mail.py"
    script.write_text(re.search(r"```python\n(.*?)```", page, re.S)[1])
    for line in re.findall(r"^ottla (?:topic|config) .*", page.replace("\\\n", ""), re.M):
        queue.shell(line)
    python = ["env", f"BOOTSTRAP={queue.cluster.bootstrap}", *map(str, clients.python(script)[0])]
    worker = queue.start([*python, "work"])
    # The first mail is due in a day, the second in a second.
    for words in ("later@example.org 86400", "ann@example.org 1", "bob@busy.example.org", "nobody"):
        queue.shell(" ".join([*python, "send", words]))

    def dead_letters():
        queue.check_alive()
        lines = queue.shell("ottla consume dlq.mails -o :end").splitlines()
        return sorted(lines) == ["bob@busy.example.org", "nobody"]

    until("two dead letters", dead_letters)
    until("a mail", lambda: "sent to ann@example.org" in worker.file.read_text())
    tries = [f"try {count + 1} for bob@busy.example.org has failed" for count in range(3)]
    expect("output", sorted(worker.file.read_text().splitlines()), ["sent to ann@example.org", *tries])
    delayed = queue.cluster.ask("group share describe mailers")[0]["in_flight"]
    expect("the mail for tomorrow", [it["state"] for it in delayed if it["first"] == 0], ["delayed"])
    expect("released without an offset", [it for it in queue.cluster.ask("group share release mailers --dry-run") if it["first"] == 0], [])
    queue.cluster.run("group", "share", "release", "mailers", "--offsets", 0, "--yes")
    until("the mail for tomorrow is sent", lambda: "sent to later@example.org" in worker.file.read_text())


def mistakes(queue):
    run, name = queue.cluster.run, queue.name
    queue.create(1, "errors.deadletterqueue.topic.name=dlq.late")
    change = ("config", "set", "--group", name)
    want(run(*change, "share.delivery.count.limit=20", code=1), r"group.share.max.delivery.count.limit, which is 10")
    want(run("config", "explain", "share.delivery.count.limit"), r"at most 10 \(group.share.max")
    want(run(*change, "errors.deadletterqueue.topic.name=failed", code=1), r'must begin with "dlq."')
    want(run("config", "get", "--group", name), r"^ottla.share.order +none +default")
    queue.produce(["reject"])
    worker = queue.workers(1)
    until("the group exists", lambda: name in run("group", "share", "list"))
    until("describe says why the letter waits", lambda: "topic dlq.late does not exist" in run("group", "share", "describe", name))
    run("topic", "create", "dlq.late", "-c", "errors.deadletterqueue.group.enable=true")
    queue.await_lag(0)
    expect("warnings", queue.describe()["warnings"], [])
    want(run("consume", name, "--group", name, code=7), r"is a share group", r"leave out --group")
    queue.kill(worker)
    run("group", "seek", "readers", "--to", "start", "--topic", name, "--yes")
    run("group", "share", "seek", "idle", "--to", "start", "--topic", name, "--yes")
    want(run("group", "share", "delete", "idle", "readers", "--yes", code=3), r"readers is a classic group")
    expect("share groups", [it["group"] for it in queue.cluster.ask("group share list")], [name])


def failover(queue):
    cluster, count, rounds = queue.cluster, 2_000, 3
    queue.create(3)
    queue.workers(6)
    for number in range(rounds):
        done = len(queue.events("done"))
        for partition in range(3):
            queue.produce(range(count), partition)
        until("the workers work", lambda: len(queue.events("done")) > done)
        # Each node leads a partition and coordinates state, and one coordinates the group.
        node = cluster.nodes[number + 1]
        node.kill()
        queue.await_lag(0)
        cluster.start([node])
        cluster.heal()
        cluster.run("cluster", "partitions", "elect")
    until("the log of the state is pruned", lambda: any(it["start"] for it in cluster.ask("topic offsets __share_group_state")))
    return queue.audit([(partition, offset) for partition in range(3) for offset in range(rounds * count)])


USUAL = (acknowledgements, lock, kafka_tools, added_partition, deleted_while_waiting, hundred, example, mistakes, failover)
STORIES = {story.__name__: story for story in USUAL}


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--kafka", action="store_true", help="run Apache Kafka instead of Ottla")
    parser.add_argument("--compare", nargs="*", choices=("ottla", "kafka", "rabbitmq"), help="measure these, or all three")
    parser.add_argument("--records", type=int, default=600_000, help="for --compare")
    parser.add_argument("stories", nargs="*")
    options = parser.parse_args()
    if unknown := set(options.stories) - set(STORIES):
        parser.error(f"there is no story {min(unknown)}")
    results = Results("queues")
    if options.compare is not None:
        compare(results, lambda kind: configured(kind, ALONE), options.records, options.compare)
        return results.close()
    for story in [STORIES[name] for name in options.stories] or USUAL:
        name, size = story.__name__, 3 if story is failover else 1
        kind = configured(KafkaNode if options.kafka else Node, SETTINGS + (ALONE if size == 1 else ""))
        cluster = Cluster(f"queues-{name}", kind)
        queue, problems, detail = Queue(cluster, name), [], ""
        try:
            clients.python() if story is example else clients.java(HERE / "Workers.java")
            cluster.found(("broker,controller",) * size)
            detail = story(queue)
        except clients.Missing as reason:
            results.skip(name, reason)
            continue
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            problems.append(f"{error} (logs: tests/.work/run/{cluster.name})")
        finally:
            queue.close()
            problems += cluster.close()
        results.check(name, problems, detail)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
