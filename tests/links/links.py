#!/usr/bin/env python3
"""Tests links between clusters of real processes. Apache Kafka is the source, where that is possible.

  links.py [--sample] [STORY...]      with --sample: without Java, so Ottla stands in for Kafka, in the quick stories
"""

import argparse
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("clients", "cluster", "tools")]
import run as clients
from checks import abandoned, changed_after_failover, differences, reversed_early
from detours import chained, cramped, grown, hidden, restored
from failover import failover
from nodes import KafkaNode, Node
from sites import Sites
from situations import changes, groups, parts, secured
from support.broker import Results
from takeover import takeover
from tools import Wrong
from words import counted

# Each with its source.
SOURCES = dict.fromkeys([changes, groups, secured, restored, grown, hidden, abandoned, takeover], KafkaNode)
SOURCES |= dict.fromkeys([parts, chained, cramped, differences, reversed_early, changed_after_failover, failover, counted], Node)
STORIES = {it.__name__: (it, kind) for it, kind in SOURCES.items()}
# The sample runs in two lanes, because its stories wait most of the time. Those with a Python client share one.
SAMPLE = [["groups", "failover"], ["secured", "grown", "abandoned", "differences", "changed_after_failover"]]


def tell(names, is_sample, results):
    for name in names:
        story, kind = STORIES[name]
        sites = Sites(name, Node if is_sample else kind, is_sample)
        try:
            if sites.is_kafka:
                clients.java()
            results.ok(name, story(sites) or "")
        except clients.Missing as missing:
            results.skip(name, str(missing))
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            results.fail(name, f"{error} (logs: tests/.work/run/links-{name}-*)")
        finally:
            if panics := sites.close():
                results.check(name, panics)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("stories", nargs="*", help=", ".join(STORIES))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results = Results("links-sample" if options.sample else "links")
    first, *others = [options.stories] if options.stories else SAMPLE if options.sample else [STORIES]
    with ThreadPoolExecutor() as pool:
        lanes = [pool.submit(tell, it, options.sample, results) for it in others]
        tell(first, options.sample, results)
    for lane in lanes:
        lane.result()
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
