"""The core decides nothing about an asset that is closed, restricted or certificated."""

from copy import copy
from functools import cache

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.netting.cycles import Phase
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from p2pledger.primitives.market.instructions import AuthoriseVenue, Origin
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.trading import HaltBook
from tests.market.features.exchange import venue
from tests.market.features.exchange.venue import BOOK, SSE, ask, bid, cancel
from tests.market.features.netting import house
from tests.market.market_world import BOND, CASH, LIMITS, account, founded
from tests.market.trading import affirm, calendar, dvp, instruct, matched, offer, settle, state

pytestmark = [
    pytest.mark.skipif(not core.compiled, reason="the reference core leaves rules to Python"),
    pytest.mark.parametrize("flag", [AssetFlag.CLOSED, AssetFlag.RESTRICTED, AssetFlag.CERTIFICATED], ids=repr),
]
ALICE, BOB = account("alice"), account("bob")


def flagged(world, flag, asset=BOND):
    with world.version.branch() as branch:
        books = Books(branch)
        set_asset_flag(books, asset, flag, True)
        books.post(branch)
        return branch.commit()


@cache
def business():
    """Return a world, and operations about the bond that the core decides there, by success or refusal."""
    world = venue.listed()
    standing, resting, waiting = offer(lots=9, takes_amount=5), ask("alice", 5, 100), instruct("alice", dvp(), "bob")
    agreed = instruct("alice", dvp(quantity=3), "bob")
    authorised = [AuthoriseVenue(each, SSE, True) for each in (ALICE, BOB)]
    world.do([Lock(ALICE, BOND, 5, BOB), standing, resting, waiting, *authorised], "alice", "bob")
    world.do([agreed, affirm(agreed, "bob")], "alice", "bob")
    return world, {
        "transfer": Transfer(ALICE, BOB, BOND, 1),
        "transfer too much": Transfer(ALICE, BOB, BOND, 10**9),
        "lock": Lock(ALICE, BOND, 1, BOB),
        "release": Release(ALICE, BOND, 1, BOB),
        "instruct": instruct("alice", dvp(quantity=7), "bob"),
        "match": instruct("bob", dvp(), "alice"),
        "affirm": affirm(waiting, "bob"),
        "affirm again": affirm(waiting, "alice"),
        "venue trade": instruct("sse", dvp(), origin=Origin.VENUE),
        "settle": settle(agreed.id, "alice"),
        "offer it": offer(),
        "ask for it": offer("bob", gives=CASH, takes=BOND),
        "take": TakeOffer(standing.id, BOB, 1),
        "rest": bid("bob", 1, 90),
        "trade": bid("bob", 1, 100),
        "bid too much": bid("bob", 10**6, 100),
        "reuse an identifier": resting,
        "cancel": cancel(resting),
    }


def decides(world, version, operation):
    signed = copy(world).signed(operation, "alice", "bob", "sse")
    columns, _ = core.scan_transactions([signed], world.spec.network_id, LIMITS)
    place = world.height + 1, 10**6, 0, bytearray(4), world.now_ms, world.rules_version, 0, 9
    return version.branch().execute_plain(columns, 0, *place) == 1


def runs_task(world, version, time_ms):
    return version.branch().settle_due(world.height + 1, time_ms, 1, world.rules_version)[0] > 0


def test_transactions(flag):
    world, operations = business()
    world, version = copy(world), flagged(world, flag)
    world.salt += 1
    assert [name for name, each in operations.items() if not decides(world, world.version, each)] == []
    assert [name for name, each in operations.items() if decides(world, version, each)] == []


def test_the_refusal_of_a_halted_book(flag):
    world = venue.listed()
    world.do(HaltBook(SSE, BOOK, True), "sse")
    assert decides(world, world.version, bid("bob", 1, 90))
    assert not decides(world, flagged(world, flag), bid("bob", 1, 90))


def settlement():
    world = founded()
    world.do(calendar(), "operator", "csdc", "sse")
    return world, state(world, matched(world, calendar="TARGET")).due_ms


def expiry():
    world = venue.listed()
    world.do(ask("alice", 1, 100, expires_ms=world.now_ms + 9_000), "alice")
    return world, world.now_ms + 60_000


def auction():
    world = venue.listed()
    venue.phase(world, "batch")
    world.do([ask("alice", 1, 100), bid("bob", 1, 100)], "alice", "bob")
    return world, world.now_ms + 1


def netting():
    world = house.house(due_per_block=2, alice={BOND: 100}, bob={CASH: 10**6})
    world.do([house.traded(dvp()) for _ in range(4)], "sse")
    house.run_until(world, Phase.GATHERING)
    return world, world.now_ms + 1


@pytest.mark.parametrize("due", [settlement, expiry, auction, netting])
def test_scheduled_tasks(flag, due):
    world, time_ms = due()
    assert runs_task(world, world.version, time_ms)
    assert not runs_task(world, flagged(world, flag), time_ms)
