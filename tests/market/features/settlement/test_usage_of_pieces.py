"""Limits and committed units of trades with several legs, parts or allocations (docs/market/credit-limits.md)."""

import pytest

from p2pledger.market.features.settlement.credit.usage import UseRow, commitments_of, draw_for_cycle
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, outturn, reorganise, terms_of, with_outturns
from tests.market.features.netting import house
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, DAVE, SSE, run
from tests.market.features.settlement.schedule import crowd
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, dvp, instruct, leg, lock, matched, state

BROKER = account("broker")
SIGNERS = "alice", "bob", "carol", "dave", "sse", "broker"
PARTS = AllowPartial(ALICE, True), AllowPartial(BOB, True)


def trade(**terms):
    return instruct("sse", dvp(quantity=60, price=600), origin=Origin.VENUE, **terms)


def allocation(identifier, block_account, heir, other):
    return AllocateBlock(identifier, block_account, BOND, (Allocation(heir, 60),), (SSE, other))


def used(world):
    return {(line.kind, line.account, line.asset): line.used for line in lines_of(world) if line.used}


@pytest.mark.parametrize(("ms", "is_agreed"), [(-1, True), (0, False)])
def test_a_commitment_is_no_consent_after_midnight_although_its_task_waits(ms, is_agreed):
    world, made = with_venue("bob", due_per_block=1), trade(settle_day=TODAY + 2)
    crowd(world, at(TODAY + 1, ms=-1), 2)
    world.do(CommitUnits(ALICE, SSE, BOND, 100), "alice")
    world.do(made, "sse", at_ms=at(TODAY + 1, ms=ms))
    assert state(world, made.id).is_agreed == is_agreed


def test_a_venue_cannot_reserve_committed_units_that_have_been_frozen():
    world = with_venue()
    world.do(CommitUnits(ALICE, SSE, BOND, 100), "alice")
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    world.refuse("order_stops", ReserveUnits(SSE, ALICE, BOND, 1), "sse")


def test_a_holder_without_a_reservation_ends_its_commitment_whether_or_not_the_venue_has_authority():
    world, made = with_venue("bob"), trade()
    world.do([CommitUnits(ALICE, SSE, BOND, 100), ReleaseUnits(ALICE, ALICE, SSE, BOND, 0), made], "alice", "sse")
    assert (world.free("alice", BOND), state(world, made.id).is_agreed) == (1_000, False)


def test_a_reservation_of_nothing_is_refused():
    with_venue().refuse("zero_amount", ReserveUnits(SSE, ALICE, BOND, 0), "sse")


def test_a_part_frees_a_venue_limit_for_its_reserved_units_too():
    world, made = with_venue(), trade()
    setup = SetLimit(SSE, ALICE, LimitKind.VENUE, BOND, 100), ReserveUnits(SSE, ALICE, BOND, 20)
    world.do([*setup, made, *PARTS, SettlePart(made.id, ALICE, BOND, 25)], *SIGNERS)
    assert used(world) == {("venue", ALICE, BOND): 35}


def test_a_part_takes_no_units_that_were_reserved_for_later_trades():
    """The trade has 20 reserved bonds, the venue reserves 30 more, and Alice keeps 5 free."""
    world, made = with_venue(), trade(settle_day=TODAY)
    reservations = ReserveUnits(SSE, ALICE, BOND, 20), made, ReserveUnits(SSE, ALICE, BOND, 30)
    world.do([*reservations, Transfer(ALICE, DAVE, BOND, 945), *PARTS], *SIGNERS)
    run(world, at(TODAY, 23, 59))
    assert world.free("bob", BOND) == 1_025


def test_the_committed_units_of_two_legs_from_one_holding_add_up():
    world = house.house(alice={BOND: 100}, bob={CASH: 600})
    made = house.traded([leg("alice", "bob", BOND, 60), leg("alice", "bob", BOND, 40), leg("bob", "alice", CASH, 600)])
    world.do([CommitUnits(ALICE, SSE, BOND, 100), made], "alice", "sse")
    row = state(world, made.id)
    [(_, units)] = commitments_of(world.books, made.id, row).values()
    assert (units, draw_for_cycle(world.books, world.place, made.id, row)) == (100, {BOND + ALICE: 100})
    house.run(world)
    assert world.free("bob", BOND) == 100


def test_the_buyers_allocation_does_not_count_against_a_limit_that_the_seller_got_later():
    world, made = with_venue(), trade(settle_day=TODAY + 2)
    line = SetLimit(BROKER, ALICE, LimitKind.CREDIT, BOND, 100)
    world.do([line, made, allocation(made.id, ALICE, DAVE, BOB)], *SIGNERS)
    world.do(SetLimit(BROKER, DAVE, LimitKind.CREDIT, BOND, 100), *SIGNERS)
    world.do(allocation(part_id(made.id, 1), BOB, CAROL, DAVE), *SIGNERS)
    assert used(world) == {("credit", ALICE, BOND): 60}


def test_the_outturn_of_an_allocation_counts_for_the_block_account_and_the_allocated_one():
    world, made = with_outturns(with_venue()), trade(settle_day=TODAY + 2)
    lines = [
        SetLimit(BROKER, each, LimitKind.CREDIT, asset, 999) for each in (ALICE, DAVE) for asset in (BOND, NEW_SHARE)
    ]
    world.do([*lines, made, allocation(made.id, ALICE, DAVE, BOB)], *SIGNERS)
    reorganise(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), asset=BOND))
    assert used(world) == {("credit", ALICE, NEW_SHARE): 120, ("credit", DAVE, NEW_SHARE): 120}


def test_a_leg_that_a_reverse_split_removes_leaves_no_usage():
    world = founded()
    world.do(SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, SHARE, 700), "bob")
    sale = matched(world, [leg("alice", "bob", SHARE, units) for units in (7, 6)], settle_day=TODAY + 2)
    world.do(lock(sale, "alice"), "alice")
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 1, 7)))
    run(world, at(TODAY + 2, 1))
    assert (world.free("bob", SHARE), used(world), [*world.books.rows(UseRow)]) == (1, {}, [])
