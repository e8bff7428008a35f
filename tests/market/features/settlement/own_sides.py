"""Alice's and Bob's sides of a bond trade, each under its own reference."""

from dataclasses import replace

from p2pledger.primitives.market.instructions import CorrectInstruction, own_reference_salt
from tests.market.market_world import BOND, founded, in_bulk
from tests.market.trading import dvp, instruct


def side(by, own, quantity=7, price=700, **terms):
    made = instruct(by, dvp(quantity=quantity, price=price), "bob" if by == "alice" else "alice", **terms)
    return replace(made, own_reference=own, salt=own_reference_salt(own)) if own else made


def enter(world, by, *terms, **more):
    made = side(by, *terms, **more)
    assert in_bulk(world, made, by)
    return made


def correction(ours, theirs):
    terms = theirs.reference, theirs.trade_day, theirs.settle_day, theirs.calendar, theirs.legs
    return CorrectInstruction(ours.id, ours.by, *terms)


def delivered(world):
    world.pass_days(3)
    return world.free("bob", BOND) - founded().free("bob", BOND)
