"""A block runs the oldest rule that no gate of its rules version has ended."""

from types import SimpleNamespace

import pytest

from p2pledger.market.versioned import VersionedRule, by_version
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate

EXPECTED = [(1, "oldest"), (7, "oldest"), (8, "older"), (9, "current"), (NEWEST_RULES, "current")]


def step(name):
    return lambda books, block, argument: (name, argument)


def rule(name):
    return SimpleNamespace(must_sign=None, execute=lambda books, operation, block: books.append(name))


@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize(("version", "expected"), EXPECTED)
def test_the_version_selects_steps_and_rules(version, expected, order):
    names = dict(order([(Gate.FIRMS_MATCH, "oldest"), (Gate.PLACE_OF_TRADE, "older")]))
    block, executed = SimpleNamespace(rules_version=version), []
    run = by_version(step("current"), before={gate: step(name) for gate, name in names.items()})
    assert run(None, block, 5) == (expected, 5)
    versioned = VersionedRule(rule("current"), before={gate: rule(name) for gate, name in names.items()})
    versioned.execute(executed, None, block)
    assert executed == [expected]


def test_two_frozen_rules_cannot_end_with_one_version():
    with pytest.raises(AssertionError, match="the same version"):
        by_version(step("current"), before={Gate.PLACE_OF_TRADE: step("one"), Gate.MARGIN_CALLS: step("other")})
