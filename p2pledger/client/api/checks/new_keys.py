"""Checks the keys of a written policy, before an operation gives them power over an account.

The ledger takes any 32 bytes as a key, because a key may be in a safe, or with a clerk who signs later. So only the
client can see a typing error, which would lock the account. A key is trusted if it comes from a key file or a card, has
its check digits, or is already in the account's policy.

Check digits only show that a key was copied correctly, and it may still be the wrong one. A key is known to work if the
client has its secret, or if the account has it already. Such keys must meet a new policy, unless guardians could
replace it.

An old card has a key that was removed, perhaps because it has leaked. The directory knows the keys that it has rotated
out, and from rules version 10 on the ledger knows those that a party has removed.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

from p2pledger.client.api.checks.order_disclosure import fetch_owner
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.signers.retired import current_path
from p2pledger.primitives.chain.transactions import Open, SetPolicy
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.keys import parse_public_key
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import FormerKeys
from p2pledger.primitives.schema.fields import Account, SigningPolicy
from p2pledger.primitives.schema.schemas import operation_name

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.notation.values import Names

_WRITTEN_KEY: Final = re.compile(r"(?<![^\s,])(?P<key>[0-9a-fA-F]{64})(?P<check>-[0-9a-fA-F]+)?(?![^\s,:])")
_MAX_SHOWN_ACCOUNTS: Final = 10
_RECOVERIES: Final = ("start_recovery", "order_recovery")


async def with_checked_policy(
    queries: Queries, names: Names, operation: str, fields: dict[str, Any], held_keys: Collection[bytes]
) -> dict[str, Any]:
    """Return an operation's fields with the policy in its plain notation, and with the version of ``set_policy``.

    ``held_keys`` are the keys whose secrets are at hand, besides the client's key files. Raises InvalidInput
    ``bad_key``, or ``risk_not_accepted`` if a key may be wrong or rotated out, or a removed one stays in force.
    """
    if not isinstance(written := fields.get("policy"), str):
        return fields
    client = cast(Client, queries)
    text = _WRITTEN_KEY.sub(r"\g<key>", written).strip()
    policy: Policy = parse_field(SigningPolicy("policy"), text, names)
    before, is_party = None, False
    named = fields.get("account") or fields.get("opener")
    account = parse_field(Account("account"), named, names) if named else b""
    if fields.get("account"):
        party = await client.party(account)
        before, is_party = Policy.decode(party.policy), bool(party.name)
    unchecked = _find_unchecked_keys(written, {*names.keys.values(), *dict(before.keys if before else ())})
    if unchecked:
        confirm_risk(
            Risk.UNCHECKED_KEY,
            f"key {unchecked[0].hex()} has no check digits, and a typing error in it could lock the account",
            "Give the key as 'p2pledger keys show' prints it for policies, which is Keypair.checked_public_key, "
            "or give its card or the name of its key file",
        )
    kept = dict(before.keys) if before else {}
    new = dict(policy.keys).keys() - kept.keys()
    await _confirm_no_former_key(client, names, account, new)
    if operation in _RECOVERIES:
        await _confirm_recovery(client, account, policy)
    is_own_change = operation == operation_name(SetPolicy)
    if is_own_change or (operation == "port_account" and is_party):  # Its party can port any other account again.
        foreign = new - {*names.keys.values()}
        _confirm_no_founders_key(client.genesis, account, foreign)
        await _confirm_way_back(client, account, policy, foreign.difference(held_keys))
    if before is None or not is_own_change:
        return {**fields, "policy": text}
    try:
        removed = kept.keys() - dict(policy.keys).keys()
        others = [each for each in await _find_accounts(client, account, removed) if each != account]
    except RequestFailed as error:
        if error.code != "not_entitled":  # Somebody else writes the draft, for a signer who cannot connect.
            raise
        others = []
    if others:
        confirm_risk(
            Risk.REMAINING_KEY,
            f"a removed key would still sign for the party's other accounts: {_listed(others)}",
            "Change their policies first, or replace your own key in all accounts with 'p2pledger keys rotate'",
        )
    has_version = re.search(r" version \d+$", text, re.IGNORECASE)
    return {**fields, "policy": text if has_version else f"{text} version {before.version + 1}"}


async def confirm_first_keys(client: Client, names: Names, opening: Open) -> None:
    """Raise InvalidInput ``bad_key`` or ``risk_not_accepted`` for a new account's key that is mistyped or rotated out.

    Such an account cannot sign its registration, but a transfer can still reach it, and would be lost.
    """
    keys = dict(opening.policy.keys)
    for key in sorted(keys):
        parse_public_key(key.hex())
    await _confirm_no_former_key(client, names, opening.opener, keys)


def _find_unchecked_keys(written: str, known: Collection[bytes]) -> list[bytes]:
    """Return the unknown keys that have no check digits. Raises InvalidInput ``bad_key`` for one that is wrong."""
    unchecked = []
    for found in _WRITTEN_KEY.finditer(written):
        if found["check"]:
            parse_public_key(found[0])
        elif bytes.fromhex(found["key"]) not in known:
            unchecked.append(parse_public_key(found[0]))
    return unchecked


async def _confirm_no_former_key(client: Client, names: Names, account: bytes, keys: Collection[bytes]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for a key that an account should not get again."""
    files = {name: key for name, key in names.keys.items() if key in keys}
    # ``load_keys`` lists a key that a rotation has replaced under the name of its file.
    current = {key for name, key in files.items() if current_path(Path(name)) == Path(name)}
    former = {key: name for name, key in files.items() if key not in current}
    if account and await client.signing_clock.is_in_force(Gate.FORMER_KEYS):
        try:
            removed = (await client.view(FormerKeys, "former_keys", account)).statement.keys
        except RequestFailed as error:
            if error.code not in ("not_entitled", "unknown_account"):
                raise
            removed = ()
        former = {key: f"the party has removed key {key.hex()[:16]}" for key in removed if key in keys} | former
    for key in sorted(former):
        risk = f"the policy would put a rotated key back in force: {former[key]}"
        confirm_risk(
            Risk.FORMER_KEY, risk, "Use the owner's present card, since a card from before the rotation has the old key"
        )


