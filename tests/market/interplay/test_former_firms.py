"""An account's trades from before its registration settle once (docs/reference/protocol/sides.md)."""

from copy import copy

import pytest

from p2pledger.market.features.settlement.matching import former_firms
from p2pledger.primitives.market.instructions import AuthoriseVenue
from tests.market.days.market import UNITS
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SSE,
    affirmation,
    allocation,
    answer,
    cancellations,
    consents,
    hold,
    market,
    open_desk,
    pair,
    part,
    registration,
    report,
    retire,
    sale,
    send,
    side,
    status,
    statuses,
    verdict,
    wait,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at

FREE = "a>desk 6 shares"

pytestmark = pytest.mark.slow


def bought(world, name):
    """Return the change of a holding by the end of the next business day."""
    world.pass_days(3)
    return world.books.holding(SHARE, ACCOUNTS[name]).total - UNITS


def with_desk():
    world = market()
    open_desk(world)
    world.do(AuthoriseVenue(ACCOUNTS["desk"], SSE, True), "a", "desk")
    return world


def register(world):
    send(world, registration("b"))
    wait(world)


@pytest.mark.parametrize("firm", "ab")
@pytest.mark.parametrize("history", ["open", "settled", "retired"])
@pytest.mark.parametrize("other", ["a", "b", "b/1"])
@pytest.mark.parametrize(
    "text", ["{0}>desk 6 shares", "{0}>desk 6 shares, desk>{0} 600", "desk>{0} 6 shares, {0}>desk 600"]
)
def test_no_late_instruction_repeats_a_trade(text, other, history, firm):
    before, text = with_desk(), text.format(other)
    send(before, fill := report(text))
    if history == "settled":
        run(before, at(TODAY, 15))
    if history == "retired":
        retire(before, fill)
    send(before, registration(firm))
    wait(before)
    terms = ("", {}), ("T", {}), ("T", {"otc": True}), ("", {"venue": SSE})
    sides = [
        (side(other, "desk", text, name, **place), side("desk", other, text, name, **place)) for name, place in terms
    ]
    for late in [report(text, number=1)], *sides:
        world = copy(before)
        for each in late:
            verdict(world, each)
        assert abs(bought(world, "desk")) == 6, late


def registered_after(text, firm):
    """Return a market in which the account ``desk`` was registered after its venue's trade had retired."""
    world = with_desk()
    send(world, fill := report(text))
    retire(world, fill)
    send(world, registration(firm))
    wait(world)
    return world


@pytest.mark.parametrize(("other", "firm"), [("a", "b"), ("b", "a")])
@pytest.mark.parametrize("text", ["{0}>{1} 6 shares, {1}>{0} 600", "{1}>{0} 6 shares, {0}>{1} 600"])
def test_a_side_in_the_main_account_may_repeat_a_trade_from_before_the_registration(text, other, firm):
    world, stated = registered_after(text.format(other, "desk"), firm), text.format(other, firm)
    sides = side(other, firm, stated), side(firm, other, stated), side(firm, other, stated, own="OTC", otc=True)
    send(world, *sides, dearer := side(firm, other, stated.replace("600", "601"), own="DEARER"))
    assert statuses(world, *sides, dearer) == ["in doubt", "in doubt", "waiting", "waiting"]


def test_a_side_is_refused_if_it_has_too_many_former_keys_to_search(monkeypatch):
    world = registered_after("a>desk 6 shares, desk>a 600", "b")
    monkeypatch.setattr(former_firms, "MAX_PASSED", 1)
    assert verdict(world, sale()) == "not_permitted"
    assert verdict(world, sale(trade_day=TODAY + 4, settle_day=TODAY + 4)) == "ok"


@pytest.fixture(params=[False, True], ids=["unregistered", "registered"])
def received(request):
    """A market in which the account ``desk`` has received a venue's free delivery, which the pass cannot reach."""
    world = market()
    open_desk(world)
    send(world, report(FREE))
    run(world, at(TODAY, 15))
    if request.param:
        send(world, registration("b"))
        wait(world)
    return world


def test_a_repeated_report_is_rejected_after_a_registration(received):
    send(received, repeat := report(FREE, number=1))
    assert (status(received, repeat), bought(received, "desk")) == ("rejected", 6)


