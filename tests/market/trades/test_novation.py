"""A novation makes the central counterparty a side of two new repos, so it meets the checks of an opening."""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.repos import NovateRepo, OpenRepo
from tests.market.credit_world import grant
from tests.market.features.corporate_actions.servicing import market
from tests.market.features.repo.repos import BOTH, CAROL, TERMS, publish, repo
from tests.market.market_world import BOND, CASH
from tests.market.trades.routes import bar
from tests.market.trading import TODAY, calendar


@pytest.mark.parametrize(
    ("is_barred", "credit", "reason"),
    [(False, 9_000, "ok"), (False, 8_999, "over_limit"), (True, 9_000, "not_permitted")],
)
def test_bars_and_limits_apply_to_a_central_counterparty(is_barred, credit, reason):
    world = market()
    world.do([calendar(), TERMS, replace(TERMS, other=CAROL), replace(TERMS, by=CAROL)], "operator", "carol", *BOTH)
    publish(world, 0, "1")
    grant(world, LimitKind.CREDIT, "broker", "alice", BOND, 100)
    grant(world, LimitKind.CREDIT, "broker", "carol", CASH, credit)
    world.do(made := repo(start_day=TODAY + 1), *BOTH)
    if is_barred:
        bar(world, CAROL, OpenRepo, NovateRepo, register=b"ICBC")
    assert world.judged(NovateRepo(made.id, CAROL), "carol", *BOTH)[0] == reason
