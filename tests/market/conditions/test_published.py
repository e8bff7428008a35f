"""A delayed fixing skips the values that were published after its time."""

import pytest

from p2pledger.market.conditions.published import Published
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.contracts import PublishValue
from tests.market.market_world import account, founded
from tests.market.trading import TODAY

FIRST, SECOND = account("auditor"), account("sse")


def fixed_rate(late_days, rules_version, waited_ms):
    """Both publishers had a value at the fixing's time. The first has then published so many later days."""
    world = founded(rules_version=rules_version)
    world.do([PublishValue(FIRST, "RATE", TODAY - 40, "1"), PublishValue(SECOND, "RATE", TODAY, "2")], "auditor", "sse")
    due_ms = world.now_ms + 1
    world.do([PublishValue(FIRST, "RATE", TODAY - age, "3") for age in range(late_days)], "auditor", at_ms=due_ms + 1)
    published = Published(books=world.books, publishers=(FIRST, SECOND), greatest_age=99)

    def rate(fixed):
        return fixed.value("RATE", TODAY * DAY, "a test") // ONE

    return published.fix(rate, due_ms, due_ms + waited_ms, lambda published_ms: published_ms + 10, rules_version)


@pytest.mark.parametrize(("rules_version", "late_days", "expected"), [(10, 32, 1), (10, 33, 3), (9, 32, 1), (9, 33, 2)])
def test_the_next_publisher_does_not_answer_for_one_with_too_many_late_values(rules_version, late_days, expected):
    assert fixed_rate(late_days, rules_version, waited_ms=11) == expected


def test_a_fixing_with_too_many_late_values_waits_for_its_retry():
    with pytest.raises(InvalidInput, match="RATE"):
        fixed_rate(33, 10, waited_ms=10)
