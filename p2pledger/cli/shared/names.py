"""Resolves the names in commands."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from p2pledger.cli.output import arguments, say

if TYPE_CHECKING:
    from p2pledger.api.client import Client
    from p2pledger.cluster.remote import Remote
    from p2pledger.primitives.notation.operations import Names

__all__ = ["account_named_by", "known_names", "members_of"]


def members_of(remote: Remote) -> Mapping[str, bytes]:
    """The members of the genesis by name: they may have sessions, and their accounts are those of their names."""
    return {member.name: member.account for member in remote.consortium.genesis.members}


async def known_names(
    client: Client, remote: Remote, operation: str = "", texts: Mapping[str, str] | None = None
) -> Names:
    """Return the resolver for all parties, nodes and assets."""
    from p2pledger.api.ledger import all_names
    from p2pledger.api.references import with_accounts
    from p2pledger.primitives.notation.operations import Names, assets_named

    names = remote.with_own_node(await all_names(client))
    accounts, decimals = {**members_of(remote), **names.accounts}, names.decimals  # A founder's first name is shown.
    if operation and texts is not None:
        # An asset that does not exist has no decimals: its amounts are smallest units, and the ledger will refuse it.
        decimals = {**dict.fromkeys(assets_named(operation, texts), 0), **decimals}
    return await with_accounts(client, Names(accounts, decimals, say, nodes=names.nodes), arguments())


def account_named_by(names: Names, who: str) -> bytes:
    """The account of a party's name, or of hexadecimal digits."""
    from p2pledger.primitives.notation.operations import value_of
    from p2pledger.primitives.schema.forms import Account

    account: bytes = value_of(Account("account"), who, names)
    return account
