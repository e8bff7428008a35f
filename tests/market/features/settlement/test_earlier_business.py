"""Instructions from earlier rules versions, during an upgrade's pass and after it (protocol/sides.md, "Upgrade")."""

import pytest

from p2pledger.market.conditions.parties import Rekeying
from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.market.features.settlement.upgrades.retry_lists import Blocked, Waiting
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.credit import EndLimit, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Affirm
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, reorganise
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    as_text,
    cancellations,
    correction,
    delay_upgrade,
    hold,
    instruction,
    listed,
    market,
    pair,
    priced,
    purchase,
    repeated,
    report,
    sale,
    send,
    side,
    split_shares,
    status,
    statuses,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at, state

BILLED = f"{SALE}, c>sse 3"
"""Version 9 counts the clearing firm's fee as price."""
LATER = {"settle_day": TODAY + 2}


# Trades from before version 8


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [
        pytest.param(report(), "linked", id="equal"),
        pytest.param(report(trade_day=TODAY - 1), "waiting", id="another trade date"),
        pytest.param(report("a>b 6 bonds, b>a 600"), "waiting", id="another security"),
        pytest.param(report("a>c 6 shares, c>a 600"), "waiting", id="another firm"),
        pytest.param(report(repeated("a>b 1 shares", 16)), "conflicting", id="16 other legs"),
        pytest.param(report(repeated("a>b 1 shares", 17)), "waiting", id="17 other legs"),
    ],
)
def test_a_side_finds_a_trade_that_the_pass_has_not_reached_by_its_whole_trade_key(earlier, expected, monkeypatch):
    world = market(7)
    send(world, earlier)
    delay_upgrade(world, monkeypatch)
    world.block()
    assert listed(world) == []
    send(world, sold := sale(SALE, "T"))
    assert status(world, sold) == expected


def test_it_finds_that_trade_by_the_security_from_before_a_merger(monkeypatch):
    world, merger = market(7), MANDATORY["merger"]
    world.do(Issue(merger.outturns[0].asset, account("issuer"), 100_000), "issuer")
    send(world, fill := report(priced(700, 7), **LATER))
    reorganise(world, merger)
    delay_upgrade(world, monkeypatch)
    send(world, sold := sale(priced(700, 7), "T", **LATER))
    assert state(world, sold.id).pair == fill.id


@pytest.mark.parametrize(
    ("retention_days", "days_before", "expected"), [(0, 2, "ok"), (2, 1, "ok"), (2, 2, "before_window")]
)
def test_a_side_is_refused_if_its_trade_may_have_retired_before_the_upgrade(retention_days, days_before, expected):
    world, day = market(7, retention_days=retention_days), TODAY - days_before
    send(world, report(SALE, "U"))
    upgrade(world)
    assert verdict(world, sale(SALE, "T", trade_day=day, settle_day=day)) == expected


@pytest.mark.parametrize(("cash", "expected"), [(600, "linked"), (601, "conflicting")])
def test_it_is_accepted_if_the_trade_with_its_reference_still_exists(cash, expected):
    world, dates = market(7, retention_days=2), {"trade_day": TODAY - 2, "settle_day": TODAY - 2}
    send(world, earlier := instruction("b", "a", SALE, "T", **dates), affirmation(earlier, "a"))
    upgrade(world)
    send(world, sold := sale(priced(cash), "T", **dates))
    assert status(world, sold) == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "bad_value_date")])
def test_a_side_in_old_units_waits_only_if_the_record_date_ended_under_version_8(ms, expected):
    world = market(7)
    send(world, report("a>b 1 bonds", "U"))
    split = announce(world, MANDATORY["split"])
    run(world, at(TODAY + 1) - 1)
    world.rules_version = 10
    world.wait_until(at(TODAY + 1, ms=ms))
    carry_out(world, split)
    assert verdict(world, sale(**LATER)) == expected


# Sides from version 8


@pytest.mark.parametrize(("named", "expected"), [("a/1", 0), ("a/2", 1)])
def test_under_version_8_the_named_account_wins_among_equal_counterparts(named, expected):
    world = market(8)
    sales = [side(seller, "b", f"{seller}>b 6 shares, b>{seller} 600") for seller in ("a/1", "a/2")]
    send(world, *sales, bought := side("b", named))
    assert state(world, bought.id).pair == sales[expected].id


