"""Charges that are added to a matched trade fall due once, and never stop it."""

from dataclasses import replace

import pytest

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.views.reports import cash_flows, exposure
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, SettlePart
from p2pledger.primitives.market.instructions import Cancel, Leg
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, RoleNumber, Tier
from p2pledger.primitives.responses.charges import InstructionCharges
from p2pledger.primitives.responses.views import InstructionStatement
from tests.market.closing import close
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.governance.council import enact
from tests.market.features.netting import house
from tests.market.features.netting.house import cleared
from tests.market.features.settlement.charging import add_duty
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, DAVE, allow, market, run, sold
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.reading.queries import asked
from tests.market.small_market import key
from tests.market.trading import TODAY, at, instruct, salt, state

COURT = account("court")


def owed(world):
    return [(row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Obligation)]


@pytest.mark.parametrize("is_late", [False, True], ids=["before settlement", "afterwards"])
def test_an_added_charge_is_paid_once(is_late):
    world = market()
    trade, before = sold(world, 12, 60_000), world.free("court", CASH)
    run(world, at(TODAY, 15 if is_late else 13))
    add_duty(world, trade, 300)
    assert world.free("court", CASH) - before == 300 * is_late
    run(world, at(TODAY + 2, 18))
    assert (world.free("bob", SHARE), world.free("court", CASH) - before, owed(world)) == (12, 300, [])


def test_the_unpaid_rest_is_owed_and_collected():
    world = market()
    world.do(Transfer(BOB, DAVE, CASH, world.free("bob", CASH) - 60_100), "bob")
    trade, before = sold(world, 12, 60_000), world.free("court", CASH)
    add_duty(world, trade, 300)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), world.free("court", CASH) - before) == (12, 100)
    assert owed(world) == [(BOB, COURT, 200)]
    world.do(Issue(CASH, BOB, 500), "icbc")
    run(world, at(TODAY, 16))
    assert (world.free("court", CASH) - before, world.free("bob", CASH), owed(world)) == (300, 300, [])


@pytest.mark.parametrize(
    ("versions", "has_part", "paid"),
    [
        pytest.param((10, 10), False, (0, 0), id="nothing has settled"),
        pytest.param((10, 10), True, (75, 5), id="a quarter has settled"),
        pytest.param((9, 10), True, (75, 5), id="before the upgrade"),
        pytest.param((9, 9), False, (0, 0), id="nothing, under version 9"),
        pytest.param((9, 9), True, (303, 20), id="a quarter, under version 9"),
    ],
)
def test_a_cancelled_trade_is_charged_for_its_parts(versions, has_part, paid):
    world = market()
    world.rules_version = versions[0]
    if has_part:
        allow(world)
    trade, before = sold(world, 4_000, 200_000), world.free("court", CASH)
    add_duty(world, trade, 303)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), world.free("court", CASH)) == (1_000 * has_part, before)
    world.rules_version = versions[1]
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert world.free("court", CASH) - before == paid[0]
    add_duty(world, trade, 20, ALICE)
    assert (world.free("court", CASH) - before, owed(world)) == (sum(paid), [])


def customers_of_bob(world, count, cash):
    """Return funded sub-accounts, for which Bob's keys sign."""
    enact(world, to.SetRoles(BOB, (RoleNumber.BROKER,)))
    world.do(RegisterAccount(BOB, BOB, CSDC, Tier.BROKER, AccountKind.OMNIBUS), "bob", "csdc")
    openings = [OpenSubAccount(BOB, salt(), account(name)) for name in ("carol", "dave", "broker")[:count]]
    world.do(openings, "bob")
    world.do([Issue(CASH, each.id, cash) for each in openings], "icbc")
    return [each.id for each in openings]


def test_an_account_with_its_own_keys_leaves_its_share_of_an_added_charge_to_the_block():
    world = market()
    world.do(Issue(CASH, fund := world.open("bob", "first"), 60_500), "icbc")
    trade, before = sold(world, 12, 60_000), world.free("bob", CASH)
    add_duty(world, trade, 301)
    world.do(AllocateBlock(trade, BOB, SHARE, (Allocation(fund, 12),), (ALICE,)), "bob", "alice", "first")
    run(world, at(TODAY, 15))
    assert world.books.holding(CASH, fund).free == 500
    assert (before - world.free("bob", CASH), world.free("court", CASH), owed(world)) == (301, 301, [])


