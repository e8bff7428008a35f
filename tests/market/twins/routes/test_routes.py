"""The twin runs by route find the known faults of rules version 6, and none under the newest rules."""

from dataclasses import astuple
from itertools import combinations

import pytest

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.twins.routes import hazards
from tests.market.twins.routes.differences import Legitimate
from tests.market.twins.routes.draw import ROUTES, draw
from tests.market.twins.routes.hazards import Coupon, CreditLine, Default, Freeze, Sanction
from tests.market.twins.routes.pair import Pair, candidates, play
from tests.market.twins.routes.route import Route
from tests.market.twins.shrink import shrink

KNOWN_FAULTS = {
    # The seed, and the hazards and the faulty route to which it shrinks. Search again if you change ``draw.py``.
    "a freeze misses an omnibus customer": (14138, ["Freeze"], Route(customers=("seller",))),
    "a barred party trades by offer": (10582, ["Bar"], Route(way="offer")),
    "a barred party trades by forward": (1555, ["Bar"], Route(way="forward")),
    "a repo counts yuan as dollars": (29, [], Route(way="repo", currencies=2)),
}


@pytest.mark.parametrize("fault", KNOWN_FAULTS)
def test_a_random_seed_finds_a_known_fault_of_version_6(fault):
    seed, kinds, route = KNOWN_FAULTS[fault]
    pair, findings = shrink(draw(seed), 6, play, candidates)
    assert [type(each).__name__ for each in pair.hazards] == kinds
    assert {pair.first, pair.second} == {Route(), route}
    assert f"{route}: forbidden, but settled" in findings if kinds else findings


def test_consecutive_seeds_cover_the_routes_of_a_sale_pairwise():
    drawn = [draw(seed).second for seed in range(1_000, 1_000 + len(ROUTES))]
    sales = [astuple(each) for each in drawn if each.way not in ("forward", "repo", "subscription")]
    for (first, count), (second, other_count) in combinations(enumerate((5, 4, 2, 2)), 2):
        assert len({(each[first], each[second]) for each in sales}) == count * other_count


NEEDS = {
    Legitimate.NO_CREDIT: (Route("later instruction"), CreditLine("buyer", forbids=True)),
    Legitimate.SETTLEMENT_DATE: (Route("later instruction"), Coupon(2)),
    Legitimate.CLOSE_OUT: (Route("forward"), Default("seller")),
    Legitimate.ENTRY: (Route(registers=2), Sanction("seller")),
    Legitimate.NO_SALE: (Route("subscription"), Freeze("seller")),
}


@pytest.mark.parametrize("difference", Legitimate)
def test_each_legitimate_difference_occurs_and_is_counted(difference):
    route, hazard = NEEDS[difference]
    result = play(Pair(Route(), route, (hazard,)), NEWEST_RULES)
    assert result.findings == []
    assert [name for section, name in result.counts if section == "legitimate"] == [difference.name]


def test_a_printed_pair_is_python():
    for pair in map(draw, range(50)):
        assert eval(repr(pair), {**vars(hazards), "Pair": Pair, "Route": Route}) == pair
