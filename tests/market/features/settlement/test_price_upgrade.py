"""Business from rules version 9 completes under the defined price (docs/operating/upgrading.md)."""

from copy import copy
from itertools import product

import pytest

from p2pledger.market.conditions.parties import Rekeying
from p2pledger.market.conditions.retired import horizon_day
from p2pledger.market.features.settlement.matching import long_search, rekeying
from p2pledger.market.features.settlement.rows import (
    PRICE_UPGRADE_KEY,
    InstructionRow,
    MatchingUpgrade,
    earlier_date_key,
)
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm, Cancel, SetHold, own_reference_salt
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS, UNITS
from tests.market.features.settlement.priced import (
    SSE,
    charge_numbers,
    corrected,
    founded,
    holdings,
    judged,
    report,
    send,
    settled,
    side,
    status,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at, state

SALE = "a>b 7 shares, b>a 700"
CROSS = "a/1>a/2 7 shares, a/2>a/1 700"
BILLED = f"{SALE}, c>sse 3"
"""Version 9 counts the clearing firm's fee as price."""


def upgrade(world):
    world.rules_version = 10
    world.pass_days(0.001)
    world.block()
    world.pass_days(0.001)
    assert not any(world.books.rows(Rekeying))


@pytest.mark.parametrize("sides_before", [0, 1, 2])
def test_sides_link_to_an_earlier_report_with_a_third_firms_fee(sides_before):
    world, sides = founded(9), [side("a", "b", f"{SALE}, a>agent 9", venue=SSE), side("b", "a", SALE, venue=SSE)]
    send(world, made := report(BILLED), *sides[:sides_before])
    upgrade(world)
    send(world, *sides[sides_before:])
    assert ([status(world, each) for each in sides], charge_numbers(world, made)) == (["linked"] * 2, [])
    assert settled(world) == {"a shares": -7, "b shares": 7, "a": 691, "b": -700, "c": -3, "sse": 3, "agent": 9}


@pytest.mark.parametrize("stated", [SALE, BILLED])
@pytest.mark.parametrize("sides_before", [0, 1])
def test_sides_without_a_place_do_not_settle_it_again(stated, sides_before):
    world, sides = founded(9), [side("a", "b", stated), side("b", "a", stated)]
    send(world, report(BILLED), *sides[:sides_before])
    upgrade(world)
    send(world, *sides[sides_before:])
    assert settled(world)["b shares"] == 7


@pytest.mark.parametrize("reference", ["T", "U", "V", "W"])  # The identifiers decide the order of the pass.
def test_two_sides_stay_in_doubt_whichever_the_pass_reaches_first(reference):
    world, sides = founded(9), [side("a", "b", BILLED), side("b", "a", BILLED)]
    send(world, report(BILLED, reference), *sides)
    upgrade(world)
    assert [status(world, each) for each in sides] == ["conflicting"] * 2


@pytest.mark.parametrize("reference", ["T", ""])
def test_a_trade_is_moved_after_a_part_has_settled(reference):
    world, legs = founded(9), "a>b 4000 shares, b>a 8000"
    world.do([AllowPartial(ACCOUNTS[name], True) for name in "abc"], "a", "b", "c")
    send(world, report(f"{legs}, c>sse 40", reference))
    assert settled(world)["b shares"] == 1_000
    upgrade(world)
    send(world, bought := side("b", "a", legs, venue=SSE))
    assert status(world, bought) == "linked"


def test_a_report_is_in_doubt_about_an_earlier_pair_with_such_a_fee():
    world = founded(9)
    send(world, sold := side("a", "b", BILLED), side("b", "a", BILLED))
    upgrade(world)
    send(world, made := report(SALE))
    assert state(world, made.id).conflict == sold.id


UNCLEAR = {
    "a duty beside an agent's price": ("a>b 7 shares, b>agent 700, b>tax 2", "b>agent 700 price, b>tax 2 charge"),
    "a duty on a free delivery": ("a>b 7 shares, b>tax 2", "b>tax 2 charge"),
    "a venue that deals": ("a>b 7 shares, b>sse 700, sse>a 690", "b>sse 700 price"),
    "a split price": ("a>b 7 shares, b>a 100, b>agent 900", "b>a 100 price, b>agent 900 price"),
}
"""The legs of a report under version 9, and the payments as its buyer marks them."""


@pytest.mark.parametrize("naming", [{"reference": "T"}, {"venue": SSE}], ids=["by reference", "by terms"])
@pytest.mark.parametrize("name", UNCLEAR)
def test_a_marked_side_links_to_an_earlier_trade_whose_price_was_inferred(name, naming):
    world, (reported, payments) = founded(9), UNCLEAR[name]
    send(world, report(reported))
    expected = settled(copy(world))
    upgrade(world)
    send(world, bought := side("b", "a", f"a>b 7 shares, {payments}", **naming))
    assert (status(world, bought), settled(world)) == ("linked", expected)


@pytest.mark.parametrize("name", [name for name in UNCLEAR if "venue" not in name])
@pytest.mark.parametrize("is_reported_first", [True, False], ids=["an earlier report", "an earlier pair"])
def test_nor_does_such_a_trade_settle_again(name, is_reported_first):
    world, (inferred, payments) = founded(9), UNCLEAR[name]
    earlier, later = inferred, f"a>b 7 shares, {payments}"
    send(world, *[report(earlier)] if is_reported_first else [side("a", "b", earlier), side("b", "a", earlier)])
    upgrade(world)
    send(world, *[side("a", "b", later), side("b", "a", later)] if is_reported_first else [report(later)])
    assert settled(world)["b shares"] == 7


@pytest.mark.parametrize("fee", ["c>sse 3", "b>tax 3"])
@pytest.mark.parametrize(("units", "expected"), [(7, 7), (6, 13)], ids=["its trade", "another trade"])
def test_sides_that_do_not_know_a_fee_beside_an_agents_price_do_not_settle_it_again(fee, units, expected):
    world, legs = founded(9), f"a>b {units} shares, b>agent 700 price"
    send(world, report(f"a>b 7 shares, b>agent 700, {fee}"))
    upgrade(world)
    send(world, side("a", "b", legs), side("b", "a", legs))
    assert settled(world)["b shares"] == expected


@pytest.mark.parametrize(("legs", "bought"), [("a>b 7 shares, b>agent 700", 0), (BILLED, 7)], ids=["an agent", "a fee"])
def test_an_earlier_trade_keeps_its_guarantee_unless_its_price_goes_to_an_agent(legs, bought):
    world = founded(9)
    send(world, made := report(legs, calendar="CCP"))
    world.do(SetHold(made.id, ACCOUNTS["a"], True), "a")
    upgrade(world)
    assert settled(world).get("b shares", 0) == bought


def test_nor_if_the_agent_is_a_third_account_of_the_same_firm():
    world, legs = founded(9), "a>a/1 7 shares, a/1>a/2 700 price"
    send(world, report("a>a/1 7 shares, a/1>a/2 700, a/1>tax 3"))
    upgrade(world)
    send(world, side("a", "a/1", legs), side("a/1", "a", legs))
    assert settled(world)["a/1 shares"] == 7


@pytest.mark.parametrize(("is_closed", "others"), [(True, 0), (False, 63), (False, 64)])
def test_nor_in_a_closed_network_or_behind_many_cheaper_trades(is_closed, others):
    world, legs = founded(9), "a>b 7 shares, b>agent 700 price"
    if is_closed:
        close(world)
    send(world, report("a>b 7 shares, b>agent 700, c>sse 3"))
    upgrade(world)
    send(world, *(report("a>b 7 shares, b>a 600", f"U{number}") for number in range(others)))
    send(world, side("a", "b", legs), side("b", "a", legs))
    assert settled(world)["agent"] == 700


def test_a_side_that_restates_a_third_firms_fee_is_in_doubt_before_the_pass(monkeypatch):
    world = founded(9)
    send(world, made := report(BILLED))
    monkeypatch.setattr(rekeying, "_next_page", lambda books, account, after: [])
    upgrade(world)
    send(world, sold := side("a", "b", BILLED))
    assert state(world, sold.id).conflict == made.id


def test_a_waiting_side_gets_the_present_labels():
    world = founded(9)
    send(world, sold := side("a/1", "a/2", f"{CROSS}, a>tax 3"))
    assert charge_numbers(world, sold) == []
    upgrade(world)
    assert charge_numbers(world, sold) == [2]
    send(world, side("a/2", "a/1", f"{CROSS}, a>tax 3"))
    assert settled(world)["tax"] == 3


def test_a_waiting_side_with_a_paying_agent_matches_a_marked_one():
    world = founded(9)
    send(world, side("a", "b", "a>b 7 shares, b>agent 700"))
    upgrade(world)
    send(world, side("b", "a", "a>b 7 shares, b>agent 700 price"))
    assert settled(world) == {"a shares": -7, "b shares": 7, "b": -700, "agent": 700}


def test_an_earlier_side_is_affirmed_with_the_digest_that_was_read_before():
    world = founded(9)
    send(world, sold := side("a", "b", f"{SALE}, a>tax 3"))
    upgrade(world)
    world.do(Affirm(sold.id, ACCOUNTS["b"], sold.digest), "b")
    assert settled(world)["tax"] == 3


def test_an_earlier_side_keeps_the_marks_of_its_correction():
    world, marked = founded(9), "a>b 7 shares, b>a 600 price, b>agent 400 price"
    send(world, bought := side("b", "a", marked.replace(" price", ""), "T"))
    upgrade(world)
    send(world, corrected(bought, marked), report(marked))
    assert (status(world, bought), charge_numbers(world, bought)) == ("linked", [])


def test_a_side_that_version_9_has_left_in_conflict_is_linked():
    world = founded(9)
    send(world, report(CROSS), side("a/1", "a/2", f"{CROSS}, a/1>a 5", "T"))
    send(world, bought := side("a/2", "a/1", f"{CROSS}, a/2>a 6", "T"))
    assert status(world, bought) == "conflicting"
    upgrade(world)
    assert (status(world, bought), settled(world)["a"]) == ("linked", 11)


@pytest.mark.parametrize("is_both_earlier", [False, True])
def test_an_earlier_split_price_still_settles_gross(is_both_earlier):
    world, legs = founded(9), "a>b 7 shares, b>a 100, b>agent 99999999999"
    send(world, side("b", "a", legs, calendar="NET"), *[side("a", "b", legs, calendar="NET")] * is_both_earlier)
    upgrade(world)
    if not is_both_earlier:
        send(world, sold := side("a", "b", legs.replace("100,", "100 price,") + " charge", calendar="NET"))
        assert status(world, sold) == "matched"
    assert settled(world) == {}


def test_a_trade_that_is_cancelled_before_the_pass_leaves_no_listing(monkeypatch):
    world = founded(9)
    send(world, made := report(BILLED))
    monkeypatch.setattr(rekeying, "_next_page", lambda books, account, after: [])
    upgrade(world)
    world.do([Cancel(made.id, ACCOUNTS[name]) for name in ("a", "b", "c", "sse")], "a", "b", "c", "sse")
    assert not any(world.books.rows(KeyedInstruction))


# A trade of version 9 that is stated again after the upgrade

PRICES = {"seller": "b>a 700", "agent": "b>agent 700"}
FEES = {
    "no fee": "",
    "buyer's tax": "b>tax 3",
    "buyer's fee": "b>sse 3",
    "seller's tax": "a>tax 3",
    "third firm's fee": "c>sse 3",
    "third firm's rebate": "c>a 3",
}
FORMS = ("pair", "report")
STAGES = ("open", "before the pass", "settled", "retired")


def stated_as(form, price, fee, *, is_marked=False, is_closed=False):
    """Return a report, or two sides with neither a place nor a reference. A closed network hides others' fees."""

    def legs(sender):
        is_known = fee and (sender == "sse" or not is_closed or sender in fee.split()[0].split(">"))
        payments = [price + " price" * is_marked, *[fee + " charge" * is_marked] * bool(is_known)]
        return ", ".join(["a>b 7 shares", *payments])

    return [report(legs("sse"))] if form == "report" else [side("a", "b", legs("a")), side("b", "a", legs("b"))]


def with_earlier_trade(form, price, fee, stage="open", is_closed=False):
    world = founded(9)
    if is_closed:
        close(world)
    world.set_parameters(retention_days=1)
    send(world, *(made := stated_as(form, price, fee)))
    if form == "pair" and fee.startswith("c>"):
        world.do(Affirm(made[0].id, ACCOUNTS["c"], made[0].digest), "c")
    world.pass_days({"settled": 0.5, "retired": 3}.get(stage, 0))
    assert (world.books.row(InstructionRow, made[0].id) is None) == (stage == "retired")
    return world


def bought_after(world, repeat):
    """Send a repeat, and return the shares that the buyer has got by the next day. Nobody answers a doubt."""
    for operation in repeat:
        is_overdue = operation.by == SSE and world.now_ms > at(TODAY + 1)
        assert judged(world, operation)[0] in (["bad_value_date"] if is_overdue else ["ok", "identifier_used"])
    world.pass_days(1)
    return holdings(world)["b", SHARE] - UNITS


@pytest.mark.quick_cases(
    "pair-agent-buyer's tax-open-open",
    "report-seller-third firm's fee-open-closed",
    "report-seller-third firm's fee-retired-closed",
    "pair-seller-third firm's fee-before the pass-open",
)
@pytest.mark.parametrize(
    ("form", "payee", "fee", "stage", "network"), list(product(FORMS, PRICES, FEES, STAGES, ("open", "closed")))
)
def test_no_repeat_of_an_earlier_trade_moves_the_securities_again(form, payee, fee, stage, network, monkeypatch):
    price, fee, is_closed = PRICES[payee], FEES[fee], network == "closed"
    world = with_earlier_trade(form, price, fee, stage, is_closed)
    # Version 9 does not compare reports with each other, so it would settle even an equal one twice.
    repeated_as = FORMS if form == "pair" else ["pair"]
    if stage == "before the pass":
        monkeypatch.setattr(rekeying, "_next_page", lambda books, account, after: [])
    upgrade(world)
    bought = {
        (again, known): bought_after(copy(world), stated_as(again, price, known, is_marked=True, is_closed=is_closed))
        for again, known in product(repeated_as, sorted({fee, ""}))
    }
    assert bought == dict.fromkeys(bought, 7)


@pytest.mark.parametrize(("answer", "bought"), [("repeat", 7), ("separate", 14)])
def test_the_firms_decide_about_a_report_that_lacks_a_fee_of_their_earlier_pair(answer, bought):
    world = with_earlier_trade("pair", PRICES["agent"], "b>tax 3")
    upgrade(world)
    send(world, made := report("a>b 7 shares, b>agent 700 price"))
    if answer == "repeat":
        world.do([Cancel(made.id, ACCOUNTS[name]) for name in "ab"], "a", "b")
    else:
        world.do(Affirm(made.id, ACCOUNTS["b"], made.digest, separate=True), "b")
    moved = settled(world)
    assert (moved["b shares"], moved["agent"], moved["tax"]) == (bought, 100 * bought, 3)


@pytest.mark.parametrize("is_closed", [False, True])
@pytest.mark.parametrize("payee", PRICES)
def test_a_side_that_names_its_venue_links_to_an_earlier_report_whose_fee_it_does_not_know(payee, is_closed):
    world = with_earlier_trade("report", PRICES[payee], "c>sse 3", is_closed=is_closed)
    upgrade(world)
    send(world, other := side("b", "a", f"a>b 7 shares, {PRICES[payee]}1 price", venue=SSE))
    send(world, sold := side("a", "b", f"a>b 7 shares, {PRICES[payee]} price, a>tax 9 charge", venue=SSE))
    assert (status(world, other), status(world, sold), settled(world)["tax"]) == ("waiting", "linked", 9)


@pytest.mark.parametrize("form", FORMS)
def test_an_earlier_trade_with_another_clear_price_causes_no_doubt(form, monkeypatch):
    world = with_earlier_trade(form, PRICES["seller"], "c>sse 3")
    monkeypatch.setattr(rekeying, "_next_page", lambda books, account, after: [])
    upgrade(world)
    assert bought_after(world, stated_as("pair" if form == "report" else "report", "b>a 699", "")) == 14


@pytest.mark.parametrize(("days", "expected"), [(1, "conflicting"), (2, "waiting")])
def test_a_search_that_is_cut_short_causes_a_doubt_only_for_earlier_trade_dates(days, expected, monkeypatch):
    world = with_earlier_trade("report", PRICES["seller"], "")
    dates = {"trade_day": TODAY + days, "settle_day": TODAY + days}
    upgrade(world)
    world.pass_days(days)
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 1)
    send(world, *(replace(report(f"a>b 7 shares, b>a {cash}", f"U{cash}"), **dates) for cash in (600, 601)))
    send(world, sold := replace(side("a", "b", SALE), **dates))
    assert status(world, sold) == expected


