"""The spellings of the options that are generated from an operation's fields.

A field's name often states its encoding, as ``until_ms`` does, although users type a time or ``365d``. Such an option
has a plain spelling. The field's own name is released, and stays as a second spelling.

- A time, such as ``until_ms``, is ``--until``.
- A date, such as ``trade_day``, is ``--trade-date``.
- A time of day, such as ``cut_off_minute``, is ``--cut-off-time``.
- The ``account`` or ``party`` that acts is ``--by``.
- A switch needs no value: ``--real-time`` means ``--real-time on``.
- The switch ``on`` is implied by its command, as in ``instruction hold``. ``--off`` reverses it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from typer.core import TyperCommand

if TYPE_CHECKING:
    from p2pledger.primitives.schema.fields import Field

SWITCH: Final = "[on|off]"
"""The placeholder of a switch. ``OperationCommand`` lets an option with this placeholder stand without a value."""

ACTORS: Final = {
    "affirm": "account",
    "allocate_block": "account",
    "allow_partial": "account",
    "set_priority": "account",
    "set_hold": "party",
    "authorise_venue": "account",
    "authorise_penalties": "account",
    "commit_units": "account",
    "join_market": "account",
    "leave_market": "account",
    "post_cover": "account",
    "withdraw_cover": "account",
    "release_payment": "account",
    "cancel_payment": "account",
    "cross": "account",
    "open_escrow": "account",
    "appeal": "party",
}
"""The field that names who acts, in operations that have no field ``by``.

An account that is the object of a command, as in ``account set-policy``, is not listed.
"""


def option_names(operation: str, field: Field) -> tuple[str, ...]:
    """Return the spellings of a field's option, with the plain one first."""
    names = _plain_name(operation, field), field.name
    return tuple(option_name(name) for name in dict.fromkeys(names))


def option_name(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _plain_name(operation: str, field: Field) -> str:
    from p2pledger.primitives.schema.fields import Day, TimeMs, TimeOfDay

    name = field.name
    if name == ACTORS.get(operation):
        return "by"
    if isinstance(field, TimeMs):
        return name.removesuffix("_ms")
    if isinstance(field, TimeOfDay):
        return name.replace("minute", "time")
    if isinstance(field, Day):
        return name.replace("settle_", "settlement_").replace("day", "date")
    return name


class OperationCommand(TyperCommand):
    """A generated command. It reads a switch without a value as on, and refuses two spellings of one option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        options: dict[str, Any] = {name: option for option in self.get_params(ctx) for name in option.opts}
        spelt: dict[str, str] = {}
        words, rest = [], list(args)
        while rest:
            words.append(word := rest.pop(0))
            name, equals, _ = word.partition("=")
            option = options.get(name)
            if option is None:
                continue
            if name.startswith("--") and not ctx.resilient_parsing:
                first = spelt.setdefault("--on" if name == "--off" else option.opts[0], name)
                if first != name:
                    ctx.fail(f"{first} and {name} set the same thing. Leave one out.")
            if equals or option.is_flag:
                continue
            if option.metavar == SWITCH and (not rest or rest[0].startswith("-")):
                words.append("on")
            elif rest:
                words.append(rest.pop(0))  # A value may look like an option.
        return super().parse_args(ctx, words)
