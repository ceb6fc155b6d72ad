"""`ottla link check`, `abandon` and `reverse`."""

import json
import shutil
import subprocess

from nodes import binary, expect, free_port, ottla, until
from sites import AUTHORIZER, produce, records, says

OPEN = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", "super.users=User:ANONYMOUS"]


def check(sites, *options):
    done = sites.command("link", "check", "old", "--output", "json", "--timeout", "60s", *options)
    result = json.loads(done.stdout)
    expect("the exit code of a check", done.returncode, int(not result["is_ready"]))
    return result


def differences(sites):
    """Makes twelve differences between two clusters."""
    sites.add(1, OPEN)
    registries = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    for cluster, registry in zip((sites.old, sites.new), registries, strict=True):
        cluster.nodes[1].settings.append(f"ottla.schemas.listener={registry}")
    old, new = sites.found()
    source, target = old.nodes[1], new.nodes[1]
    old.ask("topic create changed lost replaced -p 1")
    old.ask("topic create orders -p 1 -c retention.ms=90d -c unclean.leader.election.enable=true")
    for topic in "changed", "lost", "orders", "replaced":
        produce(old, topic, range(100))
    old.run("consume", "orders", "-g", "billing", "--from-beginning", "-n", 30)
    sites.link("--exclude", "_schemas")
    sites.status("--wait")
    clean = check(sites, "--all-records")
    expect("the check of an exact copy", (clean["is_ready"], clean["records"]), (True, 400))

    # The source goes back to a snapshot. One log then differs only before its last batch, and another has lost its end.
    source.kill()
    shutil.copytree(source.data, source.folder / "snapshot")
    source.start()
    produce(old, "lost", range(10))
    produce(old, "changed", ["first"])
    for topic, count in {"lost": 110, "changed": 101}.items():
        sites.expect_copied(topic, count)
    last = ["-f", "json", "--acks", "1"]
    produce(old, "changed", ['{"value": "last", "timestamp": 1790000000000}'], *last)
    sites.expect_copied("changed", 102)
    target.kill()
    source.destroy()
    (source.folder / "snapshot").rename(source.data)
    source.start()
    produce(old, "changed", ["other"])
    produce(old, "changed", ['{"value": "last", "timestamp": 1790000000000}'], *last)
    old.run("topic", "delete", "replaced", "--yes")
    old.ask("topic create replaced -p 1")
    target.start()

    new.ask("topic create taken -p 1")
    produce(new, "taken", ["own"])
    new.run("consume", "orders", "-g", "reports", "--from-beginning", "-n", 1)
    new.ask("acl create mallory read topic:orders --deny")
    new.ask("acl create guest read topic:lost")
    new.ask("quota set --user app producer_byte_rate=1000000")
    old.ask("quota set --user app producer_byte_rate=2000000")
    old.ask("topic create taken -p 1")
    old.run("consume", "orders", "-g", "reports", "--from-beginning", "-n", 5)
    new.run("link", "alter", "old", "--topic-config", "retention.ms=-1", "--yes")
    (target.folder / "password").write_text("made-up")
    for cluster, registry, name in zip((new, old), reversed(registries), ("Refund", "Transfer"), strict=True):
        cluster.run("user", "create", "alice", "--password-file", target.folder / "password")
        (target.folder / "schema.avsc").write_text(json.dumps({"type": "record", "name": name, "fields": []}))
        ottla("schema", "register", "orders-value", target.folder / "schema.avsc", "--schemas", registry, "--timeout", "60s")
    planted = [
        (True, "records", "changed-0 has another record at offset 100"),
        (True, "copies", "lost-0"),
        (True, "topics", "a topic of its own in place of a copy of taken"),
        (True, "topics", "the old copy of replaced"),
        (True, "groups", "does not follow the group reports"),
        (True, "acls", "mallory"),
        (True, "schemas", "the id 1 means another schema"),
        (False, "acls", "guest"),
        (False, "quotas", "producer_byte_rate of user app"),
        (False, "users", "alice"),
        (False, "settings", "gives retention.ms another value"),
        (False, "settings", "unclean.leader.election.enable is not copied for orders"),
    ]
    found = check(sites)["findings"]
    missed = [it for it in planted if not any((one["is_blocking"], one["subject"]) == it[:2] and it[2] in one["text"] for one in found)]
    expect(f"differences that are not among {found}", missed, [])
    until("the regular check", lambda: any("mallory" in it for it in sites.status()["blockers"]))
    says(new.run("cluster", "health"), "the link old is not ready for a switch")
    says(new.run("link", "promote", "old", "orders", code=7), "another schema")
    return f"found {len(planted)}"


