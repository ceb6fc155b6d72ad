#!/usr/bin/env python3
"""Sends real data through the broker with other clients. README.md describes the tests.

  run.py [--only python,go] [--records N]
"""

import argparse
import hashlib
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent))
from support import jvm, wire  # noqa: E402
from support.broker import ROOT, WORK, Broker, Results  # noqa: E402
from support.jvm import KAFKA_LIBS  # noqa: E402

HERE = Path(__file__).resolve().parent
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PARTITIONS = 12
RATE = 6000  # records per second and member; slow enough to kill a member before the end
LIMIT = 120  # seconds for one producer or one group


class Missing(Exception):
    """A client cannot be installed."""


def run(command, limit=600, **more):
    """Runs a command for the installation. Raises Missing if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=limit, check=False, **more)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Missing(f"{command[0]}: {error}") from None
    if done.returncode:
        said = " | ".join((done.stderr or done.stdout).strip().splitlines())
        said = said if len(said) < 500 else f"{said[:250]} ... {said[-250:]}"
        raise Missing(f"{' '.join(map(str, command[:4]))} ... failed: {said}")


def program(name, package=None):
    """The path of a program. Installs its package with apt-get if possible."""
    if package and not shutil.which(name) and os.geteuid() == 0 and shutil.which("apt-get"):
        quiet = dict(os.environ, DEBIAN_FRONTEND="noninteractive")
        try:
            run(["apt-get", "install", "-y", "-qq", "--no-install-recommends", package], env=quiet)
        except Missing:
            run(["apt-get", "update", "-qq"], env=quiet)
            run(["apt-get", "install", "-y", "-qq", "--no-install-recommends", package], env=quiet)
    found = shutil.which(name)
    if not found:
        raise Missing(f"{name} is not installed" + (f" (package {package})" if package else ""))
    return found


def conda_program(name, package):
    """The path of a program that Debian does not have. Installs its package from conda-forge if possible."""
    folder = WORK / name
    if not (found := shutil.which(name) or shutil.which(folder / "bin" / name)):
        shutil.rmtree(folder, ignore_errors=True)
        run(["micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", package])
    return found or folder / "bin" / name


def cached(name, sources, build):
    """The folder tests/.work/NAME. It is built again when a source has changed."""
    folder = WORK / name
    stamp = folder / ".built"
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()
    if not stamp.exists() or stamp.read_text() != digest:
        folder.mkdir(parents=True, exist_ok=True)
        build(folder)
        stamp.write_text(digest)
    return folder


def download_jars(pom, folder, profile=""):
    program("mvn", "maven")
    run(["bash", jvm.PEERS / "jars.sh", pom, folder, profile])


def mirror_maker_jars():
    download_jars(jvm.PEERS / "pom.xml", WORK / "mirror", "mirror")
    return WORK / "mirror"


def kcat():
    program("kcat", "kcat")
    return [sys.executable, HERE / "kcat" / "client.py"], {}


def python(script=HERE / "python" / "client.py"):
    """confluent-kafka in a venv."""

    def build(folder):
        run([sys.executable, "-m", "venv", "--clear", folder])
        run([folder / "bin" / "pip", "install", "-q", "-r", HERE / "python" / "requirements.txt"])

    folder = cached("python", [HERE / "python" / "requirements.txt"], build)
    return [folder / "bin" / "python", script], {}


def rust():
    cargo = program("cargo")
    program("cc", "gcc")
    program("make", "make")
    sources = [HERE / "rust" / name for name in ("Cargo.toml", "Cargo.lock", "src/main.rs")]

    def build(folder):
        command = [cargo, "build", "--quiet", "--release", "--locked", "--manifest-path", sources[0]]
        plain = {k: v for k, v in os.environ.items() if not k.startswith("CARGO_") or k == "CARGO_HOME"}
        run(command, limit=600, env=plain | {"CARGO_TARGET_DIR": str(folder)})

    return [cached("rust", sources, build) / "release" / "rdkafka-client"], {}


def node():
    path = program("node", "nodejs")
    npm = program("npm", "npm")
    sources = [HERE / "node" / "package.json", HERE / "node" / "package-lock.json"]

    def build(folder):
        for source in sources:
            shutil.copy(source, folder)
        run([npm, "ci", "--no-audit", "--no-fund"], cwd=folder)

    folder = cached("node", sources, build)
    return [path, HERE / "node" / "client.js"], {"NODE_CLIENT_MODULES": str(folder)}


def go():
    path = program("go", "golang-go")

    def build(folder):
        run([path, "build", "-o", folder / "client", "."], cwd=HERE / "go")

    sources = [HERE / "go" / name for name in ("main.go", "go.mod", "go.sum")]
    return [cached("go", sources, build) / "client"], {}


def java(source=HERE / "java" / "Client.java", *more):
    """kafka-clients. tests/peers/kafka.sh downloads the jars."""
    compiler = program("javac", "openjdk-25-jdk-headless")
    program("mvn", "maven")
    run(["bash", jvm.PEERS / "kafka.sh", "libs"])
    jars = f"{KAFKA_LIBS}/*"

    def build(folder):
        run([compiler, "-d", folder, "-cp", jars, source, *more])

    folder = cached(f"java-{source.stem}", [source, *more], build)
    return jvm.command(source.stem, folder), {}


CLIENTS = {"kcat": kcat, "python": python, "rust": rust, "node": node, "go": go, "java": java}


def real_input():
    """The commits from the file next to the repository. The key is the first component of the path of the first file."""
    path = ROOT.parent / "shared" / "data" / "commits.jsonl"
    if not path.exists():
        return None
    pairs = []
    for line in path.read_text().splitlines():
        files = json.loads(line)["files"]
        pairs.append((files[0].split("/")[0] if files else "(none)", line))
    return pairs


def stand_in():
    """Generated events that are similar: few keys with uneven use, and values of different sizes."""
    chance = random.Random(20260101)
    roots = [f"part{number}" for number in range(60)]
    pairs = []
    for number in range(14_000):
        root = roots[min(int(chance.expovariate(0.12)), len(roots) - 1)]
        files = [f"{root}/{chance.getrandbits(40):x}.rs" for _ in range(min(int(chance.expovariate(0.2)) + 1, 60))]
        event = {"commit": f"{chance.getrandbits(48):012x}", "time": 1_300_000_000 + number, "files": files}
        pairs.append((root, json.dumps(event, separators=(",", ":"))))
    return pairs


class Input:
    """The records to send."""

    def __init__(self, records):
        pairs = real_input()
        self.name = "shared/data/commits.jsonl" if pairs else "a generated stand-in"
        pairs = (pairs or stand_in())[:records]
        self.file = WORK / "run" / "input.tsv"
        self.file.parent.mkdir(parents=True, exist_ok=True)
        self.file.write_text("".join(f"{key}\t{value}\n" for key, value in pairs))
        self.count = len(pairs)
        self.keys = defaultdict(list)
        for key, value in pairs:
            self.keys[key].append(hashlib.sha1(value.encode()).hexdigest())


class Member(threading.Thread):
    """A consumer process. Collects its output."""

    def __init__(self, client, arguments, log):
        super().__init__(daemon=True)
        command, more = client
        self.log = log
        with open(log, "wb") as errors:
            self.process = subprocess.Popen(
                [str(part) for part in command] + arguments,
                stdout=subprocess.PIPE,
                stderr=errors,
                stdin=subprocess.DEVNULL,
                env=os.environ | more,
            )
        self.pid = self.process.pid
        self.seen = []
        self.bad = []
        self.start()

    def run(self):
        for line in self.process.stdout:
            if not line.endswith(b"\n"):
                break  # the client was killed while it wrote
            fields = line.decode().rstrip("\n").split("\t")
            if fields[0] == "REC" and len(fields) == 6:
                self.seen.append((fields[1], int(fields[2]), int(fields[3]), fields[4], fields[5]))
            elif line.startswith(b"PID "):
                self.pid = int(line[4:])
            else:
                self.bad.append(line)

    def kill(self):
        """Kills the client with SIGKILL."""
        os.kill(self.pid, signal.SIGKILL)

    def stop(self):
        """Stops the client with SIGTERM. Returns an error or None."""
        self.process.terminate()
        try:
            code = self.process.wait(20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return f"did not stop within 20 s of SIGTERM; see {self.log}"
        self.join(10)
        if code not in (0, -signal.SIGTERM, 128 + signal.SIGTERM):
            return f"ended with {code}: {tail(self.log)}"
        return None


def tail(path):
    """The end of a log."""
    return " | ".join(path.read_text(errors="replace").strip().splitlines()[-3:])[-400:]


class Matrix:
    """Tests all clients with all codecs."""

    def __init__(self, results, clients, records):
        self.results = results
        self.clients = clients
        self.input = Input(records)
        self.broker = Broker("clients", settings=["group.initial.rebalance.delay.ms=500"]).start()
        self.topics = []  # the topics that contain all records

    def log(self, name):
        """The log file of a process."""
        return self.broker.folder / f"{name}.log"

    def produce(self):
        """Writes with all clients and codecs."""
        admin = wire.Connection(self.broker.address)
        for name in self.clients:
            for codec in CODECS:
                admin.create_topic(f"{name}-{codec}", PARTITIONS)
        admin.close()
        # Run two at a time, because clients take long to start.
        with ThreadPoolExecutor(2) as pool:
            for name, codec, problem in pool.map(
                lambda pair: (*pair, self.produce_one(*pair)), [(n, c) for n in self.clients for c in CODECS]
            ):
                if self.results.check(f"produce {name} {codec}", problem):
                    self.topics.append(f"{name}-{codec}")

    def produce_one(self, name, codec):
        """Runs a producer. Returns its problems."""
        command, more = self.clients[name]
        topic = f"{name}-{codec}"
        arguments = ["produce", "--bootstrap", self.broker.address, "--topic", topic]
        arguments += ["--codec", codec, "--file", str(self.input.file)]
        log = self.log(f"produce-{topic}")
        with open(log, "wb") as output:
            try:
                code = subprocess.run(
                    [str(part) for part in command] + arguments,
                    stdout=output,
                    stderr=output,
                    env=os.environ | more,
                    timeout=LIMIT,
                    check=False,
                ).returncode
            except subprocess.TimeoutExpired:
                return [f"not done after {LIMIT} s: {tail(log)}"]
        return [f"ended with {code}: {tail(log)}"] if code else []

    def diagonal(self, number, step):
        """Topics of all codecs from different producers. Over all values of `number`, each topic is used once."""
        names = list(self.clients)
        wanted = [f"{names[(number + at + step) % len(names)]}-{codec}" for at, codec in enumerate(CODECS)]
        return [topic for topic in wanted if topic in self.topics]

    def consume(self):
        """Reads with each client alone, then in groups of three, of which one is killed."""
        for number, name in enumerate(self.clients):
            self.group(name, self.diagonal(number, 1), 1)
            self.group(name, self.diagonal(number, 0), 3)

    def group(self, name, topics, size):
        """Reads with a group of members that use the same client."""
        what = f"consume {name} alone" if size == 1 else f"consume {name}, three members, one killed"
        if not topics:
            self.results.fail(what, "there is no topic to read, because all producers failed")
            return
        group = f"{name}-{size}"
        arguments = ["consume", "--bootstrap", self.broker.address, "--topic", ",".join(topics), "--group", group]
        if size > 1:
            arguments += ["--rate", str(RATE)]
        members = [Member(self.clients[name], arguments, self.log(f"{group}-{at}")) for at in range(size)]
        want = self.input.count * len(topics)
        begin = time.monotonic()
        problems, victim, killed_at = [], None, 0
        while True:
            time.sleep(0.1 if self.near(members, want) else 0.02)
            places = len({record[:3] for member in members for record in member.seen[:]}) if self.near(members, want) else 0
            if size > 1 and victim is None:
                busy = [member for member in members if len(member.seen) >= 300]
                if len(busy) == size or (busy and sum(len(member.seen) for member in members) > want // 3):
                    victim = busy[-1]
                    victim.kill()
                    killed_at = sum(len(member.seen) for member in members)
            if places >= want:
                break
            ended = [m for m in members if m is not victim and m.process.poll() is not None]
            if ended:
                problems += [f"a member ended with {m.process.returncode}: {tail(m.log)}" for m in ended]
                break
            if time.monotonic() - begin > LIMIT:
                have = len({record[:3] for member in members for record in member.seen[:]})
                problems.append(f"{have} of {want} records after {LIMIT} s; {[len(m.seen) for m in members]} by member")
                break
        if size > 1 and (victim is None or killed_at >= want):
            problems.append("all was read before a member could be killed")
        if size == 1:
            time.sleep(0.3)  # wait for duplicates
        for member in members:
            if member is victim:
                member.process.wait()
                member.join(10)
            elif problem := member.stop():
                problems.append(problem)
            problems += [f"printed {line[:80]!r}" for line in member.bad[:2]]
        seen = [record for member in members for record in member.seen]
        problems += self.compare(topics, seen)
        if size == 1:
            problems += self.exact(seen)
        problems += self.committed(group, topics)
        again = len(seen) - len({record[:3] for record in seen})
        share = "/".join(str(len(member.seen)) for member in members)
        self.results.check(what, problems, f"{len(seen)} records ({share}), {again} read again")

    @staticmethod
    def near(members, want):
        """Whether all records may have arrived."""
        return sum(len(member.seen) for member in members) >= want

    def compare(self, topics, seen):
        """Compares the records that were read with those that were sent. Counts duplicates of an offset once."""
        problems = []
        found = {topic: {} for topic in topics}
        for topic, partition, offset, key, digest in seen:
            before = found[topic].setdefault((partition, offset), (key, digest))
            if before != (key, digest):
                problems.append(f"{topic}-{partition} offset {offset} read twice with other contents")
        for topic, places in found.items():
            keys, homes = defaultdict(list), defaultdict(set)
            for (partition, _), (key, digest) in sorted(places.items()):
                keys[key].append(digest)
                homes[key].add(partition)
            for key in keys.keys() | self.input.keys.keys():
                sent, read = self.input.keys.get(key, []), keys.get(key, [])
                if sent == read:
                    continue
                if Counter(sent) == Counter(read):
                    problems.append(f"{topic}: the order of key {key} (partitions {sorted(homes[key])}) is not what was sent")
                else:
                    problems.append(f"{topic}: key {key}: {len(sent)} records sent, {len(read)} read")
        return problems

    @staticmethod
    def exact(seen):
        """Checks that a single member has read every offset once and in order."""
        problems, due = [], Counter()
        for topic, partition, offset, _, _ in seen:
            if offset != due[topic, partition]:
                problems.append(f"{topic}-{partition}: got offset {offset}, expected {due[topic, partition]}")
            due[topic, partition] = offset + 1
        return problems

    def committed(self, group, topics):
        """Checks that the committed offsets are the ends of the logs. All members have left the group cleanly."""
        problems = []
        admin = wire.Connection(self.broker.address)
        offsets = admin.offset_fetch(group, {topic: PARTITIONS for topic in topics})
        for (topic, partition), offset in sorted(offsets.items()):
            end = admin.list_offset(topic, partition, -1)
            if max(offset, 0) != end:
                problems.append(f"{topic}-{partition}: committed {offset}, the log ends at {end}")
        admin.close()
        return problems


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", help="clients, comma separated")
    parser.add_argument("--records", type=int, default=None, help="only the first so many of the input")
    options = parser.parse_args()
    results = Results("clients")
    clients = {}
    for name in options.only.split(",") if options.only else CLIENTS:
        try:
            clients[name] = CLIENTS[name]()
        except Missing as missing:
            results.skip(name, str(missing))
    if clients:
        matrix = Matrix(results, clients, options.records)
        print(f"clients: {', '.join(clients)}; input: {matrix.input.count} records of {matrix.input.name}", flush=True)
        try:
            matrix.produce()
            matrix.consume()
            matrix.broker.stop(10)
            results.ok("a clean stop")
        except (OSError, RuntimeError, wire.Refused) as error:
            results.fail("the broker", f"{type(error).__name__}: {error}")
            if matrix.broker.alive():
                matrix.broker.kill()
        results.check("no panic in the broker's log", matrix.broker.panics())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