def dated(days, *operations):
    return [replace(each, trade_day=TODAY + days, settle_day=TODAY + days) for each in operations]


def upgraded(days):
    """Return a network on version 10, some days after its upgrade. Without days, it is founded on that version."""
    world = founded(9 if days else 10)
    world.set_parameters(retention_days=1)
    send(world, report("a>b 1 shares, b>a 1", "FIRST"))
    upgrade(world)
    world.pass_days(days)
    return world


@pytest.mark.slow
@pytest.mark.parametrize(("days", "price"), [(0, "seller"), (0, "agent"), (2, "seller"), (2, "agent")])
def test_a_retired_trade_of_version_10_at_another_price_causes_no_doubt(days, price):
    world = upgraded(days)
    made, sold = dated(days, report("a>b 7 shares, b>a 600"), side("a", "b", f"a>b 7 shares, {PRICES[price]} price"))
    send(world, made)
    world.pass_days(3)
    assert world.books.row(InstructionRow, made.id) is None
    send(world, sold)
    assert status(world, sold) == "waiting"


@pytest.mark.slow
@pytest.mark.parametrize("days", [0, 2])
@pytest.mark.parametrize("legs", [BILLED, "a>b 7 shares, b>agent 700 price"])
def test_nor_does_a_search_for_earlier_trades_on_a_date_without_any(days, legs, monkeypatch):
    world = upgraded(days)
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 1)
    send(world, *dated(days, *(report(f"a>b 7 shares, b>a {cash}", f"U{cash}") for cash in (703, 704))))
    send(world, *(sides := dated(days, side("a", "b", legs))))
    assert status(world, sides[0]) == "waiting"


