"""Who may allocate a block, and the bookings and charges that its allocations get (docs/market/charges.md)."""

import pytest

from p2pledger.primitives.market.fails import part_id
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    affirmation,
    allocation,
    as_text,
    cancellations,
    consents,
    instruction,
    legs_text,
    listed,
    market,
    pair,
    part,
    purchase,
    report,
    sale,
    send,
    status,
    statuses,
    taxes,
    upgrade,
    verdict,
)
from tests.market.market_world import CASH
from tests.market.trading import TODAY, state

PIECE = "a>b/1 4 shares, b/1>a 400"
"""The first allocation of ``SALE`` as 4 and 2 shares."""


def allocated(block):
    return allocation(block.id, b1=4, b2=2)


# Consent


@pytest.mark.parametrize(("shares", "expected"), [({"b": 6}, "ok"), ({"b": 4, "b1": 2}, "bad_part")])
def test_a_member_allocates_alone_only_to_its_own_account(shares, expected):
    world, block = market(), report(calendar="CASH", settle_day=TODAY + 1)
    send(world, block, consents("a"))
    assert verdict(world, allocation(block.id, agreed_by="", **shares)) == expected


def test_a_block_that_the_central_counterparty_has_only_entered_for_others_is_allocated():
    world, block = market(), instruction("dealer", "", calendar="CCP")
    send(world, block, affirmation(block, "a"), affirmation(block, "b"), allocated(block))
    assert legs_text(world, part_id(block.id, 1)) == PIECE


def test_an_equal_trade_of_the_firms_under_no_reference_does_not_stop_an_allocation():
    world, block, halves = market(), report(), pair(PIECE)
    send(world, block, *halves, allocated(block))
    assert statuses(world, halves[0], part_id(block.id, 1)) == ["matched", "matched"]


# Bookings


def test_a_cancelled_allocation_is_not_listed_again_when_a_firm_books_its_block():
    world, block = market(), report()
    send(world, block, allocated(block), cancellations(part_id(block.id, 1), "a", "b", "b/1", "sse"))
    send(world, sale(SALE, "T"))
    assert (status(world, part_id(block.id, 1)), part_id(block.id, 1) in listed(world)) == ("cancelled", False)


def test_a_firm_books_a_block_that_its_sender_has_allocated_to_another_party():
    world, block = market(), sale(SALE, "T")
    send(world, block, affirmation(block, "b"), allocation(block.id, "a", "b", c=6), bought := purchase(SALE, "T"))
    assert state(world, bought.id).pair == block.id


def test_a_firm_books_a_block_after_both_firms_have_booked_an_allocation():
    world, block, halves = market(), sale(SALE, "T"), pair(PIECE, "T/1", own="PIECE")
    send(world, block, affirmation(block, "b"), allocated(block), *halves, bought := purchase(SALE, "T"))
    assert statuses(world, *halves, bought) == ["linked"] * 3


def test_the_booking_of_a_block_reaches_an_allocation_that_has_settled_in_part():
    world, block = market(), report()
    send(world, block, consents("a", "b/1"), allocated(block), part(part_id(block.id, 1), 1))
    send(world, sale(SALE, "T"), further := sale(PIECE, own="FURTHER", venue=SSE), bought := purchase(PIECE, venue=SSE))
    assert statuses(world, further, bought) == ["waiting", "linked"]


def test_a_side_that_names_a_venue_takes_an_allocation_once_that_venue_reports_the_block():
    world, block, bought = market(), sale(SALE, "T"), purchase(PIECE, venue=SSE)
    send(world, bought, block, affirmation(block, "b", separate=True), allocated(block))
    assert status(world, bought) == "waiting"
    send(world, report())
    assert state(world, bought.id).pair == part_id(block.id, 1)


# Charges


def test_the_buyers_half_of_an_allocation_has_only_the_charges_that_it_stated():
    world, sold, bought = market(), sale(f"{SALE}, a>tax 6, b>tax 60"), purchase(f"{SALE}, b>tax 60")
    send(world, sold, bought, allocated(sold))
    assert legs_text(world, part_id(sold.id, 1)) == f"{PIECE}, a>tax 4, b/1>tax 40"
    assert legs_text(world, part_id(bought.id, 1)) == f"{PIECE}, b/1>tax 40"


@pytest.mark.parametrize(("stated", "paid"), [(10, 60), (40, 60), (50, 70)])
def test_an_allocation_gets_only_what_it_lacks_of_its_share_of_a_blocks_charge(stated, paid):
    world, block = market(), report()
    send(world, block, allocated(block), purchase(f"{PIECE}, b/1>tax {stated}", "T/1", own="PIECE"))
    send(world, purchase(f"{SALE}, b>tax 60", "T"))
    assert taxes(world) == paid


def test_two_charges_to_one_payee_are_not_shared_out_again_with_a_third():
    world, block = market(), report()
    send(world, block, purchase(f"{SALE}, b>tax 60, b>tax 30", "T"), allocated(block), sale(f"{SALE}, a>tax 6", "T"))
    assert taxes(world) == 96


def test_the_charges_that_an_allocations_part_has_paid_are_not_added_again():
    world, block = market(), report(f"{SALE}, b>tax 60")
    send(world, block, consents("a", "b/1"), allocated(block), part(part_id(block.id, 1), 1))
    send(world, sale(f"{SALE}, a>tax 6", "T"))
    assert taxes(world) == 66


def test_an_allocation_pays_no_share_of_a_rebate_to_itself():
    world, block = market(), report()
    send(world, block, allocated(block), purchase(f"{SALE}, b>b/1 60", "T"))
    shares = [as_text(state(world, part_id(block.id, number)).added_charges) for number in (1, 2)]
    assert shares == ["", "b/2>b/1 20"]


def test_a_block_that_was_allocated_under_version_8_pays_a_late_charge_itself():
    world, block = market(8), report()
    send(world, block, allocated(block))
    upgrade(world)
    send(world, purchase(f"{SALE}, b>tax 60", "T"))
    assert (world.free("tax", CASH), taxes(world)) == (60, 60)


def test_the_settled_share_of_a_trade_from_version_9_follows_from_its_quantity():
    world, fill = market(9), report("b>a 600, a>b 6 shares")
    send(world, fill, purchase(f"{SALE}, b>tax 60", "T"), consents("a", "b"), part(fill.id, 2))
    upgrade(world)
    send(world, cancellations(fill.id, "a", "b", "sse"))
    assert taxes(world) == 20
