"""Repeats, corrections, holds and near matches on either side of each condition (docs/reference/protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.matching.near_matches import AffirmedSides
from p2pledger.market.features.settlement.rows import Matched, Processing, legs_of, participants_of
from p2pledger.market.features.settlement.search import repeats
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SetPriority, SettlePart
from p2pledger.primitives.market.instructions import (
    AddLegs,
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    KeepInstruction,
    Leg,
    Origin,
    SetHold,
)
from tests.market.features.parties.customers import BROKER, CAROL, DAVE, open_sub, with_customer
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    bought,
    correction,
    purchase,
    sale,
    side,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, DAY_MS, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, salt, state

NAMES = "alice", "bob", "carol", "sse"


def with_legs(made, legs):
    return replace(made, legs=tuple(legs), leg_count=len(legs))


def deliveries(count):
    return [leg("alice", "bob", BOND, number + 1) for number in range(count)]


def resalted(made):
    """Return a side as it comes through an interface that makes its own salts."""
    return replace(made, salt=salt())


def holders(world, identifier):
    found = {each for each, affirmation in participants_of(world.books, identifier) if affirmation.held}
    assert state(world, identifier).holds == len(found)
    return found


def verdict(world, operations, *signers):
    return world.judged(operations, *signers or NAMES)[0]


# Repeats


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(sale(), resalted(sale()), "identifier_used", id="equal"),
        pytest.param(resalted(sale()), sale(), "identifier_used", id="the second salt is derived"),
        pytest.param(resalted(sale()), resalted(sale()), "ok", id="neither salt is derived"),
        pytest.param(sale(reference="T"), resalted(sale()), "identifier_used", id="one common reference"),
        pytest.param(sale(reference="T"), resalted(sale(reference="T")), "identifier_used", id="equal references"),
        pytest.param(sale(reference="T"), resalted(sale(reference="U")), "ok", id="two common references"),
        pytest.param(sale(), replace(resalted(sale()), counterparty=CAROL), "ok", id="another counterparty"),
        pytest.param(sale(), resalted(sale(price=701)), "ok", id="another price"),
        pytest.param(sale(), resalted(sale(settle_day=TODAY + 3)), "ok", id="another settlement date"),
        pytest.param(sale(), resalted(sale(trade_day=TODAY + 1)), "ok", id="another trade date"),
        pytest.param(sale(), resalted(sale("S2")), "ok", id="another own reference"),
    ],
)
def test_a_side_under_another_salt_is_a_repeat_only_with_equal_terms(first, second, expected):
    world = founded()
    world.do(first, "alice")
    title, _, rule = world.judged(second, "alice")
    assert (title, rule) == (expected, "" if expected == "ok" else f"it repeats instruction {first.id.hex()[:16]}")


@pytest.mark.parametrize(
    ("rules_version", "count", "price", "expected"),
    [
        (9, 8, 700, "identifier_used"),
        (9, 9, 700, "ok"),
        (10, 9, 700, "identifier_used"),
        (10, 12, 700, "identifier_used"),
        (10, 12, 699, "ok"),
        (10, 13, 700, "not_permitted"),
    ],
)
def test_a_repeat_is_never_missed_among_sides_with_its_own_reference(
    rules_version, count, price, expected, monkeypatch
):
    """The side that costs 700 is read last."""
    monkeypatch.setattr(repeats, "MAX_SAME_REFERENCE", 12)
    world = founded(rules_version=rules_version)
    *others, last = sorted((resalted(sale()) for _ in range(count)), key=lambda each: each.id)
    world.do([last, *(replace(sale(price=701), salt=each.salt) for each in others)], "alice")
    assert verdict(world, sale(price=price), "alice") == expected


@pytest.mark.parametrize(
    ("count", "order", "expected"), [(16, -1, "identifier_used"), (17, -1, "ok"), (17, 1, "identifier_used")]
)
def test_legs_in_another_order_are_compared_up_to_16(count, order, expected):
    world = founded()
    world.do(with_legs(sale(), deliveries(count)), "alice")
    assert verdict(world, with_legs(resalted(sale()), deliveries(count)[::order])) == expected


@pytest.mark.parametrize(("price", "expected"), [(700, "identifier_used"), (701, "identifier_used"), (702, "ok")])
def test_a_matched_side_is_repeated_by_its_stated_and_by_its_agreed_price(price, expected):
    world = with_venue()
    world.do([venue_trade(), purchase(price=701, tolerance=5, reference="T")], *NAMES)
    assert verdict(world, resalted(purchase(price=price, reference="T"))) == expected


@pytest.mark.parametrize(
    ("legs", "expected"),
    [
        pytest.param(dvp(quantity=7, price=700)[::-1], "identifier_used", id="the whole"),
        pytest.param(dvp(quantity=5, price=500)[::-1], "ok", id="the rest"),
        pytest.param([leg("bob", "alice", CASH, 700), leg("alice", "bob", SHARE, 7)], "ok", id="another security"),
    ],
)
def test_after_a_part_a_repeat_has_the_whole_quantity(legs, expected):
    world, made = founded(), sale(settle_day=TODAY)
    parts = AllowPartial(ALICE, True), AllowPartial(BOB, True), SettlePart(made.id, ALICE, BOND, 2)
    world.do([made, purchase(settle_day=TODAY), *parts], *NAMES)
    assert verdict(world, with_legs(resalted(made), legs)) == expected


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(("main", "sub"), ("sub", "sub"), "identifier_used", id="an import, then a message"),
        pytest.param(("sub", "sub"), ("main", "sub"), "identifier_used", id="a message, then an import"),
        pytest.param(("main", "sub"), ("other", "other"), "ok", id="another customer"),
        pytest.param(("main", "main"), ("sub", "sub"), "ok", id="the house, then a customer"),
    ],
)
@pytest.mark.parametrize("order", [1, -1], ids=["equal digests", "legs reversed"])
def test_a_firms_accounts_repeat_each_other_only_for_the_same_seller(first, second, expected, order):
    """Each side is given as its sender and its selling account."""
    world = with_customer()
    accounts = {"main": BROKER, "sub": open_sub(world), "other": open_sub(world, DAVE)}
    one, other = (side(accounts[by], BOB, "S", accounts[seller]) for by, seller in (first, second))
    world.do(one, "broker")
    assert verdict(world, with_legs(other, other.legs[::order]), "broker") == expected


@pytest.mark.parametrize(("count", "expected"), [(16, "identifier_used"), (17, "ok")])
def test_only_a_side_of_at_most_16_legs_is_sought_under_the_firms_other_accounts(count, expected):
    world = with_customer()
    sub = open_sub(world)
    legs = [replace(each, giver=sub) for each in deliveries(count)]
    world.do(with_legs(side(BROKER, BOB, "S"), legs), "broker")
    assert verdict(world, with_legs(side(sub, BOB, "S"), legs[::-1]), "broker") == expected


# Entry


@pytest.mark.parametrize(
    ("changes", "expected", "rule"),
    [
        ({"origin": Origin.VENUE}, "not_permitted", "venues alone instruct as venues"),
        ({"counterparty": bytes(32)}, "unknown_account", None),
        ({"counterparty": ALICE}, "self_trade", None),
        ({"calendar": "NONE"}, "unknown_calendar", None),
        ({"trade_day": TODAY + 3}, "bad_value_date", None),
        ({"venue": SSE, "otc": True}, "bad_legs", "a trade is made at a venue or over the counter, not both"),
        ({"venue": CAROL}, "not_permitted", "the place of trade is no venue"),
        ({"otc": True, "own_reference": ""}, "bad_legs", "only a firm's side in one security names a place of trade"),
        ({"otc": True, "legs": (leg("alice", "bob", BOND, 1), leg("bob", "alice", SHARE, 1))}, "bad_legs", None),
        ({"legs": (leg("alice", "bob", BOND, 1), leg("bob", "alice", CASH, 0))}, "zero_amount", None),
        ({"legs": (leg("alice", "bob", BOND, 1), leg("bob", "bob", CASH, 1))}, "self_trade", None),
        ({"legs": (leg("alice", "bob", BOND, 1), Leg(BOB, bytes(32), CASH, 1))}, "unknown_account", None),
        ({"leg_count": 1}, "bad_legs", "1 legs were announced"),
    ],
)
def test_the_terms_of_a_side(changes, expected, rule):
    with_venue().refuse(expected, replace(sale(), **changes), "alice", rule=rule)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "ok"),
        ({"by": BOB}, "not_a_participant"),
        ({"first": 1}, "bad_legs"),
        ({"first": 3}, "bad_legs"),
        ({"legs": tuple(deliveries(2))}, "bad_legs"),
    ],
)
def test_only_its_sender_adds_exactly_the_next_legs(changes, expected):
    world, made = founded(), replace(sale(), leg_count=3)
    world.do(made, "alice")
    assert verdict(world, replace(AddLegs(made.id, ALICE, 2, tuple(deliveries(1))), **changes)) == expected
    assert state(world, made.id).processing is (Processing.ACCEPTED if expected == "ok" else Processing.PENDING)


@pytest.mark.parametrize(
    "name",
    ["add legs", "correct", "correct as instruct", "cancel", "keep", "keep as cancel", "hold", "affirm", "authorise"],
)
def test_each_operation_on_an_instruction_needs_its_permission(name):
    world, made = with_venue(), replace(sale(), leg_count=3 if name == "add legs" else 2)
    world.do(made, "alice")
    operation = {
        "add legs": AddLegs(made.id, ALICE, 2, tuple(deliveries(1))),
        "cancel": Cancel(made.id, ALICE),
        **dict.fromkeys(("keep", "keep as cancel"), KeepInstruction(made.id, ALICE)),
        "hold": SetHold(made.id, ALICE, True),
        "affirm": affirm(made, "alice"),
        "authorise": AuthoriseVenue(ALICE, SSE, False),
    }.get(name, correction(made))
    deny(world, "alice", {"correct as instruct": type(made), "keep as cancel": Cancel}.get(name, type(operation)))
    world.refuse("not_permitted", operation, "alice", rule="denied")


@pytest.mark.parametrize(("is_revoked", "affirmed"), [(False, {SSE, ALICE, BOB}), (True, {SSE, BOB})])
def test_a_revocation_reaches_a_report_whose_legs_are_still_coming(is_revoked, affirmed):
    world, report = with_venue(), replace(venue_trade(), leg_count=3)
    last = AddLegs(report.id, SSE, 2, tuple(deliveries(1)))
    world.do([report, AuthoriseVenue(ALICE, SSE, not is_revoked), last], *NAMES)
    assert {each for each, said in participants_of(world.books, report.id) if said.affirmed} == affirmed
    assert state(world, report.id).affirmed == len(affirmed)


# Corrections


@pytest.mark.parametrize(
    ("changed", "keeps_entry"),
    [
        pytest.param(sale(), True, id="nothing"),
        pytest.param(sale(reference="T"), True, id="the common reference"),
        pytest.param(sale(price=701), False, id="the price"),
        pytest.param(sale(settle_day=TODAY + 3), False, id="the settlement date"),
        pytest.param(replace(sale(), counterparty=CAROL), False, id="the other firm"),
        pytest.param(with_legs(sale(), deliveries(1)), False, id="the number of legs"),
    ],
)
def test_a_correction_replaces_all_terms_and_keeps_the_entry_with_the_firm_dates_and_legs(changed, keeps_entry):
    world = founded()
    world.do(sale(), "alice")
    world.do(correction(changed), "alice")
    row = state(world, changed.id)
    assert (row.entry.height, row.reference) == (world.height - keeps_entry, changed.reference)
    assert [(x.giver, x.taker, x.asset, x.amount) for x in legs_of(world.books, changed.id)] == [
        (x.giver, x.taker, x.asset, x.amount) for x in changed.legs
    ]
    participants = {ALICE, changed.counterparty, *(each.giver for each in changed.legs)}
    assert {each for each, _ in participants_of(world.books, changed.id)} == participants
    assert scheduled(world, DueKind.INSTRUCTION_EXPIRY) == [row.expires_ms + 1]


@pytest.mark.parametrize(
    ("before", "named", "after"),
    [
        ({"venue": SSE}, {}, (SSE, False)),
        ({"otc": True}, {}, (b"", True)),
        ({"venue": SSE}, {"otc": True}, (b"", True)),
        ({"otc": True}, {"venue": SSE}, (SSE, False)),
    ],
)
def test_a_correction_keeps_the_place_of_trade_unless_it_names_one(before, named, after):
    world, made = with_venue(), replace(sale(), **before)
    world.do([made, replace(correction(made), **named)], "alice")
    assert (state(world, made.id).venue, state(world, made.id).otc) == after


def test_an_instruction_without_a_counterparty_is_corrected_too():
    world, made = founded(), instruct("alice", dvp(), settle_day=TODAY + 2)
    world.do(made, "alice")
    world.do(CorrectInstruction(made.id, ALICE, "T", TODAY, TODAY + 2, "", made.legs), "alice")
    assert (state(world, made.id).reference, state(world, made.id).entry.height) == ("T", world.height - 1)


@pytest.mark.parametrize("stays", [True, False])
def test_the_sender_takes_over_the_hold_of_its_account_that_a_correction_drops(stays):
    world = with_customer()
    sub = open_sub(world)
    made = side(BROKER, BOB, "S", sub)
    world.do([made, SetHold(made.id, sub, True)], "broker")
    world.do(correction(side(BROKER, BOB, "S", sub if stays else BROKER, price=701)), "broker")
    assert holders(world, made.id) == {sub if stays else BROKER}


def test_the_buyers_price_does_not_revive_after_its_correction():
    world = founded()
    world.do([purchase(), correction(purchase(price=701)), sale()], *NAMES)
    assert state(world, sale().id).matched is Matched.UNMATCHED


# Holds


@pytest.mark.parametrize(
    ("holder", "expected"), [("alice", {ALICE}), ("bob", set())], ids=["its firm", "the counterparty"]
)
def test_a_linked_side_passes_on_only_its_own_firms_hold(holder, expected):
    world, made, report = with_venue(), replace(sale(reference="T"), venue=SSE), venue_trade()
    world.do([made, SetHold(made.id, account(holder), True), report], *NAMES)
    assert holders(world, report.id) == expected


@pytest.mark.parametrize(("holds_trade", "delivered"), [(False, 7), (True, 0)])
def test_a_corrected_side_takes_its_hold_back_unless_the_firm_holds_the_trade_itself(holds_trade, delivered):
    world, made, report = with_venue(), replace(sale(reference="T", quantity=8), venue=SSE), venue_trade()
    world.do([made, SetHold(made.id, ALICE, True), report], *NAMES)
    assert holders(world, report.id) == {ALICE}
    world.do([*[SetHold(report.id, ALICE, True)] * holds_trade, correction(replace(made, reference="U"))], "alice")
    assert (holders(world, made.id), bought(world)) == ({ALICE}, delivered)


def test_a_conflicting_side_does_not_take_back_an_earlier_hold_of_the_trade():
    world, made, report = with_venue(), replace(sale(reference="U", quantity=8), venue=SSE), venue_trade()
    world.do([report, SetHold(report.id, ALICE, True), made, SetHold(made.id, ALICE, True)], *NAMES)
    world.do([correction(replace(made, reference="T")), correction(made)], "alice")
    assert holders(world, report.id) == {ALICE}


def test_a_held_side_can_still_be_linked_to_a_trade_that_has_settled():
    world, made, report = with_venue(), replace(sale(reference="U"), venue=SSE), venue_trade()
    world.do([report, made, SetHold(made.id, ALICE, True)], *NAMES)
    assert bought(world) == 7
    world.do(correction(replace(made, reference="T")), "alice")
    assert (state(world, made.id).pair, holders(world, report.id)) == (report.id, set())


# Reports


@pytest.mark.parametrize("has_priority", [False, True])
def test_a_report_takes_the_place_of_no_pair_that_is_queued(has_priority):
    world, made, report = with_venue(), sale(reference="T"), venue_trade()
    world.do([made, purchase(reference="T"), *[SetPriority(made.id, ALICE, True)] * has_priority, report], *NAMES)
    assert (state(world, report.id).is_principal, state(world, made.id).is_principal) == (
        not has_priority,
        has_priority,
    )
    assert bought(world) == 7


def test_a_report_in_a_pairs_place_takes_over_its_credit():
    world, report = with_venue(), venue_trade()
    limit = SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 7)
    world.do([limit, sale(reference="T"), purchase(reference="T"), report], *NAMES)
    assert (state(world, report.id).is_principal, scheduled(world, DueKind.SETTLE)) == (True, [at(TODAY + 2)])
    assert bought(world) == 7


@pytest.mark.parametrize(("quantity", "expected"), [(4, "ok"), (5, "bad_part")])
def test_the_firms_own_trade_under_an_allocations_reference_must_have_its_terms(quantity, expected):
    world, block, terms = with_venue(), venue_trade(), {"reference": "T/1", "quantity": quantity, "price": 400}
    world.do([block, sale(**terms), purchase(**terms)], *NAMES)
    shares = Allocation(BOB, 4), Allocation(CAROL, 3)
    assert verdict(world, AllocateBlock(block.id, BOB, BOND, shares, (ALICE,))) == expected
    assert bought(world) == (4 if expected == "ok" else 7 + 5)


# Affirmations without an own reference


def bobs(legs, **terms):
    return instruct("bob", legs, "alice", **terms)


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        pytest.param(bobs(dvp(quantity=11)), "ambiguous_affirmation", id="the quantity"),
        pytest.param(bobs(dvp(price=1_001)), "ambiguous_affirmation", id="the cash"),
        pytest.param(bobs(dvp(), settle_day=TODAY + 1), "ambiguous_affirmation", id="the settlement date"),
        pytest.param(bobs(dvp(price=1_001), settle_day=TODAY + 1), "ok", id="two terms"),
        pytest.param(bobs(dvp(quantity=20, price=1_997)), "ok", id="a lower price"),
        pytest.param(bobs(dvp(quantity=20, price=1_998)), "ambiguous_affirmation", id="a price rounded down"),
        pytest.param(bobs(dvp(quantity=20, price=2_002)), "ambiguous_affirmation", id="a price rounded up"),
        pytest.param(bobs(dvp(quantity=20, price=2_003)), "ok", id="a higher price"),
        pytest.param(bobs([dvp()[0], leg("bob", "alice", OTHER_CASH, 1_000)]), "ambiguous_affirmation", id="the money"),
    ],
)
def test_an_own_instruction_is_near_if_one_term_differs(own, expected):
    """Alice's instruction has 10 bonds for 10.00."""
    world, theirs = founded(), instruct("alice", dvp(), "bob")
    world.do([theirs, own], *NAMES)
    assert verdict(world, affirm(theirs, "bob")) == expected
    assert state(world, own.id).is_unmatched


