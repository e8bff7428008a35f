"""The tree of commands. Importing it must stay cheap: whatever is heavy is imported inside a command."""

from __future__ import annotations

from typing import Annotated

import typer

from p2pledger import __version__
from p2pledger.cli.governance import capacity, proposals, readers, recovery, rulebook, rules, stake, validators
from p2pledger.cli.holdings import data, follow, income, inspect, money, positions, statement
from p2pledger.cli.measurement import bench, sim
from p2pledger.cli.operating import cluster, demo, doctor, faults, genesis, keys, node, snapshots, storage, web
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit
from p2pledger.cli.oversight import audit_rules, auditing, orders, permissions, reports, trail, venue
from p2pledger.cli.proofs import certificate, fork, light, proof, verify
from p2pledger.cli.trading import (
    agreements,
    contract_files,
    credit,
    drafts,
    instructions,
    market,
    messages,
    netting,
    penalties,
    repo,
    tasks,
    transactions,
)
from p2pledger.cli.usage import Commands, Heading

__all__ = ["app"]

app = typer.Typer(
    name="p2pledger",
    cls=Commands,
    help="A peer-to-peer ledger for securities markets.",
    epilog=(
        "Exit codes: 0 done, 1 a check failed, 2 wrong usage, 3 bad configuration, 4 cannot connect, 5 timed out, "
        "70 internal error, 130 interrupted. Data go to stdout, talk to stderr; --json gives one object."
    ),
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)
cluster.app.command()(snapshots.snapshot)
cluster.app.command()(snapshots.restore)
cluster.app.add_typer(faults.app, name="fault")
cluster.app.command()(follow.index)
auditing.app.command()(audit_rules.rules)
auditing.app.command()(audit_rules.check)
auditing.app.command()(audit_rules.exceptions)
auditing.app.command()(audit_rules.acknowledge)

app.command(short_help="Trade on a cluster of its own, and judge it.", rich_help_panel=Heading.START)(demo.demo)
app.add_typer(cluster.app, name="cluster", rich_help_panel=Heading.START)
app.add_typer(node.app, name="node", rich_help_panel=Heading.START)
app.add_typer(genesis.app, name="genesis", rich_help_panel=Heading.START)
app.command(rich_help_panel=Heading.START)(doctor.doctor)

app.add_typer(transactions.app, name="tx", rich_help_panel=Heading.TRADE)
app.add_typer(drafts.app, name="draft", rich_help_panel=Heading.TRADE)
app.add_typer(credit.app, name="credit", rich_help_panel=Heading.TRADE)
app.add_typer(instructions.instruction_app, name="instruction", rich_help_panel=Heading.TRADE)
app.command(short_help="Show what waits for a party, and until when.", rich_help_panel=Heading.TRADE)(tasks.tasks)
app.add_typer(penalties.app, name="penalties", rich_help_panel=Heading.TRADE)
app.add_typer(netting.app, name="netting", rich_help_panel=Heading.TRADE)
app.add_typer(market.app, name="market", rich_help_panel=Heading.TRADE)
app.add_typer(messages.app, name="message", rich_help_panel=Heading.TRADE)
app.add_typer(repo.app, name="repo", rich_help_panel=Heading.TRADE)
contract_files.app.command("agree")(agreements.agree)
contract_files.app.command()(agreements.service)
contract_files.app.command("list")(agreements.listed)
contract_files.app.command()(agreements.status)
app.add_typer(contract_files.app, name="contract", rich_help_panel=Heading.TRADE)

