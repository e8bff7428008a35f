"""Reorganisations of free units: amounts, elections, funding, and the closed register."""

import pytest

from tests.ledger.market.market_world import CASH, SHARE, founded
from tests.ledger.market.reorganising import MANDATORY, NEW_SHARE, reorganise, with_outturns


def held(world, name):
    return tuple(world.holding(name, asset).total for asset in (SHARE, NEW_SHARE, CASH))


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("split", (2_000, 0, 50_000)),
        ("reverse_split", (142, 0, 50_534)),
        ("stock_dividend", (1_111, 0, 50_033)),
        ("spin_off", (1_000, 285, 50_357)),
        ("merger", (0, 428, 175_285)),
        ("cash_merger", (0, 0, 300_000)),
        ("forced_conversion", (0, 333, 50_133)),
        ("lapse_of_rights", (0, 0, 50_000)),
    ],
)
def test_each_holder_gets_its_outturns(name, expected):
    world = with_outturns(founded())
    reorganise(world, MANDATORY[name])
    assert held(world, "alice") == held(world, "carol") == expected
    assert world.holding("issuer", CASH).locked == world.holding("issuer", NEW_SHARE).locked == 0
