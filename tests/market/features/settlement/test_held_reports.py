"""Which reports a firms' trade holds back, and for how long (docs/reference/protocol/sides.md)."""

import pytest

from tests.market.days.market import UNITS
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    cancellations,
    hold,
    instruction,
    listed,
    market,
    pair,
    priced,
    purchase,
    report,
    sale,
    send,
    side,
    status,
    statuses,
    taxes,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at


def sold_to(customer):
    return SALE.replace("b", customer)


def bought(world, *names):
    run(world, at(TODAY, 15))
    return [world.books.holding(SHARE, ACCOUNTS[name]).free - UNITS for name in names]


@pytest.mark.parametrize(("rules_version", "expected"), [(10, [6, 6]), (9, [6, 12])])
def test_another_customers_equal_fill_lets_no_repeat_pass(rules_version, expected):
    world = market(rules_version)
    send(world, *pair(sold_to("b/2")), other := report(sold_to("b/1"), "U"), report(sold_to("b/2")))
    send(world, affirmation(other, "b/1", separate=True))
    assert bought(world, "b/1", "b/2") == expected


def test_that_fill_becomes_a_trade_once_the_repeat_is_linked():
    world = market()
    send(world, *pair(sold_to("b/2")), report(sold_to("b/1"), "U"), repeat := report(sold_to("b/2")))
    send(world, cancellations(repeat.id, "a", "b/2"))
    assert bought(world, "b/1", "b/2") == [6, 6]


@pytest.mark.parametrize(("rules_version", "expected"), [(10, 12), (9, 18)])
def test_the_first_of_two_identical_fills_may_be_the_separate_one(rules_version, expected):
    world = market(rules_version)
    send(world, *pair(), other := report(SALE, "U"), report())
    send(world, affirmation(other, "b", separate=True))
    assert bought(world, "b") == [expected]


@pytest.mark.parametrize(("rules_version", "expected"), [(10, "in doubt"), (9, "matched")])
@pytest.mark.parametrize("other", [priced(100, 1), priced(601)], ids=["quantity", "price"])
def test_sides_of_another_fill_of_the_same_order_let_no_repeat_pass(other, rules_version, expected):
    world = market(rules_version)
    send(world, *pair(), *pair(other, "T", own="2", venue=SSE), repeat := report())
    assert status(world, repeat) == expected


def test_a_trade_in_a_customers_account_may_be_reported_in_the_main_one():
    world = market()
    send(world, *pair(sold_to("b/2")), other := report(sold_to("b/1"), "U"), repeat := report())
    send(world, affirmation(other, "b/1", separate=True), cancellations(repeat.id, "a", "b"))
    assert (status(world, repeat), bought(world, "b/1", "b/2", "b")) == ("linked", [6, 6, 0])


def test_a_fill_is_not_lost_if_the_firms_cancel_both_identical_reports():
    world, fills = market(), [report(), report(SALE, "U")]
    send(world, *pair(), *fills)
    send(world, *(cancellations(fill.id, "a", "b") for fill in fills))
    assert bought(world, "b") == [12]
    assert statuses(world, *fills) == ["linked", "matched"]


def test_firms_that_pick_different_ones_of_two_identical_fills_wait_until_they_agree():
    world, fills = market(), [report(), report(SALE, "U")]
    send(world, *pair(), *fills)
    send(world, cancellations(fills[0].id, "a"), cancellations(fills[1].id, "b"))
    wait(world)
    assert statuses(world, *fills) == ["in doubt"] * 2
    send(world, cancellations(fills[1].id, "a"))
    assert bought(world, "b") == [12]
    assert statuses(world, *fills) == ["matched", "linked"]


@pytest.mark.parametrize("owns", ["12", "21"])
@pytest.mark.parametrize("step", [1, -1], ids=["lower first", "higher first"])
@pytest.mark.parametrize("lower", [0, 5])
def test_trades_that_differ_only_in_their_charges_get_their_own_reports(lower, step, owns):
    world, texts = market(), [f"{SALE}, a>tax {lower}" if lower else SALE, f"{SALE}, a>tax 7"]
    for text, own in zip(texts, owns, strict=True):
        send(world, sale(text, own=own), purchase(own=own))
    fills = [report(text, f"T{number}") for number, text in enumerate(texts)][::step]
    send(world, *fills)
    send(world, *(cancellations(fill.id, "a", "b") for fill in fills))
    assert (statuses(world, *fills), taxes(world), bought(world, "b")) == (["linked"] * 2, lower + 7, [12])


