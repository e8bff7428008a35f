"""A metered call has the same steps and results in every version of Python, and its guards know the newest."""

import importlib
import json
import sys
from pathlib import Path

import pytest

from p2pledger import InvalidInput, Refused
from p2pledger.engine.directory.applications import read_application
from p2pledger.primitives.applications.metering import calls, prices
from tests.market.features.applications import transcript
from tests.market.features.applications.expressions import CLASS, start
from tests.market.features.applications.files import write


@pytest.mark.slow
def test_each_snippet_has_its_recorded_steps_and_result():
    """Python 3.11 to 3.14 have agreed on each snippet that they can run."""
    assert transcript.record_transcript() == json.loads(Path(__file__).with_name("transcript.json").read_text())


def test_the_guards_know_each_function_by_the_name_that_this_python_gives_it():
    """A function that Python renames would lose its price, and could then hold up every block."""
    tables = [each for each in vars(calls).values() if isinstance(each, frozenset | set | dict)]
    listed = {name for table in (*tables, prices.FUNCTION_PRICES) for name in table if "." in name}
    listed |= {f"re.{name}" for name in calls._PATTERN_FUNCTIONS}
    for dotted in listed - {"datetime.now", "datetime.today", "datetime.utcnow", "posix.getrandom", "re.scanner"}:
        module, _, name = dotted.partition(".")
        assert calls._identify(getattr(importlib.import_module(module), name))[1] in listed, dotted


@pytest.mark.parametrize(
    ("head", "value"),
    [
        ("type Price = int | None", "str(Price.__value__)"),
        ("def kind(): return int\nclass Row:\n    price: kind()", "list(Row.__annotations__)"),
        ("def kind(): return int\ndef pay(price: kind()): pass", "list(pay.__annotations__)"),
        ("def kind(): return int\nclass Box[T: kind()]: pass", "Box.__type_params__[0].__bound__ is int"),
        ("lazy import rates", "rates.FEES"),
        ("lazy from rates import FEES", "FEES"),
        ("__lazy_modules__ = ['rates']\nfrom rates import FEES", "FEES"),
    ],
)
def test_the_first_call_does_not_pay_for_what_python_defers(tmp_path, head, value):
    (tmp_path / "rates.py").write_text("FEES = [each * 2 for each in range(9)]\n")
    sandbox, steps = start(tmp_path, head, value), set()
    for _ in range(2):
        sandbox.call("run", by="alice")
        steps.add(sandbox._outcome.application_usage.steps["run"])
    assert len(steps) == 1


@pytest.mark.parametrize(
    ("head", "value", "why"),
    [
        ("lazy from rates import FEES", "FEES.append(1)", "outlives the call"),
        ("lazy from rates import environ", "environ.get('FEE')", "depends on its machine"),
    ],
)
def test_a_lazy_import_is_guarded_like_any_other(tmp_path, head, value, why):
    (tmp_path / "rates.py").write_text("lazy from os import environ\nFEES = []\n")
    with pytest.raises(Refused, match=why):
        start(tmp_path, head, value).call("run", by="alice")


def test_an_import_happens_at_once_in_a_process_whose_imports_are_all_lazy(tmp_path):
    application, mode = write(tmp_path / "a.py", "from json import missing" + CLASS.format(1)), sys.get_lazy_imports()
    sys.set_lazy_imports("all")
    try:
        with pytest.raises(InvalidInput, match="cannot import name 'missing'"):
            read_application(application)
    finally:
        sys.set_lazy_imports(mode)


@pytest.mark.parametrize(
    ("head", "value", "why"),
    [
        ("", "t'{ctx.time_ms}'.strings", "template string in line 8 cannot be metered"),
        ("from string.templatelib import Template", "Template('a').strings", "builds a template string"),
        ("import sys", "sys.set_lazy_imports('all')", "with sys.set_lazy_imports"),
        ("from compression import zstd", "zstd.open('rates')", "reads a file"),
        ("import warnings", "warnings.simplefilter('error')", "a setting of the whole process"),
        ("", "__lazy_import__('os')", "loads code"),
    ],
)
def test_a_feature_that_cannot_be_guarded_is_refused_by_name(tmp_path, head, value, why):
    with pytest.raises(InvalidInput, match=why):
        start(tmp_path, head, value)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("repr(sum([0.1] * 10))", "0.9999999999999999"),
        ("int(sum(each / 10 for each in [1] * 10))", 0),
        ("[sum([1e100, 1, -1e100], start=1) == 0, sum([[1], [2]], []), sum([], 7)]", [True, [1, 2], 7]),
    ],
)
def test_a_version_of_rules_9_adds_floats_as_in_python_3_11(tmp_path, value, expected):
    assert start(tmp_path, "", value, rules=9).call("run", by="alice").value == expected
