"""Finds the blocks and rows in the trail of a party or a security, without reading the trades of others.

    part of the trail                    found by
    instructions, legs and affirmations  the subject's status events and ``MENTIONED`` postings, since the index began
    holdings                             their keys
    the rows of all other tables         a search of their stored pages for the subject's identifiers
    transactions                         the blocks of all these, of its events, of its ``NAMED`` postings, and
                                         the ``OPAQUE`` ones

The result is a superset, from which ``evidence.py`` selects as it does from all changes of a block.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table, holding_key
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.settlement.rows import InstructionRow, affirmation_key
from p2pledger.market.features.settlement.views.successors import made_from
from p2pledger.market.history.marks import BOOKKEEPING, OF_INSTRUCTIONS
from p2pledger.market.history.packed import NAMED, STATUS_EVENT
from p2pledger.market.history.subjects import ISIN_BYTES, OPAQUE
from p2pledger.market.index.mentions import mentioning
from p2pledger.market.index.reader import IndexReader
from p2pledger.oversight.reports.selection import accounts_around, select_accounts, select_security, venue_accounts
from p2pledger.oversight.reports.trail.evidence import Place
from p2pledger.oversight.reports.trail.subject import RECORDS, Subject

_MAX_EVENTS: Final = 200_000
"""A subject with more events is not selected. Its keys would take much memory, and save little."""
_SEARCHED: Final = [table for table in Table if table not in {*BOOKKEEPING, *OF_INSTRUCTIONS, Table.HOLDINGS}]


@dataclass(frozen=True, slots=True)
class Activity:
    """A subject's events above the height ``start``: their blocks, and the last one of each instruction among them.

    ``venues`` are the accounts that a party may have authorised as a venue.
    """

    start: int
    heights: set[int]
    instructions: dict[bytes, int]
    venues: set[bytes]


def activity_of(index: IndexReader, subject: Subject, after: int, last: int) -> Activity | None:
    """Return the activity of a party or a security; None if its trail above ``after`` has to read all changes.

    A venue has none, since other parties' instructions name it without an event for it.
    """
    start = max(index.base, index.subjects_from - 1)
    if subject.kind in RECORDS or after < start:
        return None
    selection, venues = select_security(index, subject.marks[0]), set[bytes]()
    if subject.kind == "party":
        accounts, all_venues = accounts_around(Books(index.at(last)), subject.marks[0]), venue_accounts(index, last)
        if accounts is None or all_venues is None or accounts & all_venues:
            return None
        selection, venues = select_accounts(index, accounts), all_venues
    if selection is None:
        return None
    activity, events = Activity(start, set(), {}, venues), 0
    for block in index.posted(selection.keys, start + 1, last):
        if (events := events + block.size) > _MAX_EVENTS:
            return None
        activity.heights.add(block.height)
        for entry in block.read(slice(None)):
            if entry[1] == STATUS_EVENT and entry[2] == InstructionRow.table:
                activity.instructions[entry[3]] = block.height
    for count, (height, key) in enumerate(mentioning(index, subject.marks, start + 1, last), events + 1):
        if count > _MAX_EVENTS:
            return None
        activity.instructions[key] = max(height, activity.instructions.get(key, 0))
    return activity


def selected_changes(
    index: IndexReader, subject: Subject, activity: Activity, after: int, last: int
) -> Iterator[tuple[int, list[Place]]]:
    """Yield (height, changed rows) for each block above ``after`` that may belong to the subject's trail."""
    is_party = subject.kind == "party"
    keys = [NAMED + (mark if is_party else mark[:ISIN_BYTES]) for mark in subject.marks]
    named = index.posted([*keys, OPAQUE], after + 1, last)
    blocks = defaultdict[int, list[Place]](list)
    blocks.update((height, []) for height in (*activity.heights, *(each.height for each in named)) if height > after)
    for table, prefixes in _prefixes(index, subject, activity, after, last):
        for height, key in index.changes_of(table, prefixes, after + 1, last):
            blocks[height].append((table, key))
    for height, key, _ in () if is_party else index.rows_between(Table.HOLDINGS, after + 1, last, subject.marks[0]):
        blocks[height].append((Table.HOLDINGS, key))
    return iter(sorted(blocks.items()))


def _prefixes(
    index: IndexReader, subject: Subject, activity: Activity, after: int, last: int
) -> Iterator[tuple[Table, set[bytes]]]:
    """Yield the keys of the rows that may concern the subject, or for instructions their first 32 bytes."""
    instructions = _instructions(index, subject, activity)
    yield from ((table, instructions) for table in OF_INSTRUCTIONS)
    if subject.kind == "party":
        assets = [asset for page in index.pages(Asset.table, last) for asset, _ in page]
        yield Table.HOLDINGS, {holding_key(asset, account) for asset in assets for account in subject.marks}
        yield Table.AFFIRMATIONS, {affirmation_key(each, own) for each in activity.venues for own in subject.marks}
    for table in _SEARCHED:
        keys = index.keys_naming(table, after, last, subject.marks)
        if table is Table.ORDER_BOOKS and (books := [key[1:33] for key in keys if key[0] == BookRow.kind]):
            keys |= index.keys_naming(table, after, last, books)  # An order names only its book.
        yield table, keys


def _instructions(index: IndexReader, subject: Subject, activity: Activity) -> set[bytes]:
    """Return the subject's instructions and their relatives, whose rows may repeat its accounts or charges."""
    start = activity.start
    earlier = {
        key[:32]: start for table in OF_INSTRUCTIONS for key in index.keys_naming(table, start, start, subject.marks)
    }
    found = set[bytes]()
    for key, height in (*earlier.items(), *activity.instructions.items()):
        books = Books(index.at(height))
        found.add(key)
        if (row := books.row(InstructionRow, key)) is not None:
            found.update(row.followers, made_from(books, key, row))
    return found
