#!/usr/bin/env python3
"""Tests the page of `ottla sim view` in Chromium. Installs Chromium and Playwright if they are missing."""

import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))
from run import Missing, cached, program, run  # noqa: E402
from support.broker import WORK, Results  # noqa: E402

SOURCES = [HERE / "package.json", HERE / "package-lock.json"]
SCENARIO = HERE.parents[1] / "sim" / "tests" / "lost-quorum.toml"


def install(folder):
    for source in SOURCES:
        shutil.copy(source, folder)
    run([program("npm", "npm"), "ci", "--no-audit", "--no-fund"], cwd=folder)


try:
    node, chromium = program("node", "nodejs"), program("chromium", "chromium")
    modules = cached("viewer-modules", SOURCES, install)
except Missing as reason:
    results = Results("viewer")
    results.skip("all", str(reason))
    sys.exit(results.close())
page = WORK / "viewer" / "run.html"
# The program under test may have no simulator. CI has built this one before.
simulator = "cargo run --quiet --profile sim -p ottla-sim --features tripwire,mutants --bin ottla-sim --".split()
subprocess.run([*simulator, "view", SCENARIO, "-o", page], cwd=HERE, check=True)
sys.exit(subprocess.call([node, HERE / "checks.mjs", modules, chromium, page]))
