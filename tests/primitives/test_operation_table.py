"""The market's operations are imported on first use. Each case runs in a fresh interpreter."""

import subprocess
import sys

import pytest

from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.history import MAX_BUCKET

START = """
import sys
from p2pledger.primitives.chain import transactions as t, work
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.responses import history, queries, storage
"""


def market_modules_after(code):
    program = (
        f"{START}\n{code}\nprint(*[name for name in sys.modules if name.startswith('p2pledger.primitives.market.')])"
    )
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()


@pytest.mark.slow
def test_core_operations_import_none_of_the_market():
    code = "one = OPERATIONS_BY_NAME['pay'](bytes(32), bytes(32), 5); assert t.read_operation(one.values()) == one"
    assert market_modules_after(code) == []


@pytest.mark.slow
def test_a_market_module_does_not_import_the_others():
    assert market_modules_after("import p2pledger.primitives.market.escrow") == ["p2pledger.primitives.market.escrow"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        "assert type(t.OPERATIONS) is dict and t.OPERATIONS[253].__name__ == 'StopMarket'",
        "assert t.operation_with_code(253) is OPERATIONS_BY_NAME['stop_market'] and t.operation_with_code(0) is None",
        "assert list(OPERATIONS_BY_NAME.values()) == list(t.OPERATIONS.values())",
        "assert type(t.read_operation((52, bytes(32), bytes(32), bytes(32)))).__name__ == 'Affirm'",
    ],
)
def test_the_first_use_imports_the_market(code):
    assert "p2pledger.primitives.market.operations" in market_modules_after(code)


def test_a_movement_can_name_every_bucket():
    assert max(Bucket) == MAX_BUCKET
