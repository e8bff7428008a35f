"""Keeps a proposal from undoing a *rival*: one that was enacted while it was pending, and set the same thing otherwise.

Most records are protected by the guard of an amendment. A *setting* has no such guard, because its value also changes
without a vote, as the block size does under elastic capacity. Instead the ledger notes which proposal set it last.

A later proposal whose own height lies after its rival's enactment was meant to follow it, as in a series of fees.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.governance.rows import NumberRow, SettingRow
from p2pledger.primitives.market.changes import Change, setting_of
from p2pledger.primitives.responses.governance import ProposalLine


def describe_rival(books: Books, line: ProposalLine, changes: Sequence[Change]) -> str:
    """Return why a pending proposal with these changes would undo another, or ""."""
    for change in changes:
        row = books.row(SettingRow, SettingRow.key(name.encode())) if (name := setting_of(change)) else None
        if row is None or row.newest_number < line.number or row.change == change.encode():
            continue
        is_sequel = line.number > row.number and line.earliest_height > row.height
        if not is_sequel:
            return f"proposal {row.number} has changed {name} meanwhile"
    return ""


def record_settings(books: Books, number: int, height: int, changes: Sequence[Change]) -> None:
    """Note the settings that the proposal with this number has just changed."""
    newest = books.row(NumberRow, NumberRow.key())
    assert newest is not None, "an enacted proposal has a number"
    for change in changes:
        if name := setting_of(change):
            row = SettingRow(number, height, newest.number, change.encode())
            books.put(SettingRow, SettingRow.key(name.encode()), row)
