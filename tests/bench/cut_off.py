#!/usr/bin/env python3
"""Cuts a leader off from the other two nodes, in one direction or both, but not from its clients. Shows how long they stay there. Needs root, Java, and confluent-kafka."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

sys.dont_write_bytecode = True
import turns  # noqa: E402
from brokers import KAFKA_SCRIPT, parser_with_sides, sides_of  # noqa: E402

NODES = 3
# Each node has a user of its own, so that routing rules can tell their packets apart.
USER = "6100{id}"
WRAP = f"setpriv --reuid={USER} --securebits=+no_setuid_fixup --inh-caps=+dac_override --ambient-caps=+dac_override"
# The JVMs of the clients start meanwhile.
BEFORE_SECONDS = 20


class Row(NamedTuple):
    name: str
    partitions: int
    # The leader can still open connections, as behind a firewall.
    only_inbound: bool = False
    # A follower is down, and returns after the cut. Only the nodes of Ottla can be started again.
    restarts: bool = False


# With one partition, clients need no connection to another broker.
ROWS = [Row("one-partition", 1), Row("three-partitions", 3), Row("firewall", 3, only_inbound=True)]
ROWS += [Row("restart", 1, only_inbound=True, restarts=True)]


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


def cut(stack, side, row, node):
    for other in set(range(1, NODES + 1)) - {node}:
        for sender, receiver in [(other, node)] if row.only_inbound else [(other, node), (node, other)]:
            user, port = USER.format(id=sender), side.port + 2 * receiver - 2
            rule = f"priority 1 uidrange {user}-{user} dport {port}-{port + 1} blackhole"
            ip(f"rule add {rule}")
            stack.callback(ip, f"rule del {rule}")


def cut_during_a_restart(stack, side, row, node):
    follower = node % NODES + 1
    process = side.processes[follower - 1]
    process.terminate()
    process.wait()
    cut(stack, side, row, node)
    side.launch(stack, follower, process.args)


def java(stack, side, tool, options):
    command = [KAFKA_SCRIPT, "tool", f"org.apache.kafka.tools.{tool}", "--bootstrap-server", side.address, "--topic", "load", *options.split()]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    process = stack.enter_context(subprocess.Popen(command, **pipes, text=True, start_new_session=True))
    stack.callback(os.killpg, process.pid, signal.SIGKILL)
    return process


def producers(stack, side):
    """For each name, a function that sends a key and a value."""
    senders = {}
    for acks in ("all", "1"):
        native = Producer({"bootstrap.servers": side.address, "acks": acks, "log_level": 0})
        senders[f"librdkafka, acks={acks}"] = lambda key, value, to=native: to.produce("load", value, key)
        # The defaults of the library, not those of the tool.
        options = f"--request-required-acks {acks} --timeout 5 --request-timeout-ms 30000 --message-send-max-retries 1000000"
        tool = java(stack, side, "ConsoleProducer", f"{options} --reader-property parse.key=true")
        senders[f"Java, acks={acks}"] = partial(print, sep="\t", file=tool.stdin, flush=True)
    return senders


def consumer(stack, address, row):
    native = Consumer({"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False, "log_level": 0})
    native.assign([TopicPartition("load", it, 0) for it in range(row.partitions)])
    stack.callback(native.close)
    return native


def run_clients(stack, side, row, seconds, strike):
    """Returns the time of `strike`, and when each consumer got records of partition 0."""
    senders, native = producers(stack, side), consumer(stack, side.address, row)
    arrivals = {name: [] for name in [*senders, "librdkafka, consumer", "Java, consumer"]}
    options = "--formatter-property print.partition=true --command-property enable.auto.commit=false"
    lines = java(stack, side, "consumer.ConsoleConsumer", options + (" --partition 0" if row.partitions == 1 else "")).stdout
    times = (time.time() for it in lines if it.startswith("Partition:0"))
    threading.Thread(target=arrivals["Java, consumer"].extend, args=[times], daemon=True).start()

    def run(seconds):
        end = time.time() + seconds
        while time.time() < end:
            for name, send in senders.items():
                for key in "abcdefgh":
                    send(key, name)
            arrivals["librdkafka, consumer"] += [time.time() for it in native.consume(10_000, 0.1) if it.partition() == 0 and not it.error()]

    run(BEFORE_SECONDS)
    strike()
    began = time.time()
    run(seconds)
    return began, arrivals


def measure(args, row, kind, name, program):
    """The longest pause of each client. For a producer, that is between its records in the new leader's log."""
    if row.restarts and kind.is_kafka:
        return {}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        side = kind(name, folder, NODES, args.port)
        side.wrap = WRAP
        ottla = partial(side.start(stack, *program).ask, args.ottla)
        ottla(f"topic create load -p {row.partitions} -r {NODES} -c min.insync.replicas=2 -c message.timestamp.type=LogAppendTime")
        leader = json.loads(ottla("topic describe load --output json"))[0]["partitions"][0]["leader"]
        strike = cut_during_a_restart if row.restarts else cut
        with ExitStack() as clients:
            began, arrivals = run_clients(clients, side, row, args.seconds, partial(strike, stack, side, row, leader))
        audit = consumer(stack, f"127.0.0.1:{side.port + 2 * (leader % NODES)}", row)
        while records := audit.consume(100_000, 2):
            for record in (it for it in records if it.partition() == 0):
                arrivals[record.value().decode()].append(record.timestamp()[1] / 1000)
        return {client: longest_pause(times, began, began + args.seconds) for client, times in arrivals.items()}


def longest_pause(times, began, end):
    if not times or times[0] > began:
        return "did not start"
    pause, until = max((b - a, b) for a, b in pairwise([began, *(it for it in times if began < it < end), end]))
    return f"over {pause:.0f}" if until == end else f"{pause:.1f}"


def main():
    parser = parser_with_sides(__doc__)
    parser.add_argument("--only", default="", metavar="NAME", help="one-partition, three-partitions, firewall, or restart")
    parser.add_argument("--seconds", type=int, default=60, help="how long to watch (default: 60)")
    args = parser.parse_args()
    if not os.environ.get("BENCH_NAMESPACE"):
        os.execvp("unshare", ["unshare", "--net", "env", "BENCH_NAMESPACE=1", sys.executable, *sys.argv])
    for line in ("link set lo up", "rule add priority 2 table local", "rule del priority 0"):
        ip(line)
    print(f"| row | client | longest pause in s: {', '.join(it[1] for it in sides_of(args))} |\n|---|---|--:|")
    for row in turns.chosen(args, ROWS):
        sides = [measure(args, row, *it) for it in sides_of(args)]
        for client in sides[0]:
            print(f"| {row.name} | {client} | {', '.join(it.get(client, 'not run') for it in sides)} |", flush=True)


if __name__ == "__main__":
    main()
