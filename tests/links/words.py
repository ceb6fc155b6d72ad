"""A word count with Kafka Streams, exactly once, and a failover in the middle of it."""

import random
import subprocess
from collections import Counter, defaultdict

import run as clients
from nodes import expect, until
from sites import HERE, produce, records
from support import jvm


def ecosystem_jars():
    """Kafka Streams, with the word count of tests/ecosystem."""
    pom, job = jvm.PEERS / "pom.xml", HERE.parent / "ecosystem" / "WordCount.java"

    def build(folder):
        clients.download_jars(pom, folder, "ecosystem")
        clients.run(["javac", "-proc:none", "-d", folder, "-cp", f"{folder}/*", job])

    return clients.cached("ecosystem", [pom, job], build)


def count_words(sites, cluster):
    folder, jars = cluster.nodes[1].folder.parent, ecosystem_jars()
    settings = [f"bootstrap.servers={cluster.bootstrap}", "application.id=words", "processing.guarantee=exactly_once_v2", f"replication.factor={len(cluster.nodes)}"]
    # Without the cache each word has a record for each count, so no two errors can cancel out.
    settings += ["statestore.cache.max.bytes=0", "consumer.session.timeout.ms=10000", "commit.interval.ms=500", f"state.dir={folder}/state"]
    (folder / "words.properties").write_text("\n".join(settings))
    subprocess.run(["rm", "-rf", folder / "state"], check=True)
    with open(folder / "words.log", "wb") as log:
        app = subprocess.Popen([*jvm.command("WordCount", jars / "*", jars), folder / "words.properties"], stdout=log, stderr=log)
    sites.cleanup.callback(app.kill)
    return app


def expect_counts(cluster, words):
    def counts():
        found = defaultdict(list)
        for _, rest in sorted(records(cluster, "counts", "--read-committed").items()):
            found[rest.split(" ")[1]].append(int(rest.split(" ")[2]))
        return found

    until("all counts", lambda: sum(map(len, counts().values())) >= words.total())
    expect("words with a wrong count", [word for word, found in counts().items() if found != list(range(1, words[word] + 1))], [])


def counted(sites):
    """The primary dies while the application has input left, and transactions on their way."""
    clients.java()
    old, new = sites.found()
    old.ask("topic create paths counts -p 3")
    sites.link()
    app = count_words(sites, old)

    def feed(cluster):
        produce(cluster, "paths", ["/".join(random.choices("abcdefghij", k=3)) for _ in range(100)])

    until("counts on the standby", lambda: feed(old) or len(records(new, "counts", "--read-committed")) > 3000)
    sites.status("--wait")
    for _ in range(20):
        feed(old)
    old.nodes[1].kill()
    app.kill()
    new.run("link", "failover", "old", "--all", "--yes", "--force")
    kept = len(records(new, "counts", "--read-committed"))
    count_words(sites, new)
    feed(new)
    words = Counter(word for rest in records(new, "paths").values() for word in rest.split(" ")[-1].split("/"))
    expect_counts(new, words)
    return f"{words.total()} words are counted once, {kept} of them before the failover"
