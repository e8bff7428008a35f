"""Only the party at fault pays a penalty: funded chains, holds, quarantines, freezes and outages."""

from dataclasses import replace
from itertools import permutations

import pytest

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.legacy.waiting import MAX_SAMPLED
from p2pledger.market.features.settlement.rows import IsoReason, Settlement, expiry_ms
from p2pledger.market.features.settlement.timing.outages import Watch
from p2pledger.market.features.settlement.upgrades.retry_lists import Waiting
from p2pledger.market.features.settlement.views.reports import exposure
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.closing import close
from tests.market.features.obligations.obligations import owed
from tests.market.features.settlement.fails import (
    ALICE,
    BOB,
    CHAIN,
    RULES,
    agreed,
    allow,
    chain,
    charges,
    is_idle,
    mandate,
    market,
    price,
    run,
    sold,
    tasks,
)
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded, with_money
from tests.market.small_market import key
from tests.market.trading import TODAY, at, calendar, instruct, leg, state


def debtors(world):
    return {row.debtor for _, row in world.books.rows(Penalty)}


@pytest.mark.quick_cases("order1")
@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_a_funded_chain_settles_at_once_in_any_order(order):
    world = market()
    asset, names = (SHARE, CHAIN) if order[0] % 2 else (OTHER_CASH, ("dave", *CHAIN[1:]))
    trades = agreed(world, chain(names, asset, 700), order)
    run(world, at(TODAY, 17))
    assert {state(world, each).final.time_ms for each in trades} == {at(TODAY, 14)}
    assert (debtors(world), is_idle(world)) == (set(), True)
    assert not any(world.books.rows(Waiting))
    assert [row.day for _, row in world.books.rows(Watch)] == [TODAY + 1]


def test_under_version_4_the_order_decides():
    world = founded(rules_version=4)
    world.do([calendar(), RULES, price("50")], "operator", "sse")
    agreed(world, chain(CHAIN[:3], SHARE, 700), (1, 0))
    run(world, at(TODAY, 15))
    world.rules_version = 5
    run(world, at(TODAY + 1, 17))
    assert [(row.day, row.debtor, row.amount) for _, row in world.books.rows(Penalty)] == [(TODAY, BOB, 3_50)]


def test_a_chain_settles_when_its_first_seller_is_funded_by_a_transfer():
    world = market()
    trades = agreed(world, chain(CHAIN, SHARE, 1_500))
    run(world, at(TODAY, 15, 59, 30))
    world.do(Transfer(account("carol"), ALICE, SHARE, 500), "carol")
    run(world, at(TODAY, 17))
    assert ({state(world, each).settlement for each in trades}, debtors(world)) == ({Settlement.SETTLED}, set())


def test_units_that_arrive_before_an_extended_cut_off_are_in_time():
    world = market()
    [trade] = agreed(world, chain(CHAIN[:2], SHARE, 1_500))
    run(world, at(TODAY, 15))
    world.do(calendar(cut_off=18 * 60), "operator")
    run(world, at(TODAY, 17))
    world.do(Transfer(account("carol"), ALICE, SHARE, 500), "carol")
    run(world, at(TODAY, 19))
    assert (state(world, trade).settlement, debtors(world)) == (Settlement.SETTLED, set())
    assert not [*world.books.rows(Waiting)]


@pytest.mark.slow
def test_more_holdings_than_a_block_samples_are_retried_before_the_cut_off():
    world = market()
    holders = [world.open("alice", f"fund {number}") for number in range(MAX_SAMPLED + 4)]
    made = [replace(instruct("alice", [], calendar="TARGET", leg_count=1), by=each) for each in holders]
    made = [replace(each, legs=(replace(leg("alice", "bob", SHARE, 1), giver=each.by),)) for each in made]
    for number, each in enumerate(made):
        world.block(world.signed(each, "alice", f"fund {number}"))
    run(world, at(TODAY, 15, 50))
    assert len(debtors(world)) == len(holders)
    for number in range(0, len(holders), 5):
        world.do([Issue(SHARE, each, 1) for each in holders[number : number + 5]], "issuer")
    run(world, at(TODAY, 17))
    assert debtors(world) == set()


