#!/usr/bin/env python3
"""Tests tiered and diskless topics with real processes. README.md describes the stories."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("backup", "clients", "cluster", "streams", "tools")]
import faults
import folder
import keys
import mistakes
from nodes import Cluster
from run import Missing
from support.broker import WORK, Results
from tools import Wrong


def tell(results: Results, name: str, begin: Callable[[ExitStack, Cluster, Cluster], Any], steps: Sequence[Any]) -> None:
    """Runs the steps of one story until the first failure."""
    shutil.rmtree(WORK / "run" / f"tiers-{name}", ignore_errors=True)
    clusters, step = [Cluster(f"tiers-{name}"), Cluster(f"tiers-{name}/new")], name
    with ExitStack() as cleanup:
        try:
            story = begin(cleanup, *clusters)
            for run in steps:
                step = run.__name__.replace("_", " ")
                results.ok(step, run(story))
        except Missing as missing:
            results.skip(step, str(missing))
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            results.fail(step, f"{error} (logs: tests/.work/run/tiers-{name})")
        finally:
            if panics := [line for it in clusters for line in it.close()]:
                results.check(f"{name}: panics", panics)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sample", action="store_true", help="only the faults, with one kill and without Java")
    parser.add_argument("--only", default="", metavar="WORD", help="`faults`, `keys`, `folder`, `mistakes`, or a word of a story in the last two")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # No test may use the endpoint or the keys of the machine.
    for name in [it for it in os.environ if it.startswith("AWS_")]:
        del os.environ[name]
    results = Results("tiers-sample" if options.sample else "tiers")
    if options.only in "faults":
        tell(results, "faults", lambda *site: faults.Story(*site, options.sample), faults.SAMPLE if options.sample else faults.STEPS)
    if not options.sample and options.only in "keys":
        tell(results, "keys", keys.Story, keys.STEPS)
    for step in [] if options.sample else folder.STEPS:
        if options.only in f"folder {step.__name__}":
            tell(results, step.__name__[:12], lambda _cleanup, cluster, _new: folder.Story(cluster), [step])
    for step in [] if options.sample else mistakes.STEPS:
        if options.only in f"mistakes {step.__name__}":
            tell(results, step.__name__[:12], lambda _cleanup, *clusters: mistakes.Story(*clusters), [step])
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
