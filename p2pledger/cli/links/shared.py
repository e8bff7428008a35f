"""Options of the commands that use several ledgers, and their connections."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.output import ExitCode, echo
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.services.relay.linked import LinkedLedgers


DEFAULT_LINKED: Final = Path("p2pledger-linked")
DirectoriesOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--directory",
        "-d",
        envvar="P2PLEDGER_DIRECTORY",
        help="A ledger's directory, which also names it; repeat it for each. By default all in p2pledger-linked.",
        show_default=False,
    ),
]
OnOption = Annotated[str, typer.Option("--on", metavar="LEDGER", help="The ledger, if several are given.")]


def with_ledgers[T](
    directories: Sequence[Path] | None,
    work: Callable[[LinkedLedgers], Awaitable[T]],
    reader: str = "",
    *,
    needs_all: bool = True,
    skipped: list[str] | None = None,
) -> T:
    """Run work with connections to the ledgers. Without ``needs_all``, unreachable ones go into ``skipped``."""
    import trio

    from p2pledger.services.relay.linked import connect_linked

    def warn(name: str) -> None:
        echo(f"warning: no node of {name} answers, so that ledger is left out")
        if skipped is not None:
            skipped.append(name)

    async def run() -> T:
        paths = directories or [DEFAULT_LINKED]
        async with connect_linked(*paths, member=reader, on_unreachable=None if needs_all else warn) as linked:
            return await work(linked)

    return trio.run(run)


def require_none_skipped(skipped: Sequence[str]) -> None:
    """Exit with a failure after a list that lacks the lines of these ledgers."""
    if skipped:
        raise SystemExit(ExitCode.UNREACHABLE)


def chosen(on: str, candidates: Sequence[str]) -> str:
    """Return the ledger that ``--on`` names, or else the only candidate."""
    if not on and len(candidates) != 1:
        hint = f"Add --on {' or --on '.join(candidates)}" if candidates else "Give its directory with -d"
        raise InvalidInput("it is not clear which ledger is meant", hint=hint, code="usage")
    return on or candidates[0]


def pairs_of(option: str, texts: Sequence[str] | None, form: str) -> dict[str, str]:
    """Return the values of a repeated option of the form ``KEY=VALUE``."""
    pairs = {key.strip(): value.strip() for key, _, value in (text.partition("=") for text in texts or ())}
    if len(pairs) < len(texts or ()) or not all(pairs) or not all(pairs.values()):
        raise InvalidInput(f"{option} takes {form}, each at most once", code="usage")
    return pairs
