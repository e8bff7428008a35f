"""Own references, affirmations of a trade that one has also instructed, and corrections."""

import random
import re
from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.indexes import NewSide
from p2pledger.market.features.settlement.matching.near_matches import MAX_COMPARED, AffirmedSides
from p2pledger.market.features.settlement.rows import Matched
from p2pledger.primitives.market.calendars import CashTolerance
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import (
    Cancel,
    SetHold,
    fit_own_reference,
)
from p2pledger.primitives.responses.matching import Rivals, TradeBreaks
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.settlement.own_sides import correction, delivered, enter, side
from tests.market.market_world import BOND, CASH, SHARE, account, founded, in_bulk
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, affirm, calendar, dvp, instruct, leg, state


def test_equal_trades_stay_two_and_repeats_are_refused():
    world = founded()
    for by, own in ("alice", "A-1"), ("alice", "007"), ("bob", "A-1"), ("bob", "B-2"):
        enter(world, by, own)
    for own in ("a-1", "7"):
        assert world.judged(side("alice", own, 8), "alice")[0] == "identifier_used"
    assert delivered(world) == 14


@pytest.mark.parametrize(("entered", "affirmed", "bonds"), [(6, 6, 14), (6, 7, 7), (7, 7, 7)])
@pytest.mark.parametrize("order", [1, -1])
def test_affirming_pairs_with_the_own_instruction(entered, affirmed, bonds, order):
    world = founded(rules_version=entered)
    sides = [
        (enter(world, by, "", reference=by, settle_day=TODAY + 1), other)
        for by, other in [("alice", "bob"), ("bob", "alice")]
    ]
    world.rules_version = affirmed
    for made, other in sides[::order]:
        world.do(affirm(made, other), other)
    assert delivered(world) == bonds


@pytest.mark.quick_cases("terms0-R")
@pytest.mark.parametrize("own", ["", "R"])
@pytest.mark.parametrize(
    "terms", [{"price": 701}, {"quantity": 70}, {"quantity": 9, "price": 900}, {"settle_day": TODAY + 1}]
)
def test_a_near_match_is_corrected_and_not_affirmed(own, terms):
    world = founded()
    sale, purchase = enter(world, "alice", own), enter(world, "bob", own, **terms)
    for made, by in (sale, "bob"), (purchase, "alice"):
        assert world.judged(affirm(made, by), by)[0] == "ambiguous_affirmation"
    world.do(correction(purchase, sale), "bob")
    row = state(world, purchase.id)
    assert (row.pair, row.own_reference, row.former_digests) == (sale.id, own, purchase.digest)
    assert delivered(world) == 7


def test_two_equal_own_instructions_are_ambiguous_but_another_trade_is_not():
    world = founded()
    sale, other = enter(world, "alice", "", reference="A"), enter(world, "alice", "", 3, 350)
    for reference in "BC":
        enter(world, "bob", "", reference=reference)
    assert world.judged(affirm(sale, "bob"), "bob")[0] == "ambiguous_affirmation"
    world.do(affirm(other, "bob"), "bob")
    assert delivered(world) == 3


def test_a_side_that_follows_its_own_affirmation_cannot_be_affirmed():
    world = founded(retention_days=1)
    world.do(affirm(enter(world, "alice", "A"), "bob"), "bob")
    assert delivered(world) == 7
    late = side("bob", "B")
    world.do(late, "bob")
    assert world.judged(affirm(late, "alice"), "alice")[0] == "ambiguous_affirmation"
    world.pass_days(26)
    assert not list(world.books.rows(AffirmedSides))
    assert delivered(world) == 7


def test_a_correction_keeps_holds_and_drops_other_deliverers():
    world = founded()
    sale, purchase = enter(world, "alice", "A"), side("bob", "B")
    purchase = replace(purchase, legs=(*purchase.legs, leg("carol", "dave", CASH, 1)), leg_count=3)
    world.do([purchase, SetHold(purchase.id, account("bob"), True)], "bob")
    step = correction(purchase, sale)
    assert world.judged(replace(step, by=sale.by), "alice")[0] == "not_a_participant"
    assert world.judged(replace(step, calendar="NONE"), "bob")[0] == "unknown_calendar"
    world.do(step, "bob")
    row = state(world, sale.id)
    assert (row.matched, row.holds, row.participants, row.affirmed) == (Matched.MATCHED, 1, 2, 2)
    assert world.judged(step, "bob")[0] == "already_matched"
    assert delivered(world) == 0
    world.do([Cancel(sale.id, sale.by), Cancel(sale.id, purchase.by)], "alice", "bob")
    assert world.judged(step, "bob")[0] == "instruction_closed"


