"""Places of trade, reports in doubt and added charges, where they meet the other features."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.rows import BEING_REGISTERED, Moment, principal_of
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.trades import _Pricing
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, LimitKind
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Instruct, Leg, SetHold
from p2pledger.primitives.market.parties import AccountKind, Effect, RegisterAccount, RoleNumber, SetPermission, Tier
from p2pledger.primitives.responses.charges import InstructionCharges
from p2pledger.primitives.responses.views import InstructionStatement
from tests.market.closing import close
from tests.market.credit_world import grant
from tests.market.execution.surcharged_paths import watch_paths
from tests.market.features.drafts.drafts import posting
from tests.market.features.netting import house
from tests.market.features.settlement import fails
from tests.market.features.settlement.further_accounts import further_account, register
from tests.market.features.settlement.places import FEES, SIGNERS, at_venue, otc, outcome, send, with_legs
from tests.market.features.settlement.side_audit import audit
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    SSE,
    bought,
    correction,
    purchase,
    sale,
    side,
    state_of,
    venue_trade,
    with_venue,
)
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.reading.queries import asked
from tests.market.small_market import key
from tests.market.trading import TODAY, calendar, instruct, leg, marked, state

CAROL = account("carol")


# Consent to added charges


def test_a_side_of_an_allocated_block_cannot_spend_the_money_of_its_allocations():
    """Carol signed for 7 bonds at 700. Bob's later side has only his signature, so it cannot make her pay Dave."""
    world = with_venue()
    send(world, block := venue_trade())
    world.do(AllocateBlock(block.id, BOB, BOND, (Allocation(CAROL, 7),), (ALICE,)), "bob", "alice", "carol")
    world.judged(marked(with_legs(purchase(reference="T"), leg("bob", "dave", CASH, 40_000)), 2), "bob")
    world.pass_days(4)
    assert world.free("carol", CASH) == 50_000 - 700


def test_an_account_with_its_own_keys_pays_no_charge_that_it_has_not_seen():
    """The fund affirmed Alice's terms, which have no charge. Bob's keys alone cannot add a payment from the fund."""
    world = founded()
    fund = further_account(world, "fund", "bob")
    world.do(Issue(CASH, fund, 50_000), "icbc")
    legs = Leg(ALICE, fund, BOND, 7), Leg(fund, ALICE, CASH, 700)
    send(world, sold := replace(sale(), legs=legs))
    world.do(Affirm(sold.id, fund, sold.digest), "carol", "fund")
    world.judged(marked(with_legs(replace(purchase(), legs=legs), Leg(fund, account("dave"), CASH, 40_000)), 2), "bob")
    world.pass_days(4)
    assert world.free("dave", CASH) == 0


@pytest.mark.parametrize("way", ["own leg", "second half", "linked side"])
def test_a_charge_does_not_escape_a_permission_on_amounts(way):
    """Nobody may instruct more than 1,000 of this money. Which instruction states a payment cannot lift that bar."""
    world, payment = with_venue(), leg("bob", "dave", CASH, 40_000)
    terms = Effect.DENY, RoleNumber(0), b"", (Instruct.code,), "", register_of(CASH), 1_000
    world.do(SetPermission(account("operator"), "size", *terms), "operator")
    first = {"own leg": with_legs(sale(), payment), "second half": sale(), "linked side": venue_trade()}[way]
    world.judged(marked(first, 2), SIGNERS[first.by])
    world.judged(marked(with_legs(purchase(reference="T"), payment), 2), "bob")
    world.pass_days(4)
    assert world.free("dave", CASH) == 0


def test_huge_added_charges_break_no_rule_and_no_view():
    world, payment = with_venue(), leg("bob", "dave", CASH, 2**64 - 1)
    send(world, sale())
    world.judged(marked(with_legs(purchase(), payment, payment), 2, 3), "bob")
    audit(world)
    assert bought(world) == 7
    audit(world)


# Reports in doubt


