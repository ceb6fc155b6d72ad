"""Runs the built program."""

import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
WORK = ROOT / "tests" / ".work"
# A node notes its peers outside its data directory. With the notes of an earlier run, it would not found a cluster.
STATE = tempfile.TemporaryDirectory(prefix="ottla-state-")
os.environ["XDG_STATE_HOME"] = STATE.name


def binary():
    """The program to test: OTTLA_BIN, or the release build in CARGO_TARGET_DIR or ./target."""
    named = os.environ.get("OTTLA_BIN")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
    path = Path(named) if named else target / "release" / "ottla"
    if not path.exists():
        raise SystemExit(f"{path} is missing: build it with cargo build --release --bin ottla")
    return path.resolve()


def free_port():
    """A free port."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Broker:
    """A node. It can be started, killed and stopped several times with the same data."""

    def __init__(self, name, port=0, settings=()):
        self.folder = WORK / "run" / name
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)
        self.data = self.folder / "data"
        self.log = self.folder / "broker.log"
        self.port = port
        self.settings = list(settings)
        self.process = None
        self.address = None

    def command(self):
        command = [str(binary()), "serve", "-X", f"listeners=PLAINTEXT://localhost:{self.port}"]
        command += ["-X", f"log.dirs={self.data}", "--output", "json"]
        for setting in self.settings:
            command += ["-X", setting]
        return command

    def spawn(self):
        """Starts the process without waiting for it."""
        # The broker would read these variables as settings.
        plain = {k: v for k, v in os.environ.items() if not k.startswith(("OTTLA_", "KAFKA_"))}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                self.command(), env=plain, stdout=subprocess.PIPE, stderr=log, stdin=subprocess.DEVNULL, text=True
            )

    def ready(self, limit=60):
        """Waits until the broker prints that it is ready, with its address."""
        watch = threading.Timer(limit, self.process.kill)
        watch.start()
        try:
            for line in self.process.stdout:
                event = json.loads(line)
                if event.get("event") == "ready":
                    self.address = event["listeners"][0]
                    return self
        finally:
            watch.cancel()
        code = self.process.wait()
        raise RuntimeError(f"the broker ended with {code} before it was ready; see {self.log}\n{self.tail()}")

    def start(self):
        """Starts the process and waits until it is ready."""
        self.spawn()
        return self.ready()

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def stop(self, limit=60):
        """Stops the broker with SIGTERM and checks that it exits with 0."""
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(limit)
        except subprocess.TimeoutExpired:
            self.kill()
            raise RuntimeError(f"the broker did not stop within {limit} s of SIGTERM; see {self.log}") from None
        self.process.stdout.close()
        if code != 0:
            raise RuntimeError(f"the broker ended with {code} on SIGTERM; see {self.log}\n{self.tail()}")

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def panics(self):
        """Lines of the log about a panic or a failed assertion."""
        lines = self.log.read_text(errors="replace").splitlines()
        return [line for line in lines if "panicked at" in line or "assertion" in line]

    def tail(self, count=15):
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-count:])


class Results:
    """Counts results and prints `N passed, N failed, N skipped` at the end."""

    def __init__(self, part):
        self.part = part
        self.passed = 0
        self.failures = []
        self.skips = []
        self.begin = time.monotonic()

    def ok(self, name, detail=""):
        self.passed += 1
        self.say("ok", name, detail)

    def fail(self, name, detail):
        self.failures.append(name)
        self.say("FAILED", name, detail)

    def skip(self, name, reason):
        """Something that this machine cannot run."""
        if os.environ.get("NO_SKIPS"):
            self.fail(name, reason)
            return
        self.skips.append(name)
        self.say("SKIPPED", name, reason)

    def check(self, name, problems, detail=""):
        """Passes if there are no problems. Otherwise fails with the first ones."""
        if problems:
            more = f" (and {len(problems) - 5} more)" if len(problems) > 5 else ""
            self.fail(name, "; ".join(str(problem) for problem in problems[:5]) + more)
        else:
            self.ok(name, detail)
        return not problems

    def say(self, word, name, detail):
        """Prints a line with the time since the start."""
        seconds = time.monotonic() - self.begin
        print(f"{seconds:7.1f} s  {word:7} {name}" + (f": {detail}" if detail else ""), flush=True)

    def close(self):
        """Prints the results. Returns the exit code."""
        if self.skips:
            print(f"{self.part}: skipped: {', '.join(self.skips)}")
        if self.failures:
            print(f"{self.part}: failed: {', '.join(self.failures)}")
        print(
            f"{self.part}: {self.passed} passed, {len(self.failures)} failed, {len(self.skips)} skipped",
            flush=True,
        )
        return 1 if self.failures else 0
