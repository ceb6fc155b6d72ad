"""Starts the stream applications of the tests and of the benchmark, in Rust and in Java."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("clients", "cluster", "tools")]
import nodes
import run as clients
from support.broker import binary
from tools import Wrong

FAST_START = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def applications(may_be_debug: bool) -> Path:
    """The example `applications` of ottla-streams: OTTLA_APPLICATIONS, or the build beside the program."""
    if named := os.environ.get("OTTLA_APPLICATIONS"):
        paths = [Path(named)]
    else:
        folders = [binary().parent, binary().parents[1] / "debug"] if may_be_debug else [binary().parent]
        paths = [folder / "examples" / "applications" for folder in folders]
    for path in paths:
        if path.exists():
            return path.resolve()
    build = "cargo build -p ottla-streams --example applications" + ("" if may_be_debug else " --release")
    raise clients.Missing(f"{paths[-1]} is missing: run `{build}`, or set OTTLA_APPLICATIONS")


def java(source: Path, folder: Path, flags: list[str]) -> list[str]:
    """The command that starts a JVM with Kafka Streams and the compiled `source`. Its temporary files go to `folder`."""

    def fetch(jars: Path) -> None:
        clients.download_jars(HERE / "pom.xml", jars)

    def build(classes: Path) -> None:
        javac = [clients.program("javac", "openjdk-25-jdk-headless"), *(f"-J{flag}" for flag in FAST_START)]
        clients.run([*javac, "-proc:none", "-d", classes, "-cp", f"{jars}/*", source])

    jars = clients.cached("streams-jars", [HERE / "pom.xml"], fetch)
    classes = clients.cached(f"streams-{source.stem}", [HERE / "pom.xml", source], build)
    quiet = "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.clients=warn"
    return ["java", *flags, quiet, f"-Djava.io.tmpdir={folder}", "-cp", f"{classes}:{jars}/*"]


def properties(path: Path, settings: dict[str, object]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


class Program:
    """A process that can be started several times. Its stdout goes to PATH.out, and its stderr to PATH.log."""

    def __init__(self, command: list[object], path: Path, cleanup: ExitStack) -> None:
        self.command = [str(word) for word in command]
        self.out, self.log = path.with_suffix(".out"), path.with_suffix(".log")
        self.start()
        cleanup.callback(self.kill)

    def start(self) -> None:
        with open(self.out, "wb") as out, open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self, code: int = 0) -> None:
        self.check()
        self.process.terminate()
        nodes.expect(f"the exit code of {self.out.stem}", self.process.wait(nodes.LIMIT), code)

    def check(self) -> None:
        if self.process.poll() is not None:
            raise Wrong(f"{self.out.stem} has ended with {self.process.returncode}: {clients.tail(self.log)}")

    def lines(self) -> list[str]:
        """The complete lines since the last start."""
        return self.out.read_text().split("\n")[:-1]

    def await_line(self, line: str) -> None:
        nodes.until(f"`{line}` from {self.out.stem}", lambda: self.check() or line in self.lines())