@pytest.mark.parametrize(
    ("reference", "place"), [("T", {}), ("T", {"otc": True}), ("T", {"venue": SSE}), ("", {"venue": SSE})]
)
def test_late_sides_are_linked_after_a_registration(received, reference, place):
    sides = side("a", "desk", FREE, reference, **place), side("desk", "a", FREE, reference, **place)
    send(received, *sides)
    assert (statuses(received, *sides), bought(received, "desk")) == (["linked"] * 2, 6)


def test_a_customer_can_trade_with_an_account_that_has_traded_with_its_firm():
    world = with_desk()
    send(world, report("b>desk 6 shares, desk>b 600"))
    register(world)
    assert answer(world, report("b/1>desk 6 shares, desk>b/1 700", "U")) == ("ok", "")


def test_such_a_report_during_the_registration_does_not_halt_the_network():
    world = with_desk()
    send(world, report("b>desk 6 shares, desk>b 600"))
    send(world, registration("b"), fill := report("b/1>desk 6 shares, desk>b/1 700", "U"))
    wait(world)
    assert status(world, fill) == "matched"


@pytest.mark.parametrize("has_other_trade", [False, True])
def test_another_customers_trade_does_not_take_a_retired_listing(has_other_trade):
    world, text = with_desk(), "b/1>desk 6 shares, desk>b/1 600"
    send(world, fill := report(text))
    retire(world, fill)
    register(world)
    if has_other_trade:
        send(world, side("b/2", "desk", "b/2>desk 6 shares, desk>b/2 700", own="X"))
    for late in side("b/1", "desk", text), side("desk", "b/1", text):
        verdict(world, late)
    assert bought(world, "b/1") == -6


def test_a_report_waits_until_many_earlier_listings_have_moved(monkeypatch):
    monkeypatch.setattr(former_firms, "MAX_MOVED", 2)
    world = with_desk()
    send(world, *(report(FREE, f"T{number}") for number in range(7)))
    run(world, at(TODAY, 15))
    register(world)
    send(world, new := report(FREE, "NEW"), repeat := report(FREE, "T6", number=1))
    assert status(world, new) == "waiting"
    wait(world)
    assert (statuses(world, new, repeat), bought(world, "desk")) == (["matched", "rejected"], 48)


def test_a_report_is_refused_if_too_many_listings_cannot_move(monkeypatch):
    monkeypatch.setattr(former_firms, "MAX_MOVED", 2)
    world = with_desk()
    send(world, *(report("b>desk 6 shares", f"T{number}") for number in range(3)))
    register(world)
    assert verdict(world, report("b/1>desk 6 shares", "NEW")) == "not_permitted"


PAID = "a>desk 6 shares, desk>a 600"
REGISTERED = pytest.mark.parametrize("is_registered", [False, True], ids=["unregistered", "registered"])


@REGISTERED
def test_a_late_report_does_not_repeat_a_retired_pair(is_registered):
    world = with_desk()
    send(world, *(sides := (side("a", "desk", PAID, "T"), side("desk", "a", PAID, "T"))))
    retire(world, *sides)
    if is_registered:
        register(world)
    send(world, late := report(PAID, "T", settle_day=TODAY + 2))
    assert (status(world, late), bought(world, "desk")) == ("in doubt", 6)


@REGISTERED
def test_a_late_report_does_not_repeat_a_retired_report(is_registered):
    world = with_desk()
    send(world, first := report(PAID))
    retire(world, first)
    if is_registered:
        register(world)
    send(world, late := report(PAID, "T", settle_day=TODAY + 2))
    assert (status(world, late), bought(world, "desk")) == ("in doubt", 6)


@REGISTERED
def test_a_cancelled_trade_frees_its_reference(is_registered):
    world = with_desk()
    send(world, first := report(PAID))
    if is_registered:
        register(world)
    send(world, cancellations(first.id, "sse", "a", "desk"))
    assert status(world, first) == "cancelled"
    retire(world, first)
    sides = [side(x, y, PAID, "T", settle_day=TODAY + 2) for x, y in (("a", "desk"), ("desk", "a"))]
    assert [verdict(world, each) for each in sides] == ["ok", "ok"]
    assert bought(world, "desk") == 6


def test_a_report_that_has_waited_for_the_pass_is_decided():
    world = with_desk()
    send(world, *(report("b>desk 1 shares", f"T{number}") for number in range(257)))
    send(world, registration("b"), late := report("b/1>desk 1 shares", "NEW"))
    world.witnessed = world.checked = False
    world.pass_days(0.3)
    assert status(world, late) == "rejected"


def affirmed(world):
    send(world, first := side("a", "desk", PAID, "T", own="1"))
    send(world, affirmation(first, "desk"))
    assert status(world, first) == "matched"
    return first


