"""p2pledger proof light: query a node, and verify each response from the genesis on."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, emit
from p2pledger.cli.proofs.proof import holding_values, print_holding
from p2pledger.primitives.errors import InvalidInput, PeerFault

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.light.client import LightClient
    from p2pledger.market.proofs.holding_proof import ProvedHolding
    from p2pledger.primitives.chain.blocks import Header
    from p2pledger.primitives.chain.genesis import Genesis


app = typer.Typer(help="Check headers and holdings as a light client.", no_args_is_help=True)

_STATE = Path("light.state")
StateOption = Annotated[
    Path, typer.Option("--state", metavar="FILE", help="The file that stores the results of earlier checks.")
]
NodeOption = Annotated[
    str, typer.Option("--node", help="The node to ask: its name, or with --genesis [NODE_KEY@]HOST:PORT.")
]
GenesisOption = Annotated[
    Path | None, typer.Option("--genesis", metavar="FILE", help="The network's genesis.bin, instead of a directory.")
]
TrustedBlockOption = Annotated[
    str, typer.Option("--trusted-block", metavar="HEIGHT:HASH", help="Pin a recent block from a source that you trust.")
]
KeyOption = Annotated[Path | None, typer.Option("--key", metavar="FILE", help="A member's key file, with --genesis.")]


@app.command()
@command
def header(
    height: Annotated[
        int | None, typer.Argument(min=1, max=2**62, help="The block's height; by default the newest.")
    ] = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    genesis: GenesisOption = None,
    key: KeyOption = None,
    state: StateOption = _STATE,
    as_json: JsonOption = False,
    trusted_block: TrustedBlockOption = "",
) -> None:
    """Verify a header, and all earlier validator changes. Exit code 1 if the node's answer is invalid.

    \b
    Example: p2pledger proof light header --genesis genesis.bin --node 127.0.0.1:7400 --key broker-1.json
    """
    from p2pledger.engine.ledger.finality import validators_of
    from p2pledger.primitives.text.dates import time_text

    async def query(light: LightClient, client: Client) -> Header:
        return await light.sync(client) if height is None else (await light.header(client, height)).header

    light, found = _run(query, directory, node, genesis, key, state, trusted_block)
    names = [seat.name for seat in validators_of(found, light.validators.genesis, light.validators).members]
    changes = [each.epoch for each in light.validators.changes[1:] if each.epoch <= found.epoch]
    if as_json:
        values = {"height": found.height, "block": found.id.hex(), "epoch": found.epoch, "time_ms": found.time_ms}
        more = {"parent_state_root": found.parent_state_root.hex(), "validators": names, "changed_in_epochs": changes}
        emit("p2pledger.light.header/1", {**values, **more})
        return
    print(f"block {found.id.hex()} is final")
    print(f"  height {found.height}, epoch {found.epoch}, {time_text(found.time_ms)}")
    print(f"  validators {', '.join(sorted(names))}; {counted(len(changes), 'change')} since the genesis")


@app.command()
@command
def holding(
    who: Annotated[str, typer.Argument(metavar="WHO", help="A party's name, or an account in hexadecimal.")],
    asset: Annotated[str, typer.Argument(help="The asset, such as CNE100000007@CSDC.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    genesis: GenesisOption = None,
    key: KeyOption = None,
    state: StateOption = _STATE,
    as_json: JsonOption = False,
    trusted_block: TrustedBlockOption = "",
) -> None:
    """Verify an account's holding of an asset. Exit code 1 if the node's answer is invalid.

    \b
    Example: p2pledger proof light holding broker-1 CNE100000007@CSDC
    """
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.text.dates import time_text

    named = asset_id(asset)

    async def prove(light: LightClient, client: Client) -> ProvedHolding:
        account = await light.account(client, who)
        try:
            return await light.holding(client, account, named)
        except InvalidInput as error:
            if account.hex() in error.what:
                error.hint = f"Check the spelling of {who!r}"
            raise

    _, found = _run(prove, directory, node, genesis, key, state, trusted_block)
    time_ms = found.finality.header.time_ms
    if as_json:
        emit("p2pledger.light.holding/1", {**holding_values(found), "time_ms": time_ms})
        return
    print(f"{who} holds {asset} ({found.name})")
    print_holding(found)
    print(f"  signed by {', '.join(found.finality.signers)}, {time_text(time_ms)}")


def _run[T](
    query: Callable[[LightClient, Client], Awaitable[T]],
    directory: Path,
    node: str,
    genesis: Path | None,
    key: Path | None,
    state: Path,
    trusted_block: str,
) -> tuple[LightClient, T]:
    import trio

    from p2pledger.client.light.client import LightClient

    known, connecting = _reach(directory, node, genesis, key)
    light = LightClient(known, state, trusted_block=trusted_block)

    async def run() -> T:
        async with connecting as client:
            try:
                return await query(light, client)
            except PeerFault as fault:
                fault.where = f"the answer of node {client.node.name}, key {client.node.node_key.hex()}"
                fault.hint = "Do not rely on this node; ask another one"
                if trusted_block and fault.code == "untrusted_chain":
                    fault.hint = "Confirm --trusted-block with a member. If it is right, do not rely on this node"
                raise

    return light, trio.run(run)


def _reach(
    directory: Path, node: str, genesis: Path | None, key: Path | None
) -> tuple[Genesis, AbstractAsyncContextManager[Client]]:
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client

    if genesis is None and key is None:
        remote = RemoteNetwork(directory)
        return remote.consortium.genesis, remote.connect(node=node)
    place = re.fullmatch(r"(?:([0-9a-fA-F]{64})@)?\[?([^@\[\]\s]+?)\]?:([0-9]{1,5})", node)
    if genesis is None or key is None or place is None or not 0 < int(place[3]) < 65_536:
        hint = "Give --genesis FILE, --key FILE and --node HOST:PORT together, or a --directory"
        raise InvalidInput("the node to ask is not fully specified", hint=hint, code="usage")
    if not genesis.exists():
        raise InvalidInput(f"there is no file {genesis}", code="no_file")
    known, owner, node_key = load_genesis(genesis), KeyFile.load(key), bytes.fromhex(place[1] or "") or None
    return known, Client.connect(place[2], int(place[3]), known, owner.keypair, name=owner.name, node_key=node_key)
