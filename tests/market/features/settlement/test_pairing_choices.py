"""Which instructions pair or repeat each other, and which half's terms settle (protocol/sides.md, "Agreement")."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.netting import JoinMarket
from tests.market.features.governance.council import enact
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    NAMES,
    SALE,
    hold,
    instruction,
    legs_text,
    listed,
    market,
    open_desk,
    pair,
    priced,
    purchase,
    registration,
    repeated,
    report,
    sale,
    send,
    side,
    status,
    statuses,
    verdict,
    wait,
)
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, at, state

FROM_DESK = "desk>b 6 shares, b>desk 600"


@pytest.mark.parametrize("order", [1, -1], ids=["a waits", "b waits"])
def test_the_waiting_halfs_amounts_settle_if_both_receive_their_first_cash(order):
    world = market()
    halves = [sale(f"{SALE}, a>b 5", tolerance=1), purchase("a>b 6 shares, a>b 5, b>a 601", tolerance=1)][::order]
    send(world, *halves)
    assert [(status(world, each), state(world, each.id).is_principal) for each in halves] == [
        ("matched", True),
        ("matched", False),
    ]


@pytest.mark.parametrize(
    "text",
    ["a>b 6 shares, b>agent {} price", "b>agent {} price, a>b 6 shares", "a/1>b 6 shares, b>agent {} price", "b>a {}"],
    ids=["a paying agent", "its price first", "a customer's sale", "a payment"],
)
def test_the_sellers_amount_settles_although_the_buyer_was_waiting(text):
    world, sold = market(), sale(text.format(601), tolerance=1)
    send(world, purchase(text.format(600), tolerance=1), sold)
    assert (status(world, sold), state(world, sold.id).is_principal) == ("matched", True)


@pytest.mark.parametrize("tolerances", [(5, 0), (0, 5)], ids=str)
def test_charges_correspond_within_the_smaller_tolerance(tolerances):
    world, bought = market(), purchase(f"{SALE}, a>tax 6", tolerance=tolerances[1])
    send(world, sale(f"{SALE}, a/1>tax 5, a/2>tax 6", tolerance=tolerances[0]), bought)
    assert legs_text(world, bought.id) == f"{SALE}, a/2>tax 6"


def test_a_side_in_two_securities_matches_beside_a_report_of_its_trade_date():
    world, halves = market(), pair("a>b 6 shares, b>a 6 bonds")
    send(world, report(), halves[0], replace(halves[1], tolerance=2**60))
    assert statuses(world, *halves) == ["matched", "matched"]


def test_a_side_that_states_the_client_wins_only_if_it_agrees_in_all_else():
    world, general = market(), purchase(own="GENERAL", tolerance=3)
    strict = purchase("a/1>b 6 shares, b>a/1 600", own="STRICT", tolerance=2)
    send(world, general, strict, sold := sale("a/1>b 6 shares, b>a/1 603", tolerance=3))
    assert state(world, sold.id).pair == general.id


@pytest.mark.parametrize(
    ("market_name", "joins", "expected"),
    [("NET", False, "matched"), ("CASH", False, "waiting"), ("CASH", True, "matched")],
    ids=["neither is a member", "only the named account", "both"],
)
def test_a_firm_delivers_from_another_own_account_unless_that_loses_a_membership(market_name, joins, expected):
    world, sold = market(), side("desk", "b", FROM_DESK, calendar=market_name)
    open_desk(world, "a")
    if joins:
        world.do(JoinMarket(ACCOUNTS["desk"], market_name, CASH, 0), "sse", "desk")
    send(world, purchase(calendar=market_name), sold)
    assert status(world, sold) == expected


@pytest.mark.parametrize(("ms", "payers"), [(0, []), (1, ["b"])])
def test_a_side_that_came_by_the_cut_off_does_not_pay_when_a_task_matches_it_later(ms, payers):
    world, limit = market(has_penalties=True), (ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE)
    send(world, SetLimit(*limit, 1), sold := sale(trade_day=TODAY - 1))
    run(world, at(TODAY, 16))
    send(world, purchase(trade_day=TODAY - 1), at_ms=at(TODAY, 16, ms=999 + ms))
    send(world, SetLimit(*limit, 6))
    wait(world, 5)
    assert status(world, sold) == "matched"
    run(world, at(TODAY + 1, 17))
    assert [NAMES[row.debtor] for _, row in world.books.rows(Penalty)] == payers


def test_a_side_whose_customer_is_expelled_while_a_limit_stops_it_keeps_waiting():
    world, limit = market(), (ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE)
    send(world, SetLimit(*limit, 1), bought := purchase(), sold := sale("a/1>b 6 shares, b>a/1 600"))
    enact(world, ExpelMember(account("customer-a1")))
    send(world, SetLimit(*limit, 6))
    wait(world, 16)
    assert statuses(world, bought, sold) == ["waiting", "waiting"]


# Reports


def test_a_report_does_not_take_the_place_of_a_failing_pair():
    world, halves, fill = market(), pair(priced(600, 5_000), "T"), report(priced(600, 5_000))
    send(world, *halves, hold(halves[0], "a"))
    run(world, at(TODAY, 17))
    send(world, hold(halves[0], "a", False), fill)
    assert statuses(world, *halves, fill) == ["matched", "matched", "linked"]


def test_a_report_is_in_doubt_about_the_first_pair_with_its_reference():
    world, halves = market(), [*pair(priced(601), "T", own="1"), *pair(priced(602), "T", own="2")]
    send(world, *halves, fill := report())
    assert state(world, fill.id).conflict == min(halves[0].id, halves[2].id)


def test_a_report_in_doubt_is_listed_only_if_it_has_a_reference():
    world, named, unnamed = market(), report(), report(SALE, "")
    send(world, *pair(own="1"), *pair(own="2"), named, unnamed)
    assert statuses(world, named, unnamed) == ["in doubt", "in doubt"]
    assert (named.id in listed(world), unnamed.id in listed(world)) == (True, False)


def test_a_second_side_with_a_reports_reference_stays_as_it_is():
    world, sales = market(), [sale(SALE, "T", own=own) for own in "12"]
    send(world, *sales, report(SALE, "U"), report())
    assert sorted(statuses(world, *sales)) == ["linked", "waiting"]


def test_a_pair_with_a_linked_report_holds_back_no_other_after_a_registration():
    world, sold = market(), side("desk", "b", FROM_DESK, "T")
    open_desk(world)
    send(world, sold, side("b", "desk", FROM_DESK, "T"), hold(sold, "b"), fill := report(FROM_DESK))
    send(world, registration("a"))
    wait(world, 1)
    send(world, further := report(FROM_DESK, "U"))
    assert statuses(world, fill, further) == ["linked", "matched"]


# Repeats


def test_a_report_with_another_fee_before_its_delivery_is_a_repeat():
    world, fills = market(), [report(f"a>sse {fee}, {SALE}") for fee in (1, 2)]
    send(world, *fills)
    assert statuses(world, *fills) == ["matched", "rejected"]


@pytest.mark.parametrize(
    ("units", "deliveries", "expected"),
    [(6, 1, "terms_differ"), (7, 1, "identifier_used"), (6, 14, "terms_differ"), (6, 15, "identifier_used")],
)
def test_a_used_salt_is_refused_for_its_price_only_if_nothing_else_differs_in_16_legs(units, deliveries, expected):
    world = market()
    first = report(f"{repeated('a>b 6 shares', deliveries)}, b>sse 700 price, sse>a 690 price")
    second = report(f"{repeated(f'a>b {units} shares', deliveries)}, b>sse 701 price, sse>a 690 price")
    send(world, first)
    assert verdict(world, replace(second, salt=first.salt)) == expected


@pytest.mark.parametrize(("seller", "expected"), [("a/1", "identifier_used"), ("a/2", "ok")])
def test_instructions_without_a_counterparty_repeat_each_other_only_in_the_same_accounts(seller, expected):
    world, again = market(), instruction("a", "", f"{seller}>b 6 shares", own_reference="OWN")
    send(world, side("a", "", "a/1>b 6 shares"))
    assert verdict(world, again) == expected
