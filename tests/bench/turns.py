"""Measures rows on two sides in turns, and prints a table in Markdown."""

import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import network
from brokers import parser_with_sides, sides_of
from figures import number, ratio


def parser(description, rows):
    parser = parser_with_sides(description)
    add = parser.add_argument
    add("--only", default="", metavar="NAME,...", help=f"only these rows: {', '.join(row.name for row in rows)}")
    add("--pairs", type=int, default=3, help="turns (default: 3)")
    add("--prime", type=int, default=1, metavar="TURNS", help="turns for Kafka's JIT compiler first (default: 1)")
    parser.set_defaults(nodes=1, rtt=None, tls=False)
    return parser


def chosen(args, rows):
    by_name = {row.name: row for row in rows}
    names = args.only.split(",") if args.only else by_name
    if unknown := [name for name in names if name not in by_name]:
        raise SystemExit(f"there is no row {unknown[0]}: see --help")
    return [by_name[name] for name in names]


def compare(args, rows, measure, settings=()):
    """`measure(args, row, side)` returns the figures of one run by their names. Both sides get the `settings`."""

    def run(row, side):
        figures = measure(args, row, side)
        print(f"{row.name:18} {side.name:6}", "; ".join(f"{number(value)} {name}" for name, value in figures.items()), file=sys.stderr)
        return figures

    rows, results = chosen(args, rows), {}
    if not args.ottla.exists():
        raise SystemExit(f"{args.ottla} is missing: cargo xtask dist")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=args.data)))
        way, settings = network.set_up(stack, folder, args), [f"-X{it}" for it in settings]
        sides = [kind(name, folder, args.nodes, args.port, way).start(stack, *program, *settings) for kind, name, program in sides_of(args)]
        for side in filter(lambda side: side.is_kafka, sides):
            for row in rows * args.prime:
                run(row, side)
        for turn in range(args.pairs):
            for row in rows:
                # Each turn starts with the other side.
                for side in sides[::-1] if turn % 2 else sides:
                    results.setdefault((row.name, side.name), []).append(run(row, side))
    print_table(rows, sides, results)


def print_table(rows, sides, results):
    heads = ["row", "what", *(side.name for side in sides), *(f"ratio to {side.name} (spread)" for side in sides[1:])]
    print("| " + " | ".join(heads) + " |\n" + "|---" * len(heads) + "|")
    for row in rows:
        for name in results[row.name, sides[0].name][0]:
            ours, *theirs = values = [[run[name] for run in results[row.name, side.name]] for side in sides]
            cells = [*(number(median(its)) for its in values), *(ratio(ours, its) for its in theirs)]
            print("| " + " | ".join([row.name, name, *cells]) + " |")