@pytest.mark.parametrize("ending", ["venue cancels", "another pair takes it"])
def test_a_trade_holds_back_the_next_report_once_the_first_has_gone(ending):
    """A venue corrects a report by cancelling it and sending another. The firms' trade must still settle only once."""
    world, first = with_venue("alice"), replace(venue_trade(), reference="U")
    send(world, sale(), purchase(), first)
    if ending == "another pair takes it":
        send(world, sale("S2", reference="U"), purchase("P2", reference="U"))
        world.pass_days(0.01)
        assert state_of(world, first) == "matched"
    else:
        send(world, Cancel(first.id, SSE))
    send(world, AuthoriseVenue(BOB, SSE, True), second := venue_trade(*FEES))
    assert state_of(world, second) == "conflicting"


def test_a_trade_that_has_settled_in_part_still_holds_back_its_report():
    """The firms agreed on 7 bonds. A part and a separate report do not make the report of those 7 a new trade."""
    world, terms = with_venue(), {"settle_day": TODAY}
    other = replace(venue_trade(**terms), reference="U")
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    world.do([sold := sale(**terms), purchase(**terms), SettlePart(sold.id, ALICE, BOND, 3)], "alice", "bob")
    send(world, other, Affirm(other.id, BOB, other.digest, separate=True), report := venue_trade(**terms))
    assert state_of(world, report) == "conflicting"


def test_a_report_in_doubt_pays_its_charges_although_the_trade_has_retired():
    """The firms' answer is the same on any day before the deadline, and the duty is still due."""
    world = with_venue(retention_days=1)
    send(world, sale(), purchase(), report := venue_trade(*FEES))
    world.pass_days(6)
    send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    assert outcome(world) == (7, 12, 5)


def test_a_repeated_answer_to_a_report_does_not_cancel_the_firms_trade():
    """Cancelling the report says "this is our trade". Programs send a cancellation again after a timeout."""
    world = with_venue()
    send(world, sale(), purchase(), report := venue_trade(*FEES))
    for name in ("alice", "bob") * 2:
        world.judged(Cancel(report.id, account(name)), name)
    assert outcome(world) == (7, 12, 5)


def test_committed_units_bind_a_firm_to_a_report_in_doubt():
    """Bob's committed money is his consent to the venue's trades. An equal trade of his own gives him no way out."""
    world, report = with_venue("alice"), venue_trade()
    send(world, CommitUnits(BOB, SSE, CASH, 700), sale(), purchase(), report)
    world.judged(Cancel(report.id, BOB), "bob")
    world.judged(Affirm(report.id, ALICE, report.digest, separate=True), "alice")
    assert bought(world) == 14


# A report that is linked to the firms' trade


@pytest.mark.parametrize("is_report_first", [True, False])
def test_committed_units_deliver_a_venues_trade_in_either_order(is_report_first):
    """Alice has committed all her bonds to the venue, for this very trade. It must not fail for lack of them."""
    world, terms = with_venue(), {"reference": "T", "settle_day": TODAY, "calendar": "TARGET"}
    world.do(calendar(), "operator")
    messages = [sale(**terms), purchase(**terms), replace(venue_trade(settle_day=TODAY), calendar="TARGET")]
    send(world, CommitUnits(ALICE, SSE, BOND, 1_000), *(messages[::-1] if is_report_first else messages))
    world.pass_days(0.75)
    assert world.free("bob", BOND) == 1_007


@pytest.mark.parametrize("is_report_first", [True, False])
def test_a_report_binds_the_accounts_that_have_authorised_its_venue_in_either_order(is_report_first):
    """Both deliverers have authorised the venue, so its trade is binding, and Bob cannot cancel it alone."""
    world = with_venue()
    desk = further_account(world)
    world.do([Issue(BOND, desk, 7), AuthoriseVenue(desk, SSE, True)], "issuer", "desk")
    sold, paid = side(ALICE, BOB, "S", desk, reference="T"), purchase(reference="T")
    messages = [sold, paid, replace(venue_trade(), legs=sold.legs)]
    send(world, *(messages[::-1] if is_report_first else messages))
    world.judged(Cancel(paid.id, BOB), "bob")
    assert bought(world) == 7


