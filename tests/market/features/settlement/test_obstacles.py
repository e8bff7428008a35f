"""A failed attempt records its obstacle. The wake-up, the penalty and the task follow that record."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.trade.obstacles import Obstacle, ObstacleKind, obstacle_of
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SetPriority, SettlePart, part_id
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import DropPermission, Effect, RoleNumber, SetPermission
from p2pledger.primitives.responses.views import InstructionReasons, Tasks
from tests.market.authority import by_authority
from tests.market.features.netting import house as netting
from tests.market.features.netting.house import NET, SSE, capped, house, is_settled, join, publish, traded
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, DAVE, RULES, agreed, chain, run, tasks
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, dvp, leg, lock, matched, settle, state

MODES = pytest.mark.parametrize("mode", NettingMode, ids=lambda mode: mode.name.lower())
CUT_OFF_MS = at(TODAY, 16) + 999


def with_penalties(world):
    world.do(replace(RULES, by=SSE, calendar=NET, publishers=(account("auditor"),)), "sse")
    publish(world, BOND, "1")
    return world


def fined(world, day=TODAY):
    """Run past the day's assessments, and return each penalty's debtor and creditor."""
    run(world, at(day, 17))
    return {(row.debtor, row.creditor) for _, row in world.books.rows(Penalty) if row.day == day}


# Wake-ups


@pytest.mark.parametrize("order", [(0, 1, 2), (1, 2, 0), (2, 1, 0)])
def test_a_funded_chain_settles_on_its_day_without_rules_for_fails(order):
    world = opened(real_time=False)
    links = agreed(world, chain(("carol", "dave", "dealer", "broker"), SHARE, 70), order)
    assert all(settled(world, *links, until_ms=at(TODAY, 14, 1)))
    assert not list(world.books.rows(Obstacle))


@MODES
def test_the_last_block_funds_a_trade_in_every_market(mode):
    world = house(mode, bob={CASH: 1_000})
    sale = netting.trade(world, "alice", "bob")
    run(world, CUT_OFF_MS - 1)
    obstacle = obstacle_of(world.books, sale)
    assert (obstacle.cause, obstacle.owner) == (ObstacleKind.UNITS, ALICE)
    world.do(Issue(BOND, ALICE, 10), "issuer", at_ms=CUT_OFF_MS)
    assert settled(world, sale) == [True]


@pytest.mark.parametrize("request_for", [settle, lock])
def test_a_program_that_funds_and_then_settles_still_succeeds(request_for):
    world = opened(real_time=False)
    sale = trade(world, "dave", "bob", 5)
    run(world, at(TODAY, 14, 30))
    world.do(Issue(BOND, DAVE, 5), "issuer")
    assert settled(world, sale) == [True]
    world.do(request_for(sale, "bob"), "bob")
    assert world.free("bob", BOND) == 1_005
    world.refuse("instruction_closed", request_for(sale, "bob"), "bob", at_ms=at(TODAY + 1, 14, 1))


@MODES
def test_a_permission_that_ends_by_time_wakes_the_trade(mode):
    world = house(mode, alice={BOND: 10}, bob={CASH: 1_000})
    ban = Effect.DENY, RoleNumber.ANYBODY, ALICE, (Instruct.code, Affirm.code)
    denial = SetPermission(account("operator"), "ban", *ban, until_ms=at(TODAY, 15, 58))
    world.do([sale := traded(dvp()), denial], "sse", "operator")
    assert settled(world, sale.id, until_ms=at(TODAY, 15, 58)) == [False]
    assert settled(world, sale.id) == [True]


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.CASH], ids=["gross", "cash"])
@pytest.mark.parametrize("is_held", [False, True])
def test_a_trade_that_is_affirmed_after_its_attempt_is_tried_again(mode, is_held):
    world, sale = with_penalties(house(mode, alice={BOND: 10}, bob={CASH: 1_000})), traded(dvp())
    world.do([AuthoriseVenue(BOB, SSE, False), sale, SetHold(sale.id, ALICE, is_held)], "bob", "sse", "alice")
    run(world, at(TODAY, 15))
    world.do(affirm(sale, "bob"), "bob")
    assert fined(world) == ({(ALICE, BOB)} if is_held else set())
    assert is_settled(world, sale.id) != is_held


def test_a_trade_that_is_locked_after_the_last_cycle_settles_that_day():
    world = house(alice={BOND: 10}, bob={CASH: 1_000})
    run(world, at(TODAY, 15))
    world.do(lock(sale := netting.trade(world, "alice", "bob"), "bob"), "bob")
    assert settled(world, sale, until_ms=at(TODAY, 16)) == [True]


def test_the_central_counterpartys_sides_settle_when_the_seller_delivers():
    world = with_penalties(house(central="dealer", bob={CASH: 1_000}))
    join(world, "alice", "bob")
    netting.trade(world, "alice", "bob")
    world.do(Issue(CASH, account("dealer"), 1_000), "icbc")
    run(world, at(TODAY, 15))
    world.do(Issue(BOND, ALICE, 10), "issuer")
    assert fined(world) == set()
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (10, 1_000)


# Caps


def over_the_cap():
    """Bob has used 8,000 of his cap of 9,000. After the last cycle he buys for another 2,000."""
    world = with_penalties(capped())
    run(world, at(TODAY, 15))
    netting.trade(world, "alice", "bob", 80, 8_000)
    purchase = netting.trade(world, "carol", "bob", 20, 2_000)
    run(world, at(TODAY, 15, 10))
    return world, purchase


def test_a_purchase_over_the_cap_is_the_buyers_fail():
    world, purchase = over_the_cap()
    obstacle = obstacle_of(world.books, purchase)
    assert (obstacle.cause, obstacle.owner) == (ObstacleKind.CAP, BOB)
    assert state(world, purchase).rule == "leg 1: no room under its cap"
    lines = netting.read(world, Tasks, "tasks", BOB, who="bob").lines
    assert [each for each in lines if each.reference == purchase and "more room under its cap" in each.sentence]
    assert fined(world) == {(BOB, CAROL)}


def test_a_higher_cap_in_the_last_block_settles_the_purchase():
    world, purchase = over_the_cap()
    run(world, CUT_OFF_MS - 1)
    room = [Issue(SHARE, BOB, 20), PostCover(BOB, NET, SHARE, 20), JoinMarket(BOB, NET, CASH, 10_000)]
    world.do(room, "issuer", "bob", "sse", at_ms=CUT_OFF_MS)
    assert (fined(world), is_settled(world, purchase)) == (set(), True)


def test_a_seller_that_joins_in_the_last_block_lets_its_buyer_use_the_cap():
    world = with_penalties(capped())
    world.do(Issue(BOND, DAVE, 10), "issuer")
    purchase = netting.trade(world, "dave", "bob")
    run(world, CUT_OFF_MS - 1)
    world.do(JoinMarket(DAVE, NET, CASH, 0), "dave", "sse", at_ms=CUT_OFF_MS)
    assert (fined(world), is_settled(world, purchase)) == (set(), True)


def test_room_that_comes_after_the_cut_off_is_too_late():
    world, purchase = over_the_cap()
    run(world, CUT_OFF_MS)
    room = [Issue(SHARE, BOB, 20), PostCover(BOB, NET, SHARE, 20), JoinMarket(BOB, NET, CASH, 10_000)]
    world.do(room, "issuer", "bob", "sse", at_ms=CUT_OFF_MS + 1)
    assert (fined(world), is_settled(world, purchase)) == ({(BOB, CAROL)}, False)


def test_a_buyer_with_room_does_not_pay_for_a_sellers_frozen_units():
    world = with_penalties(capped())
    world.do(by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=95), "regulator", "court")
    world.do(sale := traded([leg("bob", "alice", CASH, 1_000), leg("alice", "bob", BOND, 10)]), "sse")
    assert fined(world) == set()
    assert obstacle_of(world.books, sale.id).cause is ObstacleKind.FROZEN


def test_a_sale_makes_room_for_the_purchase():
    world, purchase = over_the_cap()
    world.do([Issue(CASH, CAROL, 1_000), PostCover(CAROL, NET, CASH, 1_000)], "icbc", "carol")
    world.do(JoinMarket(CAROL, NET, CASH, 1_000), "carol", "sse")
    netting.trade(world, "bob", "carol", 10, 1_000)
    assert settled(world, purchase) == [True]


def test_the_close_of_a_cycle_makes_room():
    world = capped(cash=8_000)
    netting.trade(world, "alice", "bob", 80, 8_000)
    purchase = netting.trade(world, "carol", "bob", 90, 9_000)
    assert settled(world, purchase) == [False]
    assert settled(world, purchase, until_ms=at(TODAY, 10, 1)) == [True]


def test_a_price_that_restores_the_cover_makes_room():
    world = capped()
    run(world, at(TODAY + 1, 15))
    purchase = netting.trade(world, "alice", "bob", 50, 5_000, settle_day=TODAY + 1)  # Yesterday's price is stale.
    assert settled(world, purchase) == [False]
    publish(world, SHARE, "1", TODAY + 1)
    assert settled(world, purchase) == [True]


def test_a_buyer_with_room_does_not_pay_for_a_short_seller():
    world = with_penalties(capped())
    world.do(sale := traded([leg("bob", "alice", CASH, 2_000), leg("alice", "bob", BOND, 150)]), "sse")
    assert fined(world) == {(ALICE, BOB)}
    assert state(world, sale.id).reason == "LACK"


def test_a_seller_that_runs_short_meanwhile_pays_before_a_buyer_over_the_cap():
    world, _ = over_the_cap()
    world.do(Transfer(CAROL, DAVE, BOND, 100), "carol")
    assert fined(world) == {(CAROL, BOB)}


# Holds


@MODES
@pytest.mark.parametrize("short", ["alice", "bob"])
def test_a_released_hold_leaves_the_penalty_to_the_short_side(mode, short):
    holder = {"alice": "bob", "bob": "alice"}[short]
    world = with_penalties(house(mode, **{holder: {BOND: 10, CASH: 1_000}}))
    world.do([sale := traded(dvp()), SetHold(sale.id, account(holder), True)], "sse", holder)
    run(world, at(TODAY, 15))
    assert obstacle_of(world.books, sale.id).cause is ObstacleKind.HOLD
    world.do(SetHold(sale.id, account(holder), False), holder)
    assert fined(world) == {(account(short), account(holder))}


def test_the_side_that_missed_the_last_cycle_pays_even_after_a_hold():
    """Bob would have paid from his onward sale. Alice's late delivery does not make him fund gross."""
    world = with_penalties(house(carol={CASH: 1_000}))
    sale, _ = netting.trade(world, "alice", "bob"), netting.trade(world, "bob", "carol")
    run(world, at(TODAY, 15))
    world.do([Issue(BOND, ALICE, 10), SetHold(sale, ALICE, True)], "issuer", "alice")
    run(world, at(TODAY, 15, 10))
    world.do(SetHold(sale, ALICE, False), "alice")
    assert fined(world) == {(ALICE, BOB), (BOB, CAROL)}
    assert (state(world, sale).reason, state(world, sale).rule) == ("LACK", "leg 0: removed from cycle 2")


