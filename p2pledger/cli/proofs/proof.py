"""p2pledger proof: write and verify proofs of holdings and of retired records. Verification needs no node."""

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
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.proofs.certificate import check_file, checked, format_signers, read_proof, signer_fields
from p2pledger.cli.shared.views import LookOption, read_view
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.market.proofs.holding_proof import ProvedHolding
    from p2pledger.market.proofs.record_proof import ProvedRecord
    from p2pledger.primitives.notation.values import Names


app = typer.Typer(help="Prove holdings and retired records to counterparties.", no_args_is_help=True)


@app.command()
@command
def holdings(
    who: Annotated[str, typer.Argument(metavar="WHO", help="A party's name, or an account in hexadecimal.")],
    asset: Annotated[str, typer.Argument(help="The asset, such as CNE100000007@CSDC.")],
    out: Annotated[Path, typer.Option("--out", help="The file to write.")],
    certificate: Annotated[
        Path | None,
        typer.Option("--certificate", help="A finality certificate of this epoch, for a node that lacks its proofs."),
    ] = None,
    *,
    common: Common,
) -> None:
    """Write a file that proves an account's holding of an asset. Anyone who knows the genesis can verify it.

    \b
    Examples: p2pledger proof holdings broker-1 CNE100000007@CSDC --out holding.proof
              p2pledger proof verify holding.proof --amount 500
    """
    import trio

    from p2pledger.cli.shared.names import known_names
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.cluster.proofs import fetch_holding_proof
    from p2pledger.engine.ledger.finality import FinalityProof
    from p2pledger.engine.storage.files import write_output
    from p2pledger.market.proofs.holding_proof import check_holding
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.schema.fields import Account

    remote, named = RemoteNetwork(common.directory), asset_id(asset)
    genesis = remote.consortium.genesis
    turns = () if certificate is None else FinalityProof.decode(read_proof(certificate)).turns

    async def run() -> bytes:
        async with remote.connect(node=common.node) as client:
            account = parse_field(Account("account"), who, await known_names(client, remote))
            return await fetch_holding_proof(client, genesis, account, named, turns)

    data = trio.run(run)
    write_output(out, data)
    found = check_holding(data, genesis.hash)
    if common.as_json:
        emit("p2pledger.proof.holdings/1", {"file": str(out), "bytes": len(data), **holding_values(found)})
    else:
        print(f"{out}: {len(data):,} bytes prove what {who} holds of {asset} at height {found.height}")
        print_holding(found)


