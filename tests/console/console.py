#!/usr/bin/env python3
"""Installs Playwright and Chromium, and tests the console with them. README.md describes the tests.

  console.py [screens] [actions] [rights] [search] [produce] [schemas] [connectors] [health] [outages] [links] [scale]
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / name) for name in ("clients", "schemas")]
from run import Missing, cached, program, run  # noqa: E402
from schemas import python  # noqa: E402
from support.broker import WORK, Results, binary  # noqa: E402

SOURCES = [HERE / "package.json", HERE / "package-lock.json"]


def install(folder):
    for source in SOURCES:
        shutil.copy(source, folder)
    run([program("npm", "npm"), "ci", "--no-audit", "--no-fund"], cwd=folder)


try:
    node = program("node", "nodejs")
    program("openssl", "openssl")
    if not sys.argv[1:] or "links" in sys.argv:
        program("java", "openjdk-25-jdk-headless")
        program("mvn", "maven")
    places = {
        "OTTLA_BIN": binary(),
        "CHROMIUM": program("chromium", "chromium"),
        "CONSOLE_MODULES": cached("console-modules", SOURCES, install) / "node_modules",
        "CONSOLE_PYTHON": python()[0][0],
        "CONSOLE_WORK": WORK / "console",
    }
except Missing as reason:
    results = Results("console")
    results.skip("all", str(reason))
    sys.exit(results.close())
sys.exit(subprocess.call([node, HERE / "suite.js", *sys.argv[1:]], env=os.environ | {k: str(v) for k, v in places.items()}))
