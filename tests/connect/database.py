"""Runs PostgreSQL in a temporary folder, and a proxy that can hold back its responses.

PG_BIN names the folder of PostgreSQL's programs. The default is Debian's newest.
"""

import contextlib
import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import Self

from support import LIMIT, free_port, until

PASSWORD = "hunter2-'é"
SETTINGS = """
listen_addresses = '127.0.0.1'
wal_level = logical
shared_buffers = 32MB
autovacuum = off
# The tests kill processes, and the operating system keeps their writes.
fsync = off
# The connectors must not depend on these.
datestyle = 'German'
timezone = 'Asia/Kolkata'
"""


def programs(version: int | None = None) -> Path:
    """The folder of PostgreSQL's programs, which are installed if they are missing."""
    root = Path("/usr/lib/postgresql")
    if version:
        debian = root / str(version) / "bin"
        return debian if (debian / "initdb").exists() else from_conda(version)
    if named := os.environ.get("PG_BIN"):
        return Path(named)
    if not list(root.glob("*/bin/initdb")):
        sudo = [] if os.geteuid() == 0 else ["sudo"]
        for command in ["update"], ["install", "-y", "--no-install-recommends", "postgresql"]:
            subprocess.run([*sudo, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq", *command], check=True)
    return max(root.glob("*/bin"), key=lambda it: float(it.parent.name))


def from_conda(version: int) -> Path:
    """The server does not run as root, so its programs must be in a folder that all can read."""
    folder = Path(tempfile.gettempdir()) / f"ottla-postgresql-{version}"
    if not (folder / "bin" / "initdb").exists():
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["micromamba", "create", "-qy", "--always-copy", "-p", folder, "-c", "conda-forge", f"postgresql={version}"], check=True, capture_output=True)
    return folder / "bin"


class Postgres:
    """A server. Over TCP, its superuser `cdc` needs SCRAM. The tests' own commands use a socket in its folder."""

    def __init__(self, version: int | None = None, settings: str = "") -> None:
        self.programs = programs(version)
        self.settings = settings
        self.folder = Path(tempfile.mkdtemp(prefix="ottla-postgres-"))
        self.data = self.folder / "data"
        self.port = free_port()
        self.process = None
        # PostgreSQL refuses to run as root.
        nobody = pwd.getpwnam("nobody")
        self.owner = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []} if os.geteuid() == 0 else {}

    def __enter__(self) -> Self:
        self.own(self.folder)
        options = ["-U", "cdc", "-E", "UTF8", "--locale=C", "--no-sync", "--auth-local=trust", "--auth-host=scram-sha-256"]
        subprocess.run([self.programs / "initdb", *options, self.data], check=True, stdout=subprocess.DEVNULL, cwd=self.folder, **self.owner)
        with open(self.data / "postgresql.conf", "a") as file:
            file.write(f"{SETTINGS}{self.settings}\nport = {self.port}\nunix_socket_directories = '{self.folder}'\n")
        self.start()
        self.sql("postgres", f"ALTER USER cdc PASSWORD $${PASSWORD}$$")
        self.version = int(self.sql("postgres", "SHOW server_version_num")[0]) // 10_000
        return self

    def __exit__(self, *_: object) -> None:
        self.crash()
        shutil.rmtree(self.folder)

    def own(self, path: Path) -> None:
        if self.owner:
            os.chown(path, self.owner["user"], self.owner["group"])

    def start(self) -> None:
        def is_ready() -> bool:
            # The port can be in use for a moment, as the local end of some connection.
            if not self.process or self.process.poll() is not None:
                with open(self.folder / "log", "ab") as log:
                    self.process = subprocess.Popen([self.programs / "postgres", "-D", self.data], stdout=log, stderr=log, cwd=self.folder, **self.owner)
            return subprocess.run(self.command("pg_isready", "-q", "-d", "postgres"), check=False).returncode == 0

        try:
            until("PostgreSQL to start", is_ready, 3 * LIMIT)
        except TimeoutError as error:
            raise TimeoutError(f"{error}:\n{(self.folder / 'log').read_text(errors='replace')[-2000:]}") from None

    def crash(self) -> None:
        """Ends all processes at once and without a checkpoint, so that the next start recovers from the WAL."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def save(self, restarts: bool = True) -> Path:
        """Crashes the server, and returns a copy of its disk."""
        self.crash()
        saved = Path(tempfile.mkdtemp(dir=self.folder)) / "data"
        subprocess.run(["cp", "-a", self.data, saved], check=True)
        if restarts:
            self.start()
        return saved

    def restore(self, saved: Path, is_promoted: bool = False) -> None:
        """Replaces the server with a copy of its disk. A promoted one starts a new timeline."""
        self.crash()
        shutil.rmtree(self.data)
        saved.rename(self.data)
        if is_promoted:
            # A standby cannot start from the disk of a crashed primary.
            recover = [self.programs / "postgres", "--single", "-D", self.data, "postgres"]
            subprocess.run(recover, input=b"", capture_output=True, check=True, cwd=self.folder, **self.owner)
            (self.data / "standby.signal").touch()
            self.own(self.data / "standby.signal")
        self.start()
        if is_promoted:
            self.sql("postgres", "SELECT pg_promote()")

    def follow(self, primary: Postgres, *options: str) -> None:
        """Replaces the server with a standby of `primary`. It gets later changes only with the option -R."""
        base = self.folder / "base"
        subprocess.run(primary.command("pg_basebackup", "-c", "fast", "--no-sync", "-D", base, *options), check=True, cwd=self.folder, **self.owner)
        with open(base / "postgresql.auto.conf", "a") as file:
            file.write(f"port = {self.port}\nunix_socket_directories = '{self.folder}'\nhot_standby_feedback = on\n")
        (base / "standby.signal").touch()
        self.restore(base)

    def command(self, program: str, *arguments: object) -> list[str | Path]:
        return [self.programs / program, "-h", self.folder, "-p", str(self.port), "-U", "cdc", *map(str, arguments)]

    def sql(self, database: str, text: str) -> list[str]:
        """Runs statements, and returns the lines of their results."""
        command = self.command("psql", "-XqAt", "-v", "ON_ERROR_STOP=1", database)
        variables = os.environ | {"PGCLIENTENCODING": "UTF8", "PGDATESTYLE": "ISO", "PGTZ": "UTC"}
        done = subprocess.run(command, input=text, encoding="utf-8", capture_output=True, env=variables, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done.stdout.splitlines()

    def create(self, database: str, text: str = "") -> None:
        self.sql("postgres", f"CREATE DATABASE {database}")
        self.sql(database, text)

    def login(self, database: str, port: int | None = None) -> dict[str, str]:
        """The settings with which a connector reaches a database."""
        values = {"hostname": "127.0.0.1", "port": str(port or self.port), "dbname": database, "user": "cdc", "password": PASSWORD}
        return {f"database.{name}": value for name, value in values.items()}


class Session:
    """A psql that stays open, for many statements or for an open transaction. It connects again after a crash."""

    def __init__(self, server: Postgres, database: str) -> None:
        self.command = server.command("psql", "-XqAt", database)
        self.process = None

    def __call__(self, text: str) -> list[str]:
        """Runs statements in one transaction, and returns the lines of the last result."""
        for _ in range(2):
            if not self.process:
                variables = os.environ | {"PGCLIENTENCODING": "UTF8", "PGDATESTYLE": "ISO", "PGTZ": "UTC", "PGOPTIONS": "-c client_min_messages=error"}
                pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
                self.process = subprocess.Popen(self.command, env=variables, encoding="utf-8", **pipes)
            with contextlib.suppress(BrokenPipeError):
                self.process.stdin.write(text.replace("; ", "\\; ") + ";\n\\echo failed= :ERROR\n")
                self.process.stdin.flush()
            lines = []
            for line in self.process.stdout:
                if line == "failed= false\n":
                    return lines
                if line == "failed= true\n":
                    raise RuntimeError("\n".join(lines))
                lines.append(line.removesuffix("\n"))
            self.close()
        raise OSError("\n".join(lines))

    def close(self) -> None:
        if self.process:
            with contextlib.suppress(BrokenPipeError):
                self.process.communicate()
        self.process = None


class Gate:
    """A proxy that passes only an allowed number of bytes from the server. So a test can stop a task halfway at any speed."""

    def __init__(self, server_port: int, marker: bytes = b"") -> None:
        """With a marker, the limit holds only for the connections whose clients have sent it."""
        self.server_port = server_port
        self.marker = marker
        self.marked = set()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.changed = threading.Condition()
        self.clients = []
        self.allow()
        threading.Thread(target=self.accept, daemon=True).start()

    def allow(self, count: float = float("inf")) -> None:
        """The limit holds for each connection, from this call or from its start."""
        with self.changed:
            self.allowed = count
            self.passed = {}
            self.is_holding = False
            self.changed.notify_all()

    def cut(self) -> None:
        """Closes all connections. A connection at its limit would not pass on that the server has closed it."""
        for client in self.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            try:
                server = socket.create_connection(("127.0.0.1", self.server_port))
            except OSError:
                client.close()
                continue
            self.clients.append(client)
            for arguments in (client, server, False), (server, client, True):
                threading.Thread(target=self.copy, args=arguments, daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket, is_limited: bool) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(16384):
                if not is_limited and self.marker in data:
                    self.marked.add(target)
                if is_limited and source in self.marked:
                    with self.changed:
                        self.is_holding |= self.passed.get(source, 0) >= self.allowed
                        self.changed.wait_for(lambda: self.passed.get(source, 0) < self.allowed)
                        self.passed[source] = self.passed.get(source, 0) + len(data)
                target.sendall(data)
        for end in source, target:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        source.close()