@app.command()
@command
def record(
    what: Annotated[str, typer.Argument(help="The identifier of a record of any kind, or an instruction's reference.")],
    out: Annotated[Path | None, typer.Option("--out", help="Also write the file that proves it.")] = None,
    by: Annotated[str, typer.Option("--by", metavar="WHO", help="The party that entered the instruction.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show and prove a record that has retired from the state.

    It needs an index. Anyone who knows the genesis can verify the proof.

    \b
    Examples: p2pledger proof record T-1 --out trade.proof
              p2pledger proof verify trade.proof
    """
    from p2pledger.client.api.preparing.references import resolve_retired_record
    from p2pledger.client.api.reading.retired import fetch_record_proof
    from p2pledger.engine.storage.files import write_output
    from p2pledger.market.proofs.record_proof import check_record
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.schema.fields import Account

    async def query(client: Queries, names: Names) -> tuple[bytes, ProvedRecord]:
        maker = parse_field(Account("by"), by, names) if by else b""
        data = await fetch_record_proof(client, await resolve_retired_record(client, names, what, by=maker))
        return data, check_record(data, client.genesis.hash)

    (data, found), names = read_view(directory, node, query, reader)
    if out is not None:
        write_output(out, data)
    _print_record("p2pledger.proof.record/1", found, {"file": out and str(out)}, as_json, names)


def _print_record(
    schema: str, found: ProvedRecord, about: dict[str, Any], as_json: bool, names: Names | None = None
) -> None:
    from dataclasses import asdict

    from p2pledger.engine.directory.trusted_header import format_trusted_block
    from p2pledger.oversight.reports.trail.rows import retired_lines, sides_of
    from p2pledger.primitives.text.display import escape_invisible

    lines, finality = retired_lines(found), found.finality
    if as_json:
        signed = {**signer_fields(finality), "genesis_hash": finality.genesis_hash.hex()}
        blocks = list(map(format_trusted_block, found.headers))
        emit(schema, {**about, "rows": [asdict(line) for line in lines], **signed, "blocks": blocks})
        return
    parties = {}
    if names:
        from p2pledger.client.access.on_demand_names import load_parties
        from p2pledger.client.api.preparing.prefixes import is_full_id

        shown = [bytes.fromhex(each.value) for line in lines for each in line.fields if is_full_id(each.value)]
        parties = {account.hex(): name for name, account in load_parties(names, shown).items()}
    for heading, side in sides_of(found, lines):
        if heading:
            print(heading)
        for line in side:
            indent = "  " if heading else ""
            values = ", ".join(f"{each.name} {parties.get(each.value, each.value)}" for each in line.fields)
            print(escape_invisible(f"{indent}{line.record} {line.of}, retired at height {line.height}"))
            print(escape_invisible(f"{indent}  {values}"))
    print(f"signed by {format_signers(finality)}")
    print(f"genesis {finality.genesis_hash.hex()}")
    echo("Amounts are in smallest units: 10050 is 100.50 of a currency with two decimals.")


@app.command("verify")
@command
def verify_proof(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The proof file.")],
    amount: Annotated[str, typer.Option("--amount", help="Also check that this amount is unencumbered.")] = "",
    genesis: GenesisHashOption = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_block: AcceptBlockOption = None,
) -> None:
    """Verify a proof of a holding, a record or a block offline.

    Exit code 1 if the proof is invalid, or if --amount is not unencumbered.

    \b
    Example: p2pledger proof verify holding.proof --amount 500 --genesis HASH
    """
    from p2pledger.cli.proofs.verify import known_genesis
    from p2pledger.engine.ledger.finality import is_finality_proof
    from p2pledger.market.proofs.holding_proof import check_holding
    from p2pledger.market.proofs.record_proof import check_record, is_record_proof
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import parse_amount

    known = known_genesis(genesis, directory, accept_block)
    content = read_proof(path)
    subject = "record" if is_record_proof(content) else "block" if is_finality_proof(content) else "holding"
    if amount and subject != "holding":
        raise InvalidInput(f"{path} proves a {subject}, not a holding", hint="Leave out --amount", code="usage")
    if subject == "block":
        check_file(path, known, "p2pledger.proof.verify/1", as_json=as_json)
        return
    if subject == "record":
        proved = checked(path, lambda data: check_record(data, known), "p2pledger.proof.verify/1", as_json)
        about = {"file": str(path), "ok": True, "genesis_known": True}
        _print_record("p2pledger.proof.verify/1", proved, about, as_json)
        return
    found = checked(path, lambda data: check_holding(data, known), "p2pledger.proof.verify/1", as_json)
    asset = asset_text(found.asset)
    units = parse_amount(amount, found.decimals, asset) if amount else 0
    ok = not amount or found.is_unencumbered(units)
    if as_json:
        emit(
            "p2pledger.proof.verify/1",
            {
                "file": str(path),
                "ok": ok,
                "genesis_known": True,
                "amount": units if amount else None,
                "unencumbered": found.is_unencumbered(units) if amount else None,
                "why_not": found.why_not(units) if amount else "",
                **holding_values(found),
            },
        )
    else:
        print(f"{found.account.hex()} holds {asset} ({found.name})")
        print_holding(found)
        if amount:
            print(f"  {amount} {asset}: {'unencumbered' if ok else 'NOT unencumbered: ' + found.why_not(units)}")
        print(f"  signed by {format_signers(found.finality)}")
        print(f"  genesis {found.finality.genesis_hash.hex()} (as known here)")
        echo("The proof holds as of that block. Lock the units if they must stay available.")
    if not ok:
        raise SystemExit(1)


def print_holding(found: ProvedHolding) -> None:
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
        **signer_fields(found.finality),
        "genesis_hash": found.finality.genesis_hash.hex(),
    }
