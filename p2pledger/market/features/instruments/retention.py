"""Retires the daily statements of mirrored registers, oldest first.

A mirror keeps its newest statement, and all statements of a reconciliation break that is still open.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.needed import keep_from
from p2pledger.market.feature import Retention
from p2pledger.market.features.instruments.mirrors import Statement
from p2pledger.market.rule import BlockContext

_MAX_BREAK: Final = 1_024
"""The most daily statements that a reconciliation break may span and still retire.

A break's statements retire together, so a longer break stays in the state.
"""


def _oldest(books: Books, asset: bytes) -> tuple[list[bytes], int | None]:
    """Return the keys of a mirror's oldest statement, or of all statements of its oldest break.

    Also return the time of the statement that superseded them, or None.
    """
    keys: list[bytes] = []
    has_agreed = False
    for key, row in islice(books.rows(Statement, asset), _MAX_BREAK + 1):
        if keys and (has_agreed or not row.difference):
            return keys, row.time_ms
        keys.append(key)
        has_agreed = not row.difference
    return keys, None


def _finished_ms(books: Books, key: bytes, row: Statement) -> int | None:
    if next(books.rows(Statement, key[:16]))[0] != key:
        return None
    _, superseded_ms = _oldest(books, key[:16])
    return None if superseded_ms is None else max(superseded_ms, row.time_ms)


def _retire(books: Books, block: BlockContext, key: bytes, row: Statement) -> int:
    keys, _ = _oldest(books, key[:16])
    for each in keys:
        books.put(Statement, each, None)
    keep_from(books, key[:16], int.from_bytes(keys[-1][16:], "big") + 1)
    return len(keys)


RETENTIONS: Final = (Retention(Statement, _finished_ms, _retire),)
