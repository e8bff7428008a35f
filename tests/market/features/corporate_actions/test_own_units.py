"""An issuer that holds some of its own units funds only the payments to others, who are paid on time."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.actions import ActionKind, FundAction
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.features.corporate_actions.servicing import ISSUER, announced, coupon, fund, market, row_of
from tests.market.features.parties.customers import BROKER, CAROL, open_sub, owned, with_customer
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, affirm, instruct, leg

TERMS = {"kind": ActionKind.DIVIDEND, "asset": SHARE, "per": 1, "amount": 10}


@pytest.mark.parametrize("kind", [ActionKind.DIVIDEND, ActionKind.INTEREST, ActionKind.REDEMPTION])
@pytest.mark.parametrize(("versions", "paid"), [((7, 7), 10_000), ((6, 7), 10_000), ((6, 6), 0)])
def test_outside_holders_are_paid(kind, versions, paid):
    world = market(rules_version=versions[0])
    world.do(Issue(SHARE, ISSUER, 10), "issuer")
    fund(world, announced(world, **TERMS | {"kind": kind}), 20_000)
    world.rules_version = versions[1]
    world.pass_days(1.1)
    assert world.free("alice", CASH) - 50_000 == paid
    assert world.free("issuer", SHARE) == (0 if paid and kind is ActionKind.REDEMPTION else 10)


@pytest.mark.parametrize(("kind", "due"), [(ActionKind.DIVIDEND, 20_000), (ActionKind.INTEREST, 20_100)])
def test_another_account_of_the_company_earns_interest_but_no_dividend(kind, due):
    world = market()
    second = world.open("issuer", "issuer")
    registration = RegisterAccount(second, ISSUER, account("csdc"), Tier.INVESTOR, AccountKind.SEGREGATED)
    world.do([registration, Issue(SHARE, second, 10)], "issuer", "csdc")
    fund(world, action := announced(world, **TERMS | {"kind": kind}), due)
    world.pass_days(1.1)
    assert row_of(world, action).paid == due


def test_treasury_shares_that_were_sold_with_the_dividend_bring_a_claim():
    world = market()
    sale = instruct("issuer", [leg("issuer", "dave", SHARE, 10)], "dave", settle_day=TODAY + 2)
    world.do([Issue(SHARE, ISSUER, 10), sale, affirm(sale, "dave")], "issuer", "dave")
    fund(world, announced(world, **TERMS), 20_000)
    world.pass_days(3)
    assert (world.free("dave", CASH), world.free("issuer", CASH)) == (100, 79_900)


@pytest.mark.parametrize("custody", ["share", "sub-account", "own omnibus account"])
def test_treasury_shares_in_custody_hold_up_no_dividend(custody):
    world, by = with_customer(market()), "broker" if custody == "own omnibus account" else "issuer"
    asset = asset_id("DE0007164600@CSDC")
    world.do(Define(asset, AssetKind.SECURITY, 0, account(by), "A share"), by, "csdc")
    world.do(Issue(asset, BROKER, 60), by, "csdc")
    world.do([Allocate(BROKER, b"", CAROL, asset, 20), Allocate(BROKER, b"", ISSUER, asset, 10)], "broker")
    if custody == "sub-account":
        open_sub(world, ISSUER)
    action, due = replace(coupon(**TERMS | {"asset": asset}), by=account(by)), 300 if by == "broker" else 500
    world.do([Issue(CASH, account(by), due), action], by, "csdc", "icbc")
    world.do(FundAction(action.id, CASH, due), by)
    world.pass_days(1.1)
    assert (row_of(world, action).paid, owned(world, CASH)) == (due, 200)
    assert owned(world, CASH, ISSUER) == (100 if by == "broker" else 0)
