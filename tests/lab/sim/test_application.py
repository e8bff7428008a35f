"""The simulator with a user's application."""

import pytest

from p2pledger.lab.sim.run import run_seed
from tests.sizes import sized
from tests.source.modules import REPOSITORY

pytestmark = pytest.mark.slow

EXAMPLE = REPOSITORY / "examples/tickets.py"


def run_with(tmp_path, old, new):
    source = EXAMPLE.read_text()
    assert old in source
    (tmp_path / "planted.py").write_text(source.replace(old, new) + "import uuid\n")
    [violation] = run_seed(1, application=f"{tmp_path}/planted.py:Tickets").violations
    return str(violation)


@pytest.mark.parametrize("seed", range(1, sized(3, full=30)))
def test_the_example_keeps_its_invariant(seed):
    assert run_seed(seed, application=f"{EXAMPLE}:Tickets").violations == ()


def test_a_planted_nondeterminism_is_named(tmp_path):
    text = run_with(tmp_path, '"ticket": number}', '"ticket": number, "code": uuid.os.getpid()}')
    assert "not deterministic" in text
    assert "the key ('seat', " in text


def test_a_planted_bug_breaks_the_invariant(tmp_path):
    assert "every_ticket_is_paid" in run_with(tmp_path, 'ctx.store["owned", ctx.sender, seat] = number', "pass")
