"""Finds the blocks and instructions that the trades of one party or security need, by the index's postings.

A trade has a status event under each of its accounts and securities. It may stay open, and end, in its allocations and
novated sides, which need not name them. So the selection also has all that was made from such a trade, and it begins
with the first block whatever the period is. It has more than the filters keep, and so never changes a row.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.views.successors import made_from
from p2pledger.oversight.data.source import Source
from p2pledger.oversight.reports.instructions import Change, Instructions
from p2pledger.oversight.reports.selection import MAX_ACCOUNTS, Selection, select_accounts, select_security
from p2pledger.oversight.reports.trades import trading_positions

_COST: Final = 5
"""A selected event costs about as much as this many finished trades of a scan."""
OPEN_TRADE_COST: Final = 3
"""Open trades are scattered over their tables, so each costs about as much as this many finished ones."""
_MAX_EVENTS: Final = 200_000
"""The limit on the selected events, and thus on the memory of a selection."""


class Selected(NamedTuple):
    """By height, the ends of instructions and the ``trading_positions``; and the identifiers of all instructions."""

    ends: defaultdict[int, set[Change]]
    transactions: dict[int, set[int] | None]
    instructions: set[bytes]


def select(source: Source, instructions: Instructions, scanned: Iterator[object], cost: int = 1) -> Selected | None:
    """Return what the source's filters select. Return None if the index cannot tell, or if a scan is faster.

    ``scanned`` has an item for each trade that a scan would read, and ``cost`` is that of one such trade.
    """
    selection, scanned = _postings_of(source), (each for each in scanned for _ in range(cost))
    if selection is None or source.index.base or selection.first > 1 or not _is_cheaper(source, selection, scanned):
        return None
    found, made = Selected(defaultdict(set), {}, set()), set[bytes]()

    def add(height: int, changes: list[Change]) -> None:
        found.instructions.update(each.key for each in changes)
        found.ends[height].update(ends := [each for each in changes if each.is_end])
        for whole in (instructions.at(each.key, height) for each in ends):
            made.update(made_from(whole.books, whole.key, whole.row))

    for height, changes, movements in instructions.selected_blocks(0, selection):
        found.transactions[height] = trading_positions(movements)
        add(height, changes)
    while pieces := set(made):
        made.clear()
        found.instructions.update(pieces)
        changed = source.index.changes_of(InstructionRow.table, pieces, 1, source.selection.last)
        for height in sorted({height for height, _ in changed}):
            add(height, [each for each in instructions.changes_at(height) if each.key in pieces])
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