@pytest.mark.parametrize("is_report_first", [True, False])
def test_a_rebate_that_both_sides_state_settles_in_either_order(is_report_first):
    """The venue has reported its rebate, so the trade does not wait for its affirmation."""
    world, rebate = with_venue(), leg("sse", "alice", CASH, 2)
    world.do(Issue(CASH, SSE, 2), "icbc")
    messages = [*(with_legs(made(reference="T"), rebate) for made in (sale, purchase)), venue_trade(rebate)]
    send(world, *(messages[::-1] if is_report_first else messages))
    assert outcome(world) == (7, 0, 0)


def test_a_side_that_names_a_venue_links_to_the_report_of_its_other_account():
    """A venue may report from any of its accounts. Its members know it by its name."""
    world = with_venue()
    gateway = further_account(world, "gateway", "sse")
    send(world, AuthoriseVenue(ALICE, gateway, True))
    world.do(replace(venue_trade(), by=gateway), "sse", "gateway")
    send(world, paid := at_venue(purchase(reference="T")))
    assert (state_of(world, paid), bought(world)) == ("linked", 7)


# Allocations


def allocate(world, block, *quantities):
    shares = tuple(Allocation(BOB, each) for each in quantities)
    return world.judged(AllocateBlock(block.id, BOB, BOND, shares, (ALICE,)), "bob", "alice")[0]


def allocation_sides(**terms):
    return [made(f"{made.__name__}/1", quantity=4, price=400, **terms) for made in (sale, purchase)]


def test_an_allocation_has_the_common_reference_that_only_the_buyer_gave():
    """A pair has the reference of either half, so its first allocation is T/1, and is settled once."""
    world = founded()
    send(world, block := sale(), purchase(reference="T"), *allocation_sides(reference="T/1"))
    assert (allocate(world, block, 4, 3), bought(world)) == ("ok", 7)


@pytest.mark.parametrize(("rules_version", "reference"), [(9, ""), (9, "T/1"), (10, "T/1")])
def test_an_allocation_of_an_otc_block_that_is_booked_as_otc_settles_once(rules_version, reference):
    """From rules version 10 on, a firm that has booked the block must give the allocation's reference."""
    world = founded(rules_version=rules_version)
    send(world, block := otc(sale(reference="T")), otc(purchase()))
    assert allocate(world, block, 4, 3) == "ok"
    send(world, *map(otc, allocation_sides(reference=reference)))
    assert bought(world) == 7


def test_one_trade_of_the_firms_replaces_one_allocation():
    """Two blocks were bought, whose long references differ in the last character. Bob must get both."""
    world, stem = with_venue(), "U" * 33
    blocks = [replace(venue_trade(), reference=stem + end) for end in ("01", "02")]
    send(world, *blocks, *allocation_sides(reference=stem + "/1"))
    for block in blocks:
        allocate(world, block, 4, 3)
    assert bought(world) == 14


@pytest.mark.parametrize("is_report_first", [True, False])
@pytest.mark.parametrize(("rules_version", "expected"), [(9, "linked"), (10, "waiting")])
def test_an_allocation_has_its_blocks_venue_in_either_order(rules_version, expected, is_report_first):
    """A side that names the venue takes an equal allocation, until its firm's side of the block counts for that."""
    world = with_venue(rules_version=rules_version)
    send(world, block := sale(reference="T"), purchase(reference="T"), *[venue_trade()] * is_report_first)
    allocate(world, block, 4, 3)
    send(world, *[venue_trade()] * (not is_report_first), *(sides := list(map(at_venue, allocation_sides()))))
    assert [state_of(world, each) for each in sides] == [expected] * 2


def test_a_corrected_side_takes_its_hold_back_from_the_allocations():
    """The side meant another trade, so nobody wants this block to be held."""
    world, paid = with_venue(), purchase(reference="Y", quantity=9)
    send(world, block := venue_trade())
    world.do([paid, SetHold(paid.id, BOB, True), correction(replace(paid, reference="T"))], "bob")
    allocate(world, block, 4, 3)
    send(world, correction(paid))
    assert bought(world) == 7


# The upgrade and registrations


