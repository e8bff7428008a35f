"""Late trades: parts, penalties, retries, buy-ins, cancellation, block allocation, and trades in quarantined money."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pledger.market.conditions.holders import holder_count
from p2pledger.market.features.settlement.rows import IsoReason, LegRow, Processing, Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import SplittableTrade
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.fails import (
    EU_2017_389,
    AllocateBlock,
    Allocation,
    AllowPartial,
    Categorised,
    PenaltyRate,
    SettlePart,
    part_id,
)
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetHolderRules,
    SetStatus,
    SetVenue,
)
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import InstructionReasons, Settled
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.corporate_actions import servicing
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.indexes.unindexed import without_indexes
from tests.market.features.netting import house
from tests.market.features.settlement.fails import (
    ALICE,
    BOB,
    CAROL,
    CSDC,
    DAVE,
    RULES,
    SSE,
    allow,
    charges,
    is_idle,
    mandate,
    market,
    price,
    run,
    sold,
    tasks,
)
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, SHARE_LABEL, World, account, with_money
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, matched, settle, state


def amounts(world: World, identifier: bytes) -> list[int]:
    return [each.amount for each in legs_of(world.books, identifier)]


# Penalties


@pytest.mark.parametrize(("due", "late", "settles"), [(0, (0, 1), 2), (4, (4, 7), 8)], ids=["monday", "friday"])
def test_10000_liquid_shares_at_50_two_business_days_late_cost_100(due: int, late: tuple[int], settles: int) -> None:
    world = market()
    trade = sold(world, day=TODAY + due)
    run(world, at(TODAY + settles, 9))
    world.do(Issue(SHARE, ALICE, 9_000), "issuer")
    run(world, at(TODAY + 12))
    assert state(world, trade).final.time_ms == at(TODAY + settles, 14)
    assert charges(world) == [(day, ALICE, 50_00, "paid") for day in late]
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (50_050_000 - 100_00, 50_000 + 100_00)
    assert is_idle(world)


@pytest.mark.quick_cases("-CIOGEU-2500", "sme_non_debt-ESVUFR-1250")
@pytest.mark.parametrize(
    ("category", "cfi", "amount"),
    [
        ("sme_non_debt", "ESVUFR", 12_50), ("sovereign_debt", "DBFTFB", 5_00), ("sme_debt", "DBFTFB", 7_50),
        ("", "ESVUFR", 25_00), ("", "DBFUFB", 10_00), ("", "CIOGEU", 25_00), ("other_debt", "DBFTFB", 10_00),
    ],
)  # fmt: skip
def test_the_rates_of_the_annex(category: str, cfi: str, amount: int) -> None:
    assert_penalty(market(securities=(Categorised(SHARE, category),)), cfi, amount)


@pytest.mark.parametrize(("rules_version", "amount"), [(9, 10_00), (10, 5_00)])
def test_a_government_bond_pays_the_sovereign_rate_by_its_cfi_code(rules_version: int, amount: int) -> None:
    world = market(securities=())
    world.rules_version = rules_version
    assert_penalty(world, "DBFTFB", amount)


@pytest.mark.slow
@pytest.mark.parametrize(("category", "prefix"), [("sovereign_debt", "DY"), ("public_debt", "")])
def test_a_markets_own_category_does_not_take_government_bonds(category: str, prefix: str) -> None:
    rates = PenaltyRate(category, read_rate("0.001%"), prefix), PenaltyRate("rest", read_rate("0.01%"))
    assert_penalty(market(rates=rates, securities=()), "DBFTFB", 50_00)


def assert_penalty(world: World, cfi: str, amount: int) -> None:
    described = Describe(CSDC, SHARE, Nature.NATIVE, cfi, "", "ACME", "CNY", 0, 0, 0, "CN")
    active = SetStatus(CSDC, SHARE, InstrumentStatus.ACTIVE)
    world.do([Accredit(CSDC, account("issuer"), 0), described, active], "csdc", "issuer")
    sold(world)
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, ALICE, amount, "paid")]


@pytest.mark.parametrize(("rate", "amount"), [("1.8%", 2_50), ("-0.5%", 0)])
def test_a_buyer_without_cash_pays_the_overnight_rate_on_the_value_of_the_securities(rate: str, amount: int) -> None:
    world = market(cash_rate=read_rate(rate))
    sold(world, 1_000, 10**9)
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, BOB, amount, "paid")]
    assert "buy_in" not in tasks(world, ALICE) | tasks(world, BOB)


def test_a_late_payment_in_another_banks_money_counts_at_par() -> None:
    world = market()
    matched(world, [leg("bob", "alice", OTHER_CASH, 1_010_000)], calendar="TARGET")
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, BOB, 51, "paid")], "50.5, rounded half up"


def test_each_side_that_holds_a_trade_back_pays() -> None:
    world = market()
    trade = sold(world, 1_000)
    world.do([SetHold(trade, ALICE, True), SetHold(trade, BOB, True)], "alice", "bob")
    run(world, at(TODAY, 17))
    assert set(charges(world)) == {(0, ALICE, 5_00, "paid"), (0, BOB, 2_50, "paid")}


@pytest.mark.parametrize("cure", ["settle", "cancel", "close", "units"])
def test_what_is_cured_by_the_cut_off_costs_nothing(cure: str) -> None:
    world = market()
    trade = sold(world)
    run(world, at(TODAY, 15, 10))
    assert charges(world) == [(0, ALICE, 0, "pending")]
    operations = {
        "settle": [settle(trade, "alice")],
        "cancel": [Cancel(trade, ALICE), Cancel(trade, BOB)],
        "close": [CloseDay(account("operator"), "TARGET", TODAY, "outage")],
    }.get(cure, [])
    world.do([Issue(SHARE, ALICE, 9_000), *operations], "issuer", "alice", "bob", "operator")
    run(world, at(TODAY, 17))
    assert charges(world) == []
    assert (0 < state(world, trade).final.time_ms < at(TODAY, 15, 11)) == (cure in ("settle", "units"))


@pytest.mark.parametrize("rules_version", [7, 8])
def test_a_failing_trade_is_retried_at_the_markets_interval(rules_version: int) -> None:
    world = with_money(market(retry_minutes=30), attested=10**9)
    world.rules_version = rules_version
    trade = sold(world, 10_000 if rules_version == 7 else 10)
    if rules_version == 8:  # A trade that is short needs no timer.
        world.do(Quarantine(account("regulator"), CASH, True, bytes(32)), "regulator")
    run(world, at(TODAY, 15, 10))
    assert state(world, trade).due_ms == at(TODAY, 15, 30)


@pytest.mark.parametrize("back_ms", [at(TODAY, 17), at(TODAY + 1, 7), at(TODAY + 1, 9)])
def test_a_day_on_which_the_ledger_could_not_settle_costs_nothing(back_ms: int) -> None:
    world = market(retry_minutes=60)
    sold(world)
    world.wait_until(back_ms)
    run(world, at(TODAY + 1, 17))
    assert charges(world) == [(1, ALICE, 50_00, "paid")]


def test_no_day_is_charged_twice_when_its_cut_off_is_moved() -> None:
    world = market()
    sold(world)
    run(world, at(TODAY, 17))
    world.do(calendar(utc_offset_minutes=-15 * 60, cut_off=1_440), "operator")
    run(world, at(TODAY + 1, 16))
    assert world.free("alice", CASH) == 50_000 - 50_00


def test_nobody_pays_for_a_freeze_or_for_a_trade_that_he_never_affirmed() -> None:
    world = market()
    frozen, foisted = sold(world, 10), instruct("sse", dvp(quantity=10**6), origin=Origin.VENUE, calendar="TARGET")
    world.do([SetVenue(CSDC, BOND, SSE, True), foisted, SetHold(foisted.id, ALICE, True)], "csdc", "sse", "alice")
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), "regulator", "court")
    run(world, at(TODAY, 17))
    assert {state(world, each).settlement for each in (frozen, foisted.id)} == {Settlement.FAILING}
    assert charges(world) == []


def test_a_penalty_waits_for_the_price_of_its_day_however_long() -> None:
    world = market(greatest_age=0)
    trade = sold(world)
    run(world, at(TODAY + 2, 17))
    assert [each[3] for each in charges(world)] == ["paid", "unpriced", "unpriced"]
    assert asset_text(SHARE) in tasks(world, SSE)["publish_value"].sentence
    world.do([price("60", TODAY + 1), Cancel(trade, ALICE), Cancel(trade, BOB)], "sse", "alice", "bob")
    run(world, at(TODAY + 40))
    assert [each[2:] for each in charges(world)] == [(50_00, "paid"), (60_00, "paid"), (0, "unpriced")]
    world.do(price("70", TODAY + 2), "sse")
    run(world, at(TODAY + 43))
    assert charges(world)[2][2:] == (70_00, "paid")
    assert is_idle(world)


def test_a_missing_price_has_the_same_deadline_without_the_indexes() -> None:
    """In the minute after a cut-off, a new penalty has a task of its own, which is no deadline for an older price."""
    world = market(greatest_age=0)
    sold(world)
    run(world, at(TODAY + 2, 16) + 1_000)
    indexed = tasks(world, SSE)["publish_value"]
    world.version = without_indexes(world.version)
    assert tasks(world, SSE)["publish_value"] == indexed


def test_whatever_the_market_publishes_nobody_is_debited_beyond_his_mandate() -> None:
    world = market()
    world.do([mandate(ALICE, 0), price("9" * 15, TODAY + 1)], "alice", "sse")
    sold(world, U64_MAX, day=TODAY + 1)
    run(world, at(TODAY + 1, 17))
    assert (charges(world), world.free("alice", CASH)) == ([(1, ALICE, U64_MAX, "owed")], 50_000)
    assert "no mandate" in tasks(world, ALICE)["authorise_penalties"].sentence
    for _ in range(3):
        world.do(mandate(ALICE, 700), "alice")
    assert world.free("alice", CASH) == 50_000 - 700
    run(world, at(TODAY + 2, 17))
    assert world.free("alice", CASH) == 50_000 - 1_400


@pytest.mark.slow
def test_many_debts_wait_while_the_money_is_frozen_and_are_paid_after() -> None:
    world = market()
    trades = [instruct("alice", [leg("alice", "bob", SHARE, 1_200)], "bob", calendar="TARGET") for _ in range(70)]
    world.do([*trades, *(affirm(each, "bob") for each in trades)], "alice", "bob")
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=CASH, expires_ms=at(TODAY + 1))
    world.do(freeze, "regulator", "court")
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, ALICE, 6_00, "owed")] * 70
    world.do([Cancel(each.id, who) for each in trades for who in (ALICE, BOB)], "alice", "bob")
    run(world, at(TODAY + 1, 17))
    assert world.free("alice", CASH) == 50_000 - 70 * 6_00


def test_rules_that_do_not_fit_are_refused_by_name() -> None:
    world = market()
    world.refuse("not_permitted", replace(RULES, by=SSE), "sse", rule="calendar TARGET")
    world.refuse("bad_fail_rules", replace(mandate(ALICE), money=OTHER_CASH), "alice")
    for change, rule in (
        ({"money": SHARE}, "penalties are paid in money"),
        ({"retry_minutes": 1}, "retries are at least 5 minutes apart"),
        ({"rates": EU_2017_389 * 2}, "category liquid_shares has two rates"),
        ({"rates": EU_2017_389[1:]}, "category liquid_shares has no rate"),
        ({"rates": (PenaltyRate("all", read_rate("-1%")),)}, "all: a daily rate is 0% to 1%"),
    ):
        world.refuse("bad_fail_rules", replace(RULES, **change), "operator", rule=rule)


# Buy-in and cancellation


def test_a_buy_in_is_a_task_with_its_date_until_both_sides_cancel() -> None:
    world = market()
    legs = [*dvp(quantity=5_000), leg("alice", "sse", CASH, 1)]
    trade = instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET", settle_day=TODAY + 1)
    members = [AuthoriseVenue(who, SSE, True) for who in (ALICE, BOB)]
    world.do([SetVenue(CSDC, BOND, SSE, True), *members, trade], "csdc", "sse", "alice", "bob")
    assert "buy_in" not in tasks(world, BOB)
    run(world, at(TODAY + 1, 17))
    task = tasks(world, BOB)["buy_in"]
    assert task.deadline_ms == tasks(world, ALICE)["deliver"].deadline_ms == at(TODAY + 7, 16, ms=999)
    assert "5,000" in task.sentence
    assert "2026-03-09" in task.sentence
    world.do(Cancel(trade.id, ALICE), "alice")
    assert "buy_in" in tasks(world, BOB)
    world.do(Cancel(trade.id, BOB), "bob")
    assert state(world, trade.id).processing is Processing.CANCELLED
    assert tasks(world, BOB) == {}


# Parts


@given(st.lists(st.integers(1, 10**6), min_size=1, max_size=8), st.integers(10**7, U64_MAX))
def test_pieces_add_up_and_each_is_near_its_share(quantities: list[int], cash: int) -> None:
    whole = sum(quantities)
    rest, paid = SplittableTrade((LegRow(ALICE, BOB, SHARE, whole), LegRow(BOB, ALICE, CASH, cash)), 0), 0
    for quantity in quantities:
        (delivery, payment), rest = rest.cut(quantity)
        assert delivery.amount == quantity
        assert abs(payment.amount * whole - cash * quantity) < len(quantities) * whole
        paid += payment.amount
    assert paid == cash


def test_the_ledger_settles_what_is_there_and_only_the_rest_is_late() -> None:
    world = market()
    allow(world)
    trade = sold(world, 3_000, 100_000)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), amounts(world, trade)) == (1_000, [2_000, 66_667])
    settled = told(world, Settled, "settled", state(world, part_id(trade, 1)).final.height, 0)
    assert [line.amount for line in settled.lines] == [1_000, 33_333]
    world.do([Issue(SHARE, ALICE, 400), SettlePart(trade, BOB, SHARE, 400)], "issuer", "bob")
    why = told(world, InstructionReasons, "instruction_reasons", trade).why
    assert why == f"alice lacks 1,600 {SHARE_LABEL}; 1,400 of 3,000 settled earlier in 2 parts"
    run(world, at(TODAY, 17))
    world.do(Issue(SHARE, ALICE, 1_600), "issuer")
    run(world, at(TODAY + 3))
    assert charges(world) == [(0, ALICE, 8_00, "paid")]
    assert (world.free("bob", SHARE), world.free("alice", CASH)) == (3_000, 150_000 - 8_00)
    assert is_idle(world)


def test_both_instructions_of_a_pair_get_their_part_when_the_buyer_is_short() -> None:
    world = market()
    legs = dvp("alice", "carol", 100, 200_000)
    buyers = instruct("carol", legs, "alice", reference="é" * 17)
    sellers = instruct("alice", legs, "carol", reference="é" * 17)
    world.do([buyers, AllowPartial(CAROL, True, buyers.id), sellers, AllowPartial(ALICE, True)], "alice", "carol")
    run(world, at(TODAY + 1, 1))
    for each in (buyers, sellers):
        part = state(world, part_id(each.id, 1))
        assert (part.by, part.reference, part.settlement) == (each.by, "é" * 16 + "/1", Settlement.SETTLED)
        assert (amounts(world, each.id), state(world, each.id).reason) == ([75, 150_000], IsoReason.MONY)


def test_a_part_below_the_least_quantity_or_without_consent_is_refused_and_never_made() -> None:
    world = market()
    trade, cheap = sold(world), sold(world, cash=2)
    world.do(AllowPartial(ALICE, True), "alice", at_ms=at(TODAY, 9))
    part = SettlePart(trade, ALICE, SHARE, 1_000)
    world.refuse("bad_part", part, "alice", rule="not every side allows partial settlement")
    allow(world, least=1_001)
    world.refuse("bad_part", part, "alice", rule="below the least quantity of 1,001")
    run(world, at(TODAY, 15))
    assert world.free("bob", SHARE) == 0
    allow(world, least=1_000)
    for wrong in ({"quantity": 0}, {"quantity": 10_000}, {"asset": BOND}, {"instruction": cheap}):
        world.refuse("bad_part", replace(part, **wrong), "alice")
    world.refuse("insufficient_free", replace(part, quantity=1_001), "alice")
    world.refuse("not_a_participant", replace(part, by=CAROL), "carol")
    world.refuse("on_hold", [SetHold(trade, BOB, True), part], "alice", "bob")
    world.refuse("bad_part", [AllowPartial(BOB, False, trade), part], "alice", "bob")
    world.do(part, "alice")


def test_only_the_parts_that_settle_after_the_record_day_bring_market_claims() -> None:
    world = servicing.market()
    servicing.fund(world, servicing.announced(world))
    trade = matched(world, [leg("alice", "bob", BOND, 100)])
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    before = servicing.money_of(world)
    world.do([SettlePart(trade, BOB, BOND, 30), SetHold(trade, BOB, True)], "bob")
    run(world, at(TODAY + 1, 9))
    world.do([SetHold(trade, BOB, False), SettlePart(trade, BOB, BOND, 20), SettlePart(trade, BOB, BOND, 10)], "bob")
    run(world, at(TODAY + 4))
    assert servicing.gains(world, before) == {"alice": 900 * 15, "bob": 1_100 * 15}


def test_a_trade_that_a_cycle_removes_settles_in_part_and_its_rest_bears_one_penalty_a_day() -> None:
    """Alice gets 400 in the cycle of 10:00, and owes 1,000. The rest is removed again at 14:00."""
    world = house.house(carol={BOND: 400}, alice={CASH: 400}, bob={CASH: 10_000})
    rules = [replace(RULES, by=SSE, calendar=house.NET), replace(mandate(ALICE), calendar=house.NET)]
    consents = [AllowPartial(ALICE, True), AllowPartial(BOB, True)]
    world.do([*rules, *consents, price("100", asset=BOND)], "sse", "alice", "bob")
    house.trade(world, "carol", "alice", 400, 400)
    trade = house.trade(world, "alice", "bob", 1_000, 10_000)
    run(world, at(TODAY, 17))
    assert (world.free("bob", BOND), amounts(world, trade)) == (400, [600, 6_000])
    world.do(Issue(BOND, ALICE, 600), "issuer")
    run(world, at(TODAY + 2))
    assert (world.free("bob", BOND), charges(world)) == (1_000, [(0, ALICE, 3_00, "paid")])


# Block trades


def test_of_a_block_allocated_to_three_sub_accounts_one_fails_alone_and_the_fund_is_one_holder() -> None:
    world = market()
    names = ("growth", "income", "pension")
    subs = [world.open("dave", name) for name in names]
    for name, sub, cash in zip(names, subs, (10**6, 10**6, 10), strict=True):
        entry = RegisterAccount(sub, DAVE, CSDC, Tier.INVESTOR, AccountKind.OWN)
        world.do([entry, Issue(CASH, sub, cash)], "dave", "csdc", "icbc", name)
    world.do(SetHolderRules(CSDC, BOND, most_holders=3), "csdc", "issuer")
    block = instruct("alice", dvp("alice", "dave", 600, 100_000), "dave", calendar="TARGET")
    world.do([block, affirm(block, "dave"), AllowPartial(ALICE, True)], "alice", "dave")
    world.do(
        AllocateBlock(block.id, DAVE, BOND, tuple(map(Allocation, subs, (100, 200, 300), strict=False))), "dave", *names
    )
    pieces = [part_id(block.id, number) for number in (1, 2, 3)]
    assert [amounts(world, each)[1] for each in pieces] == [16_666, 33_333, 50_001]
    assert told(world, InstructionReasons, "instruction_reasons", block.id).why == "replaced by 3 allocations"
    run(world, at(TODAY, 17))
    assert [state(world, each).settlement.name for each in pieces] == ["SETTLED", "SETTLED", "FAILING"]
    assert [world.books.holding(BOND, sub).free for sub in subs] == [100, 200, 0]
    assert [each[1] for each in charges(world)] == [subs[2]]
    assert holder_count(world.books, BOND).amount == 3
    world.refuse("holder_limit", Transfer(ALICE, CAROL, BOND, 1), "alice")


def test_nobody_gets_a_trade_or_a_counterparty_that_he_did_not_agree_to() -> None:
    world = market()
    trade = sold(world, 10, 100)
    made = AllocateBlock(trade, BOB, SHARE, (Allocation(BOB, 4), Allocation(CAROL, 6)))
    world.refuse("unauthorised", made, "bob")
    world.refuse("bad_part", replace(made, allocations=(Allocation(BOB, 5),) * 2), "bob")
    allow(world)
    world.refuse("bad_part", made, "bob", "carol", rule="the other side signs an allocation to another party")
    made, everybody = replace(made, agreed_by=(ALICE,)), ("alice", "bob", "carol")
    world.refuse("unauthorised", made, "bob", "carol")
    short = replace(made, allocations=made.allocations[:1])
    world.refuse("bad_part", short, *everybody, rule="allocations must add up to 10")
    world.refuse("self_trade", replace(made, allocations=(Allocation(ALICE, 10),)), *everybody)
    world.do(made, *everybody)
    world.refuse("instruction_closed", made, *everybody)
    run(world, at(TODAY, 17))
    assert (world.free("bob", SHARE), world.free("carol", SHARE)) == (4, 1_006)


# Quarantine


@pytest.mark.slow
@pytest.mark.parametrize("fate", list(LockedTrades))
def test_a_quarantine_says_whether_locked_trades_settle_or_hold_both_legs(fate: LockedTrades) -> None:
    world = with_money(market())
    trade, _ = sold(world, 10, 100), sold(world)
    quarantine = Quarantine(account("pboc"), CASH, True, bytes(32), fate)
    world.do([lock(trade, "bob"), quarantine], "bob", "pboc")
    run(world, at(TODAY + 35, 9))
    if fate is LockedTrades.HOLD:
        assert (world.holding("alice", SHARE).locked, world.holding("bob", CASH).locked) == (10, 100)
        assert told(world, InstructionReasons, "instruction_reasons", trade).why == "quarantine of CNY@ICBC stops it"
        world.refuse("quarantined", settle(trade, "bob"), "bob")
        world.do(replace(quarantine, on=False), "pboc")
        run(world, at(TODAY + 36))
    assert (world.free("bob", SHARE), charges(world)) == (10, [])


def test_a_quarantine_that_lets_trades_settle_keeps_its_bytes() -> None:
    assert Quarantine(ALICE, CASH, True, bytes(32)).values() == (70, ALICE, CASH, 1, bytes(32))
