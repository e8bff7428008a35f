"""Each line of the decision table, with the nearest cases on both sides of it (docs/reference/protocol/sides.md).

Unless a case says otherwise, Alice sells Bob 7 bonds for 7.00 today, to settle in two days.
The venue reports that under the common reference T.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import Processing
from p2pledger.market.holdings.due import Due, DueItem, DueKind
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Leg, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.responses.matching import IN_DOUBT, SideStatus
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.places import FEES, at_venue, otc, outcome, send, with_legs
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    purchase,
    sale,
    state_of,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, affirm, at, dvp, leg, lock, settle, state

OTHER_VENUE = account("dealer")
FEE = FEES[0]
LEI = "529900T8BM49AURSDO55"


def with_two_venues():
    world = with_venue()
    entry = RegisterParty(account("operator"), OTHER_VENUE, "dealer", LEI, "CN", (RoleNumber.VENUE,))
    world.do(entry, "operator", "dealer")
    grants = [AuthoriseVenue(each, OTHER_VENUE, True) for each in (ALICE, BOB)]
    world.do([SetVenue(account("csdc"), BOND, OTHER_VENUE, True), *grants], "csdc", "alice", "bob")
    return world


def relation(world, made):
    """Return the state of a side or report, with a doubt and a lapsed conflict told apart from a conflict."""
    row = state(world, made.id)
    if row.processing is Processing.REJECTED:
        return "rejected"
    if row.conflict and row.rule == IN_DOUBT:
        return "in doubt"
    status = seen(world, SideStatus, "side_status", made.id)
    return "lapsed" if status.state == "conflicting" and not status.trade else status.state


def cancel(world, trade):
    """A venue's trade also needs the venue's request."""
    send(world, *(Cancel(trade.id, each) for each in dict.fromkeys((ALICE, BOB, trade.by))))
    assert state(world, trade.id).processing is Processing.CANCELLED


def reported(price=700, reference="T"):
    return replace(venue_trade(), legs=tuple(dvp(quantity=7, price=price)), reference=reference)


def reversed_sale(**terms):
    return replace(sale(**terms), legs=tuple(dvp("bob", "alice", 7, 700)))


@pytest.mark.parametrize("is_side_first", [False, True], ids=["report first", "side first"])
@pytest.mark.parametrize(
    ("side", "expected"),
    [
        pytest.param(sale(reference="T"), "linked", id="equal"),
        pytest.param(sale(reference="T", price=695, tolerance=5), "linked", id="cash at the lower tolerance"),
        pytest.param(sale(reference="T", price=694, tolerance=5), "conflicting", id="cash below it"),
        pytest.param(sale(reference="T", quantity=6, tolerance=5), "conflicting", id="quantity"),
        pytest.param(sale(reference="T", settle_day=TODAY + 1), "conflicting", id="earlier settlement"),
        pytest.param(sale(reference="T", settle_day=TODAY + 3), "conflicting", id="later settlement"),
        pytest.param(reversed_sale(reference="T"), "conflicting", id="direction"),
        pytest.param(at_venue(sale(reference="T", trade_day=TODAY - 1)), "waiting", id="other trade date"),
        pytest.param(at_venue(sale(reference="T", asset=SHARE)), "waiting", id="other security"),
        pytest.param(at_venue(sale(reference="U")), "waiting", id="other reference"),
        pytest.param(at_venue(sale()), "linked", id="venue alone"),
        pytest.param(at_venue(sale(price=705, tolerance=5)), "linked", id="venue, cash at the tolerance"),
        pytest.param(at_venue(sale(price=706, tolerance=5)), "waiting", id="venue, cash above it"),
        pytest.param(at_venue(sale(price=695, tolerance=5)), "linked", id="venue, cash at the lower tolerance"),
        pytest.param(at_venue(sale(price=694, tolerance=5)), "waiting", id="venue, cash below it"),
        pytest.param(at_venue(sale(trade_day=TODAY - 1)), "waiting", id="venue, other trade date"),
        pytest.param(at_venue(sale(settle_day=TODAY + 1)), "waiting", id="venue, other settlement date"),
        pytest.param(at_venue(reversed_sale()), "waiting", id="venue, direction"),
        pytest.param(at_venue(with_legs(sale(), leg("bob", "court", CASH, 1))), "waiting", id="venue, Bob's charge"),
        pytest.param(otc(sale()), "waiting", id="otc"),
        pytest.param(otc(sale(reference="U")), "waiting", id="otc with a reference"),
    ],
)
def test_a_side_beside_a_venues_trade(side, expected, is_side_first):
    world, messages = with_venue(), [venue_trade(), side]
    send(world, *(messages[::-1] if is_side_first else messages))
    assert relation(world, side) == expected


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({}, "in doubt"),
        ({"reference": "U"}, "in doubt"),
        ({"price": 705, "tolerance": 5}, "in doubt"),
        ({"price": 706, "tolerance": 5}, "waiting"),
        ({"price": 695, "tolerance": 5}, "in doubt"),
        ({"price": 694, "tolerance": 5}, "waiting"),
        ({"quantity": 8}, "waiting"),
        ({"trade_day": TODAY - 1}, "waiting"),
        ({"settle_day": TODAY + 1}, "waiting"),
    ],
    ids=str,
)
def test_a_side_without_a_place_is_in_doubt_about_a_trade_with_the_same_figures(terms, expected):
    world, side = with_venue(), sale(**terms)
    send(world, venue_trade(), side)
    assert relation(world, side) == expected


@pytest.mark.parametrize("is_side_first", [False, True], ids=["report first", "side first"])
@pytest.mark.parametrize("reference", ["T", ""], ids=["by reference", "by figures"])
@pytest.mark.parametrize(("venue", "expected"), [(SSE, "linked"), (OTHER_VENUE, "waiting")], ids=["same", "other"])
def test_a_side_belongs_only_to_a_trade_of_the_venue_that_it_names(venue, expected, reference, is_side_first):
    world, side = with_two_venues(), replace(sale(reference=reference), venue=venue)
    messages = [venue_trade(), side]
    send(world, *(messages[::-1] if is_side_first else messages))
    assert relation(world, side) == expected


def test_a_side_finds_its_own_venues_trade_among_two_with_one_reference():
    world, theirs = with_two_venues(), replace(venue_trade(), by=OTHER_VENUE)
    world.do([ours := venue_trade(), theirs], "sse", "dealer")
    sides = replace(sale(reference="T"), venue=OTHER_VENUE), at_venue(sale("S2", reference="T"))
    send(world, *sides)
    assert [state(world, each.id).pair for each in sides] == [theirs.id, ours.id]


@pytest.mark.parametrize(("reference", "expected"), [("T", "linked"), ("", "waiting")])
def test_a_side_that_names_a_venue_needs_the_reference_of_a_trade_without_a_place(reference, expected):
    world, bought = with_venue(), purchase(reference="T")
    world.do([bought, affirm(bought, "alice")], "alice", "bob")
    send(world, side := at_venue(sale(reference=reference)))
    assert relation(world, side) == expected


@pytest.mark.parametrize(
    "side",
    [sale(reference="T"), sale(reference="T", quantity=8), at_venue(sale()), sale()],
    ids=["equal", "differing", "venue alone", "no place"],
)
def test_a_cancelled_trade_is_no_candidate(side):
    world = with_venue()
    send(world, trade := venue_trade())
    cancel(world, trade)
    send(world, side)
    assert relation(world, side) == "waiting"


@pytest.mark.parametrize(("quantity", "expected"), [(7, "linked"), (4, "conflicting")])
def test_a_trade_that_was_cancelled_after_a_part_stays_live_with_its_first_terms(quantity, expected):
    world, trade = with_venue(), venue_trade(settle_day=TODAY)
    consents = [AllowPartial(each, True) for each in (ALICE, BOB)]
    cancellations = [Cancel(trade.id, each) for each in (SSE, ALICE, BOB)]
    world.do([*consents, trade, SettlePart(trade.id, SSE, BOND, 3), *cancellations], "sse", "alice", "bob")
    assert state(world, trade.id).processing is Processing.CANCELLED
    send(world, side := sale(reference="T", settle_day=TODAY, quantity=quantity, price=100 * quantity))
    row = state(world, side.id)
    assert (row.pair, row.conflict) == ((trade.id, b"") if expected == "linked" else (b"", trade.id))


@pytest.mark.parametrize(
    ("side", "expected"),
    [
        (sale(reference="T", settle_day=TODAY), "retired"),
        (sale(reference="T", settle_day=TODAY, quantity=8), "retired"),
        (at_venue(sale(settle_day=TODAY)), "retired"),
        (at_venue(sale(settle_day=TODAY, quantity=8)), "ok"),
        (at_venue(sale(reference="T", settle_day=TODAY, trade_day=TODAY - 1)), "ok"),
    ],
    ids=["equal", "differing", "venue alone", "venue, other figures", "other trade date"],
)
def test_a_side_repeats_a_retired_trade_by_its_key_or_its_venue(side, expected):
    world = with_venue(retention_days=1)
    send(world, venue_trade(settle_day=TODAY))
    world.pass_days(4)
    assert world.judged(side, "alice")[0] == expected


@pytest.mark.parametrize("prices", [(698, 701, 703), (703, 701, 698), (701, 698, 703)], ids=str)
@pytest.mark.parametrize("side", [sale(reference="T", tolerance=5), at_venue(sale(tolerance=5))], ids=["key", "venue"])
def test_a_side_takes_the_trade_with_the_nearest_amount(side, prices):
    world, trades = with_venue(), {price: reported(price) for price in prices}
    world.do([*trades.values()], "sse")
    send(world, side)
    assert state(world, side.id).pair == trades[701].id


@pytest.mark.parametrize("prices", [(698, 701, 703), (703, 701, 698)], ids=str)
def test_a_report_takes_the_waiting_side_with_the_nearest_amount(prices):
    world = with_venue()
    sides = {price: at_venue(sale(f"S{price}", price=price, tolerance=5)) for price in prices}
    world.do([*sides.values()], "alice")
    send(world, venue_trade())
    assert [price for price, side in sides.items() if state(world, side.id).pair] == [701]


def test_a_side_takes_an_equal_trade_before_a_differing_one():
    world, trades = with_venue(), [reported(price) for price in range(697, 704)]
    world.do(trades, "sse")
    send(world, side := sale(reference="T"))
    assert state(world, side.id).pair == trades[3].id


def test_a_side_takes_its_own_accounts_before_a_nearer_amount():
    world = with_venue()
    desk = further_account(world)
    from_desk = replace(venue_trade(), legs=(Leg(desk, BOB, BOND, 7), Leg(BOB, desk, CASH, 700)))
    world.do([from_desk, from_main := reported(703)], "sse")
    send(world, side := sale(reference="T", tolerance=5))
    assert state(world, side.id).pair == from_main.id


@pytest.mark.parametrize(
    ("in_trade", "in_side", "expected"),
    [("desk", "desk", "linked"), ("desk", "main", "linked"), ("main", "desk", "conflicting")],
)
def test_only_a_main_account_stands_for_the_firms_other_accounts(in_trade, in_side, expected):
    world = with_venue()
    accounts = {"main": ALICE, "desk": further_account(world)}
    seller = accounts[in_trade]
    send(world, replace(venue_trade(), legs=(Leg(seller, BOB, BOND, 7), Leg(BOB, seller, CASH, 700))))
    send(world, side := sale(reference="T", seller=accounts[in_side]))
    assert relation(world, side) == expected


@pytest.mark.parametrize(
    ("charges", "expected"),
    [
        pytest.param((), "linked", id="omitted"),
        pytest.param(FEES, "linked", id="equal"),
        pytest.param([leg("alice", "sse", CASH, 14)], "linked", id="own at the tolerance"),
        pytest.param([leg("alice", "sse", CASH, 15)], "conflicting", id="own above it"),
        pytest.param([leg("bob", "court", CASH, 6)], "conflicting", id="the other firm's, inexact"),
        pytest.param([leg("alice", "court", CASH, 3)], "linked", id="own further one"),
        pytest.param([leg("alice", "sse", OTHER_CASH, 3)], "linked", id="own in another money"),
        pytest.param([leg("bob", "sse", CASH, 3)], "conflicting", id="the other firm's further one"),
        pytest.param([leg("alice", "bob", CASH, 3)], "conflicting", id="a further principal leg"),
    ],
)
def test_the_charges_that_a_linked_side_may_state(charges, expected):
    world, side = with_venue(), with_legs(sale(reference="T", tolerance=2), *charges)
    send(world, venue_trade(*FEES), side)
    assert relation(world, side) == expected


@pytest.mark.parametrize(
    "legs", [dvp(quantity=7, price=700)[:1], [leg("alice", "bob", BOND, 7), leg("bob", "alice", OTHER_CASH, 700)]]
)
def test_a_side_states_every_leg_between_the_firms(legs):
    world, side = with_venue(), replace(sale(reference="T"), legs=tuple(legs), leg_count=len(legs))
    send(world, venue_trade(), side)
    assert relation(world, side) == "conflicting"


@pytest.mark.parametrize("reference", ["T", ""], ids=["by reference", "by figures"])
def test_a_trade_takes_one_side_of_each_firm(reference):
    world = with_venue()
    sides = [at_venue(made(own, reference=reference)) for made, own in ((sale, "1"), (sale, "2"), (purchase, "3"))]
    send(world, venue_trade(), *sides)
    assert [relation(world, each) for each in sides] == ["linked", "waiting", "linked"]


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (lambda trade: [], "conflicting"),
        (lambda trade: [Cancel(trade.id, each) for each in (ALICE, BOB)], "conflicting"),
        (lambda trade: [Cancel(trade.id, each) for each in (ALICE, BOB, SSE)], "lapsed"),
        (lambda trade: [purchase(reference="T")], "conflicting"),
        (lambda trade: [sale("S2", reference="T")], "lapsed"),
    ],
    ids=["nothing", "the firms' requests", "cancelled", "the other firm's booking", "its own firm's booking"],
)
def test_a_conflict_lapses_with_its_trade_or_another_booking_of_the_firm(event, expected):
    world, trade, side = with_venue(), venue_trade(), sale(reference="T", quantity=8)
    send(world, trade, side, *event(trade))
    assert relation(world, side) == expected
    assert world.judged(SetHold(side.id, ALICE, True), "alice")[0] == ("ok" if expected == "lapsed" else "not_matched")


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"reference": "T"}, "matched"),
        ({"reference": "T", "price": 705, "tolerance": 5}, "matched"),
        ({"reference": "T", "price": 706, "tolerance": 5}, "in doubt"),
        ({"reference": "T", "quantity": 8}, "in doubt"),
        ({"reference": "T", "settle_day": TODAY + 3}, "in doubt"),
        ({"reference": "T", "trade_day": TODAY - 1}, "separate"),
        ({"reference": "U"}, "in doubt"),
        ({"price": 705, "tolerance": 5}, "in doubt"),
        ({"price": 706, "tolerance": 5}, "separate"),
        ({"price": 695, "tolerance": 5}, "in doubt"),
        ({"price": 694, "tolerance": 5}, "separate"),
        ({"quantity": 8}, "separate"),
        ({"settle_day": TODAY + 3}, "separate"),
        ({"trade_day": TODAY - 1}, "separate"),
    ],
    ids=str,
)
def test_a_report_beside_the_firms_own_trade(terms, expected):
    world, sold, report = with_venue(), sale(**terms), venue_trade()
    send(world, sold, purchase(**terms), report)
    outcomes = {"matched": ("matched", "linked"), "in doubt": ("in doubt", "matched"), "separate": ("matched",) * 2}
    assert (relation(world, report), relation(world, sold)) == outcomes[expected]


@pytest.mark.parametrize(
    "legs",
    [
        dvp(quantity=7, price=700)[:1],
        [*dvp(quantity=7, price=700), leg("alice", "bob", CASH, 1)],
    ],
    ids=["a leg less", "a leg more"],
)
def test_a_report_has_all_the_principal_legs_of_the_firms_trade_and_no_others(legs):
    world, report = with_venue(), replace(venue_trade(), legs=tuple(legs), leg_count=len(legs))
    send(world, sale(reference="T"), purchase(reference="T"), report)
    assert relation(world, report) == "in doubt"


def test_a_report_names_the_accounts_of_the_firms_trade_exactly():
    world = with_venue()
    desk = further_account(world)
    world.do([replace(sale(reference="T", seller=desk), by=desk), purchase(reference="T")], "bob", "desk")
    send(world, report := venue_trade())
    assert relation(world, report) == "in doubt"


@pytest.mark.parametrize("terms", [{"reference": "T"}, {"reference": "T", "quantity": 8}, {}], ids=str)
def test_a_cancelled_trade_of_the_firms_holds_back_no_report(terms):
    world, sold = with_venue(), sale(**terms)
    send(world, sold, purchase(**terms))
    cancel(world, sold)
    send(world, report := venue_trade())
    assert (relation(world, report), outcome(world)[0]) == ("matched", 7)


@pytest.mark.parametrize(("rules_version", "expected"), [(9, "rejected"), (10, "in doubt")])
def test_a_report_with_the_key_of_a_retired_trade_of_the_firms_makes_no_trade(rules_version, expected):
    world, terms = with_venue(retention_days=1, rules_version=rules_version), {"reference": "T", "settle_day": TODAY}
    send(world, sale(**terms), purchase(**terms))
    world.pass_days(4)
    send(world, report := venue_trade(settle_day=TODAY + 5))
    assert relation(world, report) == expected


@pytest.mark.parametrize(
    ("waiting", "expected"),
    [((), "in doubt"), ((sale,), "in doubt"), ((purchase,), "in doubt"), ((sale, purchase), "matched")],
    ids=["nobody", "the seller", "the buyer", "both"],
)
def test_an_equal_trade_holds_back_no_report_that_both_firms_await(waiting, expected):
    world = with_venue()
    send(world, sale(), purchase(), *(at_venue(made("W", reference="T")) for made in waiting), report := venue_trade())
    assert relation(world, report) == expected


@pytest.mark.parametrize(
    ("sides", "expected"), [((otc(sale()), purchase()), "in doubt"), ((otc(sale()), otc(purchase())), "matched")]
)
def test_only_both_firms_together_declare_a_trade_over_the_counter(sides, expected):
    world = with_venue()
    send(world, *sides, report := venue_trade())
    assert relation(world, report) == expected


def test_a_doubt_ends_when_the_firms_trade_gets_its_own_report():
    world = with_venue()
    send(world, sale(reference="U"), purchase(reference="U"), report := venue_trade())
    world.do(SetHold(sale().id, ALICE, True), "alice")
    send(world, reported(reference="U"))
    world.pass_days(0.001)
    assert relation(world, report) == "matched"


def test_a_trade_that_holds_back_a_differing_report_also_holds_back_an_equal_one():
    world = with_venue()
    send(world, sale(reference="U"), purchase(reference="U"), reported(800, "U"), report := venue_trade())
    assert relation(world, report) == "in doubt"


def test_a_trade_holds_back_the_next_report_once_the_first_is_declared_separate():
    world, first, second = with_venue(), venue_trade(), reported(reference="U")
    send(world, sale(), purchase(), first, Affirm(first.id, BOB, first.digest, separate=True), second)
    assert [relation(world, each) for each in (first, second)] == ["matched", "in doubt"]


def test_a_report_that_becomes_a_trade_forgets_the_firms_answers():
    world, report = with_venue(), venue_trade()
    send(world, sale(), purchase(), report, Cancel(report.id, ALICE))
    send(world, Affirm(report.id, BOB, report.digest, separate=True), Cancel(report.id, BOB))
    assert (state(world, report.id).cancels, relation(world, report)) == (1, "matched")


def test_a_repeated_answer_of_one_firm_links_no_report():
    world, report = with_venue(), venue_trade()
    send(world, sale(), purchase(), report, Cancel(report.id, ALICE), Cancel(report.id, ALICE))
    assert (state(world, report.id).cancels, relation(world, report)) == (1, "in doubt")


def test_the_firms_answer_cancels_a_report_whose_trade_they_have_just_cancelled():
    world, report = with_venue(), venue_trade()
    send(world, sold := sale(), purchase(), report)
    world.do([Cancel(each.id, firm) for each in (sold, report) for firm in (ALICE, BOB)], "alice", "bob")
    assert (state(world, report.id).processing, outcome(world)[0]) == (Processing.CANCELLED, 0)


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        pytest.param(lambda trade: [], "matched", id="none"),
        pytest.param(lambda trade: [SetHold(trade, ALICE, True)], "linked", id="hold"),
        pytest.param(lambda trade: [SetHold(trade, BOB, on) for on in (True, False)], "matched", id="released hold"),
        pytest.param(lambda trade: [Cancel(trade, BOB)], "linked", id="request to cancel"),
        pytest.param(lambda trade: [lock(trade, "alice")], "linked", id="lock"),
        pytest.param(lambda trade: [settle(trade, "alice")], "linked", id="settlement"),
        pytest.param(
            lambda trade: [AllowPartial(ALICE, True), AllowPartial(BOB, True), SettlePart(trade, ALICE, BOND, 3)],
            "linked",
            id="part",
        ),
    ],
)
def test_a_report_takes_the_place_only_of_a_pair_without_a_history(history, expected):
    world, report = with_venue(), venue_trade(*FEES, settle_day=TODAY)
    sold, bought = (made(reference="T", settle_day=TODAY) for made in (sale, purchase))
    world.do([sold, bought, *history(sold.id), report], "alice", "bob", "sse")
    assert state(world, report.id).is_principal is (expected == "matched")
    audit(world)


@pytest.mark.parametrize("has_two_sides", [False, True])
def test_a_report_takes_the_place_only_of_two_sides(has_two_sides):
    world, bought = with_venue(), purchase(reference="T")
    send(world, sale(reference="T"), bought if has_two_sides else replace(bought, own_reference=""))
    send(world, report := venue_trade())
    assert state(world, report.id).is_principal is has_two_sides


def test_a_report_that_neither_firm_has_authorised_does_not_take_their_place():
    world = with_venue("carol")
    send(world, sale(reference="T"), purchase(reference="T"), report := venue_trade())
    assert (relation(world, report), outcome(world)[0]) == ("linked", 7)


def test_a_report_in_a_pairs_place_keeps_the_firms_consents_to_parts():
    world, sold, bought = with_venue(), *(made(reference="T", settle_day=TODAY) for made in (sale, purchase))
    consents = AllowPartial(ALICE, True, sold.id), AllowPartial(BOB, True, bought.id)
    report = venue_trade(settle_day=TODAY)
    world.do([sold, bought, *consents, report, SettlePart(report.id, SSE, BOND, 3)], "alice", "bob", "sse")
    assert world.free("bob", BOND) == 1_003


@pytest.mark.parametrize(
    ("stated", "reported_fees", "paid"),
    [(11, [12], 12), (12, [12], 12), (13, [12], 13), (8, [5, 7], 12), (13, [5, 7], 13)],
)
def test_a_linked_report_adds_only_the_part_of_a_charge_that_the_trade_lacks(stated, reported_fees, paid):
    world, sold = with_venue(), with_legs(sale(reference="T"), replace(FEE, amount=stated))
    send(world, sold, purchase(reference="T"), lock(sold.id, "alice"))
    send(world, venue_trade(*(replace(FEE, amount=each) for each in reported_fees)))
    assert outcome(world) == (7, paid, 0)


@pytest.mark.parametrize(
    ("rules_version", "sides", "expected"), [(9, 63, "matched"), (9, 64, "rejected"), (10, 64, "matched")]
)
def test_only_version_9_rejects_a_report_among_64_sides_with_its_key(rules_version, sides, expected):
    world = with_venue(rules_version=rules_version)
    world.do([sale(f"S{number}", reference="T", quantity=8) for number in range(sides)], "alice")
    send(world, report := venue_trade())
    assert relation(world, report) == expected


@pytest.mark.parametrize(
    ("side", "affirmed"),
    [(sale(reference="T"), False), (with_legs(sale(reference="T"), FEE), True)],
    ids=["without its fee", "with its fee"],
)
def test_a_linked_side_affirms_only_if_it_states_all_that_its_account_delivers(side, affirmed):
    world = with_venue("bob")
    send(world, trade := venue_trade(FEE), side)
    assert (relation(world, side), state(world, trade.id).is_agreed) == ("linked", affirmed)


@pytest.mark.parametrize(("first", "second"), [(sale, purchase), (purchase, sale)])
@pytest.mark.parametrize(
    ("tolerances", "price", "is_matched"),
    [((5, 9), 705, True), ((5, 9), 706, False), ((9, 5), 695, True), ((9, 5), 694, False)],
)
@pytest.mark.parametrize("differing", ["price", "charge"])
def test_two_sides_agree_within_the_smaller_tolerance(differing, tolerances, price, is_matched, first, second):
    world = with_venue()
    sides = [
        with_legs(made(price=amount if differing == "price" else 700, tolerance=tolerance),
                  replace(FEE, amount=amount if differing == "charge" else 700))
        for made, amount, tolerance in zip((first, second), (700, price), tolerances, strict=True)
    ]  # fmt: skip
    send(world, *sides)
    assert state_of(world, sides[0]) == ("matched" if is_matched else "waiting")


@pytest.mark.parametrize(
    ("waited_ms", "next_ms"),
    [(0, 1_000), (3_999, 4_000), (4_000, 8_000), (15_999, 16_000), (16_000, 32_000), (16_384_000, 20_480_000)],
)
def test_a_report_in_doubt_is_placed_again_after_the_longest_period_that_it_has_waited(waited_ms, next_ms):
    """It enters at a multiple of the longest period, 4,096 seconds."""
    world, entered_ms = with_venue(), (at(TODAY, 1) // 4_096_000 + 1) * 4_096_000
    send(world, sale(), purchase())
    world.do(venue_trade(), "sse", at_ms=entered_ms)
    world.wait_until(entered_ms + waited_ms)
    tasks = (DueItem.of(key) for key, _ in world.books.rows(Due))
    assert [each.time_ms - entered_ms for each in tasks if each.kind is DueKind.PLACE_AGAIN] == [next_ms]
