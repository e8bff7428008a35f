"""One unit of another asset is frozen at a member. Its trades settle, so a venue's pre-trade check should pass them."""

import pytest

from p2pledger.market.execution.transition import simulate
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import LimitKind, ReserveUnits, SetLimit
from p2pledger.primitives.market.instructions import Affirm, Instruct, Origin
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect
from tests.market.authority import by_authority
from tests.market.credit_world import BOB, CAROL, SSE, checked, two_venues
from tests.market.market_world import BOND, SHARE, account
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


@pytest.mark.quick_cases("account-700-700")
@pytest.mark.parametrize(("reserved", "most"), [(0, 700), (700, 700), (701, 0)])
@pytest.mark.parametrize("subject", ["account", "party"])
def test_partial_freezes_leave_the_rest_available(subject, reserved, most):
    world = two_venues()
    if reserved:
        world.do(ReserveUnits(SSE, BOB, BOND, reserved), "sse")
    for quantity in 100, 200:
        freeze = by_authority(power=Power.PARTIAL_FREEZE, asset=BOND, quantity=quantity, **{subject: BOB})
        world.do(freeze, "regulator", "court")
    for amount, verdict, reason in [(most + 1, "restricted", "order_stops"), (most, "ok", "ok")][: 1 + bool(most)]:
        assert checked(world, BOB, BOND, amount) == (verdict, most)
        trade = instruct("sse", [leg("bob", "carol", BOND, amount)], origin=Origin.VENUE)
        assert world.judged([trade, settle(trade.id, "sse")], "sse")[0] == reason


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        (SetLimit(CAROL, CAROL, LimitKind.TRUST, BOND, 1_005), "over_limit"),
        (SetLimit(CAROL, BOB, LimitKind.COUNTERPARTY, BOND, 5), "over_limit"),
        (SetHolderRules(account("csdc"), BOND, most_holders=3), "holder_limit"),
    ],
    ids=["trust", "counterparty", "holders"],
)
def test_a_simulation_applies_the_rules_of_the_receiver(rule, reason):
    world = two_venues()
    world.do(rule, "carol", "csdc")
    trade = instruct("sse", [leg("bob", each, BOND, 10) for each in ("carol", "broker")], origin=Origin.VENUE)
    signed = world.signed([trade, settle(trade.id, "sse")], "sse")
    context = {"height": world.height + 1, "time_ms": world.now_ms + 1, "spec": world.spec, "rules_version": 7}
    assert simulate(world.version, signed, **context).receipt.reason.title == reason
