#!/usr/bin/env python3
"""Fills one node of Ottla and of Apache Kafka, kills or stops it, and measures how long it takes until all partitions answer."""

import json
import os
import select
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
from brokers import parser_with_sides, plain_environment, sides_of  # noqa: E402


def options():
    parser = parser_with_sides(__doc__)
    add = parser.add_argument
    add("--size", default="10GiB", help="how much to produce (default: 10GiB)")
    add("--partitions", default="10", help="(default: 10)")
    add("--load", default="", metavar="OPTIONS", help="of `ottla bench`, such as '--batch 4 -c segment.bytes=10000000'")
    add("--stop", action="store_true", help="send SIGTERM instead of SIGKILL")
    add("--cold", action="store_true", help="drop the node's files from the page cache before the start")
    return parser.parse_args()


def ottla(args, side, *command):
    """Its output, or None if it fails."""
    command = [args.ottla, *command, "-b", side.address, "--timeout", "10m", "--output", "json"]
    done = subprocess.run(command, env=plain_environment(), stdout=subprocess.PIPE, check=False)
    return json.loads(done.stdout) if done.returncode == 0 else None


def kill(pid, number):
    process = os.pidfd_open(pid)
    signal.pidfd_send_signal(process, number)
    select.select([process], [], [])
    os.close(process)


def drop_from_cache(folder):
    os.sync()
    for path in filter(Path.is_file, folder.rglob("*")):
        with open(path) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(args, side, stack):
    filled = ottla(args, side, "bench", "consume", "--keep", "-p", args.partitions, "--fill", args.size, "--duration", "100ms", *args.load.split())
    if not filled:
        raise SystemExit(f"{side.name} could not be filled")
    before = ottla(args, side, "topic", "offsets", filled["topic"])
    command = Path(f"/proc/{side.pids[0]}/cmdline").read_text().split("\0")[:-1]
    began = time.monotonic()
    kill(side.pids[0], signal.SIGTERM if args.stop else signal.SIGKILL)
    print(f"{side.name}: ends after {time.monotonic() - began:.2f} s")
    if args.cold:
        drop_from_cache(side.folder)
    began = time.monotonic()
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = stack.enter_context(subprocess.Popen(command, env=plain_environment(), **quiet))
    stack.callback(process.kill)
    side.pids = [process.pid]
    while not side.is_listening() or not (after := ottla(args, side, "topic", "offsets", filled["topic"])):
        if process.poll() is not None:
            raise SystemExit(f"{side.name} did not start again")
        time.sleep(0.01)
    seconds = time.monotonic() - began
    if after != before:
        raise SystemExit(f"{side.name} has other offsets than before")
    print(f"{side.name}: all partitions answer after {seconds:.2f} s and {side.cpu_seconds():.2f} CPU s; {side.memory_mib():.0f} MiB")


def main():
    args = options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    for kind, name, program in sides_of(args):
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
            measure(args, kind(name, folder, 1, args.port).start(stack, *program), stack)


if __name__ == "__main__":
    main()
