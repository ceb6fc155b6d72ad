"""Measures the latency of a light load during other work."""

import json
import signal
import subprocess
import time
from contextlib import ExitStack

from brokers import plain_environment, wait_for_the_disk

# For the generator to connect, and for its last records.
MARGIN_SECONDS = 0.5


def beside(side, program, load, work, warm_up=0.5, seconds_min=0):
    """The latencies of `ottla bench LOAD` in ms, from before `work()` until after it."""
    wait_for_the_disk(side.folder)
    command = side.command(program, f"bench {load} --in-flight 100 --warm-up {warm_up * 1e3:.0f}ms -d 1h --output json")
    with ExitStack() as stack:
        process = subprocess.Popen(command, env=plain_environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        stack.callback(stack.enter_context(process).kill)
        time.sleep(warm_up + 2 * MARGIN_SECONDS)
        began = time.monotonic()
        work()
        time.sleep(max(MARGIN_SECONDS, began + seconds_min - time.monotonic()))
        seconds = time.monotonic() - began
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate(timeout=120)
    report = json.loads(output) if output else {"error": errors or "it has no result"}
    # Its latencies would lack the records that never got an answer.
    if report["error"]:
        raise SystemExit(f"the light load on {side.name} has failed: {report['error']}")
    if report["seconds"] < seconds:
        raise SystemExit(f"the light load on {side.name} was still warming up when the work began: run it again")
    return report["series"][0]["latency_ms"]


def wait_until(holds, what, seconds=120):
    """For work that goes on after its command has ended."""
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit(f"waited in vain until {what}")
        time.sleep(2)
