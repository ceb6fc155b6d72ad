"""Starts brokers and workers of Connect, and calls the workers' REST API.

OTTLA_BIN names the broker. OTTLA_CONNECT_BIN names the worker, which is beside the broker by default.
"""

import importlib.util
import json
import os
import signal
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path


def load_broker_support():
    """The package of tests/clients has the same name as this module, so its file is loaded by path."""
    path = Path(__file__).resolve().parents[1] / "clients" / "support" / "broker.py"
    spec = importlib.util.spec_from_file_location("broker_support", path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


brokers = load_broker_support()
ROOT, Results, free_port = brokers.ROOT, brokers.Results, brokers.free_port
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
LIMIT = 60


def program():
    path = Path(os.environ.get("OTTLA_CONNECT_BIN") or brokers.binary().with_name("ottla-connect"))
    if not path.exists():
        raise SystemExit(f"{path} is missing: build it with cargo build --release --bin ottla-connect")
    return path.resolve()


def until(what, probe, limit=LIMIT):
    """Returns the first true result of `probe`."""
    end = time.monotonic() + limit
    while not (result := probe()):
        if time.monotonic() > end:
            raise TimeoutError(f"waited {limit} s for {what}")
        time.sleep(0.05)
    return result


class Broker(brokers.Broker):
    """A node that keeps its port across restarts. As a context manager, it ends with all its workers."""

    def __init__(self, name, settings=()):
        quick = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
        super().__init__(name, free_port(), [*quick, *settings])
        self.bootstrap = f"localhost:{self.port}"
        self.workers = []

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        for process in [*self.workers, self]:
            if process.alive():
                process.kill()

    def run(self, *arguments, text=None):
        """Runs a command of `ottla` with `text` as its input, and returns its output."""
        command = [brokers.binary(), *map(str, arguments), "-b", self.bootstrap]
        return subprocess.run(command, input=text or "", text=True, check=True, capture_output=True, timeout=LIMIT).stdout

    def lines(self, topic, form=r"%v\n"):
        """The committed records of a topic, or none if it does not exist."""
        try:
            return self.run("consume", topic, "--until-end", "--read-committed", "-f", form).splitlines()
        except subprocess.CalledProcessError:
            return []


class Worker:
    """A worker that may use the broker's folder. It can be started, killed and stopped several times."""

    def __init__(self, broker, *arguments, variables=None):
        self.broker = broker
        self.arguments = [str(it) for it in arguments]
        self.variables = {"XDG_CONFIG_HOME": str(broker.folder.resolve() / "config")} | (variables or {})
        self.address = f"127.0.0.1:{free_port()}"
        self.log = broker.folder / f"worker-{len(broker.workers)}.log"
        self.process = None
        broker.workers.append(self)

    def command(self):
        own = ["-b", self.broker.bootstrap, "--listen", self.address, "--allow-path", self.broker.folder]
        return [program(), "run", *own, *self.arguments]

    def start(self):
        """Starts the process, and waits until it is healthy."""
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command(), env=os.environ | self.variables, stdout=log, stderr=log, stdin=subprocess.DEVNULL)

        def is_healthy():
            if not self.alive():
                raise RuntimeError(f"the worker ended with {self.process.returncode}:\n{self.log.read_text()[-2000:]}")
            try:
                return self.call("GET", "/health")[0] == 200
            except OSError:
                return False

        until("the worker to start", is_healthy, 3 * LIMIT)
        return self

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        """Stops the worker with SIGTERM, and returns its exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(LIMIT)

    def call(self, method, path, body=None, headers=None):
        """Returns the status and the body, which is parsed if it is JSON. Bytes are sent as they are."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"} | (headers or {})
        request = urllib.request.Request(f"http://{self.address}{path}", data, headers, method=method)
        try:
            response = OPENER.open(request, timeout=2 * LIMIT)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            text = response.read().decode()
            is_json = text and "json" in response.headers.get("Content-Type", "")
            return response.status, json.loads(text) if is_json else text

    def put(self, name, config):
        """Creates or changes a connector."""
        status, body = self.call("PUT", f"/connectors/{name}/config", config)
        if status not in (200, 201):
            raise RuntimeError(f"{name}: {status} {body}")
        return body

    def verify(self, *arguments):
        """Runs `ottla-connect verify` with the brokers and the variables of this worker."""
        command = [program(), "verify", "-b", self.broker.bootstrap, *map(str, arguments)]
        return subprocess.run(command, env=os.environ | self.variables, capture_output=True, text=True, timeout=30 * LIMIT, check=False)

    def tasks(self, name):
        """The status of each task of a connector."""
        status, body = self.call("GET", f"/connectors/{name}/status")
        return body["tasks"] if status == 200 else []

    def wait(self, name, state="RUNNING"):
        """Waits until all tasks are in `state`, and returns their status."""

        def reached():
            tasks = self.tasks(name)
            return all(task["state"] == state for task in tasks) and tasks

        return until(f"the tasks of {name} to be {state}", reached)
