"""Finds the blocks and instructions that the trades of one party or security need, by the index's postings.

A trade has a status event under each of its accounts and securities. It may stay open, and end, in its allocations and
novated sides, which need not name them. So the selection also has all that was made from such a trade, and it begins
with the first block whatever the period is. It has more than the filters keep, and so never changes a row.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.oversight.data.source import Source
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.selection import MAX_ACCOUNTS, Selection, select_accounts, select_security
from p2pledger.oversight.reports.successors import made_from

_COST: Final = 2
"""A selected event costs about as much as this many trades of a scan."""
_MAX_EVENTS: Final = 200_000
"""The limit on the selected events, and thus on the memory of a selection."""


class Selected(NamedTuple):
    heights: set[int]
    instructions: set[bytes]


def select(source: Source, instructions: Instructions, scanned: Iterator[object]) -> Selected | None:
    """Return what the source's filters select. Return None if the index cannot tell, or if a scan is faster.

    ``scanned`` has an item for each trade that a scan would read.
    """
    selection = _postings_of(source)
    if selection is None or source.index.base or selection.first > 1 or not _is_cheaper(source, selection, scanned):
        return None
    found, made = Selected(set(), set()), set[bytes]()

    def made_at(key: bytes, height: int) -> list[bytes]:
        whole = instructions.latest(key, height, height)
        return [] if whole is None or whole.row.is_open else made_from(whole.books, key, whole.row)

    for height, changes, _ in instructions.selected_blocks(0, selection):
        found.heights.add(height)
        found.instructions.update(each.key for each in changes)
        made.update(piece for each in changes if each.is_end for piece in made_at(each.key, height))
    while made:
        found.instructions.update(made)
        changed = sorted(source.index.changes_of(InstructionRow.table, made, 1, source.selection.last))
        found.heights.update(height for height, _ in changed)
        made = {piece for height, key in changed for piece in made_at(key, height)}
    return found


def _postings_of(source: Source) -> Selection | None:
    """A reader who may not read the party gets none of its postings, whose cost would reveal how much it trades."""
    party, scope = source.selection.party, source.scope
    if party and len(source.accounts) <= MAX_ACCOUNTS and (scope is None or scope.may_read(party)):
        return select_accounts(source.index, source.accounts)
    return select_security(source.index, source.selection.asset)


def _is_cheaper(source: Source, selection: Selection, scanned: Iterator[object]) -> bool:
    events = 0
    for block in source.index.posted(selection.keys, 1, source.selection.last):
        events += block.size
        if events > _MAX_EVENTS or sum(1 for _ in islice(scanned, _COST * block.size)) < _COST * block.size:
            return False
    return True
