"""The limits of penalties and mandates: cases at, just before and just after each (docs/market/settlement-fails.md).

The market settles at 14:00 and cuts off at 16:00. Alice sells 10,000 shares at 50.00 and has only 1,000,
which costs her 50.00 a day.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.fails import AuthorisePenalties, Categorised, PenaltyRate
from p2pledger.primitives.market.instructions import Affirm, Cancel, SetHold
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, RULES, SSE, mandate, market, price, run, sold
from tests.market.market_world import CASH, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, state

CUT_OFF_MS = at(TODAY, 16, ms=999)
DAILY = 5_000


def penalties(world):
    """Return the day, debtor, amount and paid part of each penalty."""
    return sorted((row.day - TODAY, row.debtor, row.amount, row.paid) for _, row in world.books.rows(Penalty))


def evening(world, day=0):
    run(world, at(TODAY + day, 17))


def with_rate(rate):
    return {"rates": (PenaltyRate("liquid_shares", read_rate(rate)),)}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (with_rate("-0.0001%"), "bad_fail_rules"),
        (with_rate("0%"), "ok"),
        (with_rate("1%"), "ok"),
        (with_rate("1.0001%"), "bad_fail_rules"),
        ({"rates": with_rate("1%")["rates"] * 2}, "bad_fail_rules"),
        ({"retry_minutes": 1}, "bad_fail_rules"),
        ({"retry_minutes": 4}, "bad_fail_rules"),
        ({"retry_minutes": 5}, "ok"),
        ({"money": OTHER_CASH}, "ok"),
        ({"money": SHARE}, "bad_fail_rules"),
        ({"publishers": (bytes(32),)}, "unknown_account"),
        ({"securities": (Categorised(SHARE, ""),)}, "ok"),
        ({"securities": (Categorised(SHARE, "rare"),)}, "bad_fail_rules"),
        ({"securities": (Categorised(CASH, "other"),)}, "bad_fail_rules"),
        ({"securities": (Categorised(asset_id("US5949181045@CSDC"), "other"),)}, "unknown_asset"),
        ({"by": ALICE}, "not_permitted"),
    ],
)
def test_the_rules_of_a_market(changes, expected):
    assert market().judged(replace(RULES, **changes), "operator", "alice")[0] == expected


@pytest.mark.parametrize(
    ("operation", "actor"), [(RULES, "operator"), (mandate(ALICE), "alice")], ids=["rules", "mandate"]
)
def test_rules_and_mandates_need_the_permission(operation, actor):
    world = market()
    deny(world, actor, type(operation))
    world.refuse("not_permitted", operation, actor, rule="denied")


@pytest.mark.parametrize(
    ("who", "name", "money", "expected"),
    [
        (DAVE, "TARGET", OTHER_CASH, "ok"),
        (DAVE, "TARGET", CASH, "bad_fail_rules"),
        (ALICE, "TARGET", CASH, "ok"),
        (ALICE, "PLAIN", OTHER_CASH, "bad_fail_rules"),
    ],
    ids=["present money", "former money", "former money with a mandate", "no rules"],
)
def test_a_mandate_is_in_the_markets_money_or_changes_an_earlier_one(who, name, money, expected):
    world = market()
    world.do([calendar("PLAIN"), replace(RULES, money=OTHER_CASH)], "operator")
    assert world.judged(AuthorisePenalties(who, name, money, 1), "alice", "dave")[0] == expected


@pytest.mark.parametrize(("quantity", "amount"), [(1_002, 501), (1_003, 502), (1_004, 502)])
def test_a_penalty_is_rounded_half_up(quantity, amount):
    """Each share costs half a cent a day."""
    world = market()
    sold(world, quantity)
    evening(world)
    assert penalties(world) == [(0, ALICE, amount, amount)]


@pytest.mark.parametrize(("category", "amount"), [("sovereign_debt", 500), ("", 2_500)])
def test_a_security_changes_or_loses_its_category(category, amount):
    world = market()
    world.do(replace(RULES, securities=(Categorised(SHARE, category),)), "operator")
    sold(world)
    evening(world)
    assert penalties(world) == [(0, ALICE, amount, amount)]


@pytest.mark.parametrize(("rate", "paid"), [("-1%", 0), ("0%", 0), ("3.6%", 5_000)])
def test_the_cash_rate_is_at_least_zero(rate, paid):
    world = market(cash_rate=read_rate(rate))
    world.do(Issue(SHARE, ALICE, 9_000), "issuer")
    sold(world, cash=60_000_000)
    evening(world)
    assert world.free("alice", CASH) == 50_000 + paid


@pytest.mark.parametrize(("ms", "expected"), [(0, []), (1, [(0, ALICE, DAILY, DAILY)])])
@pytest.mark.parametrize("cure", ["delivery", "cancellation"])
def test_a_day_counts_unless_the_fail_ends_by_the_cut_off(cure, ms, expected):
    world = market()
    trade = sold(world)
    run(world, CUT_OFF_MS - 1)
    operations = [Issue(SHARE, ALICE, 9_000)] if cure == "delivery" else [Cancel(trade, ALICE), Cancel(trade, BOB)]
    world.do(operations, "issuer", "alice", "bob", at_ms=CUT_OFF_MS + ms)
    evening(world)
    assert penalties(world) == expected


def test_a_lock_in_the_last_block_avoids_the_penalty():
    world = market()
    trade = sold(world)
    run(world, CUT_OFF_MS - 1)
    world.do([Issue(SHARE, ALICE, 9_000), lock(trade, "alice")], "issuer", "alice", at_ms=CUT_OFF_MS)
    evening(world)
    assert penalties(world) == []


@pytest.mark.parametrize(("ms", "amount"), [(0, 2 * DAILY), (1, DAILY)])
def test_the_reference_price_is_the_newest_at_the_cut_off(ms, amount):
    world = market()
    sold(world, day=TODAY + 1)
    run(world, at(TODAY + 1, 16, ms=998))
    world.do(price("100", TODAY + 1), "sse", at_ms=at(TODAY + 1, 16, ms=999 + ms))
    evening(world, 1)
    assert penalties(world) == [(1, ALICE, amount, amount)]


@pytest.mark.parametrize(("greatest_age", "amount"), [(0, 0), (1, DAILY)])
def test_a_penalty_waits_if_its_price_is_too_old(greatest_age, amount):
    world = market(greatest_age=greatest_age)
    sold(world, day=TODAY + 1)
    evening(world, 1)
    assert penalties(world) == [(1, ALICE, amount, amount)]


@pytest.mark.parametrize(
    ("limit", "free", "paid"),
    [(0, 50_000, 0), (4_999, 50_000, 4_999), (5_000, 50_000, 5_000), (9_000, 4_999, 4_999), (9_000, 0, 0)],
)
def test_a_debit_fits_the_mandate_and_the_free_money(limit, free, paid):
    world = market()
    spending = [Transfer(ALICE, DAVE, CASH, 50_000 - free)] * (free < 50_000)
    world.do([mandate(ALICE, limit), *spending], "alice")
    sold(world)
    evening(world)
    assert (penalties(world), world.free("alice", CASH)) == ([(0, ALICE, DAILY, paid)], free - paid)


def test_a_mandates_limit_covers_all_debts_of_a_day_and_pays_the_oldest_first():
    world = market()
    world.do(mandate(ALICE, 7_000), "alice")
    sold(world)
    sold(world)
    evening(world)
    assert sorted(each[3] for each in penalties(world)) == [2_000, 5_000]
    evening(world, 1)
    assert sorted((each[0], each[3]) for each in penalties(world)) == [(0, 5_000), (0, 5_000), (1, 0), (1, 4_000)]


@pytest.mark.parametrize(
    ("time_ms", "limit", "paid"),
    [
        (at(TODAY, 23), 2_000, 2_000),
        (at(TODAY, 23), 2_001, 2_001),
        (at(TODAY, 23), 1, 2_000),
        (at(TODAY + 1), 2_000, 4_000),
    ],
)
def test_a_renewed_mandate_collects_at_once_what_the_days_limit_leaves(time_ms, limit, paid):
    world = market()
    world.do(mandate(ALICE, 2_000), "alice")
    sold(world)
    evening(world)
    world.do(mandate(ALICE, limit), "alice", at_ms=time_ms)
    world.block()
    assert penalties(world) == [(0, ALICE, DAILY, paid)]


@pytest.mark.parametrize("count", [pytest.param(64, marks=pytest.mark.slow), 65])
def test_debts_beyond_one_page_are_collected_within_seconds(count):
    world = market()
    world.do(mandate(ALICE, 0), "alice")
    made = [instruct("alice", [leg("alice", "bob", SHARE, 1_002)], "bob", calendar="TARGET") for _ in range(count)]
    world.do([*made, *(affirm(each, "bob") for each in made)], "alice", "bob")
    evening(world)
    world.do(mandate(ALICE), "alice")
    run(world, world.now_ms + 1_000)
    assert world.free("alice", CASH) == 50_000 - 501 * count


@pytest.mark.parametrize(
    ("limit", "corrected", "amount"),
    [(2_000, "60", 6_000), (2_000, "21", 2_100), (2_000, "20", 2_000), (2_000, "19", 2_000), (5_000, "60", 5_000)],
)
def test_a_correction_restates_an_unpaid_penalty_down_to_its_paid_part(limit, corrected, amount):
    world = market()
    world.do(mandate(ALICE, limit), "alice")
    trade = sold(world)
    evening(world)
    cancellations = [Cancel(trade, ALICE), Cancel(trade, BOB)]
    world.do([*cancellations, CorrectValue(SSE, asset_text(SHARE), TODAY, corrected, "typo")], "sse", "alice", "bob")
    run(world, at(TODAY, 18))
    assert penalties(world) == [(0, ALICE, amount, limit)]
    world.do(mandate(ALICE), "alice")
    world.block()
    assert penalties(world) == [(0, ALICE, amount, amount)]


@pytest.mark.parametrize(
    ("trade_day", "agreed_ms", "days"),
    [
        (0, at(TODAY + 1, 16, ms=999), []),
        (0, at(TODAY + 1, 16, second=1), [1]),
        (1, at(TODAY + 1, 23), []),
        (1, at(TODAY + 2), [1]),
        (0, at(TODAY + 2, 16, ms=999), [1]),
        (0, at(TODAY + 2, 16, second=1), [1, 2]),
    ],
)
def test_a_match_is_late_after_the_cut_off_and_the_trade_date(trade_day, agreed_ms, days):
    """The trade is due on Tuesday, and Bob affirms it last. He pays 1.8 % a year on 500.00."""
    world = market()
    legs = leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 1)
    made = instruct("alice", legs, "bob", calendar="TARGET", trade_day=TODAY + trade_day, settle_day=TODAY + 1)
    run(world, at(TODAY + 1, 9))
    world.do(made, "alice")
    run(world, agreed_ms - 1)
    world.do(affirm(made, "bob"), "bob", at_ms=agreed_ms)
    run(world, agreed_ms + 60_000)
    assert penalties(world) == [(day, BOB, 250, 250) for day in days]


@pytest.mark.parametrize(("ms", "debtor"), [(0, ALICE), (1, BOB)])
def test_a_hold_is_blamed_if_it_stands_at_the_cut_off(ms, debtor):
    world = market()
    world.do(SetHold(trade := sold(world), BOB, True), "bob")
    run(world, CUT_OFF_MS - 1)
    world.do(SetHold(trade, BOB, False), "bob", at_ms=CUT_OFF_MS + ms)
    evening(world)
    assert [each[1] for each in penalties(world)] == [debtor]


@pytest.mark.parametrize(("kept", "debtor"), [(999, ALICE), (1_000, BOB)])
def test_the_seller_pays_if_it_lacks_one_unit_at_the_cut_off(kept, debtor):
    world = market()
    world.do(Issue(SHARE, ALICE, 1), "issuer")
    sold(world, 1_000, 60_000_000)
    run(world, at(TODAY, 15))
    world.do(Transfer(ALICE, account("dave"), SHARE, 1_001 - kept), "alice")
    evening(world)
    assert [each[1] for each in penalties(world)] == [debtor]


@pytest.mark.parametrize(
    ("start_ms", "end_ms", "is_lost"),
    [
        (at(TODAY, 15, ms=999), at(TODAY, 15, 15, ms=999), False),
        (at(TODAY, 15, ms=999), at(TODAY, 15, 16), True),
        (at(TODAY, 14), at(TODAY, 15, 15), False),
        (at(TODAY, 14), at(TODAY, 15, 16), True),
        (at(TODAY, 15, 45, ms=999), at(TODAY, 16, ms=999), False),
        (at(TODAY, 15, 45, ms=999), at(TODAY, 16, second=2), True),
    ],
)
def test_an_outage_of_over_15_minutes_loses_the_day_if_it_lasts_into_the_last_45(start_ms, end_ms, is_lost):
    """The block that is due at ``start_ms`` comes at ``end_ms``."""
    world = market()
    sold(world)
    run(world, start_ms - 1)
    world.wait_until(end_ms)
    evening(world)
    assert penalties(world) == ([] if is_lost else [(0, ALICE, DAILY, DAILY)])


@pytest.mark.parametrize(
    ("minutes", "next_ms"), [(0, at(TODAY + 1, 14)), (30, at(TODAY, 14, 30)), (121, at(TODAY + 1, 14))]
)
def test_a_trade_that_a_rule_stops_is_retried_at_the_markets_interval(minutes, next_ms):
    world = market(retry_minutes=minutes)
    trade = sold(world, 1)
    deny(world, "bob", Affirm)
    run(world, at(TODAY, 14))
    assert state(world, trade).due_ms == next_ms


@pytest.mark.parametrize(
    ("minutes", "last_ms"),
    [(119, at(TODAY, 15, 59)), (120, at(TODAY, 14)), (60, at(TODAY, 15)), (45, at(TODAY, 15, 30))],
)
def test_the_days_last_retry_is_at_least_a_minute_before_the_cut_off(minutes, last_ms):
    world = market(retry_minutes=minutes)
    trade = sold(world, 1)
    deny(world, "bob", Affirm)
    run(world, at(TODAY, 14) - 1)
    while state(world, trade).due_ms < at(TODAY + 1):
        run(world, state(world, trade).due_ms)
    assert (world.now_ms, state(world, trade).due_ms) == (last_ms, at(TODAY + 1, 14))


def test_a_market_keeps_the_currency_of_its_penalties():
    world, euro = market(), asset_id("EUR@ICBC")
    world.do(Define(euro, AssetKind.MONEY, 2, account("icbc"), "Euro"), "icbc")
    world.refuse("bad_fail_rules", replace(RULES, money=euro), "operator")


@pytest.mark.parametrize(
    ("entered_ms", "expires_ms", "is_exempt"),
    [
        pytest.param(at(TODAY, 15), at(TODAY + 1), True, id="it stands at the cut-off"),
        pytest.param(at(TODAY, 13), at(TODAY, 15), False, id="it has expired"),
        pytest.param(CUT_OFF_MS + 1, at(TODAY + 1), False, id="it comes after the cut-off"),
    ],
)
def test_a_total_freeze_at_the_cut_off_exempts_the_seller(entered_ms, expires_ms, is_exempt):
    world = market()
    sold(world)
    run(world, entered_ms - 1)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True, expires_ms=expires_ms)
    world.do(freeze, "regulator", "court", at_ms=entered_ms)
    evening(world)
    assert penalties(world) == ([] if is_exempt else [(0, ALICE, DAILY, DAILY)])