@REGISTERED
def test_affirmed_trade_puts_no_equal_side_in_doubt(is_registered):
    world = with_desk()
    affirmed(world)
    if is_registered:
        register(world)
    send(world, *(sides := (side("a", "desk", PAID, "U", own="2"), side("desk", "a", PAID, "U", own="2"))))
    assert statuses(world, *sides) == ["matched"] * 2


@REGISTERED
def test_cancelled_affirmed_trade_holds_back_no_report(is_registered):
    world = with_desk()
    first = affirmed(world)
    if is_registered:
        register(world)
    send(world, cancellations(first.id, "a", "desk"))
    assert status(world, first) == "cancelled"
    send(world, fill := report(PAID, "U"))
    assert status(world, fill) == "matched"


@REGISTERED
def test_affirmed_trade_still_holds_back_and_links(is_registered):
    world = with_desk()
    affirmed(world)
    if is_registered:
        register(world)
    send(world, other := report(PAID, "U"))
    assert status(world, other) == "in doubt"
    send(world, own := report(PAID, "T"), late := side("desk", "a", PAID, "T"))
    wait(world)
    assert (statuses(world, own, late, other), bought(world, "desk")) == (["linked", "linked", "matched"], 12)


@REGISTERED
@pytest.mark.parametrize("kind", ["waiting", "rejected", "lapsed", "pair", "in the pass", "pair in the pass"])
def test_cancelled_side_frees_its_reference(is_registered, kind):
    world = with_desk()
    if kind == "lapsed":
        send(world, fill := report(PAID.replace("600", "900")))
    send(world, first := side("a", "desk", PAID, "T"))
    if "pair" in kind:
        send(world, side("desk", "a", PAID, "T"))
    if kind == "lapsed":
        send(world, cancellations(fill.id, "sse", "a", "desk"))
    if kind == "rejected":
        send(world, cancellations(first.id, "desk"))
    cancel = cancellations(first.id, "a", *["desk"] * ("pair" in kind))
    if is_registered and "pass" in kind:
        send(world, registration("b"), cancel)
    else:
        if is_registered:
            register(world)
        send(world, cancel)
    retire(world, first)
    send(world, late := report(PAID, "T", settle_day=TODAY + 2))
    assert status(world, late) == "matched"


@REGISTERED
@pytest.mark.parametrize("kind", ["conflicting", "rejected"])
@pytest.mark.parametrize("sender", ["a", "desk"])
def test_a_later_report_finds_a_held_side_that_the_pass_does_not_place(is_registered, kind, sender):
    world, other = with_desk(), "desk" if sender == "a" else "a"
    send(world, held := side(sender, other, PAID, "T"), hold(held, sender))
    send(world, report("a>desk 1 shares, desk>a 100") if kind == "conflicting" else cancellations(held.id, other))
    if is_registered:
        register(world)
    send(world, fill := report(PAID))
    assert statuses(world, held, fill) == ["linked", "matched"]
    assert bought(world, "desk") == (kind == "conflicting")


@REGISTERED
@pytest.mark.parametrize("text", [FREE, f"{FREE}, b>a 600 price"])
@pytest.mark.parametrize(("reference", "expected"), [("T", "linked"), ("", "in doubt")])
@pytest.mark.parametrize("is_affirmed", [False, True])
def test_a_report_finds_a_settled_trade_of_the_firms_that_the_pass_cannot_reach(
    is_registered, text, reference, expected, is_affirmed
):
    world, (first, second) = with_desk(), pair(text, reference)
    send(world, first, affirmation(first, "b") if is_affirmed else second)
    run(world, at(TODAY, 14) + 60_000)
    if is_registered:
        register(world)
    send(world, fill := report(text))
    assert (status(world, fill), bought(world, "desk")) == (expected, 6)


@REGISTERED
@pytest.mark.parametrize("reference", ["T", ""])
@pytest.mark.parametrize("order", [1, -1])
def test_a_report_finds_a_brokers_pair_for_its_customer_that_now_lies_within_the_firm(is_registered, reference, order):
    world, text = with_desk(), "b/1>desk 6 shares, desk>b/1 600"
    send(world, *(side("b", "desk", text, reference), side("desk", "b", text, reference))[::order])
    if is_registered:
        register(world)
    send(world, report(text))
    assert bought(world, "desk") == 6


