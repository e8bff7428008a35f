"""A reorganisation that finds its rows by an index does what a scan does, also across the upgrade that adds it."""

from collections import Counter
from copy import copy
from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.engine.ledger.tables import Table
from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS, check_invariants
from p2pledger.market.features.corporate_actions import followers
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.indexes import maintenance
from p2pledger.market.features.links.rules import Link
from p2pledger.market.features.obligations.rows import DebtCause, Obligation, owe
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.reading.indexes import is_complete
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.offers import WithdrawOffer
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.encumbered import encumbered
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
)
from tests.market.market_world import BOND, BOND_ACROSS, CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, affirm, instruct, leg, offer, salt
from tests.market.walk.episodes import draw_episode, reorganisation
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows

ALICE, BOB, DAVE = map(account, ("alice", "bob", "dave"))
LATER_MS = (TODAY + 20) * DAY_MS


def watch_unlisted_rows(monkeypatch):
    """Visit, in separate books, each row that an index leaves out: it must not change. Return their count by kind."""
    candidates, unlisted = followers._candidates, Counter()

    def checked(catalogue, books, place, follower, row, limit):
        listed = dict(candidates(catalogue, books, place, follower, row, 10**6))
        for key, _ in candidates(catalogue, books, replace(place, parent=None), follower, row, 10**6):
            if key not in listed and not row.after:
                trial = Books(books._state)
                change = followers.Change(trial, row.terms, row.circulating)
                assert not follower.visit(trial, place, change, key, trial.row(follower.row, key))
                assert all(trial.read(*each) == books.read(*each) for each in trial.written_keys()), follower
                unlisted[follower.row.__name__] += 1
        return candidates(catalogue, books, place, follower, row, limit)

    monkeypatch.setattr(followers, "_candidates", checked)
    return unlisted


@pytest.mark.quick_cases("split")
@pytest.mark.parametrize("action", ["split", "merger"])
def test_no_row_that_an_index_leaves_out_has_to_follow(monkeypatch, action):
    world, _ = encumbered()
    unlisted = watch_unlisted_rows(monkeypatch)
    reorganise(world, MANDATORY[action])
    world.pass_days(3)
    reorganise(world, terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND))
    assert check_invariants(world.version) == []
    assert {"ContractRow", "RepoRow", "OrderOver"} <= unlisted.keys()


@pytest.mark.slow
def test_no_row_of_the_walk_that_an_index_leaves_out_has_to_follow(monkeypatch):
    unlisted = watch_unlisted_rows(monkeypatch)
    for seed in range(4):
        walker = Walker.on("pos", SeededDice.of(seed), Tally(), is_fast=True)
        with cached_rows():
            for _ in range(15):
                walker.fill()
            for _ in walker.play(draw_episode(walker.room, None, [reorganisation])):
                pass
            walker.finish()
    assert len(unlisted) > 5


def test_a_debt_that_arises_in_the_block_of_the_split_follows(monkeypatch):
    def incur(books, place, reference):
        owe(books, place, DAVE, ALICE, SHARE, 7, DebtCause.CONTRACT, reference)
        return 1

    world = founded()
    terms = announce(world, MANDATORY["split"])
    monkeypatch.setattr(agenda, "HANDLERS", {**HANDLERS, DueKind.FORGET_STAKE: incur})
    with world.version.branch() as branch:
        schedule(books := Books(branch), (TODAY + 1) * DAY_MS + SHORT_LEAD_MS, DueKind.FORGET_STAKE, bytes(32))
        books.post(branch)
        world.version = branch.commit()
    world.wait_until((TODAY + 1) * DAY_MS)
    world.wait_until(world.now_ms + SHORT_LEAD_MS + 1)
    assert require_reorganisation(world.books, terms.id).step is Step.ENDED
    assert [row.amount for _, row in world.books.rows(Obligation)] == [14]


def test_splits_in_two_registers_in_one_block_scale_each_link_once():
    world, routes = founded(), [(b"CSDC", b"CCDC"), (b"CCDC", b"CSDC")]
    world.do([AgreeLink(*route, BOND[:12], 100) for route in routes], "csdc", "ccdc")
    for asset in (BOND, BOND_ACROSS):
        announce(world, terms_of(Kind.SPLIT, outturn(asset, 2), asset=asset), signers=("issuer", "csdc", "ccdc"))
    world.pass_days(1.1)
    assert [row.limit for _, row in world.books.rows(Link)] == [200, 200]


