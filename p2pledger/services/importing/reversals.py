"""Finds the trades that a skipped entry such as ``Storno`` may cancel.

Such an entry is neither a purchase nor a sale, so ``skip`` seems to be its meaning. The trade that it cancels would
then be booked, often beside the row that replaces it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from p2pledger.services.importing import hints
from p2pledger.services.importing.cells import Cell, text_in
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.profiles import read_side
from p2pledger.services.importing.skips import SkipRules

_MAX_REVERSALS: Final = 10_000
_REVERSE_SPLIT: Final = re.compile(r"reverse (?:stock )?split", re.IGNORECASE)
_DIVIDEND: Final = re.compile(r"^(?:dividende? \w+|\w+ dividende?)$", re.IGNORECASE)
"""Matches a dividend only in a short entry. A longer one may be a reinvestment, or name a fund."""
_REINVESTED: Final = re.compile(r"dividend|drip|r[eé]inv|wiederanlage|herbeleg", re.IGNORECASE)
_SIGN: Final = re.compile(r"[-+()\u2212\s]")


def may_cancel_trade(entry: str) -> bool:
    """Return whether an entry may undo a trade. A reverse split only has a trade's units."""
    return bool(hints.NO_LIVE_TRADE.search(_REVERSE_SPLIT.sub("", entry)))


class SkippedReversals:
    """Compares the skipped reversals of a table with its trades, by security and quantity.

    A row that the mapping lists under ``[skip]`` is known to cancel nothing. Only translated entries count.
    """

    def __init__(self, layout: Layout, format: Format) -> None:
        self._places = places = layout.places
        self._terms = [name for name in ("instrument", "quantity") if name in places]
        entries = [places[name] for name in ("side", "kind") if name in places and "quantity" in places]
        # A status such as "Cancelled" describes its own row.
        self._entries = [at for at in entries if not hints.STATE.search(hints.words_of(layout.names[at]))]
        self._listed = SkipRules(layout, replace(format, values={}))
        self._open: dict[tuple[str, ...], tuple[int, str]] = {}
        self._read_number: Callable[[str], str] = str

    def __bool__(self) -> bool:
        return bool(self._open)

    def note(self, line: int, row: Sequence[Cell]) -> bool:
        """Remember a skipped row if its entry speaks of a cancellation. Return False if there is no room for it."""
        entries = (text_in(row[at]) for at in self._entries if at < len(row))
        entry = next(filter(may_cancel_trade, entries), "")
        if not entry or self._listed.match(row):
            return True
        terms = self._read_terms([row[at] if at < len(row) else "" for at in self._places.values()])
        if terms in self._open and _DIVIDEND.search(self._open[terms][1]):  # It must not hide a cancellation.
            self._open[terms] = line, entry
        if len(self._open) < _MAX_REVERSALS:
            self._open.setdefault(terms, (line, entry))
        return terms in self._open

    def compare_as_numbers(self, read_number: Callable[[str], str]) -> None:
        """Let 2.50 match 2.5. The decimal separator is known only after all rows are noted."""
        self._read_number = read_number
        noted = sorted(self._open.items(), key=lambda each: not _DIVIDEND.search(each[1][1]))  # A cancellation wins.
        self._open = {each: found for terms, found in noted for each in self._readings(terms)}

    def _readings(self, terms: tuple[str, ...]) -> list[tuple[str, ...]]:
        """If all booked numbers are whole, none shows the separator, and ``1,000`` may be a thousand or one."""
        *security, quantity = terms
        if self._read_number(quantity):
            return [self._normalise(terms)]
        return [terms, *((*security, re.sub(mark, "", quantity)) for mark in ("[.,]", "[.,]0*$"))]

    def take(self, cells: Sequence[Cell]) -> tuple[int, str] | None:
        """Return the line and the entry of a trade's reversal, once. ``cells`` are in the order of the places."""
        terms = self._normalise(self._read_terms(cells))
        if terms in self._open and _DIVIDEND.search(self._open[terms][1]) and not self._may_reinvest(cells):
            return None
        return self._open.pop(terms, None)

    def _may_reinvest(self, cells: Sequence[Cell]) -> bool:
        """Return whether a trade's entries say more than buy or sell, as ``DRIP`` does."""
        named = zip(self._places, cells, strict=False)
        text = " ".join(text_in(cell) for name, cell in named if name in ("side", "kind"))
        return bool(_REINVESTED.search(text)) or not (read_side(text) or hints.guess_side(text)[0])

    def _normalise(self, terms: tuple[str, ...]) -> tuple[str, ...]:
        *security, quantity = terms
        return *security, self._read_number(quantity) or quantity

    def _read_terms(self, cells: Sequence[Cell]) -> tuple[str, ...]:
        named = dict(zip(self._places, cells, strict=False))
        return tuple(_SIGN.sub("", text_in(named[name])) for name in self._terms)