@pytest.mark.parametrize("is_late", [False, True], ids=["before the allocation", "afterwards"])
def test_the_accounts_of_a_block_share_its_added_charges(is_late):
    world = market()
    funds = customers_of_bob(world, 3, 20_500)
    trade, before = sold(world, 12, 60_000), world.free("bob", CASH)
    if not is_late:
        add_duty(world, trade, 301)
    shares = tuple(Allocation(each, 4) for each in funds)
    world.do(AllocateBlock(trade, BOB, SHARE, shares, (ALICE,)), "bob", "alice")
    if is_late:
        add_duty(world, trade, 301)
    run(world, at(TODAY, 15))
    assert [world.books.holding(CASH, each).free for each in funds] == [400, 400, 399]
    assert (world.free("bob", CASH), world.free("court", CASH), owed(world)) == (before, 301, [])


def test_a_novated_trade_pays_its_added_charges_once():
    world = cleared()
    trade = house.trade(world, "alice", "bob")
    before = world.free("court", CASH)
    add_duty(world, trade, 30, ALICE)
    house.run(world)
    world.do(Issue(CASH, BOB, 1_000), "icbc")
    house.run(world, at(TODAY, 14))
    assert (world.free("bob", BOND), world.free("court", CASH) - before, owed(world)) == (10, 30, [])


@pytest.mark.parametrize(("rules_version", "paid_at_novation"), [(9, 30), (10, 0)])
@pytest.mark.parametrize("is_late", [False, True], ids=["before the novation", "afterwards"])
def test_after_a_novation_an_added_charge_is_paid_with_its_payers_side(is_late, rules_version, paid_at_novation):
    world = cleared()
    world.rules_version = rules_version
    trade, before = house.trade(world, "alice", "bob"), world.free("court", CASH)
    if not is_late:
        add_duty(world, trade, 30)
    house.run(world)
    if is_late:
        add_duty(world, trade, 30)
    assert state(world, side_id(trade, BOB)).is_open
    assert world.free("court", CASH) - before + sum(amount for *_, amount in owed(world)) == paid_at_novation
    world.do(Issue(CASH, BOB, 1_030), "icbc")
    house.run(world, at(TODAY, 14))
    assert (world.free("bob", BOND), world.free("court", CASH) - before, owed(world)) == (10, 30, [])


def test_a_charge_that_is_added_after_the_novated_side_has_settled_is_paid_at_once():
    world = cleared()
    trade, before = house.trade(world, "alice", "bob"), world.free("court", CASH)
    house.run(world)
    add_duty(world, trade, 30, ALICE)
    assert (state(world, side_id(trade, ALICE)).is_open, world.free("court", CASH) - before) == (False, 30)


@pytest.mark.parametrize("is_late", [False, True], ids=["before the allocation", "afterwards"])
def test_a_block_pays_for_its_own_part_and_its_allocations_share_the_rest(is_late):
    world = market()
    allow(world)
    funds = customers_of_bob(world, 2, 30_000)
    trade = sold(world, 12, 60_000)
    if not is_late:
        add_duty(world, trade, 302)
    world.wait_until(at(TODAY, 9))
    world.do(SettlePart(trade, BOB, SHARE, 3), "bob")
    before = world.free("bob", CASH)
    shares = Allocation(funds[0], 4), Allocation(funds[1], 5)
    world.do(AllocateBlock(trade, BOB, SHARE, shares, (ALICE,)), "bob", "alice")
    if is_late:
        add_duty(world, trade, 302)
    assert before - world.free("bob", CASH) == 75
    run(world, at(TODAY, 15))
    assert [world.books.holding(CASH, each).free for each in funds] == [10_000 - 100, 5_000 - 127]
    assert (world.free("court", CASH), owed(world)) == (302, [])


