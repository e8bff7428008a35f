"""Pledged shares, and loans of shares, in a reorganisation (docs/reference/protocol/contracts.md#reorganisations)."""

import pytest

from p2pledger.market.features.contracts.rows import MarginRow, pledges_of
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, SecureContract
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import NO_RATE, read_rate
from tests.market.features.contracts.contracts import row_of, run
from tests.market.features.contracts.endings import BOB, bullet, finish, leave, market, on, quote, secure, sign
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise, with_outturns
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

HALF = read_rate("50%")
ONLY_QUALIFIED = SetHolderRules(account("csdc"), NEW_SHARE, ("qualified",))


def secured_loan():
    """Bob has pledged 70 shares and 5 bonds for a loan from tomorrow until the day after."""
    world = with_outturns(market())
    identifier = sign(world, bullet())
    secure(world, identifier, "bob", {SHARE: 70, BOND: 5})
    return world, identifier


@pytest.mark.parametrize(
    ("action", "pledges", "received"),
    [
        ("split", {SHARE: 140}, {}),
        ("spin_off", {SHARE: 70, NEW_SHARE: 20}, {NEW_SHARE: HALF}),
        ("merger", {NEW_SHARE: 30, CASH: 8_750}, {NEW_SHARE: HALF}),
        ("lapse_of_rights", {}, {}),
    ],
)
def test_outturns_stay_pledged_with_the_haircut_of_the_old_share(action, pledges, received):
    """The mark is missing, so no valuation moves money."""
    world, identifier = secured_loan()
    world.do(AgreeMargin(identifier, CASH, mark="MARK", eligible=(Eligible(SHARE, HALF),)), "alice", "bob")
    world.wait_until(at(TODAY, 23, 30))
    reorganise(world, MANDATORY[action])
    assert {asset: units for _, asset, units in pledges_of(world.books, identifier)} == pledges | {BOND: 5}
    haircuts = world.row(MarginRow, MarginRow.key(identifier)).haircuts
    assert {asset: haircuts[asset] for asset in (CASH, SHARE, *received)} == {CASH: NO_RATE, SHARE: HALF} | received


def test_outturns_pass_to_a_creditor_that_could_not_buy_them():
    world, identifier = secured_loan()
    reorganise(world, MANDATORY["merger"])
    world.do(ONLY_QUALIFIED, "csdc")
    leave(world, "bob")
    quote(world, {NEW_SHARE: "1.25"}, 1)
    assert (finish(world, identifier), world.free("alice", NEW_SHARE) - 428) == (("defaulted", {CASH: 8_750}, {}), 10)


@pytest.mark.parametrize(("share_ppm", "expected"), [(448, "holder_limit"), (449, "ok")])
def test_pledging_more_of_an_outturn_checks_the_whole_pledge(share_ppm, expected):
    """Alice has 285 of a million new shares. She would get Bob's 20 outturns, and 144 more."""
    world, identifier = secured_loan()
    reorganise(world, MANDATORY["spin_off"])
    world.do(Transfer(account("issuer"), BOB, NEW_SHARE, 144), "issuer")
    world.do(SetHolderRules(account("csdc"), NEW_SHARE, most_share_ppm=share_ppm), "csdc")
    assert world.judged(SecureContract(identifier, BOB, NEW_SHARE, 144), "bob")[0] == expected


@pytest.mark.parametrize("first", ["alice", "bob"])
@pytest.mark.parametrize(
    ("action", "owed"),
    [("split", {SHARE: 140}), ("spin_off", {SHARE: 70, NEW_SHARE: 20}), ("cash_merger", {CASH: 17_500})],
)
def test_a_late_return_of_borrowed_shares_is_owed_in_their_outturns(first, action, owed):
    world = with_outturns(market())
    days = {"initialExchangeDate": on(0, "12:00"), "maturityDate": on(0, "23:30"), "gracePeriod": "P5D"}
    identifier = sign(world, bullet(currency=asset_text(SHARE), notionalPrincipal="70", **days), first)
    run(world, identifier, at(TODAY, 12))
    leave(world, "bob", 0, SHARE)
    run(world, identifier, at(TODAY, 23, 30))
    reorganise(world, MANDATORY[action])
    assert {(each.payer, each.asset): each.total for each in row_of(world, identifier).owed} == {
        (BOB, asset): units for asset, units in owed.items()
    }
