"""Attempts that meet an outage, a quarantine, a default or a changed calendar (docs/market/settlement-queue.md).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
"""

import pytest

from p2pledger.market.features.settlement.queue.rows import DeferredAttempt, WaitForRule
from p2pledger.market.features.settlement.rows import IsoReason, Settlement
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.reasons import MAY_BE_NEEDED_EARLIER
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import MANDATORY, Kind, announce, outturn, terms_of
from tests.market.features.netting import house
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, account, founded, with_money
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, marked, matched, state

OPERATOR = account("operator")
CUT_OFF_MS = at(TODAY, 16, ms=999)


def status(world, identifier):
    return state(world, identifier).settlement, state(world, identifier).reason


# Outages


def test_a_first_attempt_after_the_cut_off_fails_and_joins_no_waiting_queue():
    """Dave's older sale waits for another market's settlement time at 15:00."""
    world = opened(real_time=False)
    world.do(calendar("LATER", settlement=900), "operator")
    older = instruct("dave", dvp("dave", "bob"), "bob", calendar="LATER")
    world.do([older, affirm(older, "bob")], "dave", "bob")
    newer = trade(world, "dave", "carol", 10, day=TODAY + 1)
    run(world, at(TODAY + 1, 9))
    world.do(Issue(BOND, DAVE, 20), "issuer")
    world.block()
    world.wait_until(at(TODAY + 1, 17))
    assert status(world, newer) == (Settlement.FAILING, IsoReason.LATE)


def test_an_earlier_trade_that_has_only_missed_its_cut_off_still_bars_a_lock():
    world = opened(real_time=False)
    earlier, later = trade(world, "alice", "bob", 600), trade(world, "alice", "carol", 500, day=TODAY + 7)
    world.wait_until(at(TODAY, 17))
    assert status(world, earlier) == (Settlement.FAILING, IsoReason.LATE)
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=MAY_BE_NEEDED_EARLIER)


@pytest.mark.parametrize(("record_days", "expected"), [(1, True), (2, False)])
def test_a_delayed_trade_settles_at_once_if_a_split_comes_by_its_next_settlement_time(record_days, expected):
    """The market settles at midnight, when record dates end. No block is made until Tuesday's cut-off has passed."""
    world = founded()
    world.do(calendar(opening=0, settlement=0), "operator")
    sale = matched(world, [leg("alice", "bob", SHARE, 10)], calendar="TARGET", settle_day=TODAY + 1)
    announce(world, MANDATORY["split"], record_days)
    world.wait_until(at(TODAY + 1, 17))
    assert settled(world, sale) == [expected]


@pytest.mark.parametrize(("is_split", "delivered"), [(True, 1_000), (False, 0)])
def test_a_delayed_trade_settles_its_covered_part_before_a_split(is_split, delivered):
    world = opened(real_time=False)
    matched(world, [leg("alice", "bob", SHARE, 1_500)], calendar="TARGET")
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    announce(world, MANDATORY["split"], 0 if is_split else 1)
    assert (world.wait_until(at(TODAY, 17)).due.cost, world.free("bob", SHARE)) == (1 + is_split, delivered)


@pytest.mark.parametrize(("merged", "expected"), [(SHARE, True), (BOND, False)], ids=["merged", "the outturn"])
def test_a_trade_of_the_last_block_is_not_delayed_past_the_merger_of_its_own_security(merged, expected):
    world = opened()
    announce(world, terms_of(Kind.MERGER, outturn(BOND if merged == SHARE else SHARE, 1), asset=merged))
    sale = matched(world, [leg("alice", "bob", SHARE, 10)], calendar="TARGET", at_ms=CUT_OFF_MS)
    world.wait_until(at(TODAY, 17))
    assert settled(world, sale) == [expected]


# Calendars


@pytest.mark.parametrize(("rules_version", "expected"), [(8, False), (9, True)])
def test_new_evening_hours_serve_a_market_without_rules_for_fails_from_version_9_on(rules_version, expected):
    world = opened(real_time=False, rules_version=rules_version)
    sale = trade(world, "dave", "bob", 10)
    run(world, at(TODAY, 17))
    evening = calendar(opening=18 * 60, settlement=19 * 60, cut_off=20 * 60)
    world.do([Issue(BOND, DAVE, 10), evening], "issuer", "operator")
    assert settled(world, sale, until_ms=at(TODAY, 21)) == [expected]


@pytest.mark.parametrize("has_backlog", [False, True])
def test_an_attempt_that_a_new_time_zone_makes_too_early_waits_for_its_date_and_for_no_rule(has_backlog):
    """The trade is tried on Tuesday at 9:00 UTC, which has become Monday at 23:00."""
    world = founded(due_per_block=1)
    world.do(calendar(settlement=540), "operator")
    sale = trade(world, "alice", "bob", 10, day=TODAY + 1)
    world.do(calendar(utc_offset_minutes=-600, settlement=540, cut_off=1_440), "operator")
    crowd(world, at(TODAY + 1, 9) - 1, 3 if has_backlog else 1)
    while state(world, sale).due_kind == DueKind.SETTLE:
        world.wait_until(max(at(TODAY + 1, 9), world.now_ms + 1))
    assert (status(world, sale), state(world, sale).due_ms) == ((Settlement.PENDING, "FUTU"), at(TODAY + 1, 19))
    assert not any(world.books.rows(WaitForRule))
    assert settled(world, sale, until_ms=at(TODAY + 1, 19, 1)) == [True]