@pytest.mark.parametrize(("block", "other"), [("alice", "bob"), ("bob", "alice")], ids=["seller", "buyer"])
@pytest.mark.parametrize("depth", [1, 2])
def test_a_block_account_pays_for_its_hold_on_an_allocation(block, other, depth):
    funds = {BOND: 10, CASH: 1_000}
    world = with_penalties(house(NettingMode.GROSS, carol=funds, dave=funds, **{other: funds}))
    piece, owner = netting.trade(world, "alice", "bob"), block
    for heir in ("carol", "dave")[:depth]:
        allocation = AllocateBlock(piece, account(owner), BOND, (Allocation(account(heir), 10),), (account(other),))
        world.do(allocation, owner, heir, other)
        piece, owner = part_id(piece, 1), heir
    world.do(SetHold(piece, account(block), True), block)
    assert fined(world) == {(account(block), account(other))}


def test_a_venue_pays_the_buyer_for_its_hold():
    world = with_penalties(house(NettingMode.GROSS, alice={BOND: 10}, bob={CASH: 1_000}))
    world.do(SetHold(netting.trade(world, "alice", "bob"), SSE, True), "sse")
    assert fined(world) == {(SSE, BOB)}
    assert "buy_in" not in tasks(world, BOB)


def test_the_payee_of_a_payment_pays_for_its_hold():
    world, payment = with_penalties(house(NettingMode.GROSS, bob={CASH: 10**6})), leg("bob", "alice", CASH, 10**6)
    world.do(SetHold(matched(world, [payment], calendar=NET), ALICE, True), "alice")
    assert fined(world) == {(ALICE, BOB)}