def test_the_settled_share_survives_a_split():
    world = market()
    allow(world)
    trade = sold(world, 4_000, 200_000)
    add_duty(world, trade, 800)
    run(world, at(TODAY, 15))  # A quarter settles.
    reorganise(world, MANDATORY["split"])
    [delivery, _] = legs_of(world.books, trade)
    world.do(Issue(SHARE, ALICE, delivery.amount // 3), "issuer")
    run(world, at(TODAY + 1, 15))  # And another.
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert delivery.amount != 3_000
    assert world.free("court", CASH) == 400
    assert world.row(Pieces, Pieces.key(trade)).agreed == (4_000, 200_000)


def test_exposure_and_the_cash_ladder_have_it_for_its_two_ends_only():
    world = market()
    add_duty(world, sold(world, 12, 60_000), 300)
    close(world)
    for name, flows in ("alice", [-12, 60_000]), ("bob", [12, -60_000, -300]), ("court", [300]):
        read = Reading(world.version, world.place, key(name).public_key)
        assert [each.amount for each in cash_flows(read, {account(name)})] == flows
        assert (300 in [each.amount for each in exposure(read)]) is (name != "alice")


def block_with_funds():
    """Return a market, a block of 12 shares whose buyer has stated a duty of 30, and its allocation to two funds."""
    world = market()
    funds = customers_of_bob(world, 2, 700)
    world.do(sale := booking(ALICE, BOB, "B", 12), "alice")
    world.do(booking(BOB, BOB, "B", 12, duty=30), "bob")
    return (
        world,
        funds,
        AllocateBlock(sale.id, BOB, SHARE, (Allocation(funds[0], 4), Allocation(funds[1], 8)), (ALICE,)),
    )


def booking(by, buyer, reference, quantity, duty=0):
    legs = [Leg(ALICE, buyer, SHARE, quantity), Leg(buyer, ALICE, CASH, 50 * quantity)]
    legs += [Leg(buyer, COURT, CASH, duty)] * bool(duty)
    made = instruct("alice", legs, "bob", reference=reference, calendar="TARGET")
    return replace(made, by=by, counterparty=BOB if by == ALICE else ALICE, own_reference=reference)


@pytest.mark.parametrize("duty", [0, 10], ids=["for the block", "for the allocation too"])
@pytest.mark.parametrize("is_early", [False, True], ids=["booked afterwards", "booked before"])
def test_an_allocation_pays_its_share_once(is_early, duty):
    world, funds, allocation = block_with_funds()
    steps = [
        (allocation, "bob", "alice"),
        (booking(ALICE, BOB, "B/1", 4), "alice"),
        (replace(booking(BOB, funds[0], "B/1", 4, duty), by=funds[0]), "bob"),
    ]
    for step in steps[::-1] if is_early else steps:
        world.do(*step)
    run(world, at(TODAY, 15))
    assert [world.books.holding(CASH, each).free for each in funds] == [490, 280]
    assert (world.free("court", CASH), owed(world)) == (30, [])


def test_a_firm_learns_nothing_of_the_other_firms_charges():
    world = market()
    allow(world)
    sale, purchase = booking(ALICE, BOB, "T", 2_000), booking(BOB, BOB, "T", 2_000, duty=77)
    sale = replace(sale, leg_count=3, legs=(*sale.legs, Leg(ALICE, DAVE, CASH, 54)))
    world.do(sale, "alice")
    world.do(purchase, "bob")
    close(world)
    for fee in 54, 27:
        for name, own, other, amounts in ("alice", sale, purchase, {fee}), ("bob", purchase, sale, {77}):
            for side in own, other:
                charges = asked(world, name, InstructionCharges, "instruction_charges", side.id)
                assert {each.amount for each in (*charges.own, *charges.added)} == amounts
                found = asked(world, name, InstructionStatement, "instruction", side.id)
                assert {each.amount for each in found.legs[2:]} <= amounts
                assert charges.positions == tuple(range(2, len(found.legs)))
                shown = replace(side, legs=tuple(Leg(x.giver, x.taker, x.asset, x.amount) for x in found.legs))
                assert found.digest in (shown.digest, bytes(32))
        run(world, at(TODAY, 15) + fee % 2)  # Half of it settles.
