"""Trust limits apply on every route, and credit limits wherever units are due later."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.limits import LimitUsage
from p2pledger.primitives.market.contracts import EndContract
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.market.repos import EndRepo
from tests.market.credit_world import figures, grant
from tests.market.features.corporate_actions.reorganising import outturn
from tests.market.features.exchange.venue import listed
from tests.market.market_world import BOND, CASH, account
from tests.market.trades.routes import WAYS, prepare
from tests.market.trading import TODAY, salt


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("limit", "result"), [(1_009, "over_limit"), (1_010, "ok")])
def test_a_trust_limit_applies_on_every_route(way, limit, result):
    world = listed()
    grant(world, LimitKind.TRUST, "bob", "bob", BOND, limit)
    assert world.judged(prepare(world, way), "alice", "bob")[0] == result


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("kind", "grantor"), [(LimitKind.CREDIT, "broker"), (LimitKind.COUNTERPARTY, "alice")])
def test_only_a_trade_that_is_not_prefunded_needs_credit(way, kind, grantor):
    world = listed()
    grant(world, kind, grantor, "bob", CASH, 999)
    expected = "over_limit" if way in ("instruction", "forward", "repo") else "ok"
    assert world.judged(prepare(world, way), "alice", "bob")[0] == expected


@pytest.mark.quick_cases("False-forward")
@pytest.mark.parametrize("way", ["forward", "repo"])
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_line_is_used_until_delivery_or_cancellation(way, is_cancelled):
    world = listed()
    grant(world, LimitKind.CREDIT, "broker", "bob", CASH, 1_999)
    [trade] = prepare(world, way)
    world.do(trade, "alice", "bob")
    world.refuse("over_limit", replace(trade, salt=salt()), "alice", "bob")
    world.refuse("over_limit", prepare(world, "instruction"), "bob")
    if is_cancelled:
        world.do(EndContract(trade.id) if way == "forward" else EndRepo(trade.id, day=TODAY + 1), "alice", "bob")
    else:
        world.pass_days(8)
    assert figures(world, "credit") == (1_999, 0, 1_000, 1_000)
    assert not any(world.books.rows(LimitUsage))


@pytest.mark.parametrize("way", ["forward", "repo"])
def test_the_usage_follows_a_split(way):
    world = listed()
    grant(world, LimitKind.CREDIT, "broker", "alice", BOND, 15)
    world.do(prepare(world, way), "alice", "bob")
    world.do(
        AnnounceReorganisation(account("issuer"), salt(), ReorganisationKind.SPLIT, BOND, TODAY, (outturn(BOND, 2),)),
        "issuer",
        "csdc",
    )
    world.pass_days(2)
    assert figures(world, "credit") == (30, 20, 20, 0)
    world.pass_days(6)
    assert figures(world, "credit") == (30, 0, 20, 20)
