"""Judges Ottla and the minimal programs by our aims.

The aims were set as rates on one machine, beside the floor. Machines differ, so each aim is a share of
what a yardstick reaches in the same turn.
"""

from statistics import median
from typing import NamedTuple

from figures import number, ratio, ratios

FLOOR, DISK = "floor", "disk"
MEMORY_MB_MAX = 150


class Aim(NamedTuple):
    rate_min: float
    cpu_max: float | None = None
    yardstick: str = FLOOR


# By row and nodes. Each fraction has the aim and the floor, as they were set.
AIMS = {
    ("produce-1k", 1): Aim(1_000 / 1_220, 0.7 / 0.5),
    ("produce-all-1k", 1): Aim(800 / 1_220, 0.9 / 0.5),
    ("read-back-1k", 1): Aim(2_500 / 3_200, 0.35 / 0.3),
    ("small-10x5", 1): Aim(90 / 94, 10 / 9),
    # The aim is a latency. With one request in flight, the rate is about its inverse.
    ("small-1x1", 1): Aim(74 / 75, 40 / 32),
    ("synced-1", 1): Aim(1, yardstick=DISK),
    # No floor was measured for these two, so they have that of `small-10x5`.
    ("synced-64", 1): Aim(80 / 94),
    ("synced-64x64", 1): Aim(60 / 94),
    # The floor is a single node here, too.
    ("produce-all-1k", 3): Aim(500 / 1_220, 3 / 0.5),
}


def verdict(row, aim, runs, yardstick):
    """The cells for one program. The disk alone has no CPU time, and is judged by its rate."""
    rate, cpu = row.figures.values()
    rates = [list(map(rate, it)) for it in (runs, yardstick)]
    is_met, cpu_cell = median(ratios(*rates)) >= aim.rate_min, ""
    if aim.cpu_max and "broker" in runs[0]:
        times = [list(map(cpu, it)) for it in (runs, yardstick)]
        is_met, cpu_cell = is_met and median(ratios(*times)) <= aim.cpu_max, ratio(*times)
    return [ratio(*rates), f"{aim.rate_min:.2f}", cpu_cell, f"{aim.cpu_max:.2f}" if cpu_cell else "", "yes" if is_met else "no"]


def print_aims(rows, nodes, results):
    """`results` has the runs by the names of row and side."""
    print("\n| row | program | yardstick | share of its rate (spread) | aim | times its CPU time (spread) | aim | met |")
    print("|---" * 8 + "|")
    for row in rows:
        aim = AIMS.get((row.name, nodes))
        if not aim or (row.name, aim.yardstick) not in results:
            continue
        for side in ("Ottla", "plain floor", "synced floor", DISK):
            if side != aim.yardstick and (runs := results.get((row.name, side))):
                cells = verdict(row, aim, runs, results[row.name, aim.yardstick])
                print("| " + " | ".join([row.name, side, aim.yardstick, *cells]) + " |")
    if nodes == 1:
        most = max(run["broker"]["memory_bytes"] for row in rows for run in results[row.name, "Ottla"]) / 1e6
        print(f"\nAfter a run, Ottla had at most {number(most)} MB of memory. The aim is {MEMORY_MB_MAX}.")
