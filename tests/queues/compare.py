"""A hundred workers on one queue of Ottla, Apache Kafka and RabbitMQ, one after the other. README.md describes the run."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import time
from collections import Counter
from pathlib import Path

import run as clients
from nodes import LIMIT, Cluster, KafkaNode, Node, expect, free_port, until
from support.broker import WORK
from tools import Wrong

SOURCE = Path(__file__).resolve().parent / "Race.java"
AMQP_CLIENT = "com.rabbitmq:amqp-client:5.39.0"
# Debian's /usr/sbin/rabbitmq-server would change to the user and the folders of the system's service.
RABBITMQ = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
DELIVERY_LIMIT = 5
STUCK_MS = 10_000
# Parts of the records. The first warm the JVMs up, and at the second the trouble begins.
WARM, TROUBLE = 0.35, 0.7


def java():
    command = clients.java()[0]
    jars = f"{clients.KAFKA_LIBS}/*"

    def build(folder):
        clients.run([clients.program("mvn", "maven"), "-q", "dependency:copy", f"-Dartifact={AMQP_CLIENT}", f"-DoutputDirectory={folder}"], cwd=folder)
        clients.run(["javac", "-d", folder, "-cp", f"{jars}:{folder}/*", SOURCE])

    folder = clients.cached("java-Race", [SOURCE], build)
    return [*command[: command.index("-cp")], "-cp", f"{jars}:{folder}:{folder}/*", "Race"]


class FastKafka(KafkaNode):
    """With the compiler and the garbage collector of kafka-server-start.sh."""

    def command(self):
        own = {"-XX:+UseSerialGC": "-XX:+UseG1GC", "-XX:TieredStopAtLevel=1": "-Xms1g"}
        return [own.get(word, word) for word in super().command()]


@contextlib.contextmanager
def log(name, kind):
    cluster = Cluster(f"queues-{name}", kind)
    try:
        cluster.found(("broker,controller",))
        cluster.run("topic", "create", "race", "-p", 1)
        cluster.run("config", "set", "--group", "race", "share.auto.offset.reset=earliest")
        yield cluster.nodes[1].folder, "kafka", cluster.bootstrap
    finally:
        expect("panics", cluster.close(), [])


@contextlib.contextmanager
def rabbitmq():
    if not RABBITMQ.exists():
        raise clients.Missing("install Debian's package rabbitmq-server")
    folder, port, mapper = WORK / "run" / "queues-rabbitmq", free_port(), free_port()
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    variables = {
        "PATH": os.environ["PATH"],
        "HOME": folder,
        "ERL_EPMD_PORT": mapper,
        "RABBITMQ_NODENAME": "race@localhost",
        "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
        "RABBITMQ_NODE_PORT": port,
        "RABBITMQ_DIST_PORT": free_port(),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
        **{f"RABBITMQ_{it}": folder / it.lower() for it in ("MNESIA_BASE", "LOG_BASE", "ENABLED_PLUGINS_FILE")},
    }
    variables = {name: str(value) for name, value in variables.items()}

    def listens(number):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", number)) == 0

    with contextlib.ExitStack() as stack:
        out = stack.enter_context(open(folder / "broker.log", "w"))
        for command, number in (["epmd", "-address", "127.0.0.1"], mapper), ([RABBITMQ], port):
            process = subprocess.Popen(command, env=variables, cwd=folder, stdout=out, stderr=out, start_new_session=True)
            stack.callback(os.killpg, process.pid, signal.SIGKILL)
            until(f"{command[0]} listens; see {out.name}", lambda: listens(number))
        yield folder, "amqp", f"127.0.0.1:{port}"


def race(command, folder, count):
    """Returns the lines of all workers as (word, time, numbers), when each record is done."""
    subprocess.run([*command, "fill", str(count)], check=True, timeout=600)
    trouble, lines, done = int(TROUBLE * count), [], set()
    teams = {"steady": (70, count, 0), "killed": (20, trouble, 0), "stuck": (10, trouble, STUCK_MS)}
    with contextlib.ExitStack() as stack:
        running = []
        for name, numbers in teams.items():
            with open(folder / f"{name}.out", "w") as out, open(folder / f"{name}.log", "w") as errors:
                process = subprocess.Popen([*command, "work", *map(str, numbers)], stdout=out, stderr=errors)
            stack.callback(process.kill)
            running.append([process, stack.enter_context(open(out.name)), ""])
        quiet_seconds = 0
        while len(done) < count:
            time.sleep(1)
            quiet_seconds += 1
            for team in running:
                process, file, rest = team
                if process.poll():
                    raise Wrong(f"the workers of {file.name} have ended with {process.returncode}")
                *whole, team[2] = (rest + file.read()).split("\n")
                for word, at, *numbers in (line.split() for line in whole if line.startswith(("done ", "held "))):
                    lines.append((word, int(at), numbers))
                    done.update(numbers if word == "done" else ())
                    quiet_seconds = 0
            if quiet_seconds > LIMIT:
                raise Wrong(f"{count - len(done)} records are not delivered")
        expect("the ends of the killed and the stuck workers", [team[0].poll() for team in running[1:]], [0, 0])
    return sorted(lines, key=lambda line: line[1])


def judge(lines, count):
    deliveries = Counter(number for _, _, numbers in lines for number in numbers)
    expect("records beyond the limit of deliveries", [it for it, times in deliveries.items() if times > DELIVERY_LIMIT][:5], [])
    times = [at for word, at, numbers in lines if word == "done" for _ in numbers]

    def rate(first, end):
        first, end = int(first * count), int(end * count)
        return (end - first) * 1000 // max(1, times[end] - times[first])

    # The last hundredth has the records of the stuck workers.
    troubled = times[int(TROUBLE * count) : int(0.99 * count)]
    pause_ms = max(later - earlier for earlier, later in zip(troubled, troubled[1:]))
    return (
        f"{rate(WARM, TROUBLE - 0.01):,} records/s; with killed and stuck workers {rate(TROUBLE, 0.99):,}, and a longest pause of {pause_ms:,} ms; "
        f"all {count:,} done, {sum(it > 1 for it in deliveries.values())} delivered again, none more than {max(deliveries.values())} times"
    )


def compare(results, configure, count, names):
    """`configure` gives a kind of node the settings for a cluster of one."""
    brokers = {
        "ottla": lambda: log("ottla", configure(Node)),
        "kafka": lambda: log("kafka", configure(FastKafka)),
        "rabbitmq": rabbitmq,
    }
    for name in names or brokers:
        try:
            command = java()
            with brokers[name]() as (folder, *address):
                lines = race([*command, *address], folder, count)
            results.ok(name, judge(lines, count))
        except clients.Missing as reason:
            results.skip(name, reason)
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            results.fail(name, f"{error} (logs: tests/.work/run/queues-{name})")
