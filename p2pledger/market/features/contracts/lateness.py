"""Who is at fault for a failed payment, and the deadlines and penalty that follow.

A side is at fault while it lacks the units for a payment that could otherwise be made. Nobody is at fault during an
outage. An idle network makes no blocks either, so an outage is a pause between blocks while a task is due
(``holdings/backlog.py``). The time that a task waits in a backlog counts only for a side that is short afterwards.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.margin_calls import Calls
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import day_of
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import (
    Clock,
    ContractRow,
    Owed,
)
from p2pledger.market.features.contracts.terms import (
    RETRY_MS,
    end_of,
    unit_of,
)
from p2pledger.market.holdings.backlog import backlog_of, pauses_since
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.holdings.stop import CURE_MS, resumed_ms, stopped_ms
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.reasons import Reason

_SHORT: Final = frozenset(
    {Reason.INSUFFICIENT_FREE, Reason.INSUFFICIENT_ALLOCATION, Reason.ORDER_STOPS, Reason.TRANSFER_RESTRICTED}
)
"""The refusal reasons that are the payer's fault."""
_BLOCKED: Final = int(AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.ORDERED)
_YEAR_DAYS: Final = 365


@dataclass(frozen=True, slots=True)
class GraceTerms:
    """The consequences of a late payment on one day."""

    is_grace_over: bool
    is_over: bool
    penalty: int
    """The penalty as a fraction of the arrears; ``ONE`` is 100 %."""

    def with_penalty(self, amount: int) -> int:
        return amount + amount * self.penalty // ONE


def grace_terms_of(terms: Terms, owed_at: int, today: int) -> GraceTerms:
    grace = end_of(owed_at, terms.gracePeriod)
    last = end_of(grace, terms.delinquencyPeriod)
    days_late = max(0, today - day_of(grace))
    penalty = max(0, terms.delinquencyRate) * days_late // _YEAR_DAYS
    return GraceTerms(today >= day_of(grace), today >= day_of(last), penalty)


