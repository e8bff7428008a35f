"""A market in which Alice has master agreements with Bob and Carol that call no shortfall."""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.market.features.repo.rows import require_repo
from tests.market.features.contracts.endings import quote
from tests.market.features.corporate_actions.reorganising import with_outturns
from tests.market.features.repo.repos import BOTH, CAROL, TERMS
from tests.market.market_world import BOND, SHARE, founded
from tests.market.trading import calendar

NO_CALLS = replace(TERMS, threshold=10**9, grace_days=0)


@cache
def _market(hours, **parameters):
    world = with_outturns(founded(**parameters))
    world.witnessed = False  # The core has no rules of repos.
    world.do([calendar(**dict(hours)), NO_CALLS, replace(NO_CALLS, other=CAROL)], "operator", "carol", *BOTH)
    quote(world, {BOND: "1", SHARE: "2"})
    return world


def market(hours=None, **parameters):
    """It is Monday. A bond costs 1.00 and a share 2.00. ``hours`` has the terms of the calendar."""
    return copy(_market(tuple((hours or {}).items()), **parameters))


def row(world, identifier):
    return require_repo(world.books, identifier)


def statuses(world, *identifiers):
    return [row(world, each).status.name.lower() for each in identifiers]
