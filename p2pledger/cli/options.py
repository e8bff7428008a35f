"""Options that several commands share, and the groups in which they recur.

A group is a dataclass whose fields are options. A command declares it as one parameter, and receives one value::

    @command
    def show(asset: AssetArgument, query: Query) -> None: ...

``Common`` is the group of every command that asks a node. ``shared/views.py`` has the groups of queries, and
``shared/sending.py`` those of commands that send a transaction.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from dataclasses import fields
from functools import cache, wraps
from pathlib import Path
from typing import Annotated, Any, get_args, get_origin, get_type_hints

import typer

from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.deferred import dataclass

DirectoryOption = Annotated[
    Path,
    typer.Option(
        "--directory",
        "-d",
        envvar="P2PLEDGER_DIRECTORY",
        help="Your institution's directory, or a local cluster's.",
        show_default=True,
    ),
]
InstitutionOption = Annotated[
    Path, typer.Option("--directory", "-d", envvar="P2PLEDGER_DIRECTORY", help="The institution's directory.")
]
JsonOption = Annotated[bool, typer.Option("--json", help="One JSON object on stdout.")]
CsvOption = Annotated[bool, typer.Option("--csv", help="The whole list as CSV on stdout.")]
NodeOption = Annotated[str, typer.Option("--node", help="The only node to use and trust; by default any.")]
DevSeedOption = Annotated[int | None, typer.Option("--seed", help="Derive DEV KEYS from this seed.")]
GenesisHashOption = Annotated[
    str, typer.Option("--genesis", metavar="HASH", help="The genesis hash; by default the cluster's.")
]
AcceptBlockOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept-block", metavar="HEIGHT:HASH", help="An old block that you have confirmed elsewhere; repeatable."
    ),
]
ApplicationOption = Annotated[
    str, typer.Option("--application", metavar="FILE:CLASS", help="A Python application that the validators run.")
]
ApplicationsOption = Annotated[
    list[str] | None,
    typer.Option("--application", metavar="FILE:CLASS", help="A version of the network's application; repeatable."),
]
CallersOption = Annotated[
    str, typer.Option("--callers", metavar="members|anyone", help="Who may call the application; by default members.")
]
HostOption = Annotated[str, typer.Option("--host", help="The address to listen on.")]
LimitOption = Annotated[int, typer.Option("--limit", min=1, max=1_000, help="Lines per page; --csv has all pages.")]
MetricsOption = Annotated[
    str, typer.Option("--metrics", metavar="HOST:PORT", help="Serve /live, /ready, /health and /metrics there.")
]
NodeArgument = Annotated[str, typer.Argument(help="The node's name, such as VENUE-A.")]
PortOption = Annotated[int, typer.Option("--port", min=0, max=65_535, help="The port; 0 picks a free one.")]
ProfileEngineOption = Annotated[
    str,
    typer.Option("--engine", help="The consensus engine: simplex, pow, pos, dpos or poa; by default the profile's."),
]
ProfileOption = Annotated[
    str, typer.Option("--profile", help="consortium (simplex), private (poa) or public (pow, with fees).")
]
ReadyFdOption = Annotated[int, typer.Option("--ready-fd", min=-1, max=2**31 - 1, hidden=True)]
SecurityArgument = Annotated[str, typer.Argument(metavar="ASSET", help="The asset, such as CND100000017@CSDC.")]
SignerArgument = Annotated[str, typer.Argument(metavar="WHO", help="The party or account that signs.")]
SignerOption = Annotated[str, typer.Option("--by", metavar="MEMBER", help="The member that signs.")]


def _mark_absent_key(context: typer.Context, key: str) -> str:
    source = context.get_parameter_source("once")
    return NO_KEY if source is None or source.name == "DEFAULT" else key


KeyOption = Annotated[
    str,
    typer.Option(
        "--once",
        metavar="KEY",
        help="An idempotency key: repeating the command has no second effect.",
        callback=_mark_absent_key,
    ),
]

DEFAULT_DIRECTORY = Path("p2pledger-cluster")


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster and the node that a command reaches. Every group of options derives from it."""

    directory: DirectoryOption = DEFAULT_DIRECTORY
    node: NodeOption = ""


@dataclass(frozen=True, slots=True)
class Common(Target):
    as_json: JsonOption = False


class Only:
    """Selects and orders a group's options, as in ``Annotated[Group, Only(...)]``. Other fields keep their defaults."""

    def __init__(self, *names: str) -> None:
        self.names = names


def with_groups_expanded[Result](function: Callable[..., Result]) -> Callable[..., Result]:
    """Return the function with each group's options in place of its parameter, for Typer and for Python callers."""
    try:
        declared = inspect.signature(function, eval_str=True)
    except NameError:  # If it is meant for Typer, Typer reports it.
        return function
    groups: dict[str, tuple[type, list[str]]] = {}
    flat = []
    for parameter in declared.parameters.values():
        hint = parameter.annotation
        group, only = get_args(hint)[:2] if get_origin(hint) is Annotated else (hint, None)
        if Target in getattr(group, "__mro__", ()):
            options = _options_of(group)
            names = list(only.names if only else options)
            groups[parameter.name] = group, names
            flat += [options[name] for name in names]
        else:
            flat.append(parameter)
    if not groups:
        return function
    signature = declared.replace(parameters=[each.replace(kind=each.POSITIONAL_OR_KEYWORD) for each in flat])

    @wraps(function)
    def run(*args: Any, **kwargs: Any) -> Result:
        given = signature.bind(*args, **kwargs).arguments
        values = {
            parameter: group(**{name: given.pop(name) for name in names if name in given})
            for parameter, (group, names) in groups.items()
        }
        return function(**given, **values)

    return with_signature(run, signature)


def with_signature[Result](function: Callable[..., Result], signature: inspect.Signature) -> Callable[..., Result]:
    """Make Typer see this signature, whose annotations must be evaluated, and return the function."""
    function.__signature__ = signature  # type: ignore[attr-defined]
    function.__annotations__ = {name: each.annotation for name, each in signature.parameters.items()}
    return function


@cache
def _options_of(group: type) -> dict[str, inspect.Parameter]:
    hints, kind = get_type_hints(group, include_extras=True), inspect.Parameter.KEYWORD_ONLY
    return {
        each.name: inspect.Parameter(each.name, kind, default=each.default, annotation=hints[each.name])
        for each in fields(group)
    }


def parse_holdings(words: Sequence[str], option: str) -> dict[str, int | str]:
    """Return the amounts of a repeatable option ASSET=AMOUNT. One with a point stays a text. Raises InvalidInput."""
    from p2pledger.primitives.errors import InvalidInput

    given = dict(word.rpartition("=")[::2] for word in words)
    digits = [amount.replace(".", "", 1) for amount in given.values()]
    if len(given) < len(words) or "" in given or not all(each.isdecimal() and len(each) < 20 for each in digits):
        raise InvalidInput(f"write {option} once for each asset, as ASSET=AMOUNT, such as EUR@BANK=100", code="usage")
    return {asset: amount if "." in amount else int(amount) for asset, amount in given.items()}
