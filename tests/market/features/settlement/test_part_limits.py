"""The limits of parts and allocations: cases at, just before and just after each (docs/market/settlement-fails.md).

Unless a case says otherwise, Alice sells Bob 100 shares for 10.00 today. It is 9:00, and the market settles at 14:00.
"""

from copy import copy
from dataclasses import replace
from functools import cache

import pytest

from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SetPriority, SettlePart, part_id
from p2pledger.primitives.market.instructions import Cancel, SetHold
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, DAVE, run
from tests.market.features.settlement.further_accounts import further_account
from tests.market.market_world import BOND, CASH, SHARE, founded, opened
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, marked, matched, state

DESK = opened("bob", "desk")
"""Another account of Bob's party."""
SIGNERS = "alice", "bob", "carol", "dave", "desk"
CONSENTS = [AllowPartial(ALICE, True), AllowPartial(BOB, True)]


@cache
def _market():
    world = founded()
    world.do(calendar(), "operator", at_ms=at(TODAY, 9))
    further_account(world, "desk", "bob")
    return world


def market():
    return copy(_market())


def sale(quantity=100, cash=1_000):
    return [leg("alice", "bob", SHARE, quantity), leg("bob", "alice", CASH, cash)]


def sold(world, legs=None):
    return matched(world, legs or sale(), calendar="TARGET")


def verdict(world, *operations):
    return world.judged(operations, *SIGNERS)[0]


def amounts(world, identifier):
    return [each.amount for each in legs_of(world.books, identifier)]


@pytest.mark.parametrize(
    ("cash", "quantity", "expected"),
    [
        (1_000, 0, "bad_part"),
        (1_000, 1, "ok"),
        (1_000, 99, "ok"),
        (1_000, 100, "bad_part"),
        (10, 9, "bad_part"),
        (10, 10, "ok"),
    ],
)
def test_a_part_is_less_than_all_and_has_a_share_of_the_price(cash, quantity, expected):
    world = market()
    assert verdict(world, *CONSENTS, SettlePart(sold(world, sale(cash=cash)), ALICE, SHARE, quantity)) == expected


@pytest.mark.parametrize(
    ("legs", "expected"),
    [
        (sale()[:1], "ok"),
        (sale()[::-1], "ok"),
        (sale()[1:], "bad_part"),
        ([*sale(), leg("alice", "bob", SHARE, 1)], "bad_part"),
        ([leg("alice", "bob", BOND, 100)], "bad_part"),
        ([*sale(), *sale()[1:] * 14], "ok"),
        ([*sale(), *sale()[1:] * 15], "bad_part"),
    ],
    ids=["free", "cash first", "payment", "two deliveries", "another security", "16 legs", "17 legs"],
)
def test_a_trade_with_parts_has_one_delivery_and_at_most_16_legs(legs, expected):
    world = market()
    assert verdict(world, *CONSENTS, SettlePart(sold(world, legs), ALICE, SHARE, 50)) == expected


@pytest.mark.parametrize(
    ("general", "for_security", "for_trade", "expected"),
    [
        (None, None, None, "bad_part"),
        (False, None, None, "bad_part"),
        (True, False, None, "bad_part"),
        (False, True, None, "ok"),
        (True, True, False, "bad_part"),
        (False, False, True, "ok"),
    ],
)
def test_the_narrowest_answer_counts(general, for_security, for_trade, expected):
    world = market()
    trade = sold(world)
    scopes = (general, {}), (for_security, {"asset": SHARE}), (for_trade, {"instruction": trade})
    answers = [AllowPartial(BOB, on, **scope) for on, scope in scopes if on is not None]
    assert verdict(world, CONSENTS[0], *answers, SettlePart(trade, ALICE, SHARE, 50)) == expected


