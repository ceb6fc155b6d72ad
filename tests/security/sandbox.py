"""A directory with the files of the guide, and the processes that were started in it."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import time

from support.broker import ROOT, WORK, binary

LIMIT = 120  # seconds for anything
GUIDE = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/operating/security.md").read_text(), re.S)


def until(what, look):
    """Waits until `look` returns something true."""
    end = time.monotonic() + LIMIT
    while not look():
        assert time.monotonic() < end, f"not seen in {LIMIT} s: {what}"
        time.sleep(0.2)


def free_ports():
    """The first four digits of ten free ports, below those that the system hands out."""
    for prefix in range(2000 + os.getpid() % 500, 3000):
        with contextlib.suppress(OSError):
            for digit in range(10):
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", prefix * 10 + digit))
            return str(prefix)
    raise AssertionError("no free ports")


class Site(contextlib.AbstractContextManager):
    """In commands and files, the ports 9090 to 9099 stand for free ones."""

    def __init__(self, name):
        self.folder = WORK / "run" / f"security-{name}"
        shutil.rmtree(self.folder, ignore_errors=True)
        (self.folder / "bin").mkdir(parents=True)
        (self.folder / "bin/ottla").symlink_to(binary())
        self.prefix = free_ports()
        self.groups = []
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(("OTTLA_", "KAFKA_"))}
        self.env["PATH"] = f"{self.folder / 'bin'}:{self.env['PATH']}"

    def __exit__(self, *_):
        for group in self.groups:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
        assert "panicked" not in self.logs(), f"a node has panicked; see {self.folder}"

    def ports(self, text):
        return text.replace(":909", f":{self.prefix}")

    def read(self, name):
        return (self.folder / name).read_text(errors="replace")

    def write(self, name, *lines):
        (self.folder / name).write_text(self.ports("\n".join(lines) + "\n"))
        (self.folder / name).chmod(0o600)

    def logs(self):
        return "".join(self.read(log) for log in self.folder.glob("node-*.log"))

    def attempt(self, script, env=None):
        """Runs bash. Returns its exit code and all output."""
        process = subprocess.Popen(
            ["bash", "-ec", self.ports(script)],
            cwd=self.folder,
            env=self.env | (env or {}),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self.groups.append(process.pid)
        said = process.communicate(timeout=LIMIT)[0]
        if "&>" not in script and not script.endswith("&"):
            self.groups.remove(process.pid)
        return process.returncode, said

    def run(self, script, says="", code=0, env=None):
        ended, said = self.attempt(script, env)
        assert ended == code and says in said, f"`{script[-200:]}` ended with {ended}: {said[-600:]}"
        return said

    def eventually(self, script, says="", code=0):
        """For what other nodes learn a moment later."""
        until(f"`{script}` says {says!r}", lambda: (ran := self.attempt(script))[0] == code and says in ran[1])

    def serve(self, *nodes):
        """Starts nodes, and returns their process ids when they are ready."""
        start = "touch node-{0}.log; ottla serve --config node-{0}.properties &> node-{0}.log & echo $!"
        ids = [int(self.run(start.format(node))) for node in nodes]
        until("the nodes start", lambda: self.logs().count("ready:") == len(nodes) or "ottla: " in self.logs())
        assert "ottla: " not in self.logs(), self.logs()[-600:]
        return ids
