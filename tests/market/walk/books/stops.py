"""Independent books of market-wide stops: when one is in force, and that no units change hands then."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.corporate_actions import RecordDay
from p2pledger.market.conditions.parties import SubAccountByOmnibus
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.holdings.due import DueItem, Postponed
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import current_stop
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order, StopMarket
from p2pledger.primitives.market.parties import Allocate
from tests.market.market_world import HOUR_MS
from tests.market.walk.books.records import Block


def postponed(books: Books) -> list[DueItem]:
    return [DueItem.of(key[1 : 1 + Table.DUE.key_width]) for key, _ in books.rows(Postponed)]


class Stops:
    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._order, self._until_ms = b"", 0
        self._began_ms, self._resumed_ms = 0, 0

    def may_move(self, deadline_ms: int) -> bool:
        """Return whether a deadline falls in the latest stops, or in the hour after business has resumed."""
        return 0 < self._began_ms < deadline_ms and not 0 < self._resumed_ms <= deadline_ms - HOUR_MS

    def covers(self, time_ms: int) -> bool:
        """Return whether the next block begins in a stop, if it has this time."""
        return time_ms <= self._until_ms

    def block(self, block: Block) -> Iterator[str]:
        if self.covers(block.time_ms):
            self._counts["stops: blocks in a stop"] += 1
            is_converting = block.rules_version >= 6 and bool(converting_assets(block.before))
            for each in block.movements[block.task_movements * is_converting :]:  # A conversion completes.
                is_excepted = each.cause is Cause.ORDER or _is_pay_out(block, each) or _is_segregation(block, each)
                if each.source != each.target and not is_excepted:
                    yield f"units changed hands in a stop: {each}"
        elif current_stop(block.before):
            self._counts["stops: resumptions"] += 1
            self._resumed_ms = block.time_ms
            if (stop := current_stop(block.after)) and stop.order == self._order:
                yield "business did not resume after a stop"
        for operation in block.operations:
            if isinstance(operation, StopMarket):
                if not self.may_move(block.time_ms + 1):
                    self._began_ms = block.time_ms
                self._resumed_ms = 0
                self._order, self._until_ms = operation.id, operation.expires_ms
            elif isinstance(operation, Order) and operation.lifts and operation.lifts == self._order:
                self._until_ms = block.time_ms


def _is_segregation(block: Block, movement: Movement) -> bool:
    """Return whether a regulatory order moves a customer's share into her sub-account, so that its owner stays."""
    if movement.operation != Allocate.code or not any(isinstance(each, Order) for each in block.operations):
        return False
    sub_accounts = block.after.rows(SubAccountByOmnibus, SubAccountByOmnibus.prefix(movement.source))
    return any(row.account == movement.target for _, row in sub_accounts)


def _is_pay_out(block: Block, movement: Movement) -> bool:
    """Return whether a record date completes the pay-out of a netting cycle."""
    ends_record_date = any(now is None for _, _, now in block.changed(RecordDay))
    is_paid_in = movement.source_spot.bucket is Bucket.PAID_IN and movement.cause is Cause.SETTLEMENT
    return ends_record_date and is_paid_in and movement in block.movements[: block.task_movements]
