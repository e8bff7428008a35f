"""A command line builds only the command that it names."""

import pytest
from typer.main import get_command

from p2pledger.cli.app import app
from p2pledger.cli.usage import narrowed


def test_each_command_is_built_alone() -> None:
    names = list(get_command(app).commands)
    assert "look-through" in names
    for name in names:
        assert list(get_command(narrowed(app, [name, "--help"])).commands) == [name]


@pytest.mark.parametrize("arguments", [[], ["--help", "tx"], ["holdngs"]], ids=str)
def test_help_and_suggestions_see_every_command(arguments: list[str]) -> None:
    assert narrowed(app, arguments) is app
