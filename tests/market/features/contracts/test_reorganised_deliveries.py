"""Late and failed contracts in a share that is reorganised (docs/reference/protocol/contracts.md#reorganisations).

Alice lends or buys. A result is the contract's last status, her gains, and the remaining obligations.
"""

from copy import copy
from functools import cache

import pytest

from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.features.contracts.rows import MarginRow
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, EndContract
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import IssueClaim, TrustIssuer
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.contracts.contracts import agreed, forward, row_of
from tests.market.features.contracts.endings import (
    BOB,
    bullet,
    debts,
    either_side_first,
    finish,
    leave,
    market,
    on,
    quote,
    secure,
    sign,
)
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

CSDC, SHARES = account("csdc"), asset_text(SHARE)
ONE_FOR_ONE = terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1))


@cache
def _market(**parameters):
    return with_outturns(market(**parameters))


@pytest.fixture
def world():
    return copy(_market())


def instalments(*changes):
    """The terms of a loan whose principal changes at these times by these amounts."""
    return {
        "contractType": "LAX",
        "arrayCycleAnchorDateOfPrincipalRedemption": [time for time, _ in changes],
        "arrayNextPrincipalRedemptionPayment": [str(abs(amount)) for _, amount in changes],
        "arrayIncreaseDecrease": ["INC" if amount > 0 else "DEC" for _, amount in changes],
    }


def test_a_borrower_of_shares_that_misses_an_instalment_after_a_cash_merger_owes_the_money_for_all(world):
    """A share has become 2.50."""
    loan = bullet(currency=SHARES, notionalPrincipal="20", initialExchangeDate=on(0, "12:00"), maturityDate=on(9))
    identifier = sign(world, loan | instalments((on(1, "12:00"), -8)) | {"dayCountConvention": "30U360"})
    reorganise(world, MANDATORY["cash_merger"])
    leave(world, "bob")
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 20 * 250})


def test_a_close_out_counts_a_dividend_after_a_split_on_the_new_units_only(world):
    """Bob owes 20 shares for 99.50. They become 40, which bring 0.03 each."""
    identifier = sign(world, forward(currency=SHARES, maturityDate=on(0, "23:00")))
    reorganise(world, MANDATORY["split"])
    open_trades.pay(world, "dividend", TODAY + 1, 4_000)
    run(world, at(TODAY + 2, 1))
    assert row_of(world, identifier).status.name == "DEFAULTED"
    assert debts(world) == {("bob", SHARE): 40, ("alice", CASH): (9_950 - 120, SHARE)}


@pytest.mark.parametrize("name", [None, "ORDER1@DESK"], ids=["unnamed", "named like an asset"])
def test_a_forward_delivers_the_successor_a_day_late(world, name):
    """The penalty of 1 % is less than a share, and less than 0.01."""
    costly = {"gracePeriod": "P0D", "delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
    terms = forward(currency=SHARES, notionalPrincipal2="0.5", maturityDate=on(0, "23:30"), contractID=name, **costly)
    identifier = sign(world, terms)
    reorganise(world, ONE_FOR_ONE)
    leave(world, "bob", 20, NEW_SHARE)
    assert finish(world, identifier) == ("ended", {CASH: -50}, {})
    assert world.free("alice", NEW_SHARE) == 1_020


@pytest.mark.parametrize(("is_merged", "first_retry"), [(False, 20), (True, 0)])
def test_late_deliveries_of_a_successor_are_not_made_jointly(world, is_merged, first_retry):
    """Carol owes Bob the 20 shares that he owes Alice. His delivery is retried at half past, and hers at 0:45."""
    sales = [
        agreed("alice", "bob", **forward(currency=SHARES, maturityDate=on(0, "23:30"))),
        agreed("bob", "carol", **forward(currency=SHARES, maturityDate=on(0, "23:45"))),
    ]
    world.do(sales, "alice", "bob", "carol")
    leave(world, "carol", 0, SHARE)
    if is_merged:
        reorganise(world, ONE_FOR_ONE)
    run(world, at(TODAY + 1, 0, 50))
    leave(world, "carol", 20, asset := NEW_SHARE if is_merged else SHARE)
    run(world, at(TODAY + 1, 1, 31))
    assert world.free("alice", asset) == 1_000 + first_retry
    run(world, at(TODAY + 1, 2, 31))
    assert world.free("alice", asset) == 1_020


def test_an_outturn_that_was_pledged_under_version_5_passes_without_its_holder_rules():
    world = copy(_market(rules_version=5))
    leave(world, "alice", 0, SHARE)
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(1, "12:00")))
    secure(world, identifier, "bob", {SHARE: 100})
    world.do(AgreeMargin(identifier, CASH, 10**6, eligible=(Eligible(SHARE, NO_RATE),)), "alice", "bob")
    quote(world, {SHARE: "2", NEW_SHARE: "2"})
    reorganise(world, ONE_FOR_ONE)
    world.rules_version = 10
    world.do(SetHolderRules(CSDC, NEW_SHARE, most_holders=4), "csdc")
    leave(world, "bob")
    assert finish(world, identifier) == ("defaulted", {}, {})
    assert world.free("alice", NEW_SHARE) == 50


