"""Who must agree to a cancellation, and what a correction or an affirmation may change (protocol/sides.md)."""

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.rows import participants_of
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import KeepInstruction
from tests.market.features.governance.council import enact
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    NAMES,
    SALE,
    SSE,
    affirmation,
    cancellations,
    correction,
    hold,
    instruction,
    market,
    open_desk,
    pair,
    priced,
    purchase,
    report,
    sale,
    send,
    side,
    split_shares,
    status,
    verdict,
    wait,
)
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at, calendar, state

LATER = {"settle_day": TODAY + 9}


# Cancellations


@pytest.mark.parametrize(
    ("text", "names", "is_cancelled"),
    [
        pytest.param(f"{SALE}, c>sse 1", ["a", "b", "sse"], True, id="without a payer of only a charge"),
        pytest.param(f"{SALE}, a>sse 1", ["b", "sse"], False, id="without a trader that pays a charge"),
        pytest.param(f"{SALE}, sse>a 1", ["a", "b"], False, id="without the venue that pays a rebate"),
        pytest.param(f"{SALE}, agent>tax 1", ["sse"], False, id="by the venue, before a payer has affirmed"),
    ],
)
def test_the_requests_that_cancel_a_venues_trade(text, names, is_cancelled):
    world, fill = market(), report(text)
    send(world, fill, cancellations(fill.id, *names))
    assert (status(world, fill) == "cancelled") == is_cancelled


@pytest.mark.parametrize(
    ("made", "is_cancelled"),
    [(report("a>b 5000 shares, b>sse 600 price"), True), (instruction("c", "", priced(600, 5_000)), False)],
    ids=["a venue that receives the price", "a third firm"],
)
def test_the_sides_of_a_failing_trade_cancel_it_without_its_sender_only_if_that_is_a_venue(made, is_cancelled):
    world = market()
    send(world, made, affirmation(made, "a"), affirmation(made, "b"))
    run(world, at(TODAY, 17))
    send(world, cancellations(made.id, "a", "b"))
    assert (status(world, made) == "cancelled") == is_cancelled


def test_a_third_deliverer_cannot_keep_a_bilateral_trade():
    world, made = market(), instruction("a", "b", f"{SALE}, c>b 1 bonds")
    send(world, made, affirmation(made, "b"), affirmation(made, "c"), cancellations(made.id, "a"))
    assert verdict(world, KeepInstruction(made.id, ACCOUNTS["c"])) == "not_a_participant"


def test_a_cancellation_of_a_linked_side_is_a_request_on_its_trade():
    world, fill, sold = market(), report(), sale(SALE, "T")
    send(world, fill, sold, cancellations(sold.id, "a"))
    assert (status(world, fill), state(world, fill.id).cancels) == ("matched", 1)


def test_the_counterparty_rejects_a_side_in_doubt_alone():
    world, sold = market(), sale()
    send(world, report(), sold, cancellations(sold.id, "b"))
    assert state(world, sold.id).was_rejected


@pytest.mark.parametrize(
    ("step", "is_left"),
    [(cancellations(sale().id, "b"), True), (cancellations(sale().id, "a"), False), (correction(sale()), False)],
    ids=["rejected again", "cancelled", "corrected"],
)
def test_a_rejection_ends_with_its_senders_answer(step, is_left):
    world = market()
    send(world, sale(), cancellations(sale().id, "b"), step)
    assert any(world.books.rows(Rejection)) == is_left


# Corrections


def test_a_correction_names_no_expelled_account():
    world, sold = market(), sale()
    send(world, sold)
    enact(world, ExpelMember(account("customer-b1")))
    assert verdict(world, correction(sold, "a>b/1 6 shares, b/1>a 600")) == "expelled"


@pytest.mark.parametrize(("mark", "keeps_entry"), [("charge", True), ("price", False)])
def test_a_correction_keeps_the_time_of_entry_only_with_the_marks(mark, keeps_entry):
    world, bought = market(), purchase(f"{SALE}, b>agent 5")
    send(world, bought)
    send(world, correction(bought, f"{SALE} price, b>agent 5 {mark}"))
    assert state(world, bought.id).entry.height == world.height - keeps_entry


