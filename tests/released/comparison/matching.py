"""Draws that are dense in the matching of rules versions 8 and 9 (docs/reference/protocol/sides.md).

A *deal* is one sale, which both firms and a venue may enter. Its steps come in a random order, and may be refused.
Some are kept for a later round, by when the trade has settled, failed or retired, or the rules have been upgraded.
"""

from collections import Counter
from dataclasses import dataclass, field, replace

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import sub_account_of
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.rows import ALLOCATED, InstructionRow, Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.calendars import CashTolerance
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SetPriority, SettlePart, part_id
from p2pledger.primitives.market.instructions import (
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    Instruct,
    Leg,
    Origin,
    SetHold,
    Settle,
    own_reference_salt,
)
from p2pledger.primitives.market.parties import OpenSubAccount
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import calendar
from tests.market.walk.room import Room
from tests.market.walk.stage import opened

BROKER, VENUE, TAX_OFFICE = map(account, ("broker", "sse", "court"))
INVESTORS = tuple(map(account, ("alice", "bob")))
CUSTOMERS = tuple(map(account, ("carol", "dave")))
"""Each has a sub-account at the broker."""
TOLERANT_MARKET = "D"
"""It has a cash tolerance from rules version 8 on."""
_COUNTED = "deals: "


@dataclass
class Deal:
    """``report`` is the venue's instruction. ``entries`` has all instructions that were drawn for the deal."""

    report: Instruct
    sale: Instruct
    purchase: Instruct
    entries: list[Instruct] = field(default_factory=list)
    later_steps: list = field(default_factory=list)
    situations: set[str] = field(default_factory=set)
    """Those that its instructions have been in."""


