"""The entries of trades across ledgers in tasks, statements, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.conditions.cross_ledger import CrossTradeRow, TradeStatus, require_link, trade_key
from p2pledger.market.feature import CashFlow, Receivable, direction
from p2pledger.market.features.cross_ledger.views import all_open_trades, open_trades, waits_for
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open trades of these accounts. After the deadline, somebody must relay a vote or a refusal."""
    for row in open_trades(read.books, accounts):
        is_overdue = row.status is TradeStatus.EARMARKED and read.block.time_ms > row.deadline_ms
        sentence = f"trade {row.id.hex()[:8]} across ledgers is {row.status.name.lower()}, and waits for "
        sentence += waits_for(read, row)
        for account in sorted(accounts & row.accounts):
            yield TaskLine("relay_votes" if is_overdue else "wait", row.id, account, row.deadline_ms, sentence)


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    row = block.row(CrossTradeRow, trade_key(movement.spot.reference))
    assert row is not None, "units move under a trade that does not exist"
    detail = f"with {', '.join(require_link(block.after, ledger).name for ledger in row.others)}"
    detail = f"forced, {detail}" if row.is_forced and movement.cause is not Cause.OWNER else detail
    if movement.cause is Cause.SETTLEMENT:
        return Explanation(BusinessCause.CROSS_LEDGER_TRADE, "", detail, row.id)
    cause = BusinessCause.EARMARK_RELEASE if movement.cause is Cause.RETURN else BusinessCause.EARMARK_RESERVATION
    return Explanation(cause, "", detail, row.id, row.legs[movement.spot.reference[31] ^ row.id[31]].receiver)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the local legs of open trades, which their earmarks secure."""
    for row in open_trades(read.books, read.subjects) if read.subjects else all_open_trades(read.books):
        for units in () if row.status is TradeStatus.RETURNING else row.units:
            leg = row.legs[units.leg]
            if read.scope.may_read_any((leg.deliverer, leg.receiver), units.asset):
                yield Receivable(leg.receiver, leg.deliverer, units.asset, "trades", units.amount)
                yield Receivable(leg.receiver, leg.deliverer, units.asset, "secured", units.amount)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield earmarked money as cash flows. A payment counts at once, and a receipt only when the trade is decided."""
    for row in open_trades(read.books, accounts):
        for units in () if row.status is TradeStatus.RETURNING else row.units:
            leg = row.legs[units.leg]
            if sign := direction(accounts, leg.receiver, leg.deliverer):
                is_agreed = sign < 0 or row.status is TradeStatus.SETTLING
                yield CashFlow(units.asset, 0, sign * units.amount, "earmark", is_agreed)
