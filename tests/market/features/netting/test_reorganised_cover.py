"""Cover and late cycles in a reorganisation (docs/reference/protocol/netting.md, and corporate-actions.md)."""

import pytest

from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.netting.cover import Prices
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions.reorganising import announce, outturn, reorganise, terms_of
from tests.market.features.netting.house import NET, capped, house, trade
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH, account
from tests.market.trading import TODAY, at

ALICE, BOB = account("alice"), account("bob")


def test_a_mergers_money_at_another_bank_counts_as_cover_at_par():
    """Bob has pledged 10.00, and 100 shares for which the merger pays 1.00 each."""
    world = capped()
    world.do(Issue(OTHER_CASH, account("issuer"), 210_000), "cmbc")
    reorganise(world, terms_of(Kind.MERGER, outturn(OTHER_CASH, 1)))
    assert Prices.at(world.books, world.place, market_of(world.books, NET)).cover_value(BOB) == 11_000


@pytest.mark.parametrize(("allows_parts", "bonds", "cash"), [(False, 0, 0), (True, 10, 500)])
def test_a_cycle_that_an_outage_delays_past_a_record_date_settles_a_part_in_the_old_units(allows_parts, bonds, cash):
    """Alice has five of the ten bonds that she has sold. They are split two for one."""
    world = house(alice={BOND: 5}, bob={CASH: 1_000})
    world.do([AllowPartial(each, allows_parts) for each in (ALICE, BOB)], "alice", "bob")
    trade(world, "alice", "bob")
    announce(world, terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND))
    world.wait_until(at(TODAY + 1, 3))
    run(world, at(TODAY + 1, 4))
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (bonds, cash)
