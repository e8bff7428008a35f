"""p2pledger confidential open, verify and audit: prove a confidential trade, check that proof, and check the totals."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import (
    DEFAULT_DIRECTORY,
    AcceptBlockOption,
    Common,
    DirectoryOption,
    GenesisHashOption,
    JsonOption,
    NodeOption,
)
from p2pledger.cli.output import command, counted, echo, emit, short_id
from p2pledger.cli.proofs.certificate import checked, format_signers, signer_fields
from p2pledger.cli.shared.views import LookOption

if TYPE_CHECKING:
    from p2pledger.client.confidential.audit import PoolAudit
    from p2pledger.client.confidential.opening import OpenedLeg, OpenedNote, Opening


@command
def open_transaction(
    transaction: Annotated[str, typer.Argument(help="The transaction's identifier, or its first digits.")],
    out: Annotated[Path | None, typer.Option("--out", help="Write the file that proves it.")] = None,
    party: Annotated[
        str, typer.Option("--as", metavar="NAME", help="Disclose what this party, keeper or regulator can read.")
    ] = "",
    old_keys: Annotated[
        list[Path] | None, typer.Option("--old-key", metavar="FILE", help="Also read with a replaced key. Repeatable.")
    ] = None,
    with_change: Annotated[bool, typer.Option("--with-change", help="Also disclose the payer's change.")] = False,
    *,
    common: Common,
) -> None:
    """Prove who traded how much in a confidential transaction. Anyone who knows the genesis can verify the file.

    Without --as, it proves only that the transaction settled. With --as, the queried node learns who the parties are,
    so use --node to choose your own node or the keeper's.

    \b
    Examples: p2pledger confidential open 3fa85f64 --as CSRC --out trade.opening
              p2pledger confidential verify trade.opening
    """
    import trio

    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.preparing.prefixes import is_full_id
    from p2pledger.client.api.preparing.references import find_unique_match
    from p2pledger.client.confidential.disclosing import reads_for, write_opening
    from p2pledger.client.confidential.opening import check_opening
    from p2pledger.engine.storage.files import write_durably

    remote = RemoteNetwork(common.directory, hides_lookups=True)
    keypairs = [KeyFile.load(path).keypair for path in old_keys or ()]
    keypairs += remote.consortium.keypairs(party) if party else []

    async def run() -> bytes:
        async with remote.connect(party, common.node) as client:
            if is_full_id(transaction):
                identifier = bytes.fromhex(transaction)
            else:
                with reads_for(client, keypairs):
                    identifier = (await find_unique_match(client, "transaction", transaction)).id
            return await write_opening(client, identifier, keypairs, with_change=with_change)

    data = trio.run(run)
    opening = check_opening(data, remote.consortium.genesis.hash)
    if out is not None:
        write_durably(out, data, mode=0o600)
    if common.as_json:
        emit("p2pledger.confidential.open/1", {"file": out and str(out), "bytes": len(data), **_values(opening)})
        return
    _print(opening)
    if out is not None:
        echo(f"Wrote {out} ({len(data):,} bytes). Whoever has it can read the above.")


@command
def verify(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The opening.")],
    genesis: GenesisHashOption = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_block: AcceptBlockOption = None,
) -> None:
    """Verify an opening offline. Exit code 1 if it is invalid, or names an owner without proof.

    \b
    Example: p2pledger confidential verify trade.opening --genesis HASH
    """
    from p2pledger.cli.proofs.verify import known_genesis
    from p2pledger.client.confidential.opening import check_opening

    schema, known = "p2pledger.confidential.verify/1", known_genesis(genesis, directory, accept_block)
    opening = checked(path, lambda data: check_opening(data, known), schema, as_json)
    # Anybody can write another party's account into a ticket.
    is_proved = all(note.is_signed for leg in opening.legs for note in (*leg.inputs, *leg.outputs) if note.account)
    if as_json:
        emit(schema, {"file": str(path), "ok": is_proved, "genesis_known": True, **_values(opening)})
    else:
        _print(opening)
    if not is_proved:
        raise SystemExit(1)


def _print(opening: Opening) -> None:
    from p2pledger.primitives.text.dates import time_text
    from p2pledger.primitives.text.display import escape_invisible

    print(f"transaction {opening.transaction.hex()}")
    print(f"settled at height {opening.height}, {time_text(opening.time_ms)}; its proofs are valid")
    for leg in opening.legs:
        for line in _lines(leg):
            print(escape_invisible(line))
    print(f"signed by {format_signers(opening.finality)}")
    print(f"genesis {opening.finality.genesis_hash.hex()}")


def _lines(leg: OpenedLeg) -> list[str]:
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    def described(note: OpenedNote) -> str:
        amount = "" if note.amount is None else f"{amount_text(note.amount, leg.decimals)} "
        if not note.account:
            return f"{amount}to an undisclosed owner" if amount else "not disclosed"
        owner = f"{note.party} (account {short_id(note.account)})" if note.party else f"account {note.account.hex()}"
        return f"{amount}{'to' if note in leg.outputs else 'from'} {owner}" + (
            "" if note.is_signed else "; its signature on the ticket is NOT PROVED"
        )

    lines = [asset_text(leg.asset)]
    if leg.net:
        lines.append(f"  {amount_text(abs(leg.net), leg.decimals)} {'enter' if leg.net > 0 else 'leave'} in public")
    lines += [f"  spent {short_id(note.id)}: {described(note)}" for note in leg.inputs]
    return lines + [f"  made  {short_id(note.id)}: {described(note)}" for note in leg.outputs]


def _values(opening: Opening) -> dict[str, Any]:
    from p2pledger.engine.directory.trusted_header import format_trusted_block
    from p2pledger.primitives.names import asset_text

    def notes(each: tuple[OpenedNote, ...]) -> list[dict[str, Any]]:
        return [
            {
                "note": note.id.hex(),
                "amount": note.amount,
                "account": note.account.hex() or None,
                "party": note.party or None,
                "signed": note.is_signed,
            }
            for note in each
        ]

    return {
        "transaction": opening.transaction.hex(),
        "height": opening.height,
        "time_ms": opening.time_ms,
        "legs": [
            {
                "asset": asset_text(leg.asset),
                "decimals": leg.decimals,
                "public": leg.net,
                "inputs": notes(leg.inputs),
                "outputs": notes(leg.outputs),
            }
            for leg in opening.legs
        ],
        "blocks": list(map(format_trusted_block, opening.headers)),
        **signer_fields(opening.finality),
        "genesis_hash": opening.finality.genesis_hash.hex(),
    }


@command
def audit(
    asset: Annotated[str, typer.Argument(help="The asset; by default every asset with a pool.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """Check that a pool's notes sum to its public units. It needs no viewing key.

    Exit code 1 unless the validators' certificates prove it. Name the asset, or the node chooses which pools you see.

    \b
    Example: p2pledger confidential audit CNE100000007@CSDC
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.confidential.audit import audit_pool, pooled_assets
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.names import asset_id, asset_text
    from p2pledger.primitives.text.amounts import amount_text

    async def run() -> list[PoolAudit]:
        async with RemoteNetwork(directory, hides_lookups=True).connect(reader, node) as client:
            assets = [asset_id(asset)] if asset else await pooled_assets(client)
            if not assets:
                raise InvalidInput("the node lists no pool, so nothing was checked", code="unknown_pool")
            return [await audit_pool(client, each) for each in assets]

    audits = trio.run(run)
    ok = all(each.ok for each in audits)
    if as_json:
        pools = [
            {
                "asset": asset_text(each.asset),
                "decimals": each.decimals,
                "height": each.height,
                "units": each.units,
                "notes": each.notes,
                "ok": each.ok,
                "fault": each.fault,
                "proved": each.is_proved,
            }
            for each in audits
        ]
        emit("p2pledger.confidential.audit/1", {"ok": ok, "pools": pools})
    for each in () if as_json else audits:
        source = "certified by the validators" if each.is_proved else "as the node lists them, but NOT PROVED"
        total = f"{amount_text(each.units, each.decimals)} in {counted(each.notes, 'note')} at height {each.height}"
        print(f"{asset_text(each.asset)}: {total}: {f'FAULT: {each.fault}' if each.fault else f'balanced, {source}'}")
    if not as_json and not all(each.is_proved or each.fault for each in audits):
        echo("A proof needs the simplex engine, a pool that stands still, and in a closed network the regulator's key.")
    if not ok:
        raise SystemExit(1)
