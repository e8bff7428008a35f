"""A market with settlement penalties, and trades that fail in it."""

from dataclasses import replace
from itertools import pairwise
from typing import Any

from p2pledger.market.holdings.due import Due, DueItem, DueKind, next_due_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.fails import EU_2017_389, AllowPartial, AuthorisePenalties, Categorised, SetFailRules
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.fails import Penalties
from p2pledger.primitives.responses.views import TaskLine, Tasks
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.servicing import told
from tests.market.market_world import CASH, SHARE, World, account, founded
from tests.market.trading import TODAY, affirm, calendar, instruct, leg, matched

ALICE, BOB, CAROL, DAVE, SSE, CSDC = map(account, ("alice", "bob", "carol", "dave", "sse", "csdc"))
RULES = SetFailRules(
    account("operator"), "TARGET", CASH, (SSE,), EU_2017_389, (Categorised(SHARE, "liquid_shares"),),
    cash_rate=read_rate("1.8%"), greatest_age=60,
)  # fmt: skip
CHAIN = ("alice", "bob", "broker", "dealer")


def mandate(who: bytes, limit: int = 10**9) -> AuthorisePenalties:
    return AuthorisePenalties(who, "TARGET", CASH, limit)


def price(value: str, day: int = TODAY, asset: bytes = SHARE) -> PublishValue:
    return PublishValue(SSE, asset_text(asset), day, value)


def market(**rules: Any) -> World:
    """It settles at 14:00 and cuts off at 16:00. Alice has 1,000 shares at 50.00, Bob the money for 10,000."""
    world = founded()
    setup = [calendar(), replace(RULES, **rules), price("50"), mandate(ALICE), mandate(BOB)]
    world.do([*setup, Issue(CASH, BOB, 50_000_000)], "operator", "sse", "alice", "bob", "icbc")
    return world


def sold(world: World, quantity: int = 10_000, cash: int = 50_000_000, day: int = TODAY) -> bytes:
    legs = [leg("alice", "bob", SHARE, quantity), leg("bob", "alice", CASH, cash)]
    return matched(world, legs, calendar="TARGET", settle_day=day)


def run(world: World, until_ms: int) -> None:
    """A block whenever something is due, as a running network makes them."""
    while (due_ms := next_due_ms(world.version)) is not None and due_ms < until_ms:
        world.wait_until(max(due_ms, world.now_ms + 1))
    world.wait_until(until_ms)


def charges(world: World) -> list[tuple[int, bytes, int, str]]:
    lines = told(world, Penalties, "penalties", ALICE, b"").lines
    return [(line.day - TODAY, line.debtor, line.amount, line.status) for line in lines]


def tasks(world: World, who: bytes) -> dict[str, TaskLine]:
    return {line.what: line for line in told(world, Tasks, "tasks", who).lines}


def allow(world: World, least: int = 0) -> None:
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True, b"", SHARE, least)], "alice", "bob")


def agreed(world, trades, order=None):
    """Enter (giver, taker, legs, calendar) so that the identifiers sort as ``order`` says; return them."""
    for start in range(0, 10_000, len(trades)):
        made = [
            instruct(giver, legs, taker, calendar=name, salted=number.to_bytes(16, "little"))
            for number, (giver, taker, legs, name) in enumerate(trades, start)
        ]
        if order is None or tuple(sorted(range(len(made)), key=lambda index: made[index].id)) == order:
            break
    affirmed = [affirm(each, trade[1]) for each, trade in zip(made, trades, strict=True)]
    world.do(made + affirmed, *sorted({name for trade in trades for name in trade[:2]}))
    return [each.id for each in made]


def chain(names, asset, amount, calendars=("TARGET",) * 3):
    links = zip(pairwise(names), calendars, strict=False)
    return [(giver, taker, [leg(giver, taker, asset, amount)], name) for (giver, taker), name in links]


def is_idle(world) -> bool:
    """Return whether nothing is scheduled, except to forget the affirmations and to watch the next cut-off."""
    kinds = [DueItem.of(key).kind for key, _ in world.books.rows(Due)]
    return [kind for kind in kinds if kind is not DueKind.FORGET_AFFIRMED] in ([], [DueKind.WATCH_CUT_OFF])
