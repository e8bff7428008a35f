"""The place of trade: sides, venues' reports and allocations give the same result in any order."""

from dataclasses import replace
from itertools import permutations

import pytest

from p2pledger.market.features.settlement.rows import REPEATS_TRADE
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.instructions import Affirm, Cancel, Leg, Origin, SetHold, Settle
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.features.corporate_actions.reorganising import outturn, reorganise, terms_of
from tests.market.features.parties.customers import BROKER, CAROL, DAVE, open_sub, with_customer
from tests.market.features.settlement.places import FEES, at_venue, otc, outcome, send, with_legs
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    bought,
    correction,
    purchase,
    sale,
    sentences,
    side,
    state_of,
    tasks,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, affirm, dvp, instruct, leg, state


@pytest.mark.quick_cases(
    "both-later-(1, 0, 2)",
    "both-later-(1, 2, 0)",
    "both-later-(2, 0, 1)",
    "venue-at once-(2, 1, 0)",
    "reference-later-(0, 1, 2)",
    "reference-later-(0, 2, 1)",
)
@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
@pytest.mark.parametrize("settle_day", [TODAY, TODAY + 2], ids=["at once", "later"])
@pytest.mark.parametrize(
    ("venue", "reference"), [(SSE, "T"), (SSE, ""), (b"", "T")], ids=["both", "venue", "reference"]
)
def test_a_venues_trade_settles_once_with_its_charges(venue, reference, settle_day, order):
    world, terms = with_venue(), {"reference": reference, "settle_day": settle_day}
    sides = [replace(made(**terms), venue=venue) for made in (sale, purchase)]
    messages = [*sides, venue_trade(*FEES, settle_day=settle_day)]
    send(world, *(messages[at] for at in order))
    assert outcome(world) == (7, 12, 5)
    assert all(state(world, each.id).final.height for each in messages)
    assert tasks(world, ALICE) + tasks(world, BOB) == []


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
@pytest.mark.parametrize("venue", [SSE, b""], ids=["venue", "reference"])
def test_each_charge_is_paid_once_whoever_states_it(venue, order):
    world, commission = with_venue(), leg("bob", "carol", CASH, 9)
    sold = with_legs(replace(sale(reference="T"), venue=venue), FEES[0])
    paid = with_legs(replace(purchase(reference="T"), venue=venue), commission)
    messages = [sold, paid, venue_trade(*FEES)]
    send(world, *(messages[at] for at in order))
    assert outcome(world) == (7, 12, 5)
    assert world.free("carol", CASH) == 50_009


@pytest.mark.parametrize(
    ("terms", "expected"),
    [({"price": 705}, "linked"), ({"price": 706}, "conflicting"), ({"quantity": 8}, "conflicting")],
)
def test_a_tolerance_covers_the_cash_of_a_venues_trade_but_never_its_quantity(terms, expected):
    world, sold = with_venue(), at_venue(sale(reference="T", tolerance=5, **terms))
    send(world, venue_trade(), sold)
    assert (state_of(world, sold), bought(world)) == (expected, 7)


def test_sides_that_name_a_venue_never_pair():
    world, sides = with_venue(), [at_venue(sale()), at_venue(purchase())]
    send(world, *sides)
    assert ([state_of(world, each) for each in sides], bought(world)) == (["waiting"] * 2, 0)
    assert tasks(world, ALICE) + tasks(world, BOB) == []
    world.refuse("ambiguous_affirmation", Affirm(sides[0].id, BOB, sides[0].digest, separate=True), "bob")


def test_a_side_with_a_mistyped_reference_is_told_of_its_venues_equal_trade():
    world, sold = with_venue(), at_venue(sale(reference="t"))
    send(world, trade := venue_trade(), sold)
    assert [f"equal trade {trade.id.hex()[:16]}" in each for each in sentences(world, ALICE)] == [True]
    send(world, correction(replace(sold, reference="T")))
    assert (state_of(world, sold), bought(world)) == ("linked", 7)


