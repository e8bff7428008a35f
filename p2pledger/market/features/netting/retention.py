"""A netting cycle is finished when it has closed.

Its own row is deleted before its nets and entries, so that no view shows a half-deleted cycle.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.needed import EVERY_SUBJECT, Need
from p2pledger.market.feature import LONG_AGO_MS, Retention
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Net, Phase
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.settlement.rows import NEVER
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.text.dates import DAY_MS

_BATCH: Final = 128


@dataclass(frozen=True, slots=True)
class CycleRemains(PartRow):
    """Marks a retired cycle that still has nets or entries in the state."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 74


def _finished_ms(books: Books, key: bytes, row: CycleRow) -> int | None:
    return row.closing.time_ms if row.phase is Phase.CLOSED else None


def _retire(books: Books, block: BlockContext, key: bytes, row: CycleRow | CycleRemains) -> int:
    """Delete the cycle's row, and a batch of its nets and entries."""
    cycle = key[1:21]
    keys = [each for each, _ in islice(books.rows(Net, Net.prefix(cycle)), _BATCH)]
    keys += [each for each, _ in islice(books.rows(Entry, Entry.prefix(cycle)), _BATCH - len(keys))]
    for each in (CycleRow.key(cycle), *keys):
        books.write(Table.NETTING, each, None)
    books.put(CycleRemains, CycleRemains.key(cycle), CycleRemains() if len(keys) == _BATCH else None)
    return 1 + len(keys)


def needs_of_default(books: Books, block: BlockContext, key: bytes, row: DefaultRow) -> Iterator[Need]:
    """Keep all prices from the day of a default: its close-out uses whichever publishers the market has by then."""
    if row.ended == NEVER:
        yield Need(EVERY_SUBJECT, row.declared.time_ms // DAY_MS - 1)


RETENTIONS: Final = (
    Retention(CycleRow, _finished_ms, _retire),
    Retention(CycleRemains, lambda books, key, row: LONG_AGO_MS, _retire),
)
