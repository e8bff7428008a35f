"""The parsing of a command that is generated from an operation. ``notation/options.py`` names its options."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from typer.core import TyperCommand

SWITCH: Final = "[on|off]"
"""The placeholder of a switch. ``OperationCommand`` lets an option with this placeholder stand without a value."""


class OperationCommand(TyperCommand):
    """A generated command. It reads a switch without a value as on, and names the option of a field."""

    options_by_field: Mapping[str, str]
    """The option of each field, by the field's own name written as an option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        options: dict[str, Any] = {name: option for option in self.get_params(ctx) for name in option.opts}
        words, rest = [], list(args)
        while rest:
            words.append(word := rest.pop(0))
            name, equals, _ = word.partition("=")
            option = options.get(name)
            if option is None and name in self.options_by_field and not ctx.resilient_parsing:
                advice = "Leave it out, or reverse the command with" if name == "--on" else "Use"
                ctx.fail(f"No such option: {name}. {advice} {self.options_by_field[name]}.")
            if option is None or equals or option.is_flag:
                continue
            if option.metavar == SWITCH and (not rest or rest[0].startswith("-")):
                words.append("on")
            elif rest:
                words.append(rest.pop(0))  # A value may look like an option.
        return super().parse_args(ctx, words)
