"""Measures an application for long enough, and Java only after its JIT compiler has warmed up."""

import argparse
from collections.abc import Callable
from typing import NamedTuple

Figures = dict[str, float]


class Progress(NamedTuple):
    """What a process has done since some moment."""

    records: float
    seconds: float
    cpu_seconds: float

    def since(self, earlier: Progress) -> Progress:
        return Progress(*(a - b for a, b in zip(self, earlier)))


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=float, default=60, help="a trial repeats its run until it has measured so long")
    parser.add_argument("--warm-up", type=float, default=30, help="the seconds of each of Java's runs that do not count")


def warm_up(side: str, options: argparse.Namespace) -> float:
    return 0 if side == "rust" else float(options.warm_up)


def trial(run: Callable[[], tuple[Progress | None, Figures]], seconds: float) -> Figures:
    """`run` returns what came after the warm-up, and other figures. Of those, the highest count."""
    parts: list[Progress] = []
    others: Figures = {}
    while not parts or sum(it.seconds for it in parts) < seconds:
        part, figures = run()
        if part is None or part.records <= 0:
            raise SystemExit("a run has ended during its warm-up: give it more records, or lower --warm-up")
        parts.append(part)
        others = {name: max(value, others.get(name, 0)) for name, value in figures.items()}
    records, measured, cpu = map(sum, zip(*parts))
    return {"records/CPU s": records / max(cpu, 0.01), "records/s": records / measured, "measured s": measured, **others}