@pytest.mark.parametrize("minimums", [(30, 20), (20, 30)], ids=str)
@pytest.mark.parametrize(("quantity", "expected"), [(29, "bad_part"), (30, "ok")])
def test_a_part_reaches_the_greatest_minimum(quantity, expected, minimums):
    world = market()
    consents = [AllowPartial(who, True, b"", SHARE, least) for who, least in zip((ALICE, BOB), minimums, strict=True)]
    assert verdict(world, *consents, SettlePart(sold(world), ALICE, SHARE, quantity)) == expected


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"asset": SHARE, "least": 1}, "ok"),
        ({"asset": CASH}, "bad_part"),
        ({"asset": BOND}, "bad_part"),
        ({"least": 1}, "bad_part"),
        ({"account": CAROL}, "not_a_participant"),
    ],
    ids=["sound", "money", "another security", "minimum without a security", "stranger"],
)
def test_the_terms_of_a_consent_for_one_trade(terms, expected):
    world = market()
    assert verdict(world, replace(AllowPartial(BOB, True, sold(world)), **terms)) == expected


def test_a_general_consent_names_no_money():
    assert verdict(market(), AllowPartial(BOB, True, asset=CASH)) == "bad_part"


def test_only_a_participant_settles_a_part():
    world = market()
    assert verdict(world, *CONSENTS, SettlePart(sold(world), CAROL, SHARE, 50)) == "not_a_participant"


OPERATIONS = {
    "allow": lambda trade: AllowPartial(BOB, True, trade),
    "settle": lambda trade: SettlePart(trade, BOB, SHARE, 50),
    "allocate": lambda trade: AllocateBlock(trade, BOB, SHARE, (Allocation(DESK, 100),), (ALICE,)),
    "prioritise": lambda trade: SetPriority(trade, BOB, True),
}


@pytest.mark.parametrize("name", OPERATIONS)
@pytest.mark.parametrize(
    ("obstacle", "expected"),
    [("none", "ok"), ("permission", "not_permitted"), ("lock", "irrevocable"), ("end", "instruction_closed")],
)
def test_each_operation_needs_its_permission_and_an_open_unlocked_trade(obstacle, expected, name):
    world = market()
    operation, before = OPERATIONS[name](trade := sold(world)), []
    if obstacle == "permission":
        deny(world, "bob", type(operation))
    elif obstacle == "lock":
        before = [lock(trade, "alice")]
    elif obstacle == "end":
        before = [Cancel(trade, ALICE), Cancel(trade, BOB)]
    assert verdict(world, *CONSENTS, *before, operation) == expected


@pytest.mark.parametrize(
    ("shares", "cash", "least", "delivered"),
    [
        (0, 1_000, 0, 0),
        (1, 1_000, 0, 1),
        (99, 1_000, 0, 99),
        (100, 9, 0, 0),
        (100, 10, 0, 1),
        (100, 999, 0, 99),
        (40, 309, 0, 30),
        (30, 409, 0, 30),
        (29, 1_000, 30, 0),
        (30, 1_000, 30, 30),
    ],
)
def test_the_ledger_settles_the_greatest_part_that_both_sides_cover(shares, cash, least, delivered):
    world = market()
    spending = Transfer(ALICE, DAVE, SHARE, 1_000 - shares), Transfer(BOB, DAVE, CASH, 50_000 - cash)
    world.do([*spending, CONSENTS[0], AllowPartial(BOB, True, b"", SHARE, least)], "alice", "bob")
    trade = sold(world)
    run(world, at(TODAY, 14, 1))
    assert (world.free("bob", SHARE), amounts(world, trade)) == (delivered, [100 - delivered, 1_000 - 10 * delivered])


@pytest.mark.parametrize(
    ("quantity", "part", "rest"), [(24, [24, 239], [76, 760, 4]), (25, [25, 249, 1], [75, 750, 3])]
)
def test_payments_are_split_pro_rata_and_rounded_down(quantity, part, rest):
    world = market()
    trade = sold(world, [*sale(cash=999), leg("bob", "court", CASH, 4)])
    world.do([*CONSENTS, SettlePart(trade, ALICE, SHARE, quantity)], "alice", "bob")
    assert (amounts(world, part_id(trade, 1)), amounts(world, trade)) == (part, rest)


@pytest.mark.parametrize(
    ("reference", "expected"),
    [("R" * 33, "R" * 33 + "/1"), ("R" * 34, "R" * 33 + "/1"), ("R" * 32 + "é", "R" * 32 + "/1")],
    ids=["fits", "one byte more", "a character at the limit"],
)
def test_a_parts_reference_is_cut_to_35_bytes(reference, expected):
    world, made = market(), instruct("alice", sale(), "bob", reference=reference)
    world.do([made, affirm(made, "bob"), *CONSENTS, SettlePart(made.id, ALICE, SHARE, 1)], "alice", "bob")
    assert state(world, part_id(made.id, 1)).reference == expected


