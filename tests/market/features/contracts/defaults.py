"""Loans and repos in which one side cannot pay."""

from dataclasses import replace
from typing import Any

from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.contracts.contracts import agreed, begun, emptied, loan
from tests.market.features.corporate_actions.bonds import live
from tests.market.features.corporate_actions.servicing import market
from tests.market.features.repo import repos
from tests.market.market_world import BOND, World
from tests.market.trading import TODAY, calendar

COSTLY = {"gracePeriod": "P0D", "delinquencyPeriod": "P3D", "delinquencyRate": "3.65"}
"""1 % a day, for three days."""
NO_COUPON = {"cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None, "dayCountConvention": "A365"}


def short_loan(world: World, **terms: Any) -> bytes:
    """Bob has borrowed 100.00 without interest, has spent all his money, and must repay tomorrow."""
    given = loan(maturityDate=day_text(TODAY + 2), nominalInterestRate="0", gracePeriod="P0D", **NO_COUPON) | terms
    identifier = begun(world, agreed(publishers=("auditor",), age=9, **given))
    live(world, TODAY + 1)
    emptied(world, "bob")
    return identifier


def repo_market(**parameters: int) -> World:
    """A bond is worth 0.01, and has no haircut."""
    world = market(**parameters)
    world.do([calendar(), replace(repos.TERMS, eligible=(Eligible(BOND, NO_RATE),))], "operator", *repos.BOTH)
    repos.publish(world, 0, "0.01")
    return world
