"""Runs a worker of Connect as its systemd unit, its Compose service and its pod say. Its API gets the port 9099."""

import contextlib
import http.client
import json
import re
import shlex
from collections.abc import Callable, Iterator

from process import Node
from sandbox import LIMIT, Site
from support.broker import ROOT, binary

PAGE = (ROOT / "docs/operating/connect.md").read_text()
[SECRETS] = re.findall(r"```bash\n(.*?)```", PAGE, re.DOTALL)
IN_A_POD = re.findall(r"^kubectl -n events exec (?:-i )?ottla-0 -- (.*)", PAGE, re.MULTILINE)
PROGRAM = "/usr/bin/ottla-connect"
PASSWORD = "only-for-this-test"
GENERATOR = {"connector.class": "Generator", "topic": "${env:CONNECT_TOPIC}", "count": "1", "key.converter": "StringConverter"}


def service(site: Site) -> None:
    unit = dict(re.findall(r"^(\w+)=(.*)", site.read("root/lib/systemd/system/ottla-connect.service"), re.MULTILINE))
    assert unit["EnvironmentFile"] in site.read("root/DEBIAN/conffiles").split()
    site.run(f"ls root{unit['Documentation'].removeprefix('file:')}; stat -c %a root{unit['EnvironmentFile']}", "600")
    site.run(f"grep useradd root/DEBIAN/postinst | grep ' {unit['User']}$'")
    options = site.run(f'. root{unit["EnvironmentFile"]}; echo "$OPTIONS"').replace(":8083", ":9099")
    command = re.sub(r"(^| )/", r"\1root/", unit["ExecStart"]).replace("$OPTIONS", site.ports(options))
    user, password = install(site).split("=")
    login = {"OTTLA_BOOTSTRAP": "localhost:9092", "OTTLA_CONNECT_URL": f"http://{user}:{password}@127.0.0.1:9099"}
    # An operator can have a --password-file in OPTIONS, too.
    again = ["--password-file", "root/etc/ottla/connect.users"]
    with running(site, [*command.split(), *again], {}):
        assert status(site, "/connectors", "localhost") == 401
    with running(site, command.split(), {}) as worker:
        assert status(site, "/connectors", "localhost") == 401
        copy_a_record(site, worker, {name: site.ports(value) for name, value in login.items()})


def install(site: Site) -> str:
    """Runs postinst twice, with commands that change nothing outside the site. Returns the line with the password."""
    site.run("mkdir harmless; for it in getent groupadd useradd install chgrp systemctl; do ln -s /bin/true harmless/$it; done")
    configure = "DPKG_ROOT=root PATH=$PWD/harmless:$PATH sh root/DEBIAN/postinst configure"
    site.run(f"{configure}; stat -c %a root/etc/ottla/connect.users", "640")
    line = site.read("root/etc/ottla/connect.users").strip()
    site.run(f"{configure} 0.1.0; cat root/etc/ottla/connect.users", line)
    assert re.fullmatch("admin=[0-9a-f]{32}", line)
    return line


def status(site: Site, path: str, host: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(site.ports("127.0.0.1:9099"), timeout=LIMIT)) as connection:
        connection.request("GET", path, headers={"Host": host})
        return connection.getresponse().status


def compose_service(site: Site, spec: dict, local: Callable[[str], str]) -> None:
    [port] = spec["ports"]
    assert spec["entrypoint"] == [PROGRAM] and port["host_ip"] == "127.0.0.1"
    arguments = [site.ports(it.replace(f"0.0.0.0:{port['target']}", "127.0.0.1:9099")) for it in spec["command"]]
    variables = spec["environment"] | {"OTTLA_BOOTSTRAP": local(spec["environment"]["OTTLA_BOOTSTRAP"])}
    assert variables["XDG_CONFIG_HOME"].startswith(spec["volumes"][0]["target"] + "/"), "the key must outlast the container"
    assert variables["OTTLA_CONNECT_PASSWORD"] == "" and "--allow-anonymous" not in arguments
    with running(site, [binary().with_name("ottla-connect"), *arguments], variables | {"OTTLA_CONNECT_PASSWORD": PASSWORD}) as worker:
        assert [status(site, it, "connect:8083") for it in ("/connectors", "/health")] == [401, 200]
        copy_a_record(site, worker, {"OTTLA_CONNECT_URL": site.ports(f"http://admin:{PASSWORD}@127.0.0.1:9099")})


