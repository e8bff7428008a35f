"""An account's entries in a closed cycle are found with or without indexes, from any cursor."""

import pytest

from p2pledger.market.features.netting.cycles import CycleRow
from p2pledger.market.features.netting.records import entries_of
from p2pledger.market.reading.access import Reading
from tests.market.features.netting.house import house, run, trade
from tests.market.market_world import BOND, CASH, account
from tests.market.small_market import key


@pytest.mark.parametrize(("has_indexes", "others"), [(True, 0), (False, 1)])
def test_a_page_of_entries_begins_after_its_cursor(has_indexes, others):
    """Without indexes the cycle is scanned, so Carol's later purchase is read too."""
    world = house(alice={BOND: 30}, bob={CASH: 2_000}, carol={CASH: 1_000})
    trades = [trade(world, "alice", buyer) for buyer in ("bob", "bob", "carol")]
    run(world)
    read = Reading(world.version, world.place, key("sse").public_key)
    read.has_indexes = has_indexes
    cycle = next(world.books.rows(CycleRow))[0][1:21]
    first, *rest = (each for each, _ in entries_of(read, cycle, {account("bob")}))
    assert [each[29:61] for each in (first, *rest)] == trades[: 2 + others]
    assert [each for each, _ in entries_of(read, cycle, {account("bob")}, first)] == rest
