"""When a trade is tried, and what it waits for meanwhile (docs/market/real-time.md and settlement-queue.md).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
Dave has no bonds.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import IsoReason, Settlement
from p2pledger.market.features.settlement.settling import early_locks
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.fails import AllowPartial, SetPriority, SettlePart
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.authority import by_authority
from tests.market.features.netting import house
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, DAVE, RULES, SSE, agreed, run
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, matched, settle, state

OPERATOR, BROKER = account("operator"), account("broker")
CUT_OFF_MS, LAST_ATTEMPT_MS = at(TODAY, 16, ms=999), at(TODAY, 15, 45, ms=999)
VENUE = SetVenue(CSDC, BOND, SSE, True), *(AuthoriseVenue(each, SSE, True) for each in (ALICE, BOB, DAVE))
NAMES = "alice", "bob", "carol", "dave", "sse", "csdc", "issuer", "icbc"


def reported(legs, **terms):
    return instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET", **terms)


def bonds(world, *names):
    return [world.free(name, BOND) for name in names]


# First attempts


@pytest.mark.parametrize(
    ("held_ms", "attempt_ms"),
    [
        (at(TODAY, 10), at(TODAY, 14)),
        (at(TODAY, 14), at(TODAY, 14)),
        (at(TODAY, 14, ms=1), LAST_ATTEMPT_MS),
        (at(TODAY, 15, 50), at(TODAY, 15, 50)),
    ],
)
def test_a_held_trade_in_real_time_is_first_tried_at_the_settlement_time_or_before_the_cut_off(held_ms, attempt_ms):
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), SetHold(made.id, ALICE, True)], "alice", "bob", at_ms=held_ms)
    assert scheduled(world, DueKind.SETTLE) == [attempt_ms]
    world.wait_until(attempt_ms)
    assert (state(world, made.id).settlement, state(world, made.id).reason) == (Settlement.FAILING, IsoReason.PREA)


@pytest.mark.parametrize(
    ("steps", "holds", "reason"),
    [
        ([("alice", True)], 1, IsoReason.PREA),
        ([("alice", True), ("alice", True)], 1, IsoReason.PREA),
        ([("alice", True), ("bob", False)], 1, IsoReason.PREA),
        ([("alice", True), ("bob", True), ("alice", False)], 1, IsoReason.PREA),
        ([("alice", True), ("alice", False)], 0, IsoReason.FUTU),
    ],
)
def test_each_participant_has_one_hold_which_moves_no_gross_attempt(steps, holds, reason):
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 10, day=TODAY + 1)
    world.do([SetHold(sale, account(name), on) for name, on in steps], "alice", "bob")
    assert (state(world, sale).holds, state(world, sale).reason) == (holds, reason)
    assert scheduled(world, DueKind.SETTLE) == [at(TODAY + 1, 14)]


@pytest.mark.parametrize(
    ("matched_ms", "funded_ms", "asked_ms", "expected"),
    [
        pytest.param(at(TODAY, 10), 0, at(TODAY, 15), "instruction_closed", id="settled at its settlement time"),
        pytest.param(at(TODAY, 10), at(TODAY, 15), at(TODAY + 1, 14, ms=-1), "ok", id="a fail"),
        pytest.param(at(TODAY, 10), at(TODAY, 15), at(TODAY + 1, 14), "instruction_closed", id="a fail, a day later"),
        pytest.param(at(TODAY, 15), 0, at(TODAY + 1, 14, ms=-1), "ok", id="a late match"),
        pytest.param(at(TODAY, 15), 0, at(TODAY + 1, 14), "instruction_closed", id="a late match, a day later"),
    ],
)
@pytest.mark.parametrize("request_for", [settle, lock])
def test_a_request_that_the_ledger_has_outrun_succeeds_until_the_next_settlement_time(
    request_for, matched_ms, funded_ms, asked_ms, expected
):
    world = opened(real_time=False)
    sale = matched(world, dvp(quantity=1_001 if funded_ms else 1_000), calendar="TARGET", at_ms=matched_ms)
    if funded_ms:
        run(world, funded_ms)
        world.do(Issue(BOND, ALICE, 1), "issuer")
    run(world, asked_ms - 1)
    assert world.judged(request_for(sale, "alice"), "alice", at_ms=asked_ms)[0] == expected
    assert bonds(world, "alice", "bob") == [0, 2_000 + bool(funded_ms)]


# Reviews and retries


@pytest.mark.parametrize(
    ("real_time", "obstacle", "failed_ms", "next_ms"),
    [
        (False, "units", at(TODAY, 14), at(TODAY + 1, 14)),
        (False, "rule", at(TODAY, 14), at(TODAY + 1, 14)),
        (True, "units", at(TODAY, 10), at(TODAY + 1, 8)),
        (True, "units", at(TODAY + 4, 10), at(TODAY + 7, 8)),
        (True, "rule", at(TODAY, 10), at(TODAY, 14)),
        (True, "rule", at(TODAY, 14), LAST_ATTEMPT_MS),
        (True, "rule", LAST_ATTEMPT_MS - 1, LAST_ATTEMPT_MS),
        (True, "rule", LAST_ATTEMPT_MS, at(TODAY + 1, 8)),
    ],
)
def test_the_next_task_of_a_failing_trade(real_time, obstacle, failed_ms, next_ms):
    world, day = opened(real_time=real_time), failed_ms // at(1)
    made = instruct(
        "alice", dvp(quantity=1_001 if obstacle == "units" else 1), "bob", calendar="TARGET", settle_day=day
    )
    bar = SetPermission(OPERATOR, "bar", Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,))
    operations = [made, affirm(made, "bob"), *[bar] * (obstacle == "rule")]
    world.do(operations, "alice", "bob", "operator", at_ms=failed_ms - 1)
    world.wait_until(failed_ms)
    assert (state(world, made.id).settlement, scheduled(world, DueKind.RECYCLE)) == (Settlement.FAILING, [next_ms])


@pytest.mark.parametrize(
    ("minutes", "failed_ms", "next_ms"),
    [
        pytest.param(30, at(TODAY, 10), at(TODAY, 14), id="none before the settlement time"),
        pytest.param(30, at(TODAY, 14, 29), at(TODAY, 14, 30), id="counted from the settlement time"),
        pytest.param(110, at(TODAY, 14), LAST_ATTEMPT_MS, id="the last attempt comes first"),
        pytest.param(110, at(TODAY, 15, 46), at(TODAY, 15, 50), id="one after the last attempt"),
    ],
)
def test_timed_retries_in_real_time(minutes, failed_ms, next_ms):
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    bar = SetPermission(OPERATOR, "bar", Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,))
    rules = replace(RULES, retry_minutes=minutes)
    world.do([rules, made, affirm(made, "bob"), bar], "alice", "bob", "operator", at_ms=failed_ms - 1)
    world.wait_until(failed_ms)
    assert scheduled(world, DueKind.RECYCLE) == [next_ms]


@pytest.mark.parametrize(
    ("ends_ms", "passes"),
    [(at(TODAY, 15), [at(TODAY, 15)]), (CUT_OFF_MS, [CUT_OFF_MS]), (CUT_OFF_MS + 2, [])],
)
def test_a_permission_that_ends_by_the_cut_off_schedules_a_pass(ends_ms, passes):
    """The side that lacks a permission also gets a pass right after the cut-off."""
    world = opened(real_time=False)
    trade(world, "alice", "bob", 10)
    deny(world, "bob", Affirm, until_ms=ends_ms - 1)
    run(world, at(TODAY, 14))
    assert scheduled(world, DueKind.REQUEUE_BLOCKED) == [*passes, CUT_OFF_MS + 1]


@pytest.mark.parametrize(("real_time", "hour"), [(False, 14), (True, 8)])
@pytest.mark.parametrize(
    ("units", "closed", "attempt_day", "last_day", "status"),
    [
        pytest.param(1, 1, 2, 30, Settlement.PENDING, id="its settlement date"),
        pytest.param(1_001, 2, 3, 30, Settlement.FAILING, id="a day of retries"),
    ],
)
def test_a_closed_day_moves_the_attempt_and_the_expiry(units, closed, attempt_day, last_day, status, real_time, hour):
    world = opened(real_time=real_time)
    sale = trade(world, "alice", "bob", units, day=TODAY + 1)
    run(world, at(TODAY + closed - 1, 17))
    world.do(CloseDay(OPERATOR, "TARGET", TODAY + closed, "typhoon"), "operator")
    run(world, at(TODAY + closed, 23))
    row = state(world, sale)
    assert (row.settlement, row.expires_ms) == (status, at(TODAY + last_day, 16, ms=999))
    assert scheduled(world, DueKind.SETTLE, DueKind.RECYCLE) == [row.due_ms] == [at(TODAY + attempt_day, hour)]


# What wakes a trade


@pytest.mark.parametrize(("arriving", "delivered"), [(59, 0), (60, 100)])
@pytest.mark.parametrize("least", [0, 100], ids=["no parts", "a minimum of all"])
def test_reserved_units_count_towards_the_credit_that_wakes_a_sale(least, arriving, delivered):
    world, made = opened(), reported(dvp("dave", "bob", 100))
    parts = [AllowPartial(each, True, b"", BOND, least) for each in (DAVE, BOB) if least]
    world.do([*VENUE, *parts, Issue(BOND, DAVE, 40), ReserveUnits(SSE, DAVE, BOND, 40), made], *NAMES)
    settled(world)
    world.do(Issue(BOND, DAVE, arriving), "issuer")
    settled(world)
    assert bonds(world, "bob") == [1_000 + delivered]


@pytest.mark.parametrize(("arriving", "delivered"), [(9, 0), (10, 50), (11, 51)])
def test_reserved_units_count_towards_the_credit_that_brings_a_part(arriving, delivered):
    world, made = opened(), reported(dvp("dave", "bob", 100))
    parts = [AllowPartial(each, True, b"", BOND, 50) for each in (DAVE, BOB)]
    world.do([*VENUE, *parts, Issue(BOND, DAVE, 40), ReserveUnits(SSE, DAVE, BOND, 40), made], *NAMES)
    settled(world)
    world.do(Issue(BOND, DAVE, arriving), "issuer")
    settled(world)
    assert bonds(world, "bob") == [1_000 + delivered]


@pytest.mark.parametrize(
    ("market", "has", "delivered"),
    [("plain", 99, 10), ("plain", 100, 100), ("rules", 99, 99), ("real time", 99, 99)],
)
def test_after_a_chosen_part_the_ledger_settles_a_further_one_only_with_rules_or_in_real_time(market, has, delivered):
    world = opened(real_time=market == "real time")
    sale = trade(world, "dave", "bob", 100)
    world.do([*[RULES] * (market == "rules"), AllowPartial(DAVE, True), AllowPartial(BOB, True)], "operator", *NAMES)
    run(world, at(TODAY, 14, 1))
    world.do([Issue(BOND, DAVE, has), SettlePart(sale, DAVE, BOND, 10)], "issuer", "dave")
    settled(world)
    assert bonds(world, "bob") == [1_000 + delivered]
    world.do(Issue(BOND, DAVE, 1), "issuer")
    assert settled(world, sale) == [True]


@pytest.mark.parametrize(("real_time", "delivered"), [(True, 1_000), (False, 0)])
@pytest.mark.parametrize("is_general", [True, False], ids=["for all trades", "for this trade"])
def test_a_new_consent_to_parts_wakes_a_trade_only_in_real_time(is_general, real_time, delivered):
    world = opened(real_time=real_time)
    sale = trade(world, "alice", "bob", 2_000)
    run(world, at(TODAY, 14, 1))
    scope = () if is_general else (sale, BOND)
    world.do([AllowPartial(each, True, *scope) for each in (ALICE, BOB)], "alice", "bob")
    settled(world)
    assert bonds(world, "bob") == [1_000 + delivered]
    run(world, at(TODAY + 1, 14))
    assert bonds(world, "bob") == [2_000]


@pytest.mark.parametrize("ending", ["cancelled", "locked", "settled"])
def test_a_trade_that_leaves_the_queue_leaves_no_retry(ending):
    world = opened(real_time=False)
    sale = trade(world, "dave", "bob", 10)
    run(world, at(TODAY, 14, 1))
    steps = {"cancelled": [Cancel(sale, DAVE), Cancel(sale, BOB)], "locked": [lock(sale, "dave")]}
    world.do([Issue(BOND, DAVE, 10), *steps.get(ending, [settle(sale, "dave")])], *NAMES)
    assert scheduled(world, DueKind.SERVE_QUEUE, DueKind.RETRY_QUEUED) == []
    assert settled(world, sale, until_ms=at(TODAY + 1, 15)) == [ending != "cancelled"]
    assert scheduled(world, DueKind.SETTLE, DueKind.RECYCLE) == []


@pytest.mark.parametrize("short", [15, 65])
def test_a_holding_finds_its_covered_trades_behind_any_number_of_short_ones(short):
    """Sixteen small sales are covered, so the queue is searched by rank."""
    world = opened()
    large = many(world, short, units=100)
    small = [instruct("dave", dvp("dave", "bob", 1, 1), "bob", calendar="TARGET") for _ in range(16)]
    world.do([*small, *(affirm(each, "bob") for each in small)], "dave", "bob")
    settled(world, until_ms=world.now_ms + 61_000)
    world.do(Issue(BOND, DAVE, 20), "issuer")
    assert (settled(world, *large, *(each.id for each in small)), bonds(world, "dave")) == (
        [False] * short + [True] * 16,
        [4],
    )


@pytest.mark.parametrize(("cash", "expected"), [(99, [False, True]), (100, [True, False])])
def test_an_older_sale_with_committed_money_keeps_its_rank_only_if_it_can_settle(cash, expected):
    """Dave's bonds and the dealer's money arrive together. The older buyer has set its money aside."""
    world, older = opened(), reported(dvp("dave", "broker", 10, 100))
    position = AuthoriseVenue(BROKER, SSE, True), Issue(CASH, BROKER, cash), ReserveUnits(SSE, BROKER, CASH, cash)
    world.do([*VENUE, *position, older], "broker", *NAMES)
    settled(world)
    newer = agreed(world, [("dave", "dealer", dvp("dave", "dealer", 10, 100)[::-1], "TARGET")])[0]
    settled(world)
    world.do([Issue(BOND, DAVE, 10), Issue(CASH, account("dealer"), 100)], "issuer", "icbc")
    assert settled(world, older.id, newer) == expected


@pytest.mark.parametrize(
    ("urgent", "expected"),
    [([], [True, False]), (["dave"], [True, False]), (["broker"], [True, False]), (["dave", "broker"], [False, True])],
)
def test_of_two_trades_that_compete_in_two_holdings_the_older_wins_a_conflict(urgent, expected):
    """The older trade waits for money and the newer for bonds, and enough for one arrives of each.

    The accounts in ``urgent`` give the newer trade priority.
    """
    world = opened()
    [older] = agreed(world, [("dave", "broker", dvp("dave", "broker", 10, 100)[::-1], "TARGET")])
    newer = trade(world, "dave", "broker", 10)
    for name in urgent:
        world.do(SetPriority(newer, account(name), True), name)
    settled(world)
    world.do([Issue(BOND, DAVE, 10), Issue(CASH, BROKER, 100)], "issuer", "icbc")
    assert settled(world, older, newer) == expected


@pytest.mark.parametrize(("settings", "winner"), [([True], 1), ([True, True], 1), ([True, False], 0), ([False], 0)])
def test_a_priority_is_a_setting_and_no_toggle(settings, winner):
    world = opened()
    sales = trade(world, "dave", "bob", 10), trade(world, "dave", "bob", 10)
    world.do([SetPriority(sales[1], DAVE, high) for high in settings], "dave")
    settled(world)
    world.do(Issue(BOND, DAVE, 10), "issuer")
    assert settled(world, *sales).index(True) == winner


# Groups


@pytest.mark.parametrize(("top_up", "expected"), [(4, False), (5, True)])
def test_in_a_group_a_trades_legs_from_one_holding_keep_their_order(top_up, expected):
    """Dave and the broker swap bonds for money and back. Dave's first leg has five bonds, and his second one."""
    world = opened()
    there = [leg("dave", "broker", BOND, 5), leg("dave", "broker", BOND, 1), leg("broker", "dave", CASH, 9)]
    back = [leg("broker", "dave", BOND, 5), leg("broker", "dave", BOND, 1), leg("dave", "broker", CASH, 9)]
    world.do(Issue(CASH, DAVE, 9), "icbc")
    trades = agreed(world, [("dave", "broker", there, "TARGET"), ("broker", "dave", back, "TARGET")])
    settled(world)
    world.do(Issue(BOND, DAVE, top_up), "issuer")
    assert settled(world, *trades) == [expected] * 2


