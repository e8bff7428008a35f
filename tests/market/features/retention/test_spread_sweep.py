"""From rules version 9 on, a block retires little, and retirement still keeps up with a sustained load."""

from hashlib import sha256

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market import sweep
from p2pledger.market.features.links.rules import Crossing
from p2pledger.market.features.retention.rows import Sweep
from p2pledger.market.sweep import BUDGET, FIRST_BUDGET, block_budget
from tests.market.features.retention.swept_market import enter, market, remaining, write
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, account

TRADE_COST, CANCELLATION_COST = 25, 224


@pytest.mark.parametrize(
    ("hours", "new_rows", "budget"),
    [(0, 0, 1_024), (0, 9_999, 1_024), (0.5, 100, 2_336), (7, 0, 8_192), (99, 0, 8_192), (99, 10, 8_352)],
)
def test_the_budget_grows_with_the_age_of_the_round(hours, new_rows, budget):
    assert block_budget(int(hours * HOUR_MS), new_rows) == budget


@pytest.mark.parametrize(("rules_version", "blocks", "budget"), [(8, 1, BUDGET), (9, 3, FIRST_BUDGET)])
def test_an_idle_network_retires_in_blocks_of_its_budget(rules_version, blocks, budget):
    world = market(rules_version, retention_days=1)
    enter(world, "settled", 100)
    sweeps = [each.due.swept for each in world.pass_days(1.1) if each.due.swept.retired]
    assert (len(sweeps), remaining(world)) == (blocks, set())
    assert max(each.cost for each in sweeps) < budget + TRADE_COST
    assert world.row(Sweep, Sweep.key()).row_count == 0


def test_a_burst_of_trades_does_not_pay_for_a_young_round():
    world = market(9, retention_days=1)
    old = set(enter(world, "settled", 100))
    world.now_ms += DAY_MS
    enter(world, "settled", 60)
    assert world.outcome([]).due.swept.cost < FIRST_BUDGET + TRADE_COST
    assert remaining(world) & old


@pytest.mark.quick_cases("16-settled", "100-cancelled")
@pytest.mark.parametrize("backlog", ["settled", "cancelled"])
@pytest.mark.parametrize("stopped_hours", [16, 100])
def test_after_a_long_stop_a_block_retires_little_more_than_the_last_one_entered(monkeypatch, backlog, stopped_hours):
    monkeypatch.setattr(sweep, "FIRST_BUDGET", 32)
    monkeypatch.setattr(sweep, "BUDGET", 256)
    world = market(9, retention_days=1)
    world.checked = False
    old = set(enter(world, backlog, 120))
    world.now_ms += DAY_MS
    world.block()
    world.now_ms += stopped_hours * HOUR_MS
    enter(world, "settled", 10)
    cost = world.outcome([]).due.swept.cost
    assert 256 + 10 * TRADE_COST < cost < 256 + 3 * 10 * TRADE_COST + CANCELLATION_COST
    assert remaining(world) & old


def test_a_pass_that_retires_nothing_keeps_to_the_ceiling():
    world = market(9, retention_days=1)
    world.checked = world.witnessed = False
    world.now_ms += DAY_MS - HOUR_MS
    crossing = Crossing(account("alice"), BOND, CASH, 1, world.height, world.now_ms)
    write(world, Crossing, {sha256(b"%d" % number).digest(): crossing for number in range(2_000)})
    world.now_ms += 2 * HOUR_MS
    world.block()
    world.now_ms += 16 * HOUR_MS
    enter(world, "settled", 50)
    swept = world.outcome([]).due.swept
    assert not swept.retired
    assert BUDGET < swept.cost < BUDGET + 3 * 50 * TRADE_COST


@pytest.mark.slow
def test_a_backlog_of_cancellations_keeps_to_the_ceiling_and_drains_in_a_quiet_minute():
    world = market(9, retention_days=1)
    world.checked = world.witnessed = False
    for _ in range(3 * 8):
        world.now_ms += 3 * HOUR_MS
        enter(world, "cancelled", 120)
        assert world.outcome([]).due.swept.cost < BUDGET + 3 * 120 * TRADE_COST + CANCELLATION_COST
    assert world.version.count(Table.INSTRUCTIONS) > 12 * 120
    quiet_ms = world.now_ms
    while sweep.next_work_ms(world.version) <= world.now_ms:
        world.block(at_ms=world.now_ms + 20)
    assert world.now_ms < quiet_ms + 60_000
    assert world.version.count(Table.INSTRUCTIONS) <= 9 * 120


def test_a_round_continues_across_the_upgrade(monkeypatch):
    monkeypatch.setattr(sweep, "BUDGET", 100)
    world = market(8, retention_days=1)
    enter(world, "settled", 20)
    world.now_ms += DAY_MS
    world.block()
    assert 0 < len(remaining(world)) < 20
    world.rules_version = 9
    world.pass_days(0.1)
    assert remaining(world) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "rules_version", "ceiling", "keeps_up"),
    [("settled", 9, 64, True), ("cancelled", 9, BUDGET, True), ("settled", 8, 64, False)],
)
def test_a_sustained_load_leaves_a_bounded_backlog(monkeypatch, kind, rules_version, ceiling, keeps_up):
    """Every block enters more than the budget without new rows retires, and no empty block helps."""
    monkeypatch.setattr(sweep, "FIRST_BUDGET", 4)
    monkeypatch.setattr(sweep, "BUDGET", ceiling)
    world, counts = market(rules_version, retention_days=1), []
    world.checked = False
    for _ in range(8):
        for _ in range(8):
            world.now_ms += 3 * HOUR_MS
            enter(world, kind, 6)
        counts.append(world.version.count(Table.INSTRUCTIONS))
    assert (max(counts) <= 3 * counts[0]) == keeps_up, counts


def test_records_that_are_no_instructions_keep_up_too(monkeypatch):
    """Python reads all crossings in each pass, and retires one at seven times the cost of a side."""
    monkeypatch.setattr(sweep, "FIRST_BUDGET", 4)
    world, counts = market(9, retention_days=1), []
    world.checked = False
    for _ in range(12 * 8):
        world.now_ms += 3 * HOUR_MS
        crossing = Crossing(account("alice"), BOND, CASH, 1, world.height, world.now_ms)
        write(world, Crossing, {sha256(b"%d %d" % (world.height, number)).digest(): crossing for number in range(6)})
        world.block()
        counts.append(world.version.count(Table.CROSSINGS))
    assert max(counts) <= 4 * counts[7], counts