# Rules


def test_a_bar_that_starts_with_the_attempt_schedules_a_pass_for_its_end():
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 10)
    deny(world, "bob", Affirm, from_ms=at(TODAY, 14), until_ms=at(TODAY, 15) - 1)
    run(world, at(TODAY, 14))
    assert scheduled(world, DueKind.REQUEUE_BLOCKED) == [at(TODAY, 15), CUT_OFF_MS + 1]
    assert settled(world, sale, until_ms=at(TODAY, 15, 0, 1)) == [True]


@pytest.mark.parametrize("is_barred", [False, True])
def test_a_trade_whose_deliveries_exceed_64_bits_holds_up_no_other(is_barred):
    world = opened(real_time=False)
    huge = matched(world, [leg("alice", "bob", BOND, 2**63)] * 2, calendar="TARGET")
    if is_barred:
        deny(world, "bob", Affirm)
    run(world, at(TODAY, 14, 1))
    assert settled(world, huge, trade(world, "alice", "carol", 10), until_ms=CUT_OFF_MS) == [False, True]


def test_a_frozen_trade_of_the_greatest_supply_gives_way_in_a_backlog_and_settles_after_the_release():
    world = opened(real_time=False, due_per_block=1)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=BOND_ACROSS)
    world.do([Issue(BOND_ACROSS, ALICE, U64_MAX), freeze], "issuer", "regulator", "court")
    sale = matched(world, [leg("alice", "bob", BOND_ACROSS, 10)], calendar="TARGET")
    crowd(world, at(TODAY, 14) - 1, 3)
    while state(world, sale).due_kind == DueKind.SETTLE:
        world.wait_until(max(at(TODAY, 14), world.now_ms + 1))
    assert len([*world.books.rows(DeferredAttempt)]) == 1
    world.do(release(freeze), "regulator", "court")
    assert settled(world, sale) == [True]


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.BOTH], ids=["gross", "netted"])
def test_a_locked_trade_whose_seller_pays_a_charge_from_its_proceeds_outlasts_a_quarantine(mode):
    world = with_money(opened(real_time=False), attested=10**9)
    world.do(SetNetting(OPERATOR, "TARGET", mode, (600,) if mode else ()), "operator")
    made = marked(instruct("alice", [*dvp(), leg("alice", "court", CASH, 5)], "bob", calendar="TARGET"), 2)
    quarantine = Quarantine(account("regulator"), CASH, True, bytes(32), LockedTrades.HOLD)
    world.do([made, affirm(made, "bob"), lock(made.id, "alice"), quarantine], "alice", "bob", "regulator")
    run(world, at(TODAY + 1, 11))
    assert status(world, made.id) == (Settlement.PENDING, IsoReason.SBLO)
    world.do(Quarantine(account("regulator"), CASH, False, bytes(32)), "regulator")
    assert settled(world, made.id, until_ms=at(TODAY + 1, 14 if mode is NettingMode.GROSS else 12)) == [True]
    assert world.free("court", CASH) == 5


def test_a_lock_needs_the_deliverer_until_an_upgrade_has_listed_the_open_instructions():
    world = opened(real_time=False, rules_version=4)
    sale = trade(world, "alice", "carol", 500, day=TODAY + 7)
    world.rules_version = 10
    assert world.outcome([world.signed(lock(sale, "carol"), "carol")]).rules == {0: MAY_BE_NEEDED_EARLIER}
    world.pass_days(0.01)
    world.do(lock(sale, "carol"), "carol")


# Gross retries after the last cycle


def removed_sale(**terms):
    """The day's last cycle has removed Alice's sale of 10 bonds, which she lacks."""
    world = house.house(bob={CASH: 1_000}, **terms)
    house.join(world, "alice", "bob")
    sale = house.trade(world, "alice", "bob")
    run(world, at(TODAY, 15))
    return world, sale


def test_a_retry_that_an_outage_carries_beyond_the_cut_off_leaves_the_trade_to_the_next_cycle():
    world, sale = removed_sale(due_per_block=1)
    world.do(Issue(BOND, ALICE, 10), "issuer")
    world.block()
    assert len(scheduled(world, DueKind.RETRY_QUEUED)) == 1
    world.wait_until(at(TODAY, 17))
    assert settled(world, sale, until_ms=at(TODAY + 1, 9)) == [False]
    assert settled(world, sale, until_ms=at(TODAY + 1, 11)) == [True]


@pytest.mark.parametrize("has_defaulted", [False, True])
def test_a_defaulters_trade_is_not_retried_gross(has_defaulted):
    world, sale = removed_sale()
    world.do([*[DeclareDefault(BOB, house.NET)] * has_defaulted, Issue(BOND, ALICE, 10)], "sse", "issuer")
    assert settled(world, sale) == [not has_defaulted]


def test_a_part_in_a_gross_retry_costs_its_legs_again():
    costs = []
    for arriving in 10, 4:
        world, _ = removed_sale()
        world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
        run(world, at(TODAY + 1, 15))
        world.do(Issue(BOND, ALICE, arriving), "issuer")
        costs.append(world.outcome(()).due.cost)
        assert world.free("bob", BOND) == arriving
    assert costs[1] == costs[0] + 2
