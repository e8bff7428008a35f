"""The postings of instructions whose rows name an account that need not take part in them.

The payee of an added charge has no event of the trade, nor of the allocations and novated sides that take the charge
over: an event would show it the whole trade. Its audit trail has those rows all the same, for a reader who may see
them. So the index lists their identifiers, joined, under ``MENTIONED`` and the account, in each block that changes one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, replace
from typing import Any, Final, NamedTuple

from p2pledger import core
from p2pledger.market.features.settlement.rows import InstructionRow, split_identifiers
from p2pledger.market.history.packed import MENTIONED, POSTINGS, Packed, decode_events
from p2pledger.market.index.reader import IndexReader

POSITIONS: Final = {field.name: at for at, field in enumerate(fields(InstructionRow), 1)}
"""The position of each field among the values of a stored instruction."""
_NAMING: Final = slice(POSITIONS["clients"], POSITIONS["added_charges"] + 1)
"""Rows in the schemas of earlier rules end before these fields."""


class StoredInstruction(NamedTuple):
    identifier: bytes
    row: bytes
    values: Sequence[Any]


def decode_instructions(rows: Sequence[tuple[bytes, bytes]]) -> list[StoredInstruction]:
    """Decode rows of INSTRUCTIONS to plain values, which is several times faster than making their objects."""
    decoded = decode_events([row for _, row in rows])
    return [StoredInstruction(key, row, values) for (key, row), values in zip(rows, decoded, strict=True)]


def with_mentions(packed: Packed, changed: Iterable[StoredInstruction]) -> Packed:
    """Return a block's history with the ``MENTIONED`` postings of the instructions that it has changed."""
    mentions = defaultdict[bytes, list[bytes]](list)
    for identifier, stored, values in changed:
        if any(values[_NAMING]):
            row = InstructionRow.decode(stored)
            sides = (side for charge in row.added_charges for side in (charge.giver, charge.taker))
            for account in {*sides, *split_identifiers(row.clients)}:
                mentions[account].append(identifier)
    if not mentions:
        return packed
    records = [core.pack_record(MENTIONED + each, packed.height, b"".join(mentions[each])) for each in sorted(mentions)]
    return replace(packed, parts={**packed.parts, POSTINGS: b"".join([packed.parts.get(POSTINGS, b""), *records])})


def mentioning(index: IndexReader, accounts: Iterable[bytes], first: int, last: int) -> Iterator[tuple[int, bytes]]:
    """Yield (height, identifier) for each change between two heights to an instruction that mentions an account."""
    for account in accounts:
        for height, joined in index.postings(MENTIONED + account, first, last):
            yield from ((height, identifier) for identifier in split_identifiers(joined))
