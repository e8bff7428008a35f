"""Own references, affirmations of a trade that one has also instructed, and corrections."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.near_matches import AffirmedSide
from p2pledger.market.features.settlement.rows import Matched
from p2pledger.primitives.market.instructions import Cancel, CorrectInstruction, SetHold, own_reference_salt
from p2pledger.primitives.responses.matching import TradeBreaks
from tests.market.market_world import BOND, CASH, account, founded, in_bulk
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, affirm, dvp, instruct, leg, state


def side(by, own, quantity=7, price=700, **terms):
    made = instruct(by, dvp(quantity=quantity, price=price), "bob" if by == "alice" else "alice", **terms)
    return replace(made, own_reference=own, salt=own_reference_salt(own)) if own else made


def enter(world, by, *terms, **more):
    made = side(by, *terms, **more)
    assert in_bulk(world, made, by)
    return made


def correction(ours, theirs):
    terms = theirs.reference, theirs.trade_day, theirs.settle_day, theirs.calendar, theirs.legs
    return CorrectInstruction(ours.id, ours.by, *terms)


def delivered(world):
    world.pass_days(3)
    return world.free("bob", BOND) - founded().free("bob", BOND)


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
    assert (row.pair, row.own_reference, row.first_digest) == (sale.id, own, purchase.digest)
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
    assert not list(world.books.rows(AffirmedSide))
    assert delivered(world) == 7


def test_a_correction_keeps_holds_and_drops_other_deliverers():
    world = founded()
    sale, purchase = enter(world, "alice", "A"), side("bob", "B")
    purchase = replace(purchase, legs=(*purchase.legs, leg("carol", "alice", CASH, 1)), leg_count=3)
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
