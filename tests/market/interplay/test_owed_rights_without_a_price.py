"""Rights lapse while they are owed, and their depository has published no price for them. The debtor still pays."""

from dataclasses import replace

import pytest

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import SecureContract
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.repos import RepoKind
from p2pledger.primitives.names import asset_text
from tests.market.features.corporate_actions.encumbered import loan, price
from tests.market.features.corporate_actions.open_contracts import forward, payment, repo
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.parties.customers import open_sub, with_customer
from tests.market.interplay.linked_events import tasks
from tests.market.interplay.owed_rights import (
    ALICE,
    BOB,
    DAVE,
    LAPSE,
    RIGHTS,
    cash,
    closing_price,
    debt,
    gains,
    lent,
    sold_cum_rights,
    trade,
)
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, instruct, leg, matched

FREE = terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1, 2))
"""Two rights bring a share, without a subscription price."""


@pytest.fixture
def world():
    world = with_outturns(founded())
    world.do(price(0, "2"), "auditor")
    return world


@pytest.mark.quick_cases("trade-0.36-2500")
@pytest.mark.parametrize(("share_price", "value"), [("0.36", 2_500), ("0.05", 0)])
@pytest.mark.parametrize("claim", [trade, debt])
def test_rights_are_worth_what_their_exercise_gains(world, claim, share_price, value) -> None:
    """29 rights buy 25 shares at 0.07."""
    debtor, creditor, paid = claim(world)
    closing_price(world, share_price, NEW_SHARE)
    before = cash(world)
    reorganise(world, LAPSE)
    world.pass_days(2)
    assert gains(world, before) == ({debtor: paid - value, creditor: value - paid} if value else {})


def value_later(world, debtor, value, rights=RIGHTS, **terms):
    """The rights lapse without any price, which is published 5 days late. Return the gains until then and after."""
    before, lapse = cash(world), reorganise(world, replace(LAPSE, asset=rights, **terms))
    world.pass_days(5)
    meanwhile, before = gains(world, before), cash(world)
    assert any("the depository publishes their last price" in str(line) for line in tasks(world, debtor))
    closing_price(world, value, rights, lapse.record_day)
    world.pass_days(1)
    assert not any(world.books.rows(Obligation))
    return meanwhile, gains(world, before)


@pytest.mark.quick_cases("2")
@pytest.mark.parametrize("value", [0, 2])
def test_a_debt_of_rights_without_any_price_waits_for_one(world, value) -> None:
    debt(world)
    paid = {"alice": -10_000 * value, "bob": 10_000 * value} if value else {}
    assert value_later(world, "alice", str(value)) == ({}, paid)


@pytest.mark.slow
def test_a_forward_in_rights_without_any_price_waits_for_one(world) -> None:
    forward(world, "alice", 2)  # 70 rights for 140.00.
    assert value_later(world, "alice", "2.5") == ({}, {"alice": -3_500, "bob": 3_500})


@pytest.mark.quick_cases("sold_cum_rights")
@pytest.mark.parametrize("claim", [lent, sold_cum_rights])
def test_rights_that_are_not_passed_on_wait_for_their_price(world, claim) -> None:
    """Each of 100 shares brings three rights."""
    debtor, creditor = claim(world)
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(1.1)
    if claim is lent:
        world.do(Transfer(DAVE, BOB, SHARE, 100), "dave")
    _, paid = value_later(world, debtor, "0.25", NEW_SHARE, outturns=(outturn(BOND, 1),))
    assert paid == {debtor: -300 * 25, creditor: 300 * 25}


def test_a_repo_buyer_owes_collateral_that_has_lapsed_without_any_price(world) -> None:
    repo(world, RepoKind.TITLE_TRANSFER, days=10)
    world.pass_days(8)  # The agreed price is too old for a lapse.
    _, paid = value_later(world, "bob", "1.5")
    assert paid == {"bob": -15_000, "alice": 15_000}


def test_a_repo_buyer_that_exercises_the_collateral_returns_its_agreed_value(world) -> None:
    before = cash(world)
    repo(world, RepoKind.TITLE_TRANSFER, days=2)
    terms = announce(world, LAPSE)
    world.do(Elect(BOB, terms.id, RIGHTS, 100), "bob")
    world.pass_days(3)
    assert gains(world, before) == {"alice": 20_000, "bob": -20_000 - 86 * 7}


