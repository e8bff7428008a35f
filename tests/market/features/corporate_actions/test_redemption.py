"""A bond is paid back: free units at once, all others when the right upon them has ended."""

from __future__ import annotations

from typing import Any

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.custody import beneficiaries_of, misallocations
from p2pledger.market.conditions.holders import miscounts
from p2pledger.market.conditions.instruments import circulating
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transfer
from p2pledger.primitives.market.actions import Rounding
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instruments import Describe, Nature, SetHolderRules
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.responses.views import Actions, Income
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import (
    AT_PAR,
    ISSUER,
    announced,
    called,
    coupon,
    fund,
    gains,
    market,
    money_of,
    row_of,
    run_to,
    told,
)
from tests.market.market_world import BOND, BOND_ACROSS, CASH, OTHER_CASH, World, account
from tests.market.trading import TODAY, at, dvp, lock, matched, salt

ALICE, BOB, CAROL, DAVE, CSDC = map(account, ("alice", "bob", "carol", "dave", "csdc"))


@pytest.mark.parametrize("budget", [1, 1_024])
def test_the_last_coupon_and_the_principal_are_paid_and_the_bond_is_gone(budget: int) -> None:
    world = market(due_per_block=budget)
    world.do(Describe(CSDC, BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 0, 1, 0, "CN"), "csdc", "issuer")
    world.refuse("inactive", Transfer(ALICE, BOB, BOND, 1), "alice")
    action, before = called(world), money_of(world)
    fund(world, announced(world))
    run_to(world, at(TODAY + 1))
    assert gains(world, before) == {"alice": 25_000, "bob": 25_000}
    assert (row_of(world, action).status, circulating(world.books, BOND)) == (ActionStatus.PAID, 0)
    assert (world.free("issuer", CASH), world.holding("issuer", CASH).locked) == (50_000, 0)


def test_encumbered_units_are_paid_to_whoever_has_them_when_they_come_free() -> None:
    world = market()
    escrow = OpenEscrow(ALICE, salt(), BOND, 200, CAROL, after_ms=at(TODAY + 3), expires_ms=at(TODAY + 10))
    world.do([Lock(ALICE, BOND, 100, DAVE), escrow], "alice")
    legs = dvp(quantity=300)
    world.do(lock(matched(world, legs, settle_day=TODAY + 5), "alice"), "alice")
    freeze = by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=50)
    world.do(freeze, "regulator", "court")
    action, before = called(world), money_of(world)
    run_to(world, at(TODAY + 1))
    assert gains(world, before) == {"alice": 3_500, "bob": 10_000}
    assert told(world, Actions, "actions", BOND).lines[0].next.startswith("650 units are left")
    assert [line.amount for line in told(world, Income, "income", ALICE).lines] == [6_500]
    world.do(by_authority(power=Power.CLAWBACK, account=ISSUER, asset=CASH, target=CSDC), "regulator", "court")

    before, price = money_of(world), legs[1].amount
    world.do(FulfilEscrow(escrow.id), "carol", at_ms=at(TODAY + 3))
    run_to(world, at(TODAY + 4))
    run_to(world, at(TODAY + 5))
    assert gains(world, before) == {"carol": 2_000, "alice": price, "bob": 3_000 - price}

    before = money_of(world)
    world.do(Release(ALICE, BOND, 100, DAVE), "dave")
    run_to(world, at(TODAY + 6))
    assert gains(world, before) == {"alice": 1_000}
    world.do(by_authority(power=Power.RELEASE, lifts=freeze.id), "regulator", "court")
    run_to(world, at(TODAY + 7))
    assert gains(world, before) == {"alice": 1_500}
    assert (row_of(world, action).status, row_of(world, action).paid) == (ActionStatus.PAID, 20_000)
    assert world.free("csdc", CASH) == 80_000, "the issuer's creditor gets what is left over, and no more"


