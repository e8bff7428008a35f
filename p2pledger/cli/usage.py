"""Parsing of command lines, and usage errors: as text, or with --json as one object."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from copy import copy
from typing import Any, Final

import typer
from typer.core import TyperCommand, TyperGroup

from p2pledger.cli.marks import OPTION
from p2pledger.cli.output import ExitCode, emit_error

_UsageError: Final[type[Exception]] = typer.BadParameter.__mro__[1]
"""Click's usage error. It is found through Typer, whose versions keep Click in different places."""
_ACCEPT_RISK: Final = "--accept-risk"


def _with_risk_values(words: list[str]) -> list[str]:
    """Give an empty value to each ``--accept-risk`` that no risk's name follows. Typer has no optional values."""
    from p2pledger.client.risks import Risk

    names, end = set(Risk), words.index("--") if "--" in words else len(words)
    for at, word in enumerate(words[:end]):
        if word == _ACCEPT_RISK and names.isdisjoint("".join(words[at + 1 : at + 2]).split(",")):
            words[at] = f"{_ACCEPT_RISK}="
    return words


class Commands(TyperGroup):
    """The root of all commands. It takes --allow-stale anywhere, and with --json prints a usage error as JSON."""

    def main(self, args: Any = None, *more: Any, **options: Any) -> Any:
        given = sys.argv[1:] if args is None else list(args)
        if OPTION in given[: given.index("--") if "--" in given else None]:  # It belongs to the root.
            given.remove(OPTION)
            args = [OPTION, *given]
        if _ACCEPT_RISK in given:
            args = _with_risk_values(sys.argv[1:] if args is None else list(args))
        if "--json" not in given:
            return super().main(args, *more, **options)
        try:
            ended = super().main(args, *more, **{**options, "standalone_mode": False})
        except _UsageError as error:
            emit_error("usage", error.format_message())  # type: ignore[attr-defined]
            error.show()  # type: ignore[attr-defined]
            raise SystemExit(ExitCode.USAGE) from None
        except typer.Abort:
            raise SystemExit(ExitCode.INTERRUPTED) from None
        raise SystemExit(ended if isinstance(ended, int) else ExitCode.OK)


def narrowed(app: typer.Typer, arguments: Sequence[str]) -> typer.Typer:
    """Return the app with only the command or group that the arguments begin with; the whole app if they name none.

    Typer builds every command of an app before it runs one, which takes longer than most commands do.
    """
    part, first = copy(app), arguments[:1]
    part.registered_groups = [group for group in app.registered_groups if group.name in first]
    part.registered_commands = [
        one
        for one in app.registered_commands
        if one.callback and (one.name or one.callback.__name__.replace("_", "-")) in first
    ]
    return part if part.registered_groups or part.registered_commands else app


def native_money(text: str) -> int:
    """Parse an amount of native money, which has no decimals: 5000, 5,000 or 5 000."""
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.text.amounts import parse_amount

    try:
        amount = parse_amount(text, 0, "native money")
    except InvalidInput as error:
        raise typer.BadParameter(str(error)) from None
    if not amount:
        raise typer.BadParameter("an amount of native money must not be 0")
    return amount


class AmountCommand(TyperCommand):
    """A command that takes amounts: it reports a negative one as such, not as an unknown option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        given = list(args)
        try:
            return super().parse_args(ctx, args)
        except _UsageError as error:
            option = getattr(error, "option_name", "")
            if not re.match(r"-[\d.]", option):
                raise
            text = next((item for item in given if item.startswith(option)), option)
            raise typer.BadParameter(f"{text} is not an amount: amounts are positive, such as 100", ctx=ctx) from None