def test_a_repo_buyer_pays_for_the_rights_that_the_collateral_has_earned(world) -> None:
    """Each of 100 shares brings three rights, for which only the publisher of the agreement has a price."""
    lent(world)
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(1.1)
    world.do(price(1, "0.25", NEW_SHARE), "auditor")
    before = cash(world)
    reorganise(world, replace(LAPSE, asset=NEW_SHARE, outturns=(outturn(BOND, 1),)))
    world.pass_days(3)
    assert gains(world, before) == {"bob": -300 * 25, "alice": 300 * 25}


@pytest.mark.parametrize("is_qualified", [True, False])
def test_a_seller_that_exercises_free_rights_delivers_the_shares_if_the_buyer_could_have(world, is_qualified) -> None:
    matched(world, [leg("alice", "bob", RIGHTS, 100), leg("bob", "alice", CASH, 1_000)], settle_day=TODAY + 2)
    before, terms = cash(world), announce(world, FREE)
    world.do(Elect(ALICE, terms.id, RIGHTS, 100), "alice")
    if not is_qualified:
        world.do(SetHolderRules(account("csdc"), NEW_SHARE, required=("qualified",)), "csdc")
    world.pass_days(3)
    assert world.free("bob", NEW_SHARE) == 50 * is_qualified
    assert gains(world, before) == ({"alice": 1_000, "bob": -1_000} if is_qualified else {})


def test_a_repo_buyer_that_exercises_free_rights_returns_the_shares(world) -> None:
    repo(world, RepoKind.TITLE_TRANSFER, days=2)
    terms = announce(world, FREE)
    world.do(Elect(BOB, terms.id, RIGHTS, 100), "bob")
    world.pass_days(3)
    assert (world.free("alice", NEW_SHARE), world.free("bob", NEW_SHARE)) == (50, 0)


def test_a_market_claim_on_free_rights_brings_their_outturn(world) -> None:
    sold_cum_rights(world)
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(1.1)
    terms = announce(world, terms_of(Kind.EXERCISE, outturn(CASH, "0.25"), asset=NEW_SHARE))
    world.do(Elect(ALICE, terms.id, NEW_SHARE, 300), "alice")
    before = cash(world)
    world.pass_days(4)
    assert gains(world, before) == {"bob": 300 * 25}


def test_a_forward_that_is_due_after_the_deadline_delivers_the_value_of_its_rights(world) -> None:
    forward(world, "alice", 2)  # 70 rights for 140.00.
    closing_price(world, "2.5")
    before = cash(world)
    reorganise(world, LAPSE)
    world.pass_days(3)
    assert gains(world, before) == {"alice": -3_500, "bob": 3_500}


def test_retained_collateral_secures_the_value_of_the_rights(world) -> None:
    """Dave has neither the rights that he has borrowed nor money, so Alice retains his collateral."""
    made = loan(ALICE, DAVE, 2, currency=asset_text(RIGHTS), notionalPrincipal="70", gracePeriod="P0D")
    world.do(Transfer(account("issuer"), DAVE, NEW_SHARE, 500), "issuer")
    world.do([made, SecureContract(made.id, DAVE, NEW_SHARE, 500)], "alice", "dave")
    world.pass_days(1.1)
    world.do(Transfer(DAVE, BOB, RIGHTS, 70), "dave")
    world.pass_days(3)
    closing_price(world, "2.5", day=TODAY + 4)
    reorganise(world, LAPSE)
    world.pass_days(2)
    assert (DAVE, CASH) in {(row.debtor, row.asset) for _, row in world.books.rows(Obligation)}
    assert world.holding("alice", NEW_SHARE).total == 500


def test_free_rights_follow_the_eligibility_of_the_customer_and_not_of_its_broker(world) -> None:
    """The issuer is always eligible."""
    buyer = open_sub(with_customer(world), account("issuer"))
    sale = instruct("alice", [Leg(ALICE, buyer, RIGHTS, 100), Leg(buyer, ALICE, CASH, 9)], settle_day=TODAY + 2)
    world.do([Issue(CASH, buyer, 9), sale, replace(affirm(sale, "broker"), account=buyer)], "alice", "broker", "icbc")
    world.do(Elect(ALICE, announce(world, FREE).id, RIGHTS, 100), "alice")
    world.do(SetHolderRules(account("csdc"), NEW_SHARE, required=("qualified",)), "csdc")
    world.pass_days(3)
    assert world.books.holding(NEW_SHARE, buyer).free == 50
