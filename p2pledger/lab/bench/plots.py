"""Draws line and bar plots with matplotlib, as inline SVG that follows the page's light or dark theme.

matplotlib is the extra ``plots``. Without it, a figure is a sentence that says how to get it, so benchmarks still run.
For colour-blind readers, every line also has its own marker shape.
"""

from __future__ import annotations

import io
import re
import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from html import escape
from importlib.util import find_spec
from textwrap import fill
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis

_INK, _PAPER, _FAINT = "#1b1b1b", "#ffffff", "#d9d9d9"
_COLOURS: Final = ("#0b5fa5", "#b3480b", "#2d7a33", "#7a3fa0", "#8a6d00", "#555555", "#0a8080")
_VARIABLES: Final = {_INK: "ink", _PAPER: "paper", _FAINT: "faint"} | {one: f"c{at}" for at, one in enumerate(_COLOURS)}
"""The page's CSS variable for each colour."""
_MARKERS: Final = "osDx^|"
_MAX_MARKED_POINTS: Final = 40
_WIDTH_INCHES, _HEIGHT_INCHES, _TEXT_LINE_INCHES = 9.0, 4.0, 0.22
_SETTINGS: Final[dict[Any, Any]] = {
    **dict.fromkeys(("text.color", "axes.labelcolor", "axes.edgecolor", "xtick.color", "ytick.color"), _INK),
    "grid.color": _FAINT,
    "axes.grid": True,
    "axes.axisbelow": True,
    "legend.frameon": False,
    "svg.fonttype": "none",  # Text stays text.
    "svg.hashsalt": "p2pledger",  # Equal data give equal files.
    "text.parse_math": False,
}
_INSTALL_HINT: Final = "Run pip install 'p2pledger[plots]'"


@dataclass(frozen=True, slots=True)
class Line:
    """A named series of (x, y), ascending in x. ``low`` and ``high``, if given, are an interval around each y."""

    name: str
    points: tuple[tuple[float, float], ...]
    low: tuple[float, ...] = ()
    high: tuple[float, ...] = ()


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
    kept = [line for line in lines if any((x > 0 or not log_x) and (y > 0 or not log_y) for x, y in line.points)]
    if not kept:
        return _sentence(title, "Nothing to draw: no run gave these figures.")

    def draw(axes: Axes) -> None:
        for number, line in enumerate(kept):
            (xs, ys), colour = zip(*line.points, strict=True), _COLOURS[number % len(_COLOURS)]
            shape = _MARKERS[number % len(_MARKERS)] if categories or len(xs) <= _MAX_MARKED_POINTS else ""
            axes.plot(xs, ys, shape + ("" if categories else "-"), color=colour, label=_label(line.name))
            if line.low and line.high:
                axes.vlines(xs, line.low, line.high, colour)
        if limit:
            axes.axhline(limit[1], color=_INK, linestyle="--", label=limit[0])
        if marker:
            axes.axvline(marker[1], color=_INK, linestyle=":", label=marker[0])
        _set_scale(axes, axes.xaxis, x_name, is_log=log_x)
        _set_scale(axes, axes.yaxis, y_name, is_log=log_y)
        if categories:
            axes.set_xticks(range(len(categories)), map(_label, categories), rotation=20, ha="right")
            axes.set_xlim(-0.5, len(categories) - 0.5)

    return _render(title, draw, text_lines=sum(_label(line.name).count("\n") + 1 for line in kept) + 2)


