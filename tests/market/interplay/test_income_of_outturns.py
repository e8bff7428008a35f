"""A claim on units earns the income of its agreed term, also that of their outturns, however late the ledger runs."""

import pytest

from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.repos import IncomeTo, OpenRepo, RepoKind
from tests.market.features.corporate_actions.encumbered import price
from tests.market.features.corporate_actions.open_contracts import AGREEMENT, forward, repo
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, salt

ALICE, BOB, CAROL, DAVE, ISSUER = map(account, ("alice", "bob", "carol", "dave", "issuer"))
SPLIT = terms_of(Kind.SPLIT, outturn(SHARE, 2))
ACTIONS = {
    "merger": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2)), NEW_SHARE),
    "spin-off": (terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2)), NEW_SHARE),
    "split": (SPLIT, SHARE),
}


def lent(world):
    repo(world, RepoKind.TITLE_TRANSFER, days=30)
    return "alice", 900


def borrowed(world):
    world.do([Lock(CAROL, SHARE, 1_000, ALICE), Issue(CASH, CAROL, 1_000)], "carol", "icbc")
    owed(world, (CAROL, BOB, 100), asset=SHARE)
    return "bob", 0


def dividend(world, asset, day):
    terms = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, asset, 1, CASH, 1, day, day + 1)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, CASH, 1_000_000), "issuer")


def market(**terms):
    world = with_outturns(founded(**terms))
    world.do(price(0, "2"), "auditor")
    return world


@pytest.mark.slow
@pytest.mark.parametrize("has_outage", [False, True], ids=["in time", "outage"])
@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize("claim", [lent, borrowed])
def test_a_claim_on_100_shares_earns_the_later_dividend_of_their_outturns(claim, action, has_outage) -> None:
    world, (terms, asset) = market(), ACTIONS[action]
    creditor, own = claim(world)
    announce(world, terms)
    dividend(world, asset, TODAY + 2)
    before = world.free(creditor, CASH)
    if has_outage:
        world.wait_until(at(TODAY + 4))
    world.pass_days(7)
    assert world.free(creditor, CASH) - before == 2 * (100 + own)


@pytest.mark.slow
@pytest.mark.parametrize("has_outage", [False, True], ids=["in time", "outage"])
@pytest.mark.parametrize("terms", [SPLIT, terms_of(Kind.MERGER, outturn(CASH, "0.01"))], ids=["split", "merger"])
def test_the_other_collateral_of_a_repo_earns_its_dividend_once(terms, has_outage) -> None:
    world = market()
    lent(world)
    reorganise(world, ACTIONS["spin-off"][0])
    announce(world, terms)
    dividend(world, NEW_SHARE, TODAY + 2)
    before = world.free("alice", CASH)
    if has_outage:
        world.wait_until(at(TODAY + 4))
    world.pass_days(5)
    assert world.free("alice", CASH) - before == 2_000 + 900 * (terms is not SPLIT)


@pytest.mark.quick_cases("outage-late end")
@pytest.mark.parametrize(
    ("start", "end", "can_repay", "income"),
    [(0, 2, True, 0), (0, 2, False, 100), (2, 9, True, 100), (3, 9, True, 0)],
    ids=["late end", "late seller", "late start", "later start"],
)
@pytest.mark.parametrize("has_outage", [False, True], ids=["in time", "outage"])
def test_a_pledge_passes_on_the_income_of_its_agreed_term(has_outage, start, end, can_repay, income) -> None:
    """The record date is day 2."""
    world, days = market(), {"start_day": TODAY + start, "end_day": TODAY + end}
    pledge = OpenRepo(ALICE, BOB, salt(), RepoKind.PLEDGED_REPO, SHARE, 100, CASH, income=IncomeTo.BUYER, **days)
    world.do([AGREEMENT, pledge], "alice", "bob")
    dividend(world, SHARE, TODAY + 2)
    world.pass_days(1)
    if not can_repay:
        world.do(Transfer(ALICE, DAVE, CASH, world.free("alice", CASH)), "alice")
    if has_outage:
        world.wait_until(at(TODAY + 4))
    world.pass_days(10)
    assert world.free("bob", CASH) + 16_000 * (not can_repay) == 50_000 + income


@pytest.mark.slow
@pytest.mark.parametrize("delay", ["none", "outage", "fail"])
@pytest.mark.parametrize("action", ACTIONS)
def test_a_forward_buyer_gets_the_dividends_since_the_delivery_was_due(action, delay) -> None:
    """70 shares are due on day 1. The dividends of days 0 and 1 are on the old units, that of day 3 on the new ones."""
    world, (terms, asset) = market(), ACTIONS[action]
    forward(world, "carol", 1)
    for day, each in ((0, SHARE), (1, SHARE), (3, asset)):
        dividend(world, each, TODAY + day)
    announce(world, terms, 2)
    if delay == "outage":
        world.wait_until(at(TODAY + 5))
    elif delay == "fail":
        world.do(Transfer(BOB, DAVE, CASH, 50_000), "bob")
        world.pass_days(5)
        world.do(Transfer(DAVE, BOB, CASH, 50_000), "dave")
    world.pass_days(5)
    assert (world.free("bob", asset), world.free("bob", CASH)) == (140, 50_000 - 14_000 + 70 + 140)


@pytest.mark.slow
def test_a_forward_that_is_late_at_the_upgrade_brings_its_market_claim() -> None:
    world = market(rules_version=5)
    forward(world, "dave", 1)
    dividend(world, SHARE, TODAY + 1)
    world.pass_days(3)
    world.rules_version = 6
    world.do(Transfer(CAROL, DAVE, SHARE, 70), "carol")
    world.pass_days(1)
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (70, 50_000 - 14_000 + 70)
