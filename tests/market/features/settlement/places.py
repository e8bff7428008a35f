"""Sends sides with places of trade and charges, and reads who was paid."""

from dataclasses import replace

from tests.market.features.parties.customers import BROKER
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    bought,
)
from tests.market.market_world import CASH
from tests.market.trading import leg

SIGNERS = {ALICE: "alice", BOB: "bob", SSE: "sse", BROKER: "broker"}
FEES = leg("alice", "sse", CASH, 12), leg("bob", "court", CASH, 5)


def send(world, *operations):
    for each in operations:
        world.do(each, SIGNERS[getattr(each, "by", None) or each.account])


def at_venue(made):
    return replace(made, venue=SSE)


def otc(made):
    return replace(made, otc=True)


def with_legs(made, *legs):
    return replace(made, legs=(*made.legs, *legs), leg_count=made.leg_count + len(legs))


def outcome(world):
    """Return the bonds that Bob has bought, and the money of the venue and the tax office."""
    result = bought(world), world.free("sse", CASH), world.free("court", CASH)
    audit(world)
    return result
