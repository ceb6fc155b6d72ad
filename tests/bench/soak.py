#!/usr/bin/env python3
"""Runs several loads on one node at the same time, for long. Prints their latency, and draws it with the node's memory."""

import json
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
from brokers import Ottla, parser_with_sides, plain_environment  # noqa: E402
from chart import Panel, svg  # noqa: E402
from disk import synced_appends  # noqa: E402


def kept(mib):
    return f"-c retention.bytes={mib << 20} -c segment.bytes={mib << 18}"


def measured_loads(share):
    """The commands by name, at a share of their full rates. All have acks=all."""
    large, small, txns = (max(1, round(share * rate)) for rate in (100_000, 1_000, 50))
    return {
        f"{large // 1000} MB/s, 2 consumers": f"e2e --rate {large} -p 4 --consumers 2 --in-flight 100 {kept(256)}",
        f"{small:,} small records/s, 200 partitions": f"e2e --rate {small} --record-size 100 -p 200 --in-flight 100 {kept(4)}",
        f"{txns} transactions/s": f"txn --rate {txns} --producers 4 {kept(4)}",
    }


OLD_BYTES = "512MiB"
WARM_UP_SECONDS = 10
PAUSE_SECONDS = 10
PROBE_PAUSE_SECONDS = 0.01
STALL_MS = 50


def options():
    parser = parser_with_sides(__doc__, against=False)
    add = parser.add_argument
    add("--minutes", type=float, default=60, help="(default: 60)")
    add("--share", type=float, default=1, help="of the rates of the measured loads (default: 1)")
    add("--chart", type=Path, default="soak.svg", metavar="FILE", help="(default: soak.svg)")
    add("--save", type=Path, metavar="FILE", help="keep the results of the loads there, as JSON")
    return parser.parse_args()


def background(ottla):
    """Creates the topics of two further loads. Returns a function that runs each once."""
    old = json.loads(ottla(f"bench consume --keep --once --fill {OLD_BYTES} --output json"))["topic"]
    ottla(f"topic create table -c cleanup.policy=compact -c segment.bytes={16 << 20}")
    updates = "".join(f"{number % 5000} {number:0200}\n" for number in range(50_000))

    def once():
        ottla(f"bench consume --once --topic {old}")
        ottla("produce table --format", "%k %v\n", input=updates)

    return once


def probe(appends, is_over):
    """Syncs a small file beside the node. Returns the milliseconds of the syncs, by second of the loads. They include any wait for a core."""
    time.sleep(WARM_UP_SECONDS)
    start, seconds = time.monotonic(), {}
    while not is_over():
        began = time.monotonic()
        time.sleep(PROBE_PAUSE_SECONDS)
        next(appends)
        ended = time.monotonic()
        # The loads count a record when it arrives, too.
        seconds.setdefault(int(ended - start) + 1, []).append((ended - began - PROBE_PAUSE_SECONDS) * 1e3)
    return seconds


def soak(args, node, stack):
    def start(load):
        words = f"bench {load} -d {args.minutes * 60:.0f}s --warm-up {WARM_UP_SECONDS}s --pid {node.pids[0]} --output json"
        output = stack.enter_context(tempfile.TemporaryFile())
        process = stack.enter_context(subprocess.Popen(node.command(args.ottla, words), env=plain_environment(), stdout=output))
        stack.callback(process.kill)
        return process, output

    once, rounds = background(partial(node.ask, args.ottla)), 0
    # Without direct I/O, this fails now and not after the hour.
    next(appends := synced_appends(node.folder, 4096))
    threads = stack.enter_context(ThreadPoolExecutor(1))
    loads = {name: start(load) for name, load in measured_loads(args.share).items()}

    def is_over():
        return any(process.poll() is not None for process, _ in loads.values())

    syncs = threads.submit(probe, appends, is_over)
    while not is_over():
        began = time.monotonic()
        once()
        rounds += 1
        time.sleep(max(0, began + PAUSE_SECONDS - time.monotonic()))
    results = {}
    for name, (process, output) in loads.items():
        if process.wait() != 0:
            raise SystemExit(f"the load of {name} has failed")
        output.seek(0)
        results[name] = json.load(output)
    print(f"Beside them, {rounds} times: {OLD_BYTES} of old records were read, and 10 MB went to a compacted topic.\n")
    return results, syncs.result()


def own_stalls(timeline, syncs):
    """Counts the points whose slowest record took STALL_MS longer than the probe's slowest sync near that time."""
    count, before = 0, 0
    for point in timeline:
        near = range(before, round(point["second"]) + 2)
        count += (point["max_ms"] or 0) > STALL_MS + max(max(syncs.get(second, [0])) for second in near)
        before = round(point["second"])
    return count


def point_name(timeline):
    """A point of a timeline covers a second, except in runs below 20 seconds or above an hour."""
    step = round(timeline[-1]["second"] / len(timeline), 1)
    return "seconds" if step == 1 else f"periods of {step:g} s"


def report(results, syncs, path):
    points = point_name(next(iter(results.values()))["series"][0]["timeline"])
    heads = ["p50", "p99", "p99.9", "max", f"{points} with over {STALL_MS} ms", f"{points} with {STALL_MS} ms more than the other program", "never sent"]
    print("| " + " | ".join(["ms", *heads]) + " |\n|---" + "|--:" * len(heads) + "|")
    panels = []
    for name, run in results.items():
        series = next(it for it in run["series"] if it["name"] != "produce")
        figures = [f"{series['latency_ms'][key]:.1f}" for key in ("p50", "p99", "p999", "max")]
        figures.append(str(sum((it["max_ms"] or 0) > STALL_MS for it in series["timeline"])))
        figures.append(str(own_stalls(series["timeline"], syncs)))
        print("| " + " | ".join([name, *figures, str(sum(it["missed"] for it in run["series"]))]) + " |")
        lines = {key: [(it["second"], it[f"{key}_ms"]) for it in series["timeline"] if it["p50_ms"]] for key in ("max", "p99", "p50")}
        panels.append(Panel(f"{name}: latency, ms", lines, is_logarithmic=True))
    lines = {key: [(second, of(its)) for second, its in syncs.items()] for key, of in [("max", max), ("p50", median)]}
    panels.append(Panel("another program on this machine: a sync of 4 KiB, ms", lines, is_logarithmic=True))
    slowest = [ms for _, ms in lines["max"]]
    stalls = sum(ms > STALL_MS for ms in slowest)
    print(f"\nThe sync of another program took over {STALL_MS} ms in {stalls} seconds, and at most {max(slowest):.0f} ms.")
    memory = [(it["second"], it["bytes"] / 2**20) for it in run["broker"]["timeline"]]
    cores = run["broker"]["cpu_seconds"] / run["seconds"]
    print(f"\nThe node used {cores:.2f} cores and at most {max(mib for _, mib in memory):.0f} MiB.")
    path.write_text(svg([*panels, Panel("memory of the node, MiB", {"": memory}, is_logarithmic=False)]))


def main():
    args = options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        # With the default of five minutes, the node would need 30 GB more.
        node = Ottla("Ottla", folder, 1, args.port).start(stack, args.ottla, "-Xlog.retention.check.interval.ms=10000")
        results, syncs = soak(args, node, stack)
    if args.save:
        args.save.write_text(json.dumps({**results, "syncs": syncs}))
    report(results, syncs, args.chart)


if __name__ == "__main__":
    main()
