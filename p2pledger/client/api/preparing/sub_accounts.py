"""Resolves ``BROKER/CUSTOMER``, the name of a customer's sub-account. ``BROKER`` may be the omnibus account."""

from __future__ import annotations

from collections.abc import Iterable

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import fetch_accounts_named
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.identifiers import Identifiers
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer


async def find_sub_accounts(client: Client, text: str) -> tuple[bytes, ...]:
    """Return the sub-accounts of this name that the client may look through."""
    return (await find_all_sub_accounts(client, [text]))[text]


async def find_all_sub_accounts(client: Client, texts: Iterable[str]) -> dict[str, tuple[bytes, ...]]:
    """Like ``find_sub_accounts``, for many names in few requests."""
    parts = {text: [each.strip() for each in text.split("/")] for text in texts}
    founders = {member.name: member.account for member in client.genesis.members}
    others = {each: None for pair in parts.values() for each in pair if each not in founders and not is_full_id(each)}
    names = Names(await fetch_accounts_named(client, [*others]) | founders)
    pairs = {text: accounts for text, pair in parts.items() if all(accounts := tuple(map(names.find_account, pair)))}
    replies = await client.read_shared(ViewAnswer, [("view", ("sub_accounts", pair)) for pair in pairs.values()])
    found: dict[str, tuple[bytes, ...]] = dict.fromkeys(parts, ())
    for text, reply in zip(pairs, replies, strict=True):
        if isinstance(reply, ViewAnswer):
            found[text] = tuple(line.id for line in unpack(Identifiers, reply.statement).lines)
        else:
            raise reply
    return found
