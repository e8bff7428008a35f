"""The seeded checks hold under the newest rules, and find the faults of rules version 8."""

import pytest

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.close_outs import income, margin


@pytest.mark.slow
@pytest.mark.parametrize("check", [income.check, margin.check], ids=["income", "margin"])
def test_a_check_holds_and_fails_under_version_8(check):
    assert [finding for seed in range(1, 31) if (finding := check(seed, NEWEST_RULES))] == []
    assert any(check(seed, 8) for seed in range(1, 31))
