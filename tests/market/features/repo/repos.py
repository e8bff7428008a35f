"""A master agreement between Alice and Bob, and repos under it."""

from dataclasses import replace
from typing import Any

import pytest

from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.repos import AgreeRepoTerms, CloseOutRepos, OpenRepo, RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.repos import AgreementLine, RepoLine, Repos
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.servicing import market, told
from tests.market.market_world import BOND, CASH, SHARE, World, account
from tests.market.trading import TODAY, at, calendar, salt
from tests.market.walk.repos import check_repos

ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))
PLEDGE, PLEDGED_REPO, TITLE = RepoKind
ELIGIBLE = (Eligible(BOND, read_rate("10%")), Eligible(SHARE, read_rate("20%")))
TERMS = AgreeRepoTerms(ALICE, BOB, CASH, ELIGIBLE, (account("auditor"), account("sse")), 30, 100, calendar="TARGET")
CLOSE_OUT = CloseOutRepos(BOB, ALICE, CASH)
BOTH = ("alice", "bob")
DAILY = read_rate("36.5%")
"""0.09 a day on 90.00."""


def line(world: World, repo: bytes) -> RepoLine:
    return told(world, Repos, "repo", repo).lines[0]


@pytest.fixture
def world() -> World:
    """A Monday. A bond costs 1.00 and a share 2.00."""
    world = market()
    world.do([calendar(), TERMS], "operator", *BOTH)
    publish(world, 0, "1")
    publish(world, 0, "2", SHARE)
    return world


def publish(world: World, day: int, price: str, asset: bytes = BOND, by: str = "auditor") -> None:
    world.do(PublishValue(account(by), asset_text(asset), TODAY + day, price), by)


def repo(kind: RepoKind = TITLE, **terms: Any) -> OpenRepo:
    """Alice gives 100 bonds for 90.00, until Thursday."""
    return replace(OpenRepo(ALICE, BOB, salt(), kind, BOND, 100, CASH, end_day=TODAY + 3), **terms)


def started(world: World, kind: RepoKind = TITLE, **terms: Any) -> bytes:
    world.do(made := repo(kind, **terms), *BOTH)
    until(world, 0)
    return made.id


def until(world: World, day: int, hour: int = 14) -> None:
    last_ms = max(at(TODAY + day, hour, 1), world.now_ms)
    while (time_ms := next_due_ms(world.version)) is not None and time_ms <= last_ms:
        world.wait_until(max(time_ms, world.now_ms))
    world.wait_until(last_ms)
    check_repos(world.books)


def spend(world: World, name: str = "alice", asset: bytes = CASH) -> None:
    world.do(Transfer(account(name), DAVE, asset, world.free(name, asset)), name)


def tasks(world: World, name: str) -> list[str]:
    return [each.what for each in told(world, Tasks, "tasks", account(name)).lines]


def agreement(world: World) -> AgreementLine:
    return told(world, Repos, "repos", BOB, b"").agreements[0]


def called(world: World, kind: RepoKind = PLEDGED_REPO, price: str = "0.8") -> bytes:
    """On Tuesday alice is called for 18.00."""
    identifier = started(world, kind, end_day=TODAY + 7)
    publish(world, 1, price)
    until(world, 1)
    return identifier
