"""The references of a trade's movements in statements. The core and Python must give the same."""

from collections import defaultdict
from types import SimpleNamespace

import pytest

from p2pledger.market.history import by_account
from p2pledger.primitives.market.instructions import Instruct, Origin
from tests.market import market_world
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.firm_views import (
    NAMES,
    allocate,
    allow_parts,
    market,
    pair,
    pay,
    report,
    run,
    sale,
    settle_part,
    side,
)
from tests.market.trading import TODAY, salt


@pytest.fixture
def references(monkeypatch):
    """By account, the (own reference, detail) of its movements since the market was founded."""
    found, execute, in_core = defaultdict(set), market_world.execute_block, by_account.events_in_core
    market(9), market()

    def recording(before, batches, **where):
        outcome, block = execute(before, batches, **where), SimpleNamespace(header=where["header"], id=bytes(32))
        monkeypatch.setattr(by_account, "events_in_core", lambda *_: None)
        in_python = by_account.history_of(block, before, outcome, batches).causes
        monkeypatch.setattr(by_account, "events_in_core", in_core)
        assert by_account.history_of(block, before, outcome, batches).causes == in_python
        for account, causes in in_python.items():
            found[NAMES[account]] |= {tuple(each[1:3]) for each in causes if not each[0].startswith("net_")}
        return outcome

    monkeypatch.setattr(market_world, "execute_block", recording)
    return found


def linked(world):
    report(world, *sale("a/1", "b"), pay("b", "sse", 9))
    side(world, "a", "b", "A-1", *sale("a/1", "b"), venue="sse")


def linked_with_a_commission(world):
    report(world, *sale("a/1", "b"))
    side(world, "b", "a", "B-1", *sale("a", "b"), venue="sse")
    side(world, "a", "b", "A-1", *sale("a/1", "b"), pay("a/1", "a", 30), venue="sse")


def with_both_references(world):
    pair(world, (*sale("a", "b"), pay("a", "tax", 2)), reference="DEAL")


def with_own_references(world):
    pair(world)


def with_equal_references(world):
    pair(world, own=("DEAL", "DEAL1"), reference="DEAL")


def with_one_common_reference(world):
    for by, other, reference in ("a", "b", ""), ("b", "a", "DEAL"):
        sender = ACCOUNTS[by], salt(), Origin.PARTY, ACCOUNTS[other]
        world.do(Instruct(*sender, reference, TODAY, TODAY, "GROSS", 0, 2, sale("a", "b")), by)


def crossed(world):
    report(world, *sale("a/1", "a/2"))
    side(world, "a/2", "a/1", "BUY", *sale("a/1", "a/2"), venue="sse")


def allocated(world):
    trade = report(world, *sale("a", "b"))
    side(world, "a", "b", "A-1", *sale("a", "b"), venue="sse")
    allocate(world, trade, "b", ("b/1", 30), ("c", 10))


def allocated_pair(world):
    allocate(world, pair(world)[0], "b", ("b/1", 30), ("b/2", 10))


def in_parts(world):
    trade = report(world, *sale("a", "b"))
    side(world, "a", "b", "A-1", *sale("a", "b"), venue="sse")
    allow_parts(world, "a", "b")
    settle_part(world, trade, 10)


def numbered(world):
    report(world, *sale("a", "b"), reference="2026/7")


@pytest.mark.parametrize(
    ("trade", "expected"),
    [
        (linked, {"a/1": {("A-1", "trade V-9")}, "b": {("V-9", "")}, "sse": {("V-9", "")}}),
        (linked_with_a_commission, {name: {(f"{name[0].upper()}-1", "trade V-9")} for name in ("a", "a/1", "b")}),
        (with_both_references, {"a": {("A-1", "trade DEAL")}, "b": {("B-1", "trade DEAL")}, "tax": {("DEAL", "")}}),
        (with_own_references, {"a": {("A-1", "")}, "b": {("B-1", "")}}),
        (with_equal_references, {"a": {("DEAL", "")}, "b": {("DEAL1", "trade DEAL")}}),
        (with_one_common_reference, {"a": {("", "trade DEAL")}, "b": {("DEAL", "")}}),
        (crossed, {"a/1": {("V-9", "")}, "a/2": {("BUY", "trade V-9")}}),
        (
            allocated,
            {
                "a": {("A-1", "trade V-9/1"), ("A-1", "trade V-9/2")},
                "b/1": {("V-9", "trade V-9/1")},
                "c": {("V-9/2", "")},
            },
        ),
        (allocated_pair, {"a": {("A-1", "")}, "b/1": {("B-1", "")}, "b/2": {("B-1", "")}}),
        (in_parts, {"a": {("A-1", "trade V-9")}, "b": {("V-9", "")}}),
        (numbered, {"a": {("2026/7", "")}, "b": {("2026/7", "")}}),
    ],
)
def test_a_movement_has_the_firms_own_reference(references, trade, expected):
    trade(world := market())
    run(world)
    assert references == expected


@pytest.mark.parametrize(
    ("trade", "expected"),
    [
        (linked, {"V-9"}),
        (with_both_references, {"DEAL", ""}),
        (with_own_references, {"A-1", "B-1"}),
        (allocated, {"V-9/1", "V-9/2"}),
    ],
)
def test_the_blocks_of_version_9_keep_what_indexes_have_stored(references, trade, expected):
    trade(world := market(9))
    run(world)
    assert set.union(*references.values()) == {(each, "") for each in expected}
