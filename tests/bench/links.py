#!/usr/bin/env python3
"""Measures a link from Apache Kafka to Ottla: its CPU time for a backlog beside that of MirrorMaker 2, and its lag."""

import argparse
import os
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("clients", "cluster", "tools", "links")]
import run as clients
import tools
from nodes import KafkaNode, until
from sites import HERE, Sites, blocks, flows, page
from support import jvm
from support.broker import binary
from takeover import ACLS

RECORD_BYTES = 1024


def cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def load(cluster, topic, records, rate):
    """Java's producer with its defaults."""
    words = ["--topic", topic, "--num-records", records, "--record-size", RECORD_BYTES, "--throughput", rate, "--bootstrap-server", cluster.bootstrap]
    return subprocess.Popen(tools.command("ProducerPerformance", *words), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def count(cluster, topic):
    found = subprocess.run([binary(), "topic", "offsets", topic, "-b", cluster.bootstrap], capture_output=True, text=True, check=False)
    return sum(it["end"] for it in cluster.ask(f"topic offsets {topic}")) if found.returncode == 0 else 0


def copy(sites, records, more):
    """MB for each CPU second of the target and of `more`. The first third warms Java up."""
    processes, marks = [sites.new.nodes[1].process, *more], []
    while not marks or marks[-1][0] < records:
        time.sleep(0.2)
        marks.append((count(sites.new, "backlog"), sum(map(cpu_seconds, processes))))
    first, last = next(it for it in marks if it[0] >= records / 3), marks[-1]
    return (last[0] - first[0]) * RECORD_BYTES / 1e6 / (last[1] - first[1])


def with_link(sites, records):
    sites.new.run("link", "create", "old", "--source", sites.old.bootstrap, "--topics", "backlog")
    figure = copy(sites, records, [])
    sites.new.run("link", "delete", "old", "--with-copies", "--yes")
    return figure


def with_mirror(sites, records, trial):
    (settings,) = blocks(page("moving-from-kafka.md")["With MirrorMaker 2"], "properties")
    settings = settings.replace("kafka:9092", sites.old.bootstrap).replace("ottla:9092", sites.new.bootstrap).replace("offset.lag.max = 0", "")
    factors = ["", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."]
    settings += "".join(f"{it}replication.factor = 1\n" for it in factors) + "topics = backlog\nplugin.discovery = service_load\n"
    path = sites.new.nodes[1].folder / f"mirror-{trial}.properties"
    path.write_text(settings)
    java = ["java", "-Xmx1g", f"-Dlog4j2.configurationFile={jvm.PEERS / 'log4j2.xml'}", "-cp", f"{clients.mirror_maker_jars()}/*"]
    with subprocess.Popen([*java, "org.apache.kafka.connect.mirror.MirrorMaker", path], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as mirror:
        try:
            figure = copy(sites, records, [mirror])
        finally:
            mirror.kill()
    sites.new.run("topic", "delete", *[it["topic"] for it in sites.new.ask("topic list")], "--yes", "--force")
    return figure


def under_load(sites, seconds, rate):
    """The times from an acknowledgement at the source to a consumer of the copy, and the hold of a promotion, in ms."""
    old, new, (writes, _) = sites.old, sites.new, clients.python(HERE.parent / "cluster" / "producer.py")
    old.ask("topic create probe busy -p 3")
    new.run("link", "create", "old", "--source", old.bootstrap, "--topics", "probe|busy")
    sites.status("--wait")
    reader = subprocess.Popen([binary(), "consume", "probe", "--from-beginning", "-f", r"%p %o\n", "-b", new.bootstrap], stdout=subprocess.PIPE)
    sites.cleanup.callback(reader.kill)
    seen = {}
    threading.Thread(target=lambda: [seen.setdefault(tuple(map(int, it.split())), time.monotonic_ns()) for it in reader.stdout], daemon=True).start()
    writer = sites.writer("direct", writes, old, "probe")
    load(old, "busy", seconds * rate, rate).wait()
    writer.process.kill()
    writer.join()
    until("the copy", lambda: len(seen) >= len(writer.acks))
    lags = [(seen[it.partition, it.offset] - it.time) / 1e6 for it in writer.acks]
    new.run("link", "forward", "old")
    writer, busy = sites.writer("forwarded", writes, new, "probe"), load(new, "busy", 100 * seconds * rate, rate)
    sites.cleanup.callback(busy.kill)
    flows([writer])
    time.sleep(5)
    begin = time.monotonic_ns()
    new.run("link", "promote", "old", "--all", "--allow-everyone")
    flows([writer])
    return lags, writer.longest_gap(begin, time.monotonic_ns())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3_000_000, help="in the backlog")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=30, help="of the load under which the lag is measured; 0 leaves that out")
    parser.add_argument("--rate", type=int, default=20_000, help="its records per second")
    options = parser.parse_args()
    clients.java()
    sites = Sites("bench", KafkaNode)
    try:
        sites.add()
        sites.old.nodes[1].settings += ACLS
        sites.found()
        sites.old.ask("topic create backlog -p 6")
        load(sites.old, "backlog", options.records, -1).wait()
        for trial in range(options.trials):
            link, mirror = with_link(sites, options.records), with_mirror(sites, options.records, trial)
            print(f"MB for each CPU second: link {link:.0f}, MirrorMaker {mirror:.0f}, ratio {link / mirror:.2f}", flush=True)
        if options.seconds:
            lags, held = under_load(sites, options.seconds, options.rate)
            print(f"lag: median {statistics.median(lags):.0f} ms, p99 {statistics.quantiles(lags, n=100)[-1]:.0f} ms; hold: {held:.0f} ms")
    finally:
        sites.close()


if __name__ == "__main__":
    main()