@pytest.mark.parametrize(("count", "expected"), [(63, "matched"), (64, "linked")])
def test_a_report_takes_no_place_of_a_pair_that_has_held_back_too_many(count, expected):
    world = market()
    send(world, *pair(SALE, "T"), *(report(SALE, f"U{number}") for number in range(count)))
    send(world, own := report())
    assert (status(world, own), bought(world, "b")) == (expected, [6 * (count + 1)])


@pytest.mark.parametrize(("rules_version", "expected"), [(10, [6, 0, 6]), (9, [6, 6, 6])])
def test_a_trade_in_a_main_account_may_be_any_customers_fill(rules_version, expected):
    world = market(rules_version)
    send(world, *pair(), other := report(sold_to("b/1"), "U"), report(sold_to("b/2")))
    send(world, affirmation(other, "b/1", separate=True))
    assert bought(world, "b/1", "b/2", "b") == expected


def test_a_trade_holds_back_all_equal_fills_until_it_has_its_report():
    world = market()
    fills = [report(sold_to(name), f"U{number}") for number, name in enumerate(("b/1", "b", "b/2", "b/2", "b"))]
    send(world, *pair(), *fills)
    assert statuses(world, *fills) == ["in doubt"] * 5
    send(world, cancellations(fills[1].id, "a", "b"))
    assert bought(world, "b/1", "b/2", "b") == [6, 12, 12]


@pytest.mark.parametrize("customers", [("b/1", "b/2"), ("b/2", "b/1")])
def test_a_report_waits_for_the_equal_trade_in_its_own_accounts(customers):
    world, (first, second) = market(), customers
    send(world, *pair(sold_to("b/1")), *pair(sold_to("b/2"), own="2"), repeat := report(sold_to(first)))
    send(world, cancellations(repeat.id, "a", first))
    send(world, other := report(SALE, "U"), repeat := report(sold_to(second), "V"))
    send(world, affirmation(other, "b", separate=True), cancellations(repeat.id, "a", second))
    assert bought(world, "b/1", "b/2", "b") == [6, 6, 6]


@pytest.mark.parametrize("first", ["b/1", "b"], ids=["own accounts", "other accounts"])
@pytest.mark.parametrize("second", ["b/1", "b/2"])
def test_two_reports_of_two_equal_trades_pay_both_their_charges(first, second):
    world, buyers = market(), (first, second)
    fills = [report(f"{sold_to(name)}, a>tax 5", f"T{number}") for number, name in enumerate(buyers)]
    send(world, *pair(sold_to("b/1")), *pair(sold_to("b/2"), own="2"), *fills)
    for fill, name in zip(fills, buyers, strict=True):
        send(world, cancellations(fill.id, "a", name))
        wait(world, 1)
    assert (statuses(world, *fills), taxes(world)) == (["linked"] * 2, 10)
    assert bought(world, "b/1", "b/2", "b") == [6, 6, 0]


@pytest.mark.parametrize("owns", ["12", "21"])
def test_a_report_waits_for_the_trade_that_may_be_in_its_accounts(owns):
    world, text = market(), "{0}>{1} 6 shares, {1}>{0} 600".format
    send(world, *pair(text("a/1", "b"), own=owns[0]), *pair(text("a", "b/2"), own=owns[1]))
    send(world, first := report(text("a/1", "b/1")))
    send(world, cancellations(first.id, "a/1", "b/1"))
    send(world, other := report(text("a/2", "b"), "U"), report(text("a/2", "b/2"), "V"))
    send(world, affirmation(other, "b", separate=True))
    assert bought(world, "b", "b/1", "b/2") == [12, 0, 6]


@pytest.mark.parametrize("owns", ["12", "21"])
@pytest.mark.parametrize("buyer", ["b", "b/1"])
def test_a_report_leaves_a_trade_with_another_reference_to_the_report_of_that(buyer, owns):
    world, taxed = market(), f"{SALE}, a>tax 5"
    send(world, *pair(SALE, "T", own=owns[0]), *pair(own=owns[1]), first := report(sold_to(buyer), "U"))
    send(world, cancellations(first.id, "a", buyer))
    send(world, report(taxed, "T"))
    assert (taxes(world), bought(world, "b", "b/1")) == (5, [12, 0])


