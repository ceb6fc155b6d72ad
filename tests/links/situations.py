"""What people do to a link and to its source. Each story has one node on each side."""

import json
import subprocess
import urllib.request

from nodes import expect, free_port, ottla, until
from sites import AUTHORIZER, blocks, page, produce, records, says
from support.broker import binary

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def setting(cluster, topic, key):
    return cluster.ask(f"config get --topic {topic} {key}")[0]["value"]


def changes(sites):
    """The source has odd topics, and goes on changing."""
    old, new = sites.found()
    old.ask("topic create codecs trimmed taken replaced -p 1")
    old.ask("topic create large -p 1 -c max.message.bytes=12000000")
    old.ask("topic create stamped -p 1 -c message.timestamp.type=LogAppendTime -c retention.ms=-1")
    for codec in CODECS:
        produce(old, "codecs", range(100), "--compression", codec)
    for topic in ("trimmed", "stamped", "taken", "replaced"):
        produce(old, topic, range(100))
    produce(old, "large", ["x" * 900_000] * 12)
    old.run("topic", "trim", "trimmed", "--before", 40, "--yes")
    new.ask("topic create taken -p 1")
    produce(new, "taken", ["own"])
    says(sites.link("--dry-run"), "has its own taken")
    expect("links after a dry run", new.ask("link list"), [])
    sites.link()
    sites.link()
    for topic, count in {"codecs": 500, "trimmed": 60, "stamped": 100, "large": 12, "replaced": 100}.items():
        sites.expect_copied(topic, count)
    expect("the own topic", len(records(new, "taken")), 1)

    old.ask("topic add-partitions codecs --to 3")
    old.ask("config set --topic codecs retention.ms=90d")
    old.ask("topic create later -p 2")
    until("the new partitions", lambda: len(old.partitions("codecs")) == 3)
    produce(old, "codecs", range(10), "--partition", "2")
    produce(old, "later", range(10))
    old.run("topic", "trim", "trimmed", "--before", 70, "--yes")
    for topic, count in {"codecs": 510, "later": 10, "trimmed": 30}.items():
        sites.expect_copied(topic, count)
    until("the new retention", lambda: setting(new, "codecs", "retention.ms") == setting(old, "codecs", "retention.ms"))
    says(new.run("config", "set", "--topic", "codecs", "retention.ms=1h", code=1), "The link old decides retention.ms")
    says(produce(new, "codecs", ["x"], code=1), "The link old copies this topic")

    old.run("topic", "delete", "replaced", "--yes")
    until("the link to notice", lambda: [it["topic"] for it in sites.status()["topics"] if it["is_deleted_at_source"]] == ["replaced"])
    old.ask("topic create replaced -p 1")
    produce(old, "replaced", range(200))
    sites.reports("a new topic replaced")
    expect("the copy of a deleted topic", len(records(new, "replaced")), 100)
    says(new.run("topic", "delete", "replaced", "--yes", code=7), "the link old")
    new.run("topic", "delete", "replaced", "--yes", "--force")
    sites.expect_copied("replaced", 200)

    if not sites.is_kafka:
        says(old.run("link", "create", "back", "--source", new.bootstrap, "--topics", "codecs"), "has its own codecs")
    new.run("link", "forward", "old")
    produce(new, "stamped", range(5))
    sites.expect_copied("stamped", 105)
    says(new.run("link", "delete", "old", "--yes", code=7), "--with-copies")
    new.run("link", "delete", "old", "--with-copies", "--yes")
    expect("topics", [it["topic"] for it in new.ask("topic list")], ["taken"])
    expect("records at the source", len(records(old, "codecs")), 510)
    says(new.run("link", "create", "me", "--source", new.bootstrap, "--topics", ".*", code=1), "the id of this cluster")
    says(new.run("link", "create", "no", "--source", f"127.0.0.1:{free_port()}", "--topics", ".*", code=1), "cannot be reached")


