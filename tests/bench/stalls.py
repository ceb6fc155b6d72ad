#!/usr/bin/env python3
"""Shows how long a light load waits for each kind of work that a node does by itself. The machine is mostly idle meanwhile."""

import sys
import tempfile
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
import light_load  # noqa: E402
from brokers import Ottla, parser_with_sides, print_stalls  # noqa: E402

WARM_UP_SECONDS = 3
SETTINGS = ["-Xlog.retention.check.interval.ms=3000", "-Xlog.cleaner.backoff.ms=100"]


class Work(NamedTuple):
    """The options of the topic and of the load, what the topics `load` and `table` get before, and a command during the load."""

    topic: str = "-p 1"
    load: str = "--rate 200"
    fill: str = ""
    updates: int = 0
    during: str = ""
    quiet_partitions: int = 0
    settings: str = ""
    # The load goes on until this topic has half of its size.
    shrinks: str = ""
    # The load goes on until the logs of this topic are open.
    creates: str = ""


ROLLING = Work("-p 100 -c segment.ms=6000", "--rate 1000 --record-size 100")
DELETION = Work(f"-p 1 -c segment.bytes={4 << 20}", fill="240MiB", during="topic alter load -c retention.bytes=1", shrinks="load")
WORKS = {
    "nothing": Work(),
    "a segment is closed each second": Work(f"-p 1 -c segment.bytes={2 << 20}", "--rate 2000 --batch 10"),
    "a segment of 1 GiB is closed": Work(load="--rate 16000 --batch 80", fill="920MiB"),
    "100 partitions close their segments together": ROLLING,
    "the same, with segment.jitter.ms": ROLLING._replace(topic=f"{ROLLING.topic} -c segment.jitter.ms=3000"),
    "retention deletes 60 segments": DELETION,
    "the same, and four are closed each second": DELETION._replace(load="--rate 16000 --batch 80"),
    "retention deletes a segment in each of 100 partitions": DELETION._replace(topic=f"-p 100 -c segment.bytes={1 << 20}", fill="150MiB"),
    "retention checks 500 partitions": Work("-p 500", "--rate 1000 --record-size 100"),
    "2,000 partitions are deleted, and a segment is closed each second": Work(
        f"-p 1 -c segment.bytes={2 << 20}", "--rate 2000 --batch 10", quiet_partitions=2_000, during="topic delete quiet --yes"
    ),
    "the same, but they are created": Work(f"-p 1 -c segment.bytes={2 << 20}", "--rate 2000 --batch 10", during="topic create more -p 2000", creates="more"),
    "100 MB of another topic are compacted": Work(updates=500_000, during="topic alter table -c cleanup.policy=compact", shrinks="table"),
    "the metadata of 5,000 partitions get a snapshot": Work(
        quiet_partitions=5_000,
        settings="-Xmetadata.log.max.record.bytes.between.snapshots=1",
        during="topic alter load -c retention.ms=3600000",
    ),
}


def stored_bytes(nodes, topic):
    """The size of its closed segments."""
    total = 0
    for log in nodes.folder.glob(f"data-*/{topic}-*") if topic else []:
        for segment in sorted(log.glob("*.log"))[:-1]:
            with suppress(FileNotFoundError):
                total += segment.stat().st_size
    return total


def measure(args, program, work):
    """The latency of the load on new nodes, in ms."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        node = Ottla("Ottla", folder, args.nodes, args.port).start(stack, program, *SETTINGS, *work.settings.split())
        ottla = partial(node.ask, args.ottla)
        create = f"topic create -r {args.nodes}"
        ottla(f"{create} load {work.topic}")
        if work.quiet_partitions:
            ottla(f"{create} quiet -p {work.quiet_partitions}")
            # It ends when their logs are open.
            ottla("topic offsets quiet")
        if work.fill:
            ottla(f"bench consume --topic load --once --fill {work.fill}")
        if work.updates:
            ottla(f"{create} table -p 1 -c segment.bytes={16 << 20}")
            ottla("produce table --format", "%k %v\n", input="".join(f"{it % 50_000} {it:0200}\n" for it in range(work.updates)))

        def act():
            before = stored_bytes(node, work.shrinks)
            if work.during:
                ottla(work.during)
            if work.shrinks:
                light_load.wait_until(lambda: stored_bytes(node, work.shrinks) < before / 2, f"the topic {work.shrinks} is smaller")
            if work.creates:
                ottla(f"topic offsets {work.creates}")

        return light_load.beside(node, args.ottla, f"produce --topic load {work.load}", act, WARM_UP_SECONDS, seconds_min=6)


def main():
    parser = parser_with_sides(__doc__, against=False)
    parser.add_argument("--against", type=Path, help="another build of the program")
    parser.add_argument("--turns", type=int, default=3, help="(default: 3)")
    parser.add_argument("--nodes", type=int, default=1, help="each has a replica of all partitions (default: 1)")
    parser.add_argument("--only", default="", metavar="WORDS", help="the kinds of work whose names have these words")
    args = parser.parse_args()
    works = {name: work for name, work in WORKS.items() if args.only in name}
    if not works:
        raise SystemExit("--only matches none of these:\n" + "\n".join(WORKS))
    print_stalls(args, {name: partial(measure, args, work=work) for name, work in works.items()})


if __name__ == "__main__":
    main()
