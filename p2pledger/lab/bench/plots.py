"""Draws line and bar plots as inline SVG, readable in light and dark themes, without scripts.

Colours are the page's CSS variables. For colour-blind readers, every line also has its own marker shape and a label
beside the plot. The labels form one column, in the order of the lines' ends and at least one text line apart. A thin
leader joins each to its curve.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from html import escape
from math import ceil, floor, log10
from typing import Final

_WIDTH: Final = 720
_HEIGHT: Final = 320
_LEFT, _TOP, _BOTTOM = 64, 16, 44
_NAME_GAP: Final = 26
"""The gap between the plot and its labels, for the leader lines."""
_LETTER, _LETTERS, _TEXT_LINE = 7.6, (8, 32), 15
"""Label metrics: a letter's width, the fewest and most letters that get room, and the height of a text line."""
_COLOURS: Final = 6
_MOST_POINTS: Final = 400
_MARKS: Final = ("circle", "square", "diamond", "cross", "triangle", "bar")


@dataclass(frozen=True, slots=True)
class Line:
    """A named series of (x, y), ascending in x. ``low`` and ``high``, if given, are an interval around each y."""

    name: str
    points: tuple[tuple[float, float], ...]
    low: tuple[float, ...] = ()
    high: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True)
class _Axis:
    low: float
    high: float
    is_log: bool
    start: float
    end: float
    categories: tuple[str, ...] = ()

    @property
    def label_rows(self) -> int:
        """The text lines over which the labels of categories are staggered, so that neighbours do not overlap."""
        widest = _LETTER * max((len(_short(name)) + 1 for name in self.categories), default=0)
        return max(1, min(len(self.categories), ceil(widest * len(self.categories) / (self.end - self.start))))

    def at(self, value: float) -> float:
        if self.is_log:
            share = (log10(max(value, self.low)) - log10(self.low)) / max(log10(self.high) - log10(self.low), 1e-12)
        else:
            share = (value - self.low) / max(self.high - self.low, 1e-12)
        return self.start + (self.end - self.start) * min(max(share, 0.0), 1.0)

    def ticks(self) -> list[float]:
        if self.categories:
            return list(range(len(self.categories)))
        if self.is_log:
            exponents = range(floor(log10(self.low)), ceil(log10(self.high)) + 1)
            found = [10.0**exponent * step for exponent in exponents for step in (1, 2, 5)]
            inside = [value for value in found if self.low <= value <= self.high]
            return inside if len(inside) <= 8 else [value for value in inside if log10(value) % 1 == 0]
        raw = (self.high - self.low) / 5 or 1.0
        step = 10.0 ** floor(log10(raw))
        step *= next(factor for factor in (1, 2, 5, 10) if factor * step >= raw)
        first = ceil(self.low / step)
        return [step * number for number in range(first, floor(self.high / step + 1e-9) + 1)]


def plot(
    title: str,
    x_name: str,
    y_name: str,
    lines: Sequence[Line],
    *,
    log_x: bool = False,
    log_y: bool = False,
    limit: tuple[str, float] | None = None,
    marker: tuple[str, float] | None = None,
    categories: Sequence[str] = (),
) -> str:
    """Return one figure, or a sentence if there is nothing to draw. A logarithmic axis omits values that are not
    positive.

    ``limit`` is the name and the height of a dashed horizontal line, and ``marker`` is a vertical one. With
    ``categories``, each x is an index into these texts, and the points are not joined.
    """
    kept = [_visible(line, log_x, log_y) for line in lines]
    kept = [line for line in kept if line.points]
    caption = f"<figcaption>{escape(title)}</figcaption>"
    if not kept:
        return f"<figure>{caption}<p>Nothing to draw: no run gave these figures.</p></figure>"
    xs = [x for line in kept for x, _ in line.points]
    ys = [y for line in kept for _, y in line.points] + [y for line in kept for y in (*line.low, *line.high)]
    letters = min(max(_LETTERS[0], *(len(line.name) for line in kept)), _LETTERS[1])
    height = max(_HEIGHT, _TOP + _BOTTOM + _TEXT_LINE * len(kept))
    horizontal = _axis([*xs, marker[1]] if marker else xs, log_x, _LEFT, _WIDTH - _NAME_GAP - letters * _LETTER)
    vertical = _axis([*ys, limit[1]] if limit else ys, log_y, height - _BOTTOM, _TOP)
    if categories:
        horizontal = _Axis(-0.5, len(categories) - 0.5, False, horizontal.start, horizontal.end, tuple(categories))
        height += _TEXT_LINE * (horizontal.label_rows - 1)
    parts = [
        f'<svg viewBox="0 0 {_WIDTH} {height}" role="img" aria-label="{escape(title)}">',
        *_grid(horizontal, vertical, x_name, y_name),
        *(part for number, line in enumerate(kept) for part in _draw(number, line, horizontal, vertical)),
        *_names(kept, horizontal, vertical),
        *(_limit(*limit, horizontal, vertical) if limit else ()),
        *(_marker(*marker, horizontal, vertical) if marker else ()),
        "</svg>",
    ]
    return f"<figure>{caption}{''.join(parts)}</figure>"


