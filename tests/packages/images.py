"""Starts nodes from the variables and mounts of Compose files for Apache's, Confluent's and Bitnami's images."""

import contextlib
import json

from process import Node, read_back
from support.broker import binary

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"


@contextlib.contextmanager
def containers(site, *services):
    """The folder of the site is the root of all containers. Their default data directories are separate."""
    with contextlib.ExitStack() as running:
        nodes = []
        for number, variables in enumerate(services):
            (site.folder / f"work-{number}").mkdir()
            env = {key: site.ports(value) for key, value in variables.items()}
            env |= {"OTTLA_IMAGE_ROOT": str(site.folder), "OTTLA_OTTLA_HTTP_LISTENER": "off"}
            nodes.append(running.enter_context(Node(site, number, [binary(), "serve"], env, f"work-{number}")))
        for node in nodes:
            node.until("the node is ready", lambda log=node.log: "ready:" in log.read_text())
        assert "ignored: " not in site.logs(), site.logs()
        yield


def bitnami(site):
    """ACLs are on, and the users of the variables log in with each mechanism."""
    variables = {
        "KAFKA_CFG_NODE_ID": "0",
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@localhost:9093",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_LISTENERS": "CLIENT://localhost:9092,CONTROLLER://localhost:9093",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "CLIENT",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-512",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_CFG_AUTHORIZER_CLASS_NAME": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "KAFKA_CFG_SUPER_USERS": "User:admin;User:node;User:controller_user",
        "KAFKA_KRAFT_CLUSTER_ID": "shop",
        "KAFKA_CONTROLLER_PASSWORD": "first",
        "KAFKA_INTER_BROKER_USER": "node",
        "KAFKA_INTER_BROKER_PASSWORD": "second",
        "KAFKA_CLIENT_USERS": "admin,guest",
        "KAFKA_CLIENT_PASSWORDS": "admin-secret,guest-secret",
    }

    def login(user, module, mechanism):
        jaas = f'sasl.jaas.config={module} required username="{user}" password="{user}-secret";'
        site.write("client.properties", "security.protocol=SASL_PLAINTEXT", f"sasl.mechanism={mechanism}", jaas)

    site.env |= {"OTTLA_BOOTSTRAP": site.ports("localhost:9092"), "OTTLA_COMMAND_CONFIG": "client.properties"}
    with containers(site, variables):
        assert "cluster shop" in site.logs()
        login("admin", SCRAM, "SCRAM-SHA-256")
        read_back(site, {})
        login("guest", PLAIN, "PLAIN")
        site.run("ottla topic create forbidden --timeout 60s", "TOPIC_AUTHORIZATION_FAILED", 5)


def apache(site):
    """Voters without a cluster id take TLS from the folder of secrets, users from a JAAS file, and a mounted file."""
    site.run(
        """mkdir -p etc/kafka/secrets mnt/shared/config; cd etc/kafka/secrets; umask 077; echo of-the-store > password
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout key -out trusted
        openssl pkcs12 -export -inkey key -in trusted -passout file:password -out node.jks"""
    )
    secrets = site.folder / "etc/kafka/secrets"
    login = f'{PLAIN} required username="admin" password="secret"'
    site.write(secrets / "jaas.conf", f'KafkaServer {{ {login} user_admin="secret"; }};')
    site.write("mnt/shared/config/server.properties", "sasl.enabled.mechanisms=PLAIN", "process.roles=broker")
    site.write(
        "client.properties",
        f"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config={login};",
        f"ssl.truststore.location={secrets}/trusted",
    )
    common = {
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9095,2@localhost:9096,3@localhost:9097",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.jks",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
        "KAFKA_SSL_KEY_CREDENTIALS": "password",
        "KAFKA_SSL_TRUSTSTORE_FILENAME": "trusted",
        "KAFKA_OPTS": f"-Djava.security.auth.login.config={secrets}/jaas.conf",
    }
    listeners = "SASL_SSL://localhost:909{},CONTROLLER://localhost:909{}"
    services = [common | {"KAFKA_NODE_ID": str(n), "KAFKA_LISTENERS": listeners.format(n, n + 4)} for n in (1, 2, 3)]
    site.env |= {"OTTLA_BOOTSTRAP": site.ports("localhost:9092"), "OTTLA_COMMAND_CONFIG": "client.properties"}
    with containers(site, *services):
        site.eventually("ottla cluster nodes --output jsonl | wc -l", "3")
        read_back(site, {})
        [partition] = json.loads(site.run("ottla cluster partitions list greetings --output json"))
        assert sorted(partition["in_sync"]) == [1, 2, 3], partition
