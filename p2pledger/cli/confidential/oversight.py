"""The commands of a pool's issuer, keeper and regulator."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.confidential.shared import AssetArgument
from p2pledger.cli.options import DEFAULT_DIRECTORY, Common, DirectoryOption, NodeOption, Only
from p2pledger.cli.output import command, echo, emit, list_command, print_rows
from p2pledger.cli.shared.risks import AcceptRiskOption, confirm
from p2pledger.cli.shared.sending import DraftSending, Sending
from p2pledger.client.risks import Risk

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.confidential.oversight import RegisterEntry
    from p2pledger.primitives.market.confidential import PoolKey
    from p2pledger.primitives.responses.confidential import PoolLine

_Reader = Annotated[str, typer.Argument(metavar="PARTY", help="The pool's keeper or regulator, whose key is here.")]
_Owner = Annotated[str, typer.Argument(metavar="OWNER", help="The notes' owner, or one note's full identifier.")]
_Approver = Annotated[str, typer.Option("--approver", help="A second regulator, of another party.")]
# A digest of the arguments would reveal the owner, so a repeat is refused instead of recognised.
_Seizing = Annotated[Sending, Only("directory", "node", "timeout", "as_json", "draft", "once", "for_approval")]
_Document = Annotated[
    Path | None, typer.Option("--document", metavar="FILE", help="The legal document; its hash goes on the ledger.")
]


@list_command
def pools(common: Common) -> None:
    """List the pools, with their keepers and public totals.

    \b
    Example: p2pledger confidential pools
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    remote = RemoteNetwork(common.directory, hides_lookups=True)
    found = _pools(remote, common.node).values()
    rows = [
        (asset_text(pool.asset), pool.status, _name(remote, pool.keeper), pool.address, _name(remote, pool.regulator))
        for pool in found
    ]
    heads = ("asset", "status", "keeper", "address", "regulator")
    if common.as_json:
        lines = [
            {**dict(zip(heads, row, strict=True)), "units": pool.units, "decimals": pool.decimals, "notes": pool.notes}
            for row, pool in zip(rows, found, strict=True)
        ]
        emit("p2pledger.confidential.pools/1", {"pools": lines})
        return
    totals = [(amount_text(pool.units, pool.decimals), f"{pool.notes:,}") for pool in found]
    print_rows((*heads, ">units", ">notes"), [(*row, *total) for row, total in zip(rows, totals, strict=True)])


@command
def key(
    asset: AssetArgument, party: _Reader, directory: DirectoryOption = DEFAULT_DIRECTORY, node: NodeOption = ""
) -> None:
    """Print a keeper's or regulator's public key, for 'confidential enable' on another machine.

    \b
    Example: p2pledger confidential key CND100000017@CSDC CSDC
    """
    from p2pledger.client.access.remote import RemoteNetwork

    made = _next_key(RemoteNetwork(directory, hides_lookups=True), asset, party, node)
    print((made.key + made.proof + made.box_key).hex())


