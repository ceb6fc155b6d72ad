"""Draws bars as SVG."""

from statistics import median

WIDTH = 760
RIGHT = WIDTH - 16
COLOURS = ["#1f4e9c", "#d9730d", "#8a8f98"]
BAR_HEIGHT = 16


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


def bars(groups):
    """`groups` has the values of one or two sides, by title and name. A bar shows their median, and a line their spread."""
    return stacked([draw_bars(*group) for group in groups.items()], 3 * BAR_HEIGHT)
