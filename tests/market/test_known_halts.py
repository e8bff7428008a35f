"""Blocks that stopped every node of a released version now have a result under that version too."""

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.chain.transactions import Lock, Release
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import agreed, begun, loan, run, told
from tests.market.market_world import SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, matched

CAROL, DEALER, DAVE = account("carol"), account("dealer"), account("dave")
TERMS = {"power": Power.CLAWBACK, "account": CAROL, "asset": SHARE, "target": DAVE}


def expired_in_a_backlog(rules_version):
    """A clawback of 1,000 locked shares has expired, and its task waits behind trades."""
    world = founded(rules_version=rules_version, due_per_block=2)
    world.do(calendar(), "operator")
    for _ in range(7):
        matched(world, calendar="TARGET")
    world.do(Lock(CAROL, SHARE, 1_000, DEALER), "carol")
    first = by_authority(**TERMS, expires_ms=at(TODAY, 14, 30))
    world.do(first, "regulator", "court")
    world.wait_until(at(TODAY, 15))
    return world, first.id


@pytest.mark.parametrize("rules_version", [4, 5])
def test_a_clawback_is_renewed_after_part_of_its_units_left(rules_version):
    world, first = expired_in_a_backlog(rules_version)
    world.do(Release(CAROL, SHARE, 300, DEALER), "dealer")
    world.do(by_authority(**TERMS), "regulator", "court")
    assert (world.free("dave", SHARE), world.row(OrderRow, first).status) == (300, OrderStatus.EXPIRED)
    assert check_invariants(world.version) == []
    world.do(Release(CAROL, SHARE, 700, DEALER), "dealer")
    assert world.free("dave", SHARE) == 1_000


@pytest.mark.parametrize(("rules_version", "reason"), [(4, "order_short"), (5, "ok")])
@pytest.mark.parametrize("released", [0, 300])
def test_a_renewal_that_had_a_result_keeps_it(rules_version, reason, released):
    world, _ = expired_in_a_backlog(rules_version)
    if released:
        world.do(Release(CAROL, SHARE, released, DEALER), "dealer")
    assert world.judged(by_authority(**TERMS, quantity=500), "regulator", "court")[0] == reason


def test_a_loan_of_version_4_without_a_rate_name_waits():
    world = founded(rules_version=4)
    terms = loan(
        contractType="LAX",
        arrayCycleAnchorDateOfPrincipalRedemption=["2029-03-05"],
        arrayNextPrincipalRedemptionPayment=["20"],
        arrayIncreaseDecrease=["DEC"],
        arrayCycleAnchorDateOfRateReset=[day_text(TODAY + 7)],
        arrayRate=["0.02"],
        arrayFixedVariable=["V"],
    )
    identifier = begun(world, agreed(publishers=("auditor",), **terms))
    assert run(world, identifier, at(TODAY + 7, 2)).status is ContractStatus.UNTOLD
    world.rules_version = 5
    assert run(world, identifier, at(TODAY + 7, 4)).status is ContractStatus.UNTOLD
    assert told(world, Tasks, "tasks", account("auditor")).lines == (), "no publisher can supply an unnamed rate"
    for side in ("alice", "bob"):
        [task] = told(world, Tasks, "tasks", account(side)).lines
        assert task.what == "end_contract"
        assert task.sentence.startswith("marketObjectCodeOfRateReset is missing from the terms")
