"""A split restates the limits, positions, consents and claims of its own security, and no others."""

import pytest

from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.instruments import SetVenue
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import announced, fund, market
from tests.market.features.settlement.fails import ALICE, CSDC, SSE
from tests.market.features.settlement.market_claims import sold
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, instruct, leg

EITHER = pytest.mark.parametrize(("asset", "factor"), [(SHARE, 2), (BOND, 1)], ids=["the split share", "a bond"])


@EITHER
def test_limits_and_committed_positions(asset, factor):
    world = with_venue()
    legs = leg("alice", "bob", asset, 60), leg("bob", "alice", CASH, 600)
    operations = [
        SetVenue(CSDC, SHARE, SSE, True),
        SetLimit(SSE, ALICE, LimitKind.VENUE, asset, 100),
        CommitUnits(ALICE, SSE, asset, 60),
        instruct("sse", legs, origin=Origin.VENUE, settle_day=TODAY + 3),
    ]
    world.do(operations, "csdc", "sse", "alice")
    reorganise(world, MANDATORY["split"])
    figures = {line.kind: (line.limit, line.used, line.peak) for line in lines_of(world)}
    assert figures == {"venue": (100 * factor, 60 * factor, 60 * factor), "committed": (60 * factor,) * 3}


@EITHER
def test_the_smallest_part(asset, factor):
    world = market()
    world.do(AllowPartial(ALICE, True, asset=asset, least=10), "alice")
    reorganise(world, MANDATORY["split"])
    assert [row.least for _, row in world.books.rows(PartialConsent)] == [10 * factor]


def test_a_market_claim_on_another_securitys_coupon():
    """The bonds were due by the record date, which ends after they have been sold, and are delivered late."""
    world = market()
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 4))
    sold(world, "dave", "carol", 100, settle_day=TODAY + 1)
    world.pass_days(2)
    sold(world, "alice", "dave", 100, trade_day=TODAY + 2, settle_day=TODAY + 2)
    reorganise(world, MANDATORY["split"])
    world.do(Issue(CASH, account("dave"), 5_000), "icbc")
    world.pass_days(2)
    assert (world.free("carol", BOND), world.free("carol", CASH)) == (100, 50_000 + 1_500)