def test_the_counterpartys_hold_survives_a_correction_that_names_no_counterparty():
    world, sold = market(), sale()
    send(world, sold, hold(sold, "b"), correction(sold, priced(601)))
    assert [NAMES[each] for each, said in participants_of(world.books, sold.id) if said.held] == ["b"]


def test_a_waiting_side_is_not_corrected_after_a_strict_cut_off():
    world, sold = market(), sale(SALE, "T", calendar="STRICT")
    send(world, calendar("STRICT", by="sse"), sold)
    assert verdict(world, correction(sold, priced(601)), at(TODAY, 17)) == "late"


@pytest.mark.parametrize(
    ("steps", "expected"),
    [([], "ok"), ([cancellations(sale().id, "b")], "before_window"), ([report(priced(602), **LATER)], "before_window")],
    ids=["waiting", "rejected", "conflicting"],
)
def test_only_a_waiting_side_is_corrected_once_its_trade_date_is_before_the_window(steps, expected):
    world, sold = market(retention_days=1, duplicate_window_days=1), sale(SALE, "T", **LATER)
    send(world, sold, *steps)
    world.wait_until(at(TODAY + 3, 9))
    assert verdict(world, correction(sold, priced(601))) == expected


# The penalty for a late match


def payers(world):
    return [NAMES[row.debtor] for _, row in world.books.rows(Penalty)]


def overdue(*made):
    """Return a market with penalties at 9:00 on the day after these instructions were due."""
    world = market(has_penalties=True)
    send(world, *made)
    run(world, at(TODAY + 1, 9))
    return world


def test_the_firm_that_corrects_its_common_reference_pays_for_the_late_match():
    world = overdue(sold := sale(SALE, "T"), purchase(SALE, "U"))
    send(world, correction(sold, reference="U"))
    assert payers(world) == ["a"]


def test_of_two_late_sides_in_one_block_the_second_pays():
    limit = ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE
    world = overdue(SetLimit(*limit, 1))
    send(world, *pair(), SetLimit(*limit, 6))
    wait(world, 2)
    assert payers(world) == ["b"]


def test_the_account_whose_linked_side_completes_an_overdue_trade_pays():
    world = market(has_penalties=True)
    open_desk(world, "a")
    send(world, report("desk>b 6 shares, b>desk 600"))
    run(world, at(TODAY + 1, 9))
    send(world, side("desk", "b", "desk>b 6 shares, b>desk 600", "T"))
    assert payers(world) == ["desk"]


# Affirmations without an own reference


@pytest.mark.parametrize(
    ("earlier", "made", "expected"),
    [
        pytest.param([], sale(venue=SSE), "ambiguous_affirmation", id="a side that waits for its venue"),
        pytest.param([report()], instruction("a", "b"), "ok", id="no side, beside an equal report"),
        pytest.param(pair(SALE, "T"), sale(SALE, "T", own="NEW"), "ambiguous_affirmation", id="a booked reference"),
        pytest.param(pair(SALE, "T"), instruction("a", "b", SALE, "T"), "ok", id="no side, with that reference"),
        pytest.param([purchase(priced(601), "T")], sale("a/1>b 6 shares", "T"), "ok", id="the seller's customer"),
    ],
)
def test_the_instructions_that_a_counterparty_may_affirm_without_its_own_reference(earlier, made, expected):
    world = market()
    send(world, *earlier, made)
    assert verdict(world, affirmation(made, "b")) == expected


def test_a_side_with_a_booked_reference_is_affirmed_as_a_separate_trade():
    world, further = market(), sale(SALE, "T", own="NEW")
    send(world, *pair(SALE, "T"), further, affirmation(further, "b", separate=True))
    assert status(world, further) == "matched"


def test_a_trade_that_the_firm_has_only_affirmed_is_no_booking_of_its_reference():
    world, first, further = market(), sale(SALE, "T"), sale(priced(900, 7), "T", own="NEW")
    send(world, first, affirmation(first, "b"), further)
    assert verdict(world, affirmation(further, "b")) == "ok"


def test_after_a_split_old_units_enter_only_as_a_side_and_are_not_affirmed():
    world, sold = market(), sale(**LATER)
    split_shares(world)
    answers = [verdict(world, each) for each in (report(**LATER), sold, affirmation(sold, "b"))]
    assert answers == ["bad_value_date", "ok", "bad_value_date"]