def test_under_version_8_it_does_not_win_without_the_tolerance():
    world, tolerant = market(8), side("a/1", "b", "a/1>b 6 shares, b>a/1 600", tolerance=3)
    strict = side("a/2", "b", "a/2>b 6 shares, b>a/2 600", tolerance=2)
    send(world, tolerant, strict, bought := side("b", "a/2", priced(603), tolerance=3))
    assert state(world, bought.id).pair == tolerant.id


@pytest.mark.parametrize(("buyer", "expected"), [("b/1", "matched"), ("b/2", "waiting")])
def test_the_client_that_a_side_stated_under_version_8_counts_before_the_pass_reaches_it(buyer, expected):
    world, sold = market(8, due_per_block=1), sale("a>b/1 6 shares, b/1>a 600")
    send(world, sold, [instruction("c", other, f"c>{other} 1") for other in ("a", "b", "tax", "agent", "sse", "szse")])
    world.rules_version = 10
    send(world, purchase(f"a>{buyer} 6 shares, {buyer}>a 600"))
    assert status(world, sold) == expected


@pytest.mark.parametrize(("has_ended", "expected"), [(False, "over_limit"), (True, "ok")])
def test_under_version_8_only_an_active_limit_on_the_named_account_stops_the_choice_of_another(has_ended, expected):
    """An open trade still uses the limit."""
    world, limit = market(8), (ACCOUNTS["b"], ACCOUNTS["a/1"], LimitKind.COUNTERPARTY, SHARE)
    named, chosen = (f"{seller}>b 6 shares, b>{seller} 600" for seller in ("a/1", "a/2"))
    send(world, SetLimit(*limit, 100), report(named), *[EndLimit(*limit)] * has_ended, purchase(named))
    assert verdict(world, sale(chosen)) == expected


def test_the_upgrade_does_not_free_a_lapsed_side_to_match():
    world, fill, sold = market(8), report(), sale(priced(601), "T")
    send(world, fill, sold, cancellations(fill.id, "a", "b", "sse"), bought := purchase(priced(601)))
    upgrade(world)
    assert statuses(world, sold, bought) == ["conflicting", "waiting"]


# Instructions from version 9


@pytest.mark.parametrize(
    ("reported", "stated", "expected"),
    [
        ("b>a 600 price, b>agent 400 price", "b>a 600 price, b>agent 400 price", "linked"),
        ("b>a 600 price, b>agent 400 price", "b>a 600, b>agent 400", "conflicting"),
        ("b>a 100 price, b>agent 900 price", "b>a 100", "conflicting"),
    ],
)
def test_the_marks_of_a_report_count_from_the_first_block_of_version_10(reported, stated, expected):
    world = market(9)
    send(world, report("a>b 1 bonds", "U"))
    world.rules_version = 10
    send(world, report(f"a>b 6 shares, {reported}"))
    send(world, bought := purchase(f"a>b 6 shares, {stated}", "T"))
    assert status(world, bought) == expected


@pytest.mark.parametrize(("stated", "expected"), [(priced(100), "linked"), ("a>b 6 shares", "conflicting")])
def test_a_side_of_a_trade_with_an_unclear_price_states_the_legs_between_the_firms(stated, expected):
    world = market(9)
    send(world, report(f"{priced(100)}, b>agent 900"))
    upgrade(world)
    send(world, sold := sale(stated, "T"))
    assert status(world, sold) == expected


def test_an_instruction_without_a_counterparty_is_affirmed_after_the_upgrade():
    world, made = market(9), instruction("a", "", BILLED)
    send(world, made)
    upgrade(world)
    send(world, affirmation(made, "b"), affirmation(made, "c"))
    assert status(world, made) == "matched"


def test_the_upgrade_links_a_held_side_to_a_trade_that_has_settled():
    world, cross = market(9), "a/1>a/2 6 shares, a/2>a/1 600"
    bought = side("a/2", "a/1", f"{cross}, a/2>a 6", "U", venue=SSE)
    send(world, report(cross), side("a/1", "a/2", f"{cross}, a/1>a 5", "T"), bought, hold(bought, "a/2"))
    run(world, at(TODAY, 15))
    send(world, correction(bought, reference="T"))
    assert status(world, bought) == "conflicting"
    upgrade(world)
    assert status(world, bought) == "linked"