@pytest.mark.parametrize("order", [(0, 1, 2), (1, 0, 2)], ids=["report first", "between the sides"])
@pytest.mark.parametrize(("answer", "expected"), [({"venue": SSE}, 7), ({"otc": True}, 14)], ids=["venue", "otc"])
def test_a_side_without_a_place_waits_until_its_firm_says_which_trade_it_is(order, answer, expected):
    world, messages = with_venue(), [venue_trade(), sale(), purchase()]
    send(world, *(messages[at] for at in order))
    entered = [state(world, each.id).entry for each in messages[1:]]
    assert tasks(world, ALICE) == tasks(world, BOB) == ["correct_instruction"]
    send(world, *(replace(correction(each), **answer) for each in messages[1:]))
    assert [state(world, each.id).entry for each in messages[1:]] == entered
    assert outcome(world)[0] == expected


def test_a_side_in_doubt_can_be_withdrawn_but_not_held():
    world, sold = with_venue(), sale()
    send(world, venue_trade(), sold)
    world.refuse("not_matched", SetHold(sold.id, ALICE, True), "alice")
    send(world, Cancel(sold.id, ALICE))
    assert (state_of(world, sold), outcome(world)[0]) == ("cancelled", 7)


def test_one_firms_answer_does_not_match_the_other_firms_side():
    world, sold = with_venue(), sale()
    send(world, sold, venue_trade(), otc(purchase()))
    assert (state_of(world, sold), bought(world)) == ("conflicting", 7)


def test_a_side_that_may_be_a_venues_trade_cannot_be_affirmed():
    world, sold = with_venue(), sale()
    send(world, sold, venue_trade())
    world.refuse("ambiguous_affirmation", Affirm(sold.id, BOB, sold.digest, separate=True), "bob")


def test_a_program_that_cannot_state_a_place_declares_its_side_separate():
    world, sides = with_venue(), [sale(), purchase()]
    send(world, venue_trade(), *sides)
    send(world, *(Affirm(each.id, each.by, each.digest, separate=True) for each in sides))
    assert outcome(world)[0] == 14


def test_a_doubt_ends_when_another_side_books_the_venues_trade():
    world = with_venue()
    send(world, venue_trade(), sale(), purchase(), sale("S2", reference="T"), purchase("P2", reference="T"))
    assert outcome(world)[0] == 14


def test_a_side_is_in_doubt_about_a_venues_trade_that_has_retired():
    world = with_venue(retention_days=1)
    send(world, trade := venue_trade(settle_day=TODAY))
    world.pass_days(4)
    world.refuse("retired", Cancel(trade.id, SSE), "sse")
    send(world, sold := sale(settle_day=TODAY), purchase(settle_day=TODAY))
    assert (state_of(world, sold), bought(world)) == ("conflicting", 7)


def held_back():
    world, report = with_venue(), venue_trade(*FEES)
    send(world, sale(), purchase(), report)
    assert state_of(world, report) == "conflicting"
    assert tasks(world, ALICE) == tasks(world, BOB) == ["compare"]
    return world, report


def test_a_report_that_both_firms_take_for_their_trade_adds_its_charges():
    world, report = held_back()
    send(world, Cancel(report.id, ALICE))
    assert (state_of(world, report), tasks(world, ALICE), tasks(world, BOB)) == ("conflicting", [], ["compare"])
    send(world, Cancel(report.id, BOB))
    assert (state_of(world, report), outcome(world)) == ("linked", (7, 12, 5))


def test_one_firm_cannot_escape_a_report_in_doubt():
    world, report = held_back()
    send(world, Cancel(report.id, ALICE))
    world.refuse("ambiguous_affirmation", Affirm(report.id, BOB, report.digest), "bob")
    send(world, Affirm(report.id, BOB, report.digest, separate=True))
    assert outcome(world) == (14, 12, 5)


def test_a_report_in_doubt_settles_once_the_firms_cancel_their_own_trade():
    world, _ = held_back()
    send(world, Cancel(sale().id, ALICE), Cancel(purchase().id, BOB))
    assert outcome(world) == (7, 12, 5)


