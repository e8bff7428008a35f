"""Draws valued exposure as an SVG: the parties on an ellipse, and an arrow from each debtor to its creditor."""

from __future__ import annotations

import cmath
import math
import unicodedata
from collections.abc import Sequence
from html import escape
from typing import Final

from p2pledger.oversight.reports.valued_exposure import ValuedExposure, ValuedReport
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.display import escape_invisible

MAX_NODES: Final = 12
MAX_ARROWS: Final = 24
_WIDTH, _HEIGHT, _RADIUS = 960, 560, 13
_CENTRE: Final = complex(_WIDTH / 2, _HEIGHT / 2)
_INK, _BLUE, _AMBER = "#1c2430", "#2f6db5", "#b45f06"


def drawn_lines(report: ValuedReport) -> list[ValuedExposure]:
    """Return the largest debts that fit into the picture."""
    names: set[str] = set()
    lines: list[ValuedExposure] = []
    for line in report.lines:
        if line.gross != 0 and len(lines) < MAX_ARROWS and len(names | {line.debtor, line.creditor}) <= MAX_NODES:
            names |= {line.debtor, line.creditor}
            lines.append(line)
    return lines


def captions_of(report: ValuedReport, about: str) -> list[str]:
    """Return the caption lines of an exposure graph: its legend and the sources of its prices."""
    by = "party" if report.grouping == "party" else f"{report.grouping} parent"
    debts = sum(line.gross != 0 for line in report.lines)
    captions = [
        f"Gross exposure in {asset_text(report.money)} by {by}, {about}; {len(drawn_lines(report))} of {debts} debts.",
        "Arrows point from debtor to creditor. A dashed one includes assets without a current price.",
    ]
    if report.inside:
        captions.append(f"Debts inside groups, which are not drawn: {len(report.inside)}.")
    prices = sorted((each for each in report.prices if each.status != "par"), key=lambda each: each.price is not None)
    captions += [f"{asset_text(each.asset)}: {each.status} ({each.source})" for each in prices[:12]]
    return captions + [f"and {len(prices) - 12} more prices"] * (len(prices) > 12)


def exposure_svg(report: ValuedReport, captions: Sequence[str] = ()) -> str:
    lines = drawn_lines(report)
    names = list(dict.fromkeys(name for line in lines for name in (line.debtor, line.creditor)))
    directions = {name: cmath.rect(1, math.pi + 2 * math.pi * at / len(names)) for at, name in enumerate(names)}
    places = {name: _CENTRE + complex(280 * each.real, 225 * each.imag) for name, each in directions.items()}
    largest, height = max((line.gross or 0 for line in lines), default=0) or 1, _HEIGHT + 20 * len(captions)
    arrows, labels, taken = [], [], list(places.values())
    for line in lines:
        width = 1.5 + 8 * float(line.gross or 0) / float(largest)
        arrow, label = _arrow(line, places[line.debtor], places[line.creditor], width, taken)
        arrows.append(arrow)
        labels.append(label)
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" width="{_WIDTH}" height="{height}"'
        f' font-family="sans-serif" font-size="13" fill="{_INK}"><rect width="100%" height="100%" fill="white"/>'
    )
    nodes = [_node(name, places[name], directions[name]) for name in names]
    notes = [f'<text x="16" y="{_HEIGHT + 20 * at + 6}">{_text(each, 140)}</text>' for at, each in enumerate(captions)]
    return "\n".join([head, *arrows, *labels, *nodes, *notes, "</svg>\n"])


def _arrow(line: ValuedExposure, start: complex, end: complex, width: float, taken: list[complex]) -> tuple[str, str]:
    """Return the SVG of a debt's arrow and of its label. The arrow curves, to leave room for the opposite debt."""
    bend = (start + end) / 2 + (end - start) * 0.14j
    heading, head = (end - bend) / abs(end - bend), 9 + width
    tip = end - heading * (_RADIUS + 2)
    base, wing = tip - heading * head, heading * head * 0.55j
    colour, dashes = (_AMBER, ' stroke-dasharray="7 5"') if line.unvalued else (_BLUE, "")
    amount = "?" if line.gross is None else f"{line.gross:,f}{' + ?' * bool(line.unvalued)}"
    arrow = (
        f'<g opacity="0.7"><title>{_text(f"{line.debtor} owes {line.creditor} {amount}", 500)}</title>'
        f'<path d="M{_xy(start)}Q{_xy(bend)} {_xy(base)}" fill="none" stroke="{colour}" stroke-width="{width:.1f}"'
        f'{dashes}/><path d="M{_xy(tip)}L{_xy(base + wing)}L{_xy(base - wing)}Z" fill="{colour}"/></g>'
    )
    spots = [(1 - t) ** 2 * start + 2 * t * (1 - t) * bend + t * t * base for t in (0.5, 0.4, 0.6, 0.3, 0.7, 0.2)]

    def room(spot: complex) -> float:
        return min(1, *(max(abs((spot - each).real) / 95, abs((spot - each).imag) / 20) for each in taken))

    taken.append(spot := max(spots, key=room))
    halo = 'text-anchor="middle" stroke="white" stroke-width="9" stroke-linejoin="round" paint-order="stroke"'
    return arrow, f'<text x="{spot.real:.0f}" y="{spot.imag + 4:.0f}" {halo}>{amount}</text>'


def _node(name: str, place: complex, direction: complex) -> str:
    anchor = "middle" if abs(direction.real) < 0.2 else "start" if direction.real > 0 else "end"
    label = place + direction * (_RADIUS + 10)
    return (
        f'<g><title>{_text(name, 500)}</title><circle cx="{place.real:.0f}" cy="{place.imag:.0f}" r="{_RADIUS}"/>'
        f'<text x="{label.real:.0f}" y="{label.imag + 5:.0f}" text-anchor="{anchor}" font-weight="bold">'
        f"{_text(name, 17)}</text></g>"
    )


def _xy(point: complex) -> str:
    return f"{point.real:.1f} {point.imag:.1f}"


def _text(text: str, columns: int) -> str:
    """Escape a text, and cut it to a width. A Chinese character takes two columns."""
    text = escape_invisible(text).replace("\ufffe", "?").replace("\uffff", "?")
    for at, character in enumerate(text):
        columns -= 2 if unicodedata.east_asian_width(character) in "WF" else 1
        if columns < 0:
            return escape(f"{text[:at]}…")
    return escape(text)