# Permissions and eligibility


def ban(party=b""):
    scope = Effect.DENY, RoleNumber.ANYBODY, party, (Instruct.code, Affirm.code)
    return SetPermission(account("operator"), "ban", *scope)


def funded_sale(mode, rule, signer):
    world = with_penalties(house(mode, alice={BOND: 10}, bob={CASH: 1_000}))
    world.do([sale := traded(dvp()), rule], "sse", signer)
    run(world, at(TODAY, 15))
    return world, sale.id


@MODES
@pytest.mark.parametrize(("barred", "other"), [("alice", "bob"), ("bob", "alice")])
def test_a_side_pays_for_the_permission_that_it_lacks(mode, barred, other):
    world, sale = funded_sale(mode, ban(account(barred)), "operator")
    why = f"a rule refuses it for {barred}: ban"
    assert netting.read(world, InstructionReasons, "instruction_reasons", sale).why == why
    for name in barred, other:
        lines = netting.read(world, Tasks, "tasks", account(name), who=name).lines
        assert [each.what for each in lines if each.sentence.endswith(why)] == ["restricted"] * (name == barred)
    assert fined(world) == {(account(barred), account(other))}


@MODES
def test_a_buyer_pays_for_the_eligibility_that_it_lacks(mode):
    world, _ = funded_sale(mode, SetHolderRules(account("csdc"), BOND, required=("kyc",)), "csdc")
    assert fined(world) == {(BOB, ALICE)}


