"""Completes a ballot or the appointment of a proxy from the signer's voting rights."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.schema.fields import Account, AssetName, Reference

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries

_ACCOUNT_FIELDS: Final = ("by", "holder", "omnibus")


async def infer_voter_fields(client: Queries, names: Names, operation: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a ballot or a proxy with the holder, omnibus account and class, where only one is possible.

    Without a ``holder``, only the signer's own votes are considered, and never those that it has as a proxy.
    """
    if operation not in ("cast_ballot", "appoint_proxy") or not (fields.get("vote") and fields.get("by")):
        return fields
    try:
        line = (await client.vote(parse_scalar(Reference("vote"), fields["vote"], names))).statement
    except RequestFailed:
        if fields.get("asset") or operation == "appoint_proxy":  # The ledger will name the fault.
            return fields
        raise
    given = {name: parse_scalar(Account(name), fields[name], names) for name in _ACCOUNT_FIELDS if fields.get(name)}
    asset = parse_scalar(AssetName("asset"), fields["asset"], names) if fields.get("asset") else b""
    found: set[tuple[bytes, bytes, bytes]] = set()
    for party in dict.fromkeys((given["by"], given.get("holder", given["by"]))):
        try:
            page = (await client.voting_rights(line.vote, party)).statement
        except RequestFailed:  # A closed network may hide the holder.
            continue
        found |= {
            (each.holder, each.omnibus, each.asset if operation == "cast_ballot" else b"")
            for each in (() if page.next else page.lines)
            if (each.holder == given["holder"] if "holder" in given else each.proxy != given["by"])
            if given.get("omnibus", each.omnibus) == each.omnibus and asset[:12] in (b"", each.asset[:12])
        }
    # The fields as they stand may name one of several: the account itself, or its share in the omnibus account.
    named = given.get("holder", given["by"]), given.get("omnibus", b"")
    chosen = {each for each in found if each[:2] == named} or found
    if len(chosen) > 1:
        hint = "Give the asset, the holder or the omnibus account, which 'p2pledger company ballot ballots' lists"
        raise InvalidInput(
            "the voter has votes in several share classes or accounts, and none is chosen", hint=hint, code="ambiguous"
        )
    if len(found) > 1:
        names.echo("This is one of several holdings that vote separately: see 'p2pledger company ballot ballots'")
    if chosen:
        [(holder, omnibus, only)] = chosen
        filled = {"holder": holder * (holder != given["by"]), "omnibus": omnibus, "asset": only}
    else:
        filled = {"asset": line.classes[0].asset * (operation == "cast_ballot" and len(line.classes) == 1)}
    return {**fields, **{name: value for name, value in filled.items() if value and not fields.get(name)}}
