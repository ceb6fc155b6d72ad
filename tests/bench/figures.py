"""Prints numbers, and ratios of neighbouring runs."""

from statistics import median


def number(value):
    return f"{value:.{sum(value < limit for limit in (100, 10))}f}"


def ratios(ours, theirs):
    return [a / b for a, b in zip(ours, theirs) if b]


def ratio(ours, theirs):
    """The median of the turns' ratios, and their spread."""
    each = ratios(ours, theirs)
    return f"{median(each):.2f} ({min(each):.2f}-{max(each):.2f})" if each else ""