def secured(sites):
    """The link logs in as the manual says, and has only the permissions that it lists."""
    section = page("moving-from-kafka.md")["With a link"]
    sites.add(1, [AUTHORIZER, "super.users=User:ANONYMOUS"])
    source, folder, port = sites.old.nodes[1], sites.new.nodes[1].folder, free_port()
    certificate = ["-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=source", "-addext", "subjectAltName=IP:127.0.0.1"]
    certificate += ["-addext", "basicConstraints=CA:FALSE", "-keyout", folder / "key.pem", "-out", folder / "ca.pem"]
    subprocess.run(["openssl", "req", *certificate], check=True, capture_output=True)
    (folder / "source.pem").write_text((folder / "key.pem").read_text() + (folder / "ca.pem").read_text())
    source.settings += [
        f"listeners=PLAINTEXT://{source.address},CONTROLLER://{source.controller},SASL_SSL://127.0.0.1:{port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={folder}/source.pem",
    ]
    old, new = sites.found()
    password = old.ask("user create link")["password"]
    old.ask("topic create orders -p 1")
    old.ask("acl create alice write topic:orders")
    old.ask("acl create alice read group:billing")
    old.ask("quota set --user alice producer_byte_rate=1000000")
    produce(old, "orders", range(100))
    old.run("consume", "orders", "-g", "billing", "--from-beginning", "-n", 30)
    create = ["link", "create", "old", "--topics", ".*"]
    says(new.run(*create, code=1), "lacks the client file", "old.properties")

    (folder / "links").mkdir()
    text = blocks(section, "properties")[0].replace("kafka:9093", f"127.0.0.1:{port}").replace("/etc/ottla/kafka-ca.pem", f"{folder}/ca.pem")
    (folder / "links" / "old.properties").write_text(text.replace("PASSWORD", "not-the-password"))
    refusal = new.run(*create, code=1)
    says(refusal, "client file")
    expect("the message shows the password", "not-the-password" in refusal, False)
    # As an editor on Windows saves it.
    (folder / "links" / "old.properties").write_text(text.replace("PASSWORD", password), encoding="utf-8-sig", newline="\r\n")
    says(new.run(*create, "--source", old.bootstrap, code=1), "keep only the file")
    says(new.run(*create), "no topic that matches")
    sites.type_in(blocks(section, "console")[0], {"kafka:9092": old})
    sites.expect_copied("orders", 100)
    until("the ACLs", lambda: [it for it in new.ask("acl list") if "alice" in str(it)] == [it for it in old.ask("acl list") if "alice" in str(it)])
    until("the quota", lambda: new.ask("quota describe") == old.ask("quota describe"))
    until("no warnings", lambda: not sites.status()["warnings"])
    new.run("link", "forward", "old")
    produce(new, "orders", range(10))
    if not sites.is_kafka:
        says(new.run("link", "promote", "old", "--all", code=7), "needs AlterConfigs on orders")
        old.ask("acl create link alter-configs topic:*")
    sites.promote("--all")
    expect("the next record of the group", new.run("consume", "orders", "-g", "billing", "-n", 1).split(), ["30"])
    stored = [it.name for it in [*folder.glob("data/**/*"), folder / "broker.log"] if it.is_file() and password.encode() in it.read_bytes()]
    expect("files with the password", stored, [])
    if sites.is_kafka:
        produce(old, "orders", ["of a super user"])
        sites.reports("after the promotion", "orders-0 from offset 110")


def get(url):
    with urllib.request.urlopen(url, timeout=30) as response:
        return json.load(response)


