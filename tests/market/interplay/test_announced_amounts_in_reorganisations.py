"""Market claims and announced payments state quantities of a security, and follow its reorganisations."""

import pytest

from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    Kind,
    announce,
    carry_out,
    dated,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg, salt

ISSUER = account("issuer")
RATIOS = pytest.mark.parametrize(("new", "old"), [(1, 10), (10, 1)], ids=["1 for 10", "10 for 1"])


@RATIOS
def test_an_ex_dividend_buyer_passes_on_exactly_the_dividend_that_it_got(new, old) -> None:
    """The ex-date and the split are on day 1, and the dividend of 0.20 has its record date on day 2."""
    world, day = with_outturns(founded()), TODAY + 1
    dividend = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, SHARE, 1, CASH, 20, day + 1, day + 2, ex_day=day)
    world.do(dividend, "issuer", "csdc")
    world.do(FundAction(dividend.id, CASH, 400_000), "issuer")
    world.do(dated(world, terms_of(Kind.SPLIT, outturn(SHARE, new, old)), 1), "issuer", "csdc")
    legs = [leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 10_000)]
    trade = instruct("alice", legs, "bob", trade_day=day, settle_day=day)
    world.do([trade, affirm(trade, "bob")], "alice", "bob", at_ms=at(day, 10))
    world.pass_days(7)
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (1_000 * new // old, 40_000)


@RATIOS
def test_a_split_does_not_change_the_principal_of_a_called_bond(new, old) -> None:
    """The call at 1.00 is announced and funded first. A serviced bond's redemption does follow a split."""
    world = with_outturns(founded())
    call = AnnounceAction(ISSUER, salt(), ActionKind.REDEMPTION, BOND, 10, CASH, 1_000, TODAY + 7, TODAY + 8)
    world.do(call, "issuer", "csdc")
    world.do(FundAction(call.id, CASH, 200_000), "issuer")
    world.do(dated(world, terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND), 1), "issuer", "csdc")
    world.pass_days(40)
    assert (world.free("alice", BOND), world.free("alice", CASH) - 50_000) == (0, 100_000)


def bought_ex_dividend(world):
    """Bob has bought 1,000 shares for 100.00 on day 1, without the dividend of 0.20 whose record date is day 2."""
    day = TODAY + 1
    dividend = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, SHARE, 1, CASH, 20, day + 1, day + 2, ex_day=day)
    world.do(dividend, "issuer", "csdc")
    world.do(FundAction(dividend.id, CASH, 400_000), "issuer")
    legs = [leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 10_000)]
    trade = instruct("alice", legs, "bob", trade_day=day, settle_day=day)
    world.do([trade, affirm(trade, "bob")], "alice", "bob", at_ms=at(day, 10))
    world.pass_days(0.1)


@pytest.mark.quick_cases("reverse_split")
@pytest.mark.parametrize("action", MANDATORY)
def test_an_ex_dividend_seller_gets_the_dividend_of_a_holder_after_any_reorganisation(action) -> None:
    """Carol has kept her 1,000 shares. A partial call may draw one more or less of hers."""
    world = with_outturns(founded())
    bought_ex_dividend(world)
    assert carry_out(world, announce(world, MANDATORY[action])).lapsed == ""
    before = {name: world.free(name, CASH) for name in ("alice", "carol")}
    world.pass_days(4)
    seller, holder = (world.free(name, CASH) - cash for name, cash in before.items())
    assert holder == 20 * world.free("carol", SHARE)
    assert abs(seller - holder) <= 20 * (action == "partial_call")


@pytest.mark.quick_cases("7-4-3")
@pytest.mark.parametrize("kind", [ActionKind.INTEREST, ActionKind.AMORTISATION, ActionKind.REDEMPTION])
@pytest.mark.parametrize(("new", "old"), [(7, 4), (1, 8)])
def test_an_uneven_split_changes_no_announced_interest_or_principal(kind, new, old) -> None:
    world = with_outturns(founded())
    rate = {"rate": read_rate("10%"), "days": 1, "year_days": 2} if kind is ActionKind.INTEREST else {}
    payment = AnnounceAction(ISSUER, salt(), kind, BOND, 5, CASH, 500, TODAY + 2, TODAY + 3, **rate)
    world.do(payment, "issuer", "csdc")
    world.do(FundAction(payment.id, CASH, 200_000), "issuer")
    announce(world, terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND), 1)
    world.pass_days(4)
    assert world.free("alice", CASH) - 50_000 == (5_000 if rate else 100_000)


def test_a_split_lapses_if_an_announced_payment_cannot_be_restated() -> None:
    world = with_outturns(founded())
    call = AnnounceAction(ISSUER, salt(), ActionKind.REDEMPTION, BOND, 2**63, CASH, 2**63, TODAY + 7, TODAY + 8)
    world.do(call, "issuer", "csdc")
    split = announce(world, terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND))
    assert carry_out(world, split).lapsed == f"the terms of action {call.id.hex()[:8]} would exceed 64 bits"


@pytest.mark.slow
@pytest.mark.parametrize("step", [Step.WAIT, Step.CHECK, Step.CONVERT_POSITIONS, Step.FOLLOW], ids=lambda x: x.name)
def test_a_claim_and_a_call_of_version_5_follow_a_split_that_ends_under_version_6(step) -> None:
    world = with_outturns(founded(rules_version=5, due_per_block=1))
    bought_ex_dividend(world)
    call = AnnounceAction(ISSUER, salt(), ActionKind.REDEMPTION, SHARE, 1, CASH, 100, TODAY + 7, TODAY + 8)
    world.do(call, "issuer", "csdc")
    world.do(FundAction(call.id, CASH, 200_000), "issuer")
    carry_out(world, announce(world, MANDATORY["split"]), step)
    world.rules_version = 6
    world.pass_days(9)
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (60_000 + 2_000 * 20, 40_000 + 100_000)
