#!/usr/bin/env python3
"""Runs Kafka Streams, Kafka Connect, MirrorMaker 2, Flink and Spark from their published jars. README.md describes the stories."""

import argparse
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections import Counter
from contextlib import ExitStack
from glob import glob
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("clients", "cluster", "tools")]
import nodes  # noqa: E402
import run as clients  # noqa: E402
from nodes import Cluster, KafkaNode, expect, free_port  # noqa: E402
from support.broker import Results, binary  # noqa: E402
from tools import PEERS, Wrong  # noqa: E402

CONNECT = "org.apache.kafka.connect"
nodes.LIMIT = 400  # a worker of Connect can need minutes to start on a busy machine

# What a story needs: a file of Maven, its profile, and our job.
KAFKA = (PEERS / "pom.xml", "ecosystem", HERE / "WordCount.java")
MIRROR = (PEERS / "pom.xml", "mirror")
FLINK = (HERE / "pom.xml", "flink", HERE / "FlinkCount.java")
SPARK = (HERE / "pom.xml", "spark", HERE / "SparkWords.java")
STORIES = {"streams": KAFKA, "streams_group": KAFKA, "connect": KAFKA, "mirror": MIRROR, "flink": FLINK, "spark": SPARK}


def install(pom, profile, *jobs):
    def build(folder):
        clients.download_jars(pom, folder, profile)
        for job in jobs:
            clients.run([clients.program("javac", "openjdk-25-jdk-headless"), "-proc:none", "-d", folder, "-cp", f"{folder}/*", job])

    return clients.cached(profile, [pom, *jobs], build)


def until(what, look):
    """Looks only once a second, because each look starts a program."""
    return nodes.until(what, lambda: time.sleep(1) or look())


def lines(values):
    return "".join(f"{value}\n" for value in values)


def produce(cluster, topic, values):
    command = [binary(), "produce", topic, "--bootstrap", cluster.bootstrap]
    subprocess.run(command, input=lines(values), text=True, capture_output=True, check=True)


def same(what, found, wanted):
    if found != wanted:
        at = next((at for at, (a, b) in enumerate(zip(found, wanted)) if a != b), min(len(found), len(wanted)))
        raise Wrong(f"{what}: {len(found)} of {len(wanted)}; at {at}: {found[at : at + 3]}, expected {wanted[at : at + 3]}")


