"""Finished instructions leave the state, stay while they are needed, and never settle again."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Table
from p2pledger.market import sweep
from p2pledger.market.catalogue import CATALOGUE, check_invariants
from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.conditions.retired import Cancellation, RetiredIds, is_retired
from p2pledger.market.feature import LONG_AGO_MS, Retention
from p2pledger.market.features.netting.cycles import CycleRow
from p2pledger.market.features.retention.rows import Remnant, RetiredRoot, Sighting, leaf_of
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.trade.parts import PieceOf
from p2pledger.market.features.settlement.views.successors import agreed_legs, successors_of
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.features.corporate_actions import servicing
from tests.market.features.netting import house
from tests.market.features.netting.house import cleared
from tests.market.features.settlement import fails, market_claims
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, SHARE, account, founded, in_bulk
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, matched, settle, state, upload

ALICE, BOB = account("alice"), account("bob")
TABLES = (Table.INSTRUCTIONS, Table.LEGS, Table.AFFIRMATIONS)


def pair(legs=(), **terms):
    legs = legs or dvp(quantity=1, price=10)
    return instruct("alice", legs, "bob", **terms), instruct("bob", legs, "alice", **terms)


def traded(world, **terms):
    halves = pair(**terms)
    world.do([*halves, settle(halves[0].id, "alice")], "alice", "bob")
    return halves


def today(world):
    return dict.fromkeys(("trade_day", "settle_day"), world.now_ms // DAY_MS)


def stays(world, identifier):
    return world.row(InstructionRow, identifier) is not None


def is_clean(world):
    """Nothing is left of any instruction but its identifier."""
    assert check_invariants(world.version) == []
    leftovers = [row for kind in (Remnant, PieceOf, Sighting, Cancellation) for row in world.books.rows(kind)]
    return not leftovers and not any(world.version.count(table) for table in TABLES[:2])


def test_both_halves_leave_when_their_period_ends_and_the_block_commits_to_them():
    world = founded(retention_days=2)
    sale, purchase = traded(world)
    world.pass_days(2 - 1 / 24)
    before = sorted(leaf_of(table, *row) for table in TABLES for row in rows(world.version, table))
    [retired] = [outcome.due.swept.retired for outcome in world.pass_days(2 / 24) if outcome.due.swept.retired]
    assert list(retired) == before
    assert len(before) == 2 + 4 + 4
    root = world.row(RetiredRoot, RetiredRoot.key())
    assert (root.height, root.count, root.root) == (world.height, 10, core.merkle_root(before))
    assert is_clean(world)
    for operation in (settle(sale.id, "alice"), Cancel(purchase.id, ALICE), affirm(sale, "alice")):
        world.refuse("retired", operation, "alice")
    world.refuse("unknown_instruction", settle(bytes(32), "alice"), "alice")


def test_the_weekend_of_the_registers_calendar_does_not_count():
    world = founded(retention_days=2)
    world.do(calendar(by="csdc"), "csdc", at_ms=at(TODAY + 4, 10))
    sale, _ = traded(world, **today(world))
    world.pass_days(3.9)
    assert stays(world, sale.id)
    world.pass_days(0.2)
    assert not stays(world, sale.id)


def test_a_retired_instruction_never_settles_again_whatever_the_window_becomes():
    world = founded(retention_days=1, duplicate_window_days=3)
    sale, purchase = traded(world)
    world.pass_days(2)
    for half, name in ((sale, "alice"), (purchase, "bob")):
        for again in (half, replace(half, **today(world))):
            world.refuse("identifier_used", again, name, rule="by a retired record")
    world.pass_days(3)
    assert list(world.books.rows(RetiredIds)) == []
    for changes in ({}, {"duplicate_window_days": 300}, {"retention_days": 0}):
        world.set_parameters(**changes)
        again = replace(sale, settle_day=TODAY + 9)
        world.refuse("before_window", again, "alice", rule="the duplicate window begins on 2026-03-04")
    assert in_bulk(world, instruct("alice", dvp(), "bob", trade_day=TODAY + 2, settle_day=TODAY + 9), "alice")


def test_a_cancelled_instruction_with_future_dates_is_remembered_until_they_are_too_old():
    world = founded(retention_days=1, duplicate_window_days=1)
    entered = instruct("alice", dvp(), "bob", trade_day=TODAY + 6, settle_day=TODAY + 30)
    world.do([entered, Cancel(entered.id, ALICE)], "alice")
    world.pass_days(0.9)
    assert stays(world, entered.id)
    world.pass_days(6.6)
    assert is_clean(world)
    world.refuse("identifier_used", entered, "alice")
    world.pass_days(1)
    world.refuse("before_window", entered, "alice")


def test_a_vote_retires_what_finished_before_it_and_a_longer_period_keeps_the_rest():
    world = founded(rules_version=4)
    old, _ = traded(world)
    world.pass_days(9)
    young, _ = traded(world, **today(world))
    world.rules_version = 5
    world.set_parameters(retention_days=1)
    world.pass_days(0.5)
    assert (stays(world, old.id), stays(world, young.id)) == (False, True)
    world.set_parameters(retention_days=5)
    world.pass_days(3)
    assert stays(world, young.id)
    world.set_parameters(retention_days=2)
    world.pass_days(0)
    assert is_clean(world)


@pytest.mark.parametrize("tolerance", [0, 5])
def test_a_second_half_drops_only_legs_that_repeat_the_first_and_reads_the_same(tolerance):
    world = founded(rules_version=6)
    world.set_parameters(retention_days=5)
    sale = instruct("alice", dvp(), "bob", settle_day=TODAY + 3, tolerance=tolerance)
    purchase = instruct("bob", dvp(price=1_000 + tolerance), "alice", settle_day=TODAY + 3, tolerance=tolerance)
    world.do([sale, purchase], "alice", "bob")
    before = servicing.told(world, InstructionReasons, "instruction_reasons", purchase.id)
    world.pass_days(1)
    assert world.version.count(Table.LEGS) == (4 if tolerance else 2)
    assert servicing.told(world, InstructionReasons, "instruction_reasons", purchase.id) == before
    world.pass_days(9)
    assert is_clean(world)


@pytest.mark.slow
def test_ordinary_trades_retire_in_the_core_over_several_blocks_without_delaying_a_settlement():
    world = founded(retention_days=1, duplicate_window_days=2)
    world.checked = False
    trades = [pair(reference=str(number)) for number in range(400)]
    outcome = world.outcome([world.signed([*each, settle(each[0].id, "bob")], "alice", "bob") for each in trades])
    assert not (core.compiled and outcome.told)
    due = matched(world, settle_day=TODAY + 2)
    outcomes = [world.wait_until(at(TODAY + 2, 1)), *world.pass_days(0)]
    assert state(world, due).final.height == world.height - len(outcomes) + 1
    assert world.version.count(Table.INSTRUCTIONS) == 1
    assert sum(bool(each.due.swept.retired) for each in outcomes) == 10
    assert len(list(world.books.rows(RetiredIds))) > 800 // 64
    assert all(is_retired(world.books, half.id) for each in trades for half in each)
    assert check_invariants(world.version) == []
    assert in_bulk(world, pair(**today(world)), "alice", "bob") is core.compiled
    outcomes += world.pass_days(3)
    assert not any(is_retired(world.books, half.id) for each in trades for half in each)
    assert max(each.due.swept.cost for each in outcomes) < sweep.FIRST_BUDGET + 64
    assert sum(each.due.swept.in_python for each in outcomes) < 20 or not core.compiled


def test_an_instruction_with_many_legs_leaves_at_once_and_its_legs_in_bounded_parts():
    world = founded(retention_days=1)
    world.checked = False
    entered = upload(world, "alice", [leg("alice", "bob", BOND, 1)] * 900)
    world.do(settle(entered.id, "alice"), "alice")
    left = []
    for _ in range(4):
        assert len(world.wait_until(max(at(TODAY + 2), world.now_ms + 1)).due.swept.retired) <= 260
        assert not stays(world, entered.id)
        left.append(world.version.count(Table.LEGS))
    assert left == [644, 388, 132, 0]
    world.pass_days(0)
    assert is_clean(world)
    assert world.version.count(Table.AFFIRMATIONS) == 0


def test_parts_stay_while_their_original_is_open_and_leave_with_it():
    world = founded(retention_days=1)
    sale, purchase = pair(dvp(quantity=1_010, price=10_100))
    world.do([sale, purchase], "alice", "bob")
    world.pass_days(1)
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    world.do([SettlePart(purchase.id, BOB, BOND, quantity) for quantity in (4, 6)], "bob")
    world.do(SetHold(sale.id, BOB, True), "bob")
    world.pass_days(3)
    assert [each.amount for each in agreed_legs(world.books, sale.id)] == [1_010, 10_100]
    assert [each.amount for each in legs_of(world.books, purchase.id)] == [1_000, 10_000]
    world.do([Cancel(sale.id, ALICE), Cancel(sale.id, BOB)], "alice", "bob")
    counts = {outcome.version.count(Table.INSTRUCTIONS) for outcome in world.pass_days(3)}
    assert counts == {6, 0}
    assert is_clean(world)


def test_a_block_waits_for_its_allocations_and_its_identifier_for_their_retirement():
    world = founded(retention_days=2, duplicate_window_days=1)
    block = matched(world, settle_day=TODAY + 5)
    world.do(AllocateBlock(block, BOB, BOND, (Allocation(BOB, 4), Allocation(BOB, 6)), (ALICE,)), "alice", "bob")
    world.pass_days(4.5)
    assert stays(world, block)
    world.pass_days(2)
    assert (stays(world, block), stays(world, part_id(block, 1))) == (False, True)
    assert RetiredIds.find(world.books, block[:16]) == b"\xff" * 4
    world.pass_days(5)
    assert is_clean(world)
    assert list(world.books.rows(RetiredIds)) == []


def test_an_unpaid_penalty_keeps_its_instruction():
    world = fails.market()
    world.do(fails.mandate(ALICE, 0), "alice")
    world.set_parameters(retention_days=1)
    trade = fails.sold(world)
    world.pass_days(1)
    world.do(Issue(SHARE, ALICE, 9_000), "issuer")
    world.pass_days(5)
    assert state(world, trade).final.height
    assert fails.charges(world) == [(0, ALICE, 50_00, "owed")]
    world.do(fails.mandate(ALICE), "alice")
    world.pass_days(4)
    assert is_clean(world)


def test_a_market_claim_keeps_its_instruction():
    world = servicing.market()
    world.set_parameters(retention_days=1)
    servicing.fund(world, servicing.announced(world, payment_day=TODAY + 7))
    trade = market_claims.sold(world, "alice", "carol", 100)
    world.do(SetHold(trade, ALICE, True), "alice")
    world.pass_days(1.5)
    world.do([SetHold(trade, ALICE, False), settle(trade, "alice")], "alice")
    world.pass_days(4)
    assert any(world.books.rows(MarketClaim))
    assert stays(world, trade)
    world.pass_days(4)
    assert is_clean(world)


def test_a_netted_trade_stays_as_long_as_its_cycle():
    world = house.house(house.NettingMode.CASH, alice={BOND: 10}, bob={CASH: 1_000})
    world.set_parameters(retention_days=1)
    house.join(world, "alice")
    house.join(world, "bob", cap=1_000, cover={CASH: 1_000})
    world.do(Issue(CASH, BOB, 1_000), "icbc")
    trade = house.trade(world, "alice", "bob")
    first, _ = next(world.books.rows(CycleRow))
    for _ in range(3 * 24):
        world.pass_days(HOUR_MS / DAY_MS)
        assert stays(world, trade) or world.row(CycleRow, first) is None
    assert is_clean(world)


def test_a_novated_trade_waits_for_its_sides():
    world = cleared()
    world.set_parameters(retention_days=1)
    trade = house.trade(world, "alice", "bob", 10, 1_100)
    world.pass_days(4)
    assert set(successors_of(world.books, trade)) == {side_id(trade, BOB), side_id(trade, account("alice"))}
    world.do(Issue(CASH, BOB, 1_100), "icbc")
    world.pass_days(8)
    assert is_clean(world)


def test_a_fault_leaves_its_row_and_the_pass_goes_on(monkeypatch):
    def faulty(books, place, key, row):
        books.put(InstructionRow, key, None)
        raise KeyError(key)

    world = founded(retention_days=1)
    sale, _ = traded(world)
    traded(world, reference="second")
    world.may_fault = True
    monkeypatch.setattr(
        CATALOGUE,
        "retentions",
        (Retention(InstructionRow, lambda *_: LONG_AGO_MS, faulty), *CATALOGUE.retentions),
    )
    outcome = world.outcome(())
    assert [fault.item for fault in outcome.faults] == ["retention of InstructionRow"] * 2
    assert stays(world, sale.id)


@pytest.mark.slow
def test_the_time_up_to_which_records_have_retired_survives_a_longer_period():
    world = founded(retention_days=1)
    sale, _ = traded(world)
    settled_ms = world.row(InstructionRow, sale.id).final.time_ms
    world.pass_days(2)
    world.set_parameters(retention_days=20)
    world.pass_days(35)  # The identifiers leave the window, which is a retirement too.
    assert settled_ms <= world.row(RetiredRoot, RetiredRoot.key()).until_ms
    world.set_parameters(retention_days=3_000)
    world.pass_days(35)
    assert settled_ms <= world.row(RetiredRoot, RetiredRoot.key()).until_ms < world.place.time_ms
