"""A venue's report that comes after the firms have matched, and the records of such trades."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.trade_records import TRADE_TABLES, record_number
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.credit import CommitUnits, LimitKind
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.matching import SideStatus
from tests.market.authority import by_authority
from tests.market.credit_world import grant
from tests.market.features.corporate_actions import servicing
from tests.market.features.netting import house
from tests.market.features.settlement import fails
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.places import FEES, otc, outcome, send, with_legs
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    bought,
    purchase,
    sale,
    side,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, calendar, leg, state


def pair(**terms):
    return [made(reference="T", **terms) for made in (sale, purchase)]


def stored_counts(world):
    return [world.version.count(table) for table in TRADE_TABLES]


# What a late report may do to the firms


@pytest.mark.parametrize("way", ["report first", "pair first", "pair settled"])
@pytest.mark.parametrize("limit", ["committed money", "credit line", "venue limit"])
def test_a_late_report_takes_no_more_than_the_limit(limit, way):
    """The venue's trades may take at most 100 of Alice's money. A late report cannot take 40,000 as a fee."""
    world, report = with_venue(), venue_trade(leg("alice", "sse", CASH, 40_000), settle_day=TODAY + 1)
    if limit == "committed money":
        send(world, CommitUnits(ALICE, SSE, CASH, 100))
    elif limit == "credit line":
        grant(world, LimitKind.CREDIT, "broker", "alice", CASH, 100)
    else:
        grant(world, LimitKind.VENUE, "sse", "alice", CASH, 100)
    if way != "report first":
        send(world, *pair(settle_day=TODAY + 1))
    if way == "pair settled":
        world.pass_days(1.5)
        if limit == "committed money":  # A position and its cap end at midnight.
            send(world, CommitUnits(ALICE, SSE, CASH, 100))
    world.judged(report, "sse")
    world.pass_days(4)
    assert world.free("sse", CASH) <= 100


@pytest.mark.parametrize("means", ["hold", "unfunded rebate"])
def test_a_venue_without_authority_cannot_stop_a_matched_otc_trade(means):
    """Both firms have agreed and funded a trade at no venue, and neither has ever authorised this one."""
    world = founded()
    world.do(SetVenue(account("csdc"), BOND, SSE, True), "csdc")
    send(world, *map(otc, pair()))
    world.judged(report := venue_trade(*[leg("sse", "alice", CASH, 1)] * (means != "hold")), "sse")
    if means == "hold":
        world.judged(SetHold(report.id, SSE, True), "sse")
    assert bought(world) == 7


@pytest.mark.parametrize("way", ["no report", "answered doubt", "wide tolerance"])
def test_a_linked_report_gets_no_guarantee_for_the_firms_own_price(way):
    """Without a published price only a venue's price is guaranteed. The venue reported 7, and the firms agreed 700."""
    world = house.cleared("")
    terms = {"settle_day": TODAY, "calendar": house.NET, "tolerance": 700 * (way == "wide tolerance")}
    sold, paid = pair(**terms)
    report = replace(venue_trade(settle_day=TODAY), calendar=house.NET, legs=sale(price=7).legs)
    send(world, sold, paid)
    if way == "answered doubt":
        send(world, report, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    elif way == "wide tolerance":
        send(world, Cancel(sold.id, ALICE), report)  # The open request keeps the report from taking the pair's place.
    house.run(world)
    assert world.free("alice", CASH) <= 7


# What a report keeps of the pair whose place it takes


@pytest.mark.parametrize("has_report", [False, True])
@pytest.mark.parametrize("earlier", ["for all trades", "for the waiting side"])
def test_a_buyers_refusal_of_parts_survives_a_late_report(earlier, has_report):
    """Bob's last word on this trade is that it settles only in full."""
    world, (sold, paid) = with_venue(), pair(settle_day=TODAY)
    consent = AllowPartial(BOB, True, paid.id if earlier == "for the waiting side" else b"")
    first = [AllowPartial(ALICE, True), paid, consent, sold, AllowPartial(BOB, False, paid.id)]
    operations = [*first, *[venue_trade(settle_day=TODAY)] * has_report, SettlePart(sold.id, ALICE, BOND, 3)]
    assert world.judged(operations, "alice", "bob", *["sse"] * has_report)[:2] == ("bad_part", len(operations) - 1)


@pytest.mark.parametrize("is_report_first", [True, False])
def test_a_side_keeps_its_stated_digest_through_a_late_report(is_report_first):
    """The importer, the library and ISO 20022 recognise an unchanged booking by this digest."""
    world = with_venue()
    desk = further_account(world)
    world.do([Issue(BOND, desk, 7), AuthoriseVenue(desk, SSE, True)], "issuer", "desk")
    sold, paid = side(ALICE, BOB, "S", desk, reference="T"), purchase(reference="T")
    messages = [sold, paid, replace(venue_trade(), legs=sold.legs)]
    send(world, *(messages[::-1] if is_report_first else messages))
    assert seen(world, SideStatus, "side_status", paid.id).stated_digest == paid.digest


@pytest.mark.parametrize("is_report_first", [True, False])
def test_committed_units_deliver_although_both_sides_state_the_buyers_commission(is_report_first):
    """The pair is open and untouched, so the report takes its place, and Alice's committed bonds deliver."""
    world, terms = with_venue(), {"settle_day": TODAY, "calendar": "TARGET"}
    world.do(calendar(), "operator")
    sides = [with_legs(each, leg("bob", "dave", CASH, 5)) for each in pair(**terms)]
    messages = [*sides, replace(venue_trade(settle_day=TODAY), calendar="TARGET")]
    send(world, CommitUnits(ALICE, SSE, BOND, 1_000), *(messages[::-1] if is_report_first else messages))
    world.pass_days(0.75)
    assert (world.free("bob", BOND), world.free("dave", CASH)) == (1_007, 5)


@pytest.mark.parametrize("rules_version", [8, 9])
@pytest.mark.parametrize("retention_days", [0, 1])
def test_a_report_takes_the_place_of_a_pair_from_an_earlier_day(rules_version, retention_days):
    """Neither the upgrade nor the sweep is a history of the pair. Afterwards all of its rows leave the state."""
    world = with_venue(rules_version=rules_version, retention_days=retention_days)
    send(world, *(sides := pair(settle_day=TODAY + 3)))
    world.pass_days(2)
    world.rules_version = 9
    send(world, report := venue_trade(*FEES, settle_day=TODAY + 3))
    assert {state(world, each.id).pair for each in sides} == {report.id}
    assert outcome(world) == (7, 12, 5)
    if retention_days:
        world.pass_days(5)
        assert (stored_counts(world), check_invariants(world.version)) == ([0, 0, 2], [])  # Two authorities stay.


# Reports that are linked, or in doubt


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("days", [0, 6])
def test_a_report_with_another_amount_pays_its_charges_although_the_trade_has_retired(days):
    """The firms' answer is the same on any day before the deadline, and the duty is still due."""
    world = with_venue(retention_days=1)
    send(world, *pair(price=701), report := venue_trade(*FEES))
    world.pass_days(days)
    for name in "alice", "bob":
        world.judged(Cancel(report.id, account(name)), name)
    assert outcome(world) == (7, 12, 5)


def test_a_trade_that_has_its_report_holds_back_no_other():
    """The firms' trade at 701 has its report. The venue's next trade at 701 is another one."""
    world = with_venue()
    send(world, *pair(price=701), report := venue_trade(), Cancel(report.id, ALICE), Cancel(report.id, BOB))
    send(world, replace(venue_trade(), reference="U", legs=sale(price=701).legs))
    assert bought(world) == 14


@pytest.mark.parametrize("is_allocated_first", [True, False])
def test_the_report_of_an_allocation_settles_once_in_either_order(is_allocated_first):
    """The firms' trade T/1 has replaced an allocation. The report T/1 is still that trade."""
    world = with_venue()
    send(world, block := sale(reference="T"), purchase(reference="T"))
    sides = [made(f"{made.__name__}/1", quantity=4, price=400, reference="T/1") for made in (sale, purchase)]
    allocation = AllocateBlock(block.id, BOB, BOND, (Allocation(BOB, 4), Allocation(BOB, 3)), (ALICE,))
    world.do([allocation, *sides] if is_allocated_first else [*sides, allocation], "alice", "bob")
    send(world, replace(venue_trade(), reference="T/1", legs=sides[0].legs))
    assert bought(world) == 7


def test_a_rebate_that_both_sides_state_settles_with_a_linked_report():
    """The venue has reported its rebate, so the trade does not wait for its affirmation, although it was on hold."""
    world, rebate = with_venue(), leg("sse", "alice", CASH, 2)
    world.do(Issue(CASH, SSE, 2), "icbc")
    sold, paid = (with_legs(each, rebate) for each in pair())
    send(world, sold, paid)
    world.do([SetHold(paid.id, BOB, True), venue_trade(rebate), SetHold(paid.id, BOB, False)], "bob", "sse")
    assert outcome(world) == (7, 0, 0)


def test_a_cancellation_by_a_linked_report_is_applied_or_refused():
    """The report was never in doubt, so nobody repeats an answer. Both firms mean to cancel the trade."""
    world, (sold, paid) = with_venue(), pair()
    world.do([sold, paid, SetHold(paid.id, BOB, True), report := venue_trade()], "alice", "bob", "sse")
    world.do(SetHold(paid.id, BOB, False), "bob")
    results = {world.judged(Cancel(report.id, account(name)), name)[0] for name in ("alice", "bob")}
    assert (results == {"ok"}) == (bought(world) == 0)


# Other features

WAYS = ["report first", "pair first", "in doubt"]


def trade_messages(way, report, **terms):
    """Return the messages of one venue's trade: those that come early, and those that come late."""
    if way == "in doubt":
        return [sale(**terms), purchase(**terms), report], [Cancel(report.id, ALICE), Cancel(report.id, BOB)]
    return ([report], pair(**terms)) if way == "report first" else (pair(**terms), [report])


@pytest.mark.parametrize("way", WAYS)
def test_a_freeze_stops_the_trade_and_its_charges_until_it_is_lifted(way):
    world = with_venue()
    early, late = trade_messages(way, venue_trade(*FEES))
    send(world, *early)
    world.do(order := by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    send(world, *late)
    assert outcome(world) == (0, 0, 0)
    world.do(by_authority(power=Power.RELEASE, lifts=order.id), "regulator", "court")
    assert outcome(world) == (7, 12, 5)


@pytest.mark.parametrize("way", WAYS)
def test_the_buyer_gets_the_coupon_once(way):
    """The trade is due on the record date, and is agreed with its venue while the seller still holds the bonds."""
    world, terms = with_venue(), {"settle_day": TODAY + 1}
    world.do(Issue(CASH, account("issuer"), 100_000), "icbc")
    servicing.fund(world, servicing.announced(world, record_day=TODAY + 1, payment_day=TODAY + 2))
    early, late = trade_messages(way, venue_trade(*FEES, **terms), **terms)
    send(world, *early, *late)
    world.do(SetHold(early[0].id, ALICE, True), "alice")
    world.pass_days(3)
    world.do(SetHold(early[0].id, ALICE, False), "alice")
    assert (outcome(world), world.free("bob", CASH)) == ((7, 12, 5), 50_000 - 705 + 1_007 * 15)


@pytest.mark.parametrize("way", WAYS)
def test_a_default_closes_out_a_venues_trade_once(way):
    world, terms = house.cleared("1"), {"settle_day": TODAY, "calendar": house.NET}
    early, late = trade_messages(way, replace(venue_trade(settle_day=TODAY), calendar=house.NET), **terms)
    send(world, *early, *late)
    world.do(DeclareDefault(BOB, house.NET), "sse", "dealer")
    world.pass_days(3)
    assert (world.free("alice", CASH), world.free("alice", BOND), check_invariants(world.version)) == (700, 93, [])


def test_a_report_that_stays_in_doubt_through_a_default_expires():
    world, terms = house.cleared("1"), {"settle_day": TODAY, "calendar": house.NET}
    report = replace(venue_trade(settle_day=TODAY), calendar=house.NET)
    send(world, sale(**terms), purchase(**terms), report)
    world.do(DeclareDefault(BOB, house.NET), "sse", "dealer")
    world.pass_days(31)
    assert (world.free("alice", CASH), state(world, report.id).is_open) == (700, False)


def test_a_penalty_for_late_matching_keeps_its_instruction_through_a_late_report():
    """Bob matches after the cut-off in a netted market, and has no mandate. The trade stays while he owes."""
    world, terms = with_venue(retention_days=1), {"settle_day": TODAY + 1, "calendar": house.NET}
    rules = replace(fails.RULES, by=SSE, calendar=house.NET, securities=(fails.Categorised(BOND, "liquid_shares"),))
    market = calendar(house.NET, by="sse", late=Lateness.MOVE)
    world.do([market, house.terms(NettingMode.BOTH), rules, fails.price("5000", asset=BOND)], "sse")
    sold, paid = pair(**terms)
    send(world, sold)
    world.pass_days(1.75)
    send(world, paid, replace(venue_trade(settle_day=TODAY + 1), calendar=house.NET))
    world.pass_days(7)
    named = [key[1:33] for key, _ in world.books.rows(Penalty)]
    assert (world.free("bob", BOND), len(named)) == (1_007, 1)
    assert [each[1] for each in fails.charges(world)] == [BOB]
    assert (is_retired(world.books, named[0]), check_invariants(world.version)) == (False, [])


def test_a_report_takes_the_place_of_a_pair_that_was_open_when_retention_began():
    """The first sweep deletes the second half's copy of the legs. That is no history of the trade."""
    world = with_venue()
    send(world, *(sides := pair(settle_day=TODAY + 3)))
    world.set_parameters(retention_days=1)
    world.wait_until(world.now_ms + 1)
    world.pass_days(2)
    send(world, report := venue_trade(*FEES, settle_day=TODAY + 3))
    assert {state(world, each.id).pair for each in sides} == {report.id}


# Records


def test_pages_of_retired_identifiers_from_version_8_split_alike_in_both_cores():
    world, sides = founded(rules_version=8, retention_days=1), []
    for day in TODAY, TODAY + 7:
        terms = {"quantity": 1, "price": 10, "trade_day": day, "settle_day": day + 1}
        sides += (made := [each(f"{day}-{number}", **terms) for number in range(31) for each in (sale, purchase)])
        world.do(made, "alice", "bob")
        world.pass_days(7)
        world.rules_version = 9
    assert all(is_retired(world.books, each.id) for each in sides)
    assert (stored_counts(world), check_invariants(world.version)) == ([0, 0, 0], [])


@pytest.mark.parametrize("has_report", [False, True])
def test_a_trade_whose_added_charges_outgrow_its_record_settles_and_retires(has_report):
    world = with_venue(retention_days=1, duplicate_window_days=5)
    sold, paid = pair()
    sold = with_legs(sold, *(leg("alice", "dave", CASH, 1 + each) for each in range(14)))
    paid = with_legs(paid, *(leg("bob", "carol", CASH, 1 + each) for each in range(14)))
    send(world, sold, paid, *[report := venue_trade(*FEES)] * has_report)
    assert not has_report or record_number(world.version, report.id) == 0
    audit(world)
    assert (bought(world), world.free("dave", CASH), world.free("carol", CASH)) == (7, 105, 50_105)
    world.pass_days(12)
    assert (stored_counts(world), check_invariants(world.version)) == ([0, 0, 2], [])
    assert list(world.books.rows(KeyedInstruction)) == []


# Recheck


@pytest.mark.parametrize("way", ["no report", "answered doubt", "wide tolerance"])
def test_a_linked_report_affirms_no_sale_at_another_price(way):
    """The desk has its own key, and has authorised only the venue. The venue reported 700, and the firms agreed 1."""
    world = with_venue()
    desk = further_account(world)
    world.do([Issue(BOND, desk, 7), AuthoriseVenue(desk, SSE, True)], "issuer", "desk")
    terms = {"seller": desk, "price": 1, "tolerance": 700 * (way == "wide tolerance")}
    sold, paid = pair(**terms)
    report = replace(venue_trade(), legs=sale(seller=desk).legs)
    send(world, sold, paid)
    if way == "answered doubt":
        world.do([report, Cancel(report.id, desk), Cancel(report.id, BOB)], "sse", "desk", "bob")
    elif way == "wide tolerance":
        world.do([SetHold(paid.id, BOB, True), report, SetHold(paid.id, BOB, False)], "bob", "sse")
    assert (bought(world), world.books.holding(CASH, desk).free) in [(0, 0), (7, 700)]


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("days", [0, 6])
def test_a_fee_is_not_covered_by_proceeds_that_only_the_report_states(days):
    """The firms' price is 700, and the venue may take 100 more. Its report says 40,000, all of it for its fee."""
    world = with_venue(retention_days=1)
    world.do(Issue(CASH, ALICE, 50_000), "icbc")
    grant(world, LimitKind.CREDIT, "broker", "alice", CASH, 100)
    report = with_legs(replace(venue_trade(), legs=sale(price=40_000).legs), leg("alice", "sse", CASH, 40_000))
    send(world, *pair(), report)
    world.pass_days(days)
    send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    assert outcome(world)[1] <= 800


@pytest.mark.parametrize("days", [0, 6])
def test_two_reports_of_one_trade_pay_its_charges_once(days):
    world = with_venue(retention_days=1)
    first = venue_trade(*FEES)
    second = with_legs(replace(venue_trade(), legs=sale(price=702).legs), *FEES)
    send(world, *pair(price=701), first, second)
    world.pass_days(days)
    for report in first, second:
        for name in "alice", "bob":
            world.judged(Cancel(report.id, account(name)), name)
    assert outcome(world) == (7, 12, 5)


def test_reports_by_reference_and_by_terms_pay_a_retired_trades_charges_once():
    world = with_venue(retention_days=1)
    reports = venue_trade(*FEES), replace(venue_trade(*FEES), reference="U", legs=(*sale(price=701).legs, *FEES))
    send(world, *pair(price=701), *reports)
    world.pass_days(6)
    world.do([Cancel(report.id, firm) for report in reports for firm in (ALICE, BOB)], "alice", "bob")
    assert outcome(world) == (7, 12, 5)
