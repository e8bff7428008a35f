"""Market claims: the ledger passes income from the holder of record to the party entitled under a trade.

For example, a bond sale due by the record date settles late: the seller is still the holder of record and receives
interest that belongs to the buyer. ``conditions/corporate_actions.py`` defines the affected trades and the entitled
side.

    noted      when the trade settles
    passed on  in money, when the corporate action is paid; at once for a trade that settles later
    waiting    while the debtor has not received the income, or no longer has it free: retried every business day
    expired    20 business days after the holders were paid, as for unsettled trades: left to the parties

A claim is paid in full or not at all, and only from the account's income from the same corporate action. A seller that
itself bought the units late passes on the income from its own claim.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.calendars import require_calendar
from p2pledger.ledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    Entitled,
    brings_claim,
    open_actions_of,
    payment_for,
    require_action,
)
from p2pledger.ledger.market.features.settlement.rows import EXPIRY_BUSINESS_DAYS, InstructionRow, LegRow
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT
from p2pledger.ledger.market.holdings.due import DueKind, schedule
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.move import move
from p2pledger.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.ledger.tables import AssetFlag, PartRow, Table

__all__ = ["MarketClaim", "amount_due", "claims_end_ms", "claims_of", "note_claims", "pay_claims"]

_WHILE_PAYING_MS: Final = 60_000
"""How long a claim waits for a corporate action that is being paid, over many blocks."""


@dataclass(frozen=True, slots=True)
class MarketClaim(PartRow):
    """Under an instruction that has settled, the number of its leg (4 bytes), and a corporate action: who passes on the
    income of how many units to whom. Gone when that is done, or over."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 7

    debtor: bytes
    creditor: bytes
    units: int


def note_claims(
    books: Books, place: BlockContext, instruction: bytes, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Writes down what a trade that settles now makes its sides owe each other."""
    for index, leg in enumerate(legs):
        if not require_asset(books, leg.asset).flags & AssetFlag.CLAIMS:
            continue
        for identifier in open_actions_of(books, leg.asset):
            action = require_action(books, identifier)
            if not brings_claim(action, row.trade_day, row.settle_day, place.time_ms):
                continue
            is_bought_without = not action.is_recorded_by(place.time_ms)
            debtor, creditor = (leg.taker, leg.giver) if is_bought_without else (leg.giver, leg.taker)
            key = MarketClaim.key(instruction, index.to_bytes(4, "big"), identifier)
            books.put(MarketClaim, key, MarketClaim(debtor, creditor, leg.amount))
            schedule(books, max(action.pay_ms, place.time_ms), DueKind.PAY_CLAIMS, instruction)


def claims_end_ms(books: Books, row: ActionRow) -> int:
    """Until when the claims on what a corporate action has paid are tried."""
    calendar = require_calendar(books, row.terms.calendar)
    day = calendar.business_days_after(calendar.day_of(row.ended_ms), EXPIRY_BUSINESS_DAYS)
    return calendar.settlement_ms(day)


def pay_claims(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: pays the market claims of one trade. The cost is their number."""
    claims = list(books.rows(MarketClaim, MarketClaim.prefix(reference)))
    for key, claim in claims:
        identifier = key[37:69]
        action = require_action(books, identifier)
        if action.status is ActionStatus.PAYING:
            schedule(books, place.time_ms + _WHILE_PAYING_MS, DueKind.PAY_CLAIMS, reference)
        elif _is_over(books, place, action) or _passes_on(books, place, identifier, action, claim):
            books.put(MarketClaim, key, None)
        else:
            calendar = require_calendar(books, action.terms.calendar)
            again_ms = calendar.next_settlement_ms(0, place.time_ms + 1)
            schedule(books, max(action.pay_ms, again_ms), DueKind.PAY_CLAIMS, reference)
    return len(claims)


def _is_over(books: Books, place: BlockContext, action: ActionRow) -> bool:
    if action.status is ActionStatus.PAID:
        return place.time_ms >= claims_end_ms(books, action)
    return action.status is ActionStatus.WITHDRAWN


def amount_due(books: Books, identifier: bytes, action: ActionRow, claim: MarketClaim) -> int | None:
    """What is to be passed on now of a corporate action; None while the debtor has not got it."""
    debtor = books.row(Entitled, Entitled.key(identifier, claim.debtor)) or Entitled()
    if action.status is not ActionStatus.PAID or debtor.units < claim.units:
        return None
    # Rounding may have given him less for all of his units than each part of them would get.
    return min(payment_for(action.terms, claim.units), debtor.got)


def _passes_on(books: Books, place: BlockContext, identifier: bytes, action: ActionRow, claim: MarketClaim) -> bool:
    """Whether it can be, and has been."""
    amount = amount_due(books, identifier, action, claim)
    if amount is None:
        return False
    if amount:
        # Every guard is asked: what an omnibus account got may be its customers' by now.
        money, cause = action.terms.money, Cause.OWNER
        movement = Movement(money, claim.debtor, FREE_SPOT, claim.creditor, FREE_SPOT, amount, cause, 0)
        mark = books.mark()
        try:
            move(books, place, movement)
        except Refused:
            books.back_to(mark)
            return False
    for account, units, got in ((claim.debtor, -claim.units, -amount), (claim.creditor, claim.units, amount)):
        key = Entitled.key(identifier, account)
        row = books.row(Entitled, key) or Entitled()
        books.put(Entitled, key, Entitled(row.units + units, row.got + got))
    return True


def claims_of(books: Books, instruction: bytes = b"") -> Iterator[tuple[bytes, ActionRow, MarketClaim]]:
    """(identifier of the corporate action, its row, claim) of what a trade has left open, or of all."""
    for key, claim in books.rows(MarketClaim, MarketClaim.prefix(instruction)):
        yield key[37:69], require_action(books, key[37:69]), claim