def bars(title: str, x_name: str, parts: Sequence[str], rows: Sequence[tuple[str, Sequence[float]]]) -> str:
    """Return an SVG figure with a stacked horizontal bar for each row. A row is a name and one length per part.

    The legend names the parts in the order in which they are stacked, so colour is not needed to tell them apart.
    """
    top, pitch = _TOP + 2 * _TEXT_LINE, 2 * _TEXT_LINE
    left, bottom = 12 + _LETTER * max(len(_short(name)) for name, _ in rows), top + pitch * len(rows)
    axis = _axis([sum(lengths) for _, lengths in rows], False, left, _WIDTH - 40)
    drawn = [f'<text x="{(left + axis.end) / 2:.1f}" y="{bottom + 38}" text-anchor="middle">{escape(x_name)}</text>']
    for value in axis.ticks():
        x = axis.at(value)
        drawn.append(f'<line class="grid" x1="{x:.1f}" y1="{top}" x2="{x:.1f}" y2="{bottom}"/>')
        drawn.append(f'<text x="{x:.1f}" y="{bottom + 16}" text-anchor="middle">{_number(value)}</text>')
    for number, part in enumerate(parts):
        x = _LEFT + number * (_WIDTH - _LEFT) / len(parts)
        drawn.append(f'<rect class="mark c{number}" x="{x:.1f}" y="{_TOP - 9}" width="9" height="9"/>')
        drawn.append(f'<text x="{x + 15:.1f}" y="{_TOP}">{escape(part)}</text>')
    for place, (name, lengths) in enumerate(rows):
        y, total = top + pitch * place + 6, 0.0
        drawn.append(f'<text x="{left - 6:.1f}" y="{y + 13}" text-anchor="end">{escape(_short(name))}</text>')
        for number, (part, length) in enumerate(zip(parts, lengths, strict=True)):
            x, total = axis.at(total), total + length
            box = f'x="{x:.1f}" y="{y}" width="{axis.at(total) - x:.1f}" height="18" style="stroke:none"'
            drawn.append(f'<rect class="mark c{number}" {box}><title>{escape(part)}: {length:.3g}</title></rect>')
        drawn.append(f'<text x="{axis.at(total) + 6:.1f}" y="{y + 13}">{_number(total)}</text>')
    svg = f'<svg viewBox="0 0 {_WIDTH} {bottom + _BOTTOM}" role="img" aria-label="{escape(title)}">'
    return f"<figure><figcaption>{escape(title)}</figcaption>{svg}{''.join(drawn)}</svg></figure>"


def _visible(line: Line, log_x: bool, log_y: bool) -> Line:
    at = [i for i, (x, y) in enumerate(line.points) if not ((log_x and x <= 0) or (log_y and y <= 0))]
    if len(at) > _MOST_POINTS:  # Keep the extremes of each stretch, or a short stall would vanish.
        step = ceil(2 * len(at) / _MOST_POINTS)
        stretches = (sorted(at[i : i + step], key=lambda k: line.points[k][1]) for i in range(0, len(at), step))
        at = sorted({stretch[end] for stretch in stretches for end in (0, -1)})
    return Line(
        line.name,
        tuple(line.points[i] for i in at),
        tuple(line.low[i] for i in at) if line.low else (),
        tuple(line.high[i] for i in at) if line.high else (),
    )


def _axis(values: Sequence[float], is_log: bool, start: float, end: float) -> _Axis:
    low, high = min(values), max(values)
    if is_log:
        low = max(low, high / 1e9)
        return _Axis(low / 1.1, high * 1.1, True, start, end)
    low = min(0.0, low)
    return _Axis(low, high + (high - low) * 0.05 or 1.0, False, start, end)


def _grid(horizontal: _Axis, vertical: _Axis, x_name: str, y_name: str) -> Iterable[str]:
    right, bottom = horizontal.end, vertical.start
    for number, value in enumerate(horizontal.ticks()):
        x, y = horizontal.at(value), bottom + 16 + _TEXT_LINE * (number % horizontal.label_rows)
        label = escape(_short(horizontal.categories[number])) if horizontal.categories else _number(value)
        yield f'<line class="grid" x1="{x:.1f}" y1="{_TOP}" x2="{x:.1f}" y2="{bottom}"/>'
        yield f'<text x="{x:.1f}" y="{y}" text-anchor="middle">{label}</text>'
    for value in vertical.ticks():
        y = vertical.at(value)
        yield f'<line class="grid" x1="{_LEFT}" y1="{y:.1f}" x2="{right}" y2="{y:.1f}"/>'
        yield f'<text x="{_LEFT - 6}" y="{y + 4:.1f}" text-anchor="end">{_number(value)}</text>'
    below = bottom + 38 + _TEXT_LINE * (horizontal.label_rows - 1)
    yield f'<text x="{(_LEFT + right) / 2}" y="{below}" text-anchor="middle">{escape(x_name)}</text>'
    middle = (_TOP + bottom) / 2
    yield f'<text x="14" y="{middle}" text-anchor="middle" transform="rotate(-90 14 {middle})">{escape(y_name)}</text>'