@dataclass
class Deals:
    """The deals of one walk. ``counts`` has the number of deals that have reached each situation."""

    room: Room
    counts: Counter[str]
    drawn: list[Deal] = field(default_factory=list)

    def set_up(self):
        """Yield the operations that open and fund the accounts. Each must be sent before the next is drawn."""
        room = self.room
        yield calendar(TOLERANT_MARKET)
        yield replace(calendar(TOLERANT_MARKET), cash_tolerances=(CashTolerance(CASH, 2),))
        for customer in CUSTOMERS:
            yield OpenSubAccount(opened("pool"), customer[:16], customer)
        room.signs |= dict.fromkeys(self._sub_accounts(), "broker")
        for holder in (*INVESTORS, BROKER, *self._sub_accounts()):
            yield AuthoriseVenue(holder, VENUE, True)
            yield from (Issue(asset, holder, amount) for asset, amount in ((BOND, 150), (SHARE, 150), (CASH, 5_000)))

    def draw_steps(self):
        """Return the first operations of a new deal."""
        deal = self._draw_deal()
        self.drawn.append(deal)
        steps = self._draw_entries(deal)
        for _ in range(self.room.pick((0, 1, 1, 2))):
            at = len(steps) - self.room.pick((0, 0, 1))
            steps[at:at] = self._draw_action(deal)
        deal.entries += [each for each in steps if isinstance(each, Instruct)]
        count = len(steps) - self.room.pick((0, 0, 1, 2))
        deal.later_steps = steps[count:]
        return steps[:count]

    def draw_later_steps(self):
        """Return operations for an earlier deal: its remaining steps, a repeat, a further side or an action."""
        room = self.room
        deal = room.pick(self.drawn[-room.pick((4, 12, 12, len(self.drawn))) :])
        if steps := deal.later_steps:
            deal.later_steps = []
            return steps
        side = room.pick((deal.sale, deal.purchase))
        further = replace(deal.report, salt=room.salt()) if room.one_in(3) else self._with_new_reference(side)
        deal.entries.append(further)
        return room.pick(([further], [further], [side], [_correct_to(side)], self._draw_action(deal)))

    def count_situations(self):
        """Count the situations that deals are in for the first time."""
        for deal in self.drawn:
            new = {*_find_situations(self.room.books, deal)} - deal.situations
            deal.situations |= new
            self.counts.update(_COUNTED + name for name in new)

    def _sub_accounts(self):
        return [found for each in CUSTOMERS if (found := sub_account_of(self.room.books, opened("pool"), each))]

    def _draw_deal(self):
        room = self.room
        accounts = {firm: firm for firm in INVESTORS} | {BROKER: room.pick((BROKER, *self._sub_accounts() * 2))}
        selling_firm, buying_firm = room.two((*INVESTORS, BROKER))
        seller, buyer = accounts[selling_firm], accounts[buying_firm]
        asset, market = room.pick((BOND, SHARE)), room.pick(("A", "B", "C", TOLERANT_MARKET, ""))
        quantity = room.books.holding(asset, seller).free + 5 if room.one_in(8) else room.pick((10, 10, 20))
        day = require_calendar(room.books, market).open_day_from(room.today + room.pick((0, 0, 1)), room.now_ms)
        reference = "T" if room.one_in(8) else f"T{len(self.drawn)}"
        fees = (Leg(seller, VENUE, CASH, 3), Leg(buyer, VENUE, CASH, 4), Leg(seller, TAX_OFFICE, CASH, 1))
        legs = (Leg(seller, buyer, asset, quantity), Leg(buyer, seller, CASH, 100), *fees[: room.pick((0, 1, 2, 3))])
        terms = (reference, min(day, room.today), day, market, room.pick((0, 0, 2)), len(legs), legs)
        report = Instruct(VENUE, room.salt(), Origin.VENUE, b"", *terms)
        sale = self._draw_side(report, selling_firm, buying_firm, buyer)
        return Deal(report, sale, self._draw_side(report, buying_firm, selling_firm, seller))

    def _draw_side(self, report, firm, other_firm, other_account):
        """A side mostly omits the fees, and names the other firm instead of its account."""
        room = self.room
        named = {other_account: room.pick((other_firm, other_firm, other_account, *self._accounts_of(other_firm)))}
        legs = tuple(
            replace(leg, giver=named.get(leg.giver, leg.giver), taker=named.get(leg.taker, leg.taker))
            for leg in (report.legs if room.one_in(4) else report.legs[:2])
        )
        side = replace(report, by=firm, origin=Origin.PARTY, counterparty=other_firm, leg_count=len(legs), legs=legs)
        return self._with_new_reference(replace(side, **self._draw_place()))

    def _draw_place(self):
        """Return the fields that state a place of trade, if any."""
        if not Gate.PLACE_OF_TRADE.applies(self.room.stage.rules_version):
            return {}
        return self.room.pick(({}, {}, {"venue": VENUE}, {"venue": VENUE}, {"otc": True}))

    def _accounts_of(self, firm):
        return self._sub_accounts() if firm == BROKER else []

    def _with_new_reference(self, side):
        reference = f"R{self.room.salt().hex()[-8:]}"
        return replace(side, own_reference=reference, salt=own_reference_salt(reference))

    def _draw_mistake(self, side):
        """Return the side with one other term. The smallest difference in cash may be tolerated."""
        delivery, payment, *fees = side.legs
        changes = (
            *({"legs": (delivery, replace(payment, amount=amount), *fees)} for amount in (101, 90, 90)),
            {"legs": (replace(delivery, amount=delivery.amount + 1), payment, *fees)},
            {"settle_day": side.settle_day + 7},
            {"trade_day": side.trade_day - 1},
            {"reference": self.room.pick(("", side.reference.lower()))},
            *([{"venue": b"", "otc": not side.otc}] if side.venue or side.otc else []),
        )
        return replace(side, **self.room.pick(changes))

    def _draw_entries(self, deal):
        room, report = self.room, deal.report
        first, second = room.two((deal.sale, deal.purchase))
        wrong, correction = self._draw_mistake(first), _correct_to(first)
        affirmation = Affirm(first.id, second.by, first.digest)
        further, rejection = self._with_new_reference(second), Cancel(first.id, second.by)
        steps = (
            [report, first, second],
            [report, first, further, second],
            [first, report, second],
            [first, second, report],
            [first, second, further],
            [first, affirmation, second],
            [first, affirmation, self._draw_mistake(second), _correct_to(second)],
            [report, wrong, second],
            [report, wrong, second, correction],
            [wrong, second, report, correction],
            [report, wrong, Cancel(report.id, VENUE), replace(report, salt=room.salt()), correction],
            [wrong, second, correction],
            [wrong, rejection, correction, second],
            [first, rejection, second],
            [report, wrong, rejection, second],
        )
        return room.pick(steps)

    def _draw_action(self, deal):
        room = self.room
        delivery, side = deal.report.legs[0], room.pick((deal.sale, deal.purchase))
        target = room.pick((side, side, deal.report)).id
        own, other = (delivery.giver, delivery.taker) if side is deal.sale else (delivery.taker, delivery.giver)
        first, second = room.two(self._accounts_of(side.by) or (own, CUSTOMERS[0]))
        shares = Allocation(first, 3), Allocation(second, delivery.amount - 3)
        allocation = AllocateBlock(target, own, delivery.asset, shares, () if room.one_in(5) else (other,))
        consents = [AllowPartial(each, True, target) for each in (own, other)]
        actions = (
            [allocation],
            [allocation],
            [allocation, Cancel(part_id(target, 1), first), Cancel(part_id(target, 1), other)],
            [SetHold(target, side.by, True)],
            [SetHold(target, side.by, True), SetHold(target, side.by, False)],
            [Cancel(target, room.pick((side.by, side.counterparty)))],
            [Cancel(target, each) for each in (own, other, VENUE)],
            [*consents, SettlePart(target, own, delivery.asset, 4)],
            [SetPriority(target, own, True)],
            [Settle(target, own)],
        )
        return room.pick(actions)


def count_deals(tally):
    """Return the number of deals that have reached each situation."""
    return {name.removeprefix(_COUNTED): count for name, count in tally.others.items() if name.startswith(_COUNTED)}


def _correct_to(side):
    terms = (side.reference, side.trade_day, side.settle_day, side.calendar, side.legs)
    return CorrectInstruction(side.id, side.by, *terms, venue=side.venue, otc=side.otc)


def _find_situations(books, deal):
    rows = {each.id: row for each in deal.entries if (row := books.row(InstructionRow, each.id))}
    if "settled" in deal.situations and not any(row.settlement is Settlement.SETTLED for row in rows.values()):
        yield "retired"
    for identifier, row in rows.items():
        is_settled = row.settlement is Settlement.SETTLED
        is_allocated = row.rule == ALLOCATED
        situations = {
            "paired": row.is_principal and row.pair,
            "linked": row.links,
            "conflicting": row.conflict,
            "linked with a place of trade": row.links and any(each.venue for each in rows.values()),
            "rejected": books.row(Rejection, Rejection.key(row.by, identifier)),
            "allocated": is_allocated,
            "allocated with a linked side": is_allocated and row.links,
            "settled": is_settled,
            "settled with fees and a linked side": is_settled and row.links and row.leg_count > 2,
        }
        yield from (name for name, applies in situations.items() if applies)
