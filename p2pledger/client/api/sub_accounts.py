"""Resolves ``BROKER/CUSTOMER``, the name of a customer's sub-account. ``BROKER`` may be the omnibus account."""

from __future__ import annotations

from p2pledger.client.api.client import Client, RequestFailed
from p2pledger.client.api.names import fetch_accounts_named
from p2pledger.client.api.prefixes import is_full_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.identifiers import Identifiers


async def find_sub_accounts(client: Client, text: str) -> tuple[bytes, ...]:
    """Return the sub-accounts of this name that the client may look through."""
    parts = [each.strip() for each in text.split("/")]
    founders = {member.name: member.account for member in client.genesis.members}
    others = await fetch_accounts_named(
        client, [each for each in parts if each not in founders and not is_full_id(each)]
    )
    broker, customer = map(Names(others | founders).find_account, parts)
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