@command
def enable(
    asset: AssetArgument,
    regulator: Annotated[str, typer.Argument(help="The regulator that can read every note.")],
    regulator_key: Annotated[
        str, typer.Option("--regulator-key", metavar="KEY", help="From 'confidential key', if its key is not here.")
    ] = "",
    keeper_key: Annotated[str, typer.Option("--keeper-key", metavar="KEY", help="The same for the keeper.")] = "",
    *,
    sending: DraftSending,
) -> None:
    """Switch on confidential holdings of an asset, or change its regulator. Signed by issuer, keeper and regulator.

    The issuer thereby agrees that the keeper applies the holder rules inside the pool, and distributes its income.

    \b
    Example: p2pledger confidential enable CND100000017@CSDC CSRC
    """
    import re

    import trio

    from p2pledger.client.access.remote import RemoteNetwork, decimals_of, issuer_of, keeper_of
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.market.confidential import OpenPool, PoolKey
    from p2pledger.primitives.names import asset_id

    remote, named = RemoteNetwork(sending.directory, hides_lookups=True), asset_id(asset)

    async def query() -> tuple[bytes, bytes | None]:
        async with remote.connect(node=sending.node) as client:
            await decimals_of(client, [named])
            return await keeper_of(client, named), await issuer_of(client, named)

    def key_of(party: str, given: str, option: str) -> PoolKey:
        if not given and not remote.consortium.keys_of(remote.consortium.account(party)):
            hint = (
                f"Have the party run 'p2pledger confidential key {asset} {party}', and pass the result with {option} "
                "and --draft"
            )
            raise InvalidInput(f"the key of {party} is not here", hint=hint, code="no_key")
        if not given:
            return _next_key(remote, asset, party, sending.node)
        if not re.fullmatch("[0-9a-fA-F]{256}", given):
            raise InvalidInput(f"the key of {party} is not one that 'confidential key' prints", code="bad_field")
        data = bytes.fromhex(given)
        return PoolKey(data[:32], data[32:96], data[96:])

    keeper, issuer = (_name(remote, account or b"") for account in trio.run(query))
    keys = key_of(regulator, regulator_key, "--regulator-key"), key_of(keeper, keeper_key, "--keeper-key")
    operation = OpenPool(named, remote.consortium.account(regulator), *keys)
    echo(
        "note: a security's coupons and redemption money wait until that money has a pool too, "
        "or their holder asks to be paid in public ('p2pledger confidential income')"
    )
    sending.send(remote, [keeper, issuer, regulator], [], lambda _: [operation])


@command
def replace_key(asset: AssetArgument, party: _Reader, sending: DraftSending) -> None:
    """Replace the key with which the keeper or the regulator reads new notes.

    The new key is derived from the party's current signing key. If the signing key was stolen, replace that one first,
    and keep its file to read older notes.

    \b
    Example: p2pledger confidential replace-key CND100000017@CSDC CSRC
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.market.confidential import ReplacePoolKey

    remote = RemoteNetwork(sending.directory, hides_lookups=True)
    account, pool = remote.consortium.account(party), _pool(remote, asset, sending.node)
    address = pool.address if account == pool.keeper else ""
    operation = ReplacePoolKey(account, pool.asset, _next_key(remote, asset, party, sending.node), address)
    sending.send(remote, [party], [], lambda _: [operation])


@list_command
def register(asset: AssetArgument, party: _Reader, common: Common) -> None:
    """Show the owner and the amount of each note, opened on this machine with the keeper's or regulator's key.

    \b
    Example: p2pledger confidential register CND100000017@CSDC CSRC
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.text.amounts import amount_text

    remote = RemoteNetwork(common.directory, hides_lookups=True)
    reader, pool = remote.consortium.account(party), _pool(remote, asset, common.node)
    entries = _entries(remote, pool, reader, common.node)
    entries = sorted((each for each in entries if each.amount or each.key is None), key=lambda each: each.account)
    owners = [_name(remote, each.account) if each.account else "unknown" for each in entries]
    if common.as_json:
        notes = [
            {
                "note": each.line.id.hex(),
                "owner": owner,
                "account": each.account.hex(),
                "amount": None if each.key is None else each.amount,
                "frozen_by": [order.hex() for order in each.line.frozen_by],
            }
            for each, owner in zip(entries, owners, strict=True)
        ]
        emit("p2pledger.confidential.register/1", {"asset": asset, "decimals": pool.decimals, "notes": notes})
        return
    rows = [
        (
            owner,
            "unknown" if each.key is None else amount_text(each.amount, pool.decimals),
            each.line.id.hex(),
            " ".join(order.hex()[:8] for order in each.line.frozen_by),
        )
        for each, owner in zip(entries, owners, strict=True)
    ]
    print_rows(("owner", ">amount", "note", "frozen by"), rows)
    opened, total = (amount_text(units, pool.decimals) for units in (sum(each.amount for each in entries), pool.units))
    echo(f"{opened} of the pool's {total}")


