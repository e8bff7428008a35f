"""Selects the local keys that sign for accounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.responses.queries import PartyAnswer


async def policy_keys(client: Client, account: bytes) -> list[bytes]:
    """Return the public keys in an account's policy. It is empty if the account is unknown or may not be read."""
    try:
        with allow_stale_while_preparing():
            return [key for key, _ in (await client.party(account)).policy[1]]
    except RequestFailed as error:
        if error.code not in ("unknown_account", "not_entitled"):
            raise
        return []


async def keys_for(
    client: Client, accounts: Iterable[bytes], keypairs: Iterable[Keypair], names: Names
) -> list[Keypair]:
    """Return the keys in these accounts' current policies. Raises InvalidInput ``no_key`` or ``suspended``."""
    by_public = {keypair.public_key: keypair for keypair in client.key_replacements.with_successors([*keypairs])}
    signing: dict[bytes, Keypair] = {}
    for account in accounts:
        held = local_signing_keys(await client.party(account), by_public, names.name_of(account) or account.hex())
        signing.update({keypair.public_key: keypair for keypair in held})
    return list(signing.values())


def local_signing_keys(party: PartyAnswer, by_public: Mapping[bytes, Keypair], name: str) -> list[Keypair]:
    """Return the local keys in an account's policy, if they satisfy it. ``name`` is the account's, for errors."""
    threshold, policy, _ = party.policy
    held = {key: weight for key, weight in policy if key in by_public}
    if sum(held.values()) >= threshold:
        return [by_public[key] for key in held]
    if policy == SUSPENDED_POLICY.keys:
        hint = f"See: p2pledger account recovery show {name}"
        raise InvalidInput(f"the guardians of {name} have suspended its keys", hint=hint, code="suspended")
    hint = "Add its keys, or make a draft for it to sign"
    hint += ". With some of its keys, use --for-approval or request_approval" if held else ""
    raise InvalidInput(f"{name} has to sign, but its keys are not available here", hint=hint, code="no_key")
