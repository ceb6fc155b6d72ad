#!/usr/bin/env python3
"""Groups whose members use different clients and protocols.

  groups.py [all | STORY ...]      without arguments: the stories that CI runs

A member is a program with the arguments BOOTSTRAP GROUP TOPIC NAME consumer|eager|cooperative INSTANCE. A topic that
starts with ^ is a regular expression. All members of a group append to one file, so their events have one order:
`NAME assigned|revoked|lost PARTITION...` and `NAME read PARTITION OFFSET`.

No partition may have two owners. After each change the partitions are spread evenly, and the next record of each is read
once and committed.
"""

import json
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE), str(HERE.parent / "tools")]
import run as clients  # noqa: E402
from support import wire  # noqa: E402
from support.broker import Broker, Results, binary, free_port  # noqa: E402
from tools import Wrong, tool, want  # noqa: E402

PARTITIONS = 24
LIMIT = 120  # seconds for one step
SETTINGS = [
    "group.consumer.min.heartbeat.interval.ms=300",
    "group.consumer.heartbeat.interval.ms=300",
    "group.consumer.assignment.interval.ms=200",
    "group.consumer.min.session.timeout.ms=1000",
]


def go():
    def build(folder):
        clients.run([clients.program("go", "golang-go"), "build", "-o", folder / "member", "./member"], cwd=HERE / "go")

    return [clients.cached("go-member", [HERE / "go" / "member" / "main.go", HERE / "go" / "go.sum"], build) / "member"]


def node():
    command, variables = clients.CLIENTS["node"]()
    return ["env", f"NODE_PATH={variables['NODE_CLIENT_MODULES']}/node_modules", command[0], HERE / "node" / "member.js"]


PROGRAMS = {
    "java": lambda: clients.java(HERE / "java" / "Member.java")[0],
    "python": lambda: clients.python(HERE / "python" / "member.py")[0],
    "go": go,
    "node": node,
}


class Group:
    """A group, and a topic with the same name. The name of a member starts with its client, as in `go-1`."""

    def __init__(self, broker, name):
        self.broker, self.name = broker, name
        self.members = {}
        self.records = 0
        self.events = broker.folder / f"{name}.events"
        self.events.touch()
        self.ottla("topic", "create", name, "--partitions", str(PARTITIONS))

    def ottla(self, *arguments):
        command = [binary(), *arguments, "--bootstrap", self.broker.address]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Wrong(done.stderr)
        return done.stdout

    def describe(self):
        return json.loads(self.ottla("group", "describe", self.name, "--output", "json"))[0]

    def log(self, member):
        return self.broker.folder / f"{self.name}-{member}.log"

    def start(self, *names, protocol="consumer", topic=None, static=False):
        for name in names:
            arguments = [self.broker.address, self.name, topic or self.name, name, protocol, name if static else ""]
            with open(self.events, "ab") as events, open(self.log(name), "ab") as log:
                self.members[name] = subprocess.Popen(PROGRAMS[name.split("-")[0]]() + arguments, stdout=events, stderr=log)

    def stop(self, *names):
        for name in names:
            self.members[name].terminate()
        for name in names:
            self.members[name].wait(LIMIT)
            del self.members[name]

    def kill(self, name):
        self.members[name].kill()
        self.members.pop(name).wait()
        with open(self.events, "a") as events:
            events.write(f"{name} lost {' '.join(map(str, range(PARTITIONS)))}\n")

    def close(self):
        for name in list(self.members):
            self.kill(name)

    def replay(self):
        """Checks all events. Returns the owners, and how many records were read."""
        owners, positions = {}, Counter()
        for line in self.events.read_text().split("\n")[:-1]:
            name, event, *numbers = line.split()
            if event == "read":
                if int(numbers[1]) != positions[numbers[0]]:
                    raise Wrong(f"{line}: expected offset {positions[numbers[0]]}")
                positions[numbers[0]] += 1
            elif event != "assigned":
                owners = {at: owner for at, owner in owners.items() if owner != name or at not in numbers}
            elif others := {owners.setdefault(at, name) for at in numbers} - {name}:
                raise Wrong(f"{line}: still owned by {others}")
        return owners, positions.total()

    def until(self, what, holds):
        deadline = time.monotonic() + LIMIT
        while not holds():
            for name, process in self.members.items():
                if process.poll() is not None:
                    raise Wrong(f"{name} has ended: {clients.tail(self.log(name))}")
            if time.monotonic() > deadline:
                raise Wrong(f"no {what} within {LIMIT} s; see {self.events}")
            time.sleep(0.2)

    def is_stable(self, group_type):
        owners = self.replay()[0]
        loads = [list(owners.values()).count(name) for name in self.members]
        if sum(loads) < PARTITIONS or max(loads) - min(loads) > 1:
            return False
        group = self.describe()
        names = {member["id"]: member["client"] for member in group["members"]}
        described = {str(it["partition"]): names.get(it["member"]) for it in group["partitions"]}
        return (group["group_type"], group["state"], described) == (group_type, "Stable", owners)

    def settle(self, group_type="consumer"):
        self.until(f"stable {group_type} group", lambda: self.is_stable(group_type))
        with closing(wire.Connection(self.broker.address)) as connection:
            connection.produce(self.name, dict.fromkeys(range(PARTITIONS), wire.batch([b"x"])))
            connection.produced()
        self.records += 1
        self.until("read", lambda: self.replay()[1] == self.records * PARTITIONS)
        self.until("commit", lambda: all(it["committed"] == self.records for it in self.describe()["partitions"]))
        return self.replay()[0]


