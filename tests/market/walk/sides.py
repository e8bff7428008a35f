"""Draws the ways in which two firms and a venue enter one trade. Any step may be refused."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from p2pledger.market.conditions.parties import sub_account_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.parties import OpenSubAccount
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.walk.stage import opened

if TYPE_CHECKING:
    from tests.market.walk.room import Room

BROKER, CUSTOMER, VENUE = map(account, ("broker", "carol", "sse"))
MAX_STEPS = 5


def draw(room: Room) -> list[Operation]:
    """Return the next operations of a trade, so that other business comes between them."""
    if not room.side_steps:
        seller, asset, day = room.person(), room.pick((BOND, SHARE)), room.today + room.pick((0, 1, 3))
        room.side_steps = [*open_sub_account(room), *draw_steps(room, asset, seller, room.other(seller), "", day)]
    return take(room.side_steps, room.pick((1, 2, 3, MAX_STEPS)))


def take(steps: list[Operation], count: int) -> list[Operation]:
    taken = steps[:count]
    del steps[:count]
    return taken


def open_sub_account(room: Room) -> list[Operation]:
    if room.stage.rules_version < OpenSubAccount.rules_version or sub_account_of(room.books, opened("pool"), CUSTOMER):
        return []
    return [OpenSubAccount(opened("pool"), room.salt(), CUSTOMER)]


def draw_steps(room: Room, asset: bytes, seller: bytes, buyer: bytes, market: str, settle_day: int) -> list[Operation]:
    """Return the operations of one sale of today. Often the broker's customer sells, and the buyer names the broker."""
    sender = firm = seller
    if (sub_account := sub_account_of(room.books, opened("pool"), CUSTOMER)) and room.one_in(2):
        room.signs[sub_account] = "broker"
        seller, sender, firm = sub_account, room.pick((sub_account, BROKER)), BROKER
    reference = "T" if room.one_in(6) else f"T{room.salt().hex()[-6:]}"
    units, tolerance = room.pick((7, 10, 33)), room.pick((0, 2))

    def side(by: bytes, other: bytes, deliverer: bytes, price: int) -> Instruct:
        salt, legs = room.salt(), (Leg(deliverer, buyer, asset, units), Leg(buyer, deliverer, CASH, price))
        own = salt.hex()[-6:] if room.stage.rules_version >= 7 else ""
        return Instruct(
            by, salt, Origin.PARTY, other, reference, room.today, settle_day, market, tolerance, 2, legs, own
        )

    sale, purchase = side(sender, buyer, seller, 100), side(buyer, firm, firm, 100 + room.pick((0, tolerance)))
    trade, second_trade = (
        replace(side(VENUE, b"", seller, 100), origin=Origin.VENUE, own_reference="") for _ in range(2)
    )
    first, second = room.two((sale, purchase))
    wrong = replace(first, legs=(first.legs[0], replace(first.legs[1], amount=90)))
    correction = CorrectInstruction(first.id, first.by, reference, first.trade_day, settle_day, market, first.legs)
    rejection = Cancel(first.id, first.counterparty)
    hold, release = (SetHold(first.id, first.by, on) for on in (True, False))
    ways = [
        [first, second],
        [first, replace(second, reference="")],
        [wrong, hold, second, correction, release],
        [first, Affirm(first.id, first.counterparty, first.digest), second],
        [trade, first, second, side(sender, buyer, seller, 100)],
        [first, hold, trade, second, release],
        [first, second, trade],
        [trade, wrong, second, correction],
        [trade, sale, Cancel(trade.id, buyer), second_trade, purchase],
        [wrong, rejection, correction, second],
        [first, rejection, second],
        [first, rejection, Cancel(first.id, first.by), correction],
    ]
    if Gate.PLACE_OF_TRADE.applies(room.stage.rules_version):
        ways += _ways_with_places(first, second, trade, correction)
    steps = room.pick(ways)
    if seller != firm and room.one_in(2):
        steps.insert(0, SetLimit(buyer, firm, LimitKind.COUNTERPARTY, asset, room.pick((20, 10**9, 10**9))))
    return [each for each in steps if each.min_rules_version() <= room.stage.rules_version]


def _ways_with_places(
    first: Instruct, second: Instruct, trade: Instruct, correction: CorrectInstruction
) -> list[list[Operation]]:
    """Return sequences in which the firms name the venue, declare the trade OTC, or leave the ledger in doubt."""
    bare = [replace(each, reference="") for each in (first, second)]
    at_venue, otc = {"venue": VENUE}, {"otc": True}
    seller, buyer = trade.legs[0].giver, trade.legs[0].taker
    return [
        [replace(first, **at_venue), replace(bare[1], **at_venue), trade],
        [trade, bare[0], replace(second, **at_venue), replace(correction, reference="", **at_venue)],
        [trade, bare[0], replace(bare[1], **otc), replace(correction, reference="", **otc)],
        [replace(bare[0], **otc), replace(bare[1], **otc), trade],
        [first, second, SetHold(first.id, first.by, True), trade, SetHold(first.id, first.by, False)],
        [first, bare[1], trade],
        [*bare, trade, Cancel(trade.id, seller), Cancel(trade.id, buyer)],
        [*bare, trade, Affirm(trade.id, buyer, trade.digest, separate=True)],
    ]
