"""Finds retired records in the index, by their marks (``market/history/marks.py``).

A view of a retired record is the same view on the last state that had the whole record.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import groupby
from operator import itemgetter
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.exchange.rows import OpenOrder
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.history import marks
from p2pledger.market.index.executions import ended_orders
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.responses.history import UNKNOWN_RECORD_CODES, UNKNOWN_TRADING_ORDER

_MAX_MISSING: Final = 8
"""The number of a view's most recent failed row look-ups that are searched for among the retired rows."""
_SHORT_NAME_BYTES: Final = 16
"""The minimum length, in bytes, at which a record's name is searched for inside other rows' keys.

A shorter name is a number, which other keys may contain by chance.
"""


class _Watched:
    """A wrapper around a state that remembers the latest keys for which a read found no row."""

    def __init__(self, state: Readable) -> None:
        self._state, self.scan = state, state.scan
        self.missing: list[marks.Place] = []

    def get(self, table: int, key: bytes) -> bytes | None:
        row = self._state.get(table, key)
        if row is None:
            self.missing = [(table, key), *self.missing[: _MAX_MISSING - 1]]
        return row


def last_height_of_view(index: IndexReader, height: int, respond: Callable[[Readable], object]) -> int | None:
    """Return the last height at which a retired record existed, for a view that fails to find it at ``height``.

    Return None if the view succeeds, or if no such record was retired.
    """
    state = _Watched(index.at(height))
    try:
        respond(state)
    except NoView as refusal:
        if refusal.code == UNKNOWN_TRADING_ORDER:
            orders = (key[1:33] for table, key in state.missing if (table, key[0]) == (OpenOrder.table, OpenOrder.kind))
            return next((at for order in orders for _, at, _ in ended_orders(index, order, height)), None)
        if refusal.code in UNKNOWN_RECORD_CODES:
            return next((heights[0] - 1 for at in state.missing if (heights := retirement_of(index, at, height))), None)
    return None


def retirement_of(index: IndexReader, place: marks.Place, height: int) -> range:
    """Return the heights of the blocks that retired a row and its dependants, up to ``height``; empty if none did."""
    name = marks.name_of(place[1])
    for _, last, _ in reversed(index.marks(marks.record_mark(name))):
        if last <= height and index.row(*place, last) is None and index.row(*place, last - 1) is not None:
            first = last
            while first - 1 > index.base and any(belongs(key, name) for _, key in retired_at(index, first - 1)):
                first -= 1  # A large record leaves in parts.
            return range(first, last + 1)
    return range(0)


def trade_day_at(index: IndexReader, key: bytes, height: int) -> int | None:
    """Return the trade date of the instruction that has, or last had, an identifier at a height.

    After the duplicate window an identifier can be used again, but only with a later trade date.
    """
    row = index.row(Table.INSTRUCTIONS, key, height)
    if row is None and (heights := retirement_of(index, (Table.INSTRUCTIONS, key), height)):
        row = index.row(Table.INSTRUCTIONS, key, heights[-1] - 1)
    return None if row is None else InstructionRow.decode(row).trade_day


def retired_at(index: IndexReader, height: int) -> list[marks.Place]:
    """Return (table, key) for each row that a block retired, in the order of the block's Merkle commitment to them."""
    return list(marks.decode_retirement(data)[1]) if (data := index.retirement(height)) else []


def belongs(key: bytes, name: bytes) -> bool:
    """Return whether a key belongs to the record with this name, or to a row that depends on that record."""
    return name in key if len(name) >= _SHORT_NAME_BYTES else marks.name_of(key) == name


def record_named(index: IndexReader, identifier: bytes, height: int) -> tuple[marks.Place, range] | None:
    """Find the most recently retired record of any kind with this identifier, or return None.

    The result is its (table, key), and the range of heights over which it was retired.
    """
    name = identifier.rstrip(b"\0")
    for _, last, _ in reversed(index.marks(marks.record_mark(name))):
        for place in retired_at(index, last) if last <= height else ():
            if marks.name_of(place[1]) == name and marks.is_record(*place):
                return place, retirement_of(index, place, last)
    return None


