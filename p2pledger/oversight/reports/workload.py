"""Tells in a few milliseconds whether a report on the whole market would take long.

Each function yields one item for each record that its report would read, from keys alone. The caller stops counting at
its limit. The counts are estimates, and never change what a report says.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice, repeat
from typing import Final

from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.index.past import Past
from p2pledger.market.index.unsettled import ended_fails, failed_trades
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.indexes import listed_parts, stored_entries
from p2pledger.oversight.reports.selection import select_accounts, venue_senders

MAX_RECORDS: Final = 1_000
"""A report on this many trades takes about a quarter of a second."""


def is_large(past: Past, read: Reading, records: Iterable[object], after: int) -> bool:
    """Return whether there are more than ``MAX_RECORDS`` records.

    They may be other parties' business. So for a reader with limited rights, the ledger's blocks and transactions above
    the height ``after`` count instead, whose number is no secret.
    """
    counted = records if read.scope.reads_all else transactions(past, after, read.block.height)
    return sum(1 for _ in islice(counted, MAX_RECORDS + 1)) > MAX_RECORDS


def open_trades(read: Reading) -> Iterator[object]:
    if read.has_indexes:  # A trade has an entry for each side.
        yield from islice(stored_entries(read.version, OPEN_INSTRUCTIONS), 0, None, 2)
    else:
        yield from read.task_keys()


def failed_instructions(past: Past, read: Reading, after: int | None) -> Iterator[object]:
    index, height = past.index, read.block.height
    failed = failed_trades(index, height)
    yield from read.task_keys() if failed is None else failed
    if after is not None:
        ended = ended_fails(index, after := max(after, index.base), height)
        yield from index.status_events(after + 1, height) if ended is None else ended


def venue_instructions(past: Past, read: Reading, after: int) -> Iterator[object]:
    index, height = past.index, read.block.height
    accounts, first = venue_senders(index, height), max(after, index.base) + 1
    if accounts is not None and read.has_indexes:
        yield from listed_parts(read.version, OPEN_INSTRUCTIONS, accounts, b"")
    else:
        yield from read.task_keys()
    if accounts is None or first < index.postings_from:
        yield from index.status_events(first, height)
    else:
        blocks = index.posted(select_accounts(index, accounts).keys, first, height)
        yield from chain.from_iterable(repeat(None, block.size) for block in blocks)


def transactions(past: Past, after: int, last: int) -> Iterator[object]:
    """A block counts as one too, so that empty ones do not make the count itself slow."""
    for height in range(last, max(after, past.index.base), -1):
        yield from range(1 + len(past.index.receipts(height)[0]) // 32)
