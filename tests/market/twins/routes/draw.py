"""Draws a pair of routes and its hazards from a seed.

Consecutive seeds take the second route from ``ROUTES`` in turn, so that they cover every combination. The rest is
random.
"""

from itertools import product
from random import Random

from tests.market.twins.routes import hazards
from tests.market.twins.routes.hazards import AFTER, BEFORE, BETWEEN
from tests.market.twins.routes.pair import Pair
from tests.market.twins.routes.route import FORWARD_DAY, OWNERS, TRADE_DAY, WAYS, Route

_PRINCIPALS_ONLY = ("forward", "repo", "subscription")
"""A broker cannot enter these for a customer."""
_NO_SALES = {"repo", "subscription", "house trade"}
"""The ledger sees no sale between the two owners in these, so they meet only obstacles."""
ROUTES = tuple(
    Route(way, customers, registers, currencies)
    for registers, currencies, customers, way in product(
        (1, 2), (1, 2), ((), ("seller",), ("buyer",), ("seller", "buyer")), WAYS
    )
    if not (customers and way in _PRINCIPALS_ONLY) and not (way == "subscription" and registers == 2)
    if customers or way != "house trade"
)


def _obstacles(random):
    """Return hazards that may forbid the sale."""

    def side():
        return random.choice(list(OWNERS))

    def moment():
        return random.choice((BEFORE, BEFORE, BETWEEN, BETWEEN, AFTER))

    freeze = hazards.Freeze(side(), moment(), random.random() < 0.3)
    limit = random.choice((hazards.PartialFreeze, hazards.Clawback, hazards.TrustLimit, hazards.CreditLine))
    chances = {
        random.choice((freeze, freeze, hazards.Inheritance(side(), random.choice((BETWEEN, AFTER))))): 0.25,
        hazards.Bar(side(), moment(), random.choice((b"CSDC", b"CSDC", b"ICBC"))): 0.2,
        hazards.Sanction(side(), moment()): 0.08,
        hazards.Suspension(random.choice((BEFORE, BETWEEN))): 0.03,
        limit(side(), random.random() < 0.4): 0.35,
        hazards.BrokerDefault(side()): 0.15,
    }
    return [hazard for hazard, chance in chances.items() if random.random() < chance]


def _events(random):
    """Return hazards that change what the owners end with."""
    day, side = random.randint(TRADE_DAY, FORWARD_DAY), random.choice(list(OWNERS))
    dividend, coupon = hazards.Dividend(day, random.choice((None, TRADE_DAY, day))), hazards.Coupon(day)
    kind = random.choice(("split", "stock_dividend", "spin_off", "merger"))
    change = hazards.Reorganisation(random.randint(day, FORWARD_DAY), kind)
    seizure = hazards.BrokerSeizure(side, random.random() < 0.5)
    alone = dividend, dividend, coupon, change, hazards.Default(side), seizure
    return random.choice([[], [dividend, change], [dividend, coupon], *([each] for each in alone)])


def draw(seed):
    random, second = Random(seed), ROUTES[seed % len(ROUTES)]
    way = random.choice(list(WAYS))
    first = random.choice([each for each in ROUTES if each.way == way and each != second])
    drawn = _obstacles(random)
    if _NO_SALES.isdisjoint((first.way, second.way)):
        drawn = _events(random) + drawn
    return Pair(first, second, tuple(drawn), random.randint(2, 4))
