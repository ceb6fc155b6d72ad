#!/usr/bin/env python3
"""Tests TLS, SASL and ACLs of the built program. README.md describes the parts."""

import argparse
import contextlib
import functools
import http.server
import json
import re
import shlex
import socket
import struct
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "clients"))
from run import CLIENTS, Member, Missing, java  # noqa: E402
from access import access  # noqa: E402
from provider import key_set, token  # noqa: E402
from sandbox import GUIDE, Site, until  # noqa: E402
from siege import SECRET, ask, besiege, request, sized, trusting  # noqa: E402
from stores import outage, stores  # noqa: E402
from support.broker import ROOT, Results  # noqa: E402
from support.wire import Connection  # noqa: E402

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SCRAM = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
TRUST = "ssl.truststore.location=ca.pem"
# For the siege: the limit for requests, and for the data of the process with its 400 connections.
REQUESTS_MIB, PROCESS_MIB = 16, 150
results = Results("security")


@contextlib.contextmanager
def case(name):
    try:
        yield
        results.ok(name)
    except Missing as reason:
        results.skip(name, str(reason))
    except (AssertionError, subprocess.TimeoutExpired) as error:
        results.fail(name, str(error))


def guide(site):
    more = {
        "KAFKA_CONNECTIONS_MAX_REAUTH_MS": "12000",
        "KAFKA_DELEGATION_TOKEN_SECRET_KEY": "the key of all tokens",
        "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "3",
        "KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS": "3",
    }
    site.run("".join(GUIDE), "allowed: Allow User:alice to Read Topic orders", env=more)
    site.env |= {"OTTLA_BOOTSTRAP": site.ports("localhost:9091"), "OTTLA_COMMAND_CONFIG": "admin.properties"}
    with case("refusals and a transaction on the command line"):
        alice = "--command-config alice.properties"
        site.run(f"ottla cluster health {alice}", "CLUSTER_AUTHORIZATION_FAILED", 5)
        site.run(f"seq 9 | ottla produce orders --txn t {alice}", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", 5)
        site.run("ottla acl create alice write transactional-id:t")
        site.eventually(f"seq 9 | ottla produce orders --txn t {alice}")
        site.run(f"ottla topic describe orders {alice}", "they need the right DescribeConfigs")
        site.run("ottla acl create maker create cluster")
        site.eventually("ottla acl check maker create topic:any", "allowed: Allow User:maker to Create Cluster")
        site.run("ottla user passwd alice")
        site.eventually(f"ottla topic list {alice}", "cannot log in", 5)
    with contextlib.ExitStack() as running:
        members = {}
        for name in CLIENTS:
            with case(f"{name} produces and consumes"):
                members[name] = start_client(site, name, running)
        with case("Kafka's tools"):
            tools(site)
        for name, member in members.items():
            with case(f"{name} loses its rights"):
                take_rights(site, name, member)
    with case("the audit log"):
        audit_log(site)
    with case("secrets stay secret"):
        shown = site.logs() + site.run("ottla config get --broker 1 --output json")
        assert not [file for file in site.folder.glob("*.password") if site.read(file).strip() in shown]
        assert "the key of all tokens" not in shown


def audit_log(site):
    site.run("ottla quota set --user dave producer_byte_rate=77; ottla acl delete maker --yes")
    site.run("ottla config set --topic orders retention.ms=77777777")
    for line in (
        'logged in principal="User:alice"',
        'login failed user="alice"',
        "operation=Create resource=Topic",
        "set a password of alice",
        "set producer_byte_rate=77 for user=dave",
        "delete the rules like: Allow User:maker to Create Literal Cluster kafka-cluster from *",
        "deleted: Allow User:maker to Create Cluster",
        "change retention.ms of 'orders'",
        "take over TransactionalId t,",
    ):
        until(line, lambda: re.search(f"audit: .*{re.escape(line)}", site.logs()))


def start_client(site, name, running):
    command, env = CLIENTS[name]()
    user = f"{name}-client"
    site.run(f"ottla user create {user} > {user}.password; ottla acl create {user} all topic:{name} group:{name}")
    site.run(f"ottla topic create {name} -p 3")
    password = site.read(f"{user}.password").strip()
    env = env | {"CLIENT_USER": user, "CLIENT_PASSWORD": password, "CLIENT_CA": str(site.folder / "ca.pem")}
    where = ["--bootstrap", site.env["OTTLA_BOOTSTRAP"], "--topic", name]
    member = Member((command, env), ["consume", *where, "--group", name], site.folder / f"{name}.log")
    running.callback(member.stop)
    site.write("input", *(f"{number}\t{'v' * 500}" for number in range(300)))
    site.run(shlex.join([*map(str, command), "produce", *where, "--codec", "none", "--file", "input"]), env=env)
    until(f"{name} reads", lambda: len(set(member.seen)) == 300)
    return member


def take_rights(site, name, member):
    site.run(f"echo still | ottla produce {name} -k allowed")
    until(f"{name} still reads", lambda: len(set(member.seen)) == 301)
    site.run(f"ottla acl create {name}-client read topic:{name} --deny")
    refusal = rf'refused principal="User:{name}-client".* why="Deny User:{name}-client to Read'
    until(f"{name} is refused", lambda: re.search(refusal, site.logs()))
    until(f"{name} reports it", lambda: "authoriz" in site.read(member.log).lower())


def tools(site):
    jvm = shlex.join(java()[0][:-1])

    def tool(name, arguments, says=""):
        connection = "--bootstrap-server localhost:9092 --command-config admin.properties"
        return site.run(f"{jvm} org.apache.kafka.tools.{name}Command {connection} {arguments}", says)

    def login(name, options):
        site.write(name, "security.protocol=SASL_SSL", TRUST, "sasl.mechanism=SCRAM-SHA-512", f"{SCRAM} {options};")

    rule = "--allow-principal User:carol --operation Read --topic ord --resource-pattern-type prefixed"
    tool("Acl", f"--add {rule}")
    tool("Config", "--alter --user carol --add-config 'SCRAM-SHA-512=[iterations=8192,password=pw]'")
    tool("Config", "--alter --user carol --add-config producer_byte_rate=1024")
    assert "iterations=8192" in tool("Config", "--describe --user carol", "producer_byte_rate=1024")
    tool("Acl", "--list --topic orders --resource-pattern-type match", "principal=User:carol")
    login("carol", 'username="carol" password="pw"')
    site.eventually("ottla topic list --command-config carol", "orders")

    created = tool("DelegationToken", "--create --max-life-time-period -1 --owner-principal User:carol")
    token, hmac = re.search(r"(\S{22}) +(\S{88}) +User:carol +User:admin", created).groups()
    login("token", f'username="{token}" password="{hmac}" tokenauth=true')
    site.eventually("ottla topic list --command-config token", "orders")
    site.run("ottla user list --command-config token", "CLUSTER_AUTHORIZATION_FAILED", 5)
    tool("DelegationToken", f"--renew --renew-time-period 3600000 --hmac {hmac}", "Completed renew")
    tool("DelegationToken", "--describe --owner-principal User:carol", token)
    tool("DelegationToken", f"--expire --expiry-time-period -1 --hmac {hmac}")
    site.eventually("ottla topic list --command-config token", "cannot log in", 5)
    tool("Acl", f"--remove --force {rule}")
    site.eventually("ottla acl check carol read topic:orders", "refused", 1)


def certificates(site):
    """A controller and a broker with mutual TLS."""
    client = "$new -addext basicConstraints=CA:FALSE -keyout - -subj"
    site.run(
        f"""{GUIDE[0]}
        {client} '/O=a, b/emailAddress=c/CN=shop' -CA ca.pem -CAkey ca.key > shop.pem
        {client} /CN=other -days 3 -CA ca.pem -CAkey ca.key > other.pem
        {client} /CN=node-1 > forged.pem"""
    )
    for n, role, listener in (1, "controller", "CONTROLLER"), (2, "broker", "SSL"):
        site.write(
            f"node-{n}.properties",
            f"node.id={n}\nprocess.roles={role}\nlog.dirs=data-{n}\nlisteners={listener}://localhost:909{n}",
            "controller.quorum.voters=1@localhost:9091\ncontroller.listener.names=CONTROLLER",
            "listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL",
            f"ssl.keystore.location=node-{n}.pem\n{TRUST}\nssl.client.auth=required",
            f"ssl.principal.mapping.rules=RULE:CN=(node)-./$1/,DEFAULT\n{AUTHORIZER}\nsuper.users=User:node",
        )
    site.serve(1, 2)
    assert not site.run("find data-? -perm /077"), "others can read data files"

    def create(*settings, host="localhost"):
        site.write("client", "security.protocol=SSL", *settings)
        return site.attempt(f"ottla topic create t{time.time_ns()} -b {host}:9092 --command-config client --timeout 5s")

    node = "ssl.keystore.location=node-3.pem"
    inline = site.read("node-3.pem").replace("\n", " ")
    assert create(TRUST, f"ssl.keystore.key={inline}", "ssl.enabled.protocols=TLSv1.2")[0] == 0
    assert "TOPIC_AUTHORIZATION_FAILED" in create(TRUST, "ssl.keystore.location=shop.pem")[1]
    assert r"User:CN=shop,1.2.840.113549.1.9.1=#160163,O=a\\, b" in site.logs()
    assert create(TRUST)[0] and create(TRUST, "ssl.keystore.location=forged.pem")[0]
    until("the node has refused both", lambda: "no certificates" in site.logs() and "UnknownIssuer" in site.logs())
    any_name = "ssl.endpoint.identification.algorithm="
    assert "UnknownIssuer" in create(node, any_name)[1]
    assert "this listener speaks TLS" in site.attempt("ottla topic list -b localhost:9092 --timeout 5s")[1]
    assert "not valid for name" in create(TRUST, node, host="127.0.0.1")[1]
    assert create(TRUST, node, any_name, host="127.0.0.1")[0] == 0

    shown = "openssl s_client -connect localhost:9092 -cert shop.pem 2>&1 | grep ^subject"
    site.write("node-2.pem", "half a file")
    until("the node warns", lambda: "the old ones stay in use" in site.logs())
    site.run("cp other.pem node-2.pem")
    until("the node warns", lambda: "not for localhost" in site.logs() and "is valid only until" in site.logs())
    site.run(shown, "node-2")
    site.run("cp node-3.pem node-2.pem")
    site.eventually(shown, "node-3")

    # A renewal job sets the location again, and gets the result at once.
    site.write("admin", "security.protocol=SSL", TRUST, "ssl.keystore.location=node-3.pem")
    renew = "ottla config set --broker 2 -b localhost:9092 --command-config admin listener.name.ssl.ssl.keystore.location="
    site.run(f"cp node-1.pem node-2.pem; {renew}node-2.pem; {shown}", "node-1")
    site.run("cp other.pem node-2.pem")
    for path, refusal in ("node-2.pem", "not for localhost"), ("node-1.pem", "Cannot update these configs dynamically"):
        status, said = site.attempt(renew + path)
        assert status != 0 and refusal in said, said
    site.run(shown, "node-1")


def start_with_all_mechanisms(site, *settings):
    """Returns the process id of the node. It gets the keys for tokens by HTTP."""
    site.run(f"{GUIDE[0]} openssl genrsa -out idp.key 2048")
    site.write("jwks", json.dumps(key_set(site.folder / "idp.key", "old")))
    quiet = type("Quiet", (http.server.SimpleHTTPRequestHandler,), {"log_message": lambda *_: None})
    provider = http.server.HTTPServer(("127.0.0.1", 0), functools.partial(quiet, directory=site.folder))
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    site.write(
        "node-1.properties",
        "listeners=SASL_SSL://localhost:9091\nssl.keystore.location=node-1.pem",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "listener.name.sasl_ssl.plain.sasl.jaas.config="
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="of bob";',
        f"sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:{provider.server_port}/jwks",
        "sasl.oauthbearer.expected.issuer=idp\nsasl.oauthbearer.expected.audience=ottla",
        *settings,
    )
    site.run("echo of admin | ottla format --config node-1.properties --user admin --password-file -")
    site.write("bob", "security.protocol=SASL_SSL", TRUST, "sasl.mechanism=PLAIN\nsasl.username=bob\nsasl.password=of bob")
    site.env["OTTLA_BOOTSTRAP"] = site.ports("localhost:9091")
    return site.serve(1)[0]


def tokens(site):
    start_with_all_mechanisms(site)
    site.run("ottla topic create t --command-config bob; seq 3 | ottla produce t --txn t --command-config bob")
    with trusting(site.folder / "ca.pem").wrap_socket(socket.socket(), server_hostname="localhost") as wire:
        wire.connect(("127.0.0.1", int(f"{site.prefix}1")))
        ask(wire, request(17, 1, sized(b"PLAIN", 2)))
        ask(wire, request(36, 1, sized(b"\0bob\0of bob")))
        # WriteTxnMarkers, as `ottla txn abort` sends it for a hanging transaction.
        ask(wire, request(27, 1, b"\0\2" + (77).to_bytes(8, "big") + b"\0\0\0\2\2t\2" + bytes(11)))
    until("the abort is logged", lambda: "abort the transaction of producer 77 in t [0]" in site.logs())
    oauth = f"security.protocol=SASL_SSL\n{TRUST}\nssl.truststore.type=PEM\nsasl.mechanism=OAUTHBEARER"
    url = f"file:{site.folder}/token"
    site.write("oauth", oauth, f"sasl.oauthbearer.token.endpoint.url={url}")

    def sign(key_id, audience):
        (site.folder / "token").write_text(token(site.folder / "idp.key", key_id, 3600, audience))

    listing = "ottla topic list --command-config oauth"
    for key_id, audience, code in ("old", "ottla", 0), ("old", "other", 5), ("new", "ottla", 5):
        sign(key_id, audience)
        site.run(listing, code=code)
    site.run("""sed -i 's/"old"/"new"/' jwks""")
    site.eventually(listing)
    package = "org.apache.kafka.common.security.oauthbearer"
    site.write(
        "java",
        site.read("oauth"),
        f"sasl.jaas.config={package}.OAuthBearerLoginModule required;",
        f"sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler",
    )
    jvm = f"{shlex.join(java()[0][:-1])} -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"
    site.run(f"{jvm} org.apache.kafka.tools.TopicCommand --list --bootstrap-server localhost:9091 --command-config java")
    site.write("jwks", '{"keys": []}')
    # An unknown key makes the node look.
    for key_id in "unknown", "new":
        sign(key_id, "ottla")
        site.eventually(listing, "cannot log in", 5)


def siege(site):
    more = f"queued.max.request.bytes={REQUESTS_MIB << 20}\ndelegation.token.secret.key=the key of all tokens"
    node = start_with_all_mechanisms(site, more, AUTHORIZER, "super.users=User:admin")
    site.write("admin", site.read("bob").replace("bob", "admin").replace("PLAIN", "SCRAM-SHA-512"))
    site.env["OTTLA_COMMAND_CONFIG"] = "admin"
    site.run(
        f"""ottla topic create vault {SECRET}; echo {SECRET} | ottla produce vault --txn vault
        for group in vault {SECRET}; do ottla consume vault -g $group --from-beginning -n 1; done"""
    )
    state = """for it in topic group txn acl user quota; do ottla $it list; done; ottla group describe vault
        ottla config get --broker 1; ottla config get --topic vault; ottla consume vault -o :end"""
    before, sizes = site.run(state, SECRET), []

    def memory_mib(kind):
        """Without the pages of the program, whose size depends on the build."""
        status = dict(re.findall(r"(\w+):\s*(\d+) kB", Path(f"/proc/{node}/status").read_text()))
        return (int(status[kind]) - int(status["RssFile"])) // 1024

    def work():
        site.run(f"echo {len(sizes)} | ottla produce {SECRET} --timeout 1m")
        sizes.append(memory_mib("VmRSS"))

    counts = besiege(int(f"{site.prefix}1"), site.folder / "ca.pem", options.seconds, options.pause, work)
    print(", ".join(f"{count} {what}" for what, count in counts.items()))
    print(f"MiB of the node: at most {memory_mib('VmHWM')}; every five minutes {sizes[::30]}")
    assert memory_mib("VmHWM") < PROCESS_MIB
    assert site.run(state) == before
    assert sorted(map(int, site.run(f"ottla consume {SECRET} -o :end").split())) == list(range(len(sizes)))
    logs = site.logs()
    assert set(re.findall(r'logged in principal="(.*?)" address=127\.1\.', logs)) <= {"User:bob"}
    # A user needs no right for its own tokens.
    assert all("Token" in api for api in re.findall(r'allowed principal="User:bob" .*?api=(\S+)', logs))


def settings(site):
    site.run(GUIDE[0] + GUIDE[1])
    for change, says in {
        "-X super.users=User:admin": "they are User:node there",
        "-X super.users=admin": "such as User:alice",
        "-X authorizer.class.name=": "super.users would have no effect",
        "-X authorizer.class.name=a.B": "no Java classes",
        "-X authorizer.class=a --lenient": "Unknown broker config",
        "-X ssl.client.auth=required": "for SASL_SSL, write listener.name",
        "-X listener.name.SASL_SSL.ssl.client.auth=required": "in lower case",
        "-X listener.name.saslssl.ssl.client.auth=required": "the name of a listener",
        "-X ssl.keystore.type=PKCS11": "hardware token",
        "-X ssl.keystore.location=ca.pem": "no private key",
        "-X ssl.truststore.location=node-2.pem": "from an authority in ssl.truststore.location",
        "-X ssl.enabled.protocols=TLSv1.1": "TLSv1.3",
        "-X sasl.enabled.mechanisms=GSSAPI": "not supported",
        "-X sasl.enabled.mechanisms=OAUTHBEARER": "jwks.endpoint.url is missing",
        "-X sasl.enabled.mechanisms=SCRAM-SHA-256": "add SCRAM-SHA-512",
        "-X sasl.jaas.config=a": "is a secret",
        "-X listeners=SASL_SSL://localhost:9091,CONTROLLER://localhost:9094": "add the listener CONTROLLER",
        "-X listeners=SASL_SSL://localhost:9091,PLAINTEXT://:9094": "OPEN TO THE NETWORK",
        "-X listeners=SASL_SSL://:9091 -X advertised.listeners=SASL_SSL://localhost:9091"
        " -X allow.everyone.if.no.acl.found=true": "users need no ACL",
        "-X listeners=SSL://localhost:9091,SASL_SSL://localhost:9094 -X inter.broker.listener.name=SASL_SSL": "name its ports",
        "-X 'super.users=User:node;User:ANONYMOUS'": "take User:ANONYMOUS out",
        "-X ssl.endpoint.identification.algorithm=": "passes for that of a node",
        "--listen localhost:9091": "it has no login",
    }.items():
        site.run(f"ottla serve --config node-1.properties {change}", says, 2)
    site.run("chmod 644 node-1.pem; ottla serve --config node-1.properties", "chmod 600 node-1.pem", 2)
    site.write("node-1.properties", "listeners=PLAINTEXT://:9091")
    site.serve(1)
    assert "OPEN TO THE NETWORK" in site.logs()
    assert "docs/operating/security.md" in site.run("ottla cluster health -b localhost:9091", "open to the network")


def production(site):
    """The manual's server.properties passes the lint, and three nodes with that file form a cluster."""
    site.run(f"{GUIDE[0]} openssl rand -hex 16 > admin.password")
    example = (ROOT / "docs/operating/server.properties").read_text()
    for n in 1, 2, 3:
        text = re.sub(r"(\d)@node-\d.example.com:9093", r"\1@localhost:VOTER\1", example)
        for old, new in {
            "node.id=1": f"node.id={n}",
            "node-1.example.com": "localhost",
            ":9093": f":VOTER{n}",
            ":9092": f":909{n + 3}",
            ":VOTER": ":909",
            "0.0.0.0:9404": f"127.0.0.1:909{n + 6}",
            "/etc/ottla/node": f"node-{n}",
            "/etc/ottla/": "",
            "/var/lib/ottla/data": f"data-{n}",
        }.items():
            text = text.replace(old, new)
        site.write(f"node-{n}.properties", text)
        site.run(f"ottla config lint --config node-{n}.properties", "the configuration is valid")
        site.write(f"node-{n}.properties", text.replace("://:", "://localhost:"))
        site.run(f"ottla format --config node-{n}.properties --cluster-id trio --user admin --password-file admin.password")
    site.serve(1, 2, 3)
    site.eventually(GUIDE[3].replace("localhost:9091", "localhost:9094"))


def controller(site):
    """A broker tells about a controller that is open to the network, also if that is the only voter."""
    host = socket.gethostname()
    try:
        socket.gethostbyname(host)
    except OSError:
        raise Missing("the name of this machine has no address") from None
    common = f"cluster.id=open\ncontroller.quorum.voters=1@{host}:9091\ncontroller.listener.names=CONTROLLER"
    site.write(
        "node-1.properties",
        "node.id=1\nprocess.roles=controller\nlog.dirs=data-1\nlisteners=CONTROLLER://:9091",
        f"advertised.listeners=CONTROLLER://{host}:9091\n{common}",
    )
    site.write("node-2.properties", "node.id=2\nprocess.roles=broker\nlog.dirs=data-2\nlisteners=PLAINTEXT://localhost:9092", common)
    site.serve(1, 2)
    site.eventually("ottla cluster health -b localhost:9092", site.ports(f"CONTROLLER://{host}:9091 of node 1"))


def limits(site):
    """The limits that need a real clock or a real address."""
    site.write(
        "node-1.properties",
        "listeners=PLAINTEXT://127.0.0.1:9091\nottla.http.listener=127.0.0.1:9092\nlog.dirs=data-1",
        "max.connections.per.ip.overrides=127.0.0.2:1",
    )
    site.serve(1)
    host, port = site.ports("127.0.0.1:9091").split(":")
    first, second = (socket.create_connection((host, int(port)), 60, ("127.0.0.2", 0)) for _ in range(2))
    assert second.recv(1) == b"", "the second connection of this address is closed"
    first.close()

    site.run("ottla quota set -b 127.0.0.1:9091 --client busy request_percentage=0.05", "0.05")
    connection = Connection(f"{host}:{port}", client="busy", limit=600)
    # Version 3 of Metadata begins its answer with throttle_time_ms.
    waits = (connection.call(3, 3, struct.pack(">i", -1)).num("i") for _ in range(1_000_000))
    assert any(waits), "no answer tells the client to wait"
    with urllib.request.urlopen(site.ports("http://127.0.0.1:9092/metrics")) as page:
        waited = re.search(r'throttled_seconds_total{quota="request_percentage"} (\S+)', page.read().decode())
    assert float(waited[1]) > 0


PARTS = {part.__name__: part for part in (settings, production, access, controller, limits, certificates, stores, tokens, outage, siege, guide)}
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("parts", nargs="*", default=PARTS, help=", ".join(PARTS))
parser.add_argument("--seconds", type=int, default=3, help="how long the siege lasts")
parser.add_argument("--pause", type=float, default=0, help="seconds that each attacker rests after an attack")
options = parser.parse_args()
for part in options.parts:
    with case(part), Site(part) as place:
        PARTS[part](place)
sys.exit(results.close())