def parts(sites):
    """Schemas, a bucket, a throttle, a share group and a backup."""
    sites.add()
    registries = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    folder = sites.new.nodes[1].folder
    (folder / "bucket").mkdir()
    sites.old.nodes[1].settings += [f"ottla.schemas.listener={registries[0]}"]
    sites.new.nodes[1].settings += [f"ottla.schemas.listener={registries[1]}", f"ottla.objects.url=file://{folder}/bucket"]
    old, new = sites.found()

    def register(registry, subject, code=0):
        (folder / "schema.avsc").write_text(json.dumps({"type": "record", "name": subject, "fields": []}))
        return ottla("schema", "register", subject, folder / "schema.avsc", "--schemas", f"http://{registry}", code=code)

    register(registries[0], "first")
    expect("subjects before the link", get(f"http://{registries[1]}/subjects"), [])
    old.ask("topic create orders -p 1")
    produce(old, "orders", [f"{it:01000}" for it in range(2000)])
    new.run("link", "create", "schemas", "--source", old.bootstrap, "--topics", "_schemas")
    tiered = ["--topic-config", "remote.storage.enable=true", "--topic-config", "local.retention.ms=1"]
    sites.link("--exclude", "_schemas", "--throttle", 1, *tiered)
    sites.expect_copied("orders", 2000)
    new.run("objects", "flush")
    expect("the bucket has the copy", sum(it.stat().st_size for it in folder.glob("bucket/**/*")) > 2_000_000, True)
    until("the schema", lambda: get(f"http://{registries[1]}/subjects") == ["first"])
    says(register(registries[1], "early", code=7), "The link schemas copies this topic")
    new.run("link", "promote", "schemas", "--all")
    register(registries[1], "second")
    expect("ids", [get(f"http://{registries[1]}/subjects/{it}/versions/1")["id"] for it in ("first", "second")], [1, 2])

    new.run("link", "failover", "old", "--all", "--unfenced", "--yes")
    produce(old, "orders", ["a rehearsal leaves the source alone"])
    produce(new, "orders", ["after the gap"])
    new.ask("config set --group queue share.auto.offset.reset=earliest")
    expect("the last record of a share group", new.run("consume", "orders", "--share-group", "queue", "-n", 2001).splitlines()[-1], "after the gap")
    new.run("objects", "flush")
    expect("records around the gap", len(records(new, "orders")), 2001)
    old.run("backup", "create", folder / "backup", "--topic", "_schemas")
    says(old.run("topic", "delete", "_schemas", "--yes", "--force", code=1), "ottla.schemas.listener")
    source = old.nodes[1]
    source.stop()
    source.options += ["-X", "ottla.schemas.listener=off"]
    source.start()
    old.run("topic", "delete", "_schemas", "--yes", "--force")
    old.run("backup", "restore", folder / "backup")
    expect("the seal of a restored topic", "sealed" in old.run("config", "get", "--topic", "_schemas"), False)
    expect("exit code of the doctor", subprocess.run([binary(), "doctor", "cluster", "-b", new.bootstrap], capture_output=True, check=False).returncode, 0)


def committed(cluster, group):
    groups = [it for it in cluster.ask("group describe") if it["group"] == group]
    return [(it["topic"], it["committed"], it["lag"]) for found in groups for it in found["partitions"] if it["committed"] is not None]


def groups(sites):
    """Groups go back, go away, have nothing left to read, or exist in both clusters."""
    old, new = sites.found()
    old.ask("topic create orders emptied -p 1 -c flush.ms=1000")
    new.ask("topic create own -p 1")
    for cluster, topic in (old, "orders"), (old, "emptied"), (new, "own"):
        produce(cluster, topic, range(100))
    for group in "back", "gone", "twice", "flink", "late":
        old.ask(f"group seek {group} --topic orders --to 50 --yes")
    old.ask("group seek done --topic emptied --to end --yes")
    old.run("topic", "trim", "emptied", "--before", "end", "--yes")
    new.ask("group seek twice --topic own --to 7 --yes")
    says(sites.link("--groups", "back|gone|twice|flink|done"), "stay behind: flush.ms")
    sites.status("--wait")
    expect("a group at the end of an empty partition", committed(new, "done"), [("emptied", 100, 0)])
    sites.reports("its own group twice")
    expect("the own group", committed(new, "twice"), [("own", 7, 93)])
    expect("a group that is left out", committed(new, "late"), [])
    new.run("link", "alter", "old", "--unset", "groups")
    old.ask("group seek back --topic orders --to 10 --yes")
    old.ask("group delete gone --yes")
    for group, wanted in {"late": [("orders", 50, 50)], "back": [("orders", 10, 90)], "gone": []}.items():
        until(f"the offsets of {group}", lambda group=group, wanted=wanted: committed(new, group) == wanted)
    old.ask("group seek flink --topic orders --to 60 --yes")
    new.run("link", "move-group", "old", "flink")
    expect("the last offsets", committed(new, "flink"), [("orders", 60, 40)])
    new.ask("group seek flink --topic orders --to 70 --yes")

    for _ in range(2):
        new.run("link", "failover", "old", "orders", "--unfenced", "--yes")
    old.ask("topic create later -p 1")
    produce(old, "later", range(10))
    sites.expect_copied("later", 10)
    new.run("link", "failover", "old", "--all", "--unfenced", "--yes")
    expect("a moved group after a failover", committed(new, "flink")[0][1], 70)
    expect("the next record of a released group", new.run("consume", "orders", "-g", "back", "-n", 1).split(), ["10"])
