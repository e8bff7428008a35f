"""Places the instructions that are waiting when rules version 8 begins, so that they match by firm."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.agreement import (
    stop_waiting,
)
from p2pledger.market.features.settlement.matching import Statement
from p2pledger.market.features.settlement.placing import place_instruction
from p2pledger.market.features.settlement.rows import (
    require_instruction,
)
from p2pledger.market.features.settlement.trade_keys import (
    MatchingUpgrade,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS


def begin_matching_upgrade(books: Books, place: BlockContext) -> bool:
    """Begin the pass over MATCHING if the state has instructions of an earlier rules version. Return whether it did."""
    if not place.has(Gate.FIRMS_MATCH) or books.is_empty(Table.INSTRUCTIONS):
        return False
    if books.row(MatchingUpgrade, MatchingUpgrade.key()) is not None:
        return False
    day = place.time_ms // DAY_MS + 2  # A market's date can be ahead of UTC.
    books.put(MatchingUpgrade, MatchingUpgrade.key(), MatchingUpgrade(day, place.height))
    _schedule_next(books, b"")
    return True


def _schedule_next(books: Books, after: bytes) -> None:
    if any(books.rows(Statement, after=after or None)):
        schedule(books, 0, DueKind.PLACE_WAITING, bytes(32))


def place_waiting(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: places the next instruction that waited at the upgrade. The cost is the number of its legs."""
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key())
    if upgrade is None or (found := next(books.rows(Statement, after=upgrade.after or None), None)) is None:
        return 1
    index_key, identifier = found[0], found[0][32:]
    row = require_instruction(books, identifier)
    if row.entry.height < upgrade.height:
        mark = books.savepoint()
        try:
            stop_waiting(books, identifier, row)
            place_instruction(books, place, identifier, row)
        except Refused:  # It waits as before, and a correction shows its sender the reason.
            books.roll_back_to(mark)
    books.put(MatchingUpgrade, MatchingUpgrade.key(), replace(upgrade, after=index_key))
    _schedule_next(books, index_key)
    return row.leg_count