def test_units_change_hands_after_the_record_day_but_none_enter_or_leave_the_register() -> None:
    world = market()
    links = [AgreeLink(b"CSDC", b"CCDC", BOND[:12], 1_000), AgreeLink(b"CCDC", b"CSDC", BOND[:12], 1_000)]
    world.do([*links, Issue(BOND_ACROSS, ALICE, 5)], "csdc", "ccdc", "issuer")
    action, before = called(world, payment_day=TODAY + 3, per=3, amount=10), money_of(world)
    run_to(world, at(TODAY + 1))
    matured = "DE0005140008@CSDC has matured"
    world.refuse("inactive", Issue(BOND, ALICE, 1), "issuer", rule=matured)
    for source, target in ((BOND, BOND_ACROSS), (BOND_ACROSS, BOND)):
        world.refuse("inactive", Cross(ALICE, source, target[12:], 1, salt()), "alice", rule=matured)
    world.do(Transfer(ALICE, CAROL, BOND, 2), "alice")
    run_to(world, at(TODAY + 3))
    assert gains(world, before) == {"alice": 3_326, "bob": 3_333, "carol": 6}
    assert (row_of(world, action).due, world.free("issuer", CASH)) == (6_666, 100_000 - 6_665)
    again = coupon(**AT_PAR, record_day=TODAY + 5, payment_day=TODAY + 6)
    world.refuse("bad_action", again, "issuer", "csdc", rule="it has matured")


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        ({"rounding": Rounding.HALF_UP}, "a redemption has no rate, and is rounded down"),
        ({}, "another redemption is announced: withdraw it first"),
        ({"asset": OTHER_CASH}, "the issuer announces what his asset pays"),
    ],
)
def test_what_does_not_fit_is_refused_by_name(terms: dict[str, Any], rule: str) -> None:
    world = market()
    called(world)
    assert world.judged(coupon(**AT_PAR | terms), "issuer", "csdc", "cmbc")[2] == rule


def pooled(world: World) -> bytes:
    """An omnibus account of the broker with 600 bonds: 301 are carol's, 201 dave's."""
    pool = world.open("broker", "pool")
    world.do(RegisterAccount(pool, account("broker"), CSDC, Tier.BROKER, AccountKind.OMNIBUS), "broker", "csdc", "pool")
    world.do([SetHolderRules(CSDC, BOND, most_holders=10), Transfer(ALICE, pool, BOND, 600)], "csdc", "alice")
    world.do([Allocate(pool, b"", CAROL, BOND, 301), Allocate(pool, b"", DAVE, BOND, 201)], "broker")
    return pool


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("blocks_before", range(7))
def test_customers_of_the_record_day_get_their_part_of_a_coupon(blocks_before: int) -> None:
    """One holder is written down in a block; shares change before, while and after their turn comes."""
    world = market(due_per_block=1)
    pool = pooled(world)
    action = announced(world, amount=155, rounding=Rounding.HALF_UP)
    fund(world, action)
    world.now_ms = at(TODAY + 1)
    for _ in range(blocks_before):
        world.outcome(())
    changes = [
        Allocate(pool, CAROL, BOB, BOND, 301),
        Allocate(pool, DAVE, b"", BOND, 200),
        Transfer(pool, BOB, BOND, 250),
    ]
    world.do(changes, "broker", "pool")
    run_to(world, world.now_ms)
    assert dict(beneficiaries_of(world.books, pool, CASH)) == {CAROL: 4_665, DAVE: 3_115}
    assert world.books.holding(CASH, pool).free == 9_300
    assert row_of(world, action).paid == row_of(world, action).due == 31_000


@pytest.mark.parametrize("budget", [1, 1_024])
def test_customers_are_redeemed_each_for_himself(budget: int) -> None:
    world = market(due_per_block=budget)
    pool = pooled(world)
    freeze = by_authority(power=Power.FREEZE, party=DAVE, catches_later=True)
    world.do(freeze, "regulator", "court")
    called(world)
    run_to(world, at(TODAY + 1))
    assert dict(beneficiaries_of(world.books, pool, CASH)) == {CAROL: 3_010}
    assert dict(beneficiaries_of(world.books, pool, BOND)) == {DAVE: 201}
    world.do(by_authority(power=Power.RELEASE, lifts=freeze.id), "regulator", "court")
    run_to(world, at(TODAY + 2))
    assert dict(beneficiaries_of(world.books, pool, CASH)) == {CAROL: 3_010, DAVE: 2_010}
    assert (world.books.holding(CASH, pool).free, circulating(world.books, BOND)) == (6_000, 0)
    assert miscounts(world.books) == misallocations(world.books) == []
