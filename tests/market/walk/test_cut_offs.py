"""Days full of fails pass the checks at each cut-off, and those checks find the faults of rules version 8."""

from collections import Counter

import pytest

from tests.market.walk.books.cut_offs import LEFT_OPEN, NO_PAYER, WRONG_PAYER
from tests.market.walk.failing_days import MARKETS, Days
from tests.sizes import sized


@pytest.mark.slow
def test_no_trade_is_left_open_and_each_fail_has_its_payer():
    counts = Counter()
    for seed in range(sized(20, full=1_000)):
        assert not Days(seed, counts).play(), f"seed {seed}"
    assert all(counts[f"markets: {kind}"] for kind in MARKETS)
    assert counts["cut-offs: fails whose payer was checked"] > 50


@pytest.mark.slow
@pytest.mark.parametrize("finding", [LEFT_OPEN, NO_PAYER, WRONG_PAYER])
def test_each_check_fails_on_version_8(finding):
    assert any(finding in each for seed in range(200) for each in Days(seed, Counter(), 8).play())


@pytest.mark.slow
def test_the_fails_of_version_8_pass_the_checks_after_the_upgrade():
    counts = Counter()
    for seed in range(sized(10, full=300)):
        assert not Days(seed, counts, 8, upgrades=True).play(), f"seed {seed}"
    assert counts["cut-offs: fails whose payer was checked"] > 10
