"""The view that completes an identifier from its first digits, by a range read in the table of its kind.

In a closed network it leaves out the records that the reader may not read, so they cannot make a prefix ambiguous.
Anybody who knows the identifier of an account, offer or transaction may look it up, so 16 digits are enough to find
these.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import ReplayRow, Table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.exchange.rows import FinishedOrder
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.guests import GUEST_IDENTIFIERS
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.identifiers import (
    MAX_MATCHES,
    MAX_REFERENCE_BYTES,
    MIN_DIGITS,
    UNGUESSABLE_DIGITS,
    IdentifierLine,
    Identifiers,
)

KINDS: Final = dict(sorted((each.name, each) for feature in FEATURES for each in feature.identifiers))


def identifiers(read: Reading, fields: Fields) -> Identifiers:
    """Return up to 10 records of a kind whose identifiers begin with the given 4 to 64 hexadecimal digits."""
    kind, digits = arguments_of(fields)
    if kind == "transaction":
        lines = _transactions(read, digits)
    elif kind in KINDS:
        lines = _records(read, kind, digits)
    else:
        raise NoView("bad_arguments", f"there is no kind {kind!r}; the kinds are: {', '.join(KINDS)}, transaction")
    return Identifiers(tuple(islice(lines, MAX_MATCHES)))


def contracts_named(read: Reading, fields: Fields) -> Identifiers:
    """Return up to 10 contracts that have the given ``contractID``."""
    reference, prefix = fields.text("reference", most=MAX_REFERENCE_BYTES), ContractRow.prefix()
    lines = (
        line_of(read, "contract", key[len(prefix) :][:32], row, "")
        for key, data in queries.rows(read.version, ContractRow.table, prefix)
        if reference and reference.encode() in data  # Decoding the terms is far slower.
        if (row := ContractRow.decode(data)).decoded_terms().contractID == reference
    )
    return Identifiers(tuple(islice(filter(None, lines), MAX_MATCHES)))


def arguments_of(fields: Fields) -> tuple[str, str]:
    """Read and validate the view's two arguments: the kind of record, and the identifier's digits in lower case."""
    kind, digits = fields.text("kind", most=16), fields.text("digits", most=64).lower()
    if not re.fullmatch(f"[0-9a-f]{{{MIN_DIGITS},}}", digits):
        raise NoView("bad_arguments", f"give at least {MIN_DIGITS} hexadecimal digits of the identifier")
    return kind, digits


def whole_bytes(digits: str) -> bytes:
    return bytes.fromhex(digits[: len(digits) // 2 * 2])


def may_find_transactions(read: Reading, digits: str) -> bool:
    return read.scope.reads_all or len(digits) >= UNGUESSABLE_DIGITS


def line_of(read: Reading, name: str, identifier: bytes, row: Any, digits: str) -> IdentifierLine | None:
    """Return the response line that describes a record; None if the reader may not find it by these digits."""
    if name == "action" and row.is_for_vote:
        return None
    kind = KINDS[name]
    sides = tuple(filter(any, kind.sides(row)))
    if read.scope.is_guest and name not in GUEST_IDENTIFIERS and not read.scope.may_read_any(sides):
        return None
    if read.scope.reads_all or (
        kind.may_read(read, identifier, row) if kind.may_read else read.scope.may_read_any(sides)
    ):
        if name == "proposal":
            return IdentifierLine(identifier, name, f"number {row.number}", row.number) if any(identifier) else None
        about = {"account": lambda: read.owner_name(identifier), "action": lambda: asset_text(row.terms.asset)}
        detail = about[name]() if name in about else " and ".join(map(read.called, sides))
        return IdentifierLine(identifier, name, detail)
    return IdentifierLine(identifier, name, "") if kind.is_open_by_name and len(digits) >= UNGUESSABLE_DIGITS else None


def _records(read: Reading, name: str, digits: str) -> Iterator[IdentifierLine]:
    ranges = {KINDS[name].prefix: KINDS[name].row}
    if name == "trading_order":
        ranges |= {FinishedOrder.prefix(day_key(read.block.time_ms, days)): FinishedOrder for days in (0, 1)}
    for prefix, row in ranges.items():
        for key, data in queries.rows(read.version, row.table, prefix + whole_bytes(digits)):
            identifier = key[len(prefix) :][:32]
            if identifier.hex().startswith(digits):
                if line := line_of(read, name, identifier, row.decode(data), digits):
                    yield line


def _transactions(read: Reading, digits: str) -> Iterator[IdentifierLine]:
    """Yield the transactions with this prefix.

    Receipts sort by ``valid_until``, so this takes two reads for each of its values.
    """
    after = None
    while may_find_transactions(read, digits) and (page := read.version.scan(Table.REPLAY, b"", after, 1)):
        valid_until = page[0][0][:8]
        for key, data in queries.rows(read.version, Table.REPLAY, valid_until + whole_bytes(digits)):
            if key[8:].hex().startswith(digits):
                detail = f"height {ReplayRow.decode(data).height}"
                yield IdentifierLine(key[8:], "transaction", detail, int.from_bytes(valid_until, "big"))
        after = valid_until + b"\xff" * 32
