"""Finds the earlier entries of instructions that their reference and terms name (``primitives/market/repeats.py``)."""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.repeats import repeated_ids
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.features.settlement.indexes import REFERENCES, reference_subject
from p2pledger.market.features.settlement.rows import InstructionRow, Situation, principal_of
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.reading.access import NoView, Reading, operations_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.repeats import MAX_ENTRIES, entry_salt, is_named_by_terms
from p2pledger.primitives.responses.matching import InstructionEntries, InstructionEntry

_MAX_COMPARED: Final = 256
"""The limit on the instructions with one reference that are searched for a repeat under another salt."""


def instruction_entries(read: Reading, fields: Fields) -> InstructionEntries:
    """Whether these instructions were entered before, and the number of the entry that each would be."""
    entries = []
    for operation in operations_of(fields):
        if not is_named_by_terms(operation):
            raise NoView("bad_field", "only an instruction with a common reference and no own reference has entries")
        read.scope.require("the trades of", [operation.by])
        entries.append(_find_entry(read, operation))
    return InstructionEntries(tuple(entries))


def _find_entry(read: Reading, instruction: Instruct) -> InstructionEntry:
    books, last = read.books, InstructionEntry(0, "new", b"")
    for number in range(MAX_ENTRIES):
        entry = replace(instruction, salt=entry_salt(instruction, number))
        *_, identifier = entry.id, *repeated_ids(books, read.block, entry)
        row = books.row(InstructionRow, identifier)
        if row is not None and not _has_ended_without_effect(books, identifier, row):
            return InstructionEntry(number, "entered", identifier)
        if row is not None:
            last = InstructionEntry(number + 1, "new", b"")
        elif is_retired(books, identifier):  # If a later entry exists, this one was cancelled.
            last = InstructionEntry(number, "retired", identifier)
        else:
            break
    else:
        return InstructionEntry(MAX_ENTRIES - 1, "entered", identifier)
    other = _find_under_other_salt(read, instruction)
    return InstructionEntry(last.number, "entered_otherwise", other) if other else last


def _find_under_other_salt(read: Reading, instruction: Instruct) -> bytes:
    """Return the sender's instruction with this reference and digest, as from another interface or a correction."""
    for key, row in islice(read.indexed(REFERENCES, {reference_subject(instruction.reference)}), _MAX_COMPARED):
        if (row.by, row.reference, row.leg_count) != (instruction.by, instruction.reference, instruction.leg_count):
            continue
        digests = row.legs_digest + row.stated_digest + row.former_digests
        if instruction.digest in digests and not _has_ended_without_effect(read.books, key, row):
            return key
    return b""


def _has_ended_without_effect(books: Books, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether an instruction was cancelled or rejected, and neither a part nor a successor of it settles."""
    principal, trade = principal_of(books, identifier)
    if trade.is_open or row.is_replaced or row.situation in (Situation.SUPERSEDED, Situation.BOOKED_BY_FIRMS):
        return False
    return not is_live(books, principal, trade)