@pytest.mark.parametrize(
    ("theirs", "own", "expected"),
    [
        pytest.param([(CASH, 5)], [(CASH, 6)], "ambiguous_affirmation", id="payments of two amounts"),
        pytest.param([(CASH, 5)], [(OTHER_CASH, 5)], "ok", id="payments in two moneys"),
        pytest.param([(BOND, 5)], [(BOND, 5), (CASH, 5)], "ok", id="a free delivery and a paid one"),
    ],
)
def test_a_payment_or_a_free_delivery_is_not_recognised_in_other_assets(theirs, own, expected):
    world = founded()
    alices = instruct("alice", [leg("alice", "bob", *each) for each in theirs], "bob", reference="T")
    world.do([alices, bobs([leg("alice", "bob", *each) for each in own], reference="U")], *NAMES)
    assert verdict(world, affirm(alices, "bob")) == expected


@pytest.mark.parametrize(("count", "expected"), [(16, "ok"), (17, "ambiguous_affirmation")])
def test_an_affirmation_replaces_an_own_instruction_of_at_most_16_legs(count, expected):
    world, theirs = founded(), instruct("alice", deliveries(count), "bob", reference="T")
    own = bobs(deliveries(count), reference="T", settle_day=TODAY + 1)
    world.do([theirs, own], *NAMES)
    assert verdict(world, affirm(theirs, "bob")) == expected
    assert state(world, own.id).is_open == (expected != "ok")


