"""Lets Docker Compose read our files, and runs their services as processes."""

import contextlib
import json
import re
import shlex

from connect import compose_service
from process import Node, read_back
from run import conda_program
from support.broker import ROOT, binary


def compose_one_node(site):
    compose(site, "one-node")


def compose_three_nodes(site):
    compose(site, "three-nodes")


def compose(site, name):
    file = ROOT / "crates/server/dist/compose" / name / "compose.yaml"
    config = site.run(f"{conda_program('docker-compose', 'docker-compose')} -f {file} --profile connect config --format json")
    specs = json.loads(config)["services"]
    worker = specs.pop("connect")
    [image] = json.loads(site.run("tar -xOf out/*-image-*.tar manifest.json"))
    image_config = json.loads(site.run(f"tar -xOf out/*-image-*.tar {image['Config']}"))["config"]
    services = [Service(site, specs, name) for name in specs]
    with contextlib.ExitStack() as running:
        nodes = [running.enter_context(service.start(image_config["Cmd"])) for service in services]
        for service, node in zip(services, nodes):
            assert [service.spec["image"]] == image["RepoTags"], f"{service.name} names another image"
            assert service.spec["volumes"][0]["target"] == image_config["WorkingDir"], "no volume for the data"
            node.until(f"{service.name} is healthy", service.is_healthy)
        site.env["OTTLA_BOOTSTRAP"] = site.ports("localhost:9092")
        read_back(site, {})
        [partition] = json.loads(site.run("ottla cluster partitions list greetings --output json"))
        assert len(partition["replicas"]) == len(services), partition
        assert [worker["image"]] == image["RepoTags"] and set(worker["depends_on"]) == set(specs)
        assert worker["ports"][0]["published"] not in [port["published"] for it in specs.values() for port in it["ports"]]
        compose_service(site, worker, services[0].local)


class Service:
    """Has its own folder in place of a volume. It listens on its published port, and on one of 9095 to 9097."""

    def __init__(self, site, specs, name):
        self.site, self.name, self.spec, self.names = site, name, specs[name], list(specs)
        self.env = {key: self.local(value) for key, value in self.spec["environment"].items()}

    def local(self, text):
        port, schemas = self.spec["ports"]

        def inside(match):
            name = self.name if match[1] in ("0.0.0.0", "localhost") else match[1]
            return f"localhost:{9095 + self.names.index(name)}"

        text = text.replace(f"0.0.0.0:{port['target']}", f"localhost:{port['published']}")
        text = text.replace(f"0.0.0.0:{schemas['target']}", "localhost:0")
        return self.site.ports(re.sub(r"([\w.-]+):19092", inside, text))

    def start(self, args):
        volume = self.spec["volumes"][0]
        (self.site.folder / volume["source"]).mkdir()
        return Node(self.site, self.name, [binary(), *args], self.env, volume["source"])

    def is_healthy(self):
        _, *command = self.spec["healthcheck"]["test"]
        return self.site.attempt(shlex.join(command), self.env)[0] == 0