def abandoned(sites):
    """A group moves, and comes back with its offset. A link that starts at a time leaves the backlog out."""
    old, new = sites.found(1, [AUTHORIZER, "super.users=User:ANONYMOUS"])
    old.ask("topic create orders backlog -p 1")
    old.ask("acl create app read topic:orders group:billing")
    rules = old.ask("acl list")
    produce(old, "orders", range(100))
    old.run("consume", "orders", "-g", "billing", "--from-beginning", "-n", 10)
    sites.link("--exclude", "backlog")
    sites.status("--wait")
    new.run("link", "forward", "old")
    expect("the first record here", new.run("consume", "orders", "-g", "billing", "-n", 20).split()[0], "10")
    expect("fences", [(it["kind"], it["name"]) for it in sites.status()["fences"]], [("group", "billing")])
    if not sites.is_kafka:
        old.run("consume", "orders", "-g", "billing", "-n", 1, code=5)
    expect("the groups that go back", new.ask("link abandon old")["groups"], ["billing"])
    expect("ACLs of the source", old.ask("acl list"), rules)
    expect("the next record at the source", old.run("consume", "orders", "-g", "billing", "-n", 1).split(), ["30"])

    sites.promote("--all")
    says(new.run("link", "abandon", "old", code=7), "--lift-all")
    new.run("link", "abandon", "old", "--lift-all")
    expect("ACLs of the source", old.ask("acl list"), rules)
    produce(old, "orders", ["open again"])

    produce(old, "backlog", ['{"value": "old", "timestamp": 1790000000000}'] * 5, "-f", "json")
    produce(old, "backlog", ["new"])
    new.run("link", "create", "recent", "--source", old.bootstrap, "--topics", "backlog", "--start", "-1h")
    until("the new record alone", lambda: list(records(new, "backlog")) == [(0, 5)])


def reversed_early(sites):
    """The topics go back before their group has followed them."""
    old, new = sites.found()
    old.ask("topic create orders -p 1")
    produce(old, "orders", range(10))
    sites.link()
    with subprocess.Popen([binary(), "consume", "orders", "-g", "billing", "--from-beginning", "-b", old.bootstrap], stdout=subprocess.PIPE, text=True) as member:
        try:
            expect("the last record", [member.stdout.readline() for _ in range(10)][-1], "9\n")
            until("the group", lambda: any(it["runs_at_source"] for it in sites.status()["groups"]))
            sites.promote("--all")
            produce(new, "orders", ["later"])
            says(new.run("link", "reverse", "old", "--yes", code=7), "billing has not moved")
        finally:
            member.terminate()
    new.run("link", "reverse", "old", "--yes")
    expect("the next record at the primary", old.run("consume", "orders", "-g", "billing", "-n", 1).split(), ["later"])


def changed_after_failover(sites):
    """Topics change in both clusters between a failover and the way back. Each record ends in a topic or in the file."""
    old, new = sites.found()
    old.ask("topic create grown redone dropped trimmed -p 1")
    old.ask("topic create table -p 1 -c cleanup.policy=compact")
    produce(old, "trimmed", ['{"value": "backlog", "timestamp": 1790000000000}'], "-f", "json")
    for topic in "grown", "redone", "dropped", "trimmed", "table":
        produce(old, topic, [f"{topic}-common"], "-k", "key")
    old.run("group", "seek", "workers", "--topic", "grown", "--to", "end", "--yes")
    sites.link("--start", "-1h")
    sites.status("--wait")
    new.nodes[1].kill()
    old.ask("topic create both only -p 1")
    for topic in "grown", "table", "both", "only":
        produce(old, topic, [f"{topic}-late"], "-k", "key")
    old.nodes[1].kill()
    new.nodes[1].start()
    new.run("link", "failover", "old", "--all", "--yes", "--force")
    new.ask("topic add-partitions grown --to 2")
    new.run("topic", "delete", "redone", "dropped", "--yes")
    new.ask("topic create redone both -p 1")
    for topic, partition in [("grown", "1"), ("redone", "0"), ("both", "0")]:
        produce(new, topic, [f"{topic}-new"], "-p", partition)
    old.nodes[1].start()
    file = new.nodes[1].folder / "saved.jsonl"
    new.run("link", "reverse", "old", "--save", file, "--dry-run")
    new.run("link", "reverse", "old", "--save", file, "--yes")
    saved = sorted(json.loads(it)["value"] for it in file.read_text().splitlines())
    expect("the saved records", saved, ["both-late", "dropped-common", "grown-late", "redone-common", "table-late"])
    found = {it["topic"]: [rest.split(" ")[-1] for _, rest in sorted(records(old, it["topic"]).items())] for it in old.ask("topic list")}
    wanted = {"grown": ["grown-common", "grown-new"], "trimmed": ["backlog", "trimmed-common"], "table": ["table-common"]}
    expect("the primary", found, wanted | {"redone": ["redone-new"], "both": ["both-new"], "only": ["only-late"]})
    says(new.run("link", "check", "old", "--all-records"), "a switch would work")