@pytest.mark.slow
def test_both_sides_see_the_same_breaks_among_many_instructions():
    world = founded()
    pairs = [((10 + n, 2_000 + 37 * n), (10 + n, 2_001 + 37 * n)) for n in range(40)]
    pairs += [((100 + n, (100 + n) * (3 + n)), (200 + n, (200 + n) * (3 + n))) for n in range(40)]
    pairs += [((5, 4_000), (5, 3_999))] * 20
    for at, by in enumerate(("alice", "bob")):
        sides = [side(by, f"R{n}", *pair[at]) for n, pair in enumerate([*pairs, ((1, 77_777), (2, 88_888))])]
        world.block(*(world.signed(each, by) for each in sides))
    ours, theirs = (seen(world, TradeBreaks, "trade_breaks", account(by), b"").lines for by in ("alice", "bob"))
    assert {(x.ours, x.theirs) for x in ours} == {(x.theirs, x.ours) for x in theirs}
    shown = [tuple(tuple(leg.amount for leg in terms.legs) for terms in (x.ours, x.theirs)) for x in ours]
    assert sorted(shown) == sorted(pairs)
    [first] = next(x.differences for x in ours if x.ours.own_reference == "R0")
    assert (first.code, first.ours, first.theirs) == ("DMON", "20.00", "20.01")


def test_affirming_replaces_the_own_instruction_with_the_common_reference():
    world = founded()
    sale, purchase = enter(world, "alice", "", reference="T"), enter(world, "bob", "", 9, 950, reference="T")
    world.do(affirm(sale, "bob"), "bob")
    assert world.judged(affirm(purchase, "alice"), "alice")[0] == "instruction_closed"
    world.do(Cancel(purchase.id, purchase.by), "bob")
    assert delivered(world) == 7


def tasks(world, by):
    return [(line.what, line.reference) for line in seen(world, Tasks, "tasks", account(by)).lines]


@pytest.mark.parametrize(("own", "task"), [("R", "correct_instruction"), ("", "affirm")])
def test_two_sales_of_one_trade_are_a_break(own, task):
    world = founded()
    sale, wrong = enter(world, "alice", own), replace(side("bob", own), legs=tuple(dvp("bob", "alice", 7, 700)))
    world.do(wrong, "bob")
    assert [what for by in ("alice", "bob") for what, _ in tasks(world, by)] == [task, task]
    world.do(correction(wrong, sale), "bob")
    assert delivered(world) == 7


def test_a_task_names_the_nearest_rival_and_no_unrelated_trade():
    world = founded()
    for quantity in (10, 20, 30):
        enter(world, "alice", f"A{quantity}", quantity, 100 * quantity)
        enter(world, "bob", f"B{quantity}", quantity + 1, 77 * quantity)
    world.do(replace(side("bob", "OTHER"), legs=tuple(dvp("bob", "alice", 3, 5))), "bob")
    text = str(seen(world, Tasks, "tasks", account("alice")).lines)
    assert re.findall(r"B(\d+) of", text) == re.findall(r"your A(\d+)", text) != []
    assert "OTHER" in text
    assert "compared with yours" not in text


@pytest.mark.parametrize("own", ["", "R"])
@pytest.mark.parametrize("affirms_first", [False, True])
def test_a_side_with_a_rival_is_compared_however_it_differs(own, affirms_first):
    world = founded()
    sale = enter(world, "alice", own)
    assert not affirms_first or in_bulk(world, affirm(sale, "bob"), "bob")
    purchase = enter(world, "bob", own, 9, 123, trade_day=TODAY - 1, settle_day=TODAY + 1)
    assert tasks(world, "alice") == [("compare", purchase.id)]
    if own:
        assert world.judged(affirm(purchase, "alice"), "alice")[0] == "ambiguous_affirmation"
        assert in_bulk(world, replace(affirm(purchase, "alice"), separate=True), "alice")
    else:
        world.do(affirm(purchase, "alice"), "alice")  # A released program with two trades.
    assert delivered(world) == 9 + 7 * affirms_first


def test_an_equal_side_without_references_cannot_be_affirmed_after_the_first():
    world = founded()
    world.do(affirm(sale := enter(world, "alice", ""), "bob"), "bob")
    late = enter(world, "bob", "")
    assert world.judged(affirm(late, "alice"), "alice")[0] == "ambiguous_affirmation"
    world.do([Cancel(sale.id, sale.by), Cancel(sale.id, late.by)], "alice", "bob")
    assert tasks(world, "alice") == [("affirm", late.id)]
    world.do(affirm(late, "alice"), "alice")
    assert delivered(world) == 7


