"""p2pledger proof: write and verify proofs of holdings. Verification needs no node and no trusted party."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeOption
from p2pledger.cli.output import command, emit, say
from p2pledger.cli.proofs.certificate import checked, read_proof

if TYPE_CHECKING:
    from p2pledger.ledger.holding_proof import ProvedHolding

__all__ = ["app", "holding_values", "tell_holding"]

app = typer.Typer(help="Prove holdings to counterparties.", no_args_is_help=True)


@app.command()
@command
def holdings(
    who: Annotated[str, typer.Argument(metavar="WHO", help="A party's name, or an account in hexadecimal.")],
    asset: Annotated[str, typer.Argument(help="Such as CNE100000007@CSDC.")],
    out: Annotated[Path, typer.Option("--out", help="The file to write.")],
    certificate: Annotated[
        Path | None,
        typer.Option("--certificate", help="A finality certificate of this epoch, for a node that lacks its proofs."),
    ] = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    as_json: JsonOption = False,
) -> None:
    """Write a file that proves what an account holds of an asset, to whoever knows the genesis.

    \b
    Examples: p2pledger proof holdings broker-1 CNE100000007@CSDC --out holding.proof
              p2pledger proof verify holding.proof --amount 500
    """
    import trio

    from p2pledger.cli.shared.names import known_names
    from p2pledger.cluster.proofs import fetch_holding_proof
    from p2pledger.cluster.remote import Remote
    from p2pledger.ledger.finality import FinalityProof
    from p2pledger.ledger.holding_proof import check_holding
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.notation.operations import value_of
    from p2pledger.primitives.schema.forms import Account

    remote, named = Remote(directory), asset_id(asset)
    genesis = remote.consortium.genesis
    turns = () if certificate is None else FinalityProof.decode(read_proof(certificate)).turns

    async def run() -> bytes:
        async with remote.connect(node=node) as client:
            account = value_of(Account("account"), who, await known_names(client, remote))
            return await fetch_holding_proof(client, genesis, account, named, turns)

    data = trio.run(run)
    out.write_bytes(data)
    found = check_holding(data, genesis.hash)
    if as_json:
        emit("p2pledger.proof.holdings/1", {"file": str(out), "bytes": len(data), **holding_values(found)})
    else:
        print(f"{out}: {len(data):,} bytes prove what {who} holds of {asset} at height {found.height}")
        tell_holding(found, asset)


@app.command("verify")
@command
def verify_proof(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The file.")],
    amount: Annotated[str, typer.Option("--amount", help="Whether so much is unencumbered.")] = "",
    genesis: Annotated[
        str, typer.Option("--genesis", metavar="HASH", help="The hash of the genesis; the cluster's if not given.")
    ] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Check such a file, offline. Exit code 1 if it proves nothing, or if the amount is not unencumbered.

    \b
    Example: p2pledger proof verify holding.proof --amount 500 --genesis HASH
    """
    from p2pledger.cli.proofs.verify import known_hash
    from p2pledger.ledger.holding_proof import check_holding
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import units_of

    known = known_hash(genesis, directory)
    found = checked(path, lambda data: check_holding(data, known), "p2pledger.proof.verify/1", as_json)
    asset = asset_text(found.asset)
    units = units_of(amount, found.decimals, asset) if amount else 0
    ok = not amount or found.is_unencumbered(units)
    if as_json:
        emit(
            "p2pledger.proof.verify/1",
            {
                "file": str(path),
                "ok": ok,
                "genesis_known": known is not None,
                "amount": units if amount else None,
                "unencumbered": found.is_unencumbered(units) if amount else None,
                "why_not": found.why_not(units) if amount else "",
                **holding_values(found),
            },
        )
    else:
        print(f"{found.account.hex()} holds {asset} ({found.name})")
        tell_holding(found, asset)
        if amount:
            print(f"  {amount} {asset}: {'unencumbered' if ok else 'NOT unencumbered: ' + found.why_not(units)}")
        how = "as known here" if known is not None else "compare it with the one that you know"
        print(f"  signed by {', '.join(found.finality.signers)}")
        print(f"  genesis {found.finality.genesis_hash.hex()} ({how})")
        say("It was so after that block; whoever needs it to stay so has the units locked.")
    if not ok:
        raise SystemExit(1)


def tell_holding(found: ProvedHolding, asset: str) -> None:
    from p2pledger.primitives.text.amounts import amount_text

    free, encumbered = amount_text(found.free, found.decimals), amount_text(found.encumbered, found.decimals)
    print(f"  {free} free, {encumbered} encumbered after the block of height {found.height}")
    for obstacle in found.obstacles:
        print(f"  {obstacle}")
    if found.owner != found.account:
        print(f"  the account is {found.owner.hex()}'s")


def holding_values(found: ProvedHolding) -> dict[str, Any]:
    from p2pledger.primitives.names import asset_text

    return {
        "account": found.account.hex(),
        "owner": found.owner.hex(),
        "asset": asset_text(found.asset),
        "decimals": found.decimals,
        "free": found.free,
        "encumbered": found.encumbered,
        "nature": found.nature,
        "obstacles": list(found.obstacles),
        "height": found.height,
        "certified_height": found.finality.certified.height,
        "block": found.finality.header.id.hex(),
        "signers": list(found.finality.signers),
        "genesis_hash": found.finality.genesis_hash.hex(),
    }
