"""Executions follow from a block's movements and rows, with each order's totals at that moment."""

from dataclasses import replace

import pytest

from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.features.exchange.order_rules import MAX_MATCHES
from p2pledger.market.history.report import reported_items
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.trading import BookPhase, SetBookPhase, TimeInForce
from p2pledger.primitives.reasons import Reason
from tests.market.features.exchange.venue import BOOK, FEN, SSE, TERMS, ask, bid, cancel, enter, listed, name_of, phase
from tests.market.market_world import BOND, account
from tests.market.trading import salt


def executed(world, *operations, at_ms=None):
    """Return the executions of a block with a transaction for each operation, or for each (operation, signers...)."""
    signed = [
        world.signed(*each) if type(each) is tuple else world.signed(each, name_of(each.by)) for each in operations
    ]
    before, outcome = world.version, world.outcome(signed, at_ms=at_ms)
    assert all(each.succeeded for each in outcome.receipts()), outcome.rules
    return executions_of(before, world.version, world.now_ms, reported_items(outcome, world.batches))


def lines(executions):
    return [
        (each.transaction, each.kind.name.lower(), each.reference, each.filled, each.value, each.remaining)
        for each in executions
    ]


def fills(executions):
    return [
        (each.trade, each.fill_quantity, each.fill_price // FEN, each.liquidity.name.lower())
        for each in executions
        if each.trade
    ]


def test_an_order_that_enters_fills_and_is_replaced_within_one_block():
    world = listed()
    enter(world, ask("alice", 4, 100, reference="a"))
    first = bid("carol", 10, 101, reference="c1")
    second = bid("carol", 12, 102, reference="c2", replaces=first.id)
    found = executed(world, first, second, ask("bob", 3, 99, reference="b"), cancel(second))
    assert lines(found) == [
        (1, "accepted", "c1", 0, 0, 10),
        (1, "fill", "a", 4, 400, 0),
        (1, "fill", "c1", 4, 400, 6),
        (2, "replaced", "c2", 4, 400, 8),
        (3, "accepted", "b", 0, 0, 3),
        (3, "fill", "c2", 7, 706, 5),
        (3, "fill", "b", 3, 306, 0),
        (4, "cancelled", "c2", 7, 706, 0),
    ]
    assert fills(found) == [
        (1, 4, 100, "resting"),
        (1, 4, 100, "incoming"),
        (2, 3, 102, "resting"),
        (2, 3, 102, "incoming"),
    ]
    assert (found[3].replaces, found[3].replaced_reference, found[3].order) == (first.id, "c1", second.id)
    assert [name_of(each.counterparty) for each in found[1:3]] == ["carol", "alice"]
    assert [each.number for each in found] == list(range(1, 9))


def test_each_end_says_who_or_what_caused_it():
    world = listed()
    own, other, seized = ask("alice", 1, 100), ask("alice", 1, 101), ask("bob", 1_000, 102)
    enter(world, own, other, seized, bid("carol", 1, 90, expires_ms=world.now_ms + 60_000))
    clawback = Order(
        account("regulator"),
        account("court"),
        salt(),
        Power.CLAWBACK,
        account=account("bob"),
        asset=BOND,
        quantity=5,
        target=account("dave"),
    )
    found = executed(
        world,
        cancel(own),
        cancel(other, "sse"),
        bid("carol", 1, 95, time_in_force=TimeInForce.IOC),
        (clawback, "regulator", "court"),
    )
    assert [(each.cancelled_by, Reason(each.reason).title) for each in found if each.cancelled_by] == [
        ("owner", "ok"),
        ("venue", "ok"),
        ("ledger", "not_filled"),
        ("ledger", "order_stops"),
    ]
    assert lines(executed(world, at_ms=world.now_ms + 60_000)) == [(0, "expired", "", 0, 0, 0)]


@pytest.mark.slow
def test_scheduled_fills_are_an_auction_unless_a_large_order_continues():
    world = listed()
    phase(world, "call")
    enter(world, bid("carol", 5, 104), ask("alice", 5, 100))
    executed(world, SetBookPhase(SSE, BOOK, BookPhase.CONTINUOUS))
    assert fills(executed(world)) == [(1, 5, 102, "auction")] * 2
    enter(world, *[ask("alice", 1, 100) for _ in range(MAX_MATCHES + 1)])
    assert len(fills(executed(world, bid("carol", 300, 101)))) == 2 * MAX_MATCHES
    found = executed(world)
    assert fills(found) == [(1, 1, 100, "resting"), (1, 1, 100, "incoming")]
    assert lines(found)[1] == (0, "fill", "", 257, 25_700, 43)


def test_a_price_is_right_if_the_same_block_changes_the_tick():
    world = listed()
    found = executed(world, ask("alice", 3, 103), bid("carol", 3, 103), (replace(TERMS, tick=5 * FEN, lot=10), "sse"))
    assert fills(found)[0] == (1, 3, 103, "resting")
