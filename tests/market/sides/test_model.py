"""Checks the model alone, on all sequences of up to five steps over two bookings.

The guarantee has conditions: a firm uses one own reference for a booking, a venue gives it one reference, and
a side that omits its venue has the trade's key or terms, which no other side has. Separate tests show that each is
necessary.
"""

from collections import Counter
from contextlib import suppress
from typing import NamedTuple

import pytest

from tests.market.sides import model
from tests.market.sides.model import OTC, UNMATCHED, VENUE, RefusedError, SideId, State, Status, Terms

A1, A2, B1, B2 = (SideId(firm, reference) for firm in "ab" for reference in "12")
PLAIN = Terms("a", "b", 7, 700)
FIRST = PLAIN._replace(common_reference="T-1")
SECOND = PLAIN._replace(common_reference="T-2")
AT_VENUE = FIRST._replace(place=VENUE)


class Booking(NamedTuple):
    """A trade as it was made, and an error that either firm may make in its side."""

    own_reference: str
    terms: Terms
    error: dict
    is_on_venue: bool = False
    unauthorised: tuple[str, ...] = ()
    omitted: tuple[str, ...] = ()
    """The terms that the firms' systems leave empty."""

    @property
    def side_ids(self):
        return [SideId(firm, self.own_reference) for firm in self.terms.firms]

    def terms_of(self, firm):
        """Return the terms in a firm's books, which lack the other firm's account."""
        seller, buyer = self.terms.firms
        terms = self.terms._replace(place=VENUE if self.is_on_venue else OTC)
        return terms._replace(buyer=buyer) if firm == seller else terms._replace(seller=seller)

    def stated_by(self, firm):
        return self.terms_of(firm)._replace(**dict.fromkeys(self.omitted, ""))


SCENARIOS = {
    "equal trades": (Booking("1", PLAIN, {"cash": 707}), Booking("2", PLAIN, {"cash": 701})),
    "sub-accounts": (
        Booking("1", FIRST._replace(seller="a/1"), {"trade_date": 1}),
        Booking("2", SECOND._replace(buyer="b/1"), {"seller": "a/2"}),
    ),
    "venue": (
        Booking("1", FIRST._replace(seller="a/1"), {"security": "share"}, is_on_venue=True),
        Booking("2", PLAIN, {"cash": 707}, omitted=("place",)),
    ),
    "no venue": (Booking("1", FIRST._replace(seller="a/1"), {"quantity": 70}, is_on_venue=True, omitted=("place",)),),
    "no venue or reference": (
        Booking("1", FIRST, {"common_reference": "T-9"}, is_on_venue=True, omitted=("place", "common_reference")),
    ),
    "three firms": (
        Booking("1", FIRST, {"seller": "b", "buyer": "a"}, is_on_venue=True, unauthorised=("b",)),
        Booking("2", FIRST._replace(buyer="c:1"), {"common_reference": "T-9"}),
    ),
}


def is_venue_report(trade, booking):
    return booking.is_on_venue and trade.is_from_venue and trade.terms == booking.terms._replace(place=VENUE)


def possible_steps(state, bookings):
    yield (model.settle,)
    yield (model.retire,)
    for number, trade in enumerate(state.trades):
        yield from ((model.cancel_trade, number, by) for by in (*trade.terms.firms, VENUE))
        yield from ((model.keep_trade, number, by) for by in trade.cancellation_requests)
        yield from ((model.affirm_delivery, number, account) for account in trade.unaffirmed)
    for booking in bookings:
        if booking.is_on_venue and not any(is_venue_report(trade, booking) for trade in state.trades):
            yield model.enter_from_venue, booking.terms, booking.unauthorised
        for own, other in (booking.side_ids, booking.side_ids[::-1]):
            right = booking.stated_by(own.firm)
            for terms in (right, right._replace(**booking.error)):
                yield model.enter, own, terms, 1
                yield model.correct, own, terms
            yield model.affirm, own, other, right.account_of(own.firm), 1, right.place
            yield from ((step, own) for step in (model.hold, model.release, model.pass_deadline))
            yield from ((model.cancel, own, by) for by in right.firms)


def explore(bookings, depth):
    """Return each reachable state with a shortest sequence that leads to it."""
    paths = {State(): ()}
    for length in range(depth):
        for state in [state for state, path in paths.items() if len(path) == length]:
            for step, *arguments in possible_steps(state, bookings):
                with suppress(RefusedError):
                    for after in (each for reached in step(state, *arguments) for each in model.decide_doubts(reached)):
                        paths.setdefault(after, (*paths[state], (step.__name__, *arguments)))
    return paths