@pytest.mark.parametrize(
    ("their_reference", "own_reference", "expected"),
    [("", "", "ok"), ("S", "", "ambiguous_affirmation"), ("", "P", "ambiguous_affirmation")],
)
def test_an_affirmation_pairs_two_common_references_only_if_neither_is_a_sides(
    their_reference, own_reference, expected
):
    world, theirs = founded(), resalted(sale(their_reference, reference="T"))
    world.do([theirs, own := resalted(purchase(own_reference, reference="U"))], *NAMES)
    assert verdict(world, affirm(theirs, "bob")) == expected
    assert state(world, theirs.id).pair == (own.id if expected == "ok" else b"")


@pytest.mark.parametrize(
    ("sender", "buyer", "expected"),
    [("bob", "bob", "ok"), ("desk", "bob", "ambiguous_affirmation"), ("bob", "desk", "ambiguous_affirmation")],
)
def test_an_affirmation_replaces_no_side_of_the_firms_other_accounts(sender, buyer, expected):
    world, theirs = founded(), sale(reference="T")
    accounts = {"bob": BOB, "desk": further_account(world, owner="bob")}
    legs = Leg(ALICE, accounts[buyer], BOND, 8), Leg(accounts[buyer], ALICE, CASH, 700)
    world.do([theirs, with_legs(side(accounts[sender], ALICE, "P", reference="T"), legs)], "alice", "bob", "desk")
    assert verdict(world, affirm(theirs, "bob")) == expected


