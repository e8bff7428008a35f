"""Trades, loans and debts that owe subscription rights."""

from p2pledger.market.catalogue import check_invariants
from p2pledger.primitives.chain.transactions import Lock, Transfer
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.repos import RepoKind
from p2pledger.primitives.names import asset_text
from tests.market.features.corporate_actions.open_contracts import repo
from tests.market.features.corporate_actions.reorganising import MANDATORY
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, leg, matched

RIGHTS = SHARE
ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))
LAPSE = MANDATORY["lapse_of_rights"]


def closing_price(world, value, asset=RIGHTS, day=TODAY):
    world.do(PublishValue(account("csdc"), asset_text(asset), day, value), "csdc")


def gains(world, before):
    assert check_invariants(world.version) == []
    return {name: gain for name, cash in before.items() if (gain := world.holding(name, CASH).total - cash)}


def cash(world):
    return {name: world.holding(name, CASH).total for name in ("alice", "bob", "carol", "dave", "dealer")}


def trade(world):
    world.do(Transfer(ALICE, CAROL, RIGHTS, 1_000), "alice")
    matched(world, [leg("alice", "bob", RIGHTS, 100), leg("bob", "alice", CASH, 1_000)])
    return "alice", "bob", 1_000


def debt(world):
    world.do(Lock(ALICE, RIGHTS, 1_000, DAVE), "alice")
    owed(world, (ALICE, BOB, 100), asset=RIGHTS)
    return "alice", "bob", 0


def lent(world):
    repo(world, RepoKind.TITLE_TRANSFER)
    world.do(Transfer(BOB, DAVE, SHARE, 100), "bob")
    return "bob", "alice"


def sold_cum_rights(world):
    """The trade settles after the rights have lapsed, and only then brings its market claim."""
    matched(world, [leg("alice", "bob", SHARE, 100)], settle_day=TODAY + 4)
    return "alice", "bob"
