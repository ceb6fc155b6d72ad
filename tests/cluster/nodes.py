"""A cluster of real processes. Ottla and Apache Kafka get the same server.properties."""

import json
import random
import shutil
import socket
import subprocess
import time

import tools
from support.broker import Broker, binary

CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qk"
OTHER_CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
LIMIT = 120  # seconds for anything; only a cluster that hangs needs that long
# Below the ports of outgoing connections, so that none takes the port of a node that is down.
PORTS = iter(range(random.randrange(12_000, 30_000), 32_000))


def free_port():
    for port in PORTS:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)):
                return port
    raise OSError("no free port")


def until(what, look):
    """Waits until `look` returns something true, and returns that."""
    end = time.monotonic() + LIMIT
    while not (found := look()):
        if time.monotonic() > end:
            raise tools.Wrong(f"not within {LIMIT} s: {what}")
        time.sleep(0.1)
    return found


def expect(what, found, wanted):
    if found != wanted:
        raise tools.Wrong(f"{what}: {found}, expected {wanted}")


def ottla(*arguments, code=0):
    """Runs a command of the program. Returns its stdout, or its stderr if it must fail."""
    words = [str(word) for word in (binary(), *arguments)]
    done = subprocess.run(words, capture_output=True, text=True, timeout=2 * LIMIT, check=False)
    if done.returncode != code:
        raise tools.Wrong(f"ottla {' '.join(words[1:])} ended with {done.returncode}: {done.stderr[-600:]}")
    return done.stderr if code else done.stdout


class Node(Broker):
    def __init__(self, cluster, number, host="127.0.0.1"):
        super().__init__(f"{cluster}/{number}", free_port())
        self.id = number
        self.address = f"{host}:{self.port}"
        self.controller = f"{host}:{free_port()}"
        self.is_broker = True
        self.cluster_id = CLUSTER_ID
        self.prefix = []
        self.program = binary()
        self.options = ["--node-id", number, "--listen", self.address, "--data", self.data]
        self.file = self.folder / "server.properties"

    def configure(self, roles, voters):
        """Configures the node in Kafka's way."""
        self.is_broker = "broker" in roles
        listeners = {"broker": f"PLAINTEXT://{self.address}", "controller": f"CONTROLLER://{self.controller}"}
        settings = {
            "process.roles": roles,
            "node.id": self.id,
            "listeners": ",".join(listeners[role] for role in roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAINTEXT",
            "controller.quorum.voters": ",".join(f"{voter.id}@{voter.controller}" for voter in voters),
            "log.dirs": self.data,
        }
        self.file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()) + "\n".join(self.settings))
        self.options = ["--config", self.file]
        self.format()

    def format(self):
        ottla("format", "--cluster-id", self.cluster_id, "--config", self.file)

    def command(self):
        return [*self.prefix, self.program, "serve", "--output", "json", *map(str, self.options)]

    def destroy(self):
        self.kill()
        shutil.rmtree(self.data)


class KafkaNode(Node):
    def format(self):
        tools.tool("kafka.tools.StorageTool", "format", "--cluster-id", self.cluster_id, "--config", self.file)

    def command(self):
        java = tools.command("kafka.Kafka", self.file)
        return ["sh", "-c", 'exec "$@" >&2', "sh", *("-Xmx1g" if word.startswith("-Xmx") else word for word in java)]

    def ready(self, limit=LIMIT):
        ottla("topic", "list", "--bootstrap", self.address, "--timeout", f"{limit}s")
        return self


class Cluster:
    def __init__(self, name, kind=Node):
        self.name, self.kind = name, kind
        self.nodes = {}

    def add(self, **more):
        number = len(self.nodes) + 1
        self.nodes[number] = self.kind(self.name, number, **more)
        return self.nodes[number]

    def found(self, roles=("broker,controller",) * 3):
        """Starts a node for each entry of `roles`."""
        while len(self.nodes) < len(roles):
            self.add()
        nodes = list(zip(self.nodes.values(), roles))
        for node, own in nodes:
            node.configure(own, [voter for voter, its in nodes if "controller" in its])
        self.start(self.nodes.values())

    @staticmethod
    def start(nodes):
        for node in nodes:
            node.spawn()
        for node in nodes:
            node.ready(LIMIT)

    @property
    def bootstrap(self):
        return ",".join(node.address for node in self.nodes.values() if node.is_broker)

    def run(self, *arguments, code=0):
        return ottla(*arguments, "--bootstrap", self.bootstrap, "--timeout", f"{LIMIT}s", code=code)

    def ask(self, line):
        return json.loads(self.run(*line.split(), "--output", "json"))

    def partitions(self, topic=""):
        return self.ask(f"cluster partitions list {topic}")

    def leader(self, topic):
        return self.nodes[until("a leader", lambda: self.partitions(topic)[0]["leader"])]

    def active_controller(self):
        return self.nodes[self.ask("cluster quorum status")["leader"]]

    def voters(self):
        return sorted(row["node"] for row in self.ask("cluster quorum status")["replicas"] if row["role"] != "observer")

    def heal(self):
        """Waits until every running broker says that nothing is wrong."""
        for node in self.nodes.values():
            if node.is_broker and node.alive():
                ottla("cluster", "health", "--wait", f"{LIMIT}s", "--bootstrap", node.address, "--timeout", f"{LIMIT}s")

    def close(self):
        """Kills all nodes. Returns the panics in their logs."""
        for node in self.nodes.values():
            if node.alive():
                node.kill()
        return [line for node in self.nodes.values() if node.process for line in node.panics()]
