"""Rights lapse while a trade, a repo or a debt owes them. The party that has not delivered or paid bears the loss."""

from dataclasses import replace

import pytest

from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.repos import RepoKind
from tests.market.features.corporate_actions.encumbered import price
from tests.market.features.corporate_actions.open_contracts import forward, payment, repo
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    with_outturns,
)
from tests.market.features.netting import house
from tests.market.interplay.delays import DELAYS, delay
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
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, at, leg, matched


def test_a_buyer_does_not_pay_for_rights_that_the_seller_kept_and_used() -> None:
    holds = {"alice": {RIGHTS: 290, CASH: 20_000}, "bob": {CASH: 20_000}}
    world = with_outturns(house.house(NettingMode.BOTH, central="dealer", **holds))
    house.publish(world, RIGHTS, "0.1")
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    terms = announce(world, MANDATORY["lapse_of_rights"], days=3)
    legs = [leg("alice", "bob", RIGHTS, 290), leg("bob", "alice", CASH, 2_900)]
    world.do(house.traded(legs, settle_day=TODAY + 1), "sse")  # Due two days before the deadline.
    world.do(Elect(account("alice"), terms.id, RIGHTS, 290), "alice")
    world.pass_days(9)
    alice, bob = ([world.holding(name, each).total for each in (NEW_SHARE, CASH)] for name in ("alice", "bob"))
    assert bob[0] or bob[1] >= 20_000, f"(new shares, money) of the seller: {alice}, of the buyer: {bob}"


def cleared(rights, buyers_cash):
    """Alice has sold Bob 290 rights at 0.10, which were due yesterday. The market's last price is 0.25."""
    holds = {"alice": {RIGHTS: 290, CASH: 20_000}, "bob": {CASH: 5_000 + buyers_cash}}
    world = with_outturns(house.house(NettingMode.BOTH, central="dealer", **holds))
    house.publish(world, RIGHTS, "0.1")
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    if not rights:
        world.do(Transfer(ALICE, DAVE, RIGHTS, 290), "alice")
    world.do(house.traded([leg("alice", "bob", RIGHTS, 290), leg("bob", "alice", CASH, 2_900)]), "sse")
    world.pass_days(1)
    house.publish(world, RIGHTS, "0.25", TODAY + 1)
    return world


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("has_closing_price", [False, True])
def test_a_failing_seller_pays_the_buyers_loss_through_the_central_counterparty(has_closing_price) -> None:
    world = cleared(rights=False, buyers_cash=10_000)
    if has_closing_price:
        closing_price(world, "0.25")
    before = cash(world)
    reorganise(world, LAPSE)
    world.pass_days(2)
    assert gains(world, before) == {"alice": -290 * 15, "bob": 290 * 15}
    assert not any(world.books.rows(Guarantee))


def test_a_failing_buyer_still_pays_the_central_counterparty() -> None:
    world = cleared(rights=True, buyers_cash=0)
    closing_price(world, "0.25")
    reorganise(world, LAPSE)
    world.do(Issue(CASH, BOB, 10_000), "icbc")
    before = cash(world)
    world.pass_days(2)
    assert gains(world, before) == {"alice": 2_900, "bob": -2_900}


@pytest.mark.quick_cases("trade-True")
@pytest.mark.parametrize("has_closing_price", [False, True])
@pytest.mark.parametrize("claim", [trade, debt])
def test_owed_rights_become_their_value_at_the_depositorys_price(claim, has_closing_price) -> None:
    world = with_outturns(founded())
    debtor, creditor, paid = claim(world)
    world.do(price(0, "9"), "auditor")  # Nobody else's price counts.
    if has_closing_price:
        closing_price(world, "0.25")
    before = cash(world)
    reorganise(world, LAPSE)
    world.pass_days(2)
    assert gains(world, before) == ({debtor: paid - 2_500, creditor: 2_500 - paid} if has_closing_price else {})


def test_a_buyer_that_holds_a_trade_back_gets_no_compensation() -> None:
    world = with_outturns(founded())
    trade = matched(world, [leg("alice", "bob", RIGHTS, 100)], settle_day=TODAY + 1)
    world.do(SetHold(trade, BOB, True), "bob")
    closing_price(world, "0.25")
    world.pass_days(1.1)
    before = cash(world)
    reorganise(world, LAPSE)
    world.refuse("instruction_closed", SetHold(trade, BOB, False), "bob")
    assert gains(world, before) == {}


def test_a_late_forward_delivers_the_value_of_its_rights() -> None:
    world = with_outturns(founded())
    forward(world, "dave", 1)  # 70 rights for 140.00, which Dave does not have.
    closing_price(world, "2.5")
    world.do(Issue(CASH, DAVE, 10_000), "icbc")
    world.pass_days(1.1)
    before = cash(world)
    reorganise(world, LAPSE)
    world.pass_days(1)
    assert gains(world, before) == {"dave": -3_500, "bob": 3_500}


def test_a_repo_buyer_that_exercises_the_collateral_returns_its_value() -> None:
    world = with_outturns(founded())
    world.do(price(0, "2"), "auditor")
    before = cash(world)
    repo(world, RepoKind.TITLE_TRANSFER, days=2)
    closing_price(world, "2")
    terms = announce(world, LAPSE)
    world.do(Elect(BOB, terms.id, RIGHTS, 100), "bob")
    world.pass_days(3)
    assert gains(world, before) == {"alice": 20_000, "bob": -20_000 - 86 * 7}


@pytest.mark.quick_cases("sold_cum_rights")
@pytest.mark.parametrize("claim", [lent, sold_cum_rights])
def test_rights_that_are_not_passed_on_in_time_are_paid_for(claim) -> None:
    """Each of 100 shares brings three rights, which split in two before they lapse at 0.25."""
    world = with_outturns(founded())
    world.do(price(0, "2"), "auditor")
    debtor, creditor = claim(world)
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(1.1)
    reorganise(world, replace(MANDATORY["split"], asset=NEW_SHARE, outturns=(outturn(NEW_SHARE, 2),)))
    closing_price(world, "0.25", NEW_SHARE, TODAY + 2)
    before = cash(world)
    reorganise(world, replace(LAPSE, asset=NEW_SHARE, outturns=(outturn(BOND, 1),)))
    world.pass_days(3)
    assert gains(world, before) == {debtor: -600 * 25, creditor: 600 * 25}


@pytest.mark.quick_cases("evening-BOTH-stop")
@pytest.mark.parametrize("how", DELAYS)
@pytest.mark.parametrize("mode", NettingMode, ids=lambda mode: mode.name)
@pytest.mark.parametrize("until_ms", [at(TODAY + 1, 21), at(TODAY + 2, 5)], ids=["evening", "next morning"])
def test_a_trade_that_was_due_before_the_deadline_settles_in_time_for_an_election(mode, how, until_ms) -> None:
    """The delay covers the market hours on the day of both, and ends before the market opens again."""
    world = with_outturns(house.house(mode, alice={RIGHTS: 290}, bob={CASH: 20_000}))
    house.join(world, "alice", "bob")
    terms = announce(world, LAPSE, days=1)
    legs = [leg("alice", "bob", RIGHTS, 290), leg("bob", "alice", CASH, 2_900)]
    world.do(house.traded(legs, settle_day=TODAY + 1), "sse")
    delay(world, how, at(TODAY, 23), at(TODAY + 1, 20) if how == "none" else until_ms)
    world.do(Elect(BOB, terms.id, RIGHTS, 290), "bob")
    world.pass_days(2)
    assert (world.free("alice", CASH), world.free("bob", NEW_SHARE)) == (2_900, 250)