def test_a_side_that_comes_during_the_upgrade_finds_its_venues_earlier_trade(monkeypatch):
    """Bob's side is his consent to the trade. It must not wait for a report that the ledger has."""
    monkeypatch.setattr(rekeying, "PAGE_ROWS", 1)
    world = with_venue("alice", rules_version=8)
    world.do(reports := [venue_trade(settle_day=TODAY + days) for days in range(1, 9)], "sse")
    world.rules_version = 9
    send(world, paid := at_venue(purchase(settle_day=max(reports, key=lambda each: each.id).settle_day)))
    world.pass_days(0.1)
    assert state_of(world, paid) == "linked"


def test_a_side_that_waits_for_its_venue_finds_the_trade_of_a_newly_registered_account():
    """Once the account is Alice's, the venue's trade is the one that Bob has booked with her firm."""
    world = with_venue()
    desk = world.open("alice", "desk")
    report = replace(venue_trade(), legs=sale(seller=desk).legs)
    send(world, report, paid := at_venue(purchase()))
    register(world, "desk", desk)
    world.pass_days(0.1)
    assert state_of(world, paid) == "linked"


def test_a_report_that_a_limit_stops_after_a_registration_says_so():
    """The venue's receipt said ok, and the registration is over. Somebody must learn why the trade does not exist."""
    world = with_venue()
    desk = world.open("alice", "desk")
    send(world, replace(venue_trade(), legs=sale(seller=desk).legs))
    grant(world, LimitKind.COUNTERPARTY, "alice", "bob", CASH, 699)
    entry = RegisterAccount(desk, ALICE, account("csdc"), Tier.INVESTOR, AccountKind.OWN)
    world.do([entry, report := replace(venue_trade(), reference="U")], "alice", "desk", "csdc", "sse")
    world.pass_days(0.1)
    assert state(world, report.id).rule != BEING_REGISTERED


# Closed networks


def test_a_firm_reads_a_linked_report_in_a_closed_network():
    """Alice takes part in the report, so she sees its principal legs and her own fee."""
    world = with_venue()
    send(world, sale(reference="T"), purchase(reference="T"), report := venue_trade(*FEES))
    close(world)
    found = asked(world, "alice", InstructionStatement, "instruction", report.id)
    assert [each.amount for each in found.legs] == [7, 700, 12]


def test_a_wide_tolerance_does_not_reveal_the_other_firms_fee():
    """Only Bob, the venue and the bank may see Bob's fee. Alice has not stated it: she has guessed 1."""
    world = with_venue()
    send(world, report := venue_trade(leg("bob", "sse", CASH, 37)))
    close(world)
    world.judged(with_legs(sale(reference="T", tolerance=100), leg("bob", "sse", CASH, 1)), "alice")
    charges = asked(world, "alice", InstructionCharges, "instruction_charges", report.id)
    assert [each.amount for each in charges.own] == []


# Netting and penalties


@pytest.mark.parametrize("is_report_first", [True, False])
@pytest.mark.parametrize("difference", ["no published price", "the sides' calendar"])
def test_a_venues_trade_is_guaranteed_in_either_order(difference, is_report_first):
    """Bob lacks the money, and the central counterparty must pay Alice for a trade of its market."""
    world = house.cleared("" if difference == "no published price" else "1")
    terms = {"reference": "T", "settle_day": TODAY, "calendar": house.NET * (difference == "no published price")}
    report = replace(venue_trade(settle_day=TODAY), calendar=house.NET)
    messages = [sale(**terms), purchase(**terms), report]
    signed = [world.signed(each, SIGNERS[each.by]) for each in (messages[::-1] if is_report_first else messages)]
    assert all(each.succeeded for each in world.block(*signed))
    house.run(world)
    assert world.free("alice", CASH) == 700


@pytest.mark.parametrize("has_charge", [False, True])
def test_a_seller_cannot_fail_without_penalty_by_a_charge_of_its_own(has_charge):
    """Alice lacks the shares. Her charge, which a permission bars, must not cost Bob his penalty."""
    world = fails.market()
    terms = Effect.DENY, RoleNumber(0), b"", (Instruct.code,), "", register_of(CASH), 200_000
    world.do(SetPermission(account("operator"), "size", *terms), "operator")
    trade = {"asset": SHARE, "quantity": 2_000, "price": 100_000, "calendar": "TARGET", "settle_day": TODAY}
    world.judged(with_legs(sale(**trade), *[leg("alice", "dave", CASH, 150_000)] * has_charge), "alice")
    send(world, paid := purchase(**trade))
    world.pass_days(1)
    assert state_of(world, paid) == "waiting" or [each[1] for each in fails.charges(world)] == [ALICE]


