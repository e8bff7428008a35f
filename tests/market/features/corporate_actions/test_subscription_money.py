"""The subscription money of an election is rounded up (docs/reference/protocol/corporate-actions.md).

``SHARE`` serves as the rights. One of them and 1.0725 buy a new share. Alice has 1,000 rights and 500.00.
"""

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.primitives.market.reorganisations import Elect, ReorganisationKind
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    announce,
    carry_out,
    outturn,
    price,
    terms_of,
    with_outturns,
)
from tests.market.market_world import CASH, SHARE, account, founded

EXERCISE = terms_of(ReorganisationKind.EXERCISE, outturn(NEW_SHARE, 1), price=price("1.0725"))


@pytest.mark.parametrize(
    ("units", "cents"), [(1, 108), (3, 322), (4, 429)], ids=["1.0725 is 1.08", "3.2175 is 3.22", "4.29 is exact"]
)
def test_the_subscription_money_is_rounded_up_once_for_the_whole_election(units, cents):
    world = with_outturns(founded())
    terms = announce(world, EXERCISE)
    before = world.free("issuer", CASH)

    world.do(Elect(account("alice"), terms.id, SHARE, units, 1), "alice")
    assert world.holding("alice", CASH) == Holding(50_000 - cents, cents)

    carry_out(world, terms)
    assert world.holding("alice", CASH) == Holding(50_000 - cents, 0)
    assert world.free("alice", NEW_SHARE) == units
    assert world.free("issuer", CASH) == before + cents
