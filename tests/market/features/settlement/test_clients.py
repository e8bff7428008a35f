"""Accounts that both sides state are compared, and a side that a limit stops waits with its time of entry."""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Cancel, Leg
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, Tier
from p2pledger.primitives.responses.matching import TradeBreaks
from tests.market.features.netting import house
from tests.market.features.parties.customers import BROKER, CAROL, DAVE, open_sub, with_customer
from tests.market.features.settlement.fails import charges, market, run
from tests.market.features.settlement.sides import (
    ALICE,
    BOB,
    correction,
    purchase,
    sale,
    sentences,
    side,
    state_of,
)
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, at, salt, state

DEALER = account("dealer")
OVERDUE = {"asset": SHARE, "quantity": 500, "price": 2_000_000, "settle_day": TODAY, "calendar": "TARGET"}


def with_two_brokers():
    world = with_customer()
    old = {customer: open_sub(world, customer) for customer in (CAROL, DAVE)}
    world.do(RegisterAccount(DEALER, DEALER, account("csdc"), Tier.BROKER, AccountKind.OMNIBUS), "dealer", "csdc")
    openings = {customer: OpenSubAccount(DEALER, salt(), customer) for customer in old}
    world.do(list(openings.values()), "dealer")
    return world, old, {customer: opening.id for customer, opening in openings.items()}


def transfer(by, own, source, target):
    made = side(by, DEALER if by == BROKER else BROKER, own)
    return replace(made, legs=(Leg(source, target, BOND, 40),), leg_count=1)


@pytest.mark.parametrize("receiver", ["another customer", "the main account"])
def test_a_stated_client_matches_no_other_account(receiver):
    world, old, new = with_two_brokers()
    world.do(sent := transfer(BROKER, "OUT", old[CAROL], new[CAROL]), "broker")
    world.do(transfer(DEALER, "IN", BROKER, new[DAVE] if receiver == "another customer" else DEALER), "dealer")
    (found,) = seen(world, TradeBreaks, "trade_breaks", BROKER, b"").lines
    assert (state_of(world, sent), [(x.field, x.code) for x in found.differences]) == (
        "waiting",
        [("accounts", "SAFE")],
    )


def test_a_side_that_states_no_client_matches_the_other_firms_choice():
    world, old, new = with_two_brokers()
    world.do(sent := transfer(BROKER, "OUT", old[CAROL], DEALER), "broker")
    world.do(received := transfer(DEALER, "IN", old[CAROL], new[CAROL]), "dealer")
    world.pass_days(4)
    assert world.books.holding(BOND, new[CAROL]).free == 40
    assert (state(world, sent.id).clients, state(world, received.id).clients) == (b"", old[CAROL])


@pytest.mark.parametrize("number", range(4))  # The identifiers decide which side is found first.
def test_the_side_that_states_the_client_is_preferred(number):
    world, old, new = with_two_brokers()
    named = transfer(BROKER, f"A{number}", old[CAROL], new[CAROL])
    world.do([named, unnamed := transfer(BROKER, f"B{number}", old[DAVE], DEALER)], "broker")
    world.do([transfer(DEALER, f"IN{at}", BROKER, new[each]) for at, each in enumerate((CAROL, DAVE))], "dealer")
    assert state_of(world, named) == state_of(world, unnamed) == "matched"


@pytest.mark.parametrize("order", [1, -1])
def test_a_clearing_members_customer_trades_under_its_name(order):
    world = with_customer(house.house(bob={CASH: 700}))
    terms = {"calendar": house.NET, "settle_day": TODAY}
    sides = (
        (side(BROKER, BOB, "S", open_sub(world), **terms), "broker"),
        (side(BOB, BROKER, "P", BROKER, **terms), "bob"),
    )
    house.join(world, "bob", "broker")
    for made, signer in sides[::order]:
        world.do(made, signer)
    house.run(world)
    assert world.free("bob", BOND) == 7


def debtors(world):
    run(world, at(TODAY + 3, 18))
    assert world.free("bob", SHARE) == 500
    return {debtor for _, debtor, _, _ in charges(world)}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("resends", [False, True])
def test_sides_that_a_limit_stops_match_when_it_has_room(order, resends):
    world, bank = market(), account("icbc")
    world.do(SetLimit(bank, BOB, LimitKind.CREDIT, CASH, 100), "icbc", "bob")
    for made, signer in [(sale(**OVERDUE), "alice"), (purchase(**OVERDUE), "bob")][::order]:
        world.do(made, signer)
    assert [
        ["its match is refused: leg 1: credit" in task for task in sentences(world, party)] for party in (ALICE, BOB)
    ] == [[True], [True]]
    run(world, at(TODAY + 3, 9))
    world.do(SetLimit(bank, BOB, LimitKind.CREDIT, CASH, 10**9), "icbc", "bob")
    if resends:
        world.do(correction(sale(**OVERDUE)), "alice")
    assert ALICE not in debtors(world)


@pytest.mark.parametrize(("price", "debtor"), [(2_000_000, BOB), (2_000_001, ALICE)], ids=["unchanged", "changed"])
def test_a_rejected_side_keeps_its_time_of_entry_unless_its_terms_change(price, debtor):
    world, sold = market(), sale(**{**OVERDUE, "price": price})
    world.do(sold, "alice")
    run(world, at(TODAY + 3, 9))
    world.do([Cancel(sold.id, BOB), purchase(**OVERDUE)], "bob")
    world.do(correction(sale(**OVERDUE)), "alice")
    assert debtors(world) == {debtor}