@pytest.mark.parametrize(("ending", "expected"), [("cancelled", "ok"), ("allocated", "ambiguous_affirmation")])
def test_an_affirmed_side_stays_a_rival_if_allocations_replace_it(ending, expected):
    world, first, second = founded(), purchase(), sale(quantity=8)
    cancellation = [Cancel(first.id, ALICE), Cancel(first.id, BOB)]
    allocation = [AllocateBlock(first.id, BOB, BOND, (Allocation(CAROL, 7),), (ALICE,))]
    world.do([first, affirm(first, "alice"), *(cancellation if ending == "cancelled" else allocation), second], *NAMES)
    assert verdict(world, affirm(second, "bob")) == expected


@pytest.mark.parametrize(
    ("waiting", "kept_ms"),
    [
        pytest.param([], [], id="nothing waits"),
        pytest.param([purchase(asset=SHARE, settle_day=TODAY + 9)], [], id="another security waits"),
        pytest.param([purchase(quantity=8, settle_day=TODAY + 9)], [DAY_MS], id="a rival waits"),
    ],
)
def test_an_affirmed_side_is_forgotten_at_its_expiry_unless_a_rival_waits(waiting, kept_ms):
    world, made = founded(), sale()
    world.do([made, affirm(made, "bob"), *waiting], *NAMES)
    bought(world)
    end_ms = state(world, made.id).expires_ms + 1
    assert scheduled(world, DueKind.FORGET_AFFIRMED) == [end_ms]
    world.wait_until(end_ms)
    assert scheduled(world, DueKind.FORGET_AFFIRMED) == [end_ms + each for each in kept_ms]
    assert len([*world.books.rows(AffirmedSides)]) == len(kept_ms)


@pytest.mark.parametrize("days", [(2, 9), (9, 2)])
def test_affirmed_sides_are_remembered_until_the_latest_expiry(days):
    world, sales = founded(), [sale(f"S{day}", settle_day=TODAY + day) for day in days]
    world.do([*sales, *(affirm(each, "bob") for each in sales)], *NAMES)
    first_ms, last_ms = sorted(state(world, each.id).expires_ms for each in sales)
    world.pass_days((first_ms + 1_000 - world.now_ms) / DAY_MS)
    assert scheduled(world, DueKind.FORGET_AFFIRMED) == [last_ms + 1]


@pytest.mark.parametrize(("name", "expected"), [("bob", "ok"), ("alice", "bad_legs")])
def test_only_its_own_firm_affirms_the_digest_of_a_linked_side(name, expected):
    world, own = with_venue(), purchase(reference="T", price=701, tolerance=5)
    world.do([venue_trade(), own], *NAMES)
    assert verdict(world, Affirm(own.id, account(name), own.digest)) == expected
