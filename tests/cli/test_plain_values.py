"""A value that is converted without Typer's validator is the value that Typer gives."""

from pathlib import Path
from typing import get_type_hints

from typer.main import get_command

from p2pledger.cli.plain_values import convert_plain_values
from p2pledger.cli.tree import build_app

TEXTS = ["", "broker-1", "北京", " a ", "a\nb", "\udcff", "-", ".", "a//b/", "true", "nan", "inf", "1e3", "1_0", "٣"]
TEXTS += ["0", "1", "007", "-1", "40", "41", "1000", "1001", "0.05", "0.1", "1.0", "2.5", "65536", "9" * 15, "9" * 30]


def commands_below(command):
    yield command
    for name in command.list_commands(None) if hasattr(command, "list_commands") else ():
        if not (member := command.get_command(None, name)).hidden:
            yield from commands_below(member)


def result_of(process, *arguments):
    try:
        return repr(process(*arguments))
    except Exception as error:
        return type(error), str(error)


def test_every_parameter_converts_as_typer_does(tmp_path: Path) -> None:
    unreadable = tmp_path / "unreadable"
    unreadable.touch(0)
    compared = set()
    for command in commands_below(get_command(build_app())):
        context = command.context_class(command)
        convert_plain_values(command, context)
        hints = get_type_hints(command.callback) if command.callback else {}
        for parameter in (each for each in command.params if each.callback is None):
            limits = (
                getattr(parameter, name, None) for name in ("metavar", "min", "max", "required", "default", "nargs")
            )
            if (declaration := repr((hints.get(parameter.name), *limits))) in compared:
                continue
            compared.add(declaration)
            values = [*TEXTS, str(tmp_path), str(unreadable)]
            if parameter.multiple or parameter.nargs == -1:
                values = [(), *((each,) for each in values), *(["1", each] for each in values)]
            for value in (None, parameter.get_default(context), *values):
                expected = result_of(type(parameter).process_value, parameter, context, value)
                assert result_of(parameter.process_value, context, value) == expected, (command.name, parameter.name)
    assert len(compared) > 100