@pytest.mark.parametrize("obstacle", ["none", "hold", "freeze", "gross market"])
def test_a_group_settles_all_of_its_trades_or_none(obstacle):
    world = opened()
    world.do(calendar("GROSS", settlement=540), "operator")
    sale = instruct("broker", dvp("broker", "carol", 10, 101), "carol", calendar="TARGET")
    steps = {
        "hold": [SetHold(sale.id, CAROL, True)],
        "freeze": [by_authority(power=Power.FREEZE, account=CAROL, asset=CASH)],
    }
    sale = replace(sale, calendar="GROSS") if obstacle == "gross market" else sale
    world.do([sale, affirm(sale, "carol"), *steps.get(obstacle, [])], "broker", "carol", "regulator", "court")
    purchase = trade(world, "alice", "broker", 10, 100)
    is_settled = obstacle == "none"
    assert settled(world, purchase, sale.id, until_ms=at(TODAY, 15, 50)) == [is_settled] * 2
    assert (bonds(world, "alice", "carol"), world.free("broker", CASH)) == (
        ([990, 10], 1) if is_settled else ([1_000, 0], 0)
    )
    assert len(scheduled(world, DueKind.SETTLE, DueKind.RECYCLE)) == (0 if is_settled else 2)


def test_a_seller_brings_its_committed_bonds_into_a_group():
    world, purchase = opened(), reported(dvp("alice", "broker", 1_000, 100))
    position = AuthoriseVenue(BROKER, SSE, True), CommitUnits(ALICE, SSE, BOND, 1_000)
    world.do([*VENUE, *position, purchase], "broker", *NAMES)
    sale = trade(world, "broker", "carol", 1_000, 100)
    assert (settled(world, purchase.id, sale), bonds(world, "carol")) == ([True, True], [1_000])


