"""A market whose securities are linked by mergers and conversions."""

from p2pledger.primitives.market.instructions import Affirm, Leg
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import day_text
from tests.market.features.ballots import ballots
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, Kind, outturn, terms_of, with_outturns
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, instruct

ALICE, BOB, CAROL, ISSUER = map(account, ("alice", "bob", "carol", "issuer"))
MERGER = terms_of(Kind.MERGER, outturn(NEW_SHARE, 1))
CONVERSION = terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 5), asset=BOND)
DAILY = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 2), "cycleOfInterestPayment": "P1D"}
COUPONS = DAILY | {"maturityDate": day_text(TODAY + 4), "notionalPrincipal": "3600", "nominalInterestRate": "0.1"}


def market(**parameters):
    """Alice and Carol hold 1,000 shares each, and Alice and Bob 1,000 bonds."""
    return with_outturns(founded(**parameters))


def cash(world, *names):
    return [world.holding(name, CASH).total for name in names]


def gains(world, before, *names):
    return [now - then for now, then in zip(cash(world, *names), before, strict=True)]


def tasks(world, name):
    return ballots.ask(world, name, Tasks, "tasks", account(name)).lines


def trade(world, asset, units, settle_day):
    """Alice sells to Bob, free of payment."""
    entered = instruct("alice", [Leg(ALICE, BOB, asset, units)], "bob", trade_day=TODAY, settle_day=settle_day)
    world.do([entered, Affirm(entered.id, BOB, entered.digest)], "alice", "bob")
