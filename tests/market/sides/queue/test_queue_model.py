"""The product agrees with the model of the queue. ``python -m tests.market.sides.queue`` runs any seeds."""

from collections import Counter
from fractions import Fraction
from functools import partial

import pytest
import trio

from p2pledger.market.features.settlement.fails import corrections, late_matching, penalties
from p2pledger.market.features.settlement.queue import attempts, listing
from tests.market.sides.comparison import FindingError
from tests.market.sides.queue.comparison import play
from tests.market.sides.queue.market import create_market
from tests.market.sides.queue.scenarios import draw_scenario
from tests.sizes import sized

SITUATIONS = {
    "markets": ["real time", "gross", "gross without penalties"],
    "order decided by": ["priority", "settlement date", "entry", "size"],
    "settled": ["at the first attempt", "from the queue", "funding the next link", "in a pair", "with a sub-account"],
    "cancelled": ["pending", "failing"],
    "penalties": [
        "seller short",
        "buyer short",
        "hold",
        "both hold",
        "late entry",
        "late correction",
        "late affirmation",
    ],
    "prices": ["of the day", "older", "missing", "published late"],
    "corrections": ["followed", "paid penalty stands", "stopped at paid part"],
    "collections": ["in full", "in part", "from the broker", "over the limit", "no money"],
}

FAULTS = {
    "priority is ignored": (listing, "rank_in", lambda right, *each: b"\1" + right(*each)[1:]),
    "settlement date is ignored": (listing, "seniority", lambda right, *each: bytes(4) + right(*each)[4:]),
    "time of entry is ignored": (listing, "seniority", lambda right, key, row: right(key, row)[:4] + bytes(8) + key),
    "gridlock stays": (attempts, "resolve_gridlock", lambda *_: 0),
    "price is 0.1% high": (penalties, "with_amount", lambda right, row, price: right(row, price * Fraction("1.001"))),
    "late matching is free": (late_matching, "add_late_penalty", lambda *_: None),
    "corrections are ignored": (corrections, "with_amount", lambda right, row, price: row),
}
"""A function of the product, and its replacement, which gets the original as its first argument."""


@pytest.fixture(scope="module")
def market():
    return trio.run(create_market)


def play_seeds(market, seeds):
    counts = Counter()
    for seed in seeds:
        try:
            play(market, draw_scenario(seed), counts)
        except FindingError as error:
            error.add_note(f"seed {seed}")
            raise
    return counts


def test_seeded_days_in_a_gross_and_a_real_time_market(market):
    counts = play_seeds(market, [2, 4])
    assert counts["markets", "gross"] == counts["markets", "real time"] == 1
    assert counts["settled", "from the queue"]
    assert counts["penalties", "buyer short"]


@pytest.mark.slow
def test_seeded_days_reach_each_situation(market):
    counts = play_seeds(market, range(1, 1 + sized(25, full=2_000)))
    assert not [(section, name) for section, names in SITUATIONS.items() for name in names if not counts[section, name]]


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_an_injected_fault_is_detected(market, monkeypatch, fault):
    module, name, replacement = FAULTS[fault]
    monkeypatch.setattr(module, name, partial(replacement, getattr(module, name)))
    with pytest.raises(FindingError):
        play_seeds(market, range(1, 21))