def test_a_trade_that_a_cycle_removed_settles_when_a_gross_market_delivers():
    world = market()
    netting = SetNetting(account("operator"), "TARGET", NettingMode.BOTH)
    world.do([calendar("GROSS", settlement=14 * 60 + 5), netting], "operator")
    trades = agreed(world, chain(CHAIN[:3], SHARE, 700, ("GROSS", "TARGET")))
    run(world, at(TODAY, 17))
    assert (state(world, trades[1]).settlement, debtors(world)) == (Settlement.SETTLED, set())


def test_a_removed_trade_settles_when_the_seller_and_then_the_buyer_is_funded():
    world = market()
    world.do(SetNetting(account("operator"), "TARGET", NettingMode.BOTH), "operator")
    legs = [leg("alice", "bob", SHARE, 1_500), leg("bob", "alice", CASH, 100)]
    [trade] = agreed(world, [("alice", "bob", legs, "TARGET")])
    run(world, at(TODAY, 14, 30))
    world.do([Transfer(BOB, ALICE, CASH, world.free("bob", CASH)), Issue(SHARE, ALICE, 500)], "bob", "issuer")
    run(world, at(TODAY, 15))
    assert (state(world, trade).settlement, debtors(world)) == (Settlement.FAILING, {ALICE})
    world.do(Transfer(ALICE, BOB, CASH, 100), "alice")
    run(world, at(TODAY, 17))
    assert (state(world, trade).settlement, debtors(world)) == (Settlement.SETTLED, set())


def test_a_removed_trade_costs_no_penalty_if_a_quarantine_stops_its_funded_retry():
    world = with_money(market(), attested=10**9)
    world.do(SetNetting(account("operator"), "TARGET", NettingMode.BOTH), "operator")
    agreed(world, [("alice", "bob", [leg("alice", "bob", SHARE, 1_500), leg("bob", "alice", CASH, 100)], "TARGET")])
    run(world, at(TODAY, 14, 30))
    assert debtors(world) == {ALICE}
    world.do([Quarantine(account("regulator"), CASH, True, bytes(32)), Issue(SHARE, ALICE, 500)], "regulator", "issuer")
    run(world, at(TODAY, 15))
    world.do(Quarantine(account("regulator"), CASH, False, bytes(32)), "regulator")
    run(world, at(TODAY, 17))
    assert debtors(world) == set()


def test_a_part_passes_down_a_chain_and_opposite_trades_do_not_loop():
    world = market()
    allow(world)
    world.do(AllowPartial(account("broker"), True), "broker")
    agreed(world, chain(CHAIN[:3], SHARE, 1_600), (1, 0))
    world.witnessed = False
    agreed(world, chain(("bob", "alice", "bob"), BOND, 10**9))
    assert world.wait_until(at(TODAY, 14)).due.cost < 300
    assert next_due_ms(world.version) > world.now_ms
    assert [row.quantity for _, row in world.books.rows(Penalty) if row.asset == SHARE] == [600, 600]


@pytest.mark.parametrize(("released", "fined"), [((ALICE,), {BOB}), ((ALICE, BOB), set())])
def test_a_party_that_releases_its_hold_in_time_is_not_fined(released, fined):
    world = market()
    trade = sold(world, 1_000)
    world.do([SetHold(trade, each, True) for each in (ALICE, BOB)], "alice", "bob")
    run(world, at(TODAY, 15))
    world.do([SetHold(trade, each, False) for each in released], "alice", "bob")
    run(world, at(TODAY, 17))
    assert debtors(world) == fined


def test_a_funded_seller_is_not_fined_for_the_buyers_later_hold():
    world = market()
    trade = sold(world)
    run(world, at(TODAY, 15))
    world.do([SetHold(trade, BOB, True), Issue(SHARE, ALICE, 9_000)], "bob", "issuer")
    run(world, at(TODAY, 17))
    assert debtors(world) == {BOB}


@pytest.mark.quick_cases("other side's freeze", "small freeze")
@pytest.mark.parametrize(
    ("obstacle", "fined"),
    [
        (Quarantine(account("regulator"), CASH, True, bytes(32)), set()),
        (by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True), set()),
        (by_authority(power=Power.FREEZE, account=BOB, asset=CASH, catches_later=True), set()),
        (by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=SHARE, quantity=1), {ALICE}),
    ],
    ids=["quarantine", "own freeze", "other side's freeze", "small freeze"],
)
def test_no_penalty_runs_while_the_trade_could_not_settle_anyway(obstacle, fined):
    world = with_money(market(), attested=10**9)
    sold(world)
    run(world, at(TODAY, 14, 30))
    world.do(obstacle, "regulator", "court")
    run(world, at(TODAY + 1, 17))
    assert debtors(world) == fined


