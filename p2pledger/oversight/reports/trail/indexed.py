"""The evidence of a trail from the index, without executing blocks.

The marks of an instruction or contract name its blocks (``market/history/marks.py``), so the cost is proportional to
its steps. The blocks of a party or an instrument are found by ``selected.py``, or else all changes of the period are
read in order.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import partial
from heapq import merge
from itertools import groupby
from operator import itemgetter

from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.history import marks
from p2pledger.market.history.statuses import STATUS_EVENTS
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.retired import retired_at
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.oversight.reports.trail.evidence import Candidates, Place, select_evidence
from p2pledger.oversight.reports.trail.selected import Activity, selected_changes
from p2pledger.oversight.reports.trail.steps import Evidence
from p2pledger.oversight.reports.trail.subject import RECORDS, Subject
from p2pledger.primitives.responses.history import ENTRY_KINDS, MovementEntry


def is_indexed(past: Past, subject: Subject, after: int) -> bool:
    """Return whether to read this trail from the index.

    For the whole life of a party or an instrument that has no selection, re-execution is faster.
    """
    after = max(after, subject.entry_height - 1) if subject.kind == "contract" else after
    return past.index.marked_from <= max(after, past.index.base) + 1 and (subject.kind in RECORDS or after > 0)


def indexed_evidence(
    past: Past, read: Reading, subject: Subject, after: int, selected: Activity | None = None
) -> Iterator[Evidence]:
    """Yield a subject's evidence from the index, for the blocks above ``after`` up to the height of ``read``.

    Raises Pruned if the index lacks one of them.
    """
    index, last = past.index, read.block.height
    past.require_state(max(after, subject.entry_height - 1))
    after = max(after, subject.entry_height - 1) if subject.kind == "contract" else after
    if selected is None:
        blocks = (_of_record if subject.kind in RECORDS else _of_period)(index, subject, after, last)
    else:
        blocks = ((height, places, set()) for height, places in selected_changes(index, subject, selected, after, last))
    for height, places, numbers in blocks:
        block, batches = block_at(past, height)
        ids, codes, _ = index.receipts(height)
        causes = partial(_causes, index, subject, height, numbers)
        states = index.at(height - 1), index.at(height)
        candidates = Candidates(block.header, batches, *states, places, causes, partial(receipt_at, ids, codes))
        if evidence := select_evidence(candidates, subject, read):
            yield evidence


def receipt_at(ids: bytes, codes: bytes, index: int) -> Receipt:
    """Return the receipt of a block's transaction, from the columns that the index keeps."""
    code, operation = (int.from_bytes(codes[at : at + 2], "big") for at in (4 * index, 4 * index + 2))
    return Receipt(ids[32 * index : 32 * index + 32], code, operation)


def marked_heights(index: IndexReader, subject: Subject, after: int, last: int) -> dict[int, set[int]]:
    """Return the heights at which the index lists an instruction or a contract, in ascending order.

    Each maps to its entries' numbers, which say which transactions or tables mention the subject.
    """
    found: defaultdict[int, set[int]] = defaultdict(set)
    for mark in subject.marks:
        for _, height, number in index.marks(mark[:8]):
            if after < height <= last:
                found[height].add(number)
    return dict(sorted(found.items()))


def _of_record(
    index: IndexReader, subject: Subject, after: int, last: int
) -> Iterator[tuple[int, Collection[Place], set[int]]]:
    """Yield (height, changed rows, index entry numbers) for each block that mentions an instruction or a contract."""
    for height, numbers in marked_heights(index, subject, after, last).items():
        places = {(Table.HOLDINGS, key) for key in subject.holdings}
        for mark in subject.marks:
            places.update((Table.ENCUMBRANCES, key + mark) for key in subject.holdings)
            for table in marks.OF_INSTRUCTIONS:
                places.update((table, key) for _, key, _ in index.rows_between(table, height, height, mark))
        tables = {Table(number - marks.IN_TABLE) for number in numbers - {marks.OWN_ROWS} if number >= marks.IN_TABLE}
        for table in tables | ({Table.ENCUMBRANCES} if subject.kind == "contract" else set()):
            places.update((table, key) for _, key, _ in index.rows_between(table, height, height))
        yield height, [at for at in places if index.row(*at, height) != index.row(*at, height - 1)], numbers


def _of_period(
    index: IndexReader, subject: Subject, after: int, last: int
) -> Iterator[tuple[int, Collection[Place], set[int]]]:
    """Yield (height, changed rows, empty set) for every block of the period.

    Blocks without changed rows are included, because a refused transaction changes no row but belongs in the trail.
    """

    def changes(table: Table) -> Iterator[tuple[int, Place | None]]:
        return ((height, (table, key)) for height, key, _ in index.rows_between(table, after + 1, last))

    streams = [changes(table) for table in Table if table not in marks.BOOKKEEPING]
    heights = ((height, None) for height in range(after + 1, last + 1))
    for height, found in groupby(merge(heights, *streams, key=itemgetter(0)), itemgetter(0)):
        yield height, [place for _, place in found if place], set()


def _causes(
    index: IndexReader, subject: Subject, height: int, marked: set[int], changed: Collection[Place]
) -> set[int | None]:
    """Return the transactions that touched the subject, by their position; None stands for scheduled tasks."""
    numbers = set(marked)
    if subject.kind not in RECORDS:
        for table, key in changed:
            if table in STATUS_EVENTS:
                mark = key[:8] if table is Table.INSTRUCTIONS else marks.rewritten_mark(table, key)
                numbers.update(number for _, at, number in index.marks(mark) if at == height)
        accounts = (bytes(32), *subject.marks) if subject.kind == "party" else None
        for _, _, entries in index.entries_between(height, height, accounts):
            for number, kind, *fields in entries:
                if ENTRY_KINDS[kind] is MovementEntry:
                    if subject.is_in(*(field for field in fields if isinstance(field, bytes))):
                        numbers.add(number)
                elif fields[0] != Table.INSTRUCTIONS and tuple(fields[:2]) in changed:
                    numbers.add(number)
    if not set(changed).isdisjoint(retired_at(index, height)):
        numbers.add(0)
    return {number - 1 if number else None for number in numbers if number < marks.IN_TABLE}