def attempt(states, step, *arguments):
    outcomes = set()
    for state in states:
        try:
            outcomes |= {after for each in step(state, *arguments) for after in model.decide_doubts(each)}
        except RefusedError:
            outcomes.add(state)
    return outcomes


def finish(state, bookings):
    """Return the outcomes after the venue reports, and all firms state the truth, release, affirm and settle."""
    states = {state}
    for booking in bookings:
        if booking.is_on_venue and not any(is_venue_report(trade, booking) for trade in state.trades):
            states = attempt(states, model.enter_from_venue, booking.terms, booking.unauthorised)
        states = {after for each in states for after in answer_doubt(each, booking)}
    for booking in bookings:
        for own in booking.side_ids:
            step = model.correct if state.side(own) else model.enter
            states = attempt(states, step, own, booking.terms_of(own.firm))
            states = attempt(states, model.release, own)
    outcomes = set()
    for each in states:
        for number, trade in enumerate(each.trades):
            for account in trade.unaffirmed:
                (each,) = attempt({each}, model.affirm_delivery, number, account)
        outcomes |= model.settle(each)
    return outcomes


def answer_doubt(state, booking):
    """A report in doubt repeats a pair if the sides of its booking are that pair."""
    states = {state}
    for number, trade in enumerate(state.trades):
        if trade.status is Status.IN_DOUBT and is_venue_report(trade, booking):
            for own in booking.side_ids:
                if state.side(own) in state.sides_of(trade.pair):
                    states = attempt(states, model.cancel_trade, number, own.firm)
                else:
                    states = attempt(states, model.declare_separate, number, trade.terms.account_of(own.firm))
    return states


def count_settlements(state, bookings):
    """Count the deliveries for each firm's booking. A venue's trade counts whether or not a side is linked to it."""
    counts = Counter()
    for number, trade in enumerate(state.trades):
        if trade.status is Status.SETTLED:
            owners = {side.id for side in state.sides_of(number) if side.status not in UNMATCHED}
            owners |= {own for booking in bookings if is_venue_report(trade, booking) for own in booking.side_ids}
            assert sorted(own.firm for own in owners) == sorted(trade.terms.firms)
            counts.update(owners)
    return counts


def agreed_bookings(state, bookings):
    """Return the bookings without a cancelled side. Sides with equal terms can take each other's counterparts."""
    cancelled = {side.id for side in state.sides if side.status is Status.CANCELLED}
    cancelled |= {side.id for side in state.sides if side.status is Status.REJECTED and side.was_paired}
    abandoned = {each.terms.mandatory_fields for each in bookings if cancelled.intersection(each.side_ids)}
    ended = [trade for trade in state.trades if trade.status in (Status.CANCELLED, Status.LINKED)]
    unreported = [each for each in bookings if any(is_venue_report(trade, each) for trade in ended)]
    return [each for each in bookings if each.terms.mandatory_fields not in abandoned and each not in unreported]


