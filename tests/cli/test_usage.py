"""A command line builds only the command that it names."""

import subprocess
import sys

import pytest
from typer.main import get_command

from p2pledger.cli.app import app
from p2pledger.cli.tree import build_app
from p2pledger.cli.usage import narrowed


@pytest.mark.slow
def test_each_command_is_built_alone() -> None:
    names = list(get_command(app).commands)
    assert "look-through" in names
    for name in names:
        assert list(get_command(narrowed(app, [name, "--help"])).commands) == [name]
        assert list(get_command(build_app([name, "--help"])).commands) == [name]


def test_a_command_imports_no_other_group() -> None:
    script = "import sys, p2pledger.cli.tree as tree; tree.build_app(['keys']); print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout.split()
    commands = [name for name in loaded if name.startswith("p2pledger.cli.") and name.count(".") == 3]
    assert commands == ["p2pledger.cli.operating.keys"]


@pytest.mark.parametrize("arguments", [[], ["--help", "tx"], ["holdngs"]], ids=str)
def test_help_and_suggestions_see_every_command(arguments: list[str]) -> None:
    assert narrowed(app, arguments) is app
    assert list(get_command(build_app(arguments)).commands) == list(get_command(app).commands)