@REGISTERED
def test_a_report_that_is_cancelled_during_the_pass_frees_its_reference(is_registered):
    world = with_desk()
    send(world, first := report(PAID))
    send(world, *[registration("b")] * is_registered, cancellations(first.id, "sse", "a", "desk"))
    retire(world, first)
    sides = [side(x, y, PAID, "T", settle_day=TODAY + 2) for x, y in (("a", "desk"), ("desk", "a"))]
    assert [verdict(world, each) for each in sides] == ["ok", "ok"]


@REGISTERED
@pytest.mark.parametrize("text", ["a>b 6 shares", "a>b 6 shares, b>a 600"])
@pytest.mark.parametrize("history", ["open", "settled"])
def test_an_allocation_keeps_the_bookings_of_its_block(is_registered, text, history):
    world, stated = with_desk(), "a>desk 4 shares" + ", desk>a 400" * ("600" in text)
    send(world, block := report(text, "B"), *pair(text, "B"))
    send(world, allocation(block.id, desk=4, b1=2))
    if history == "settled":
        run(world, at(TODAY, 14) + 60_000)
    if is_registered:
        register(world)
    send(world, held := side("a", "desk", stated, own="NEXT", venue=SSE), hold(held, "a"))
    assert status(world, held) == "waiting"
    send(world, report(stated, "NEXT"))
    assert (status(world, held), bought(world, "desk")) == ("linked", 4)


@REGISTERED
def test_a_later_report_finds_a_rejected_side_that_is_dated_ahead(is_registered):
    world, dates = with_desk(), {"trade_day": TODAY + 4, "settle_day": TODAY + 4}
    send(world, held := side("a", "desk", PAID, "T", **dates), hold(held, "a"))
    send(world, cancellations(held.id, "desk"))
    if is_registered:
        register(world)
    send(world, report(PAID, **dates))
    assert status(world, held) == "linked"


@REGISTERED
def test_a_doubt_ends_when_the_firms_book_its_trade_by_other_sides(is_registered):
    world, firms = with_desk(), (("a", "desk"), ("desk", "a"))
    send(world, report(PAID), *(doubted := [side(*each, PAID, own="1") for each in firms]))
    if is_registered:
        register(world)
    send(world, *(side(*each, PAID, "T", own="2") for each in firms))
    wait(world)
    assert statuses(world, *doubted) == ["matched"] * 2


@REGISTERED
def test_a_repeat_of_a_report_in_doubt_is_rejected(is_registered):
    world = with_desk()
    send(world, side("a", "desk", PAID), side("desk", "a", PAID), first := report(PAID))
    wait(world, 3_000)
    if is_registered:
        register(world)
    send(world, repeat := report(PAID, number=1))
    assert statuses(world, first, repeat) == ["in doubt", "rejected"]


@REGISTERED
def test_an_allocation_that_is_dated_ahead_keeps_the_bookings_of_its_block(is_registered):
    world, dates = with_desk(), {"trade_day": TODAY + 4, "settle_day": TODAY + 4}
    text, stated = "a>b 6 shares, b>a 600", "a>desk 4 shares, desk>a 400"
    send(world, block := report(text, "B", **dates), *pair(text, "B", **dates))
    send(world, allocation(block.id, desk=4, b1=2))
    if is_registered:
        register(world)
    send(world, later := side("a", "desk", stated, own="NEXT", venue=SSE, **dates))
    assert status(world, later) == "waiting"


@REGISTERED
@pytest.mark.parametrize("reference", ["T/1", ""])
def test_a_side_does_not_take_a_settled_part_for_its_trade(is_registered, reference):
    world, stated = with_desk(), "a>desk 2 shares, desk>a 200"
    send(world, fill := report(PAID), [*consents("a", "desk"), part(fill.id, 2)])
    if is_registered:
        register(world)
    send(world, *(sides := (side("a", "desk", stated, reference), side("desk", "a", stated, reference))))
    assert (statuses(world, *sides), bought(world, "desk")) == (["matched"] * 2, 8)


@REGISTERED
def test_a_part_during_the_pass_keeps_the_figures_of_its_trade(is_registered):
    world = with_desk()
    send(world, first := side("a", "desk", PAID), side("desk", "a", PAID), consents("a", "desk"))
    send(world, *[registration("b")] * is_registered, part(first.id, 2))
    wait(world)
    send(world, own := report(PAID), other := report("a>desk 4 shares, desk>a 400", "U"))
    assert statuses(world, other, own) == ["matched", "in doubt"]


BLOCK, ALLOCATED = "a>b 6 shares, b>a 600", "a>desk 4 shares, desk>a 400"


