"""Payments that meet a restriction, a closed register, a parked task or a delay (docs/reference/protocol/contracts.md).

A forward sells 20 units of a security to its first side, for 99.50.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import IssueClaim, TrustIssuer
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import agreed, forward, row_of
from tests.market.features.contracts.endings import ALICE, BOB, bullet, finish, leave, market, on, sign
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.faults.broken_tasks import break_task as break_task
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY, at

RUNNING, LATE = ContractStatus.RUNNING, ContractStatus.LATE
CSDC = account("csdc")


@pytest.mark.parametrize(
    "rules",
    [RestrictTransfers(ISSUER, NEW_SHARE, CASH), SetHolderRules(CSDC, NEW_SHARE, ("qualified",))],
    ids=["restriction", "holder rules"],
)
def test_a_seller_neither_delivers_nor_defaults_while_the_rules_of_a_successor_forbid_it(rules):
    world = with_outturns(market())
    identifier = sign(world, forward(currency=asset_text(SHARE), maturityDate=on(1, "12:00"), gracePeriod="P0D"))
    world.do([Issue(SHARE, BOB, 20), rules], "issuer", "csdc")
    reorganise(world, terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1)))
    run(world, at(TODAY + 1, 14, 1))
    assert (row_of(world, identifier).status, world.free("bob", NEW_SHARE)) == (LATE, 20)


def test_rights_that_have_lapsed_without_a_price_are_paid_once_it_is_published():
    world = with_outturns(market())
    identifier = sign(world, forward(currency=asset_text(SHARE), maturityDate=on(1, "12:00")))
    reorganise(world, MANDATORY["lapse_of_rights"])
    run(world, at(TODAY + 1, 12, 30))
    assert row_of(world, identifier).status is LATE
    world.do(PublishValue(CSDC, asset_text(SHARE), TODAY, "6"), "csdc")
    assert finish(world, identifier) == ("ended", {CASH: 20 * 600 - 9_950}, {})


@pytest.mark.parametrize("first", ["alice", "bob"])
def test_a_late_seller_of_free_rights_owes_their_shares_if_its_buyer_could_have_elected_them(first):
    """Only Alice may hold the new share."""
    world = with_outturns(market())
    identifier = sign(world, forward(currency=asset_text(SHARE), maturityDate=on(0, "23:30")), first)
    claim = IssueClaim(CSDC, ALICE, "qualified", "yes", 0)
    trust = TrustIssuer(CSDC, "qualified", CSDC, True)
    world.do([trust, claim, SetHolderRules(CSDC, NEW_SHARE, ("qualified",))], "csdc")
    reorganise(world, terms_of(ReorganisationKind.EXERCISE, outturn(NEW_SHARE, 1)))
    assert {each.asset: each.total for each in row_of(world, identifier).owed} == {CASH: 9_950, NEW_SHARE: 20}


def test_under_version_4_nobody_defaults_while_the_buyer_may_not_hold_the_bonds():
    world = market(rules_version=4)
    identifier = sign(world, forward(maturityDate=on(0, "12:00"), gracePeriod="P0D"))
    world.do(SetHolderRules(CSDC, BOND, ("qualified",)), "csdc")
    run(world, at(TODAY, 13, 1))
    assert (row_of(world, identifier).status, world.free("alice", CASH)) == (LATE, 50_000)


def test_under_version_4_no_money_moves_while_the_bonds_are_suspended():
    world = market(rules_version=4)
    identifier = sign(world, forward(maturityDate=on(0, "12:00")))
    suspend(world, BOND)
    run(world, at(TODAY, 12, 1))
    assert (row_of(world, identifier).status, world.free("alice", CASH)) == (LATE, 50_000)


@pytest.mark.parametrize(("obstacle", "status"), [("", RUNNING), ("parked", LATE), ("closed register", LATE)])
def test_a_retry_collects_no_payment_whose_task_is_parked_or_whose_register_is_closed(break_task, obstacle, status):
    """Carol's late purchase of shares would fund Bob's payout, which is retried two minutes after midnight."""
    world = market()
    loan = bullet(notionalPrincipal="99.5", initialExchangeDate=on(0, "23:02"), maturityDate=on(9), gracePeriod="P2D")
    payout = agreed("bob", "alice", **loan)
    funding = agreed("carol", "bob", **forward(currency=asset_text(SHARE), maturityDate=on(0, "22:30")))
    world.do([payout, funding, Issue(SHARE, BOB, 20)], "alice", "bob", "carol", "issuer")
    for name in ("bob", "carol"):
        leave(world, name)
    run(world, at(TODAY, 23, 15))
    if obstacle == "parked":
        break_task(world, DueKind.CONTRACT, funding.id)
    elif obstacle:
        announce(world, MANDATORY["split"])
    run(world, at(TODAY, 23, 45))
    leave(world, "carol", 9_950)
    run(world, at(TODAY + 1, 0, 3))
    assert (row_of(world, payout.id).status, world.free("carol", CASH)) == (status, 9_950 * bool(obstacle))


def test_a_backlog_does_not_advance_the_clock_of_a_side_that_has_only_just_become_short():
    """Alice was short at 10:30. Bob is short at the retry, which runs ten minutes late."""
    world = market(due_per_block=1)
    identifier = sign(world, forward(maturityDate=on(0, "10:30")))
    leave(world, "alice")
    run(world, at(TODAY, 10, 45))
    leave(world, "alice", 9_950)
    leave(world, "bob", 0, BOND)
    crowd(world, at(TODAY, 11, 30), 1)
    for minute in (30, 40):
        world.wait_until(at(TODAY, 11, minute))
    clocks = {each.account: (each.time_ms, each.is_stopped) for each in row_of(world, identifier).clocks}
    assert clocks == {ALICE: (at(TODAY, 11, 30), True), BOB: (at(TODAY, 10, 30), False)}


def test_an_attempt_after_an_outage_is_not_repeated():
    """Bob has neither the bonds nor their redemption money. Each attempt that replaces the bonds costs 1 more."""
    world = market()
    sign(world, forward(notionalPrincipal2="1", maturityDate=on(1, "11:30")))
    leave(world, "bob", 0, BOND)
    leave(world, "bob")
    world.do(Issue(CASH, ISSUER, 200_000), "icbc")
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100), 200_000)
    run(world, at(TODAY + 1, 11))
    assert world.wait_until(at(TODAY + 1, 14)).due.cost == 8 + 1


@pytest.mark.parametrize(("settlement", "expected"), [("D", "over_limit"), ("S", "ok")])
def test_only_a_forward_that_delivers_its_legs_uses_credit_lines(settlement, expected):
    world = market()
    sides = [(side, money) for side in (ALICE, BOB) for money in (CASH, OTHER_CASH)]
    limits = [SetLimit(account("broker"), side, LimitKind.CREDIT, money, 0) for side, money in sides]
    world.do(limits, "broker", "alice", "bob")
    terms = forward(currency=asset_text(OTHER_CASH), deliverySettlement=settlement)
    assert world.judged(agreed(publishers=("auditor",), **terms), "alice", "bob")[0] == expected


@pytest.mark.parametrize(("kind", "status"), [("split", RUNNING), ("cash_merger", ContractStatus.DEFAULTED)])
def test_under_version_9_a_missed_tranche_is_deducted_only_if_it_is_still_owed_in_its_share(kind, status):
    """Alice lends 80 shares, and misses a tranche of 70, which a split has made 140."""
    world = with_outturns(market(rules_version=9))
    loan = {"contractType": "LAX", "currency": asset_text(SHARE), "notionalPrincipal": "80"}
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(1, "12:00")],
        "arrayNextPrincipalRedemptionPayment": ["70"],
        "arrayIncreaseDecrease": ["INC"],
    }
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), **loan, **tranche))
    reorganise(world, MANDATORY[kind])
    for asset in (SHARE, CASH):
        leave(world, "alice", 0, asset)
    run(world, at(TODAY + 1, 13, 1))
    assert row_of(world, identifier).status is status
    run(world, at(TODAY + 2, 0, 1))
    assert world.free("alice", SHARE) == (160 if kind == "split" else 0)
