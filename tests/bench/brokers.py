"""Starts Ottla and Apache Kafka with default settings and empty logs."""

import argparse
import os
import platform
import shutil
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from network import Network

DIST = Path(__file__).resolve().parents[2] / f"target/{platform.machine()}-unknown-linux-gnu/dist/ottla"
KAFKA_SCRIPT = Path(__file__).resolve().parents[1] / "peers" / "kafka.sh"
# The options of Kafka's start script.
JVM = "-Xms1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"
TICKS = os.sysconf("SC_CLK_TCK")


def plain_environment():
    """Ottla would read these variables as settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("OTTLA_", "KAFKA_"))}


def parser_with_sides(description):
    """A parser with the options that choose the brokers and their place."""
    parser = argparse.ArgumentParser(description=description)
    add = parser.add_argument
    add("--ottla", type=lambda it: Path(it).absolute(), default=DIST, help="the program, as broker and generator (default: what `cargo xtask dist` builds)")
    add("--against", default="kafka", help="kafka (default), nothing, or another build of the program")
    add("--data", type=Path, help="a folder on the disk that you want to measure")
    add("--port", type=int, default=19000, help="the lowest port to use")
    return parser


def sides_of(args):
    """The class, the name and the further arguments of `start` for each side."""
    others = {"nothing": [], "kafka": [(Kafka, "Kafka", [])]}
    return [(Ottla, "Ottla", [args.ottla]), *others.get(args.against, [(Ottla, "Other", [args.against])])]


def free_ports(count, lowest):
    """The first of `count` neighbouring free ports, below those of outgoing connections."""

    def is_free(port):
        with socket.socket() as probe:
            try:
                probe.bind(("", port))
            except OSError:
                return False
            return True

    return next(first for first in range(lowest, 32000) if all(map(is_free, range(first, first + count))))


def wait_for_the_disk(folder):
    """A run leaves pages to write and files to delete. The syncs of the next run would wait for them."""
    free = None
    # Other programs can change the free space all the time.
    for _ in range(60):
        os.sync()
        before, free = free, shutil.disk_usage(folder).free
        if before is not None and abs(free - before) < 2**20:
            break
        # Kafka deletes its files after a second.
        time.sleep(1.2)
    # A virtual machine gives freed memory to its host within two seconds, and its disk can stand still meanwhile.
    if any(Path("/sys/bus/virtio/drivers/virtio_balloon").glob("virtio*")):
        time.sleep(2.5)


def stat(pid, number):
    """A field of /proc/PID/stat. Field 2 is in brackets, and can contain anything."""
    return int(Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[number - 3])


class Brokers:
    """The nodes of one side. `stack` stops them."""

    is_kafka = False

    def __init__(self, name, folder, nodes, lowest_port, network=Network()):
        self.name, self.folder, self.nodes, self.network = name, folder / name, nodes, network
        self.folder.mkdir()
        # Kafka's controllers take every second port.
        self.port = free_ports(2 * nodes, lowest_port)
        self.address = f"{network.advertise}:{self.port}"
        self.pids = []
        self.start_seconds = None

    def prepare(self, row, words):
        """Gets ready for a run. Returns the arguments of `ottla bench` for this side."""
        return words + row.durability.ottla_options.split()

    def clean_up(self):
        """After a run. `ottla bench` has deleted its topic."""

    def can_run(self, row):
        return True

    def meaning(self, row):
        return row.durability.ottla

    def command(self, program, words, *more):
        return [program, *words.split(), *more, "-b", self.address, *self.network.client_options(), "--timeout", "60s"]

    def ask(self, *words, input=""):
        """Runs a `command`, and returns its output."""
        done = subprocess.run(self.command(*words), env=plain_environment(), input=input, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise SystemExit(done.stderr or done.stdout)
        return done.stdout

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def cpu_seconds(self):
        return sum(stat(pid, 14) + stat(pid, 15) for pid in self.pids) / TICKS

    def memory_mib(self):
        return sum(stat(pid, 24) for pid in self.pids) * os.sysconf("SC_PAGE_SIZE") / 2**20

    def rest(self, seconds):
        """Describes the nodes while they are idle."""
        # They have some work left after their start.
        time.sleep(seconds / 5)
        before = self.cpu_seconds()
        time.sleep(seconds)
        share = (self.cpu_seconds() - before) / seconds
        return {"start_ms": self.start_seconds * 1e3, "idle_mib": self.memory_mib(), "idle_cpu": share}


class Ottla(Brokers):
    def start(self, stack, program, *settings):
        voters = ",".join(f"{id}@{self.network.advertise}:{self.port + 2 * id - 2}" for id in range(1, self.nodes + 1))
        began, processes = time.monotonic(), []
        for id in range(1, self.nodes + 1):
            command = [program, "serve", f"--node-id={id}", f"-Xlog.dirs={self.folder}/data-{id}"]
            command += ["-Xcluster.id=MkU3OEVBNTcwNTJENDM2Qk", f"-Xcontroller.quorum.voters={voters}"]
            command += [f"-X{it}" for it in [*self.listeners(id), *self.network.broker_settings()]]
            # As tests/peers/kafka.sh sets them.
            command += ["-Xgroup.initial.rebalance.delay.ms=0", "-Xgroup.consumer.assignment.interval.ms=0"]
            command += settings
            processes.append(self.launch(stack, id, command))
        # A node prints one line when it is ready.
        ready_lines = [process.stdout.readline().decode() for process in processes]
        for id, line in enumerate(ready_lines, 1):
            if not line:
                raise SystemExit(f"{self.name} did not start:\n{(self.folder / f'{id}.log').read_text()}")
        self.start_seconds = time.monotonic() - began
        self.pids = [process.pid for process in processes]
        return self

    def listeners(self, id):
        hosts = {"listeners": self.network.listen, "advertised.listeners": self.network.advertise}
        return [f"{key}={self.network.protocol}://{host}:{self.port + 2 * id - 2}" for key, host in hosts.items()]

    def launch(self, stack, id, command):
        with open(self.folder / f"{id}.log", "a") as log:
            process = stack.enter_context(subprocess.Popen(command, env=plain_environment(), stdout=subprocess.PIPE, stderr=log))
        stack.callback(process.kill)
        return process


class Kafka(Brokers):
    is_kafka = True

    def prepare(self, row, words):
        return words + row.durability.kafka_options.split()

    def meaning(self, row):
        return row.durability.kafka

    def start(self, stack, *more):
        """With a heap of 1 GiB. The time for formatting does not count. `more` has settings as Ottla takes them."""
        settings = [
            # Delete the files of deleted topics soon, as Ottla does.
            "log.segment.delete.delay.ms=1000",
            # With the default of 20 ms, one transactional producer would mostly measure this pause.
            "add.partitions.to.txn.retry.backoff.ms=1",
            f"offsets.topic.replication.factor={min(self.nodes, 3)}",
            f"transaction.state.log.replication.factor={min(self.nodes, 3)}",
            *self.network.broker_settings(),
            *(it.removeprefix("-X") for it in more),
        ]
        if self.network.listen != self.network.advertise:
            # Kafka's small fixed buffers would limit it. With -1, the kernel sizes them, as it does for Ottla.
            settings += [f"{it}.buffer.bytes=-1" for it in ("socket.send", "socket.receive", "replica.socket.receive")]
        stack.callback(subprocess.run, [KAFKA_SCRIPT, "stop", self.folder], check=False)
        environment = {**os.environ, "HEAP": "1g", "JVM": JVM, "EXTRA": "\n".join(settings)}
        environment |= {"LISTEN": self.network.listen, "ADVERTISE": self.network.advertise, "SECURITY": self.network.protocol}
        command = [KAFKA_SCRIPT, "start", self.folder, str(self.port), str(self.nodes)]
        if subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=False).returncode != 0:
            logs = "".join(log.read_text() for log in sorted(self.folder.glob("*.log")))
            raise SystemExit(f"Apache Kafka did not start:\n{logs}")
        self.pids = [int((self.folder / f"{id}.pid").read_text()) for id in range(1, self.nodes + 1)]
        self.start_seconds = float(Path("/proc/uptime").read_text().split()[0]) - stat(self.pids[0], 22) / TICKS
        return self


class OneRun(Brokers):
    """A broker that gets a new process and an empty folder for each run."""

    def start(self, stack, program):
        self.program, self.process = Path(program).resolve(), stack.enter_context(ExitStack())
        return self

    def clean_up(self):
        self.process.close()
        shutil.rmtree(self.folder)
        self.folder.mkdir()

    def launch(self, *arguments):
        process = subprocess.Popen([self.program, *arguments], cwd=self.folder, stdout=subprocess.DEVNULL)
        self.process.enter_context(process)
        self.process.callback(process.kill)
        self.pids = [process.pid]
        while not self.is_listening():
            if process.poll() is not None:
                raise SystemExit(f"{self.name} did not start")
            time.sleep(0.01)


class Tansu(OneRun):
    """Tansu with SQLite, which does not sync before an answer."""

    def prepare(self, row, words):
        url = f"tcp://{self.address}"
        self.launch("broker", f"--listener-url={url}", f"--advertised-listener-url={url}", "--storage-engine=sqlite://tansu.db")
        return [*words, "--keep"]

    def can_run(self, row):
        return bool(row.floor) and row.durability.kafka == "written"

    def meaning(self, row):
        return "written"


class Floor(OneRun):
    """A minimal broker, which shows what the protocol costs. It cannot delete a topic."""

    def prepare(self, row, words):
        partitions = "4"
        if "-p" in words:
            at = words.index("-p")
            partitions, words = words[at + 1], words[:at] + words[at + 2 :]
        self.launch(str(self.port), ".", partitions, self.flags(row), str(os.cpu_count()))
        return [*words, "--topic", "floor"]

    def flags(self, row):
        return row.floor

    def can_run(self, row):
        return bool(row.floor)

    def meaning(self, row):
        return {"wcd": "in memory", "wcf": "SYNCED", "wcs": "read"}[row.floor]


class PlainFloor(Floor):
    """The floor without direct I/O and without `sendfile`. It gives each batch to the kernel before it answers, as Kafka does."""

    def flags(self, row):
        return "wc"

    def can_run(self, row):
        return bool(row.floor) and row.durability.ottla != "SYNCED"

    def meaning(self, row):
        return row.durability.ottla


class SyncedFloor(Floor):
    """The example `synced_floor` of crates/env-tokio. It answers after a sync, as Ottla does."""

    def can_run(self, row):
        return bool(row.floor) and row.durability.ottla == "SYNCED"

    def meaning(self, row):
        return "SYNCED"
