"""A cluster of Ottla for a test. Copy this file. It needs Linux, and `ottla` on the PATH or in OTTLA_BIN.

    with OttlaCluster(nodes=3, topics={"orders": 6}) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        cluster.kill(1)
        cluster.restart(1)
"""

import os
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

PATIENCE = 60  # seconds for a start

# These make a small cluster start and fail over quickly.
SETTINGS = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 3000,
    "cluster.id": "b3R0bGEtbGF1bmNoZXIAAA",
    "controller.quorum.election.backoff.max.ms": 250,
    "controller.quorum.election.timeout.ms": 250,
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 1,
    "ottla.disk.direct": "false",
    "ottla.disk.reserve.bytes": 0,
    "ottla.http.listener": "off",
    "replica.lag.time.max.ms": 5000,
    "transaction.state.log.num.partitions": 1,
}

# Reads lines with the ids of the running nodes. Its input ends with this process, however that ends.
JANITOR = """trap '' HUP INT TERM
while read -r line && [ "$line" != end ]; do pids=$line; done
if [ -n "$pids" ]; then kill -KILL $pids; sleep 1; fi
rm -rf "$0"
"""


class OttlaCluster:
    """Starts the nodes 1, 2, and so on, and creates `topics` (name: partitions). `settings` have Kafka's names."""

    def __init__(self, nodes=1, topics=None, settings=None):
        if not 1 <= nodes <= 254:
            raise ValueError("a cluster has 1 to 254 nodes")
        # While we hold this port of 127.0.0.1, no other cluster gets it. The nodes use it on other addresses.
        self._reservation = socket.create_server(("127.0.0.1", 0))
        port = self._reservation.getsockname()[1]
        self._addresses = {node: f"127.0.1.{node}:{port}" for node in range(1, nodes + 1)}
        voters = ",".join(f"{node}@{address}" for node, address in self._addresses.items())
        self._settings = {**SETTINGS, "controller.quorum.voters": voters, **(settings or {})}
        self._processes = {}
        self.bootstrap = ",".join(self._addresses.values())
        self.directory = Path(tempfile.mkdtemp(prefix="ottla-"))  # with the data and the log of each node
        self._janitor = subprocess.Popen(
            ["sh", "-c", JANITOR, self.directory],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        # A forked child, as of `multiprocessing`, would keep the pipe open after this process has died.
        os.register_at_fork(after_in_child=self._janitor.stdin.close)
        try:
            self.restart(*self._addresses)
            for topic, partitions in (topics or {}).items():
                command = ["topic", "create", topic, f"--partitions={partitions}", f"--timeout={PATIENCE}s"]
                if self._spawn("topic", *command, f"--bootstrap={self.bootstrap}").wait():
                    raise self._error("topic", f"cannot create the topic {topic}")
        except BaseException:
            self.close()
            raise

    def kill(self, *nodes):
        """Ends nodes at once, as a crash does. Their data stay."""
        for node in nodes:
            if process := self._running(node):
                process.kill()
                process.wait()
        self._tell_janitor()

    def restart(self, *nodes):
        """Kills nodes that still run, and starts them. Waits until they serve, which needs a majority."""
        self.kill(*nodes)
        for node in nodes:
            self._processes[node] = self._spawn(
                f"node-{node}",
                "serve",
                f"--node-id={node}",
                f"--listen={self._addresses[node]}",
                f"--data={self.directory / f'node-{node}'}",
                *(f"-X{key}={value}" for key, value in self._settings.items()),
            )
            self._tell_janitor()
        deadline = time.monotonic() + PATIENCE
        # A node prints one line, when it is ready.
        while waiting := [it for it in nodes if not (self.directory / f"node-{it}.out").stat().st_size]:
            for node in waiting:
                if not self._running(node) or time.monotonic() > deadline:
                    raise self._error(f"node-{node}", f"node {node} did not get ready")
            time.sleep(0.005)

    def pause(self, node):
        """Makes a node stand still. Its connections stay open, and get no answers."""
        self._signal(node, signal.SIGSTOP)

    def resume(self, node):
        self._signal(node, signal.SIGCONT)

    def close(self):
        """Ends the nodes and deletes their data."""
        if not self._janitor.stdin.closed:
            self.kill(*self._addresses)
            # A child that a C library has forked can keep the pipe open.
            self._janitor.stdin.write(b"end\n")
            self._janitor.stdin.close()
            self._janitor.wait()
            self._reservation.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def _spawn(self, name, *arguments):
        program = os.environ.get("OTTLA_BIN") or "ottla"
        # The program would read these variables as settings.
        plain = {key: value for key, value in os.environ.items() if not key.startswith(("OTTLA_", "KAFKA_"))}
        with open(self.directory / f"{name}.out", "wb") as out, open(self.directory / f"{name}.log", "ab") as log:
            return subprocess.Popen([program, *arguments], env=plain, stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def _error(self, name, what):
        lines = (self.directory / f"{name}.log").read_text(errors="replace").splitlines()
        return RuntimeError("\n".join([f"{what}:", *lines[-20:]]))

    def _running(self, node):
        if node not in self._addresses:
            raise ValueError(f"the cluster has no node {node}")
        process = self._processes.get(node)
        return process if process and process.poll() is None else None

    def _signal(self, node, number):
        if not (process := self._running(node)):
            raise RuntimeError(f"node {node} does not run")
        process.send_signal(number)

    def _tell_janitor(self):
        pids = [str(process.pid) for process in self._processes.values() if process.poll() is None]
        self._janitor.stdin.write(f"{' '.join(pids)}\n".encode())
