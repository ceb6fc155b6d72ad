"""Starts and stops a node as a service manager does."""

import contextlib
import subprocess

from sandbox import LIMIT, until

STRICT = "ottla.security.strict=true, and the node is not secure"


class Node(contextlib.AbstractContextManager):
    def __init__(self, site, number, command, env, folder="."):
        self.log = site.folder / f"node-{number}.log"
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, cwd=site.folder / folder, env=env, stdout=log, stderr=log)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def until(self, what, look):
        until(what, lambda: self.process.poll() is not None or look())
        assert self.process.poll() is None, f"the node has ended: {self.log.read_text()[-600:]}"

    def stop(self):
        self.process.terminate()
        assert self.process.wait(LIMIT) == 0, f"no clean stop: {self.log.read_text()[-600:]}"


def read_back(site, env):
    site.run("ottla topic create greetings --timeout 60s; echo hello | ottla produce greetings --timeout 60s", env=env)
    site.run("ottla consume greetings --from-beginning -n 1 --timeout 60s", "hello", env=env)
