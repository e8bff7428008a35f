"""Joins the two halves of a pair. Each firm chooses its own accounts, and the seller's amounts settle.

The *head* is the half that becomes the principal, and the *tail* the one that follows it.

The core does the same (``native/market/firms.c`` and ``instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import customer_of, holder_of
from p2pledger.market.features.settlement.legs.charges import charges_of
from p2pledger.market.features.settlement.lifecycle.agreement import is_seller, merge_pair
from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, require_participant
from p2pledger.market.features.settlement.search.firms import (
    firms_of,
    legs_by_firm,
    require_same_limit,
    require_same_membership,
    restate,
)
from p2pledger.market.features.settlement.search.terms import corresponding_legs
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason


def pair(books: Books, block: BlockContext, new: TradeRecord, waiting: TradeRecord, last: bytes = b"") -> None:
    """Match two instructions that agree.

    The seller's instruction becomes the principal, so its cash amount settles. If neither or both sell, the waiting one
    does. ``last`` is the account that has just entered or changed its terms, and so pays for a late match. Without one,
    the sender of the later instruction pays, if that came late.
    """
    new_sells = is_seller(books, new.row, new.principal_legs)
    if not new_sells and block.has(Gate.DEFINED_PRICE):
        new_sells = _sells_through_agent(books, new)
    waiting_sells = is_seller(books, waiting.row, waiting.principal_legs)
    head, tail = (new, waiting) if new_sells and not waiting_sells else (waiting, new)
    if head.row.firms or tail.row.firms or charges_of(tail.legs):
        head_row, tail_row = _reconcile(books, block, head, tail)
    else:  # Both name the same accounts, apart from the head's charges.
        head_row, tail_row = head.row, tail.row
        require_able_to_trade(books, block, head.id, head.row)
        require_unexpelled(books, [tail.sender])
    pays_if_late = last or _late_sender(books, new.row, waiting.row)
    merge_pair(books, block, head.id, head_row, tail.id, tail_row, pays_if_late)


def _sells_through_agent(books: Books, half: TradeRecord) -> bool:
    """Return whether a half whose sender does not receive the price has one, and delivers the first security."""
    legs = half.principal_legs
    deliveries = [leg for leg in legs if require_asset(books, leg.asset).kind is not AssetKind.MONEY]
    if not 0 < len(deliveries) < len(legs):
        return False
    deliverer, receiver = deliveries[0].giver, deliveries[0].taker
    is_of_firm = holder_of(books, half.sender) == holder_of(books, deliverer) != holder_of(books, receiver)
    return is_of_firm or half.sender == deliverer


def _reconcile(
    books: Books, block: BlockContext, head: TradeRecord, tail: TradeRecord
) -> tuple[InstructionRow, InstructionRow]:
    """Give both instructions the same accounts, and the head the charges that only the tail has. Return their rows."""
    tolerance = min(head.row.tolerance, tail.row.tolerance)
    numbers = corresponding_legs(legs_by_firm(head.row, head.legs), legs_by_firm(tail.row, tail.legs), tolerance)
    head_row, tail_row = _exchange_accounts(books, head, tail, numbers)
    for record, row in ((head, head_row), (tail, tail_row)):
        require_able_to_trade(books, block, record.id, row)
    if added := tuple(leg for at, leg in enumerate(tail.legs) if at not in numbers.values()):
        block.effort.note(SlowPath.ADDED_CHARGES)
        if not all(require_participant(books, tail.id, each.giver).affirmed for each in added):
            raise Refused(Reason.NOT_MATCHED, "a charge's payer has not affirmed")
        head_row = replace(head_row, added_charges=added)
    return head_row, tail_row


def _exchange_accounts(
    books: Books, head: TradeRecord, tail: TradeRecord, numbers: dict[int, int]
) -> tuple[InstructionRow, InstructionRow]:
    """Give each instruction the accounts that the other's firm has chosen. Return their rows.

    ``numbers`` maps the number of each of the head's legs to that of the same leg in the tail. The tail chooses its own
    firm's accounts, and the head all others.
    """
    if not (head.row.firms or tail.row.firms):
        return head.row, tail.row
    head_legs, tail_legs = list(head.legs), list(tail.legs)
    by_firm = legs_by_firm(head.row, head.legs)
    _, tail_firm = firms_of(head.row)
    for head_at, tail_at in numbers.items():
        ours, theirs = head_legs[head_at], tail_legs[tail_at]
        deliverer = theirs.giver if by_firm[head_at].giver == tail_firm else ours.giver
        receiver = theirs.taker if by_firm[head_at].taker == tail_firm else ours.taker
        head_legs[head_at] = replace(ours, giver=deliverer, taker=receiver)
        tail_legs[tail_at] = replace(theirs, giver=deliverer, taker=receiver)
        if not ours.is_charge:
            _validate_choice(books, head.row, (ours, theirs), head_legs[head_at])
    head_row = restate(books, head.id, head.row, tail.sender, head_legs)
    tail_row = restate(books, tail.id, tail.row, head.sender, tail_legs)
    return head_row, tail_row


def _validate_choice(books: Books, head: InstructionRow, stated: tuple[LegRow, LegRow], chosen: LegRow) -> None:
    """Refuse a leg's chosen accounts, unless each one that they replace is a firm's main account.

    A chosen deliverer must also have the limit and the membership that the other side expected of that main account.
    """
    replaced_deliverers = {leg.giver for leg in stated} - {chosen.giver}
    replaced_receivers = {leg.taker for leg in stated} - {chosen.taker}
    replaced_clients = (replaced_deliverers | replaced_receivers) - set(firms_of(head))
    if replaced_clients:  # The index compares the clients of all sides but those that waited under rules version 8.
        raise Refused(Reason.NOT_MATCHED, "the sides name different accounts")
    for firm in replaced_deliverers:
        require_same_limit(books, firm, chosen)
        if not customer_of(books, chosen.giver):  # The other firm cannot know a customer, who is no member.
            require_same_membership(books, head.calendar, firm, chosen.giver)


def _late_sender(books: Books, new: InstructionRow, waiting: InstructionRow) -> bytes:
    """Return the sender of the later instruction, if that came after the cut-off of its settlement date."""
    later = new if new.entry.height >= waiting.entry.height else waiting
    cut_off_ms = require_calendar(books, later.calendar).cut_off_ms(later.settle_day)
    return later.by if later.entry.time_ms > cut_off_ms else b""