def repos_beginning(index: IndexReader, start: bytes, height: int) -> set[bytes]:
    """Return the identifiers of the repos retired by a height that begin with ``start``, which has 2 to 31 bytes."""
    found, prefix = index.marks(start[:8]), RepoRow.prefix(start)
    heights = {at for _, at, number in found if at <= height and number == marks.IN_TABLE + Table.REPOS}
    places = (place for at in heights for place in retired_at(index, at))
    return {key[1:33] for table, key in places if table == Table.REPOS and key.startswith(prefix)}


def instructions_named(index: IndexReader, text: str, height: int) -> Iterator[tuple[bytes, int]]:
    """Yield (key, height) of the instructions whose reference is ``text``, or whose identifier starts with it.

    The newest references come first. The height is the last one, up to ``height``, at which the whole instruction was
    in the state. An identifier can be reused after the duplicate window. A search by reference then finds the newest
    instruction with that reference, and a search by digits the newest with that identifier.
    """
    seen: set[bytes] = set()
    for key, trade_day in _candidates(index, text, height):
        if key not in seen:
            seen.add(key)
            at = height
            while True:
                row = index.row(Table.INSTRUCTIONS, key, at)
                if row is not None and trade_day in (None, InstructionRow.decode(row).trade_day):
                    yield key, at
                    break
                if not (heights := retirement_of(index, (Table.INSTRUCTIONS, key), at)):
                    break
                at = heights[0] - 1


def _candidates(index: IndexReader, text: str, height: int) -> Iterator[tuple[bytes, int | None]]:
    """Yield (identifier, trade date) of instructions that match a text. A match by identifier has the date None."""

    def around(prefix: bytes, at: int) -> list[tuple[bytes, bytes]]:
        return index.rows(Table.INSTRUCTIONS, at, prefix) + index.rows(Table.INSTRUCTIONS, at - 1, prefix)

    for _, at, number in reversed(index.marks(marks.reference_mark(text))):
        for key, row in around(number.to_bytes(3, "big"), at) if at <= height else ():
            if (instruction := InstructionRow.decode(row)).name == text:
                yield key, instruction.trade_day
    if re.fullmatch("[0-9a-fA-F]{4,64}", text):
        digits = text.lower()
        found = index.marks(bytes.fromhex(digits[: min(16, len(digits) // 2 * 2)]))
        for mark, places in groupby(found, itemgetter(0)):
            if mark.hex().startswith(digits[:16]):
                # Some marks are those of blocks after the retirement.
                rows = next(filter(None, (around(mark, at) for _, at, _ in places if at <= height)), [])
                yield from ((key, None) for key, _ in rows if key.hex().startswith(digits))


def contracts_named(index: IndexReader, text: str, height: int) -> Iterator[tuple[bytes, int]]:
    """Yield the contracts with this ``contractID``, or whose identifier begins with these digits.

    Each item is (identifier, last height up to ``height`` at which the contract was in the state).
    """
    digits = text.lower() if re.fullmatch("[0-9a-fA-F]{4,64}", text) else ""
    places = [(number.to_bytes(3, "big"), at) for _, at, number in index.marks(marks.reference_mark(text))]
    if digits:
        found = index.marks(bytes.fromhex(digits[: min(16, len(digits) // 2 * 2)]))
        places += {
            mark: at for mark, at, number in found if number == marks.IN_TABLE + Table.CONTRACTS and at <= height
        }.items()
    keys = {
        key
        for start, at in places
        for when in ((at, at - 1) if at <= height else ())
        for key, _ in index.rows(Table.CONTRACTS, when, ContractRow.prefix(start))
    }
    for key in sorted(keys):
        heights = (
            range(0)
            if index.row(Table.CONTRACTS, key, height)
            else retirement_of(index, (Table.CONTRACTS, key), height)
        )
        last = heights[0] - 1 if heights else height
        if (row := index.row(Table.CONTRACTS, key, last)) and is_contract_named(ContractRow.decode(row), text):
            yield key[1:33], last


def is_contract_named(row: ContractRow, text: str) -> bool:
    if len(text) >= 4 and row.terms.id.hex().startswith(text.lower()):
        return True
    return bool(text) and text.encode(errors="replace") in row.terms.terms and row.decoded_terms().contractID == text
