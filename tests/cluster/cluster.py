#!/usr/bin/env python3
"""Tests clusters of real processes under librdkafka and Java producers. README.md describes the stories."""

import argparse
import doctest
import signal
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "clients"), str(HERE.parent / "tools")]
import exactly_once  # noqa: E402
import kafka_tools  # noqa: E402
import ledger  # noqa: E402
import network  # noqa: E402
import run as clients  # noqa: E402
import stories  # noqa: E402
from nodes import Cluster, KafkaNode, Node  # noqa: E402
from support.broker import Results  # noqa: E402
from tools import Wrong  # noqa: E402

NAMES = ("failover", "restart", "destroy", "recover", "grow", "strangers", "emptied", "partition")
STORIES = {name: getattr(stories, name) for name in NAMES} | {"tools": kafka_tools.tools}
STORIES["transactions"] = exactly_once.transactions
PRODUCERS = {
    "librdkafka": lambda: clients.python(HERE / "producer.py"),
    "java": lambda: clients.java(HERE / "LedgerProducer.java"),
}


def run(name, producers, options, results):
    cluster = Cluster(f"cluster-{name}", KafkaNode if options.kafka else Node)
    notes = ledger.Ledger(cluster, producers)
    problems, lines = [], []
    try:
        figures = (STORIES | {"upgrade": stories.upgrade})[name](cluster, notes, options)
        notes.flows()
        lines = ([notes.audit()] if notes.producers else []) + (figures or [])
    except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
        problems.append(f"{error} (logs: tests/.work/run/{cluster.name})")
    finally:
        notes.close()
        problems += cluster.close()
    results.check(name, problems, ("\n" + " " * 19).join(lines))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stories", nargs="*", default=list(STORIES), help=", ".join(STORIES))
    parser.add_argument("--kills", type=int, default=10, help="how often failover kills the leader")
    parser.add_argument("--sample", action="store_true", help="only failover with four kills, restart, emptied and transactions")
    parser.add_argument("--rest", type=float, default=0, help="seconds before each kill, for the back-off of clients to end")
    parser.add_argument("--upgrade-from", metavar="PROGRAM", help="run only a rolling upgrade from this older program")
    parser.add_argument("--kafka", action="store_true", help="run failover with three nodes of Apache Kafka")
    parser.add_argument("--producers", default=",".join(PRODUCERS))
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if doctest.testmod(ledger).failed:
        return 1
    results = Results("cluster-sample" if options.sample else "cluster")
    if options.sample:
        options.kills = 4
        options.stories = [name for name in options.stories if name in ("failover", "restart", "emptied", "transactions")]
    producers = {}
    for name in options.producers.split(","):
        try:
            producers[name], _ = PRODUCERS[name]()
        except clients.Missing as missing:
            results.skip(name, str(missing))
    for name in ["failover"] if options.kafka else ["upgrade"] if options.upgrade_from else options.stories:
        if not producers or (name == "tools" and "java" in results.skips) or (name == "transactions" and "librdkafka" not in producers):
            results.skip(name, "its clients are not installed")
        elif name != "partition" or options.in_namespace:
            run(name, producers, options, results)
        elif network.is_possible():
            again = [sys.executable, "-B", __file__, name, "--in-namespace", "--producers", ",".join(producers)]
            code = subprocess.run([*network.ENTER, *again], check=False).returncode
            results.check("network namespaces", ["see above"] if code else [])
        else:
            results.skip(name, "this user cannot make network namespaces with unshare and ip")
    return len(results.failures) if options.in_namespace else results.close()


if __name__ == "__main__":
    sys.exit(main())