class Program:
    """A process whose output goes to a file."""

    def __init__(self, command, path, cleanup):
        self.command, self.path = command, path
        self.start()
        cleanup.callback(self.kill)

    def start(self):
        with open(self.path, "ab") as out, open(self.path.with_suffix(".log"), "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def check(self):
        if self.process.poll() not in (None, -signal.SIGKILL):
            raise Wrong(f"{self.path.stem} has ended: {clients.tail(self.path.with_suffix('.log'))}")

    def lines(self):
        self.check()
        return self.path.read_text().split("\n")[:-1]


class Stories:
    def __init__(self, cluster, jars, options, cleanup):
        self.cluster, self.jars, self.options, self.cleanup = cluster, jars, options, cleanup
        self.folder, self.jobs = cluster.nodes[1].folder, []
        events = (clients.real_input() or clients.stand_in())[: options.records]
        self.paths = [path for _, event in events for path in json.loads(event)["files"]]
        self.words = Counter(word for path in self.paths for word in path.split("/"))

    def java(self, name, main, settings):
        file = self.folder / f"{name}.properties"
        file.write_text(lines(f"{key}={value}" for key, value in settings.items()))
        flags = ["-Xmx640m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={self.folder}"]
        flags += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.nio", "java.util", "sun.nio.ch")]
        flags += [f"-Dlog4j2.configurationFile={PEERS / 'log4j2.xml'}", "-cp", f"{self.jars}:{self.jars}/*"]
        self.jobs.append(Program(["java", *flags, main, file], file.with_suffix(".out"), self.cleanup))
        return self.jobs[-1]

    def reader(self, cluster, topic, form="%v\\n"):
        until(f"the topic {topic}", lambda: topic in [row["topic"] for row in cluster.ask("topic list")])
        command = [binary(), "consume", topic, "--from-beginning", "--read-committed", "-f", form]
        return Program([*command, "--bootstrap", cluster.bootstrap], self.folder / f"{topic}.out", self.cleanup)

    def open_transactions(self, topic):
        return {(row["partition"], row["open_from"]) for row in self.cluster.ask(f"txn producers {topic} --open")}

    def kill_at_work(self, unfinished, feed, programs):
        """Feeds all paths. Meanwhile it kills programs and brokers in turn, each when `unfinished` returns something new."""
        left, seen = list(self.paths), set()

        def is_open():
            for job in self.jobs:
                job.check()
            size = len(left) // (20 * self.options.kills) + 1
            feed(left[:size])
            del left[:size]
            new = unfinished() - seen
            seen.update(new)
            return new

        for number in range(self.options.kills):
            until("unfinished work", is_open)
            if number % 2:
                node = self.cluster.nodes[number // 2 % 3 + 1]
                node.kill()
                self.cluster.start([node])
                self.cluster.heal()
            else:
                program = programs(number // 2)
                program.kill()
                is_open()
                program.start()
        feed(left)

    def aborted(self, topic, committed):
        return len(self.cluster.run("consume", topic, "-o", ":end", "--read-uncommitted", "-f", "%o\\n").splitlines()) - committed

    def count_words(self, programs):
        counts, words = self.reader(self.cluster, "counts", "%k\\t%v\\n"), self.words
        self.kill_at_work(lambda: self.open_transactions("counts"), lambda some: produce(self.cluster, "paths", some), programs)
        until("all counts", lambda: len(counts.lines()) >= words.total())
        until("the end of all transactions", lambda: not self.cluster.ask("txn producers --open"))
        found = sorted(counts.lines(), key=lambda line: line.split("\t")[0])
        same("counts", found, [f"{word}\t{n + 1}" for word in sorted(words) for n in range(words[word])])
        return f"{len(found)} counts of {len(words)} words are exact; {self.aborted('counts', len(found))} were aborted"

    def streams(self, protocol="classic"):
        self.cluster.run("topic", "create", "paths", "counts", "--partitions", 3)
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "application.id": "word-count",
            "processing.guarantee": "exactly_once_v2",
            "group.protocol": protocol,
            "transaction.timeout.ms": 30000,
            "commit.interval.ms": 2000,
            # Without the cache each word has a record for each count, so no two errors can cancel out.
            "statestore.cache.max.bytes": 0,
        }
        if protocol == "classic":
            settings["consumer.session.timeout.ms"] = 10000
        apps = [self.java(f"app-{n}", "WordCount", settings | {"state.dir": self.folder / f"state-{n}"}) for n in (0, 1)]
        return self.count_words(lambda number: apps[number % 2])

    def streams_group(self):
        return self.streams("streams")

    def flink(self):
        self.cluster.run("topic", "create", "paths", "counts", "--partitions", 3)
        checkpoints = self.folder / "checkpoints"
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "checkpoints": checkpoints,
            "naming": self.options.flink_naming,
            "execution.checkpointing.interval": "3s",
            "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
            "restart-strategy.type": "none",
        }
        job = self.java("flink", "FlinkCount", settings)

        def victim(number):
            # Right after a checkpoint, the next process must commit the open transactions. Otherwise it must abort them.
            if number % 2 == 0:
                old = set(glob(f"{checkpoints}/*/*/_metadata"))
                nodes.until("a checkpoint", lambda: set(glob(f"{checkpoints}/*/*/_metadata")) - old)
            return job

        return self.count_words(victim)

    def spark(self):
        self.cluster.run("topic", "create", "paths", "words", "--partitions", 3)
        checkpoints, files = self.folder / "checkpoints", self.folder / "files"
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "files": files,
            "spark.driver.host": "127.0.0.1",
            "spark.ui.enabled": "false",
            "spark.sql.streaming.checkpointLocation": checkpoints,
            # Each micro-batch keeps a list of its own files.
            "spark.sql.streaming.fileSink.log.compactInterval": 1_000_000,
        }
        job = self.java("spark", "SparkWords", settings)

        def feed(some):
            """Commits `some`. This aborts the transaction before it, which Spark must skip."""
            command = [binary(), "produce", "paths", "--txn", "feed", "--bootstrap", self.cluster.bootstrap]
            nodes.until("the markers", lambda: not self.open_transactions("paths"))
            with subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as zombie:
                print("aborted", file=zombie.stdin, flush=True)
                nodes.until("a record to abort", lambda: self.open_transactions("paths"))
                zombie.kill()
            subprocess.run(command, input=lines(some), text=True, capture_output=True, check=True)

        def unfinished():
            """Micro-batches that have begun. The first is left out, so that a restart finds a checkpoint."""
            begun, ended = ({it.name for it in checkpoints.glob(f"files/{log}/[1-9]*")} for log in ("offsets", "commits"))
            return begun - ended

        def written():
            """The sink's log names the files that count."""
            entries = [json.loads(line) for log in files.glob("_spark_metadata/[0-9]*") for line in log.read_text().splitlines()[1:]]
            return [line for entry in entries for line in (files / Path(entry["path"]).name).read_text().splitlines()]

        topic = self.reader(self.cluster, "words")
        self.kill_at_work(unfinished, feed, lambda _: job)
        until("all words", lambda: min(len(set(written())), len(set(topic.lines()))) >= self.words.total())
        same("words in files", sorted(line.split("\t")[0] for line in written()), sorted(self.words.elements()))
        same("words in the topic", sorted(set(topic.lines())), sorted(written()))
        return f"the files have {len(written())} words, each once; the topic has them all, and {len(topic.lines()) - len(written())} repeats"

    def connect(self):
        source, sink = self.folder / "source.txt", self.folder / "sink.txt"
        source.touch()
        self.cluster.run("topic", "create", "lines", "--partitions", 1)
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": "connect",
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "plugin.discovery": "service_load",
            "scheduled.rebalance.max.delay.ms": 0,
            **{f"{part}.converter": f"{CONNECT}.storage.StringConverter" for part in ("key", "value")},
            **{f"{part}.storage.topic": f"connect-{part}" for part in ("config", "offset", "status")},
        }
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(2)]
        main = f"{CONNECT}.cli.ConnectDistributed"
        workers = {at: self.java(f"worker-{n}", main, settings | {"listeners": f"http://{at}"}) for n, at in enumerate(addresses)}

        def rest(path, body=None):
            data, method = (json.dumps(body).encode(), "PUT") if body else (None, "GET")
            for at in addresses:
                request = urllib.request.Request(f"http://{at}/connectors/{path}", data, {"Content-Type": "application/json"}, method=method)
                try:
                    return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60))
                except OSError:
                    continue  # the worker starts or rebalances
            return {}

        def feed(some):
            with open(source, "a") as file:
                file.write(lines(some))

        def task():
            return until("the source task", lambda: rest("source/status").get("tasks"))[0]

        config = {"connector.class": "FileStreamSource", "file": str(source), "topic": "lines", "exactly.once.support": "required"}
        config |= {"transaction.boundary": "interval", "transaction.boundary.interval.ms": "3000"}
        until("the source", lambda: rest("source/config", config))
        self.kill_at_work(lambda: self.open_transactions("lines"), feed, lambda _: workers[task()["worker_id"]])
        # The file sink writes at least once, so it starts after the kills.
        until("the sink", lambda: rest("sink/config", {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"}))
        # Connect ends a transaction only when its source has more records.
        until("all lines", lambda: feed(["the end"]) or sink.exists() and "\nthe end\n" in sink.read_text())
        same("lines", sink.read_text().split("\nthe end\n")[0].split("\n"), self.paths)
        expect("the source task", task()["state"], "RUNNING")
        written = self.cluster.run("consume", "lines", "-o", ":end", "--read-uncommitted").splitlines()
        return f"{len(self.paths)} lines arrived once and in order; {written.index('the end') - len(self.paths)} were aborted"

    def mirror(self):
        clients.java()
        kafka = Cluster("ecosystem-kafka", KafkaNode)
        self.cleanup.callback(kafka.close)
        node = kafka.add()
        node.configure("broker,controller", [node])
        with open(node.file, "a") as file:
            for topic in ("offsets.topic", "transaction.state.log"):
                file.write(f"{topic}.replication.factor=1\n{topic}.num.partitions=3\n")
            file.write("transaction.state.log.min.isr=1\n")
        kafka.start([node])
        settings = {"clusters": "kafka,ottla", "topics": "paths", "dedicated.mode.enable.internal.rest": "true"}
        settings |= {"listeners": f"http://127.0.0.1:{free_port()}", "plugin.discovery": "service_load"}
        topics = ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "config.storage.", "offset.storage.", "status.storage.")
        settings |= {f"{topic}replication.factor": -1 for topic in topics}
        sides = {"kafka": (kafka, "ottla"), "ottla": (self.cluster, "kafka")}
        for name, (cluster, other) in sides.items():
            settings |= {f"{name}.bootstrap.servers": cluster.bootstrap, f"{name}->{other}.enabled": "true"}
            settings[f"{name}.exactly.once.source.support"] = "enabled"
            cluster.run("topic", "create", "paths", "--partitions", 1)
            produce(cluster, "paths", self.paths)
        self.java("mirror", f"{CONNECT}.mirror.MirrorMaker", settings)
        for cluster, other in sides.values():
            copy = self.reader(cluster, f"{other}.paths")
            until(f"the copy from {other}", lambda: len(copy.lines()) >= len(self.paths))
            same(f"the copy from {other}", copy.lines(), self.paths)
        return f"{len(self.paths)} records in each direction"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stories", nargs="*", default=list(STORIES), help=", ".join(STORIES))
    parser.add_argument("--kills", type=int, default=6, help="of programs and brokers in turn")
    parser.add_argument("--records", type=int, help="only the first so many events of the input")
    parser.add_argument("--flink-naming", default="INCREMENTING", choices=["INCREMENTING", "POOLING"], help="of transactional ids")
    options = parser.parse_args()
    if unknown := set(options.stories) - set(STORIES):
        parser.error(f"there is no story {min(unknown)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ |= {"OTTLA_OFFSETS_TOPIC_NUM_PARTITIONS": "3", "OTTLA_TRANSACTION_STATE_LOG_NUM_PARTITIONS": "3"}
    os.environ |= {f"OTTLA_GROUP_STREAMS_{bound}SESSION_TIMEOUT_MS": "15000" for bound in ("", "MIN_")}
    results = Results("ecosystem")
    for name in options.stories:
        cluster, problems, detail = Cluster(f"ecosystem-{name}"), [], ""
        try:
            jars = install(*STORIES[name])
            cluster.found()
            with ExitStack() as cleanup:
                detail = getattr(Stories(cluster, jars, options, cleanup), name)()
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError, clients.Missing) as error:
            problems.append(f"{error} (logs: tests/.work/run/{cluster.name})")
        finally:
            problems += cluster.close()
        results.check(name, problems, detail)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
