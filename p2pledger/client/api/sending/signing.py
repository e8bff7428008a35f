"""Selects the local keys that sign for accounts."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Mapping

from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.key_rings import by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.responses.queries import PartyAnswer


async def policy_keys(client: Client, account: bytes) -> list[bytes]:
    """Return the public keys in an account's policy. It is empty if the account is unknown or may not be read."""
    try:
        with allow_stale_while_preparing():
            return [key for key, _ in (await _fetch_party(client, account)).policy[1]]
    except RequestFailed as error:
        if error.code not in ("unknown_account", "not_entitled"):
            raise
        return []


async def keys_for(
    client: Client, accounts: Iterable[bytes], keypairs: Iterable[Keypair], names: Names
) -> list[Keypair]:
    """Return the keys in these accounts' current policies. Raises InvalidInput ``no_key`` or ``suspended``."""
    local = by_public_key(keypairs)
    successors = {new.public_key: new for old, new in client.key_replacements.successors.items() if old in local}
    by_public = ChainMap(successors, local)  # type: ignore[arg-type]  # It is only read.
    signing: dict[bytes, Keypair] = {}
    for account in accounts:
        party = await _fetch_party(client, account)
        held = local_signing_keys(party, by_public, names.name_of(account) or account.hex())
        signing.update({keypair.public_key: keypair for keypair in held})
    return list(signing.values())


async def _fetch_party(client: Client, account: bytes) -> PartyAnswer:
    """Like ``Client.party``, but concurrent calls share a request."""
    [reply] = await client.read_shared(PartyAnswer, [("party", (account,))])
    if isinstance(reply, RequestFailed):
        raise reply
    return reply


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
