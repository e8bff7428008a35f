"""One unit of another asset is frozen at a member. Its trades settle, so a venue's pre-trade check should pass them."""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.instructions import Affirm, Instruct, Origin
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect
from tests.market.authority import by_authority
from tests.market.credit_world import BOB, CAROL, SSE, checked, two_venues
from tests.market.market_world import BOND, SHARE
from tests.market.trades.routes import bar
from tests.market.trading import instruct, leg, settle


@pytest.mark.parametrize("is_frozen", [False, True], ids=["control", "one share is frozen"])
def test_the_check_passes_a_trade_that_settles(is_frozen):
    world = two_venues()
    world.do(Issue(SHARE, BOB, 10), "issuer")
    if is_frozen:
        world.do(by_authority(power=Power.PARTIAL_FREEZE, account=BOB, asset=SHARE, quantity=1), "regulator", "court")
    verdict = checked(world, BOB, BOND, 10)
    trade = instruct("sse", [leg("bob", "carol", BOND, 10)], origin=Origin.VENUE)
    world.do([trade, settle(trade.id, "sse")], "sse")
    assert verdict == ("ok", 1_000)


@pytest.mark.parametrize(
    ("party", "kind", "scope", "most"),
    [
        (BOB, Affirm, {"register": b"CSDC"}, 0),
        (BOB, Affirm, {"most_amount": 70}, 70),
        (BOB, Affirm, {"most_amount": 70, "effect": Effect.ALLOW}, 70),
        (CAROL, Affirm, {"effect": Effect.ALLOW}, 0),
        (SSE, Instruct, {"most_amount": 1}, 1),
    ],
    ids=range(5),
)
def test_the_check_gives_the_greatest_amount_that_permissions_let_settle(party, kind, scope, most):
    world = two_venues()
    bar(world, party, kind, **scope)
    assert checked(world, BOB, BOND, most + 1) == ("restricted", most)
    for amount in filter(None, (most + 1, most)):
        trade = instruct("sse", [leg("bob", "carol", BOND, amount)], origin=Origin.VENUE)
        assert world.judged([trade, settle(trade.id, "sse")], "sse")[0] == ("ok" if amount == most else "not_permitted")