# Netted markets


@pytest.mark.parametrize(
    ("funded_ms", "settled_ms"),
    [
        pytest.param(at(TODAY, 11), at(TODAY, 14), id="between two cycles"),
        pytest.param(at(TODAY, 15), at(TODAY, 15, ms=1), id="after the last cycle"),
        pytest.param(CUT_OFF_MS + 1, at(TODAY + 1, 10), id="after the cut-off"),
    ],
)
def test_a_trade_that_its_cycle_removed_is_retried_gross_from_the_last_cycle_to_the_cut_off(funded_ms, settled_ms):
    world = house.house(NettingMode.BOTH, bob={CASH: 1_000})
    sale = house.trade(world, "alice", "bob")
    run(world, funded_ms - 1)
    world.do(Issue(BOND, ALICE, 10), "issuer", at_ms=funded_ms)
    run(world, settled_ms + 1_000)
    assert state(world, sale).irrevocable.time_ms == settled_ms


# Locks


@pytest.mark.parametrize(
    ("earlier", "day", "expected"),
    [([500], 1, "ok"), ([501], 1, "not_permitted"), ([501], 2, "ok"), ([250, 250], 1, "ok"),
     ([250, 251], 1, "not_permitted")],
)  # fmt: skip
@pytest.mark.parametrize("is_queued", [False, True])
def test_a_buyers_lock_of_500_bonds_leaves_enough_for_earlier_sales(earlier, day, expected, is_queued):
    world = opened(real_time=False)
    sales = [trade(world, "alice", "carol", units, day=TODAY + day) for units in earlier]
    later = trade(world, "alice", "bob", 500, day=TODAY + 2)
    if is_queued:
        world.do([SetPriority(each, ALICE, True) for each in sales], "alice")
    assert world.judged(lock(later, "bob"), "bob")[0] == expected
    assert bonds(world, "alice") == [500 if expected == "ok" else 1_000]


@pytest.mark.parametrize(("legs", "expected"), [(15, "ok"), (16, "not_permitted")])
def test_an_earlier_trade_takes_a_further_step_of_the_search_for_each_eight_legs(legs, expected, monkeypatch):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 3)
    world = opened(real_time=False)
    matched(world, [leg("alice", "bob", BOND, 5)] * legs, calendar="TARGET", settle_day=TODAY + 1)
    later = trade(world, "alice", "carol", 500, day=TODAY + 2)
    assert world.judged(lock(later, "carol"), "carol")[0] == expected