def test_other_securities_and_directions_are_no_rivals():
    world = founded()
    for one in leg("bob", "alice", BOND, 1), leg("alice", "bob", SHARE, 2):
        world.do(instruct("bob", [one], "alice"), "bob")
    sale = enter(world, "alice", "A")
    assert tasks(world, "bob") == [("affirm", sale.id)]
    world.do(affirm(sale, "bob"), "bob")


def test_a_search_that_reaches_its_limit_refuses():
    world = founded()
    world.checked = world.witnessed = False
    others = [instruct("bob", [leg("bob", "alice", SHARE, 1)], "alice") for _ in range(MAX_COMPARED + 1)]
    world.block(*(world.signed(others[at : at + 16], "bob") for at in range(0, len(others), 16)))
    step = affirm(enter(world, "alice", "A"), "bob")
    assert world.judged(step, "bob") == ("ambiguous_affirmation", 0, "too many of your instructions to compare")
    world.do(replace(step, separate=True), "bob")


def test_an_affirmed_side_stays_a_rival_beyond_the_list_and_its_expiry():
    world = founded()
    sales = [side("alice", f"A{n}") for n in range(18)]
    assert not world.outcome([world.signed([each, affirm(each, "bob")], "alice", "bob") for each in sales]).told
    world.do([Cancel(x.id, by) for x in sales[1:] for by in (x.by, x.counterparty)], "alice", "bob")
    late = enter(world, "bob", "B", settle_day=TODAY + 60)
    world.pass_days(30)
    assert world.judged(affirm(late, "alice"), "alice")[0] == "ambiguous_affirmation"
    world.do(Cancel(late.id, late.by), "bob")
    world.pass_days(2)
    assert not list(world.books.rows(AffirmedSides))


def test_a_repeat_under_another_salt_is_refused_only_with_equal_terms():
    world = founded()
    first, corrected = enter(world, "alice", "a-1"), side("alice", "A-1", price=701)
    world.do(correction(first, corrected), "alice")
    for repeat in first, corrected:
        assert world.judged(replace(repeat, salt=bytes(16)), "alice")[0] == "identifier_used"
    world.do(replace(side("alice", "A-1", 8), salt=bytes(16)), "alice")
    assert in_bulk(world, replace(first, salt=b"1" * 16, trade_day=TODAY - 1), "alice")
    assert len({fit_own_reference(letter + "x" * 35) for letter in "ab"}) == 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_outdated_task_lists_affirm_no_trade_twice(seed):
    """Each of twelve trades has two unlike sides, with own references at neither firm, one or both."""
    world, generator, asked = founded(), random.Random(seed), []
    world.checked = False
    sides = [
        (by, side(by, f"R{n}" * (seed >> at & 1), 1 + n + 20 * at, 100 + n + 50 * at, settle_day=TODAY + at))
        for at, by in enumerate(("alice", "bob"))
        for n in range(12)
    ]
    made = {each.id: each for _, each in sides}
    for by, each in generator.sample(sides, len(sides)):
        world.do(each, by)
        asked += [(key, who) for who in ("alice", "bob") for what, key in tasks(world, who) if what == "affirm"]
        if generator.random() < 0.5:
            key, who = generator.choice(asked)
            world.judged(affirm(made[key], who), who)
    assert len({who for _, who in asked}) == 1


def test_a_replaced_side_passes_on_its_hold_and_its_refusal_of_parts():
    world = founded()
    sale, purchase = enter(world, "alice", "A", 2_000, reference="T"), enter(world, "bob", "B", 2_001, reference="T")
    world.do([AllowPartial(sale.by, True), AllowPartial(purchase.by, True)], "alice", "bob")
    world.do([SetHold(purchase.id, purchase.by, True), AllowPartial(purchase.by, False, purchase.id)], "bob")
    world.do(affirm(sale, "bob"), "bob")
    assert state(world, sale.id).holds == 1
    world.do(SetHold(sale.id, purchase.by, False), "bob")
    assert delivered(world) == 0


def test_a_replaced_side_that_is_sent_again_cannot_be_affirmed():
    world = founded(rules_version=7)
    sale, _ = enter(world, "alice", "A", reference="T"), enter(world, "bob", "B", 9, reference="T")
    world.do(affirm(sale, "bob"), "bob")
    again = enter(world, "bob", "B2", reference="T")
    assert ("affirm", again.id) not in tasks(world, "alice")
    world.refuse("ambiguous_affirmation", affirm(again, "alice"), "alice")
    assert delivered(world) == 7


