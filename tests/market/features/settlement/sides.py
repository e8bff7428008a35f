"""The sides of a sale to Bob, and a venue's trade with the same terms."""

from dataclasses import replace

from p2pledger.primitives.market.instructions import (
    AuthoriseVenue,
    CorrectInstruction,
    Leg,
    Origin,
    own_reference_salt,
)
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.responses.matching import SideStatus
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.parties.customers import BOB
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, dvp, instruct

ALICE, SSE = account("alice"), account("sse")


def side(by, other, own, seller=ALICE, quantity=7, price=700, asset=BOND, **terms):
    legs = Leg(seller, BOB, asset, quantity), Leg(BOB, seller, CASH, price)
    made = instruct("bob", legs, **{"settle_day": TODAY + 2, **terms})
    return replace(made, by=by, counterparty=other, own_reference=own, salt=own_reference_salt(own))


def sale(own="S", **terms):
    return side(ALICE, BOB, own, **terms)


def purchase(own="P", **terms):
    return side(BOB, ALICE, own, **terms)


def correction(made):
    terms = made.reference, made.trade_day, made.settle_day, made.calendar, made.legs, made.counterparty
    return CorrectInstruction(made.id, made.by, *terms)


def with_venue(*authorising, **settings):
    world, names = founded(**settings), authorising or ("alice", "bob")
    grants = [AuthoriseVenue(account(name), SSE, True) for name in names]
    world.do([SetVenue(account("csdc"), BOND, SSE, True), *grants], "csdc", *names)
    return world


def venue_trade(*fees, settle_day=TODAY + 2):
    legs = [*dvp(quantity=7, price=700), *fees]
    return instruct("sse", legs, origin=Origin.VENUE, reference="T", settle_day=settle_day)


def state_of(world, made):
    return seen(world, SideStatus, "side_status", made.id).state


def tasks(world, party):
    return [line.what for line in seen(world, Tasks, "tasks", party).lines]


def sentences(world, party):
    return [line.sentence for line in seen(world, Tasks, "tasks", party).lines]


def bought(world):
    world.pass_days(4)
    return world.free("bob", BOND) - 1_000
