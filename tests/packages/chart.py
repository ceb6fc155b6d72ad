"""Renders the Helm chart, and runs its pods as processes."""

import contextlib
import http.client
import json
import re
import shlex
import socket
import ssl

from connect import SECRETS as CONNECT_SECRETS
from connect import deployment
from process import STRICT, Node, read_back
from run import conda_program
from sandbox import LIMIT, Site, until
from support.broker import ROOT, binary

[SECRETS] = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/install.md").read_text(), re.S)
PORTS = ["9092", "9093", "9404"]


def chart(site):
    objects = render(site)
    site.run(SECRETS + CONNECT_SECRETS)
    spec = objects["StatefulSet/ottla"]["spec"]
    assert objects[f"Service/{spec['serviceName']}"]["spec"]["publishNotReadyAddresses"]
    check_names_for_strimzis_boards(objects)
    # During an update, pods with an older image read this file, too.
    assert "ottla.shutdown.wait.ms" not in objects["ConfigMap/ottla"]["data"]["server.properties"]
    pods = [Pod(site, objects, index) for index in range(spec["replicas"])]
    with contextlib.ExitStack() as running:
        # Kubernetes must not kill a node that waits for the others.
        nodes = [running.enter_context(pods[0].start())]
        nodes[0].until("the first node is alive", lambda: pods[0].probe("liveness") == 200)
        assert pods[0].probe("readiness") == 503
        nodes += [running.enter_context(pod.start()) for pod in pods[1:]]
        for pod, node in zip(pods, nodes):
            node.until("the node is ready", lambda: pod.probe("readiness") == 200)
        site.env |= pods[1].env(pods[1].container) | {"OTTLA_BOOTSTRAP": pods[1].local("localhost:9092")}
        site.eventually("ottla cluster health --wait 60s")
        read_back(site, {})
        scrape_as_the_monitor(site, objects, pods)
        assert pods[1].container["envFrom"] == [{"secretRef": {"name": "bucket"}}]
        site.eventually("ottla topic create archive -c remote.storage.enable=true")
        register_a_schema(site, nodes[1])
        assert list((site.folder / pods[1].local(pods[1].mounts["journal"])).glob("journal/*.journals"))
        deployment(site, objects, pods[1].local)
        update_while_a_node_is_down(site, pods, nodes, running)
        # `helm uninstall` stops all pods at once.
        site.eventually("ottla cluster health --wait 60s")
        for node in nodes:
            node.process.terminate()
        assert [node.process.wait(LIMIT) for node in nodes] == [0, 0, 0]
    site.run("ottla serve -X listener.security.protocol.map=CLIENTS:PLAINTEXT,NODES:SASL_SSL", STRICT, 2)


def scrape_as_the_monitor(site, objects, pods):
    """The PodMonitor's TLS and token get the names of topics. A stranger gets none."""
    [endpoint] = objects["PodMonitor/ottla"]["spec"]["podMetricsEndpoints"]
    assert endpoint["scheme"] == "https"
    tls, references = endpoint["tlsConfig"], [endpoint["tlsConfig"]["ca"]["secret"], endpoint["authorization"]["credentials"]]
    authority, token = (pods[0].secrets[it["name"]][it["key"]] for it in references)
    context = ssl.create_default_context(cadata=authority)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def scrape(pod, headers):
        with contextlib.closing(http.client.HTTPConnection(pod.local("127.0.0.1:9404"))) as connection:
            wire = socket.create_connection((connection.host, connection.port), LIMIT)
            connection.sock = context.wrap_socket(wire, server_hostname=tls["serverName"])
            connection.request("GET", "/metrics", headers=headers)
            return connection.getresponse().read().decode()

    until("a node names the topic", lambda: any("greetings" in scrape(it, {"Authorization": f"Bearer {token}"}) for it in pods))
    for text in (scrape(it, {}) for it in pods):
        assert "ottla_scrape_names_hidden 1" in text and "greetings" not in text


def register_a_schema(site: Site, node: Node) -> None:
    [port] = re.findall(r"schemas on https://[^:]+:(\d+)", node.log.read_text())
    site.write("greeting.avsc", '"string"')
    command = "ottla schema register greetings-value greeting.avsc --schemas-ca secret/ca.pem --schemas https://"
    site.eventually(f"{command}admin:$(cat secret/admin.password)@localhost:{port}")
    site.run(f"{command}localhost:{port}", "needs a login", 5)


def update_while_a_node_is_down(site, pods, nodes, running):
    """Kubernetes sends SIGTERM to the last pod, whatever the state of the first."""

    def in_sync():
        [partition] = json.loads(site.run("ottla cluster partitions list greetings --output json --timeout 60s"))
        return partition["in_sync"]

    assert pods[2].spec["terminationGracePeriodSeconds"] == 86400 + 120
    nodes[0].stop()
    nodes[2].process.terminate()
    nodes[2].until("the node waits", lambda: "does not stop yet, because node 0 is down" in nodes[2].log.read_text())
    site.run("echo more | ottla produce greetings --timeout 60s")
    assert nodes[2].process.poll() is None
    nodes[0] = running.enter_context(pods[0].start())
    assert nodes[2].process.wait(LIMIT) == 0
    assert 0 in in_sync()
    nodes[2] = running.enter_context(pods[2].start())
    nodes[2].until("the node is ready again", lambda: pods[2].probe("readiness") == 200)
    site.env["OTTLA_BOOTSTRAP"] = pods[2].local("localhost:9092")
    assert 2 in in_sync()


