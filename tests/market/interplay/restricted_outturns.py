"""Open business in a share whose outturn only qualified investors may acquire."""

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import Eligible, SecureContract
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.corporate_actions.encumbered import AUDITOR, loan
from tests.market.features.corporate_actions.open_contracts import forward
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, Kind, outturn, terms_of
from tests.market.features.netting import house
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, at, leg, matched, salt

ALICE, BOB, DAVE, CSDC = map(account, ("alice", "bob", "dave", "csdc"))
SALE = [leg("alice", "bob", SHARE, 100), leg("bob", "alice", CASH, 3_000)]
QUALIFIED = SetHolderRules(CSDC, NEW_SHARE, required=("qualified",))
ACTIONS = {
    "spin_off": (terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1)), 100),
    "merger": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 1)), 0),
}


def sale(world):
    matched(world, SALE, settle_day=TODAY + 2)
    yield


def venues_trade(world):
    """The venue is not enabled for the new security."""
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    world.do(house.traded(SALE, settle_day=TODAY + 2), "sse")
    yield


def title_transfer(world):
    """The agreement lists the new security too, which Bob cannot hold."""
    eligible = Eligible(SHARE, NO_RATE), Eligible(NEW_SHARE, NO_RATE)
    agreement = AgreeRepoTerms(ALICE, BOB, CASH, eligible, (AUDITOR,), 30, threshold=10**9)
    repo = OpenRepo(BOB, ALICE, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH, 1_000, end_day=TODAY + 2)
    world.do([Transfer(ALICE, BOB, SHARE, 100), agreement, repo], "alice", "bob")
    yield


def forward_purchase(world):
    forward(world, "alice", 2)
    world.do(Transfer(ALICE, BOB, SHARE, 30), "alice")
    yield


def collateral(world):
    agreed = loan(BOB, ALICE, 2, notionalPrincipal="200", gracePeriod="P0D")
    world.do([agreed, SecureContract(agreed.id, ALICE, SHARE, 100)], "alice", "bob")
    yield
    world.pass_days(0.1)
    world.do(Transfer(ALICE, DAVE, CASH, world.free("alice", CASH)), "alice")


def escrow(world):
    opening = OpenEscrow(ALICE, salt(), SHARE, 100, BOB, after_ms=1, expires_ms=at(TODAY + 9))
    world.do(opening, "alice")
    yield
    world.do(FulfilEscrow(opening.id), "bob")
