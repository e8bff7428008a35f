"""A convertible bond is called at 1.00. Holders may take five shares for each bond instead, up to the record date."""

import pytest

from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    dated,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.orders.stops import stopped
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, at, salt


@pytest.mark.parametrize(
    ("deadline", "is_stopped"), [(2, False), (3, False), (2, True)], ids=["control", "same day", "day before, stop"]
)
def test_an_accepted_election_to_convert_is_honoured(deadline, is_stopped) -> None:
    world = with_outturns(founded())
    call = AnnounceAction(account("issuer"), salt(), ActionKind.REDEMPTION, BOND, 1, CASH, 100, TODAY + 3, TODAY + 4)
    world.do(call, "issuer", "csdc")
    world.do(FundAction(call.id, CASH, 200_000), "issuer")
    conversion = dated(world, terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 5), asset=BOND), deadline)
    world.do(conversion, "issuer", "csdc")
    world.do(Elect(account("alice"), conversion.id, BOND, 1_000), "alice")
    if is_stopped:
        stopped(world, at(TODAY + 2, 23, 30), at_ms=at(TODAY + 2, 23, 15))
    world.pass_days(10)
    assert (world.free("alice", NEW_SHARE), world.free("alice", CASH) - 50_000) == (5_000, 0)