@pytest.mark.slow
@pytest.mark.parametrize("has_passed", [False, True])
def test_an_earlier_trade_that_is_dated_ahead_is_not_repeated(has_passed, monkeypatch):
    world = founded(9)
    send(world, *dated(7, report("a>b 7 shares, b>agent 700, c>sse 3")))
    if has_passed:
        upgrade(world)
    else:
        monkeypatch.setattr(rekeying, "_take_step", lambda *arguments: 1)
        world.rules_version = 10
    send(world, *(sides := dated(7, side("a", "b", "a>b 7 shares, b>agent 700 price"))))
    assert status(world, sides[0]) == "conflicting"


@pytest.mark.slow
@pytest.mark.parametrize(("reference", "expected"), [("", "waiting"), ("T", "conflicting")])
@pytest.mark.parametrize("guess", [2, 3])
def test_a_price_confirms_no_guess_of_an_earlier_trades_hidden_fee(guess, reference, expected):
    world = with_earlier_trade("report", PRICES["agent"], "a>tax 3", is_closed=True)
    upgrade(world)
    legs = f"a>b 7 shares, b>agent 700 price, a>tax {guess} price"
    send(world, bought := side("b", "a", legs, reference, venue=SSE))
    assert status(world, bought) == expected


@pytest.mark.slow
def test_a_doubt_ends_if_it_came_only_from_a_transactions_limit_of_work():
    world = upgraded(0.001)
    world.set_parameters(block_work=500_000)
    world.do([report(f"a>b 7 shares, b>a {600 + number}", f"T{number}") for number in range(50)], "sse")
    sold = side("a", "b", SALE, otc=True)
    sides = [replace(sold, salt=own_reference_salt(name), own_reference=name) for name in map(str, range(60))]
    world.do(sides, "a")
    assert status(world, sides[-1]) == "conflicting"
    world.pass_days(0.001)
    assert {status(world, each) for each in sides} == {"waiting"}