@MODES
def test_nobody_pays_for_a_permission_that_refuses_both_sides(mode):
    world, sale = funded_sale(mode, ban(), "operator")
    assert (fined(world), is_settled(world, sale)) == (set(), False)


@MODES
def test_an_ineligible_buyer_does_not_pay_while_a_permission_refuses_both_sides(mode):
    world = with_penalties(house(mode, alice={BOND: 10}, bob={CASH: 1_000}))
    rules = SetHolderRules(account("csdc"), BOND, required=("kyc",))
    world.do([sale := traded(dvp()), rules, ban()], "sse", "csdc", "operator")
    run(world, at(TODAY, 15))
    assert (fined(world), is_settled(world, sale.id)) == (set(), False)


@MODES
@pytest.mark.parametrize("delay_ms", [0, 1])
def test_a_permission_from_the_last_block_avoids_the_penalty(mode, delay_ms):
    world, sale = funded_sale(mode, ban(ALICE), "operator")
    run(world, CUT_OFF_MS + delay_ms - 1)
    world.do(DropPermission(account("operator"), "ban"), "operator", at_ms=CUT_OFF_MS + delay_ms)
    assert (fined(world), is_settled(world, sale)) == (({(ALICE, BOB)}, False) if delay_ms else (set(), True))


# Parts