def test_parts_and_allocations_are_numbered_in_turn():
    world = market()
    trade = sold(world)
    parts = [SettlePart(trade, ALICE, SHARE, quantity) for quantity in (10, 20)]
    allocation = AllocateBlock(trade, BOB, SHARE, (Allocation(DESK, 30), Allocation(BOB, 40)))
    assert verdict(world, *CONSENTS, *parts, allocation) == "ok"
    assert [amounts(world, part_id(trade, number))[0] for number in (1, 2, 3, 4)] == [10, 20, 30, 40]


@pytest.mark.parametrize(
    ("account", "allocations", "expected"),
    [
        (BOB, [(CAROL, 40), (DAVE, 59)], "bad_part"),
        (BOB, [(CAROL, 40), (DAVE, 60)], "ok"),
        (BOB, [(CAROL, 40), (DAVE, 61)], "bad_part"),
        (BOB, [(CAROL, 0), (DAVE, 100)], "zero_amount"),
        (BOB, [(CAROL, 40), (ALICE, 60)], "self_trade"),
        (ALICE, [(CAROL, 100)], "ok"),
        (ALICE, [(DESK, 100)], "self_trade"),
        (CAROL, [(DAVE, 100)], "not_a_participant"),
    ],
)
def test_allocations_add_up_to_the_block_and_avoid_the_other_side(account, allocations, expected):
    world, shares = market(), tuple(Allocation(*each) for each in allocations)
    other = BOB if account == ALICE else ALICE
    assert verdict(world, AllocateBlock(sold(world), account, SHARE, shares, (other,))) == expected


@pytest.mark.parametrize(
    ("second", "least", "expected"),
    [(BOB, None, "bad_part"), (BOB, 40, "ok"), (BOB, 41, "bad_part"), (CAROL, 0, "bad_part")],
    ids=["no consent", "at the minimum", "below it", "another party"],
)
def test_a_consent_to_parts_replaces_the_other_sides_signature_within_one_party(second, least, expected):
    world, shares = market(), (Allocation(DESK, 40), Allocation(second, 60))
    consent = [] if least is None else [AllowPartial(ALICE, True, b"", SHARE, least)]
    assert verdict(world, *consent, AllocateBlock(sold(world), BOB, SHARE, shares)) == expected


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "bad_part")])
def test_a_block_is_allocated_until_its_first_attempt(ms, expected):
    world = market()
    allocation = AllocateBlock(sold(world, sale(2_000)), BOB, SHARE, (Allocation(DESK, 2_000),), (ALICE,))
    assert world.judged(allocation, *SIGNERS, at_ms=at(TODAY, 14, ms=ms))[0] == expected


@pytest.mark.parametrize("affirming", [(), ("bob",)], ids=["unmatched", "a deliverer has not affirmed"])
def test_a_block_is_allocated_once_all_have_affirmed(affirming):
    world, made = market(), marked(instruct("alice", [*sale(), leg("carol", "alice", CASH, 100)], "bob"))
    allocation = AllocateBlock(made.id, BOB, SHARE, (Allocation(DESK, 100),), (ALICE, CAROL))
    assert verdict(world, made, *(affirm(made, name) for name in affirming), allocation) == "not_matched"


def test_an_allocation_keeps_the_blocks_holds_and_consents_but_no_request_to_cancel():
    world = market()
    trade = sold(world)
    answers = [AllowPartial(each, True, trade) for each in (ALICE, BOB)]
    allocation = AllocateBlock(trade, BOB, SHARE, (Allocation(CAROL, 100),), (ALICE,))
    assert verdict(world, *answers, SetHold(trade, ALICE, True), Cancel(trade, ALICE), allocation) == "ok"
    piece = part_id(trade, 1)
    assert (state(world, piece).holds, state(world, piece).reason) == (1, "PREA")
    assert verdict(world, Cancel(piece, BOB), SetHold(piece, ALICE, False), SettlePart(piece, CAROL, SHARE, 10)) == "ok"
    assert (state(world, piece).cancels, world.free("carol", SHARE)) == (1, 1_010)