# Sides that name a venue, and no reference


def test_each_side_takes_the_fill_with_the_nearest_amount():
    """Bob has booked each fill exactly, and his sides are his consent. His tolerance must not strand one of them."""
    world, prices = with_venue("alice"), (702, 704, 700)
    send(world, *(replace(venue_trade(), reference=f"T{each}", legs=sale(price=each).legs) for each in prices))
    send(world, *(at_venue(purchase(f"P{each}", price=each, tolerance=2)) for each in prices))
    assert bought(world) == 21


def test_a_hold_on_a_report_in_doubt_reaches_its_trade():
    """Bob's hold was accepted, and he then learns that the report is his trade. It must not settle behind his back."""
    world = with_venue()
    send(world, sale(), purchase(), report := venue_trade())
    is_held = world.judged(SetHold(report.id, BOB, True), "bob")[0] == "ok"
    send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    assert bought(world) == (0 if is_held else 7)


def test_a_block_from_version_8_with_a_fee_is_allocated_after_its_firms_have_booked():
    """The firms' trade has the allocation's terms, and takes its place as for any later block."""
    world = with_venue(rules_version=8)
    send(world, block := venue_trade(*FEES))
    world.rules_version = 9
    send(world, *allocation_sides(reference="T/1"))
    assert (allocate(world, block, 4, 3), outcome(world)) == ("ok", (7, 12, 5))


# Reports to the regulator


@pytest.mark.parametrize("is_report_first", [True, False])
def test_the_feed_of_trades_names_the_venue_in_either_order(is_report_first):
    """A transaction report takes its venue from this feed. The trade was made there, whoever instructed first."""
    world = with_venue()
    messages = [sale(reference="T"), purchase(reference="T"), venue_trade()]
    send(world, *(messages[::-1] if is_report_first else messages))
    trade, _ = principal_of(world.books, messages[0].id)
    read = Reading(world.version, world.place, key("regulator").public_key)
    assert [each.venue for each in _Pricing(read).of_instruction(trade, Moment(1, 1))] == ["sse"]


@pytest.mark.parametrize("place", ["none", "venue", "in doubt"])
def test_a_side_that_waits_stops_the_other_firms_draft_of_both_sides(place):
    """Alice has booked the trade as a side. Bob's draft would enter it again, whatever her side waits for."""
    world, both = with_venue(), instruct("alice", sale().legs, "bob", reference="B", settle_day=TODAY + 2)
    send(world, *[venue_trade()] * (place == "in doubt"), at_venue(sale()) if place == "venue" else sale())
    world.refuse("already_booked", posting(world, both, Affirm(both.id, BOB, both.digest), by="bob"), "bob")


# The core


@pytest.mark.skipif(not core.compiled, reason="needs the compiled core")
@pytest.mark.parametrize("cause", ["passed hold", "three links"])
def test_an_affirmation_that_the_core_declines_bears_the_surcharge(monkeypatch, cause):
    """A block's work is bounded only if each simple transaction that runs in Python is charged for that."""
    world, paths = with_venue(), []
    if cause == "passed hold":
        send(world, trade := venue_trade())
        paid = purchase(reference="Y", quantity=9)
        world.do([paid, SetHold(paid.id, BOB, True), correction(replace(paid, reference="T"))], "bob")
        identifier = trade.id
    else:
        send(world, block := sale(reference="T"), purchase(reference="T"))
        allocate(world, block, 4, 3)
        sides = allocation_sides(reference="T/1")
        send(world, *sides, replace(venue_trade(), reference="T/1", legs=sides[0].legs))
        identifier = part_id(block.id, 1)
    watch_paths(monkeypatch, lambda is_surcharged, is_in_python, *_: paths.append((is_surcharged, is_in_python)))
    world.do(Affirm(identifier, BOB, state(world, identifier).legs_digest), "bob")
    assert paths in ([(True, True)], [(False, False)])