def deployment(site: Site, objects: dict, local: Callable[[str], str]) -> None:
    """The site has the variables of a node's pod, so `ottla doctor` reaches the worker as the console does."""
    pod = objects["Deployment/ottla-connect"]["spec"]["template"]
    [container] = pod["spec"]["containers"]
    assert container["command"] == [PROGRAM]
    assert objects["Service/ottla-connect"]["spec"]["selector"] == pod["metadata"]["labels"] != objects["Service/ottla"]["spec"]["selector"]
    assert objects["PodMonitor/ottla-connect"]["spec"]["selector"]["matchLabels"] == pod["metadata"]["labels"]
    site.run("mkdir -p worker/config; cp -r connect worker/secret; sed -i s,/etc/ottla,worker, worker/secret/connect.properties")
    policy = objects["NetworkPolicy/ottla-connect"]["spec"]
    assert policy["podSelector"]["matchLabels"] == pod["metadata"]["labels"]
    nodes = {"podSelector": {"matchLabels": objects["Service/ottla"]["spec"]["selector"]}}
    assert policy["ingress"] == [{"ports": [{"port": 8083}], "from": [nodes, {"namespaceSelector": {}}]}]
    assert policy["policyTypes"] == ["Ingress", "Egress"] and policy["egress"][-1] == {"ports": [{"port": 5432}]}
    for command in [*IN_A_POD, "ottla acl create connect write,create topic:numbers"]:
        site.run(command)
    site.eventually("ottla consume greetings -n 1 --command-config worker/secret/connect.properties", "AUTHORIZATION_FAILED", 5)
    for name, text in objects["ConfigMap/ottla-connect"]["data"].items():
        site.write(f"worker/config/{name}", text.replace("/etc/ottla", "worker"))
    addresses = {"/etc/ottla": "worker", "ottla.events.svc:9092": local("localhost:9092"), "0.0.0.0:8083": site.ports("127.0.0.1:9099")}
    arguments = shlex.join(container["args"])
    for inside, outside in addresses.items():
        arguments = arguments.replace(inside, outside)
    with running(site, [binary().with_name("ottla-connect"), *shlex.split(arguments)], {}) as worker:
        copy_a_record(site, worker, {})


@contextlib.contextmanager
def running(site: Site, command: list, variables: dict[str, str]) -> Iterator[Node]:
    site.write("numbers.json", json.dumps(GENERATOR))
    (site.folder / "node-connect.log").unlink(missing_ok=True)
    own = {"CONNECT_TOPIC": "numbers", "XDG_CONFIG_HOME": str(site.folder.resolve() / "connect-config")}
    with Node(site, "connect", [*command, "numbers.json"], variables | own) as worker:
        worker.until("the worker is ready", lambda: "is ready" in worker.log.read_text())
        yield worker
        worker.stop()


def copy_a_record(site: Site, worker: Node, of_commands: dict[str, str]) -> None:
    asking = {"OTTLA_CONNECT_URL": site.ports("127.0.0.1:9099")} | site.env | of_commands
    worker.until("the task runs", lambda: "no task of 1 connector has trouble" in site.attempt("ottla doctor cluster", asking)[1])
    worker.until("the topic exists", lambda: "numbers" in site.attempt("ottla topic list", asking)[1])
    site.run("ottla consume numbers --from-beginning -n 1 -f %k --timeout 60s", "0-0", env=asking)