def check_names_for_strimzis_boards(objects):
    """The boards find the pods and volume claims of a cluster by its name. Kubernetes names them after the StatefulSet."""
    nodes, monitor = objects["StatefulSet/ottla"]["spec"], objects["PodMonitor/ottla"]
    [container], [claim, _] = nodes["template"]["spec"]["containers"], nodes["volumeClaimTemplates"]
    assert (container["name"], claim["metadata"]["name"]) == ("kafka", "data")
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    assert monitor["spec"]["selector"]["matchLabels"] == nodes["template"]["metadata"]["labels"]
    [endpoint] = monitor["spec"]["podMetricsEndpoints"]
    assert {"name": endpoint["port"], "containerPort": 9404} in container["ports"]
    labels = {it["targetLabel"]: it.get("replacement") or it["sourceLabels"][0] for it in endpoint["relabelings"]}
    assert labels == {
        "kubernetes_pod_name": "__meta_kubernetes_pod_name",
        "strimzi_io_cluster": "ottla",
        "strimzi_io_name": "ottla-kafka",
    }


def render(site):
    """The objects of the chart by `kind/name`."""
    (site.folder / "bin/helm").symlink_to(conda_program("helm", "kubernetes-helm=4"))
    site.run("helm show chart out/*.tgz", "appVersion: " + site.run("ottla --version").split()[1])
    site.write(
        "values.yaml",
        "image: ottla\nschemas: true\nclusterId: MkU3OEVBNTcwNTJENDM2Qg\nsettings: {log.retention.ms: 604800000}",
        "podMonitor: {enabled: true, labels: {release: prometheus}}\nmetricsFrom: [{namespaceSelector: {}}]",
        f"objects: {{url: 'file://{site.folder}/bucket', variablesSecret: bucket}}",
        "storage: {journalSize: 2Gi}",
        "connect: {replicas: 1, allowHosts: ['*.shop.test'], egress: [{ports: [{port: 5432}]}]}",
    )
    site.run("helm template ottla out/*.tgz -f values.yaml --set-json 'connect.allowHosts=[]'", "set connect.allowHosts", 1)
    site.run("mkdir -p json/templates")
    site.run("helm template ottla out/*.tgz -n events -f values.yaml --kube-version 1.28.0 > json/rendered")
    # Python has no YAML parser, so a second chart converts the output.
    site.write("json/Chart.yaml", "apiVersion: v2", "name: json", "version: 1.0.0")
    site.write(
        "json/templates/all.yaml",
        r'{{ range .Files.Get "rendered" | splitList "\n---\n" }}',
        "---",
        "{{ fromYaml . | toJson }}",
        "{{ end }}",
    )
    objects = map(json.loads, re.findall(r"^\{.*", site.run("helm template ./json"), re.M))
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in objects}


class Pod:
    """Has its own folder and ports in place of a file system and an address."""

    def __init__(self, site, objects, index):
        self.site, self.index, self.name = site, index, f"ottla-{index}"
        spec = objects["StatefulSet/ottla"]["spec"]
        self.service, self.spec = spec["serviceName"], spec["template"]["spec"]
        [self.container] = self.spec["containers"]
        self.mounts = {it["name"]: it["mountPath"] for it in self.container["volumeMounts"]}
        self.secrets = {
            name: {file.name: file.read_text() for file in site.folder.glob(f"{folder}/*")}
            for name, folder in [("ottla", "secret"), ("ottla-connect", "connect")]
        }
        for path in self.mounts.values():
            (site.folder / self.local(path)).mkdir(parents=True)
        for volume in self.spec["volumes"]:
            if source := volume.get("secret"):
                files = self.secrets[source["secretName"]]
            else:
                source = volume["configMap"]
                files = objects[f"ConfigMap/{source['name']}"]["data"]
            for name, text in files.items():
                file = site.folder / self.local(self.mounts[volume["name"]]) / name
                file.write_text(self.local(text))
                file.chmod(source.get("defaultMode", 0o644))

    def local(self, text):
        def address(match):
            host, index = ("localhost", int(match[1])) if match[1] else ("", self.index)
            return f"{host}:{self.site.prefix}{index * len(PORTS) + PORTS.index(match[2])}"

        for path in self.mounts.values():
            text = text.replace(path, self.name + path)
        text = text.replace("0.0.0.0:8081", "0.0.0.0:0")
        text = text.replace("ottla-connect.events.svc:8083", self.site.ports("localhost:9099"))
        return re.sub(rf"(?:ottla-(\d)\.{self.service}\.events\.svc)?:({'|'.join(PORTS)})", address, text)

    def env(self, container):
        fields = {"metadata.name": self.name, "metadata.labels['apps.kubernetes.io/pod-index']": str(self.index)}
        env = {}
        for it in container["env"]:
            if "value" in it:
                env[it["name"]] = self.local(re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], it["value"]))
            elif secret := it["valueFrom"].get("secretKeyRef"):
                env[it["name"]] = self.secrets[secret["name"]][secret["key"]]
            else:
                env[it["name"]] = fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
        return env

    def command(self, container):
        return [str(binary()), *map(self.local, container["args"])]

    def start(self):
        for container in self.spec["initContainers"]:
            self.site.run(shlex.join(self.command(container)), env=self.env(container))
        return Node(self.site, self.index, self.command(self.container), self.env(self.container))

    def probe(self, kind):
        """The HTTP status, or None without an answer."""
        get = self.container[f"{kind}Probe"]["httpGet"]
        connection = http.client.HTTPConnection(self.local(f"127.0.0.1:{get['port']}"), timeout=LIMIT)
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", get["path"])
            return connection.getresponse().status
