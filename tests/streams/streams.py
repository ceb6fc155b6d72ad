#!/usr/bin/env python3
"""Runs applications of ottla-streams with real brokers. README.md describes the stories."""

import argparse
import json
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack

import programs
import upgrade
from programs import FAST_START, HERE, Program, properties

# isort: split
import nodes
import run as clients
from nodes import Cluster, KafkaNode, Node, until
from support.broker import Results, binary
from tools import PEERS, Wrong, want

sys.path.append(str(HERE.parent / "monitoring"))
from prometheus import SHIPPED, expressions

nodes.LIMIT = 400  # a debug build on a busy machine
STORIES = "change", "reset", "monitoring", "upgrade", "take_over", "upgrade_oldest", "smoke", "relational", "record_upgrade"
SAMPLE = STORIES[:4]  # These need no Java.
SMOKE_TOPICS = "data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk"
RELATIONAL_TOPICS = "in-article in-comment out-augmented-article out-augmented-comment"


class Stories:
    def __init__(self, cluster, options, cleanup):
        self.cluster, self.options, self.cleanup = cluster, options, cleanup
        self.folder = cluster.nodes[1].folder
        self.words, self.dice = Counter(), random.Random(1)

    def rust(self, name, application, instance="rust"):
        command = [programs.applications(True), name, self.cluster.bootstrap, application, self.folder / instance, 64]
        return Program(command, self.folder / instance, self.cleanup)

    def java(self, instance, *arguments):
        command = programs.java(HERE.parent / "ecosystem" / "WordCount.java", self.folder, FAST_START)
        return Program([*command, *arguments], self.folder / instance, self.cleanup)

    def create(self, topics, partitions):
        self.cluster.run("topic", "create", *topics.split(), "--partitions", partitions)

    def produce(self, topic, text, *more):
        command = [binary(), "produce", topic, "--bootstrap", self.cluster.bootstrap, "--timeout", f"{nodes.LIMIT}s", *more]
        subprocess.run(command, input=text, text=True, capture_output=True, check=True)

    # Word counts.

    def start_counting(self):
        self.create("paths counts", 3)
        command = [binary(), "consume", "counts", "--from-beginning", "--read-committed", "-f", "%k %v\\n"]
        command += ["--bootstrap", self.cluster.bootstrap, "--timeout", f"{nodes.LIMIT}s"]
        self.counts = Program(command, self.folder / "counts", self.cleanup)

    def feed(self):
        paths = [[f"w{self.dice.randrange(40)}" for _ in range(4)] for _ in range(100)]
        self.words.update(word for path in paths for word in path)
        self.produce("paths", "".join(f"{n} {'/'.join(path)}\n" for n, path in enumerate(paths)), "-f", "%k %v\\n")

    def await_counts(self, app):
        """Waits for all counts so far. Each word must have 1, 2, 3 and so on, once and in order."""
        until("all counts", lambda: app.check() or self.counts.check() or len(self.counts.lines()) >= self.words.total())
        found = {}
        for word, count in map(str.split, self.counts.lines()):
            found.setdefault(word, []).append(int(count))
        for word, count in self.words.items():
            nodes.expect(f"the counts of {word}", found.get(word), list(range(1, count + 1)))

    def java_counts(self, instance):
        settings = {
            "bootstrap.servers": self.cluster.bootstrap,
            "application.id": "word-count",
            "processing.guarantee": "exactly_once_v2",
            "group.protocol": self.options.java_protocol,
            "state.dir": self.folder / instance,
            "statestore.cache.max.bytes": 0,
        }
        if self.options.java_protocol == "classic":
            settings |= {"consumer.session.timeout.ms": 6000, "consumer.heartbeat.interval.ms": 1000}
        return self.java(instance, "WordCount", properties(self.folder / f"{instance}.properties", settings))

    def take_over(self):
        """Each application stops with new input, which it may or may not have processed."""
        self.start_counting()
        turns = [
            (lambda: self.java_counts("java"), 128 + signal.SIGTERM),
            (lambda: self.rust("paths", "word-count"), 0),
        ]
        for start, code in turns:
            app = start()
            self.feed()
            self.await_counts(app)
            self.feed()
            app.stop(code)
        app = self.java_counts("java-again")
        self.feed()
        self.await_counts(app)
        return f"{self.words.total()} counts from Java, Rust and Java again are exact"

    def change(self):
        self.start_counting()
        for name in "paths", "more-paths", "paths":
            app = self.rust(name, "word-count")
            self.feed()
            self.await_counts(app)
            app.stop()
        return f"{self.words.total()} counts of three deployments are exact"

    def times(self):
        partitions = self.cluster.ask("group describe word-count")[0]["partitions"]
        return [it["metadata"] for it in partitions if it["topic"] == "paths" and it["metadata"]]

    def reset(self):
        self.start_counting()
        app = self.rust("paths", "word-count")
        self.feed()
        self.await_counts(app)
        self.cluster.run("group", "reset-streams", "word-count", "--yes", code=7)
        app.stop()
        times = self.times()
        for target, expected in ("current+1", times), ("start", []):
            self.cluster.run("group", "seek", "word-count", "--to", target, "--topic", "paths", "--yes")
            nodes.expect(f"the committed times after a seek to {target}", (bool(times), self.times()), (True, expected))
        self.cluster.run("group", "reset-streams", "word-count", "--yes")
        app.start()
        total = self.words.total()
        until("all counts again", lambda: app.check() or len(self.counts.lines()) >= 2 * total)
        counts = self.counts.lines()
        nodes.expect("the counts after the reset", sorted(counts[total:]), sorted(counts[:total]))
        return f"{total} counts start again at 1, with the old state directory"

    def monitoring(self):
        """Gives the metrics of a real instance to the queries of the dashboard and of the alerts."""
        clients.program("prometheus", "prometheus")  # Before Debian 13, this package has promtool.
        promtool = clients.program("promtool", "promtool")
        self.start_counting()
        self.produce("paths", "\n", "--tombstone", "--partition", "0")
        app = self.rust("paths", "word-count")
        # The metrics show the first round by the time that the second one is committed.
        for _ in range(2):
            self.feed()
            self.await_counts(app)
        app.stop()
        lines = [line for line in app.lines() if line != "ready"]
        samples = [line.rsplit(" ", 1) for line in lines if not line.startswith("#")]
        series = [{"series": name.replace("{", '{instance="1",'), "values": f"0+{value}x10"} for name, value in samples]
        # This application does not rely on the keys of its source, so it lacks this series.
        series.append({"series": 'ottla_streams_misplaced_records_total{application="word-count"}', "values": "0+1x10"})
        alerts = (SHIPPED / "streams" / "alerts.yaml").read_text()
        queries = expressions(SHIPPED / "streams" / "dashboard.json") + re.findall(r"ottla_streams_\w+", alerts)
        tests = [{"expr": f"count({it}) > bool 0", "eval_time": "10m", "exp_samples": [{"value": 1}]} for it in queries]
        file = self.folder / "queries.yaml"
        file.write_text(json.dumps({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": tests}]}))
        for arguments in ["check", "metrics"], ["test", "rules", file]:
            text = "".join(f"{line}\n" for line in lines)
            done = subprocess.run([promtool, *arguments], input=text, text=True, capture_output=True, check=False)
            if done.returncode:
                raise Wrong(f"promtool {arguments[0]}: {done.stdout}{done.stderr}")
        return f"{len(queries)} queries have results"

    # The state of an earlier build.

    def run_part(self, part, state):
        """Sends a part of the input, runs the applications until their results are right, and returns their metrics."""
        for topic in upgrade.TOPICS:
            lines = (f"{time} {key} {value}\n" for time, key, value in upgrade.records(topic, range(part, part + 1)))
            self.produce(topic, "".join(lines), "-f", "%T %k %v\\n")
        metrics = []
        for name in upgrade.APPLICATIONS:
            app, expected = self.rust(name, name, f"{state}-{name}"), upgrade.results(name, part + 1)
            command = [binary(), "consume", f"{name}-out", "--from-beginning", "--read-committed", "-f", "%k %v\\n"]
            command += ["--bootstrap", self.cluster.bootstrap, "--timeout", f"{nodes.LIMIT}s"]
            reader = Program(command, self.folder / f"{name}-out", self.cleanup)
            until("all results", lambda a=app, r=reader, e=expected: a.check() or r.check() or len(r.lines()) >= len(e))
            app.stop()
            nodes.expect(f"the results of {name}", upgrade.final(name, reader.lines()), upgrade.final(name, expected))
            reader.kill()
            metrics += app.lines()
        return metrics

    def record_upgrade(self):
        """Writes the archive. OTTLA_BIN and OTTLA_APPLICATIONS name the earlier build."""
        self.create(" ".join([*upgrade.TOPICS, *(f"{name}-out" for name in upgrade.APPLICATIONS)]), 1)
        self.run_part(0, "old")
        node = self.cluster.nodes[1]
        node.stop()
        upgrade.pack({"node": node.data} | {f"old-{name}": self.folder / f"old-{name}" for name in upgrade.APPLICATIONS})
        return f"wrote {upgrade.ARCHIVE.name}"

    def upgrade_oldest(self):
        return self.upgrade(upgrade.OLDEST_ARCHIVE)

    def upgrade(self, archive=upgrade.ARCHIVE):
        node = self.cluster.nodes[1]
        node.destroy()
        upgrade.unpack(archive, self.folder)
        shutil.move(self.folder / "node", node.data)
        self.cluster.start([node])
        for part, state in (1, "old"), (2, "new"):
            restored = [line for line in self.run_part(part, state) if line.startswith("ottla_streams_restored")]
            nodes.expect(f"whether the {state} directories need no restore", [it.endswith(" 0") for it in restored], [state == "old"] * 2)
        return "windows and joins go on from the old state directories, and from the old changelogs"

    # Kafka's drivers.

    def judge(self, name, progress, *arguments):
        """Runs a driver, and kills instances and brokers in turn. `progress` tells which part of the input it has sent."""
        apps = [self.rust(name, name, f"rust-{n}") for n in (0, 1)]
        for app in apps:
            app.await_line("ready")
        driver = self.java("driver", *arguments)
        kills = self.options.kills
        for number in range(kills):
            due = (number + 1) / (kills + 2)
            until("more input", lambda due=due: time.sleep(0.4) or driver.check() or progress(driver) >= due)
            if number % 2:
                node = self.cluster.nodes[number // 2 % len(self.cluster.nodes) + 1]
                node.kill()
                self.cluster.start([node])
            else:
                app = apps[number // 2 % 2]
                app.check()
                app.kill()
                app.start()
                app.await_line("ready")
        while driver.process.poll() is None:  # The drivers have their own time limits.
            for app in apps:
                app.check()
            time.sleep(0.5)
        for app in apps:
            app.stop()
        return driver

    def smoke(self):
        self.create(SMOKE_TOPICS, self.options.partitions)
        settings = {"bootstrap.servers": self.cluster.bootstrap, "processing.guarantee": "exactly_once_v2"}
        file = properties(self.folder / "driver.properties", settings)
        main = "org.apache.kafka.streams.tests.StreamsSmokeTest", file, "run"
        driver = self.judge("smoke", lambda it: it.out.read_text().count("00 records produced") / 200, *main)
        verdict = driver.out.read_text().partition("Result Verification")[2] or clients.tail(driver.log)
        want(verdict, "^recordGenerated=20000$", "^recordProcessed=20000$", "^ALL-RECORDS-DELIVERED$", "^SUCCESS$")
        return f"SUCCESS after {self.options.kills} kills"

    def relational(self):
        self.create(RELATIONAL_TOPICS, self.options.partitions)
        main = "org.apache.kafka.streams.tests.RelationalSmokeTest", "driver", self.cluster.bootstrap
        driver = self.judge("relational", lambda it: it.log.read_text().count(" - sent ") / 11_000, *main)
        verdict = driver.log.read_text()[-800:]
        want(verdict, r"\(1000/1000\) articles and \(10000/10000\) comments", "Smoke test complete: passed")
        return f"passed after {self.options.kills} kills"


def start(cluster, count, more):
    settings = [f"{topic}.replication.factor={count}" for topic in ("offsets.topic", "transaction.state.log", "default")]
    settings += [f"{topic}.num.partitions=3" for topic in ("offsets.topic", "transaction.state.log")]
    settings += [f"transaction.state.log.min.isr={count // 2 + 1}", f"min.insync.replicas={count // 2 + 1}"]
    settings += [f"group.{kind}initial.rebalance.delay.ms=0" for kind in ("", "streams.")]
    for _ in range(count):
        cluster.add().settings += settings + more
    cluster.found(("broker,controller",) * count)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stories", nargs="*", help=f"{', '.join(STORIES)}; default: the first six")
    parser.add_argument("--sample", action="store_true", help="runs the first four stories")
    parser.add_argument("--kafka", action="store_true", help="uses Apache Kafka's brokers instead of Ottla's")
    parser.add_argument("--nodes", type=int, help="default: 3 for smoke and relational, otherwise 1")
    parser.add_argument("--kills", type=int, default=6, help="of instances and brokers in turn")
    parser.add_argument("--partitions", type=int, default=3, help="of the topics of Kafka's drivers")
    parser.add_argument("--java-protocol", default="classic", choices=["classic", "streams"], help="in the take-over")
    options = parser.parse_args()
    if unknown := set(options.stories) - set(STORIES):
        parser.error(f"there is no story {min(unknown)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results = Results("streams-sample" if options.sample else "streams")
    for name in options.stories or (SAMPLE if options.sample else STORIES[:6]):
        cluster = Cluster(f"streams-{name}-kafka", KafkaNode) if options.kafka else Cluster(f"streams-{name}", Node)
        problems, detail = [], ""
        try:
            if options.kafka:
                clients.run([PEERS / "kafka.sh", "libs"])
            start(cluster, options.nodes or (3 if name in ("smoke", "relational") else 1), upgrade.SETTINGS if "upgrade" in name else [])
            with ExitStack() as cleanup:
                detail = getattr(Stories(cluster, options, cleanup), name)()
        except clients.Missing as error:
            results.skip(name, str(error))
            continue
        except (Wrong, OSError, RuntimeError, subprocess.SubprocessError) as error:
            problems.append(f"{error} (logs: tests/.work/run/{cluster.name})")
        finally:
            problems += cluster.close()
        results.check(name, problems, detail)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
