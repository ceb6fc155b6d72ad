#!/usr/bin/env python3
"""Shows how long a light load waits for the costly work of other clients, and for the monitoring of many groups."""

import re
import socket
import ssl
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.request import Request, urlopen

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))
import light_load  # noqa: E402
from brokers import Ottla, parser_with_sides, print_stalls  # noqa: E402
from network import Network, with_tls  # noqa: E402
from support import wire  # noqa: E402


def addresses(nodes):
    return [f"127.0.0.1:{nodes.port + 2 * number}" for number in range(nodes.nodes)]


def commit(links, group):
    """Returns false while the coordinator is not ready."""
    error, address = next(iter(links.values())).find_coordinator(group)
    return not error and not any(links[address].offset_commit(group, "wide", dict.fromkeys(range(100), 0)).values())


def list_all_topics(address):
    with closing(wire.Connection(address)) as link:
        link.call(wire.METADATA, 1, struct.pack(">i", -1))


# Each of these functions prepares the nodes, and returns what happens during the load.


def nothing(nodes, ottla):
    return lambda: None


def fill_offsets(nodes, ottla):
    ottla("topic create wide -p 100")
    with ExitStack() as stack:
        links = {it: stack.enter_context(closing(wire.Connection(it))) for it in addresses(nodes)}
        for group in (f"group-{number}" for number in range(5_000)):
            while not commit(links, group):
                time.sleep(0.05)


def deleting(nodes, ottla):
    fill_offsets(nodes, ottla)
    return partial(ottla, "topic delete wide --yes")


def rebalancing(nodes, ottla):
    return partial(ottla, "bench rebalance --members 1000 --protocol classic --warm-up 0s -d 1s")


def fill_producers(producers, partitions, nodes, ottla):
    ottla(f"topic create many -p {partitions}")
    now = int(time.time() * 1e3)
    with closing(wire.Connection(nodes.address)) as link:
        for first in range(0, producers, 50):
            for producer in range(first, first + 50):
                link.produce("many", dict.fromkeys(range(partitions), wire.batch([b"x"], producer, 0, 0, now)), acks=1)
            if any(error for _ in range(50) for error, _ in link.produced()[1].values()):
                raise SystemExit("the node has refused some of the producers")
    return lambda: None


def rolling(nodes, ottla):
    fill_producers(200_000, 1, nodes, ottla)
    ottla("topic alter many -c segment.bytes=1048576")
    return partial(ottla, "bench produce --topic many --rate 10 --warm-up 0s -d 300ms")


def monitoring(nodes, ottla):
    fill_offsets(nodes, ottla)
    console = re.search(r"http://[\d.:]+", nodes.ready_lines[0])[0]
    # A call of the console's API starts a survey. Otherwise the node makes one by itself.
    return lambda: [urlopen(Request(console + path, headers={"X-Ottla-Token": "none"})).read() for path in ("/metrics", "/api/v1/overview")]


def fill_tiny(nodes, ottla):
    ottla("topic create tiny -p 24 -r 1")
    ottla("cluster partitions move tiny --to 1 --yes")
    batches = dict.fromkeys(range(24), wire.batch([b"x" * 10], timestamp=int(time.time() * 1e3)))
    with closing(wire.Connection(nodes.address)) as link:
        for _ in range(600):
            for _ in range(50):
                link.produce("tiny", batches, acks=1)
            if any(error for _ in range(50) for error, _ in link.produced()[1].values()):
                raise SystemExit("the node has refused some of the tiny batches")


def catching_up(nodes, ottla):
    fill_tiny(nodes, ottla)
    return partial(ottla, "cluster partitions move tiny --to 1,2 --yes")


def catching_up_widely(nodes, ottla):
    ottla("topic create wide -p 300 -r 1")
    ottla("cluster partitions move wide --to 1 --yes")
    ottla("bench produce --topic wide --num-records 900000")
    return partial(ottla, "cluster partitions move wide --to 1,2 --yes")


def reading(nodes, ottla):
    fill_tiny(nodes, ottla)
    return partial(ottla, "bench consume --topic tiny --connections 2 --warm-up 0s -d 1s")


def compressing(codec, records, nodes, ottla):
    ottla(f"topic create packed -c compression.type={codec} -c compression.zstd.level=19")
    return partial(ottla, f"bench produce --topic packed --batch {records} --connections 2 --in-flight 16 --acks 1 --warm-up 0s -d 1s")