@pytest.mark.parametrize(("is_separate", "expected"), [(True, 3_042), (False, 3_021)])
def test_a_report_in_doubt_follows_a_split_that_it_has_waited_through(is_separate, expected):
    world, report = held_back()
    reorganise(world, terms_of(ReorganisationKind.SPLIT, outturn(BOND, 3), asset=BOND))
    if is_separate:
        send(world, Affirm(report.id, BOB, report.digest, separate=True))
    else:
        send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    assert outcome(world) == (expected - 1_000, 12, 5)


def test_a_side_that_may_be_a_venues_trade_is_in_no_break():
    world = with_venue()
    send(world, purchase(), sale(quantity=8, price=800), venue_trade())
    assert (sorted(tasks(world, BOB)), tasks(world, ALICE)) == (["compare", "correct_instruction"], [])


def test_early_sides_of_one_fill_do_not_keep_an_equal_fill_waiting():
    world = with_venue()
    send(world, sale(reference="T"), purchase(reference="T"), replace(venue_trade(), reference="U"), venue_trade())
    assert outcome(world)[0] == 14


def test_a_trade_that_both_firms_declare_otc_holds_back_no_report():
    world = with_venue()
    send(world, otc(sale()), otc(purchase()), venue_trade())
    assert outcome(world)[0] == 14


def test_an_equal_common_reference_outweighs_otc():
    world = with_venue()
    send(world, otc(sale(reference="T")), purchase(reference="T"), venue_trade())
    assert outcome(world)[0] == 7


def test_a_second_report_of_the_firms_trade_is_rejected():
    world, sides = with_venue(), [made(reference="T", settle_day=TODAY) for made in (sale, purchase)]
    world.do([*sides, Settle(sides[0].id, ALICE)], "alice", "bob")
    send(world, venue_trade(*FEES, settle_day=TODAY), again := venue_trade(*FEES, settle_day=TODAY))
    assert (state(world, again.id).rule, outcome(world)) == (REPEATS_TRADE, (7, 12, 5))


def test_a_report_takes_the_place_of_an_open_pair_with_its_own_amount():
    world, sides = with_venue(), [made(reference="T", price=701, tolerance=1) for made in (sale, purchase)]
    send(world, *sides, report := venue_trade(*FEES))
    assert [state_of(world, each) for each in (*sides, report)] == ["linked", "linked", "matched"]
    assert (outcome(world), world.free("alice", CASH)) == ((7, 12, 5), 50_000 + 700 - 12)


def test_a_report_that_would_not_bind_both_firms_leaves_their_pair_in_place():
    world, sides = with_venue("alice"), [sale(reference="T"), with_legs(purchase(reference="T"), FEES[1])]
    send(world, *sides, report := venue_trade(replace(FEES[1], amount=4)))
    assert [state_of(world, each) for each in (*sides, report)] == ["matched", "matched", "linked"]
    assert outcome(world) == (7, 0, 5)


def test_a_late_report_takes_no_charge_without_authority():
    world = with_venue("alice")
    send(world, sale(reference="T"), purchase(reference="T"), report := venue_trade(*FEES))
    assert ("not authorised" in state(world, report.id).rule, outcome(world)) == (True, (7, 0, 0))


def test_a_split_price_neither_pairs_nor_links_with_a_side_that_omits_it():
    world, to_lender = with_venue(), leg("bob", "carol", CASH, 300)
    send(world, sold := otc(with_legs(sale(), to_lender)), otc(purchase()))
    send(world, venue_trade(), linking := with_legs(sale("S2", reference="T"), to_lender))
    assert (state_of(world, sold), state_of(world, linking)) == ("waiting", "conflicting")


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"venue": SSE, "otc": True}, "bad_legs"),
        ({"venue": account("carol")}, "not_permitted"),
        ({"venue": SSE, "own_reference": ""}, "bad_legs"),
        ({"otc": True, "legs": (leg("alice", "bob", CASH, 1),), "leg_count": 1}, "bad_legs"),
    ],
)
def test_a_place_that_cannot_apply_is_refused(changes, reason):
    with_venue().refuse(reason, replace(sale(), **changes), "alice")


