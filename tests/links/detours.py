"""Moves that do not go by the manual: a restored source, a full disk, a second link, and links that grow."""

import contextlib
import shutil
import subprocess
from pathlib import Path

import run as clients
from nodes import Cluster, expect, free_port, until
from sites import SETTINGS, produce, records, says
from situations import committed
from support.broker import binary

THIRD_CLUSTER_ID = "AAAAAAAAQACAAAAAAAAAAw"


def restored(sites):
    """The source goes back to a snapshot of its disk, and overtakes the copy with other records."""
    old, new = sites.found()
    source, target = old.nodes[1], new.nodes[1]
    old.ask("topic create changed same -p 1")
    for topic in "changed", "same":
        produce(old, topic, range(100))
    sites.link()
    source.kill()
    shutil.copytree(source.data, source.folder / "snapshot")
    source.start()
    produce(old, "changed", range(50))
    sites.expect_copied("changed", 150)
    sites.expect_copied("same", 100)
    copied = records(new, "changed")
    target.kill()
    source.destroy()
    (source.folder / "snapshot").rename(source.data)
    source.start()
    for topic in "changed", "changed", "same":
        produce(old, topic, range(50, 100))
    target.start()
    sites.reports("changed-0", "stopped", "has lost records before offset 150")
    expect("the stopped copy", records(new, "changed"), copied)
    sites.expect_copied("same", 150)


def grown(sites):
    """A group reads three topics. One is linked first, one later, and one by another link."""
    old, new = sites.found()
    old.ask("topic create first later other -p 1")
    for topic in "first", "later", "other":
        produce(old, topic, range(100))
        old.ask(f"group seek billing --topic {topic} --to 30 --yes")
    links = new.nodes[1].folder / "links"
    links.mkdir()
    (links / "old.properties").write_text(f"bootstrap.servers=PLAINTEXT://{old.bootstrap}\ncluster.link.prefix=east.\n")
    says(new.run("link", "create", "old", "--topics", "first"), "cluster.link.prefix", "is ignored")
    sites.expect_copied("first", 100)
    sites.promote("--all", "--unfenced")
    expect("the next record of the group", new.run("consume", "first", "-g", "billing", "-n", 1).split(), ["30"])

    new.run("link", "alter", "old", "--topics", "first|later")
    sites.expect_copied("later", 100)
    sites.promote("--all", "--unfenced")
    expect("the offsets of the moved group", committed(new, "billing"), [("first", 31, 69), ("later", 30, 70)])

    new.run("link", "create", "second", "--source", old.bootstrap, "--topics", "other")
    new.run("link", "status", "second", "--wait")
    says(new.run("link", "promote", "second", "--all", "--unfenced", code=7), "the link old has the group billing")


def chained(sites):
    """A third cluster copies the source, and the copy."""
    old, new = sites.found()
    third = Cluster("links-chained-third")
    sites.cleanup.callback(third.close)
    node = third.add()
    node.settings, node.cluster_id = SETTINGS, THIRD_CLUSTER_ID
    third.found(("broker,controller",))
    old.ask("topic create chain twice -p 1")
    sites.link()
    sites.status("--wait")
    third.run("link", "create", "middle", "--source", new.bootstrap, "--topics", "chain")
    third.run("link", "create", "old", "--source", old.bootstrap, "--topics", "twice")
    third.run("link", "forward", "middle")
    third.run("link", "status", "middle", "--wait")

    def is_refused():
        command = [binary(), "produce", "chain", "-b", third.bootstrap, "--timeout", "1s"]
        subprocess.run(command, input=b"refused\n", capture_output=True, check=False)
        return "(chain-0) not forwarded" in str(third.ask("link list"))

    until("the refusal", is_refused)
    new.run("link", "forward", "old")
    produce(third, "chain", range(10))
    expect("the copy of the copy", records(third, "chain"), records(old, "chain"))
    says(third.run("link", "promote", "middle", "--all", code=7), "The link old copies chain")
    sites.promote("--all")
    third.run("link", "promote", "middle", "--all")
    until("the warning", lambda: "another link has taken twice over" in third.run("link", "status", "old"))
    says(third.run("link", "promote", "old", "--all", code=7), "another link has taken twice over")


def cramped(sites):
    """The disk of the copy fills up. It is a file system that only the node sees."""
    if subprocess.run("unshare -rm true", shell=True, capture_output=True, check=False).returncode:
        raise clients.Missing("unshare cannot make a mount namespace here")
    sites.add()
    target = sites.new.nodes[1]
    mount = 'cd "$0" && mount -t tmpfs -o size=300m none "$0" && cp -a . "$0" && exec "$@"'
    target.prefix = ["unshare", "-rm", "sh", "-c", mount, target.data]
    old, _ = sites.found()
    old.ask("topic create orders -p 1")
    sites.link()
    sites.status("--wait")
    ballast = Path(f"/proc/{target.process.pid}/root{target.data}/ballast")
    with contextlib.suppress(OSError):
        ballast.write_bytes(bytes(300 << 20))
    until("the full disk", lambda: "disk_full" in target.log.read_text())
    produce(old, "orders", range(10))
    sites.reports("orders-0", "this cluster cannot write to the copy")
    ballast.unlink()
    sites.expect_copied("orders", 10)


def hidden(sites):
    """The source advertises an address that the link cannot reach."""
    sites.add()
    source, port = sites.old.nodes[1], free_port()
    source.settings += [
        f"listeners=PLAINTEXT://{source.address},CONTROLLER://{source.controller},OUTSIDE://127.0.0.1:{port}",
        f"advertised.listeners=PLAINTEXT://{source.address},OUTSIDE://127.0.0.1:{free_port()}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT",
    ]
    old, new = sites.found()
    old.ask("topic create orders -p 1")
    produce(old, "orders", range(10))
    new.run("link", "create", "old", "--source", f"127.0.0.1:{port}", "--topics", ".*")
    sites.reports("orders-0", "advertised.listeners")
    expect("exit code of a wait that gives up", sites.command("link", "status", "old", "--wait", "--timeout", "5s").returncode, 1)
    new.run("link", "alter", "old", "--source", old.bootstrap)
    sites.expect_copied("orders", 10)
