"""Only endless recursion in C uses all steps of a run, and no handler hides it."""

import subprocess
import sys
import textwrap
from importlib.metadata import version

import pytest

from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.validation import Sandbox
from tests.market.features.applications.files import write

CYCLES = "a, b = {}, {}\na['self'], b['self'] = a, b\n"


def sandbox_of(tmp_path, body, head=""):
    source = "class App(Application):\n    @transaction\n    def run(self, ctx: Context, text: str = '') -> str:\n"
    source += textwrap.indent(body, " " * 8)
    return Sandbox(["alice"], application=write(tmp_path / "a.py", f"{head}\n{source}"), check_determinism=False)


def test_a_trial_and_a_block_agree_on_a_deeply_nested_argument(tmp_path):
    body = "try:\n    json.loads(text)\nexcept ValueError, RecursionError:\n    return 'malformed'"
    sandbox, arguments = sandbox_of(tmp_path, body), {"by": "alice", "text": "[" * 32_000}
    assert sandbox.call("run", **arguments).value == "malformed"
    simulation = sandbox.simulate_call("run", **arguments)
    assert simulation.value == "malformed", simulation


SERIALISING = """
import pydantic
__requires__ = ["pydantic==VERSION"]

class Tree(pydantic.BaseModel):
    name: str

    @pydantic.field_serializer("name")
    def serialise(self, name):
        a, b = {}, {}
        a['self'], b['self'] = a, b
        return a in iter([b])
""".replace("VERSION", version("pydantic"))
HANDLERS = {
    "except*": "try:\n    a in iter([b])\nexcept* RecursionError:\n    pass\nreturn 'handled'",
    "generator": "def each():\n    try:\n        yield a in iter([b])\n    except Exception:\n        yield 1\n"
    "return str(list(each()))",
    "else and finally": "try:\n    pass\nexcept KeyError:\n    pass\nelse:\n    a in iter([b])\n"
    "finally:\n    return 'handled'",
    "second item": "with contextlib.suppress(RecursionError), contextlib.nullcontext(a in iter([b])):\n    pass\n"
    "return 'handled'",
    "library": "try:\n    Tree(name='').model_dump()\nexcept ValueError as error:\n    return str(error)",
}


@pytest.mark.slow
@pytest.mark.parametrize("name", HANDLERS)
def test_no_handler_hides_endless_recursion(tmp_path, name):
    sandbox = sandbox_of(tmp_path, CYCLES + HANDLERS[name], SERIALISING * (name == "library"))
    with pytest.raises(P2PLedgerError, match=r"steps|RecursionError"):
        print(sandbox.call("run", by="alice").value)


def test_a_method_may_handle_its_own_stack_overflow(tmp_path):
    body = "try:\n    raise RecursionError('Stack overflow in f')\nexcept RecursionError:\n    return 'handled'"
    assert sandbox_of(tmp_path, body).call("run", by="alice").value == "handled"


TRACED = """
import decimal, sys
from p2pledger.primitives.applications.isolation import _levels_left, run_isolated

def endless(*_):
    endless()

def observe(*_):
    return observe

def compare():
    a, b = {}, {}
    a["self"], b["self"] = a, b
    return a == b

def traced(tracer, function):
    sys.settrace(tracer)
    try:
        (lambda: function())()
    finally:
        sys.settrace(None)

for pair in (endless, compare), (observe, compare), (observe, endless):
    try:
        run_isolated(traced, pair, {}, decimal.Context(), None)
    except RecursionError:
        print(run_isolated(_levels_left, (), {}, decimal.Context(), None))
"""


@pytest.mark.slow
def test_endless_recursion_in_or_under_a_tracer_does_not_crash():
    levels = subprocess.run([sys.executable, "-c", TRACED], check=True, capture_output=True).stdout.split()
    assert len(levels) == 3
    assert len(set(levels)) == 1
