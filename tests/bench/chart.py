"""Draws SVG: values over time in panels below each other, or bars."""

from math import ceil, floor, log10
from statistics import median
from typing import NamedTuple

WIDTH, HEIGHT = 760, 170
LEFT, RIGHT, TOP, BOTTOM = 60, WIDTH - 16, 30, HEIGHT - 26
COLOURS = ["#1f4e9c", "#d9730d", "#8a8f98"]
POINTS_MAX = 360
BAR_HEIGHT = 16


class Panel(NamedTuple):
    title: str
    # Pairs of a second and a value, by name. The last line is drawn on top.
    lines: dict
    is_logarithmic: bool


def thinned(points, choose):
    """At most POINTS_MAX points. `choose` makes one value of several."""
    step = ceil(len(points) / POINTS_MAX)
    groups = [points[first : first + step] for first in range(0, len(points), step)]
    return [(group[-1][0], choose(value for _, value in group)) for group in groups]


def round_step(least):
    power = 10 ** floor(log10(least))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power >= least)


def draw(panel):
    lines = {name: thinned(points, median if name == "p50" else max) for name, points in panel.lines.items()}
    seconds, values = zip(*(point for points in lines.values() for point in points))
    if panel.is_logarithmic:
        scale, marks = log10, [10**it for it in range(floor(log10(min(values))), floor(log10(max(values))) + 2)]
    else:
        step = round_step(max(values) / 4)
        scale, marks = float, [it * step for it in range(ceil(max(values) / step) + 1)]

    def x(second):
        return round(LEFT + (RIGHT - LEFT) * second / max(seconds), 1)

    def y(value):
        return round(BOTTOM - (BOTTOM - TOP) * (scale(value) - scale(marks[0])) / (scale(marks[-1]) - scale(marks[0])), 1)

    yield f'<text x="{LEFT}" y="18" font-weight="bold">{panel.title}</text>'
    for mark in marks:
        yield f'<path d="M{LEFT} {y(mark)}H{RIGHT}" stroke="#ddd"/>'
        yield f'<text x="{LEFT - 6}" y="{y(mark) + 4:.1f}" text-anchor="end">{mark:g}</text>'
    step = round_step(max(seconds) / 60 / 7)
    for minute in (it * step for it in range(floor(max(seconds) / 60 / step) + 1)):
        anchor = "end" if x(minute * 60) > RIGHT - 20 else "middle"
        yield f'<text x="{x(minute * 60)}" y="{BOTTOM + 16}" text-anchor="{anchor}">{minute:g} min</text>'
    for place, (name, points) in zip(reversed(range(len(lines))), lines.items()):
        path = " ".join(f"{x(second)},{y(value)}" for second, value in points)
        yield f'<polyline points="{path}" fill="none" stroke="{COLOURS[place]}"/>'
        yield f'<text x="{RIGHT - 40 * (len(lines) - 1 - place)}" y="18" text-anchor="end" fill="{COLOURS[place]}">{name}</text>'


def draw_bars(title, sides):
    left, right = 230, RIGHT - 60
    scale = (right - left) / (max(map(max, sides.values())) or 1)
    yield f'<text x="10" y="22" font-weight="bold">{title}</text>'
    for place, (name, values) in enumerate(sides.items()):
        y, value = 18 + BAR_HEIGHT * place, median(values)
        low, middle, high = (round(left + it * scale) for it in (min(values), value, max(values)))
        yield f'<text x="{left - 6}" y="{y + 4}" text-anchor="end">{name}</text>'
        yield f'<path d="M{left} {y}H{middle}" stroke="{COLOURS[place]}" stroke-width="{BAR_HEIGHT - 3}"/>'
        yield f'<path d="M{low} {y - 3}v6v-3H{high}v3v-6" fill="none" stroke="black"/>'
        yield f'<text x="{high + 6}" y="{y + 4}">{float(f"{value:.3g}"):,.10g}</text>'


def stacked(drawings, height):
    size = f'viewBox="0 0 {WIDTH} {height * len(drawings)}" width="{WIDTH}"'
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">']
    parts.append('<rect width="100%" height="100%" fill="white"/>')
    for place, drawing in enumerate(drawings):
        parts += [f'<g transform="translate(0 {height * place})">', *drawing, "</g>"]
    return "\n".join([*parts, "</svg>\n"])


def svg(panels):
    return stacked([draw(panel) for panel in panels], HEIGHT)


def bars(groups):
    """`groups` has the values of one or two sides, by title and name. A bar shows their median, and a line their spread."""
    return stacked([draw_bars(*group) for group in groups.items()], 3 * BAR_HEIGHT)
