"""Selects the local keys that sign for accounts."""

from __future__ import annotations

from collections.abc import Iterable

from p2pledger.client.api.client import Client, RequestFailed
from p2pledger.engine.rpc.staleness import preparing
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import SUSPENDED

__all__ = ["keys_for", "policy_keys"]


async def policy_keys(client: Client, account: bytes) -> list[bytes]:
    """Return the public keys in an account's policy. It is empty if the account is unknown or may not be read."""
    try:
        with preparing():
            return [key for key, _ in (await client.party(account)).policy[1]]
    except RequestFailed as error:
        if error.code not in ("unknown_account", "not_entitled"):
            raise
        return []


async def keys_for(
    client: Client, accounts: Iterable[bytes], keypairs: Iterable[Keypair], names: Names
) -> list[Keypair]:
    """Return the keys in these accounts' current policies. Raises InvalidInput ``no_key`` or ``suspended``."""
    by_public = {keypair.public_key: keypair for keypair in keypairs}
    signing: dict[bytes, Keypair] = {}
    for account in accounts:
        threshold, policy, _ = (await client.party(account)).policy
        held = {key: weight for key, weight in policy if key in by_public}
        if sum(held.values()) < threshold:
            name = names.name_of(account) or account.hex()
            if policy == SUSPENDED.keys:
                hint = f"See: p2pledger account recovery show {name}"
                raise InvalidInput(f"the guardians of {name} have suspended its keys", hint=hint, code="suspended")
            raise InvalidInput(
                f"{name} has to sign, and its keys are not here",
                hint="Add its keys, or make a draft for it to sign",
                code="no_key",
            )
        signing.update({key: by_public[key] for key in held})
    return list(signing.values())