@pytest.mark.parametrize("holds_the_trade", [False, True])
def test_a_corrected_side_takes_back_only_the_hold_that_it_passed(holds_the_trade):
    world, trade, paid = with_venue(), venue_trade(), purchase(reference="Y", quantity=9)
    send(world, trade, paid)
    world.do([SetHold(paid.id, BOB, True), correction(replace(paid, reference="T"))], "bob")
    assert state(world, trade.id).holds == 1
    if holds_the_trade:
        world.do(SetHold(trade.id, BOB, True), "bob")
    send(world, correction(paid))
    assert (state(world, trade.id).holds, state(world, paid.id).holds) == (holds_the_trade, 1)


def with_block():
    world = with_customer(with_venue("alice", "broker"))
    shares = Allocation(open_sub(world, CAROL), 2), Allocation(open_sub(world, DAVE), 6)
    world.do([Issue(CASH, each.account, 1_000) for each in shares], "icbc")
    legs = Leg(ALICE, BROKER, BOND, 8), Leg(BROKER, ALICE, CASH, 800)
    send(world, block := instruct("sse", legs, origin=Origin.VENUE, reference="BLOCK", settle_day=TODAY + 2))
    return world, shares, AllocateBlock(block.id, BROKER, BOND, shares, (ALICE,))


def bookings(share, reference, venue, price=100):
    legs = Leg(ALICE, share.account, BOND, share.quantity), Leg(share.account, ALICE, CASH, price * share.quantity)
    made = (
        side(by, other, f"own-{share.quantity}", reference=reference) for by, other in permutations((ALICE, BROKER))
    )
    return [replace(each, legs=legs, venue=venue) for each in made]


@pytest.mark.parametrize("is_booked_first", [False, True])
@pytest.mark.parametrize(("venue", "name"), [(SSE, "BLOCK/{}"), (SSE, ""), (b"", "BLOCK/{}")])
def test_booked_allocations_settle_once(venue, name, is_booked_first):
    world, shares, allocation = with_block()
    sides = [each for at, share in enumerate(shares, 1) for each in bookings(share, name.format(at), venue)]
    send(world, *sides * is_booked_first)
    world.do(allocation, "broker", "alice")
    send(world, *sides * (not is_booked_first))
    world.pass_days(4)
    assert world.free("alice", BOND) == 992
    assert all(state(world, each.id).final.height for each in sides)
    audit(world)


def test_an_allocation_is_refused_if_its_reference_names_a_trade_with_other_terms():
    world, shares, allocation = with_block()
    send(world, *bookings(shares[0], "BLOCK/1", b"", price=101))
    world.refuse("bad_part", allocation, "broker", "alice")


def test_sides_that_wait_at_the_upgrade_match_new_ones_and_know_earlier_reports():
    world = with_venue(rules_version=8)
    sold = with_legs(sale(quantity=3, price=300), FEES[0])
    send(world, sold, venue_trade())
    world.rules_version = 9
    world.pass_days(0.01)
    send(world, purchase(quantity=3, price=300), doubtful := sale("S2"), purchase("P2"))
    assert (state_of(world, sold), state_of(world, doubtful)) == ("matched", "conflicting")
    assert outcome(world) == (10, 12, 0)


@pytest.mark.parametrize(("rules_version", "verdict"), [(8, "ok"), (9, "retired")])
def test_a_bare_affirmation_does_not_repeat_a_trade_that_has_retired(rules_version, verdict):
    world = founded(rules_version=rules_version, retention_days=1)
    sold, purchased = instruct("alice", dvp("alice", "bob"), "bob"), instruct("bob", dvp("alice", "bob"), "alice")
    world.do([sold, affirm(sold, "bob")], "alice", "bob")
    world.do(purchased, "bob")
    world.pass_days(4)
    assert world.judged(affirm(purchased, "alice"), "alice")[0] == verdict