def bars(title: str, x_name: str, parts: Sequence[str], rows: Sequence[tuple[str, Sequence[float]]]) -> str:
    """Return a figure with a stacked horizontal bar for each row. A row is a name and one length per part.

    The legend names the parts in the order in which they are stacked, so colour is not needed to tell them apart.
    """

    def draw(axes: Axes) -> None:
        for at, part in enumerate(parts):
            starts, lengths = [sum(row[:at]) for _, row in rows], [row[at] for _, row in rows]
            drawn = axes.barh(range(len(rows)), lengths, left=starts, color=_COLOURS[at % len(_COLOURS)], label=part)
        axes.bar_label(drawn, [_number(sum(row)) for _, row in rows], padding=3)
        axes.set_yticks(range(len(rows)), [_label(name) for name, _ in rows])
        axes.invert_yaxis()
        _set_scale(axes, axes.xaxis, x_name, is_log=False)

    return _render(title, draw, text_lines=2 * len(rows))


def standalone_svg(figure: str) -> str:
    """Return a figure as an SVG file in the light theme's colours. Raises InvalidInput if it is only a sentence."""
    if found := re.search("<svg.*</svg>", figure, re.DOTALL):
        return re.sub(r"var\(--\w+, (#\w+)\)", r"\1", found[0]) + "\n"
    if _INSTALL_HINT in figure:
        raise InvalidInput("plots need matplotlib", hint=_INSTALL_HINT, code="missing_extra")
    raise InvalidInput("the figure has nothing to draw", code="no_results")


def _render(title: str, draw: Callable[[Axes], None], text_lines: int) -> str:
    """Return the figure that ``draw`` makes. It is high enough for a legend or labels of ``text_lines``."""
    if find_spec("matplotlib") is None:
        return _sentence(title, f"Plots need matplotlib. {_INSTALL_HINT}, and then 'p2pledger bench report FOLDER'.")
    from matplotlib import style
    from matplotlib.figure import Figure

    with style.context(["default", _SETTINGS]), warnings.catch_warnings(), io.StringIO() as file:
        warnings.filterwarnings("ignore", "Glyph .* missing")  # The browser draws the text, with its own fonts.
        figure = Figure((_WIDTH_INCHES, max(_HEIGHT_INCHES, 1 + _TEXT_LINE_INCHES * text_lines)), layout="constrained")
        figure.suptitle(fill(escape_invisible(title), 90), x=0.01, ha="left", fontweight="bold")
        draw(axes := figure.subplots())
        drawn: list[Any] = [*axes.lines, *axes.containers]
        axes.legend(drawn, [each.get_label() for each in drawn], loc="upper left", bbox_to_anchor=(1, 1))
        figure.savefig(file, format="svg", metadata=dict.fromkeys(("Creator", "Date", "Format", "Type")))
        svg = file.getvalue().partition("<svg")[2]
    for colour, variable in _VARIABLES.items():
        svg = re.sub(f"(fill|stroke): {colour}", rf"\1: var(--{variable}, {colour})", svg)
    return f'<figure><svg role="img" aria-label="{escape(escape_invisible(title))}"{svg}</figure>'


def _set_scale(axes: Axes, axis: Axis, name: str, *, is_log: bool) -> None:
    """Name an axis, and make it logarithmic or let it include zero."""
    is_x = axis is axes.xaxis
    if is_log:
        (axes.set_xscale if is_x else axes.set_yscale)("log", nonpositive="mask")
        low, high = axis.get_view_interval()
        # A short axis may have no power of ten, so it labels the ticks with these first digits too.
        labelled = "23456789" if high < 10 * low else "25" if high < 1_000 * low else ""
        axis.set_minor_formatter(lambda value, _: _number(value) if f"{value:e}"[0] in labelled else "")
    else:
        low, high = axis.get_data_interval()
        (axes.set_xlim if is_x else axes.set_ylim)(min(0, low), max(0, 1.08 * high) or 1)
    axis.set_major_formatter(lambda value, _: _number(value))
    axis.set_label_text(escape_invisible(name))


def _sentence(title: str, text: str) -> str:
    return f"<figure><figcaption>{escape(title)}</figcaption><p>{escape(text, quote=False)}</p></figure>"


def _label(name: str) -> str:
    return fill(escape_invisible(name), 32, max_lines=3, placeholder="...")


def _number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 1_000 else f"{value:.3g}"