@command
def freeze(
    asset: AssetArgument, owner: _Owner, approver: _Approver, document: _Document = None, *, sending: DraftSending
) -> None:
    """Freeze an owner's present notes, without naming the owner on the ledger.

    The pool's regulator and a second regulator sign.

    \b
    Example: p2pledger confidential freeze CND100000017@CSDC broker-1 --approver PBOC
    """
    import os

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.market.confidential import FreezeNotes

    remote = RemoteNetwork(sending.directory, hides_lookups=True)
    second, pool = remote.consortium.account(approver), _pool(remote, asset, sending.node)
    parts = _parts([entry.line.id for entry in _owned(remote, pool, owner, sending.node)])
    orders = [FreezeNotes(pool.regulator, second, os.urandom(16), pool.asset, part, _hash(document)) for part in parts]
    sending.send(remote, [_name(remote, pool.regulator), approver], [], lambda _: orders)


@command
def release(
    asset: AssetArgument,
    owner: _Owner,
    approver: _Approver,
    order: Annotated[
        str, typer.Option("--order", metavar="ID", help="The freeze to lift, or its prefix, if there are several.")
    ] = "",
    *,
    sending: DraftSending,
) -> None:
    """Lift a freeze from an owner's notes. The pool's regulator and a second regulator sign.

    \b
    Example: p2pledger confidential release CND100000017@CSDC broker-1 --approver PBOC
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.market.confidential import ReleaseNotes

    remote = RemoteNetwork(sending.directory, hides_lookups=True)
    second, pool = remote.consortium.account(approver), _pool(remote, asset, sending.node)
    lines = [entry.line for entry in _owned(remote, pool, owner, sending.node)]
    freezes = sorted({each for line in lines for each in line.frozen_by if each.hex().startswith(order.lower())})
    if len(freezes) != 1:
        hint = f"Name one with --order: {', '.join(each.hex()[:8] for each in freezes)}" if freezes else ""
        raise InvalidInput(
            f"{len(freezes)} freeze orders on the notes of {owner} match, but exactly one must",
            hint=hint,
            code="usage",
        )
    parts = _parts([line.id for line in lines if freezes[0] in line.frozen_by])
    orders = [ReleaseNotes(pool.regulator, second, pool.asset, freezes[0], part) for part in parts]
    sending.send(remote, [_name(remote, pool.regulator), approver], [], lambda _: orders)


@command
def claw_back(
    asset: AssetArgument,
    owner: _Owner,
    target: Annotated[str, typer.Argument(metavar="TO", help="The account that receives the units.")],
    approver: _Approver,
    amount: Annotated[str, typer.Option("--amount", help="The amount to take, or 'all'.")],
    as_keeper: Annotated[
        bool, typer.Option("--as-keeper", help="Prove the amounts with the keeper's key, for a new regulator.")
    ] = False,
    document: _Document = None,
    *,
    sending: _Seizing,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Take units from an owner's notes, and pay them out in public. The pool's regulator and a second one sign.

    Taking part of a note pays the rest to its owner in public, so it needs --accept-risk revealed-owner. A repeat with
    the same --document, receiver and amount is refused, whoever the owner is. Give a further seizure its own --once.

    \b
    Example: p2pledger confidential claw-back CND100000017@CSDC broker-1 broker-2 --approver PBOC --amount all
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.confidential.oversight import build_seizure_orders
    from p2pledger.primitives.text.amounts import parse_amount

    remote = RemoteNetwork(sending.directory, hides_lookups=True)
    second, receiver = map(remote.consortium.account, (approver, target))
    pool = _pool(remote, asset, sending.node)
    entries = _owned(remote, pool, owner, sending.node, pool.keeper if as_keeper else b"")
    units = sum(entry.amount for entry in entries) if amount == "all" else parse_amount(amount, pool.decimals, asset)
    orders = build_seizure_orders(pool.asset, entries, units, (pool.regulator, second), receiver, _hash(document))
    if any(order.spared for order in orders):
        sentence = "the rest of a note would be paid to its owner in public, which shows everybody the owner"
        confirm({Risk.REVEALED_OWNER: [sentence]}, accept_risk, is_harmless=sending.simulate)
    if document and not sending.once and (sending.draft is None or _have_drafts_keys(remote, sending.node)):
        # The key's digest is public, so it must not depend on the owner.
        terms = (pool.asset + receiver + orders[0].document).hex()
        sending = replace(sending, once=f"seizure {terms} {amount if amount == 'all' else units}")
    sending.send(remote, [_name(remote, pool.regulator), approver], [], lambda _: orders)


def _have_drafts_keys(remote: RemoteNetwork, node: str) -> bool:
    import trio

    from p2pledger.primitives.chain.versions import Gate

    async def query() -> bool:
        async with remote.connect(node=node) as client:
            return await client.signing_clock.is_in_force(Gate.HELD_KEYS)

    return trio.run(query)


def _name(remote: RemoteNetwork, account: bytes) -> str:
    return remote.names.name_of(account) or account.hex()


def _pools(remote: RemoteNetwork, node: str) -> dict[bytes, PoolLine]:
    import trio

    from p2pledger.client.confidential.reading import all_pools

    async def query() -> dict[bytes, PoolLine]:
        async with remote.connect(node=node) as client:
            return (await all_pools(client))[1]

    return trio.run(query)


def _pool(remote: RemoteNetwork, asset: str, node: str) -> PoolLine:
    from p2pledger.client.confidential.reading import pool_of
    from p2pledger.primitives.names import asset_id

    return pool_of(_pools(remote, node), asset_id(asset))


def _next_key(remote: RemoteNetwork, asset: str, party: str, node: str) -> PoolKey:
    import trio

    from p2pledger.client.confidential.oversight import next_pool_key
    from p2pledger.primitives.names import asset_id

    account, keypairs = remote.consortium.account(party), remote.consortium.keypairs(party)

    async def query() -> PoolKey:
        async with remote.connect(node=node) as client:
            return await next_pool_key(client, asset_id(asset), account, keypairs)

    return trio.run(query)


def _entries(remote: RemoteNetwork, pool: PoolLine, reader: bytes, node: str) -> list[RegisterEntry]:
    import trio

    from p2pledger.client.confidential.oversight import read_register

    async def query() -> list[RegisterEntry]:
        async with remote.connect(node=node) as client:
            return await read_register(client, pool.asset, reader, list(remote.consortium.member_keys.values()))

    return trio.run(query)


def _owned(remote: RemoteNetwork, pool: PoolLine, owner: str, node: str, reader: bytes = b"") -> list[RegisterEntry]:
    """Return the note with this identifier, or else this account's notes, by default as the regulator reads them."""
    from p2pledger.primitives.errors import InvalidInput

    entries = _entries(remote, pool, reader or pool.regulator, node)
    if not (found := [entry for entry in entries if entry.line.id.hex() == owner.lower()]):
        account = remote.consortium.account(owner)
        found = [entry for entry in entries if entry.account == account and entry.amount]
    if not found:
        unread = sum(entry.key is None for entry in entries)
        why = (
            f"{unread} notes are encrypted to keys that are not here; the keeper may be able to read them"
            if unread
            else ""
        )
        raise InvalidInput(f"{owner} has no notes in this pool", why=why, code="unknown_note")
    return found


def _parts(notes: Sequence[bytes]) -> list[tuple[bytes, ...]]:
    from p2pledger.primitives.market.confidential import MAX_NAMED_NOTES

    return [tuple(sorted(notes[at : at + MAX_NAMED_NOTES])) for at in range(0, len(notes), MAX_NAMED_NOTES)]


def _hash(document: Path | None) -> bytes:
    from hashlib import file_digest

    from p2pledger.primitives.errors import InvalidInput

    if document is None:
        return bytes(32)
    try:
        with document.open("rb") as file:
            return file_digest(file, "sha256").digest()
    except OSError as error:
        raise InvalidInput("the document cannot be read", where=str(document), why=error.strerror or "") from None