app.command(rich_help_panel=Heading.HOLD)(inspect.holdings)
app.command(short_help="Show what a party holds, and for what.", rich_help_panel=Heading.HOLD)(positions.positions)
app.command(short_help="List who holds an asset.", rich_help_panel=Heading.HOLD)(positions.holders)
app.command(short_help="Print a statement of account.", rich_help_panel=Heading.HOLD)(statement.statement)
app.command(short_help="Show one investor over all registers.", rich_help_panel=Heading.HOLD)(positions.investor)
app.command(short_help="Show who stands behind an omnibus holding.", rich_help_panel=Heading.HOLD)(
    positions.look_through
)
app.command(short_help="List what an asset pays to its holders.", rich_help_panel=Heading.HOLD)(income.actions)
app.command(short_help="Show what a party is due.", rich_help_panel=Heading.HOLD)(income.income)
app.command(short_help="Add up what a party's contracts pay.", rich_help_panel=Heading.HOLD)(agreements.portfolio)
app.command(short_help="Print what happens to an account, as it happens.", rich_help_panel=Heading.HOLD)(follow.follow)
app.command(short_help="Write tables as Parquet, CSV or JSON Lines.", rich_help_panel=Heading.HOLD)(data.export)
app.command(short_help="Query the ledger in SQL.", rich_help_panel=Heading.HOLD)(data.sql)
app.add_typer(money.money_app, name="money", rich_help_panel=Heading.HOLD)

app.add_typer(permissions.permissions_app, name="permissions", rich_help_panel=Heading.OVERSEE)
app.add_typer(orders.orders_app, name="orders", rich_help_panel=Heading.OVERSEE)
app.command(short_help="List mirrors that do not agree with their registers.", rich_help_panel=Heading.OVERSEE)(
    tasks.breaks
)
app.add_typer(venue.venue_app, name="venue", rich_help_panel=Heading.OVERSEE)
auditing.app.command(short_help="Show who did what, by which authority.")(trail.trail)
auditing.app.command(short_help="Check the proof of a trail offline.")(trail.verify)
app.add_typer(auditing.app, name="audit", rich_help_panel=Heading.OVERSEE)
app.add_typer(reports.app, name="report", rich_help_panel=Heading.OVERSEE)

app.add_typer(inspect.block_app, name="block", rich_help_panel=Heading.PROVE)
app.command(short_help="Check stored data offline, from the genesis on.", rich_help_panel=Heading.PROVE)(verify.verify)
app.add_typer(light.app, name="light", rich_help_panel=Heading.PROVE)
app.add_typer(storage.app, name="storage", rich_help_panel=Heading.GOVERN)
app.add_typer(proof.app, name="proof", rich_help_panel=Heading.PROVE)
app.command(short_help="Write a file that proves a block final.", rich_help_panel=Heading.PROVE)(
    certificate.certificate
)
app.add_typer(fork.app, name="fork", rich_help_panel=Heading.PROVE)

app.add_typer(web.app, name="web", rich_help_panel=Heading.START)

app.add_typer(keys.app, name="keys", rich_help_panel=Heading.GOVERN)
app.add_typer(proposals.app, name="proposal", rich_help_panel=Heading.GOVERN)
app.command(rich_help_panel=Heading.GOVERN)(rulebook.rulebook)
app.add_typer(recovery.app, name="recovery", rich_help_panel=Heading.GOVERN)
app.add_typer(validators.app, name="validators", rich_help_panel=Heading.GOVERN)
app.add_typer(rules.app, name="rules", rich_help_panel=Heading.GOVERN)
app.add_typer(readers.app, name="readers", rich_help_panel=Heading.GOVERN)
app.command(short_help="Show what a block may hold, and why.", rich_help_panel=Heading.GOVERN)(capacity.capacity)
app.add_typer(stake.app, name="stake", rich_help_panel=Heading.GOVERN)
app.command(rich_help_panel=Heading.GOVERN)(stake.delegate)
app.command(short_help="Take a vote for a delegate back (dpos).", rich_help_panel=Heading.GOVERN)(stake.undelegate)
app.add_typer(stake.delegates_app, name="delegates", rich_help_panel=Heading.GOVERN)

app.add_typer(bench.app, name="bench", rich_help_panel=Heading.MEASURE)
app.add_typer(sim.app, name="sim", rich_help_panel=Heading.MEASURE)


def _show_version(wanted: bool) -> None:
    if wanted:
        print(f"p2pledger {__version__}")
        raise typer.Exit


@app.callback()
def root(
    version: Annotated[
        bool, typer.Option("--version", help="Show the version and leave.", callback=_show_version, is_eager=True)
    ] = False,
) -> None:
    """A peer-to-peer ledger for securities markets."""


@app.command(rich_help_panel=Heading.START)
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