def parts_of(world, identifier):
    return world.row(Pieces, Pieces.key(identifier)).parts


def with_many_parts(world, count=17):
    """Dave owes Bob 1,000 bonds, and has delivered them one by one. The last part has just settled."""
    world.do([AllowPartial(DAVE, True), AllowPartial(BOB, True)], "dave", "bob")
    old = trade(world, "dave", "bob", 1_000, 10_000)
    for _ in range(count):
        run(world, world.now_ms + 30_000)
        world.do(Issue(BOND, DAVE, 1), "issuer")
    run(world, world.now_ms + 100)
    assert parts_of(world, old) == count
    return old


@pytest.mark.parametrize("is_queued", [True, False], ids=["queued", "first attempt"])
def test_an_older_trade_keeps_its_rank_while_it_pauses(is_queued):
    world = opened()
    old = with_many_parts(world, 25)
    steps = [lambda: trade(world, "dave", "carol", 5, 50), lambda: world.do(Issue(BOND, DAVE, 5), "issuer")]
    results = [step() for step in steps[:: 1 if is_queued else -1]]
    world.do(AllowPartial(ALICE, True), "alice")  # It requeues all trades.
    assert settled(world, old, next(filter(None, results))) == [False, False]
    assert world.free("bob", BOND) == 1_025
    run(world, world.now_ms + 10_000)
    assert (world.free("bob", BOND), world.free("carol", BOND)) == (1_030, 0)


def test_a_pause_holds_up_neither_an_urgent_trade_nor_an_amply_covered_one():
    world = opened()
    with_many_parts(world, 25)
    urgent = trade(world, "dave", "carol", 5, 50)
    world.do([SetPriority(urgent, DAVE, True), Issue(BOND, DAVE, 5)], "dave", "issuer")
    assert settled(world, urgent, until_ms=world.now_ms + 100) == [True]
    world.do(Issue(BOND, DAVE, 2_000), "issuer")
    assert settled(world, trade(world, "dave", "carol", 5, 50), until_ms=world.now_ms + 100) == [True]


def test_a_program_chooses_its_parts_in_turn_and_the_rest_takes_the_next_credit():
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 1_200, 12_000)
    run(world, at(TODAY, 15))
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    for quantity in (300, 400):
        world.do(SettlePart(sale, BOB, BOND, quantity), "bob")
    assert (settled(world, sale), world.free("bob", BOND)) == ([False], 1_700)
    world.do(Issue(BOND, ALICE, 200), "issuer")
    assert settled(world, sale) == [True]


def test_a_pause_ends_at_the_cut_off():
    world = opened()
    with_many_parts(world, 20)
    for time_ms in (CUT_OFF_MS - 2_000, CUT_OFF_MS - 1_000):
        run(world, time_ms - 1)
        world.do(Issue(BOND, DAVE, 1), "issuer", at_ms=time_ms)
    run(world, at(TODAY, 17))
    assert world.free("bob", BOND) == 1_022


def test_the_last_block_settles_a_trade_whose_pause_has_just_ended():
    world = opened()
    old = with_many_parts(world, 20)
    for time_ms, units in ((CUT_OFF_MS - 3_000, 1), (CUT_OFF_MS - 2_000, 1), (CUT_OFF_MS, 978)):
        run(world, time_ms - 1)
        world.do(Issue(BOND, DAVE, units), "issuer", at_ms=time_ms)
    assert settled(world, old, until_ms=at(TODAY, 17)) == [True]


