"""Finds the rows that a mapping leaves out: by its table ``skip``, or by a word that means ``skip``."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.services.importing.cells import Cell, match_value, normalise_value, text_in, unwrapped
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import SKIP, Format
from p2pledger.services.importing.vocabulary import WORDS


class SkipRules:
    def __init__(self, layout: Layout, format: Format) -> None:
        given = [(layout.find(key), key, dict.fromkeys(values, SKIP)) for key, values in format.skip.items()]
        given *= format.table in ("", layout.table)
        given += [
            (at, layout.label(at), dict(format.values.get(name, {})))
            for name, at in layout.places.items()
            if name in WORDS
        ]
        self._rules = [
            (at, header, {normalise_value(text): meant for text, meant in values.items()})
            for at, header, values in given
            if at is not None and SKIP in values.values()
        ]

    def __bool__(self) -> bool:
        return bool(self._rules)

    def match(self, row: Sequence[Cell]) -> str:
        """Return the header and the value by which a row is skipped; "" if it is not."""
        for at, header, values in self._rules:
            cell = row[at] if at < len(row) else ""
            key = match_value(values, unwrapped(text_in(cell))) if cell[:1] != ("fault",) else None
            if key is not None and values[key] == SKIP:
                return f"{header} = {key or '(empty)'}"
        return ""