def matched_allocation(world, **dates):
    send(world, *(sides := [side(*firms, ALLOCATED, "B/1", **dates) for firms in (("a", "desk"), ("desk", "a"))]))
    return sides


@REGISTERED
def test_an_allocation_does_not_repeat_a_retired_pair(is_registered):
    world = with_desk()
    retire(world, *matched_allocation(world))
    if is_registered:
        register(world)
    send(world, block := report(BLOCK, "B", settle_day=TODAY + 2))
    assert verdict(world, allocation(block.id, desk=4, b1=2)) == "bad_part"


@REGISTERED
@pytest.mark.parametrize("day", [TODAY, TODAY + 2])
def test_an_allocation_during_the_pass_does_not_repeat_a_pair(is_registered, day):
    world, dates = with_desk(), {"trade_day": day, "settle_day": day}
    matched_allocation(world, **dates)
    send(world, block := report(BLOCK, "B", **dates))
    send(world, *[registration("b")] * is_registered, allocation(block.id, desk=4, b1=2))
    assert bought(world, "desk") == 4


@REGISTERED
def test_a_pair_that_has_replaced_an_allocation_replaces_no_second_one(is_registered):
    world = with_desk()
    matched_allocation(world)
    send(world, first := report(BLOCK, "B"), second := report("a>b 7 shares, b>a 700", "B"))
    send(world, allocation(first.id, desk=4, b1=2))
    if is_registered:
        register(world)
    send(world, allocation(second.id, desk=4, b1=3))
    assert bought(world, "desk") == 8


@REGISTERED
def test_an_affirmation_does_not_repeat_a_report_that_was_booked_without_its_reference(is_registered):
    world = with_desk()
    send(world, report(PAID), side("a", "desk", PAID, venue=SSE))
    send(world, again := side("a", "desk", PAID, "T", own="AGAIN"))
    if is_registered:
        register(world)
    assert (verdict(world, affirmation(again, "desk")), bought(world, "desk")) == ("ambiguous_affirmation", 6)


def linked_by_answers(world):
    """Return a pair without a reference, which its firms have taken for the report ``T``."""
    send(world, first := side("a", "desk", PAID), side("desk", "a", PAID), fill := report(PAID))
    send(world, cancellations(fill.id, "a", "desk"))
    assert status(world, fill) == "linked"
    return first


@REGISTERED
def test_a_linked_report_takes_no_further_side(is_registered):
    world = with_desk()
    first = linked_by_answers(world)
    further = min((side("desk", "a", PAID, "T", own=f"N{number}") for number in range(99)), key=lambda each: each.id)
    assert further.id < first.id  # The pass reaches it first.
    send(world, further)
    if is_registered:
        register(world)
    assert status(world, further) == "waiting"


@REGISTERED
def test_a_cancelled_trade_frees_the_reference_of_its_linked_report(is_registered):
    world = with_desk()
    first = linked_by_answers(world)
    if is_registered:
        register(world)
    send(world, cancellations(first.id, "a", "desk"))
    retire(world, first)
    send(world, late := report(PAID, settle_day=TODAY + 2))
    assert status(world, late) == "matched"


@REGISTERED
def test_an_otc_trade_holds_a_report_back_once_a_side_without_a_place_is_linked(is_registered):
    world = with_desk()
    send(world, first := side("a", "desk", PAID, "T", otc=True), affirmation(first, "desk"))
    send(world, side("desk", "a", PAID, "T"))
    if is_registered:
        register(world)
    send(world, fill := report(PAID, "U"))
    assert (status(world, fill), bought(world, "desk")) == ("in doubt", 6)


def test_an_allocation_is_refused_until_many_earlier_listings_have_moved(monkeypatch):
    monkeypatch.setattr(former_firms, "MAX_MOVED", 2)
    world = with_desk()
    send(world, *(report("a>desk 4 shares", f"T{number}") for number in range(3)))
    run(world, at(TODAY, 15))
    register(world)
    send(world, block := report("a>b 6 shares", "B"))
    allocated = allocation(block.id, desk=4, b1=2)
    assert answer(world, allocated) == ("not_permitted", former_firms.TOO_MANY_FORMER_KEYS)
    assert (answer(world, allocated)[0], status(world, block)) == ("not_permitted", "matched")
    send(world, side("desk", "a", "a>desk 4 shares", "T0"))
    assert (verdict(world, allocated), bought(world, "desk")) == ("ok", 16)