def with_business(world, count, asset=SHARE):
    """Add so many matched trades, offers and escrows of 3 units each, and return the trades and the offers."""
    legs = [leg("alice", "bob", asset, 3), leg("bob", "alice", CASH, 1)]
    trades = [instruct("alice", legs, "bob", settle_day=TODAY + 9) for _ in range(count)]
    offers = [offer(gives=CASH, takes=asset, takes_amount=3, expires_ms=LATER_MS) for _ in range(count)]
    escrows = [OpenEscrow(ALICE, salt(), asset, 3, BOB, after_ms=1, expires_ms=LATER_MS) for _ in range(count)]
    world.do([*trades, *(affirm(each, "bob") for each in trades), *offers, *escrows], "alice", "bob")
    return trades, offers


def has_asset_indexes(world):
    return is_complete(world.books, Gate.OPEN_BUSINESS_FOLLOWS)


def assert_split_once(world, trades):
    assert [legs_of(world.books, each.id)[0].amount for each in trades] == [6] * len(trades)
    assert world.version.count(Table.OFFERS) == 0
    assert check_invariants(world.version) == []


def test_older_rows_are_indexed_by_asset_while_business_goes_on(monkeypatch):
    monkeypatch.setattr(maintenance, "BATCH", 12)
    world = founded(rules_version=5)
    trades, offers = with_business(world, 20)
    world.rules_version, blocks = 6, 0
    while not has_asset_indexes(world):
        trades += with_business(world, 1)[0]
        world.do(WithdrawOffer(offers.pop().id, ALICE), "alice")
        blocks += 2
        assert check_invariants(world.version) == []
    assert blocks > 4
    reorganise(world, MANDATORY["split"])
    assert_split_once(world, trades)


@pytest.mark.quick_cases("fast indexing")
@pytest.mark.parametrize("batch", [1, 512], ids=["slow indexing", "fast indexing"])
def test_a_split_that_is_upgraded_between_two_rows_follows_each_once(monkeypatch, batch):
    monkeypatch.setattr(maintenance, "BATCH", batch)
    world = founded(rules_version=5, due_per_block=8)
    world.witnessed = False
    trades, _ = with_business(world, 12)
    terms, steps = announce(world, MANDATORY["split"]), set()
    row = carry_out(world, terms, Step.CHECK)
    while row.step is not Step.ENDED:
        if row.after and (row.step, row.follower) not in steps:
            steps.add((row.step, row.follower))
            upgraded = copy(world)
            upgraded.rules_version = 6
            assert carry_out(upgraded, terms).lapsed == ""
            assert_split_once(upgraded, trades)
        world.wait_until(world.now_ms + 1)
        row = require_reorganisation(world.books, terms.id)
    assert {Step.CANCEL, Step.FOLLOW} <= {step for step, _ in steps}


def test_a_split_scans_after_a_fault_in_an_index(monkeypatch):
    world = founded()
    world.may_fault = True
    with monkeypatch.context() as patch:
        patch.setattr(maintenance, "_note", lambda *_: 1 // 0)
        world.witnessed = False
        trades, _ = with_business(world, 2)
    trades += with_business(world, 2)[0]
    reorganise(world, MANDATORY["split"])
    assert not has_asset_indexes(world)
    assert [legs_of(world.books, each.id)[0].amount for each in trades] == [6] * 4


def test_both_cores_list_a_swap_under_each_security_once():
    world = founded()
    legs = [leg("alice", "bob", SHARE, 1), leg("bob", "alice", BOND, 1), leg("carol", "bob", SHARE, 1)]
    world.do([instruct("alice", legs, "bob"), swap := offer(takes=SHARE)], "alice")
    assert check_invariants(world.version) == []
    world.do(WithdrawOffer(swap.id, ALICE), "alice")
    assert check_invariants(world.version) == []


@pytest.mark.slow
def test_a_node_from_a_snapshot_indexes_and_splits_as_one_that_never_stopped(monkeypatch):
    monkeypatch.setattr(maintenance, "BATCH", 4)
    world = founded(rules_version=5, due_per_block=8)
    trades, _ = with_business(world, 12)
    terms = announce(world, MANDATORY["split"])
    carry_out(world, terms, Step.CHECK)
    world.rules_version = 6
    restored, had_indexes = copy(world), set()
    while require_reorganisation(world.books, terms.id).step is not Step.ENDED:
        had_indexes.add(has_asset_indexes(world))
        restored.version = import_chunks(export_chunks(restored.version), root=world.version.root())
        for each in (world, restored):
            each.wait_until(each.now_ms + 1)
    assert (had_indexes, restored.version.root()) == ({False, True}, world.version.root())
    assert_split_once(restored, trades)