def settle_three(world, sale):
    consents = [AllowPartial(by, True) for by in (sale.by, sale.counterparty)]
    world.do([*consents, SettlePart(instruction=sale.id, by=sale.by, asset=BOND, quantity=3)], "alice", "bob")


@pytest.mark.parametrize("by", ["alice", "bob"])
def test_a_repeat_is_refused_after_a_partial_settlement(by):
    world = founded()
    sale = enter(world, "alice", "R")
    world.do(correction(enter(world, "bob", "R", 8), sale), "bob")
    settle_three(world, sale)
    world.refuse("identifier_used", replace(side(by, "R"), salt=bytes(16)), by)
    world.do(replace(side(by, "R", 8, 800), salt=bytes(16)), by)


def test_a_repeat_is_refused_with_its_legs_in_another_order():
    first = enter(world := founded(), "alice", "A")
    world.refuse("identifier_used", replace(first, salt=bytes(16), legs=first.legs[::-1]), "alice")


@pytest.mark.parametrize(("own", "change"), [("", "order"), ("", "part"), ("B", "part and cancellation")])
def test_an_affirmed_trade_is_recognised_in_another_form(own, change):
    world, late = founded(), side("bob", own)
    world.do(affirm(sale := enter(world, "alice", ""), "bob"), "bob")
    if change == "order":
        late = replace(late, legs=late.legs[::-1])
    else:
        settle_three(world, sale)
    if "cancellation" in change:
        world.do([Cancel(sale.id, sale.by), Cancel(sale.id, late.by)], "alice", "bob")
    world.do(late, "bob")
    assert ("affirm", late.id) not in tasks(world, "alice")
    world.refuse("ambiguous_affirmation", affirm(late, "alice"), "alice")


@pytest.mark.parametrize("order", [1, -1])
def test_both_firms_repeat_their_sides_within_a_block(order):
    world = founded()
    sides = [(side(by, "R"), by) for by in ("alice", "bob")]
    sides += [(replace(each, salt=bytes(16)), by) for each, by in sides]
    assert world.judged([each for each, _ in sides[::2][::order]], "alice")[0] == "identifier_used"
    world.block(*(world.signed(*each) for each in sides[::order]))
    assert not list(world.books.rows(NewSide))
    assert (tasks(world, "alice"), tasks(world, "bob"), delivered(world)) == ([], [], 7)


@pytest.mark.parametrize("order", [1, -1])
def test_a_repeat_is_refused_after_a_corrected_trade_date(order):
    world, named = founded(retention_days=1), side("alice", "A")
    first, repeat = (named, replace(named, salt=bytes(16)))[::order]
    world.do(first, "alice")
    for day in TODAY - 2, TODAY, TODAY - 1:
        world.do(correction(first, replace(first, trade_day=day)), "alice")
    enter(world, "bob", "B", trade_day=TODAY - 1)
    for day in TODAY, TODAY - 1:
        world.refuse("identifier_used", replace(repeat, trade_day=day), "alice")
    assert delivered(world) == 7


def test_rivals_are_named_unless_the_ledger_pairs_them():
    world = founded()
    enter(world, "bob", "", reference="B")
    equal, unlike = enter(world, "alice", "", reference="A"), enter(world, "alice", "", 9, 123)
    world.do(other := instruct("alice", [leg("alice", "bob", SHARE, 2)], "bob"), "alice")
    world.do(turned := replace(side("alice", "T"), legs=tuple(dvp("bob", "alice", 7, 700))), "alice")
    found = seen(world, Rivals, "rivals", (equal.id, unlike.id, other.id, turned.id, bytes(32))).lines
    assert [x.reference for x in found if "your B;" in x.sentence] == [unlike.id, turned.id]


def test_a_rival_that_the_affirmation_replaces_is_not_named():
    world = founded()
    enter(world, "bob", "", reference="T")
    theirs = enter(world, "alice", "", 9, 123, reference="T")
    assert not seen(world, Rivals, "rivals", (theirs.id,)).lines
    world.do(affirm(theirs, "bob"), "bob")
    assert delivered(world) == 9


def test_the_core_reads_a_calendar_with_cash_tolerances():
    world = founded()
    world.do(replace(calendar("X"), cash_tolerances=(CashTolerance(CASH, 1),)), "operator")
    for by, price in ("alice", 700), ("bob", 701):
        enter(world, by, "1", price=price, calendar="X", tolerance=1, settle_day=TODAY + 1)
    assert delivered(world) == 7
