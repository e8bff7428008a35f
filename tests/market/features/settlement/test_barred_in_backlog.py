"""A backlog at the cut-off does not spare a side that lacks a permission or eligibility its penalty."""

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import DropPermission
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, RULES, price, run, sold
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import SHARE, account, founded
from tests.market.trading import TODAY, at, calendar

CUT_OFF_MS = at(TODAY, 16)


def bar_seller(world):
    deny(world, "alice", Instruct, Affirm)


def bar_buyer(world):
    world.do(SetHolderRules(account("csdc"), SHARE, required=("kyc",)), "csdc")


def barred_sale(bar, rules_version=10):
    """Both sides are funded. Three tasks, of which a block runs one, are due at the cut-off."""
    world = founded(rules_version=rules_version, due_per_block=1)
    world.do([calendar(), RULES, price("50")], "operator", "sse")
    sold(world, 1_000, 1)
    bar(world)
    crowd(world, CUT_OFF_MS, 3)
    run(world, CUT_OFF_MS)
    return world


def debtors(world):
    world.wait_until(CUT_OFF_MS + 2_000)
    run(world, at(TODAY, 17))
    return [row.debtor for _, row in world.books.rows(Penalty)]


@pytest.mark.parametrize(
    ("bar", "rules_version", "expected"), [(bar_seller, 10, [ALICE]), (bar_buyer, 10, [BOB]), (bar_seller, 9, [])]
)
def test_a_barred_side_pays_despite_a_backlog(bar, rules_version, expected):
    assert debtors(barred_sale(bar, rules_version)) == expected


def test_a_side_does_not_pay_if_its_permission_returns_in_time():
    world = barred_sale(bar_seller)
    world.do(DropPermission(account("operator"), "denied"), "operator", at_ms=CUT_OFF_MS + 999)
    assert debtors(world) == []


def test_a_side_does_not_pay_if_its_bar_has_ended_when_the_delayed_assessment_runs():
    world = barred_sale(lambda world: deny(world, "alice", Instruct, Affirm, until_ms=CUT_OFF_MS + 2_000))
    assert debtors(world) == []
