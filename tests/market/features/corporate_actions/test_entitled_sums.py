"""Sums of entitlements and of promised outturns (docs/reference/protocol/corporate-actions.md)."""

import pytest

from p2pledger.market.conditions.corporate_actions import Entitled
from p2pledger.market.conditions.holders import sum_of
from p2pledger.market.features.corporate_actions.entitlements import entitlement
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import Rounding
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, VOLUNTARY, announce, with_outturns
from tests.market.features.corporate_actions.servicing import announced, coupon, market, row_of
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at

ALICE, DAVE = account("alice"), account("dave")


@pytest.mark.parametrize(("each", "due"), [(2**63 - 1, U64_MAX - 1), (2**63, U64_MAX)])
def test_the_sum_that_is_due_stops_at_64_bits_across_batches(each, due):
    """Each of the two holders is recorded in a block of its own."""
    world = market(due_per_block=1)
    action = announced(world, per=1_000, amount=each)
    run(world, at(TODAY + 1, 0, 1))
    assert row_of(world, action).due == due


@pytest.mark.parametrize("is_exact", [False, True])
@pytest.mark.parametrize(("customer", "amount"), [(b"", 2), (ALICE, 1)], ids=["account", "customer"])
def test_a_customers_entitlement_is_rounded_down_whatever_the_terms(customer, amount, is_exact):
    terms = coupon(per=100, amount=150, rounding=Rounding.HALF_UP)
    assert entitlement(terms, Entitled(units=1, customer=customer), is_exact=is_exact) == amount


def test_an_election_that_a_seizure_reduces_keeps_the_promise_of_its_other_outturns():
    """Alice converts 300 shares, three for one. After the record date an order takes 30 of them."""
    world = with_outturns(market(due_per_block=1))
    world.do(SetHolderRules(account("csdc"), NEW_SHARE, most_holders=9), "csdc")
    run(world, at(TODAY, 1))
    crowd(world, at(TODAY + 1) - 1, 2)
    world.do(Elect(ALICE, announce(world, VOLUNTARY["conversion"]).id, SHARE, 300), "alice")
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=SHARE, quantity=730, target=DAVE)
    world.do(seizure, "regulator", "court", at_ms=at(TODAY + 1))
    assert sum_of(world.books, NEW_SHARE, ALICE).promised == 90
