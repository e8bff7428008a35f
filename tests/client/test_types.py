"""A type checker accepts the Python examples of the documentation, and reports the mistakes in ``typed_*.py``."""

import os
import re
import subprocess
import sys
from pathlib import Path
from textwrap import indent

import pytest

from p2pledger import Ledger
from p2pledger.client.api.features.trading import OrderFields
from p2pledger.primitives.market.trading import EnterTradingOrder

REPOSITORY = Path(__file__).parents[2]
SETTINGS = "# mypy: allow-untyped-defs, allow-untyped-calls, allow-incomplete-defs\n"
CONTEXT = """\
# mypy: disable-error-code="name-defined"
import p2pledger.sync
async def fragment(ledger: {ledger}, client: p2pledger.Client, keypair: p2pledger.Keypair) -> None:
"""
"""What an example that is not run may take for granted."""


def examples():
    """Yield the page, the line and a program for each block of Python, and for each call of a ledger in a sentence."""
    for page in (REPOSITORY / "README.md", *sorted(REPOSITORY.glob("docs/**/*.md"))):
        text = page.read_text("utf-8")
        for found in re.finditer(r"^(.*)\n```python\n((?s:.*?))^```$|`(ledger\.\w+\(\"[^`]*)`", text, re.MULTILINE):
            mark, code = found[1] or "", found[2] or found[3]
            if mark != "<!-- runnable -->":
                ledger = "p2pledger.Ledger" if "await " in code else "p2pledger.sync.Ledger"
                code = CONTEXT.format(ledger=ledger) + indent(code, "    ")
            if "an excerpt of a source file" not in mark:
                yield page, text.count("\n", 0, found.start()) + 1, SETTINGS + code


@pytest.mark.slow
def test_mypy_accepts_the_documentation_and_reports_mistakes(tmp_path):
    for page, line, program in examples():
        name = re.sub(r"\W", "_", page.relative_to(REPOSITORY).as_posix())
        (tmp_path / f"{name}_{line}.py").write_text(program, "utf-8")
    programs = sorted(path.name for path in tmp_path.iterdir())
    assert len(programs) > 20
    planted = "typed_calls.py", "typed_applications.py"
    for name in planted:
        (tmp_path / name).write_bytes(Path(__file__).with_name(name).read_bytes())
    cache = REPOSITORY / "build" / "installed-types"  # Shared with tests/source/test_moved.py.
    command = [sys.executable, "-m", "mypy", "--strict", "--cache-dir", cache, *planted, *programs]
    installed = {**os.environ, "PYTHONPATH": str(REPOSITORY)}
    done = subprocess.run(command, cwd=tmp_path, env=installed, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_buy_and_sell_declare_every_field_of_an_order():
    for method in (Ledger.buy, Ledger.sell):
        declared = {*OrderFields.__annotations__, *method.__annotations__, "by", "side"}
        assert {field.name for field in EnterTradingOrder.form} <= declared
