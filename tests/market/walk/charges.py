"""Charges in the walks: how they are drawn, and by which ways they move money.

from    by                                                                to
free    the end of its trade, or a later instruction that adds it         its payee
free    the close of the cash cycle that has its trade                    its payee
"""

from __future__ import annotations

import zlib
from dataclasses import replace
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.netting.cycles import DeferredCharges
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, legs_of
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from tests.market.market_world import account
from tests.market.trading import marked

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Ways

VENUE, TAX_OFFICE = account("sse"), account("court")


def with_charges(room: Room, made: Instruct) -> Instruct:
    """Add a fee, a duty or a rebate to most sales. The salt decides, so that the walk's other draws stay the same."""
    (delivery, payment), bits = made.legs, zlib.crc32(made.salt)
    seller, buyer, money = delivery.giver, delivery.taker, payment.asset
    if room.stage.rules_version < 9 or {seller, buyer} & {VENUE, TAX_OFFICE}:
        return made
    amount = (1, 7, 30, 150)[bits >> 4 & 3]
    charges = [Leg(seller, VENUE, money, amount)] * (bits & 1)
    charges += [Leg(buyer, TAX_OFFICE, money, amount + 2)] * (bits >> 1 & 1)
    charges += [Leg(VENUE, buyer, money, 1)] * (made.origin is Origin.VENUE and bits >> 2 & 1)
    legs = (*charges, *made.legs) if bits >> 3 & 1 else (*made.legs, *charges)
    made = replace(made, leg_count=len(legs), legs=legs)
    if room.stage.rules_version < 10 or (amount + 3 <= payment.amount and bits >> 6 & 1):
        return made
    return marked(made, *(number for number, leg in enumerate(legs) if leg in charges))


def add_ways(ways: Ways, before: Books, after: Books) -> None:
    charges = [
        each for key, row in before.rows(DeferredCharges) if not after.row(DeferredCharges, key) for each in row.charges
    ]
    for key, _, _ in after.state.changes(before.state, InstructionRow.table, None, 100_000):
        if (row := after.row(InstructionRow, key)) and row.is_principal and not row.is_open:
            charges += row.added_charges
            charges += [leg for leg in legs_of(after, key) if leg.is_charge and row.settlement is Settlement.SETTLED]
    for each in charges:
        ways.leave(each.asset, each.giver, Bucket.FREE, each.amount)
        ways.gains.add((each.asset, each.taker))
