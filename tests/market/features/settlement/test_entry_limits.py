"""Entry, correction, affirmation and cancellation on either side of each condition of their manual."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import Matched, Processing
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Affirm, Cancel, Leg, Origin, SetHold
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import outturn, reorganise, terms_of
from tests.market.features.settlement import fails
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.own_sides import side
from tests.market.features.settlement.sides import bought, correction, purchase, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, state

ALICE, BOB = account("alice"), account("bob")
LATER = {"settle_day": TODAY + 2}


def with_legs(made, legs):
    return replace(made, legs=tuple(legs), leg_count=len(legs))


def in_doubt():
    """The venue reports a trade that the firms have already matched themselves, without its reference."""
    world, report = with_venue(), venue_trade()
    world.do([sale(), purchase(), report], "alice", "bob", "sse")
    assert state(world, report.id).matched is Matched.UNMATCHED
    return world, report


@pytest.mark.parametrize(
    ("legs", "missing", "expected"),
    [
        pytest.param(dvp(), 0, BOB, id="one other firm delivers"),
        pytest.param(dvp()[:1], 0, b"", id="no other firm delivers"),
        pytest.param([*dvp(), leg("carol", "dave", CASH, 1)], 0, b"", id="two other firms deliver"),
        pytest.param(dvp(), 1, b"", id="a leg is still to come"),
    ],
)
def test_the_counterparty_of_a_side_that_names_none(legs, missing, expected):
    world = founded()
    made = replace(side("alice", "S"), counterparty=b"", legs=tuple(legs), leg_count=len(legs) + missing)
    world.do(made, "alice")
    assert state(world, made.id).counterparty == expected


@pytest.mark.parametrize(("owner", "expected"), [("alice", "self_trade"), ("bob", "ok")])
def test_a_venue_reports_no_trade_between_two_accounts_of_one_party(owner, expected):
    world = with_venue()
    desk = further_account(world, owner=owner)
    made = instruct("sse", [Leg(ALICE, desk, BOND, 1), Leg(desk, ALICE, CASH, 1)], origin=Origin.VENUE)
    assert world.judged(made, "sse")[0] == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "bad_value_date")])
def test_an_overdue_instruction_enters_until_its_expiry(ms, expected):
    """The cut-off of the twentieth business day after Monday is that of Monday in four weeks."""
    world = founded()
    world.do(calendar(), "operator")
    made = instruct("alice", dvp(), "bob", calendar="TARGET")
    assert world.judged(made, "alice", at_ms=at(TODAY + 28, 16, ms=999 + ms))[0] == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "late")])
def test_a_new_side_with_a_common_reference_enters_until_the_cut_off(ms, expected):
    world = founded()
    world.do(calendar(), "operator")
    made = sale(reference="T", settle_day=TODAY, calendar="TARGET")
    assert world.judged(made, "alice", at_ms=at(TODAY, 16, ms=999 + ms))[0] == expected
    assert expected == "late" or state(world, made.id).effective_day == TODAY


@pytest.mark.parametrize(("splits", "expected"), [(4, "ok"), (5, "bad_value_date")])
def test_a_late_side_matches_after_at_most_four_reorganisations(splits, expected):
    world, terms = founded(), {"asset": SHARE, "settle_day": TODAY + 7}
    world.do(sale(**terms), "alice")
    for _ in range(splits):
        reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 2)))
    assert world.judged(purchase(**terms), "bob")[0] == expected
    world.pass_days(4)
    assert world.free("bob", SHARE) == (7 * 16 if expected == "ok" else 0)


# Corrections


@pytest.mark.parametrize(("legs", "expected"), [(16, "ok"), (17, "bad_legs")])
def test_only_an_instruction_of_at_most_16_legs_is_corrected(legs, expected):
    world, made = founded(), with_legs(sale(), [leg("alice", "bob", BOND, 1)] * legs)
    world.do(made, "alice")
    assert world.judged(correction(sale()), "alice")[0] == expected


@pytest.mark.parametrize(("is_in_doubt", "expected"), [(True, "bad_legs"), (False, "already_matched")])
def test_a_venue_corrects_no_report(is_in_doubt, expected):
    world, report = in_doubt() if is_in_doubt else (with_venue(), venue_trade())
    if not is_in_doubt:
        world.do(report, "sse")
    assert world.judged(correction(report), "sse")[0] == expected


@pytest.mark.parametrize(("owner", "holds"), [("bob", 1), ("carol", 0)])
def test_a_counterpartys_hold_survives_a_correction_only_within_its_firm(owner, holds):
    world, made = founded(), sale()
    desk = further_account(world, owner=owner)
    world.do([made, SetHold(made.id, BOB, True)], "alice", "bob")
    legs = Leg(ALICE, desk, BOND, 7), Leg(desk, ALICE, CASH, 700)
    world.do(correction(replace(made, counterparty=desk, legs=legs)), "alice")
    assert state(world, made.id).holds == holds


# Holds and affirmations


def test_a_hold_on_both_halves_counts_once():
    world, halves = founded(), (sale(), purchase(quantity=8))
    world.do([*halves, *(SetHold(each.id, BOB, True) for each in halves)], "alice", "bob")
    world.do(correction(purchase()), "bob")
    assert state(world, halves[0].id).holds == 1
    world.do(SetHold(halves[0].id, BOB, False), "bob")
    assert bought(world) == 7


@pytest.mark.parametrize(("price", "expected"), [(700, "ok"), (701, "ok"), (702, "bad_legs")])
def test_a_firm_affirms_the_trades_legs_or_those_of_its_own_side(price, expected):
    world, own = founded(), purchase(price=701, tolerance=5)
    world.do([sale(tolerance=5), own], "alice", "bob")
    assert world.judged(Affirm(own.id, BOB, purchase(price=price).digest), "bob")[0] == expected


@pytest.mark.parametrize(
    ("own_terms", "expected"),
    [
        pytest.param({"quantity": 8}, "ok", id="the same trade date"),
        pytest.param({"trade_day": TODAY + 1}, "ambiguous_affirmation", id="another trade date"),
    ],
)
def test_an_affirmation_replaces_the_own_side_with_its_reference_and_trade_date(own_terms, expected):
    world, theirs = founded(), sale(reference="T")
    world.do([theirs, purchase(reference="T", **own_terms)], "alice", "bob")
    assert world.judged(affirm(theirs, "bob"), "bob")[0] == expected


# Cancellations


@pytest.mark.parametrize(("name", "expected"), [("alice", "ok"), ("sse", "not_a_participant")])
def test_only_its_two_firms_declare_a_report_in_doubt_separate(name, expected):
    world, report = in_doubt()
    assert world.judged(replace(affirm(report, name), separate=True), name)[0] == expected


@pytest.mark.parametrize(("has_affirmed", "is_cancelled"), [(False, True), (True, False)])
def test_a_party_cancels_alone_only_while_another_firms_deliverer_has_not_affirmed(has_affirmed, is_cancelled):
    world, made = founded(), instruct("alice", [*dvp(), leg("carol", "bob", SHARE, 1)], "bob", **LATER)
    world.do([made, affirm(made, "bob"), *[affirm(made, "carol")] * has_affirmed], "alice", "bob", "carol")
    world.do(Cancel(made.id, ALICE), "alice")
    assert (state(world, made.id).processing is Processing.CANCELLED) == is_cancelled


def test_a_firms_own_unaffirmed_account_gives_it_no_right_to_cancel_alone():
    world = founded()
    desk = further_account(world)
    made = instruct("alice", [*dvp(), Leg(desk, BOB, SHARE, 1)], "bob", **LATER)
    world.do([made, affirm(made, "bob")], "alice", "bob")
    world.do(Cancel(made.id, ALICE), "alice")
    assert state(world, made.id).is_open


def test_a_trade_that_both_sides_have_cancelled_takes_no_further_cancellation():
    world, made = founded(), sale()
    world.do([made, purchase(), Cancel(made.id, ALICE), Cancel(made.id, BOB)], "alice", "bob")
    world.refuse("instruction_closed", Cancel(made.id, ALICE), "alice")


@pytest.mark.parametrize(
    ("legs", "cancelling", "is_open"),
    [
        pytest.param(dvp("bob", "alice", 5_000), ["alice", "bob"], False, id="both sides"),
        pytest.param(dvp("bob", "alice", 5_000), ["bob"], True, id="one of two sides"),
        pytest.param([leg("bob", "sse", BOND, 5_000)], ["bob"], True, id="the only side"),
    ],
)
def test_the_sides_cancel_a_venues_failing_trade_without_the_venue(legs, cancelling, is_open):
    world, made = with_venue(), instruct("sse", legs, origin=Origin.VENUE)
    world.do(made, "sse")
    world.pass_days(1)
    world.do([Cancel(made.id, account(name)) for name in cancelling], *cancelling)
    assert state(world, made.id).is_open == is_open


@pytest.mark.parametrize("alice_repeats", [False, True])
def test_the_sender_of_the_later_side_pays_for_a_late_match_that_an_unchanged_correction_completes(alice_repeats):
    """A limit keeps the two sides apart until one is repeated. Bob's side came a day late."""
    world, terms = fails.market(), {"asset": SHARE, "calendar": "TARGET", "settle_day": TODAY}
    limit = SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, SHARE, 1)
    world.do([limit, sale(**terms)], "bob", "alice")
    fails.run(world, at(TODAY + 1, 9))
    world.do(purchase(**terms), "bob")
    repeated, sender = (sale(**terms), "alice") if alice_repeats else (purchase(**terms), "bob")
    world.do([replace(limit, limit=7), correction(repeated)], "bob", sender, at_ms=world.now_ms + 1)
    fails.run(world, at(TODAY + 1, 17))
    assert [debtor for _, debtor, _, _ in fails.charges(world)] == [BOB]
