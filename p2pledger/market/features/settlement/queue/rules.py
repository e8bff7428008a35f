"""The rule that sets a trade's priority."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.markets import is_netted
from p2pledger.market.features.settlement.queue.listing import MAX_HOLDINGS, enqueue
from p2pledger.market.features.settlement.queue.rows import QueuedTrade, queued_trade
from p2pledger.market.features.settlement.rows import principal_of, require_revocable
from p2pledger.market.features.settlement.trade.record import TradeRecord, record_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import SetPriority
from p2pledger.primitives.reasons import Reason


class SetPriorityRule:
    """Sets a trade's priority in the queues of one account's holdings.

    who may     an account that delivers or pays in the trade
    signed by   account
    needs       a matched and affirmed instruction of at most 16 legs that is not locked; a market that does not net
    changes     the trade's rank in that account's holdings
    refuses     not_permitted, unknown_instruction, retired, instruction_closed, irrevocable, bad_legs,
                not_a_participant, not_matched, bad_netting
    """

    def must_sign(self, books: Books, operation: SetPriority) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: SetPriority, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        trade = _load_small_trade(books, operation.instruction)
        _validate_priority(books, trade, operation.account)

        queued = queued_trade(books, trade.id) or QueuedTrade(trade.row.due_ms)
        if operation.high == (operation.account in queued.urgent_for):
            return
        others = [account for account in queued.urgent_for if account != operation.account]
        urgent_for = sorted([*others, operation.account] if operation.high else others)
        books.put(QueuedTrade, QueuedTrade.key(trade.id), replace(queued, urgent_for=tuple(urgent_for)))
        enqueue(books, block, trade.id, trade.row)


def _load_small_trade(books: Books, instruction: bytes) -> TradeRecord:
    identifier, row = principal_of(books, instruction)
    require_revocable(row)
    if row.leg_count > MAX_HOLDINGS:
        raise Refused(Reason.BAD_LEGS, f"a trade with a priority has at most {MAX_HOLDINGS} legs")
    return record_of(books, identifier, row)


def _validate_priority(books: Books, trade: TradeRecord, account: bytes) -> None:
    row = trade.row
    if all(leg.giver != account for leg in trade.legs):
        raise Refused(Reason.NOT_A_PARTICIPANT, "an account that delivers or pays sets its priority")
    if not row.is_agreed:
        raise Refused(Reason.NOT_MATCHED, f"{row.affirmed} of {row.participants} have affirmed")
    if is_netted(books, row.calendar):
        raise Refused(Reason.BAD_NETTING, "a netted market has no priorities")