def with_penalties(
    books: Books, block: BlockContext, row: ContractRow, terms: Terms, grace: Mapping[bytes, GraceTerms]
) -> Counter[bytes]:
    """Return the open payments with each payer's penalty, signed as in ``ContractRow.owed_to_by``.

    The seller under a forward pays in money, on the agreed price of the late units. Other arrears bear it in kind,
    except units of a redeemed bond, of which no more can be obtained.
    """
    amounts, legs = row.owed_to_by(), dict[bytes, int]()
    if terms.contractType == "FXOUT" and terms.delivers_both_legs:
        legs = {asset_id(terms.currency): terms.notionalPrincipal, asset_id(terms.currency2): terms.notionalPrincipal2}
    arrears = row.owed
    if block.has(Gate.ARREARS_IN_AGREED_UNITS) and any(each.penalty for each in grace.values()):
        arrears = _arrears_as_priced(books, row, legs)
    for each in arrears:
        sign, penalty = -1 if each.payer == row.terms.by else 1, grace[each.payer].penalty
        if not penalty:
            continue
        monies = _monies_among(books, legs)
        if monies and each.asset not in monies and legs.get(each.asset):
            value = each.total * unit_of(books, each.asset) * legs[monies[0]] // legs[each.asset]
            amounts[monies[0]] += sign * (value * penalty // ONE // unit_of(books, monies[0]))
        elif not require_asset(books, each.asset).flags & AssetFlag.MATURED:
            amounts[each.asset] += sign * (each.total * penalty // ONE)
    return amounts


def _monies_among(books: Books, legs: Mapping[bytes, int]) -> list[bytes]:
    return [asset for asset in legs if require_asset(books, asset).kind is AssetKind.MONEY]


def _arrears_as_priced(books: Books, row: ContractRow, legs: Mapping[bytes, int]) -> tuple[Owed, ...]:
    """Return the open payments, with a forward seller's agreed units in place of their outturns or redemption money.

    The price in ``legs`` refers to those units. Other contracts have no ``legs``, and keep their open payments.
    """
    sold = [each for each in row.deliveries if legs.get(each.asset)]
    if not sold or not _monies_among(books, legs):
        return row.owed
    return (*sold, *(each for each in row.owed if each.payer != sold[0].payer))


def is_short(books: Books, asset: bytes, refusal: Refused) -> bool:
    """Return whether a refusal is the deliverer's fault. Lacking an asset that is blocked for everybody is no fault."""
    return refusal.reason in _SHORT and not require_asset(books, asset).flags & _BLOCKED


def is_at_fault(books: Books, block: BlockContext, movement: Movement, refusal: Refused) -> bool:
    """Return whether the payer's shortage is the only obstacle to a refused movement."""
    asset = movement.asset
    if not block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):
        return is_short(books, asset, refusal)
    try:
        holders.validate_receipt(books, block, movement)
    except Refused:
        return False
    return refusal.reason in _SHORT and not is_blocked(books, asset)


def is_blocked(books: Books, asset: bytes) -> bool:
    """Return whether an asset is quarantined, unapproved, inactive or under an order as a whole."""
    return bool(require_asset(books, asset).flags & (_BLOCKED | AssetFlag.INACTIVE))


def outage_ms(books: Books, block: BlockContext, due_ms: int, *, has_time: bool = False) -> int:
    """Return the milliseconds since the start of the interruption that delayed a task due at ``due_ms``, or 0.

    An interruption is a market-wide stop, or an outage of over an hour.

    ``has_time`` means that the caller's deadline is not imminent. A stop is then ignored for a task that fell due after
    the stop ended. Otherwise each such task would extend the deadline again.
    """
    if due_ms and not (has_time and due_ms >= resumed_ms(books)) and (lost_ms := stopped_ms(books, block, due_ms)):
        return max(lost_ms, block.time_ms - due_ms)
    pauses = pauses_since(books, block, due_ms, RETRY_MS) if delay_ms(books, block, due_ms) else []
    return block.time_ms - pauses[0].start_ms if pauses else 0


def lost_by_calls_ms(books: Books, block: BlockContext, calls: Calls, due_ms: int) -> int:
    """Return the length of the interruption that postpones open margin calls, whose valuation was due at ``due_ms``."""
    deadlines = [call.deadline_ms for call in calls if not call.is_overdue]
    if not deadlines:
        return 0
    return outage_ms(books, block, due_ms, has_time=min(deadlines) >= resumed_ms(books) + CURE_MS)


def delay_ms(books: Books, block: BlockContext, due_ms: int) -> int:
    """Return the delay of a task due at ``due_ms``, in milliseconds, if it exceeds an hour or there is a backlog.

    Otherwise return 0.
    """
    if not due_ms or not block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):
        return 0
    late_ms = max(0, block.time_ms - due_ms)
    if lost_ms := stopped_ms(books, block, due_ms):
        return max(lost_ms, late_ms)
    return late_ms if late_ms > RETRY_MS or backlog_of(books) is not None else 0


def start_clocks(books: Books, block: BlockContext, row: ContractRow, due_ms: int) -> ContractRow:
    """Start both sides' lateness clocks for a new payment. A side that was late with the previous one keeps that
    delay.
    """
    before = {each.account: each.time_ms for each in row.clocks}
    clocks = [
        Clock(side, max(due_ms, before.get(side, 0)), outage_ms(books, block, due_ms) > 0)
        for side in (row.terms.by, row.terms.other)
    ]
    return replace(row, clocks=tuple(clocks), tried_ms=block.time_ms)


def advance_clocks(books: Books, block: BlockContext, row: ContractRow) -> ContractRow:
    """Advance the running lateness clocks by the time since the last attempt to pay, less the delay of this attempt."""
    lost_ms = outage_ms(books, block, row.next_ms)
    run_ms = max(0, block.time_ms - row.tried_ms - delay_ms(books, block, row.next_ms))
    clocks = [
        each if each.is_stopped else Clock(each.account, each.time_ms + run_ms, lost_ms > 0) for each in row.clocks
    ]
    return replace(row, clocks=tuple(clocks), tried_ms=block.time_ms)
