#!/usr/bin/env python3
"""Shows how long a load with acks=all waits in each step of a rolling restart. Node 3 of three is the one that goes."""

import json
import socket
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
import light_load  # noqa: E402
from brokers import Ottla, parser_with_sides, print_stalls, wait_for_the_disk  # noqa: E402

# The names "A" to "X" have a partition each.
GROUPS = 24
PARTITIONS = 500
COMMITS = 1_000
OFFSET_COMMIT = 8
WARM_UP_SECONDS = 3


def text(string):
    return struct.pack(">h", len(string)) + string.encode()


class Committer:
    """Commits offsets for all partitions of the topic `read`, without a member."""

    def __init__(self, stack, port, group):
        self.socket = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        self.answers = stack.enter_context(self.socket.makefile("rb"))
        body = struct.pack(">hhi", OFFSET_COMMIT, 2, 0) + text("bench") + text(group) + struct.pack(">i", -1) + text("")
        body += struct.pack(">qi", -1, 1) + text("read") + struct.pack(">i", PARTITIONS)
        body += b"".join(struct.pack(">iq", it, 1) + text("") for it in range(PARTITIONS))
        self.request = struct.pack(">i", len(body)) + body

    def commit(self):
        """Whether the node has taken it."""
        self.socket.sendall(self.request)
        return self.answers.read(int.from_bytes(self.answers.read(4), "big")).endswith(b"\0\0")


def coordinators(stack, nodes, ottla, beside):
    """Eight group coordinators move, each with 32 MiB of commits. The leaders of the load stay."""
    ottla(f"topic create -r 1 read -p {PARTITIONS}")
    ottla("topic create -r 2 load -p 6")
    ottla("cluster partitions move read --to 1 --yes")
    ottla("cluster partitions move load --to 1,2 --yes")
    # This creates the topic of the offsets.
    ottla("consume load --group first --until-end")
    time.sleep(3)
    for number in range(GROUPS):
        committer = Committer(stack, nodes.port + 4, chr(ord("A") + number))
        for _ in range(COMMITS):
            if not committer.commit():
                break
    return beside("--rate 200", partial(ottla, "cluster drain 3"))


def leader(_stack, nodes, ottla, _beside):
    """The leader of a busy partition moves, and must truncate a segment of 800 MiB. Only the next record is measured."""
    ottla("topic create -r 3 load -p 1")
    ottla("cluster partitions move load --to 3,1,2 --yes")
    ottla("cluster partitions elect --yes")
    ottla("bench consume --topic load --once --fill 800MiB")
    wait_for_the_disk(nodes.folder)
    with ThreadPoolExecutor(2) as pool:
        load = pool.submit(ottla, "bench produce --topic load --acks 1 --rate 20000 --record-size 100 --batch 1 --in-flight 100 --warm-up 0s -d 30s")
        time.sleep(1)
        assert not load.done(), load.exception()
        pool.submit(ottla, "cluster drain 3")
        # The generator ends with an error when its leader moves. The drain notices that only with its next look.
        assert load.exception(), "the leader has not moved"
        began = time.monotonic()
        ottla("produce load", input="record\n")
        return dict.fromkeys(["p99", "max"], (time.monotonic() - began) * 1e3)


def many_partitions(ottla):
    ottla("topic create -r 3 load -p 1000")
    ottla("bench consume --topic load --once --fill 100MiB")
    ottla("cluster drain 3")
    return "--rate 500 --record-size 100"


def terminate(process):
    process.terminate()
    process.wait()


def stop(_stack, nodes, ottla, beside):
    """A follower of 1,000 partitions stops."""
    return beside(many_partitions(ottla), partial(terminate, nodes.processes[2]))


def start(stack, nodes, ottla, beside):
    """It starts again, and lacks records of each partition."""
    options, process = many_partitions(ottla), nodes.processes[2]
    terminate(process)
    ottla("bench consume --topic load --once --fill 200MiB")

    def is_in_sync():
        return all(len(it["isr"]) == 3 for it in json.loads(ottla("topic describe load --output json"))[0]["partitions"])

    def catch_up():
        nodes.launch(stack, 3, process.args)
        light_load.wait_until(is_in_sync, "node 3 is in sync")

    return beside(options, catch_up)


STEPS = {step.__name__: step for step in (coordinators, leader, stop, start)}


def measure(args, program, step):
    """The latency of the load on new nodes, in ms."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        nodes = Ottla("Ottla", folder, 3, args.port).start(stack, program, f"-Xoffsets.topic.num.partitions={GROUPS}")

        def beside(options, work):
            return light_load.beside(nodes, args.ottla, f"produce --topic load {options}", work, WARM_UP_SECONDS, seconds_min=6)

        return step(stack, nodes, partial(nodes.ask, args.ottla), beside)


def main():
    parser = parser_with_sides(__doc__, against=False)
    parser.add_argument("--against", type=Path, help="another build of the program")
    parser.add_argument("--turns", type=int, default=3, help="(default: 3)")
    parser.add_argument("--only", choices=STEPS, help="one step")
    args = parser.parse_args()
    steps = {name: partial(measure, args, step=step) for name, step in STEPS.items() if args.only in (None, name)}
    print_stalls(args, steps)


if __name__ == "__main__":
    main()