@pytest.mark.slow
@pytest.mark.parametrize("depth", [2, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_no_booking_settles_twice_and_agreed_bookings_settle(scenario, depth):
    bookings = SCENARIOS[scenario]
    for state, path in explore(bookings, depth).items():
        agreed = [own for booking in agreed_bookings(state, bookings) for own in booking.side_ids]
        for outcome in finish(state, bookings):
            counts = count_settlements(outcome, bookings)
            assert set(counts.values()) <= {1}, path
            assert all(counts[own] == 1 for own in agreed), path


def play(*steps):
    state = State()
    for step, *arguments in steps:
        (state,) = step(state, *arguments)
    return state


def delivered(state):
    (state,) = model.settle(state)
    return sum(trade.terms.quantity for trade in state.trades if trade.status is Status.SETTLED)


@pytest.mark.parametrize("terms", [PLAIN, SECOND, FIRST._replace(trade_date=1), FIRST._replace(security="share")])
def test_a_side_that_names_its_venue_never_settles_beside_the_report(terms):
    sides = [(model.enter, own, terms._replace(place=VENUE)) for own in (A1, B1)]
    assert delivered(play(*sides, (model.enter_from_venue, FIRST))) == 7
    assert delivered(play((model.enter_from_venue, FIRST), *sides)) == 7


@pytest.mark.parametrize("terms", [PLAIN, SECOND])
def test_equal_terms_without_a_place_wait_for_an_answer(terms):
    sides, report = [(model.enter, own, terms) for own in (A1, B1)], (model.enter_from_venue, FIRST)
    assert {kind for _, kind, _ in model.tasks(play(report, *sides))} == {"correct"}
    assert {kind for _, kind, _ in model.tasks(play(*sides, report))} == {"decide"}
    assert delivered(play(*sides, report, (model.cancel_trade, 1, "a"), (model.cancel_trade, 1, "b"))) == 7
    assert delivered(play(*sides, report, (model.cancel_trade, 1, "a"), (model.declare_separate, 1, "b"))) == 14
    assert delivered(play(report, *sides, *((model.correct, own, terms._replace(place=OTC)) for own in (A1, B1)))) == 14


@pytest.mark.parametrize("terms", [PLAIN._replace(quantity=9), FIRST._replace(trade_date=1)])
def test_the_guarantee_needs_the_venue_or_its_trade_key_or_its_terms(terms):
    state = play((model.enter_from_venue, FIRST), (model.enter, A1, terms), (model.affirm, B1, A1), (model.settle,))
    assert count_settlements(state, [Booking("1", FIRST, {}, is_on_venue=True)]) == {A1: 2, B1: 2}


def test_the_guarantee_needs_the_venue_if_another_side_has_the_same_terms():
    crossed = (model.enter, A1, PLAIN), (model.enter, B2, PLAIN._replace(place=OTC))
    state = play(*crossed, (model.enter_from_venue, FIRST), (model.declare_separate, 1, "b"), (model.settle,))
    assert count_settlements(state, [Booking("1", FIRST, {}, is_on_venue=True)]) == {A1: 2, B1: 1, B2: 1}


def statuses(state):
    return [side.status for side in state.sides], state.trades[-1].status


def test_a_late_report_gives_the_same_result_as_an_early_one():
    sides, report = (
        [(model.enter, own, FIRST, 2) for own in (A1, B1)],
        (model.enter_from_venue, FIRST._replace(cash=701)),
    )
    early, late = play(report, *sides), play(*sides, report)
    assert statuses(late) == statuses(early) == ([Status.LINKED] * 2, Status.MATCHED)
    assert [trade for trade in late.trades if trade.is_live] == list(early.trades)


@pytest.mark.parametrize("step", [(model.hold, A1), (model.cancel, A1, "a"), (model.settle,)])
def test_a_report_is_only_linked_to_a_pair_that_was_touched(step):
    state = play((model.enter, A1, FIRST), (model.enter, B1, FIRST), step, (model.enter_from_venue, FIRST))
    assert state.trades[1].status is Status.LINKED


def test_a_report_that_would_not_bind_both_firms_leaves_their_pair():
    terms = FIRST._replace(seller="a:1")
    state = play((model.enter, A1, terms), (model.enter, B1, FIRST), (model.enter_from_venue, terms, terms.accounts))
    assert statuses(state) == ([Status.MATCHED] * 2, Status.LINKED)


def test_no_firm_rejects_or_holds_a_report_in_doubt():
    steps = (model.enter, A1, PLAIN), (model.enter, B1, PLAIN), (model.enter_from_venue, FIRST, ("b",))
    state = play(*steps, (model.cancel_trade, 1, "b"))
    assert state.trades[1].status is Status.IN_DOUBT
    with pytest.raises(RefusedError):
        model.hold_trade(state, 1, "a")
    (linked,) = model.cancel_trade(state, 1, "a")
    assert linked.trades[1].status is Status.LINKED
    assert model.cancel_trade(linked, 1, "a") == {linked}


def test_a_pair_holds_back_the_next_report_once_the_first_is_separate():
    steps = (model.enter, A1, PLAIN), (model.enter, B1, PLAIN), (model.enter_from_venue, FIRST)
    second = model.enter_from_venue, SECOND
    assert play(*steps, second).trades[2].status is Status.IN_DOUBT
    assert play(*steps, (model.declare_separate, 1, "a"), second).trades[2].status is Status.IN_DOUBT


@pytest.mark.parametrize(("seller", "expected"), [("a", "T-2"), ("a/1", "T-1")])
def test_a_side_takes_a_trade_of_its_own_account_and_then_the_nearest(seller, expected):
    fills = FIRST._replace(seller="a/1"), SECOND._replace(cash=701), PLAIN._replace(cash=698, common_reference="T-3")
    side = model.enter, A1, PLAIN._replace(seller=seller, place=VENUE), 2
    state = play(*((model.enter_from_venue, each) for each in fills), side)
    assert state.trades[state.side(A1).trade].name == expected


def test_one_firm_cannot_release_a_report_by_naming_it():
    """Each half of the pair belongs to another of the venue's two trades."""
    crossed = (model.enter, A1, PLAIN), (model.enter, B2, PLAIN)
    named = (model.enter, B1, AT_VENUE), (model.enter, A2, SECOND._replace(place=VENUE))
    steps = *crossed, *named, (model.enter_from_venue, FIRST), (model.enter_from_venue, SECOND)
    assert delivered(play(*steps)) == 7
    assert (
        delivered(play(*steps, (model.cancel_trade, 1, "a"), (model.cancel_trade, 1, "b"), (model.decide_doubts,)))
        == 14
    )


def test_the_guarantee_needs_one_own_reference_for_a_booking():
    steps = [(model.enter, own, FIRST) for own in (A1, B1, A2, B2)]
    assert delivered(play(*steps[:3])) == 7
    assert delivered(play(*steps)) == 14


@pytest.mark.parametrize(("second", "expected"), [(FIRST, 7), (SECOND, 14)])
def test_the_guarantee_needs_one_reference_from_the_venue(second, expected):
    assert delivered(play((model.enter_from_venue, FIRST), (model.enter_from_venue, second))) == expected


@pytest.mark.parametrize(("reference", "expected"), [("", Status.WAITING), ("T-1", Status.LINKED)])
def test_only_with_a_reference_does_a_main_account_stand_for_a_customers(reference, expected):
    side = model.enter, A1, PLAIN._replace(common_reference=reference, place=VENUE)
    assert play((model.enter_from_venue, FIRST._replace(seller="a/1")), side).side(A1).status is expected


def test_crossed_pairs_settle_only_after_a_common_reference_is_dropped():
    steps = [(model.enter, *side) for side in ((A1, FIRST), (B2, PLAIN), (B1, FIRST), (A2, SECOND))]
    assert delivered(play(*steps)) == 7
    assert delivered(play(*steps, (model.correct, B1, PLAIN))) == 14


def test_each_equal_counterpart_is_an_outcome():
    outcomes = model.enter(play((model.enter, A1, PLAIN), (model.enter, A2, PLAIN)), B1, PLAIN)
    assert {state.sides_of(0)[0].id for state in outcomes} == {A1, A2}


def test_stated_clients_must_agree():
    transfers = (model.enter, A1, Terms("a/1", "b/1", 7, 700)), (model.enter, B1, Terms("a/2", "b/2", 7, 700))
    assert delivered(play(*transfers)) == 0


def test_a_corrected_side_takes_its_hold_back():
    conflicting = (model.enter, A1, FIRST._replace(quantity=9)), (model.hold, A1), (model.enter_from_venue, FIRST)
    assert delivered(play(*conflicting, (model.correct, A1, SECOND._replace(quantity=9)))) == 7


def test_a_hold_ends_with_its_side_but_not_with_the_other_firms_rejection():
    conflicting = (model.enter, A1, FIRST._replace(quantity=9)), (model.hold, A1), (model.enter_from_venue, FIRST)
    assert delivered(play(*conflicting, (model.cancel, A1, "b"))) == 0
    assert delivered(play(*conflicting, (model.cancel, A1, "b"), (model.cancel, A1, "a"))) == 7


@pytest.mark.parametrize("firm", ["a", "b"])
def test_a_kept_trade_needs_both_requests_again(firm):
    asked = (model.enter, A1, PLAIN), (model.enter, B1, PLAIN), (model.cancel, A1, "a")
    assert delivered(play(*asked, (model.keep_trade, 0, firm), (model.cancel, B1, "b"))) == 7


def test_each_firm_chooses_its_account_and_the_cash_of_the_seller_settles():
    state = play((model.enter, A1, Terms("a/1", "b", 7, 700), 1), (model.enter, B1, Terms("a", "b/1", 7, 701), 5))
    assert [trade.terms for trade in state.trades] == [Terms("a/1", "b/1", 7, 700)]


@pytest.mark.parametrize(
    "steps",
    [
        [(model.enter_from_venue, FIRST)],
        [(model.enter_from_venue, FIRST._replace(cash=707))],
        [(model.cancel, A1, "b"), (model.correct, A1, PLAIN), (model.affirm, B1, A1)],
    ],
    ids=["linked", "conflicting", "rejected and corrected"],
)
def test_a_hold_passes_to_the_trade(steps):
    held = (model.enter, A1, FIRST), (model.hold, A1), *steps
    assert delivered(play(*held)) == 0
    assert delivered(play(*held, (model.hold_trade, 0, "a", False))) == 7
