"""Reports in doubt, where they meet retention, allocations, parts, splits and limits."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.matching.held_reports import HeldReport
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import Cancel, SetHold
from tests.market.credit_world import grant
from tests.market.features.corporate_actions import reorganising
from tests.market.features.settlement.places import FEES, outcome, send, with_legs
from tests.market.features.settlement.sides import ALICE, BOB, purchase, sale, sentences, venue_trade, with_venue
from tests.market.market_world import BOND, CASH
from tests.market.trading import TODAY, leg, state


def pair(**terms):
    return [made(reference="T", **terms) for made in (sale, purchase)]


def answer(world, report):
    send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))


@pytest.mark.parametrize("days", [0, 6])
def test_a_duty_that_an_allocation_has_paid_is_not_paid_again_for_its_retired_block(days):
    """The report of a block is in doubt. Bob allocates the block, and books the allocation with its duty of 5.

    If the firms answer at once, the duty is paid once. It must not be paid again if the block has retired by then.
    """
    world = with_venue(retention_days=1)
    send(world, block := sale(), purchase(), report := venue_trade(*FEES))
    world.do(AllocateBlock(block.id, BOB, BOND, (Allocation(BOB, 7),), (ALICE,)), "alice", "bob")
    send(world, with_legs(purchase("P1", reference=state(world, part_id(block.id, 1)).reference), FEES[1]))
    world.pass_days(days)
    answer(world, report)
    assert outcome(world) == (7, 12, 5)


@pytest.mark.parametrize("days", [0, 4])
def test_a_cancelled_trade_pays_no_charges_after_it_has_retired(days):
    """The firms cancel their trade, and a limit keeps its report from becoming one. They cancel the report too.

    Nothing has settled, so no charge is due, on whichever day they do that.
    """
    world, (sold, paid) = with_venue(retention_days=1), (sale(), purchase())
    grant(world, LimitKind.VENUE, "sse", "bob", CASH, 100)
    send(world, sold, paid, report := venue_trade(*FEES), Cancel(sold.id, ALICE), Cancel(paid.id, BOB))
    world.pass_days(days)
    answer(world, report)
    assert outcome(world) == (0, 0, 0)


@pytest.mark.slow
@pytest.mark.parametrize(("window", "settles_after", "days"), [(0, 2, 9), (5, 2, 9), (0, 14, 32)])
def test_a_report_pays_its_charges_until_its_deadline_although_the_window_has_passed(window, settles_after, days):
    """The firms answer within 20 business days of the settlement date, so the fee and the duty are still due.

    By then the duplicate window (0 means 30 days) has passed the trade date.
    """
    world, terms = with_venue(retention_days=1, duplicate_window_days=window), {"settle_day": TODAY + settles_after}
    send(world, sale(**terms), purchase(**terms), report := venue_trade(*FEES, **terms))
    world.pass_days(days)
    answer(world, report)
    rule = state(world, report.id).rule
    assert outcome(world) == (7, 12, 5), rule


@pytest.mark.quick_cases("settled")
@pytest.mark.parametrize("way", ["report first", "settled", "retired"])
def test_the_proceeds_cover_a_raised_fee_only_once(way):
    """Alice's sale brings 700, and her credit line allows 100 more. The firms state a fee of 700, the venue 1,400."""
    world = with_venue(retention_days=1)
    world.do(Issue(CASH, ALICE, 50_000), "icbc")
    grant(world, LimitKind.CREDIT, "broker", "alice", CASH, 100)
    report = venue_trade(leg("alice", "sse", CASH, 1_400))
    if way != "report first":
        send(world, with_legs(sale(), leg("alice", "sse", CASH, 700)), purchase())
    world.judged(report, "sse")
    if way != "report first":
        world.pass_days(6 if way == "retired" else 2.9)
        answer(world, report)
    assert outcome(world)[1] <= 800


@pytest.mark.parametrize("has_split", [False, True])
def test_a_fee_is_paid_once_after_a_part_and_a_split(has_split):
    """The firms and the venue state the same fee of 70. A part of 3 pays 30, and the bonds split while 4 are open.

    The firms' price is 701 and the venue's 700, so the report is in doubt. The firms say that it is their trade.
    """
    world, fee = reorganising.with_outturns(with_venue(retention_days=1)), leg("alice", "sse", CASH, 70)
    sold, paid = pair(price=701, settle_day=TODAY)
    sold = with_legs(sold, fee)
    parts = [AllowPartial(ALICE, True), AllowPartial(BOB, True), SettlePart(sold.id, ALICE, BOND, 3)]
    world.do([sold, paid, *parts, SetHold(paid.id, BOB, True)], "alice", "bob")
    send(world, report := venue_trade(fee, settle_day=TODAY))
    if has_split:
        reorganising.reorganise(
            world, reorganising.terms_of(reorganising.Kind.SPLIT, reorganising.outturn(BOND, 2), asset=BOND)
        )
    answer(world, report)
    world.do(SetHold(paid.id, BOB, False), "bob")
    assert outcome(world)[1] == 70


@pytest.mark.parametrize("has_part", [False, True])
@pytest.mark.parametrize("days", [0, 6])
def test_a_fee_that_was_stated_too_low_is_raised_after_a_part(days, has_part):
    """The firms state a fee of 7 and a price of 701, the venue 70 and 700. The venue's fee is due."""
    world = with_venue(retention_days=1)
    sold, paid = pair(price=701, settle_day=TODAY)
    sold, report = (
        with_legs(sold, leg("alice", "sse", CASH, 7)),
        venue_trade(leg("alice", "sse", CASH, 70), settle_day=TODAY),
    )
    parts = [AllowPartial(ALICE, True), AllowPartial(BOB, True), SettlePart(sold.id, ALICE, BOND, 3)]
    world.do([sold, paid, report, *parts * has_part], "alice", "bob", "sse")
    world.pass_days(days)
    answer(world, report)
    assert outcome(world) == (7, 70, 0)


@pytest.mark.parametrize("is_side_first", [True, False])
def test_a_side_in_doubt_is_told_of_the_retired_trade(is_side_first):
    """Alice's side names no place, and equals a venue's trade that has retired. Her task says so."""
    world = with_venue(retention_days=1)
    send(world, *[sale()] * is_side_first, venue_trade())
    world.pass_days(6)
    send(world, *[sale()] * (not is_side_first))
    assert any("it may be the retired trade" in each for each in sentences(world, ALICE)), sentences(world, ALICE)


@pytest.mark.quick_cases("another report")
@pytest.mark.parametrize("end", ["answered", "expired", "another report"])
def test_a_trade_retires_once_its_report_is_no_longer_in_doubt(end):
    world, (sold, paid) = with_venue(retention_days=1), pair()
    send(world, sold, paid, report := replace(venue_trade(), reference="U"))
    if end == "another report":
        send(world, venue_trade())
    else:
        world.pass_days(6)
        assert state(world, sold.id).final.time_ms
    if end == "answered":
        answer(world, report)
    world.pass_days(40 if end == "expired" else 6)
    assert [row for kind in (InstructionRow, HeldReport) for row in world.books.rows(kind)] == []