@pytest.mark.parametrize("buyer", ["b", "b/1"])
def test_an_earlier_report_that_equals_a_trade_only_with_its_fee_lets_no_repeat_pass(buyer):
    world = market(9)
    send(world, *pair(), other := report("a>b 6 shares, b>a 597, c>a 3", "U"))
    upgrade(world)
    wait(world)
    send(world, report(sold_to(buyer)), affirmation(other, "b", separate=True))
    assert bought(world, "b", "b/1") == [12, 0]


@pytest.mark.slow
def test_a_reports_doubt_ends_if_it_came_only_from_a_transactions_limit_of_work():
    world = market(9, block_work=500_000)
    send(world, report(priced(1, 1), "FIRST"))
    upgrade(world)
    texts = [priced(700 + number) for number in range(50)]
    send(world, *(pair(text, own=str(number)) for number, text in enumerate(texts)))
    send(world, fills := [*(report(SALE, f"T{number}") for number in range(59)), report(texts[0], "REPEAT")])
    assert statuses(world, *fills[-2:]) == ["in doubt"] * 2
    wait(world)
    assert statuses(world, *fills) == ["matched"] * 59 + ["in doubt"]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("reference", "expected"), [("", "in doubt"), ("T", "linked")])
@pytest.mark.parametrize("has_own_reference", [True, False])
def test_a_pair_holds_its_report_back_although_a_third_party_has_sent_a_half(
    order, reference, expected, has_own_reference
):
    world, text = market(), "a>c 6 shares"
    for_c = (side if has_own_reference else instruction)("b", "a", text, reference)
    send(world, *(side("a", "b", text, reference), for_c)[::order])
    send(world, fill := report(text))
    assert (status(world, fill), bought(world, "a")) == (expected, [-6])


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("reference", ["", "T"])
def test_such_a_pair_holds_nothing_back_once_it_is_cancelled(order, reference):
    world, text = market(), "a>c 6 shares"
    halves = side("a", "b", text, reference), side("b", "a", text, reference)
    send(world, *halves[::order])
    send(world, cancellations(halves[0].id, "a", "b"))
    assert listed(world) == []


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("has_own_reference", [True, False])
@pytest.mark.parametrize("moment", ["before the pair", "after the pair", "after an upgrade"])
def test_a_third_partys_half_does_not_hide_the_trade_from_a_firms_hold(order, has_own_reference, moment):
    world, text = market(9) if moment == "after an upgrade" else market(), "b>a 6 shares, a>b 600"
    halves = side("a", "c", text, "T"), (side if has_own_reference else instruction)("c", "a", text, "T")
    booking = [held := side("b", "a", text, "T"), hold(held, "b")]
    send(world, *[booking] * (moment == "before the pair"), *halves[::order])
    upgrade(world)
    if moment != "before the pair":
        send(world, booking)
        assert status(world, held) == "linked"
    send(world, report(text))
    assert (status(world, held), bought(world, "a")) == ("linked", [0])


def test_an_affirmation_does_not_repeat_a_pair_with_a_third_partys_half():
    world, text = market(), "b>a 6 shares, a>b 600"
    send(world, first := side("a", "c", text, "T"), side("c", "a", text, "T"), affirmation(first, "b"))
    send(world, again := side("a", "b", text, "T", own="AGAIN"))
    assert (verdict(world, affirmation(again, "b")), bought(world, "a")) == ("ambiguous_affirmation", [6])


@pytest.mark.parametrize(("text", "units"), [(SALE, 6), ("b>a 6 shares, a>b 600", -6)], ids=["buyer", "seller"])
def test_a_pair_with_an_otc_half_holds_a_report_back_once_a_side_without_a_place_is_linked(text, units):
    world = market()
    send(world, instruction("a", "b", text, "T"), side("b", "a", text, "T", otc=True))
    send(world, side("a", "b", text, "T"), fill := report(text, "U"))
    assert (status(world, fill), bought(world, "b")) == ("in doubt", [units])