@pytest.mark.quick_cases("stale assessment")
@pytest.mark.parametrize(
    ("last_block_ms", "back_ms", "days"),
    [
        pytest.param(at(TODAY, 14), at(TODAY + 1, 9), [1], id="stale attempt"),
        pytest.param(at(TODAY, 14), at(TODAY, 15, 55), [1], id="back just before the cut-off"),
        pytest.param(at(TODAY, 13), at(TODAY, 15, 55), [1], id="late attempt"),
        pytest.param(at(TODAY, 16, 0, 2), at(TODAY + 1, 9), [1], id="stale assessment"),
        pytest.param(at(TODAY, 14), at(TODAY, 15), [0, 1], id="back an hour before the cut-off"),
    ],
)
def test_a_day_lost_to_an_outage_costs_no_penalty_and_delays_the_buy_in(last_block_ms, back_ms, days):
    world = market()
    sold(world)
    run(world, min(last_block_ms, at(TODAY, 15, 50)))
    if last_block_ms > world.now_ms:
        world.wait_until(last_block_ms)
    world.wait_until(back_ms)
    run(world, at(TODAY + 1, 17))
    assert [day for day, *_ in charges(world)] == days
    assert tasks(world, BOB)["buy_in"].deadline_ms == at(TODAY + (4 if 0 in days else 7), 16, ms=999)


@pytest.mark.parametrize("is_stale", [False, True])
def test_an_instruction_does_not_expire_during_an_outage(is_stale):
    world = founded()
    world.do(calendar(), "operator")
    failing, alone = (
        sold(world, 2_000, 10),
        instruct("carol", [leg("carol", "bob", SHARE, 1)], "bob", calendar="TARGET"),
    )
    world.do(alone, "carol")
    last_day = TODAY + 28
    assert expiry_ms(require_calendar(world.books, "TARGET"), TODAY) == at(last_day, 16, ms=999)
    world.witnessed = False
    run(world, at(last_day, 13))
    world.witnessed = True
    if is_stale:
        world.wait_until(at(last_day, 14))
    world.do(Issue(SHARE, ALICE, 1_000), "issuer", at_ms=at(last_day + 2, 9))
    run(world, at(last_day + 2, 15))
    assert (state(world, failing).settlement, state(world, alone.id).is_open) == (Settlement.SETTLED, True)
    run(world, at(last_day + 2, 17))
    assert state(world, alone.id).reason is IsoReason.CANS


def test_unpaid_penalties_are_exposure_of_their_two_parties():
    world = market()
    world.do(mandate(ALICE, 20_00), "alice")
    sold(world)
    run(world, at(TODAY, 17))
    close(world)

    def overdue(name):
        found = exposure(Reading(world.version, world.place, key(name).public_key))
        return [(each.creditor, each.debtor, each.amount) for each in found if each.column == "overdue"]

    assert (overdue("bob"), overdue("carol")) == ([(BOB, ALICE, 30_00)], [])


def indebted_middleman(debt):
    """Bob owes shares, receives 700 at 14:00, and must deliver 700 right after."""
    world = market()
    owed(world, (BOB, account("dave"), debt), asset=SHARE)
    return world, agreed(world, chain(CHAIN[:3], SHARE, 700), (0, 1))[1]


def test_a_debtor_that_replaces_collected_units_before_the_cut_off_is_not_fined():
    world, trade = indebted_middleman(300)
    run(world, at(TODAY, 15))
    world.do(Transfer(account("carol"), BOB, SHARE, 300), "carol")
    run(world, at(TODAY, 17))
    assert (state(world, trade).settlement, debtors(world)) == (Settlement.SETTLED, set())


def test_a_debtor_delivers_the_part_that_its_debts_leave():
    world, _ = indebted_middleman(300)
    world.do([AllowPartial(BOB, True), AllowPartial(account("broker"), True)], "bob", "broker")
    run(world, at(TODAY, 17))
    assert (world.free("dave", SHARE), world.free("broker", SHARE)) == (300, 400)
    assert [(row.debtor, row.quantity) for _, row in world.books.rows(Penalty)] == [(BOB, 300)]