def test_a_call_does_not_pass_to_a_lender_whose_own_pledge_has_lost_its_price(world):
    """Bob repays the whole loan at 2:30 while he is called for it. A second tranche is due later."""
    loan = bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(9), gracePeriod="P3D")
    identifier = sign(world, loan | instalments((on(1, "02:30"), -100), (on(5), 100)))
    world.do(AgreeMargin(identifier, CASH, eligible=(Eligible(SHARE, NO_RATE),)), "alice", "bob")
    run(world, at(TODAY, 13))
    secure(world, identifier, "alice", {SHARE: 10})
    leave(world, "bob")
    reorganise(world, ONE_FOR_ONE)
    run(world, at(TODAY + 1, 2, 15))
    assert [(x.debtor, x.amount) for x in world.row(MarginRow, MarginRow.key(identifier)).calls] == [(BOB, 10_000)]
    leave(world, "bob", 10_000)
    run(world, at(TODAY + 1, 3, 15))
    assert (world.row(MarginRow, MarginRow.key(identifier)).calls, world.holding("alice", CASH).locked) == ((), 0)


@pytest.mark.parametrize(("rules", "bonds", "owed_back"), [(6, 88, {}), (10, 100, {("alice", BOND): (12, NEW_SHARE)})])
def test_from_version_7_on_collateral_that_has_paid_one_debt_still_secures_another(rules, bonds, owed_back):
    """The 70 shares that Bob has borrowed become 30 new ones and 87.50. He has pledged 100 bonds at 1.00."""
    world = copy(_market(rules_version=rules))
    dates = {"initialExchangeDate": on(0, "12:00"), "maturityDate": on(1, "12:00")}
    identifier = sign(world, bullet(currency=SHARES, notionalPrincipal="70", **dates))
    secure(world, identifier, "bob", {BOND: 100})
    quote(world, {BOND: "1"})
    reorganise(world, MANDATORY["merger"])
    for asset in (CASH, NEW_SHARE):
        leave(world, "bob", 0, asset)
    assert finish(world, identifier) == ("defaulted", {BOND: bonds, CASH: -50}, {("bob", NEW_SHARE): 30} | owed_back)


def test_a_pledged_outturn_passes_without_its_holder_rules(world):
    leave(world, "alice", 0, SHARE)
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(1, "12:00")))
    secure(world, identifier, "bob", {SHARE: 100})
    reorganise(world, ONE_FOR_ONE)
    world.do(SetHolderRules(CSDC, NEW_SHARE, required=("kyc",)), "csdc")
    leave(world, "bob")
    assert (finish(world, identifier)[0], world.free("alice", NEW_SHARE)) == ("defaulted", 100)


def test_the_holder_rules_of_a_share_still_apply_to_a_forward_after_a_split(world):
    identifier = sign(world, forward(currency=SHARES, maturityDate=on(1, "12:00")))
    reorganise(world, MANDATORY["split"])
    leave(world, "bob", 40, SHARE)
    world.do(SetHolderRules(CSDC, SHARE, required=("kyc",)), "csdc")
    run(world, at(TODAY + 1, 12, 30))
    assert (row_of(world, identifier).status.name, world.free("bob", SHARE)) == ("LATE", 40)


@either_side_first
@pytest.mark.parametrize("due", [on(0, "23:30"), on(1, "00:30")], ids=["late", "due later"])
def test_lapsed_rights_are_owed_as_their_outturn_if_the_lender_may_hold_it(world, first, due):
    """Alice may hold the new share, and Bob may not."""
    loan = bullet(currency=SHARES, notionalPrincipal="20", initialExchangeDate=on(0, "12:00"), maturityDate=due)
    identifier = sign(world, loan, first)
    claims = [IssueClaim(CSDC, account(name), "kyc") for name in ("alice", "issuer")]
    world.do(
        [TrustIssuer(CSDC, "kyc", CSDC, True), *claims, SetHolderRules(CSDC, NEW_SHARE, required=("kyc",))], "csdc"
    )
    run(world, at(TODAY, 13))
    leave(world, "bob", 0, SHARE)
    reorganise(world, terms_of(ReorganisationKind.EXERCISE, outturn(NEW_SHARE, 1)))
    run(world, at(TODAY + 1, 0, 31))
    assert row_of(world, identifier).owed_to_by()[NEW_SHARE] == (20 if first == "alice" else -20)


def test_a_split_restates_the_credit_that_a_forward_uses(world):
    world.do(SetLimit(account("broker"), BOB, LimitKind.CREDIT, SHARE, 50), "broker", "bob")
    sign(world, forward(currency=SHARES))
    reorganise(world, MANDATORY["split"])
    assert [(row.limit, row.used) for _, row in world.books.rows(LimitRow)] == [(100, 40)]


def test_under_version_5_a_split_leaves_an_ended_contract_as_it_is():
    world = copy(_market(rules_version=5))
    world.do(EndContract(identifier := sign(world, forward(currency=SHARES))), "alice", "bob")
    before = row_of(world, identifier)
    reorganise(world, MANDATORY["split"])
    assert row_of(world, identifier) == before


def test_no_call_is_made_while_a_spin_off_leaves_the_pledged_share_without_a_price(world):
    """Bob's one share covers the loan, and is too few for a unit of the new one."""
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(9)))
    secure(world, identifier, "bob", {SHARE: 1})
    quote(world, {SHARE: "100"})
    world.do(AgreeMargin(identifier, CASH, eligible=(Eligible(SHARE, NO_RATE),)), "alice", "bob")
    reorganise(world, terms_of(ReorganisationKind.SPIN_OFF, outturn(NEW_SHARE, 2, 7)))
    run(world, at(TODAY + 1, 1, 30))
    assert (world.row(MarginRow, MarginRow.key(identifier)).calls, world.holding("bob", CASH).locked) == ((), 0)