@pytest.mark.parametrize("rules_version", [9, 10])
def test_a_report_without_a_reference_is_not_listed_once_both_firms_have_booked_it(rules_version):
    world, halves = market(rules_version), pair(venue=SSE)
    send(world, *halves, report(SALE, ""))
    upgrade(world)
    assert (statuses(world, *halves), listed(world)) == (["linked", "linked"], [])


def test_the_upgrade_lists_a_booked_report_with_its_legs_from_before_a_split():
    world, fill = market(9), report(**LATER)
    send(world, fill, *pair(SALE, "T", **LATER))
    split_shares(world)
    upgrade(world)
    assert [as_text(row.legs) for key, row in world.books.rows(KeyedInstruction) if key[38:70] == fill.id] == [SALE]


def test_a_side_finds_a_trade_under_its_new_price_and_its_quantity_from_before_a_split():
    world = market(9)
    send(world, fill := report(BILLED, "", **LATER))
    split_shares(world)
    upgrade(world)
    send(world, sold := sale(venue=SSE, **LATER))
    assert state(world, sold.id).pair == fill.id


def test_a_trade_that_is_cancelled_after_the_pass_has_moved_it_leaves_no_listing():
    world = market(9)
    send(world, fill := report(BILLED))
    upgrade(world)
    send(world, cancellations(fill.id, "a", "b", "c", "sse"))
    assert listed(world) == []


def test_a_pair_that_gets_its_report_before_the_pass_holds_back_no_other_report(monkeypatch):
    world, (sold, bought) = market(9), pair(BILLED, "T")
    send(world, sold, bought, hold(sold, "a"))
    delay_upgrade(world, monkeypatch)
    send(world, fill := report(BILLED))
    wait(world, 1)
    send(world, further := report(SALE, "U"))
    assert statuses(world, fill, further) == ["linked", "matched"]


@pytest.mark.parametrize(("room", "has_ended_early"), [(0, True), (1, False)])
def test_a_page_of_the_pass_ends_once_its_searches_reach_a_transactions_limit(room, has_ended_early, monkeypatch):
    monkeypatch.setattr(rekeying, "MAX_EFFORT", 2 * SEARCH_STEP_WORK + room)
    world, block = market(9), report()
    send(world, block, allocation(block.id, b1=4, b2=2))
    world.rules_version = 10
    world.block()
    assert any(world.books.rows(Rekeying)) == has_ended_early


# Failing trades from before the queue


def test_a_blocked_trade_leaves_its_list_when_it_is_cancelled_after_the_upgrade():
    world, made = market(7), instruction("a", "b", calendar="REAL", settle_day=TODAY + 1)
    send(world, made, affirmation(made, "b"))
    deny(world, "b", Affirm)
    run(world, at(TODAY + 1, 9))
    assert any(world.books.rows(Blocked))
    world.rules_version = 10
    send(world, cancellations(made.id, "a", "b"))
    assert not any(world.books.rows(Blocked))


def failing_on_hold(world):
    made = instruction("a", "b", calendar="REAL")
    send(world, [made, hold(made, "a"), affirmation(made, "b")])
    return made


def test_a_release_in_the_last_minute_schedules_no_check_in_the_past():
    world = market(7)
    made = failing_on_hold(world)
    run(world, at(TODAY + 1, 15, 59, 30))
    upgrade(world)
    send(world, hold(made, "a", False))
    assert min(scheduled(world, DueKind.RETRY_FUNDED)) == world.now_ms


@pytest.mark.parametrize("rules_version", [8, 10])
def test_a_trade_from_the_first_block_of_the_queue_never_joins_the_earlier_lists(rules_version):
    world = market(7)
    send(world, report("a>b 1 bonds", "U"))
    world.rules_version = rules_version
    made = failing_on_hold(world)
    run(world, at(TODAY + 1, 9))
    assert state(world, made.id).settlement is Settlement.FAILING
    send(world, hold(made, "a", False))
    assert scheduled(world, DueKind.RETRY_FUNDED) == []


def test_nor_does_an_earlier_trade_that_has_joined_the_queue():
    world, made = market(7), instruction("a", "b", priced(600, 5_000), calendar="REAL", settle_day=TODAY + 1)
    send(world, made, affirmation(made, "b"))
    upgrade(world)
    run(world, at(TODAY + 1, 9))
    assert state(world, made.id).settlement is Settlement.FAILING
    send(world, [hold(made, "a"), hold(made, "a", False)])
    assert not any(world.books.rows(Waiting))
