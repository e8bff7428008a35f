"""p2pledger network fork: show where chains diverged, who signed twice, and which trades are affected."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, ApplicationsOption, DirectoryOption, JsonOption, NodeOption
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_rows, short_id, table
from p2pledger.cli.shared.views import PublicQuery, emit_response, plain_of
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.oversight.verification.divergence import Divergence


app = typer.Typer(help="Inspect reorganisations, forks and equivocation.", no_args_is_help=True)


@app.callback()
def fork() -> None:
    """Inspect reorganisations, forks and equivocation."""


@app.command()
@list_command
def show(
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    touched: Annotated[bool, typer.Option("--trades", help="Also list the reverted transactions.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Show a node's head and its recent reorganisations.

    It says why the node follows that chain, and which trades were reverted.

    \b
    Examples: p2pledger network fork show
              p2pledger network fork show --node VENUE-A --trades
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.responses.queries import ForkLine, HeadAnswer

    remote = RemoteNetwork(directory)

    async def run() -> tuple[str, HeadAnswer, tuple[ForkLine, ...]]:
        async with remote.connect(node=node) as client:
            return client.node.name, await client.head(), await client.forks()

    name, head, forks = trio.run(run)
    if as_json:
        emit(
            "p2pledger.fork/1",
            {
                "node": name,
                "engine": remote.consortium.genesis.engine,
                "head": {
                    "height": head.height,
                    "block": head.block.hex(),
                    "weight": str(head.weight),
                    "reason": head.reason,
                    "final_height": head.final_height,
                    "final_block": head.final_block.hex(),
                },
                "forks": [
                    {
                        "height": line.height,
                        "depth": line.depth,
                        "old": line.old.hex(),
                        "new": line.new.hex(),
                        "ancestor": line.ancestor.hex(),
                        "reason": line.reason,
                        "reverted": [identifier.hex() for identifier in line.reverted],
                    }
                    for line in forks
                ],
            },
        )
        return
    print(f"head       {head.height:,}  {head.block.hex()}, weight {head.weight:,}")
    print(f"final      {head.final_height:,}  {head.final_block.hex()}")
    print(f"because    {head.reason or 'no other chain was seen'}")
    if forks:
        print()
    rows = [
        (
            line.height,
            line.depth,
            *(short_id(each, 12) for each in (line.old, line.new, line.ancestor)),
            len(line.reverted),
            line.reason,
        )
        for line in forks
    ]
    print_rows((">height", ">left", "old head", "new head", "common", ">trades", "because"), rows, is_quiet=True)
    if touched:
        for line in forks:
            for identifier in line.reverted:
                print(f"reverted   {identifier.hex()}  by the change at height {line.height}")
    echo(f"{name} remembers {counted(len(forks), 'reorganisation')} since it was started")


@app.command()
@list_command
def evidence(query: PublicQuery) -> None:
    """List the validators that were reported for signing twice.

    \b
    Example: p2pledger network fork evidence
    """
    answer, _ = query.read(lambda requested, names: fetch_all_pages(requested.evidence))
    found = answer.statement
    if query.as_json:
        emit_response("fork.evidence", answer, found)
        return
    rows = [(one.name, one.kind, one.epoch, one.view, one.reported_height, one.key.hex()) for one in found.lines]
    print_rows(("validator", "signed two", ">epoch", ">view", ">reported at", "key"), rows, is_quiet=True)
    echo(f"{counted(len(found.lines), 'report')} of double signing at height {answer.height}")


@app.command()
@command
def compare(
    one: Annotated[Path, typer.Argument(metavar="A", help="Your node's folder: DIRECTORY/nodes/NAME.")],
    other: Annotated[Path, typer.Argument(metavar="B", help="Another node's folder, or a copy of it without the key.")],
    as_json: JsonOption = False,
    application: ApplicationsOption = None,
) -> None:
    """Compare the final chains of two nodes.

    It names the validators that signed twice, and the trades and holdings that differ.

    Both chains are checked against the genesis of A, and executed again. Exit code 1 if they have forked.
    A network with an application needs --application for each version: code in the folders is never run.

    \b
    Example: p2pledger network fork compare p2pledger-cluster/nodes/CCDC p2pledger-cluster/nodes/CSDC
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.engine.directory.applications import allow_applications
    from p2pledger.engine.directory.config import GENESIS_FILE
    from p2pledger.engine.storage.tables import CHAIN_FILE
    from p2pledger.oversight.verification.divergence import compare_stores
    from p2pledger.primitives.errors import InvalidInput

    for path in one / CHAIN_FILE, one / GENESIS_FILE, other / CHAIN_FILE:
        if not path.is_file():
            hint = "Name the folder of a node that has run: DIRECTORY/nodes/NAME"
            raise InvalidInput(f"there is no {path.name} here", where=str(path.parent), hint=hint, code="no_file")
    if one.samefile(other):
        raise InvalidInput("A and B are the same folder", hint="Name the folders of two nodes", code="usage")
    allow_applications(genesis := load_genesis(one), application)
    found = compare_stores(genesis, one, other)
    if as_json:
        emit("p2pledger.fork.compare/1", {"forked": bool(found.branches), **plain_of(found)})
    elif found.branches:
        _print_fork(found)
    else:
        print(f"no fork: both have the same final blocks up to height {found.common_height:,}, where one of them ends")
    if found.branches:
        raise SystemExit(1)


def _print_fork(found: Divergence) -> None:
    lettered = list(zip("AB", found.branches, strict=True))
    verdict = "".join(f"; by the fork rule, {letter} goes on" for letter, one in lettered if one.goes_on)
    print(f"the chains fork above height {found.common_height:,}{verdict}\n")
    branches = [
        (letter, one.store, one.height, "yes" if one.is_certified else "no", one.first_block.hex())
        for letter, one in lettered
    ]
    print(table(("branch", "store", "ends at", "certified", "first block"), branches, right=("ends at",)))
    if any(one.stake for one in found.branches):
        print("\nstake of the producers: " + ", ".join(f"{one.stake:,} on {letter}" for letter, one in lettered))
    signers = [(one.name, one.kind, one.epoch, one.view, one.key.hex()) for one in found.double_signers]
    trades = [(one.what, one.id.hex(), one.reference, *one.outcomes) for one in found.trades]
    holdings = [(one.name or one.account.hex(), one.asset, *one.amounts) for one in found.holdings]
    for titles, rows in (
        (("validator", "signed two", "epoch", "view", "key"), signers),
        (("touched", "id", "reference", "on A", "on B"), trades),
        (("holder", "asset", "holds on A", "holds on B"), holdings),
    ):
        if rows:
            print(f"\n{table(titles, rows, right=('epoch', 'view', 'holds on A', 'holds on B'))}")
    if signers:
        echo("--json has the two statements of each validator, for: p2pledger network validators report")
    else:
        echo("these two stores contain no evidence of equivocation")
