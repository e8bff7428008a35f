"""The stored form of a trade (docs/reference/protocol/trade-record.md).

A *record* is one row of LEGS with all rows of a trade's instructions, its *members*. Records are numbered in order of
entry, so a block's trades share a few pages of the state. In INSTRUCTIONS, a member has only a *pointer*.

    pointer = [0, number]
    record  = [0, bytes(member | ...)]                        in the order of their identifiers
    member  = piece(id) | legs (1) | affirmations (1) | piece(leg) ... | piece(account) piece(affirmation) ... |
              the pieces of the instruction row | 00
    piece   = size (1) | bytes, or 0x80 + size (1) | offset of the first equal bytes (2)

The format knows no field of these rows, except the two by which a follower names its trade.

Rows that stand under their own keys are *loose*. A write *opens* a member: its legs and affirmations become loose, and
its own row waits in AFFIRMATIONS under ``OPEN_TAG``. ``pack_trades`` ends a block, and its result depends only on the
rows before and after the block, not on the order of the writes. ``trade_rows.py`` hides all this from readers.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from p2pledger._reference.codec import decode_value, encode_value
from p2pledger._reference.tree import Tables, differences

INSTRUCTIONS, LEGS, AFFIRMATIONS, SHARED = 30, 31, 32, 63
STORED: Final = 64
"""Added to the number of one of the three tables, it names their stored rows: loose ones, pointers and records."""
LAST_TRADE_NUMBER: Final = 83
"""The kind of the row of SHARED that has the number of the newest record."""
RECORD_TAG: Final = b"p2pledger: record of trade:"
OPEN_TAG: Final = b"p2pledger: an open instruction: "
GENERATION_RECORDS: Final = 4_096
MAX_MEMBERS, MAX_LEGS, MAX_AFFIRMATIONS, MAX_ROW_BYTES = 6, 16, 18, 2_048

_WIDTHS: Final = {INSTRUCTIONS: 32, LEGS: 36, AFFIRMATIONS: 64, SHARED: 81}
_LAST_NUMBER_KEY: Final = bytes((LAST_TRADE_NUMBER,)).ljust(_WIDTHS[SHARED], b"\0")
_MAX_PIECE, _COPY, _MIN_COPIED = 127, 0x80, 4
_PAIR: Final = 21
"""The position of ``pair`` in an instruction row. ``is_principal`` follows it."""
_LONG_VALUE: Final = re.compile(rb"(?<=\xc4\x20)(.{32})", re.DOTALL)
"""Finds the values that repeat within a trade: accounts, identifiers and digests."""


class Member(NamedTuple):
    """The encoded rows of one instruction. ``affirmations`` has each account with its row."""

    row: bytes
    legs: list[bytes]
    affirmations: list[tuple[bytes, bytes]]


def generation_of(number: int) -> bytes:
    """Return a record's *generation*, one byte. After 256 generations, the first is used again."""
    return bytes((number // GENERATION_RECORDS % 256,))


def record_key(number: int) -> bytes:
    """Return a record's key in LEGS.

    The generation spreads the records over the subtrees from which the history index rebuilds proofs.
    """
    return generation_of(number) + RECORD_TAG + number.to_bytes(8)


def is_reserved_key(table: int, key: bytes) -> bool:
    """Return whether a stored key is that of a record or an open member."""
    return key.startswith(RECORD_TAG, 1) if table == LEGS else table == AFFIRMATIONS and key.startswith(OPEN_TAG)


def has_trade_tables(tables: Tables) -> bool:
    """Return whether the tables have the protocol's key widths. Otherwise they are ordinary tables."""
    return all(tables.widths[table] == width for table, width in _WIDTHS.items())


def _only_field(row: bytes | None, schema: int) -> object:
    if row is not None and row.startswith(bytes((0x92, schema))):
        with suppress(ValueError):
            return decode_value(row)[1]
    return None


def pointer_number(stored: bytes | None) -> int:
    """Return the record's number in a stored row of INSTRUCTIONS; 0 if that is no pointer."""
    number = _only_field(stored, 0)
    return number if type(number) is int else 0


def last_number(tables: Tables) -> int:
    """Return the number of the newest record; 0 if there never was one."""
    number = _only_field(tables.get(SHARED, _LAST_NUMBER_KEY), 1)
    return number if type(number) is int else 0


# The format -----------------------------------------------------------------------------------------------------------


class _Reader:
    """Reads the body of a record. Raises ValueError if that is malformed."""

    def __init__(self, body: bytes) -> None:
        self.body, self.position = body, 0

    def read_number(self, size: int, limit: int) -> int:
        number = int.from_bytes(self._slice(self.position, size))
        self.position += size
        if number > limit:
            raise ValueError("a number exceeds its limit")
        return number

    def read_piece(self, size: int = 0) -> bytes:
        head = self.read_number(1, 255)
        if head & _COPY:
            piece = self._slice(self.read_number(2, 65_535), head - _COPY)
        else:
            piece = self._slice(self.position, head)
            self.position += head
        if not piece or size not in (0, len(piece)):
            raise ValueError("a piece has the wrong size")
        return piece

    def read_member(self) -> Member:
        leg_count, affirmation_count = self.read_number(1, MAX_LEGS), self.read_number(1, MAX_AFFIRMATIONS)
        legs = [self.read_piece() for _ in range(leg_count)]
        affirmations = [(self.read_piece(32), self.read_piece()) for _ in range(affirmation_count)]
        row = b""
        while self._slice(self.position, 1) != b"\0":
            row += self.read_piece()
        self.position += 1
        if len(row) > MAX_ROW_BYTES:
            raise ValueError("an instruction row is too long")
        return Member(row, legs, affirmations)

    def _slice(self, start: int, size: int) -> bytes:
        if start + size > len(self.body):
            raise ValueError("the record is cut short")
        return self.body[start : start + size]


def decode_record(row: bytes | None) -> dict[bytes, Member]:
    """Return a record's members by identifier. A missing or malformed record has none."""
    body = _only_field(row, 0)
    if type(body) is not bytes:
        return {}
    reader, members = _Reader(body), dict[bytes, Member]()
    with suppress(ValueError):
        for _ in range(MAX_MEMBERS):
            identifier = reader.read_piece(32)
            members.setdefault(identifier, reader.read_member())
            if reader.position == len(body):
                return members
    return {}


def _write_pieces(body: bytearray, pieces: Iterable[bytes]) -> None:
    for piece in pieces:
        if len(piece) >= _MIN_COPIED and (offset := body.find(piece)) >= 0:
            body += bytes((_COPY + len(piece),)) + offset.to_bytes(2)
        else:
            body += bytes((len(piece),)) + piece


def _cut_row(row: bytes) -> Iterator[bytes]:
    for part in _LONG_VALUE.split(row):
        yield from (part[at : at + _MAX_PIECE] for at in range(0, len(part), _MAX_PIECE))


def encode_record(members: dict[bytes, Member]) -> bytes:
    body = bytearray()
    for identifier, member in sorted(members.items()):
        _write_pieces(body, [identifier])
        body += bytes((len(member.legs), len(member.affirmations)))
        _write_pieces(body, member.legs)
        for account_and_row in member.affirmations:
            _write_pieces(body, account_and_row)
        _write_pieces(body, _cut_row(member.row))
        body.append(0)
    return encode_value((0, bytes(body)))


def load_record(tables: Tables, number: int) -> dict[bytes, Member]:
    return decode_record(tables.get(LEGS, record_key(number))) if number else {}


# Packing --------------------------------------------------------------------------------------------------------------


class _Change(NamedTuple):
    """An instruction that a block has written. ``number`` is that of the record that had it, or 0."""

    is_follower: bool
    identifier: bytes
    number: int
    row: bytes | None
    pair: bytes
    is_open: bool


def _describe_change(identifier: bytes, number: int, row: bytes | None, *, is_open: bool) -> _Change:
    with suppress(ValueError, TypeError):
        pair, is_principal = decode_value(row or b"")[_PAIR : _PAIR + 2]
        if type(pair) is bytes and len(pair) == 32:
            return _Change(is_principal is False, identifier, number, row, pair, is_open)
    return _Change(False, identifier, number, row, b"", is_open)


def _list_changes(tables: Tables, parent: Tables) -> Iterator[_Change]:
    for identifier, old, new in differences(parent.rest(INSTRUCTIONS), tables.rest(INSTRUCTIONS)):
        if (old is None or pointer_number(old)) and not pointer_number(new):
            yield _describe_change(identifier, pointer_number(old), new, is_open=False)
    for key, row in tables.rows(AFFIRMATIONS, OPEN_TAG):
        if number := pointer_number(tables.get(INSTRUCTIONS, key[32:])):
            yield _describe_change(key[32:], number, row, is_open=True)


def _gather(tables: Tables, change: _Change) -> Member | None:
    """Return an instruction with its loose legs and affirmations; None if a record cannot hold it."""
    legs = tables.scan(LEGS, change.identifier, None, MAX_LEGS + 1)
    affirmations = tables.scan(AFFIRMATIONS, change.identifier, None, MAX_AFFIRMATIONS + 1)
    if change.row is None or len(change.row) > MAX_ROW_BYTES:
        return None
    if len(legs) > MAX_LEGS or len(affirmations) > MAX_AFFIRMATIONS:
        return None
    if any(int.from_bytes(key[32:]) != index for index, (key, _) in enumerate(legs)):
        return None
    if not all(0 < len(row) <= _MAX_PIECE for _, row in legs + affirmations):
        return None
    return Member(change.row, [row for _, row in legs], [(key[32:], row) for key, row in affirmations])


def _choose_pairs_record(tables: Tables, change: _Change, stored: Member | None) -> int:
    """Return the number of the pair's record if the instruction joins that, or else 0.

    A principal that has a record stays there. So does an unchanged row, since only one of two paths may have opened it.
    """
    if not change.pair or (stored is not None and (not change.is_follower or stored.row == change.row)):
        return 0
    number = pointer_number(tables.get(INSTRUCTIONS, change.pair))
    return number if number != change.number and 0 < len(load_record(tables, number)) < MAX_MEMBERS else 0


def _write_record(tables: Tables, number: int, members: dict[bytes, Member]) -> None:
    if members:
        tables.put(LEGS, record_key(number), encode_record(members))
    else:
        tables.delete(LEGS, record_key(number))


def _pack_instruction(tables: Tables, change: _Change) -> None:
    identifier, others = change.identifier, load_record(tables, change.number)
    stored, member = others.pop(identifier, None), _gather(tables, change)
    number = 0 if member is None else _choose_pairs_record(tables, change, stored)
    if stored is not None:
        _write_record(tables, change.number, others)
        number = number or change.number
    if member is not None:
        if not number:
            number = last_number(tables) + 1
            tables.put(SHARED, _LAST_NUMBER_KEY, encode_value((1, number)))
        _write_record(tables, number, {**load_record(tables, number), identifier: member})
        tables.put(INSTRUCTIONS, identifier, encode_value((0, number)))
        tables.delete_prefix(LEGS, identifier)
        tables.delete_prefix(AFFIRMATIONS, identifier)
    elif change.row is not None:
        tables.put(INSTRUCTIONS, identifier, change.row)
    if change.is_open:
        tables.delete(AFFIRMATIONS, OPEN_TAG + identifier)


def pack_trades(tables: Tables, parent: Tables) -> None:
    """Write the open members, and the instructions that ``parent`` lacks, into records.

    Principals come first, so that their followers can join them. Rows that were loose in ``parent`` stay loose.
    """
    if has_trade_tables(tables) and has_trade_tables(parent):
        for change in sorted(_list_changes(tables, parent)):
            _pack_instruction(tables, change)