def _confirm_no_founders_key(genesis: Genesis, account: bytes, keys: set[bytes]) -> None:
    for member in genesis.members:
        if member.account != account and any(key in keys for key, _ in member.policy.keys):
            confirm_risk(
                Risk.FOREIGN_KEY, f"a key of the member {member.name} would sign for this account", "Check the cards"
            )


async def _confirm_way_back(client: Queries, account: bytes, policy: Policy, unproven: set[bytes]) -> None:
    """Refuse a policy that needs keys which are not known to work, unless guardians could replace them."""
    if policy.satisfied_by(dict(policy.keys).keys() - unproven):
        return
    try:
        guardians = (await client.recovery(account)).statement.policies
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        guardians = ()
    if not guardians or not all(each.guardians for each in guardians):  # A pending change may remove them.
        confirm_risk(
            Risk.LOCKOUT,
            "the account would be locked if its new keys are wrong or lost, since it has no guardians",
            "Name guardians first, with 'p2pledger account recovery set'. Or add the keys first, and require them once "
            "they have signed",
        )


async def _confirm_recovery(client: Client, account: bytes, policy: Policy) -> None:
    """Refuse a recovery while a replaced key would, or might, stay in force in another account of the same party."""
    try:
        exposed = await _find_exposed_accounts(client, account, policy)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        confirm_risk(
            Risk.REMAINING_KEY,
            "a replaced key may still sign for the party's other accounts, which you may not read",
            "Ask the owner whether it has other accounts, and recover those too",
        )
        return
    if exposed:
        confirm_risk(
            Risk.REMAINING_KEY,
            f"a replaced key would still sign for the party's other accounts: {_listed(exposed)}",
            "Change their policies first. Or recover them too, and accept this risk for all but the last",
        )


async def _find_exposed_accounts(client: Client, account: bytes, policy: Policy) -> list[bytes]:
    """Return the party's other accounts that have a replaced key, and no pending recovery that removes it."""
    present = (await client.recovery(account)).statement.keys  # Unlike the account, it shows suspended keys.
    replaced, exposed = {each.key for each in present} - dict(policy.keys).keys(), []
    party = owner.party if (owner := await fetch_owner(client, account)) else account
    for other in await _find_accounts(client, party, replaced):
        pending = [line for line in (await client.recovery(other)).statement.latest if line.status == "pending"]
        if other != account and (not pending or any(each.key in replaced for each in pending[0].keys)):
            exposed.append(other)
    return exposed


def _listed(accounts: list[bytes]) -> str:
    more = f" and {len(accounts) - _MAX_SHOWN_ACCOUNTS} more" if accounts[_MAX_SHOWN_ACCOUNTS:] else ""
    return ", ".join(each.hex() for each in accounts[:_MAX_SHOWN_ACCOUNTS]) + more


async def _find_accounts(client: Queries, party: bytes, keys: set[bytes]) -> list[bytes]:
    """Return a party's accounts that have any of these keys. An ordinary account stands only for itself."""
    try:
        lines = (await fetch_all_pages(partial(client.account_keys, party))).statement.lines if keys else ()
    except RequestFailed as error:
        if error.code == "unknown_view":
            confirm_risk(
                Risk.REMAINING_KEY,
                "the node's release cannot check whether a removed key still signs for the party's other accounts",
                "Upgrade the node, or check the policies of those accounts yourself",
            )
            return []
        raise
    return [line.account for line in lines if any(each.key in keys for each in line.keys)]