@pytest.mark.parametrize("knows_fee", [False, True])
@pytest.mark.parametrize("is_held_earlier", [False, True])
@pytest.mark.parametrize(
    ("payee", "fee", "stage"), [("agent", "b>tax 3", "open"), ("seller", "c>sse 3", "before the pass")]
)
def test_another_report_at_the_price_plus_the_fee_lets_no_repeat_pass(
    payee, fee, stage, is_held_earlier, knows_fee, monkeypatch
):
    world, dearer = with_earlier_trade("pair", PRICES[payee], fee), PRICES[payee].replace("700", "703")
    if stage == "before the pass":
        monkeypatch.setattr(rekeying, "_next_page", lambda books, account, after: [])
    other = report(f"a>b 7 shares, {dearer}" + " price" * (not is_held_earlier), "U")
    send(world, *[other] * is_held_earlier)
    upgrade(world)
    send(world, *[other] * (not is_held_earlier))
    send(world, *stated_as("report", PRICES[payee], fee * knows_fee, is_marked=True))
    if state(world, other.id).conflict:
        world.do(Affirm(other.id, ACCOUNTS["b"], other.digest, separate=True), "b")
    assert settled(world)["b shares"] == 14


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("days", [0, 5], ids=["open", "retired"])
def test_an_earlier_trade_that_is_dated_ahead_is_not_repeated_without_its_fee(form, days):
    world = founded(9)
    world.set_parameters(retention_days=1)
    send(world, *(made := dated(2, *stated_as(form, PRICES["seller"], FEES["third firm's rebate"]))))
    if form == "pair":
        world.do(Affirm(made[0].id, ACCOUNTS["c"], made[0].digest), "c")
    upgrade(world)
    world.pass_days(days)
    assert (world.books.row(InstructionRow, made[0].id) is None) == bool(days)
    for operation in dated(2, *stated_as("pair" if form == "report" else "report", PRICES["seller"], "")):
        is_overdue = operation.by == SSE and days
        assert judged(world, operation)[0] == ("bad_value_date" if is_overdue else "ok")
    world.pass_days(4)
    assert holdings(world)["b", SHARE] - UNITS == 7


def test_the_mark_of_an_earlier_trade_date_leaves_with_the_duplicate_window():
    world = founded(9)
    world.set_parameters(retention_days=1, duplicate_window_days=3)
    send(world, *dated(2, report(SALE)))
    upgrade(world)
    marks = []
    for _ in range(8):
        world.pass_days(1)
        world.block()
        is_in_window = horizon_day(world.books) <= TODAY + 2
        world.block()
        marks.append((is_in_window, world.books.row(MatchingUpgrade, earlier_date_key(TODAY + 2)) is not None))
    assert sorted(set(marks)) == [(False, False), (True, True)]
    assert world.books.row(MatchingUpgrade, PRICE_UPGRADE_KEY) is not None
