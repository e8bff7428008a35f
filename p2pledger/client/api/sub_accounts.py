"""Resolves ``BROKER/CUSTOMER``, the name of a customer's sub-account. ``BROKER`` may be the omnibus account."""

from __future__ import annotations

from p2pledger.client.api.client import Client, RequestFailed
from p2pledger.client.api.party_cache import PartyCache
from p2pledger.primitives.responses.identifiers import Identifiers


async def find_sub_accounts(client: Client, text: str) -> tuple[bytes, ...]:
    """Return the sub-accounts of this name that the client may look through."""
    parts, parties = [each.strip() for each in text.split("/")], PartyCache(client.genesis)
    await parties.look_up(client, parts)
    broker, customer = map(parties.to_names({}).find_account, parts)
    if not (broker and customer):
        return ()
    try:
        return tuple(
            line.id for line in (await client.view(Identifiers, "sub_accounts", broker, customer)).statement.lines
        )
    except RequestFailed as refusal:
        if refusal.code != "unknown_view":  # Nodes of earlier releases have no sub-accounts.
            raise
        return ()
