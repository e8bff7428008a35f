"""Tells clients whether records have retired, so that they know when to ask an index."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.features.retention.rows import RetiredRoot
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.responses.history import UNKNOWN_RECORD_CODES, Retirement

_ASK: Final = "ask a node with an index (--index)"
MAY_HAVE_RETIRED: Final = f". It may have retired from the state: {_ASK}"


def retirement(read: Reading, fields: Fields) -> Retirement:
    """For how many business days finished records stay in the state, and the last block that retired some."""
    last = read.books.row(RetiredRoot, RetiredRoot.key()) or RetiredRoot(0, 0, b"", 0)
    return Retirement(parameters_in_force(read.version).retention_days, last.height, last.until_ms)


def explained(refusal: NoView, books: Books, arguments: tuple[Value, ...]) -> NoView:
    """Return a view's refusal for an unknown record, with a remark added if that record has retired or may have."""
    if refusal.code not in UNKNOWN_RECORD_CODES or books.row(RetiredRoot, RetiredRoot.key()) is None:
        return refusal
    for identifier in arguments:
        if isinstance(identifier, bytes) and len(identifier) == 32 and is_retired(books, identifier):
            return NoView("retired", f"record {identifier.hex()} is finished and has retired from the state: {_ASK}")
    return NoView(refusal.code, refusal.sentence + MAY_HAVE_RETIRED)
