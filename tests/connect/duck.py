"""Reads files with DuckDB's command line, and installs programs from conda-forge."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

from support import LIMIT, brokers


def conda_program(name: str, package: str) -> Path:
    """The folder is the one that tests/clients/run.py uses, whose package `support` cannot be imported here."""
    folder = brokers.WORK / name
    if not (found := shutil.which(name) or shutil.which(folder / "bin" / name)):
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", package], check=True, capture_output=True)
    return Path(found or folder / "bin" / name)


def duckdb() -> Path:
    return conda_program("duckdb", "duckdb-cli")


def query(text: str) -> list[dict[str, Any]]:
    """The rows of a query, or none if its files do not exist yet."""
    done = subprocess.run([duckdb(), "-json", "-c", text], capture_output=True, text=True, timeout=LIMIT, check=False)
    if done.returncode and "No files found" not in done.stderr:
        raise RuntimeError(done.stderr)
    # DuckDB can write a result without rows as "[{]".
    return [] if done.stdout.strip() in ("", "[{]") else json.loads(done.stdout)
