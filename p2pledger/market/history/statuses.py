"""The events of changed instructions, offers, payments, regulatory orders and escrows, and the accounts concerned."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields
from operator import itemgetter
from struct import Struct
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.feature import NotApplicable, StatusEvents
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.history import marks
from p2pledger.market.history.marks import Change
from p2pledger.primitives.codec import Value, decode_trusted

_DEALING: Final = 1
_INSTRUCTIONS, _LEGS, _AFFIRMATIONS = map(int, marks.OF_INSTRUCTIONS)
"""The instruction tables as plain numbers, which the core reads several times faster than members of ``Table``."""
_MANY_ROWS: Final = 1_000
"""The number of rows read in one scan."""
_POSITIONS: Final = {field.name: at for at, field in enumerate(fields(InstructionRow), 1)}
_BY, _COUNTERPARTY, _REFERENCE, _LOCKED = itemgetter("by", "counterparty", "reference", "irrevocable")(_POSITIONS)
_PAIR: Final = _POSITIONS["pair"]
_LEG_SIDES: Final = Struct("4x32s2x32s").unpack_from
"""Reads the two accounts with which a leg's row begins."""
_STANDING: Final = itemgetter(*itemgetter("processing", "matched", "settlement", "reason")(_POSITIONS))
_PARTICIPANTS, _AFFIRMED, _IS_PRINCIPAL = itemgetter("participants", "affirmed", "is_principal")(_POSITIONS)
_STATUSES: Final[dict[tuple[Value, bool, bool], str]] = {}
"""A cache of instruction statuses, keyed by the few row fields that determine them."""
STATUS_EVENTS: Final = {
    each.row.table: each
    for feature in FEATURES
    if not isinstance(feature.statement, NotApplicable)
    for each in feature.statement
    if isinstance(each, StatusEvents)
}


def status_entries(
    table: int, change: Change, writer: int, states: tuple[core.Version, core.Version], books: tuple[Books, Books]
) -> tuple[list[Value], set[bytes], str]:
    """Return a changed row's status events, the accounts that they concern, and the row's reference.

    ``writer`` is the number of the last transaction that wrote the row. ``states`` and ``books`` are each (before the
    block, after the block).
    """
    key, _, new = change
    stated = _instruction(change, *states) if table == _INSTRUCTIONS else None
    reference, statuses, concerned = stated or _dealing(STATUS_EVENTS[Table(table)], change, *books)
    named = [(key, reference)]
    if statuses[0] != statuses[1] and statuses[0].endswith("(OTHR)") and table == _INSTRUCTIONS and new:
        named += _unchanged_follower(new, *states)
    return [(writer, _DEALING, table, *each, *statuses) for each in named], concerned, reference


def reference_of(instruction: bytes) -> str:
    return _name(_fields(instruction))


def _name(values: Sequence[Any]) -> str:
    """Return ``InstructionRow.name`` from a row's stored fields."""
    own = _POSITIONS["own_reference"]
    return str(values[_REFERENCE] or (values[own] if own < len(values) else ""))


def _dealing(events: StatusEvents, change: Change, before: Books, after: Books) -> tuple[str, list[str], set[bytes]]:
    """Return the reference of a changed row, its status before and after the block, and the accounts concerned."""
    concerned: set[bytes] = set()
    statuses, reference = [], ""
    for data, books in ((change[1], before), (change[2], after)):
        decoded = None if data is None else events.row.decode(data)
        counting = decoded
        if isinstance(decoded, InstructionRow) and not decoded.is_principal:
            counting = books.row(InstructionRow, decoded.pair) or decoded
        statuses.append("" if counting is None else events.status(counting))
        if decoded is not None:
            reference = getattr(decoded, "reference", "") or getattr(decoded, "own_reference", "")
            concerned.update(events.accounts(books, change[0], decoded))
    return reference, statuses, concerned - {b""}


def _fields(row: bytes) -> Any:
    return decode_trusted(row, what="row")


def _instruction(change: Change, before: core.Version, state: core.Version) -> tuple[str, list[str], set[bytes]] | None:
    """Return a changed instruction's reference, its statuses before and after, and the accounts concerned.

    This is a fast path that builds no row objects. It returns None for a deleted or very large instruction, or one
    without legs. An instruction never loses an account, so the state after the block names them all.
    """
    key, old, new = change
    if new is None:
        return None
    values = _fields(new)
    legs = state.scan(_LEGS, key) or (values[_PAIR] and state.scan(_LEGS, values[_PAIR]))
    participants = state.scan(_AFFIRMATIONS, key)
    if not 0 < len(legs) < _MANY_ROWS or len(participants) >= _MANY_ROWS:
        return None
    statuses = [_status(old, _fields(old), before) if old else "", _status(new, values, state)]
    concerned = {values[_BY], values[_COUNTERPARTY]}
    for each, _ in participants:
        concerned.add(each[32:])
    for _, leg in legs:
        concerned.update(_LEG_SIDES(leg))
    return _name(values), statuses, concerned - {b""}


def _unchanged_follower(row: bytes, before: core.Version, after: core.Version) -> list[tuple[bytes, str]]:
    """Return the key and reference of the instruction matched with this one, if the block left its row unchanged.

    Its status can still change with this one's, for example after an affirmation.
    """
    pair = _fields(row)[_PAIR]
    follower = after.get(_INSTRUCTIONS, pair) if pair else None
    is_unchanged = follower is not None and follower == before.get(_INSTRUCTIONS, pair)
    return [(pair, reference_of(follower))] if follower and is_unchanged else []


def _status(row: bytes, values: Any, state: core.Version) -> str:
    if values[_PARTICIPANTS] > 2 and not values[_IS_PRINCIPAL]:  # Only the principal counts a third party.
        row = state.get(_INSTRUCTIONS, values[_PAIR]) or row
        values = _fields(row)
    lacks_affirmation = values[_IS_PRINCIPAL] and values[_AFFIRMED] != values[_PARTICIPANTS]
    standing = _STANDING(values), any(values[_LOCKED]), lacks_affirmation
    if standing not in _STATUSES:
        _STATUSES[standing] = STATUS_EVENTS[Table.INSTRUCTIONS].status(InstructionRow.decode(row))
    return _STATUSES[standing]
