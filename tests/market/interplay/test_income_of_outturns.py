"""Claims on reorganised units earn the income of their outturns, however late the reorganisation runs."""

import pytest

from p2pledger.primitives.chain.transactions import Issue, Lock
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.repos import RepoKind
from tests.market.encumbered import price
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.reorganising import NEW_SHARE, Kind, announce, outturn, reorganise, terms_of, with_outturns
from tests.market.test_obligations import owed
from tests.market.test_reorganised_business import repo
from tests.market.trading import TODAY, at, salt

ALICE, BOB, CAROL, ISSUER = map(account, ("alice", "bob", "carol", "issuer"))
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


def market():
    world = with_outturns(founded())
    world.do(price(0, "2"), "auditor")
    return world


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
