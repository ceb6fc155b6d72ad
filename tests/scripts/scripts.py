#!/usr/bin/env python3
"""Compares the output of Ottla's versions of Kafka's scripts with the recorded output of Kafka's own tools.

  scripts.py [SESSION...]            compare; needs no Java
  scripts.py --record [SESSION...]   run Kafka's tools instead, and rewrite the sessions
"""

import difflib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

sys.dont_write_bytecode = True
HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))
from support.broker import WORK, Results, binary  # noqa: E402

# What differs between two runs.
MASKS = [
    (r"127\.0\.0\.1:\d+", "HOST:PORT"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UUID"),
    (r"(?<![\w.-])[\w-]{21}[AQgw](?![\w.=-])", "ID"),
    (r"\b1\d{12}\b", "TIME"),
]


def start(folder, options, environment):
    """Starts the nodes of a session. Returns their process and their addresses."""
    command = [binary(), "serve", "--listen=127.0.0.1:0", "--data=data", "--output=json", *options]
    command += ["-Xottla.disk.reserve.bytes=0", "-Xottla.http.listener=off"]
    command += ["-Xoffsets.topic.num.partitions=1", "-Xtransaction.state.log.num.partitions=1"]
    with open(folder / "node.log", "w") as log:
        node = subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=log)
    ready = json.loads(node.stdout.readline())
    return node, (ready.get("bootstrap") or ready["listeners"][0]).split(",")


def run(line, folder, environment, groups):
    """Runs a line of a session. Returns what the session should show behind it."""
    with open(folder / "stderr.log", "a") as errors, open(folder / "stdout", "w+", errors="replace") as out:
        print(line, file=errors, flush=True)
        command = ["bash", "-o", "pipefail", "-c", f". {HERE}/helpers.sh; {line}"]
        shell = subprocess.Popen(
            command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=errors, start_new_session=True
        )
        groups.append(shell)
        code = shell.wait(600)
        out.seek(0)
        text = out.read().replace(str(folder), "DIR")
    for pattern, mask in MASKS:
        text = re.sub(pattern, mask, text)
    if text and not text.endswith("\n"):
        text += "[no line end]\n"
    return text + (f"[exit {code}]\n" if code else "")


def play(session, scripts):
    """Runs the commands of a session with the scripts in this folder. Returns the session with their output."""
    folder = WORK / "scripts" / session.stem
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    environment = {k: v for k, v in os.environ.items() if k == "KAFKA_LIBS" or not k.startswith(("OTTLA_", "KAFKA_"))}
    environment.update(PATH=f"{scripts}:{os.environ['PATH']}", TZ="UTC", LC_ALL="C.UTF-8")
    lines = [line for line in session.read_text().splitlines() if line.startswith(("$ ", "# "))]
    options = [word for line in lines if line.startswith("# serve ") for word in line.split()[2:]]
    node, addresses = start(folder, options, environment)
    environment.update(OTTLA_BOOTSTRAP=addresses[0], NODES=" ".join(addresses), AT=f"--bootstrap-server {addresses[0]}")
    groups = []
    try:
        return "".join(f"{line}\n" + (run(line[2:], folder, environment, groups) if line[0] == "$" else "") for line in lines)
    finally:
        for shell in groups:
            # What a line has left in the background.
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        node.terminate()
        node.communicate()


def install(is_kafka):
    """Makes a folder with `ottla` and with the scripts: Ottla's, or Kafka's."""
    folder = WORK / "scripts" / ("bin-kafka" if is_kafka else "bin")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    (folder / "ottla").symlink_to(binary())
    if is_kafka:
        subprocess.run([HERE / "kafka.sh", "install", folder], check=True)
    else:
        subprocess.run([binary(), "compat", "install", folder], check=True, capture_output=True)
    return folder


def main():
    is_recording = "--record" in sys.argv
    names = [name for name in sys.argv[1:] if name != "--record"]
    sessions = [HERE / "sessions" / f"{name}.txt" for name in names] or sorted(HERE.glob("sessions/*.txt"))
    scripts, results = install(is_recording), Results("scripts")
    with ThreadPoolExecutor(2) as pool:
        for session, played in zip(sessions, pool.map(lambda session: play(session, scripts), sessions)):
            if is_recording:
                session.write_text(played)
            recorded = session.read_text().splitlines(keepends=True)
            difference = "".join(difflib.unified_diff(recorded, played.splitlines(keepends=True), "Kafka", "Ottla"))
            problems = [f"stderr is in {WORK}/scripts/{session.stem}\n{difference}"] if difference else []
            results.check(session.stem, problems, f"{sum(line.startswith('$ ') for line in recorded)} commands")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