def type_of(protocol):
    return "consumer" if protocol == "consumer" else "classic"


def churn(group, protocol="consumer"):
    """From 1 member to 20 and back. The broker is killed in between."""
    group_type = type_of(protocol)
    group.start("java-0", protocol=protocol)
    group.settle(group_type)
    crowd = [f"go-{n}" for n in range(15)] + [f"python-{n}" for n in range(4)]
    group.start(*crowd, protocol=protocol)
    group.settle(group_type)
    group.stop(*crowd[1:-1])
    group.settle(group_type)
    # The last cause of a cooperative group can be its second round.
    if protocol != "cooperative":
        want(group.ottla("group", "describe", group.name), r"^rebalanced: +\d+ s ago: member \S+ left")
    group.broker.kill()
    group.broker.start()
    group.stop("java-0")
    group.settle(group_type)


def churn_eager(group):
    churn(group, "eager")


def churn_cooperative(group):
    churn(group, "cooperative")


def kafkajs(group):
    """From 1 member to 20 and back. kafkajs has only an eager assignor of its own, and no static members."""
    crowd = [f"node-{n}" for n in range(20)]
    for names in (crowd[:1], crowd[1:]):
        group.start(*names, protocol="eager")
        group.settle("classic")
    group.stop(*crowd[:-1])
    group.settle("classic")


def silence(group):
    """A killed member is removed after its session timeout."""
    group.start("go-0")
    group.settle()
    setting = ["--alter", "--group", group.name, "--add-config", "consumer.session.timeout.ms=1000"]
    tool("ConfigCommand", "--bootstrap-server", group.broker.address, *setting)
    time.sleep(1)  # without one more heartbeat, the story only takes longer
    group.kill("go-0")
    group.until("empty group", lambda: group.describe()["state"] == "Empty")
    want(group.broker.log.read_text(), r"member \S+ sent no heartbeat in time")


def static(group):
    """Static members restart and keep their partitions. They subscribe by a regular expression."""
    # franz-go 1.22 leaves without its instance id. Kafka refuses that, and so does Ottla.
    restart(group, ("java-0", "python-0", "python-1"), "consumer", "^stat.c")


def static_eager(group):
    restart(group, ("java-0", "python-0", "go-0"), "eager")


def static_cooperative(group):
    # After its restart, a leader of franz-go asks for a rebalance itself.
    restart(group, ("java-0", "python-0", "python-1"), "cooperative")


def restart(group, names, protocol, topic=None):
    group.start(*names, protocol=protocol, static=True, topic=topic)
    before = group.settle(type_of(protocol))
    group.stop(*names)
    group.start(*names, protocol=protocol, static=True, topic=topic)
    if group.settle(type_of(protocol)) != before:
        raise Wrong("partitions have moved")


def migrate(group, protocol, newcomer):
    """A classic group becomes a consumer group, takes another classic member, and becomes classic again."""
    group.start("java-0", "python-0", protocol=protocol)
    group.settle("classic")
    group.start(newcomer)
    group.settle()
    group.start("go-0", protocol=protocol)
    group.settle()
    group.stop(newcomer)
    group.settle("classic")


def eager(group):
    migrate(group, "eager", "python-1")


def cooperative(group):
    migrate(group, "cooperative", "go-1")


def tools(group):
    """kafka-consumer-groups describes, resets and deletes a consumer group. kafka-dump-log reads its records."""
    command = ["consumer.group.ConsumerGroupCommand", "--bootstrap-server", group.broker.address, "--group", group.name]
    group.start("go-0")
    group.settle()
    want(tool(*command, "--describe", "--members", "--verbose"), rf"go-0 +{PARTITIONS} +\d+ +tools:0,1,")
    group.stop("go-0")
    want(tool(*command, "--reset-offsets", "--to-earliest", "--all-topics", "--execute"), r"^tools +tools +23 +0")
    want(tool(*command, "--delete"), "was successful")
    group.broker.stop()
    files = ",".join(str(it) for it in group.broker.data.glob("__consumer_offsets-*/*.log") if it.stat().st_size)
    records = tool("DumpLogSegments", "--offsets-decoder", "--files", files)
    want(records, '"subscribedTopicNames":."tools"', '"assignmentEpoch":2', '"assignmentEpochs":.2,2,')


USUAL = (churn, silence, static, eager, cooperative, tools)
MORE = (churn_eager, churn_cooperative, static_eager, static_cooperative, kafkajs)


def main():
    if unknown := set(sys.argv[1:]) - {story.__name__ for story in USUAL + MORE} - {"all"}:
        sys.exit(f"there is no story {min(unknown)}")
    results = Results("groups")
    broker = Broker("groups", free_port(), SETTINGS).start()
    try:
        for story in USUAL + MORE if sys.argv[1:] else USUAL:
            name = story.__name__
            if sys.argv[1:] and not {name, "all"} & set(sys.argv[1:]):
                continue
            try:
                for client in ("node",) if story is kafkajs else ("java", "python", "go"):
                    PROGRAMS[client]()
                with closing(Group(broker, name)) as group:
                    story(group)
                results.check(name, broker.panics())
            except clients.Missing as reason:
                results.skip(name, reason)
            except Wrong as reason:
                results.fail(name, reason)
    finally:
        broker.kill()
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
