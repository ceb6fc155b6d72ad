#!/usr/bin/env python3
"""Tests the launchers in sim/launchers, each with the client of its language.

  launchers.py [LANGUAGE...]

Each language has a program with the same story. It prints a line for each thing that it has seen. At last it starts a
cluster that it never closes, and is killed.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))
import run as clients  # noqa: E402
from support.broker import ROOT, WORK, Results, binary  # noqa: E402

LAUNCHERS = ROOT / "sim" / "launchers"
LIMIT = 300  # seconds for each step
STORY = [
    "a wrong setting is named: true",
    "read: before, without 1, after",
    "closed, and the directory exists: false",
]


def python(temporary):
    command, _ = clients.python(HERE / "story.py")
    return command, {"PYTHONPATH": str(LAUNCHERS), "PYTHONDONTWRITEBYTECODE": "1"}


def javascript(temporary):
    (node, _), variables = clients.node()
    return [node, HERE / "story.mjs"], variables


def java(temporary):
    (program, *rest), _ = clients.java(HERE / "Story.java", LAUNCHERS / "OttlaCluster.java")
    return [program, f"-Djava.io.tmpdir={temporary}", *rest], {}


LANGUAGES = {"Python": python, "Java": java, "JavaScript": javascript}


def statuses(argument, field):
    """A field of the status of each process whose command line has this text."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if argument.encode() in (process / "cmdline").read_bytes():
                found.append(re.search(rf"{field}:\s(\w+)", (process / "status").read_text())[1])
        except OSError:
            pass  # It has ended.
    return found


def node_states(temporary):
    """The state of each node with data in this directory: T if it is paused."""
    return sorted("T" if it == "T" else "running" for it in statuses(f"--data={temporary}/", "State"))


def eventually(condition):
    deadline = time.monotonic() + LIMIT
    while not (holds := condition()) and time.monotonic() < deadline:
        time.sleep(0.02)
    return holds


def problems(temporary, command, variables):
    # The launcher must keep such variables from the nodes.
    variables |= {"OTTLA_BIN": str(binary()), "TMPDIR": str(temporary), "KAFKA_NUM_PARTITIONS": "many"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": tempfile.TemporaryFile("w+")}
    story = subprocess.Popen(command, env=os.environ | variables, text=True, **pipes)
    watch = threading.Timer(LIMIT, story.kill)
    watch.start()
    found, told = [], []
    for line in map(str.strip, story.stdout):
        if not line.startswith("nodes: "):
            told.append(line)
            continue
        # The story waits until we have looked at the processes.
        if not eventually(lambda: node_states(temporary) == line.split()[1:]):
            found.append(f"expected {line}, but they are {node_states(temporary)}")
        if len(told) == len(STORY):
            break
        print(file=story.stdin, flush=True)
    watch.cancel()
    is_waiting = story.poll() is None
    if str(os.getpgrp()) in statuses(f"\0{temporary}/ottla-", "NSpgid"):
        found.append("a signal to the process group of the test would kill the janitor, too")
    story.kill()
    story.wait()
    if told != STORY or not is_waiting:
        pipes["stderr"].seek(0)
        found.append(f"the story is {told}: {pipes['stderr'].read()[-2000:]}")
    if not eventually(lambda: not node_states(temporary) and not list(temporary.glob("ottla-*"))):
        found.append(f"after kill -9 there are {node_states(temporary)} and {list(temporary.iterdir())}")
    story.stdin.close()
    return found


def main():
    results = Results("launchers")
    running = {}
    with ThreadPoolExecutor() as pool:
        for language in sys.argv[1:] or LANGUAGES:
            temporary = (WORK / "run").resolve() / f"launchers-{language.lower()}"
            shutil.rmtree(temporary, ignore_errors=True)
            temporary.mkdir(parents=True)
            try:
                running[language] = pool.submit(problems, temporary, *LANGUAGES[language](temporary))
            except clients.Missing as missing:
                results.skip(language, str(missing))
        for language, found in running.items():
            results.check(language, found.result())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
