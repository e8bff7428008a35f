"""The table of all commands. A run imports only the modules of the command that it names.

``--help`` imports them all, so a command module must stay cheap to import: heavy imports go inside its functions.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from importlib import import_module
from typing import Annotated, Any, Final, NamedTuple

import typer

from p2pledger import __version__
from p2pledger.cli import marks
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit
from p2pledger.cli.usage import Commands, Heading


class _Entry(NamedTuple):
    name: str
    target: str
    """``module:attribute`` below ``p2pledger.cli``: a function for a command, a Typer for a group."""
    short_help: str | None = None


_COMMANDS: Final = {
    Heading.START: (
        _Entry("demo", "operating.demo:demo", "Trade on a cluster of its own, and judge it."),
        _Entry("cluster", "operating.cluster:app"),
        _Entry("node", "operating.node:app"),
        _Entry("genesis", "operating.genesis:app"),
        _Entry("restart", "operating.restart:app"),
        _Entry("doctor", "operating.doctor:doctor"),
        _Entry("web", "operating.web:app"),
        _Entry("version", "tree:version"),
    ),
    Heading.TRADE: (
        _Entry("tx", "trading.transactions:app"),
        _Entry("draft", "trading.drafts:app"),
        _Entry("credit", "trading.credit:app"),
        _Entry("instruction", "trading.instructions:instruction_app"),
        _Entry("tasks", "trading.tasks:tasks", "Show what waits for a party, and until when."),
        _Entry("parked", "operating.parked:parked", "List scheduled tasks that are parked after a fault."),
        _Entry("obligations", "trading.obligations:obligations", "List the open debts of a party, and to it."),
        _Entry("penalties", "trading.penalties:app"),
        _Entry("netting", "trading.netting:app"),
        _Entry("market", "trading.market:app"),
        _Entry("message", "trading.messages:app"),
        _Entry("repo", "trading.repo:app"),
        _Entry("contract", "trading.contract_files:app"),
    ),
    Heading.HOLD: (
        _Entry("holdings", "holdings.inspect:holdings"),
        _Entry("positions", "holdings.positions:positions", "Show what a party holds, and for what."),
        _Entry("holders", "holdings.positions:holders", "List who holds an asset."),
        _Entry("statement", "holdings.statement:statement", "Print a statement of account."),
        _Entry("investor", "holdings.positions:investor", "Show one investor over all registers."),
        _Entry("look-through", "holdings.positions:look_through", "Show who stands behind an omnibus holding."),
        _Entry("actions", "holdings.income:actions", "List what an asset pays to its holders."),
        _Entry("income", "holdings.income:income", "Show what a party is due."),
        _Entry("portfolio", "trading.agreements:portfolio", "Add up what a party's contracts pay."),
        _Entry("follow", "holdings.follow:follow", "Print what happens to an account, as it happens."),
        _Entry("export", "holdings.data:export", "Write tables as Parquet, CSV or JSON Lines."),
        _Entry("sql", "holdings.data:sql", "Query the ledger in SQL."),
        _Entry("money", "holdings.money:money_app"),
    ),
    Heading.OVERSEE: (
        _Entry("permissions", "oversight.permissions:permissions_app"),
        _Entry("orders", "oversight.orders:orders_app"),
        _Entry("breaks", "trading.tasks:breaks", "List mirrors that do not agree with their registers."),
        _Entry("venue", "oversight.venue:venue_app"),
        _Entry("audit", "oversight.auditing:app"),
        _Entry("report", "oversight.reports:app"),
    ),
    Heading.PROVE: (
        _Entry("block", "holdings.inspect:block_app"),
        _Entry("verify", "proofs.verify:verify", "Check stored data offline, from the genesis on."),
        _Entry("light", "proofs.light:app"),
        _Entry("proof", "proofs.proof:app"),
        _Entry("certificate", "proofs.certificate:certificate", "Write a file that proves a block final."),
        _Entry("fork", "proofs.fork:app"),
    ),
    Heading.GOVERN: (
        _Entry("storage", "operating.storage:app"),
        _Entry("keys", "operating.keys:app"),
        _Entry("proposal", "governance.proposals:app"),
        _Entry("rulebook", "governance.rulebook:rulebook"),
        _Entry("recovery", "governance.recovery:app"),
        _Entry("validators", "governance.validators:app"),
        _Entry("rules", "governance.rules:app"),
        _Entry("readers", "governance.readers:app"),
        _Entry("capacity", "governance.capacity:capacity", "Show what a block may hold, and why."),
        _Entry("stake", "governance.stake:app"),
        _Entry("delegate", "governance.stake:delegate"),
        _Entry("undelegate", "governance.stake:undelegate", "Take a vote for a delegate back (dpos)."),
        _Entry("delegates", "governance.stake:delegates_app"),
    ),
    Heading.MEASURE: (
        _Entry("bench", "measurement.bench:app"),
        _Entry("tune", "measurement.tune:tune", "Find the parameters with the lowest latency."),
        _Entry("sim", "measurement.sim:app"),
    ),
}

_SUBCOMMANDS: Final = {
    "operating.cluster:app": (
        _Entry("snapshot", "operating.snapshots:snapshot"),
        _Entry("restore", "operating.snapshots:restore"),
        _Entry("fault", "operating.faults:app"),
        _Entry("index", "holdings.follow:index"),
    ),
    "oversight.auditing:app": (
        _Entry("rules", "oversight.audit_rules:rules"),
        _Entry("check", "oversight.audit_rules:check"),
        _Entry("exceptions", "oversight.audit_rules:exceptions"),
        _Entry("acknowledge", "oversight.audit_rules:acknowledge"),
        _Entry("trail", "oversight.trail:trail", "Show who did what, by which authority."),
        _Entry("verify", "oversight.trail:verify", "Check the proof of a trail offline."),
    ),
    "trading.contract_files:app": (
        _Entry("agree", "trading.agreements:agree"),
        _Entry("service", "trading.agreements:service"),
        _Entry("list", "trading.agreements:listed"),
        _Entry("status", "trading.agreements:status"),
    ),
}
"""Commands that are defined outside the module of their group."""


def build_app(arguments: Sequence[str] = ()) -> typer.Typer:
    """Returns an app with only the command or group that ``arguments`` begin with, or with all if they name none."""
    app = typer.Typer(
        name="p2pledger",
        cls=Commands,
        help="A peer-to-peer ledger for securities markets.",
        epilog=(
            "Exit codes: 0 done, 1 a check failed, 2 wrong usage, 3 bad configuration, 4 cannot connect, 5 timed out, "
            "6 no node is current, 70 internal error, 130 interrupted. Data go to stdout, talk to stderr; --json gives "
            "one object."
        ),
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(root)
    first = "version" if list(arguments) == ["--version"] else "".join(arguments[:1])
    entries = [(heading, entry) for heading, section in _COMMANDS.items() for entry in section]
    for heading, entry in [each for each in entries if each[1].name == first] or entries:
        _add(app, entry, rich_help_panel=heading)
    return app


def _add(app: typer.Typer, entry: _Entry, **options: Any) -> None:
    target = _load(entry.target)
    if isinstance(target, typer.Typer):
        app.add_typer(target, name=entry.name, **options)
    else:
        app.command(entry.name, short_help=entry.short_help, **options)(target)


@cache
def _load(target: str) -> Any:
    """Cached, so that a group gets its subcommands only once."""
    module, _, attribute = target.partition(":")
    found = getattr(import_module(f"p2pledger.cli.{module}"), attribute)
    for entry in _SUBCOMMANDS.get(target, ()):
        _add(found, entry)
    return found


def _show_version(wanted: bool) -> None:
    if wanted:
        print(f"p2pledger {__version__}")
        raise typer.Exit


def root(
    context: typer.Context,
    version: Annotated[
        bool, typer.Option("--version", help="Show the version and leave.", callback=_show_version, is_eager=True)
    ] = False,
    allow_stale: Annotated[
        bool,
        typer.Option(
            marks.OPTION,
            envvar="P2PLEDGER_ALLOW_STALE",
            help="If no node is current, answer from an old state, with a warning. It may follow any command.",
        ),
    ] = False,
) -> None:
    """A peer-to-peer ledger for securities markets."""
    context.with_resource(marks.allowing(allow_stale))


@command
def version(as_json: JsonOption = False) -> None:
    """Show the version, which core runs, and on which Python."""
    import platform

    from p2pledger import core

    values = {
        "version": __version__,
        "core": {"compiled": core.compiled, "level": core.level(), "description": core.description()},
        "python": platform.python_version(),
        "platform": platform.platform(),
    }
    if as_json:
        emit("p2pledger.version/1", values)
    else:
        print(f"p2pledger {__version__}\n{core.description()}\nPython {values['python']} on {values['platform']}")
