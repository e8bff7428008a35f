"""Simulations that name a released rules version keep their meaning when a newer version is opened."""

from random import Random

from p2pledger.lab.sim.market import Market
from p2pledger.lab.sim.scenario import Scenario


def test_market_business_runs_under_rules_version_6():
    scenario = Scenario.draw(1, business=True, rules=6)
    assert (scenario.business, scenario.rules_version) == (True, 6)
    assert Market(1, 4, Random(1), business=True, rules=6).genesis.rules == 6


def test_every_seventh_seed_has_business_under_rules_version_6():
    assert [seed for seed in range(14) if Scenario.draw(seed, rules=6).business] == [6, 13]
