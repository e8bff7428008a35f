"""Every numeric option and argument in the command tree refuses what is outside its range, before the command runs."""

import inspect
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest
import typer

from p2pledger.cli.app import app
from scripts.generate.commands import commands_of

UNBOUNDED = {"seed", "timeout", "wait"}
"""Any large value works: ``--timeout inf`` waits without a limit."""
SIGNED = {"seed", "skew_ms"}
ROOT = typer.main.get_command(app)


def number_type(hint: Any) -> type | None:
    """int or float, also inside of an optional or a list."""
    return hint if hint in (int, float) else next(filter(None, map(number_type, get_args(hint))), None)


def numeric_parameters() -> Iterator[tuple[list[str], Any, Any]]:
    for path, command, _ in commands_of(ROOT, ROOT.context_class(ROOT), "p2pledger"):
        hints = get_type_hints(inspect.unwrap(command.callback)) if command.callback else {}
        for parameter in command.params:
            if number_type(hints.get(parameter.name)):
                yield path.split()[1:], command, parameter


def bad_values(parameter: Any) -> list[object]:
    values: list[object] = ["nan", "-inf", "x"]
    if parameter.name not in UNBOUNDED:
        values += ["inf", 10**30, -(10**30)]
    if parameter.max is not None:
        values.append(parameter.max + 1)
    if parameter.min is not None:
        values.append(parameter.min - 1)
    elif parameter.name not in SIGNED:
        values.append(-1)  # The command has to refuse it.
    return values


def command_line(command: Any, tested: Any, value: object) -> list[str]:
    """The value for one parameter, and 1 for everything else that is required."""
    options, arguments = [], []
    for parameter in sorted(command.params, key=lambda each: each is not tested):
        if parameter.param_type_name == "option" and (parameter is tested or parameter.required):
            options.append(f"{parameter.opts[0]}={value if parameter is tested else 1}")
    for parameter in command.params:
        if parameter.param_type_name == "argument" and (parameter is tested or parameter.required):
            arguments.append(str(value) if parameter is tested else "1")
    return [*options, "--", *arguments]


@pytest.mark.slow
def test_a_number_out_of_range_is_refused_by_name(tmp_path: Path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("P2PLEDGER_DEBUG", raising=False)
    found, wrong = list(numeric_parameters()), []
    for path, command, parameter in found:
        names = {parameter.opts[0].lower(), parameter.name.replace("_", " "), (parameter.metavar or "?").lower()}
        for value in bad_values(parameter):
            line = [*path, *command_line(command, parameter, value)]
            with pytest.raises(SystemExit) as ended:
                ROOT.main(line, "p2pledger")
            error = capsys.readouterr().err.lower().partition("error:")[2]
            is_left_to_command = value == -1 and parameter.min is None
            if ended.value.code not in (2, 3) or not (is_left_to_command or any(name in error for name in names)):
                wrong.append((" ".join(line), ended.value.code, error))
    assert len(found) > 140
    assert wrong == []