def _limit(name: str, value: float, horizontal: _Axis, vertical: _Axis) -> Iterable[str]:
    y = vertical.at(value)
    yield f'<line class="limit" x1="{_LEFT}" y1="{y:.1f}" x2="{horizontal.end}" y2="{y:.1f}"/>'
    yield f'<text x="{_LEFT + 6}" y="{y - 5:.1f}">{escape(name)}</text>'


def _marker(name: str, value: float, horizontal: _Axis, vertical: _Axis) -> Iterable[str]:
    x = horizontal.at(value)
    yield f'<line class="limit" x1="{x:.1f}" y1="{_TOP}" x2="{x:.1f}" y2="{vertical.start}"/>'
    yield f'<text x="{x:.1f}" y="{_TOP - 4}" text-anchor="middle">{escape(name)}</text>'


def _draw(number: int, line: Line, horizontal: _Axis, vertical: _Axis) -> Iterable[str]:
    colour = f"c{number % _COLOURS}"
    places = [(horizontal.at(x), vertical.at(y)) for x, y in line.points]
    path = " ".join(f"{x:.1f},{y:.1f}" for x, y in places)
    if not horizontal.categories:
        yield f'<polyline class="line {colour}" points="{path}"/>'
    if line.low and line.high:
        for (x, _), low, high in zip(places, line.low, line.high, strict=True):
            yield (
                f'<line class="line {colour}" x1="{x:.1f}" x2="{x:.1f}" y1="{vertical.at(low):.1f}" '
                f'y2="{vertical.at(high):.1f}"/>'
            )
    if len(places) <= 40 or horizontal.categories:
        for x, y in places:
            yield _mark(_MARKS[number % len(_MARKS)], colour, x, y)


def _names(lines: Sequence[Line], horizontal: _Axis, vertical: _Axis) -> Iterable[str]:
    """Return each line's label at the right, with a leader line to its end."""
    ends = [(horizontal.at(line.points[-1][0]), vertical.at(line.points[-1][1])) for line in lines]
    start = horizontal.end + _NAME_GAP
    for number, y in enumerate(apart([end[1] for end in ends], vertical.end, vertical.start)):
        colour, (end_x, end_y) = f"c{number % _COLOURS}", ends[number]
        leading = f"{end_x + 5:.1f},{end_y:.1f} {horizontal.end + 6:.1f},{end_y:.1f} {start - 4:.1f},{y:.1f}"
        yield f'<polyline class="lead {colour}" points="{leading}"/>'
        yield f'<text class="{colour}" x="{start:.1f}" y="{y + 4:.1f}">{escape(_short(lines[number].name))}</text>'


def apart(wanted: Sequence[float], top: float, bottom: float) -> list[float]:
    """Return label positions between ``top`` and ``bottom``: in order, at least one text line apart, and as near to the
    wanted positions as possible.
    """
    order = sorted(range(len(wanted)), key=lambda number: wanted[number])
    placed = [0.0] * len(wanted)
    least = top
    for number in order:
        placed[number] = max(wanted[number], least)
        least = placed[number] + _TEXT_LINE
    most = bottom
    for number in reversed(order):
        placed[number] = min(placed[number], most)
        most = placed[number] - _TEXT_LINE
    return placed


def _short(name: str) -> str:
    return name if len(name) <= _LETTERS[1] else f"{name[: _LETTERS[1] - 3]}..."


def _mark(shape: str, colour: str, x: float, y: float) -> str:
    paths = {
        "square": "M-3,-3h6v6h-6z",
        "diamond": "M0,-4L4,0L0,4L-4,0z",
        "cross": "M-3,-3L3,3M-3,3L3,-3",
        "triangle": "M0,-4L4,3L-4,3z",
        "bar": "M0,-4V4",
    }
    if shape == "circle":
        return f'<circle class="mark {colour}" cx="{x:.1f}" cy="{y:.1f}" r="3"/>'
    return f'<path class="mark {colour}" transform="translate({x:.1f} {y:.1f})" d="{paths[shape]}"/>'


def _number(value: float) -> str:
    for size, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= size:
            return f"{value / size:.3g}{letter}"
    return f"{value:.3g}"
