#!/usr/bin/env python3
"""Runs the examples of docs/quick-start.md, with the clients that run.py installs.

  quick_start.py [LANGUAGE...]
"""

import json
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import run as clients
from run import HERE, Missing
from support.broker import ROOT, WORK, Broker, Results, binary

LIMIT = 600  # seconds, with the compiler
PAGE = (ROOT / "docs" / "quick-start.md").read_text()


def blocks(text):
    """The last block of each language."""
    return dict(re.findall(r"^```(\w+)\n(.*?)^```", text, re.M | re.S))


def python(folder):
    (interpreter, _), _ = clients.python()
    return HERE / "python" / "requirements.txt", {"PATH": f"{interpreter.parent}:{os.environ['PATH']}"}


def java(folder):
    clients.java()
    return ROOT / "tests" / "peers" / "pom.xml", {"KAFKA_LIBS": str(clients.KAFKA_LIBS)}


def go(folder):
    clients.go()
    for name in ("go.mod", "go.sum"):
        shutil.copy(HERE / "go" / name, folder)
    return HERE / "go" / "go.mod", {}


def javascript(folder):
    clients.node()
    (folder / "node_modules").symlink_to(WORK / "node" / "node_modules")
    return HERE / "node" / "package.json", {}


def rust(folder):
    clients.rust()
    for name in ("Cargo.toml", "Cargo.lock"):
        (folder / name).write_text((HERE / "rust" / name).read_text().replace("rdkafka-client", "greetings"))
    return HERE / "rust" / "Cargo.toml", {"CARGO_TARGET_DIR": str(WORK / "rust")}


def kcat(folder):
    clients.kcat()
    return None, {}


# Each does what the page says about installing. It returns the file that names the client's version, and variables.
INSTALL = {"Python": python, "Java": java, "Go": go, "JavaScript": javascript, "Rust": rust, "kcat": kcat}


def prepare(language):
    broker = Broker(f"quick-start-{language.lower()}")
    folder = broker.folder / "greetings"
    folder.mkdir()
    return broker, folder, *INSTALL[language](folder)


def problems(language, broker, folder, versions, variables):
    introduction, *sections = PAGE.split("\n## ")
    section = next(it for it in sections if it.startswith(f"{language}\n"))
    if versions and (version := re.search(r"\d+\.\d+\.\d+", section)[0]) not in versions.read_text():
        return [f"the page names version {version}, and {versions} another"]
    # With other settings of cargo, librdkafka would be built again.
    plain = {k: v for k, v in os.environ.items() if not k.startswith("CARGO_") or k == "CARGO_HOME"}
    broker.start()
    plain |= {"PATH": f"{binary().parent}:{plain['PATH']}", "OTTLA_BOOTSTRAP": broker.address}
    here = blocks(section.replace("localhost:9092", broker.address))

    def shell(script, **more):
        command = ["bash", "-e", "-o", "pipefail", "-c", script]
        options = {"capture_output": True, "text": True, "timeout": LIMIT, "check": True}
        return subprocess.run(command, cwd=folder, env=plain | more, **options).stdout

    try:
        if name := re.search(r"Save this as\s`(.+?)`", section):
            (folder / name[1]).parent.mkdir(exist_ok=True)
            (folder / name[1]).write_text(here[language.lower()])
        shell(blocks(introduction)["sh"])
        printed = shell(here["sh"], **variables)
        (group,) = json.loads(shell("ottla group describe greeters --output json"))
    except subprocess.SubprocessError as error:
        return [f"{error} {error.stderr}"]
    finally:
        broker.stop()
    committed = [it["committed"] for it in group["partitions"]]
    is_right = printed == blocks(introduction)["text"] and committed == [1]
    return [] if is_right else [f"it prints {printed!r} and commits {committed}"]


def main():
    results = Results("quick-start")
    running = {}
    with ThreadPoolExecutor(3) as pool:
        for language in sys.argv[1:] or INSTALL:
            try:
                running[language] = pool.submit(problems, language, *prepare(language))
            except Missing as missing:
                results.skip(language, str(missing))
        for language, found in running.items():
            results.check(language, found.result())
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
