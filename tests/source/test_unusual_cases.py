"""Business rules set no prices: the unusual cases of a simple transaction are all in two lists."""

import re
from functools import cache

from p2pledger.market.slow_paths import SlowPath
from tests.source.modules import PACKAGE, modules

MARKET = PACKAGE / "market"


@cache
def market_sources():
    return {path.relative_to(MARKET).as_posix(): path.read_text(encoding="utf-8") for path in modules(MARKET)}


def files_with(pattern):
    return {name for name, text in market_sources().items() if re.search(pattern, text)}


def test_only_the_predicates_decide_that_an_input_is_unusual():
    assert files_with(r"has_unusual_input|is_still_simple") == {"rule.py", "features/settlement/unusual.py"}
    assert files_with(r"\bUSUAL_[A-Z]") == {"features/settlement/unusual.py"}


def test_only_the_surcharges_ask_whether_a_transaction_is_unusual():
    assert files_with(r"\.(is_unusual|slow_path)\b") == {"rule.py", "execution/surcharges.py"}


def test_a_rule_reports_each_slow_path():
    reported = {name for text in market_sources().values() for name in re.findall(r"note\(SlowPath\.(\w+)", text)}
    assert reported == {path.name for path in SlowPath}