def listing(nodes, ottla):
    for number in range(8):
        ottla(f"topic create quiet-{number} -p 1000")
        # It ends when their logs are open.
        ottla(f"topic offsets quiet-{number}")
    return lambda: list(ThreadPoolExecutor(200).map(list_all_topics, [nodes.address] * 200))


def not_reading(nodes, ottla):
    ottla("topic create bait -p 1")
    ottla("bench produce --topic bait --num-records 20000")
    fetch = struct.pack(">hhihiiiibi", wire.FETCH, 4, 0, -1, -1, 0, 1, 1 << 20, 0, 1) + wire.string("bait") + struct.pack(">iiqi", 1, 0, 0, 1 << 20)

    def attack():
        with ExitStack() as stack:
            for _ in range(600):
                link = stack.enter_context(socket.create_connection(("127.0.0.1", nodes.port), source_address=("127.0.0.2", 0)))
                # The buffers of the sockets take the first answers.
                link.sendall((struct.pack(">i", len(fetch)) + fetch) * 20)
            time.sleep(10)

    return attack


def connecting(nodes, ottla):
    """Only the first message of each handshake, so that the clients need little CPU time."""
    sent = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), sent).do_handshake()
    hello = sent.read()

    def storm():
        with ExitStack() as stack:
            links = [stack.enter_context(socket.create_connection(("127.0.0.1", nodes.port))) for _ in range(1_000)]
            for link in links:
                link.sendall(hello)
            if not all(link.recv(1) for link in links):
                raise SystemExit("the node has closed some of the connections")

    return storm


class Case(NamedTuple):
    nodes: int
    prepare: object
    load: str = "produce --rate 500 --record-size 100"
    settings: tuple = ()
    has_tls: bool = False


NEIGHBOURS = {
    "nothing": Case(1, nothing),
    "a scrape and a survey of 500,000 committed offsets": Case(1, monitoring),
    "the same survey asks a second node": Case(2, monitoring),
    "the topic of these offsets is deleted": Case(1, deleting),
    "1,000 members of a group rebalance": Case(1, rebalancing),
    "a log with 200,000 producers closes a segment": Case(1, rolling),
    "200 logs check 10,000 producers each for expiry": Case(1, partial(fill_producers, 10_000, 200), settings=("-Xlog.retention.check.interval.ms=1000",)),
    "a follower copies 720,000 tiny batches": Case(2, catching_up),
    "two consumers read these batches": Case(1, reading),
    "a follower copies 900 MB of 300 partitions": Case(2, catching_up_widely),
    "two clients send batches of 64 KB that the node must compress": Case(1, partial(compressing, "gzip", 63)),
    "the same with 800 KB": Case(1, partial(compressing, "gzip", 800)),
    "the same with 100 KB, and level 19 of zstd": Case(1, partial(compressing, "zstd", 100)),
    "200 clients ask for the metadata of 8,000 partitions": Case(1, listing),
    "1,000 clients begin a TLS handshake": Case(1, connecting, has_tls=True),
    "600 connections of another machine take no answers, and the load has a consumer": Case(
        1, not_reading, "e2e --rate 3000 --batch 60", (f"-Xqueued.max.request.bytes={128 << 20}",)
    ),
}


def measure(args, case, program):
    """The latency of the load on new nodes, in ms."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        network = with_tls(Network(), folder) if case.has_tls else Network()
        nodes = Ottla("Ottla", folder, case.nodes, args.port, network)
        if args.second_data:
            (nodes.folder / "data-2").symlink_to(stack.enter_context(tempfile.TemporaryDirectory(dir=args.second_data.absolute())))
        nodes.start(stack, program, *case.settings)
        ottla = partial(nodes.ask, args.ottla)
        ottla(f"topic create load -p 4 -r {case.nodes}")
        return light_load.beside(nodes, args.ottla, f"{case.load} --topic load", case.prepare(nodes, ottla), 1, seconds_min=3)


def main():
    parser = parser_with_sides(__doc__, against=False)
    parser.add_argument("--against", type=Path, help="another build of the program")
    parser.add_argument("--turns", type=int, default=3, help="(default: 3)")
    parser.add_argument("--only", default="", metavar="WORDS", help="the cases whose names have these words")
    parser.add_argument("--second-data", type=Path, metavar="DIR", help="a folder on another disk, for the second node")
    args = parser.parse_args()
    measures = {name: partial(measure, args, case) for name, case in NEIGHBOURS.items() if args.only in name}
    if not measures:
        raise SystemExit("--only matches none of these:\n" + "\n".join(NEIGHBOURS))
    print_stalls(args, measures)


if __name__ == "__main__":
    main()