@pytest.mark.parametrize("order", [1, -1])
def test_a_chain_of_paused_trades_settles_at_the_cut_off(order):
    world = opened()
    consents = [AllowPartial(each, True) for each in (BOB, CAROL, DAVE)]
    world.do([*consents, Issue(CASH, DAVE, 10_000)], "bob", "carol", "dave", "icbc")
    links = [trade(world, *sides, 1_000, 10_000) for sides in [("carol", "dave"), ("dave", "bob")][::order]]
    for time_ms in [*(world.now_ms + 30_000 * step for step in range(1, 21)), CUT_OFF_MS - 3_000]:
        run(world, time_ms - 1)
        world.do(Issue(BOND, CAROL, 1), "issuer", at_ms=time_ms)
    run(world, CUT_OFF_MS - 1_001)
    world.do([Issue(BOND, CAROL, 979), Issue(BOND, DAVE, 1)], "issuer", at_ms=CUT_OFF_MS - 1_000)
    assert settled(world, *links, until_ms=at(TODAY, 17)) == [True, True]


def test_opposite_trades_come_to_rest_at_the_cut_off():
    world = opened()
    world.do([AllowPartial(DAVE, True), AllowPartial(CAROL, True)], "dave", "carol")
    pair = [(a, b, [leg(a, b, BOND, 10**9)], "TARGET") for a, b in (("dave", "carol"), ("carol", "dave"))]
    trades = agreed(world, pair)
    run(world, CUT_OFF_MS - 5_000)
    world.do(Issue(BOND, DAVE, 1), "issuer")
    assert settled(world, *trades, until_ms=at(TODAY, 17)) == [False, False]
    assert all(16 < parts_of(world, each) <= 20 for each in trades)


def test_opposite_trades_pass_one_unit_ever_more_slowly():
    world = opened()
    world.do([AllowPartial(DAVE, True), AllowPartial(CAROL, True), Issue(BOND, DAVE, 1)], "dave", "carol", "issuer")
    pair = [(a, b, [leg(a, b, BOND, 10**9)], "TARGET") for a, b in (("dave", "carol"), ("carol", "dave"))]
    trades = agreed(world, pair)
    run(world, world.now_ms + 120_000)
    assert all(16 < parts_of(world, each) <= 16 + 15 for each in trades)  # 1 + 2 + ... + 15 seconds are two minutes.


# The upgrade


@MODES
def test_a_fail_of_version_8_is_recorded_at_its_review_and_completes(mode):
    world = house(mode, bob={CASH: 1_000})
    world.rules_version = 8
    sale = netting.trade(world, "alice", "bob")
    run(world, at(TODAY, 14, 30))
    world.do(Issue(BOND, ALICE, 5), "issuer")
    assert obstacle_of(world.books, sale) is None
    world.rules_version = 9
    run(world, at(TODAY + 1, 15))
    assert obstacle_of(world.books, sale).owner == ALICE
    world.do(Issue(BOND, ALICE, 5), "issuer")
    assert settled(world, sale) == [True]


@pytest.mark.parametrize(("rules_version", "is_settled_today"), [(8, False), (9, True)])
def test_a_market_without_rules_for_fails_retries_from_version_9_on(rules_version, is_settled_today):
    world = founded(rules_version=rules_version)
    sale = matched(world, dvp(quantity=1_500), settle_day=TODAY + 1)
    run(world, at(TODAY + 1, 9))
    world.do(Issue(BOND, ALICE, 500), "issuer")
    assert settled(world, sale, until_ms=at(TODAY + 1, 23)) == [is_settled_today]
    assert settled(world, sale, until_ms=at(TODAY + 2, 1)) == [True]


def test_a_trade_with_16_parts_of_version_8_takes_parts_again():
    world = opened(rules_version=8)
    with_many_parts(world, 16)
    world.do(Issue(BOND, DAVE, 4), "issuer")
    run(world, at(TODAY, 17))
    assert world.free("bob", BOND) == 1_016
    world.rules_version = 9
    run(world, at(TODAY + 1, 9))
    assert world.free("bob", BOND) == 1_020
