"""Keys, certificates and logins as a user of Kafka brings them: stores of keytool, and a JAAS file."""

import http.server
import json
import select
import shlex
import socket
import ssl
import threading

from provider import key_set, token
from run import java
from sandbox import until

PACKAGE = "org.apache.kafka.common.security"
# The recipe of Kafka's docs. It gives no subjectAltName, and with OpenSSL 3.0 version 1.
RECIPE = """
umask 077
keytool="keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass of-the-store -keypass of-the-key"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -subj /CN=authority -keyout ca.key -out ca.pem
$keytool -keystore trust.jks -storetype JKS -importcert -file ca.pem
issue() {
  $keytool -keystore $1.jks -storetype $2 -genkeypair -keyalg $3 -dname CN=$1
  $keytool -keystore $1.jks -certreq | openssl x509 -req -CA ca.pem -CAkey ca.key -out $1.pem
  cat $1.pem ca.pem | $keytool -keystore $1.jks -importcert
}
issue localhost JKS EC
issue shop PKCS12 RSA
"""
TRUST = "ssl.truststore.location=trust.jks\nssl.truststore.password=of-the-store"


def stores(site):
    """Kafka's Java client and ours talk to a node, and all have the same files."""
    jvm = shlex.join(java()[0][:-1])
    site.run(RECIPE)
    site.write(
        "jaas.conf",
        f'KafkaServer {{ {PACKAGE}.plain.PlainLoginModule required user_eve="of eve"; }};',
        f"sasl_ssl.KafkaServer {{ {PACKAGE}.plain.PlainLoginModule required // user_eve=\"of eve\"",
        r'  username="bob" password="a\tb" user_bob="a\11b"; };',
        f'/* Clients. */ KafkaClient {{ {PACKAGE}.plain.PlainLoginModule required username="bob" password="a\\tb"; }};',
    )
    site.write(
        "node-1.properties",
        "listeners=SASL_SSL://localhost:9091,SSL://localhost:9092\ninter.broker.listener.name=SASL_SSL",
        "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\nssl.client.auth=required",
        f"ssl.keystore.location=localhost.jks\nssl.keystore.password=of-the-store\nssl.key.password=of-the-key\n{TRUST}",
    )
    site.env["KAFKA_OPTS"] = "-Djava.security.auth.login.config=jaas.conf"
    site.serve(1)
    site.write("shop", "security.protocol=SSL\nssl.protocol=TLSv1.3\nssl.keystore.location=shop.jks\nssl.keystore.password=of-the-store", TRUST)
    site.write("bob", "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN", TRUST)
    for user, address in ("shop", "localhost:9092"), ("bob", "localhost:9091"):
        connection = f"--bootstrap-server {address} --command-config {user}"
        site.run(f"{jvm} $KAFKA_OPTS org.apache.kafka.tools.TopicCommand --create --topic of-{user} {connection}")
        site.eventually(f"ottla topic list {connection}", f"of-{user}")
    until("both have logged in", lambda: "User:CN=shop" in site.logs() and "User:bob" in site.logs())
    site.write("eve", site.read("bob"), "sasl.username=eve\nsasl.password=of eve")
    site.run("ottla topic list -b localhost:9091 --command-config eve", "cannot log in", 5)
    site.write("nobody", "security.protocol=SSL", TRUST)
    site.run("ottla topic list -b localhost:9092 --command-config nobody", "requires a certificate", 5)
    lint = "ottla config lint --config node-1.properties"
    said = site.run(f"KAFKA_SSL_KEY_PASSWORD=of-the-door {lint}", "ssl.key.password does not open", 2)
    site.run(f"KAFKA_OPTS=$KAFKA_OPTS.gone {lint}", "jaas.conf.gone of KAFKA_OPTS", 4)
    assert "of-the-" not in said + site.logs()


class Proxy(http.server.BaseHTTPRequestHandler):
    """Takes each CONNECT to the port `server.target` of this machine. Without one, the provider is down."""

    def do_CONNECT(self):
        self.send_response(200 if self.server.target else 503)
        self.end_headers()
        if self.server.target:
            with socket.create_connection(("127.0.0.1", self.server.target)) as far:
                other = {far: self.connection, self.connection: far}
                while data := (ready := select.select(other, [], [])[0][0]).recv(65536):
                    other[ready].sendall(data)

    def log_message(self, *_):
        pass


class Keys(Proxy):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", len(self.server.keys))
        self.end_headers()
        self.wfile.write(self.server.keys)


def outage(site):
    """The identity provider has its own certificate, is behind a proxy, and is down when the node starts."""
    site.run("openssl req -x509 -newkey rsa -nodes -subj /CN=idp.test -keyout idp.key -out idp.pem")
    proxy, provider = (http.server.ThreadingHTTPServer(("127.0.0.1", 0), it) for it in (Proxy, Keys))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(site.folder / "idp.pem", site.folder / "idp.key")
    provider.socket = tls.wrap_socket(provider.socket, server_side=True)
    proxy.target, provider.keys = None, json.dumps(key_set(site.folder / "idp.key", "1")).encode()
    for server in proxy, provider:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    site.env |= {"https_proxy": f"http://127.0.0.1:{proxy.server_port}", "no_proxy": "other.test"}
    site.write(
        "plain.properties",
        "listeners=SASL_PLAINTEXT://localhost:9091\nsasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url=https://idp.test/keys",
        "sasl.oauthbearer.expected.issuer=idp\nsasl.oauthbearer.expected.audience=ottla",
        # No resolver asks for a name with such a long part.
        f"max.connections.per.ip.overrides={'x' * 70}.test:1",
    )
    module = f"{PACKAGE}.oauthbearer.OAuthBearerLoginModule required"
    site.write("node-1.properties", site.read("plain.properties"), f'sasl.jaas.config={module} ssl.truststore.location="idp.pem";')
    site.serve(1)
    assert "keeps asking" in site.logs() and "has no address" in site.logs()
    site.write("token", token(site.folder / "idp.key", "1", 3600))
    site.write("client", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:token")
    listing = "ottla topic list -b localhost:9091 --command-config client"
    site.run(listing, "cannot log in", 5)
    proxy.target = provider.server_port
    site.eventually(listing)
    site.run("ottla config lint --config plain.properties", "SSL_CERT_FILE", 2)
    # Among the authorities of the machine, a common name does not count.
    site.run("SSL_CERT_FILE=idp.pem ottla config lint --config plain.properties", "not valid for name", 2)
