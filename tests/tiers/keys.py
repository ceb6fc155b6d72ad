"""Follows "Change the keys" of docs/operating/bucket-credentials.md with three nodes, while a producer writes."""

import os
import subprocess
from contextlib import ExitStack

from nodes import LIMIT, Cluster, expect, until
from run import conda_program
from seaweedfs import SeaweedFS
from support.broker import WORK, binary
from topics import (
    KINDS,
    await_bucket,
    bucket_checks,
    consume,
    create,
    expect_lines,
    hurry,
    produce,
)

URL = "s3://events/cluster"
OLD_KEY = {"accessKey": "old", "secretKey": "only-for-this-test"}
NEW_KEY = {"accessKey": "new", "secretKey": "also-only-for-this-test"}


def variables(key: dict[str, str]) -> list[str]:
    return ["env", f"AWS_ACCESS_KEY_ID={key['accessKey']}", f"AWS_SECRET_ACCESS_KEY={key['secretKey']}"]


def works(key: dict[str, str]) -> bool:
    command = [*variables(key), str(binary()), "objects", "usage", URL]
    return subprocess.run(command, capture_output=True, timeout=LIMIT, check=False).returncode == 0


class Story:
    def __init__(self, cleanup: ExitStack, cluster: Cluster, _: Cluster) -> None:
        self.cluster = cluster
        self.store = cleanup.enter_context(SeaweedFS(conda_program("weed", "seaweedfs"), WORK / "run" / cluster.name / "store", "events"))
        os.environ["AWS_ENDPOINT_URL"] = self.store.endpoint
        self.lines: list[str] = []

    def configure(self, key: dict[str, str], change: str) -> None:
        self.store.shell(f"s3.configure -user={key['accessKey']} {change} -apply")

    def create_key(self, key: dict[str, str]) -> None:
        self.configure(key, f"-access_key={key['accessKey']} -secret_key={key['secretKey']} -actions=Admin")

    def write(self) -> None:
        self.lines.append(f"key {len(self.lines)}")
        for topic in KINDS:
            produce(self.cluster, topic, self.lines[-1:])

    def check(self) -> None:
        self.cluster.run("objects", "flush")
        expect("failures that the doctor reports", bucket_checks(self.cluster, "failed"), "")

    def the_keys_change_without_an_outage(self) -> str:
        self.create_key(OLD_KEY)
        for _ in range(3):
            node = self.cluster.add()
            node.settings, node.prefix = [f"ottla.objects.url={URL}", *hurry(1000)], variables(OLD_KEY)
        self.cluster.found()
        for topic in KINDS:
            create(self.cluster, topic, topic, "-p 1 -r 3")
        self.write()
        self.check()
        until("the old key works", lambda: works(OLD_KEY))
        expect("the new key works before it exists", works(NEW_KEY), False)
        self.create_key(NEW_KEY)
        until("the new key works", lambda: works(NEW_KEY))
        for node in self.cluster.nodes.values():
            node.stop()
            self.write()
            node.prefix = variables(NEW_KEY)
            node.start()
            self.cluster.heal()
            self.check()
        self.configure(OLD_KEY, "-delete")
        until("the old key is refused", lambda: not works(OLD_KEY))
        self.write()
        self.check()
        for topic in KINDS:
            await_bucket(self.cluster, topic)
            expect_lines(topic, consume(self.cluster, topic), self.lines)
        return f"{len(self.lines)} records in each topic"

    def a_node_with_the_old_key_is_named(self) -> None:
        node = self.cluster.nodes[2]
        node.stop()
        node.prefix = variables(OLD_KEY)
        node.start()
        until("the doctor names the node", lambda: "broker 2" in bucket_checks(self.cluster, "failed"))


STEPS = [Story.the_keys_change_without_an_outage, Story.a_node_with_the_old_key_is_named]
