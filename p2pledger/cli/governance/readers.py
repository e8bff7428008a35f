"""p2pledger network readers: show and change whether read access is open or closed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, counted, echo, listing
from p2pledger.cli.shared.sending import DirectSending, Sending
from p2pledger.cli.shared.views import PublicQuery, ReaderOption, emit_response, read_view

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.responses.directory import Readers
    from p2pledger.primitives.schema.schemas import Operation


app = typer.Typer(help="Show and change who may read the ledger.", no_args_is_help=True)

KeepersArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="KEEPER", help="A register keeper; by default all keepers whose keys are in the directory."),
]


@app.command()
@command
def show(reader: ReaderOption = "", *, query: PublicQuery) -> None:
    """Show whether the network is open, and your read access. It also lists the vote of each register keeper.

    \b
    Example: p2pledger network readers show --as broker-1
    """
    answer, _ = read_view(query.directory, query.node, lambda client, names: client.readers(), reader, at=query.at)
    found = answer.statement
    if query.as_json:
        emit_response("readers", answer)
        return
    print(_described(found))
    wish = "wants it", lambda line: "closed" if line.wants_closed else "open"
    print(f"\n{listing(found.keepers, ('keeper', lambda line: line.name), wish)}")
    own = "only its own data" if reader else "only your own data"
    what = f"everything: {found.all_because}" if found.all_because else own
    echo(f"{reader or 'you'} may read {what}")


@app.command()
@command
def close(keepers: KeepersArgument = None, *, sending: DirectSending) -> None:
    """Vote to restrict each member to its own data.

    The network closes once more than half of the register keepers have voted for it, together or one by one, each with
    its own key.

    Brokers then see their own accounts, custodians the accounts in their custody, and depositories their registers.
    Regulators, auditors and nodes see everything.

    \b
    Examples: p2pledger network readers close
              p2pledger network readers close CSDC
    """
    _decide(keepers, True, sending)


@app.command("open")
@command
def open_again(keepers: KeepersArgument = None, *, sending: DirectSending) -> None:
    """Vote to let every member read everything.

    The network opens unless more than half of the register keepers still vote to keep it closed.

    \b
    Example: p2pledger network readers open CSDC
    """
    _decide(keepers, False, sending)


def _decide(named: list[str] | None, closed: bool, sending: Sending) -> None:
    import trio

    from p2pledger.client.access.remote import RemoteNetwork

    remote = RemoteNetwork(sending.directory)
    keepers = named or trio.run(_keepers_here, remote, sending.node)
    operations, signers = trio.run(_operations, remote, sending.node, keepers, closed)
    if not operations:
        echo(f"{' and '.join(keepers)} {'wants' if len(keepers) == 1 else 'want'} that already")
    else:
        sending.send(remote, signers, [], lambda decimals: operations)
    answer, _ = read_view(sending.directory, sending.node, lambda client, names: client.readers())
    if sending.as_json and not operations:
        emit_response("readers", answer)
    echo(_described(answer.statement))
    if answer.statement.is_closed != closed and not sending.simulate:
        echo(f"waits for further keepers to {'close' if closed else 'open'} it")


async def _keepers_here(remote: RemoteNetwork, node: str) -> list[str]:
    """Return the register keepers whose keys are in the directory. Raises InvalidInput if there is none."""
    from p2pledger.primitives.errors import InvalidInput

    async with remote.connect(node=node) as client:
        keepers = (await client.readers()).statement.keepers
    found = [name for line in keepers if (name := remote.signer_for(line.account))]
    if not found:
        why = f"registers are kept by {', '.join(line.name for line in keepers)}"
        raise InvalidInput(
            "no register keeper's key is available here", where=str(remote.directory / "keys"), why=why, code="no_key"
        )
    return found


async def _operations(
    remote: RemoteNetwork, node: str, keepers: list[str], closed: bool
) -> tuple[list[Operation], list[str]]:
    """Return the operations for the keepers' vote, and the keepers that must sign them."""
    from p2pledger.cluster.readers import decision

    accounts = {remote.consortium.account(name): name for name in keepers}
    async with remote.connect(node=node) as client:
        operations = await decision(client, list(accounts), closed=closed)
        needed = (await client.signers([_encoded(operation) for operation in operations])).statement.accounts
    return operations, [accounts[account] for account in needed]


def _encoded(operation: Operation) -> bytes:
    from p2pledger.primitives.codec import encode

    return encode(operation.values())


def _described(found: Readers) -> str:
    wanting = sum(line.wants_closed for line in found.keepers)
    state = "closed: members read only their own data" if found.is_closed else "open: everybody reads everything"
    return f"{state} ({wanting} of {counted(len(found.keepers), 'keeper')} of registers want it closed)"
