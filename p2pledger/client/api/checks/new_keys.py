"""Checks the keys of a written policy, before an operation gives them power over an account.

The ledger takes any 32 bytes as a key, because a key may be in a safe, or with a clerk who signs later. So only the
client can see a typing error, which would lock the account. A key is trusted if it comes from a key file or a card, has
its check digits, or is already in the account's policy.

Check digits only show that a key was copied correctly, and it may still be the wrong one. A key is known to work if the
client has its secret, or if the account has it already.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

from p2pledger.client.api.checks.upgrade_risks import confirm_risk
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.signers.retired import current_path
from p2pledger.primitives.chain.transactions import Open, SetPolicy
from p2pledger.primitives.keys import has_valid_sum, parse_public_key
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import Account, SigningPolicy
from p2pledger.primitives.schema.forms import operation_name

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.notation.values import Names

_WRITTEN_KEY: Final = re.compile(r"(?<![^\s,])(?P<key>[0-9a-fA-F]{64})(?P<check>-[0-9a-fA-F]+)?(?![^\s,:])")
_MAX_SHOWN_ACCOUNTS: Final = 10
_RECOVERIES: Final = ("start_recovery", "order_recovery")


async def with_checked_policy(
    client: Queries, names: Names, operation: str, fields: dict[str, Any], held_keys: Collection[bytes]
) -> dict[str, Any]:
    """Return an operation's fields with the policy in its plain notation, and with the version of ``set_policy``.

    ``held_keys`` are the keys that the client can sign with, besides its key files. Raises InvalidInput ``bad_key``, or
    ``risk_not_accepted`` if a key may be wrong or rotated out, or a removed one stays in force.
    """
    if not isinstance(written := fields.get("policy"), str):
        return fields
    text = _WRITTEN_KEY.sub(r"\g<key>", written).strip()
    policy: Policy = parse_field(SigningPolicy("policy"), text, names)
    account, before = b"", None
    if fields.get("account"):
        account = parse_field(Account("account"), fields["account"], names)
        before = Policy.decode((await client.party(account)).policy)
    unchecked = _find_unchecked_keys(written, {*names.keys.values(), *dict(before.keys if before else ())})
    if unchecked:
        confirm_risk(
            f"key {unchecked[0].hex()} has no check digits, and a typing error in it could lock the account",
            "Give the key as 'p2pledger keys show' prints it for policies, which is Keypair.checked_public_key, "
            "or give its card or the name of its key file",
        )
    kept = dict(before.keys) if before and operation == operation_name(SetPolicy) else {}
    new = {key: weight for key, weight in policy.keys if key not in kept}
    _confirm_no_retired_key(new, names)
    if operation in _RECOVERIES:
        await _confirm_recovery(client, account, policy)
    if before is None or operation != operation_name(SetPolicy):
        return {**fields, "policy": text}
    unproven = {key: weight for key, weight in new.items() if key not in held_keys and key not in names.keys.values()}
    _confirm_no_founders_key(cast(Client, client).genesis, account, unproven)
    _confirm_spare_keys(policy, unproven)
    try:
        others = await _find_other_accounts(client, account, kept.keys() - dict(policy.keys).keys())
    except RequestFailed as error:
        if error.code != "not_entitled":  # Somebody else writes the draft, for a signer who cannot connect.
            raise
        others = []
    if others:
        confirm_risk(
            f"a removed key would still sign for the party's other accounts: {_listed(others)}",
            "Change their policies first, or replace your own key in all accounts with 'p2pledger keys rotate'",
        )
    has_version = re.search(r" version \d+$", text, re.IGNORECASE)
    return {**fields, "policy": text if has_version else f"{text} version {before.version + 1}"}


def require_valid_keys(operations: Iterable[Open]) -> None:
    """Raise InvalidInput ``bad_key`` for a key of a new account that is certainly mistyped.

    Such an account cannot sign its registration, but a transfer can still reach it, and would be lost.
    """
    keys = {key for each in operations for key, _ in each.policy.keys}
    if not has_valid_sum(keys):
        for key in sorted(keys):
            parse_public_key(key.hex())


def _find_unchecked_keys(written: str, known: Collection[bytes]) -> list[bytes]:
    """Return the unknown keys that have no check digits. Raises InvalidInput ``bad_key`` for one that is wrong."""
    unchecked = []
    for found in _WRITTEN_KEY.finditer(written):
        if found["check"]:
            parse_public_key(found[0])
        elif bytes.fromhex(found["key"]) not in known:
            unchecked.append(parse_public_key(found[0]))
    return unchecked


def _confirm_no_retired_key(new: dict[bytes, int], names: Names) -> None:
    """``load_keys`` lists a key that a rotation has replaced under the name of its file."""
    retired = {name: key for name, key in names.keys.items() if current_path(Path(name)) != Path(name)}
    current = {key for name, key in names.keys.items() if name not in retired}
    for name, key in retired.items():
        if key in new and key not in current:
            risk = f"the policy would put a rotated key back in force: {name}"
            confirm_risk(risk, "Use the owner's present card, since a card from before the rotation has the old key")


def _confirm_no_founders_key(genesis: Genesis, account: bytes, unproven: dict[bytes, int]) -> None:
    for member in genesis.members:
        if member.account != account and any(key in unproven for key, _ in member.policy.keys):
            confirm_risk(f"a key of the member {member.name} would sign for this account", "Check the cards")


def _confirm_spare_keys(policy: Policy, unproven: dict[bytes, int]) -> None:
    total_weight = sum(weight for _, weight in policy.keys)
    for key, weight in unproven.items():
        if total_weight - weight < policy.threshold:
            confirm_risk(
                f"the account would be locked if the new key {key.hex()[:16]} is wrong or lost",
                "List a further key, so that the others suffice without it. Or add the key first, and require it once "
                "it has signed",
            )


async def _confirm_recovery(client: Queries, party: bytes, policy: Policy) -> None:
    """Refuse to recover a party while a replaced key would, or might, stay in force in another of its accounts."""
    try:
        exposed = await _find_exposed_accounts(client, party, policy)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        confirm_risk(
            "a replaced key may still sign for the party's other accounts, which you may not read",
            "Ask the owner whether it has other accounts, and start their recoveries first",
        )
        return
    if exposed:
        confirm_risk(
            f"a replaced key would still sign for the party's other accounts: {_listed(exposed)}",
            "Start their recoveries first, or change their policies",
        )


async def _find_exposed_accounts(client: Queries, party: bytes, policy: Policy) -> list[bytes]:
    """Return the party's other accounts that have a replaced key, and no pending recovery that removes it."""
    present = (await client.recovery(party)).statement.keys  # Unlike the account, it shows suspended keys.
    replaced, exposed = {each.key for each in present} - dict(policy.keys).keys(), []
    for account in await _find_other_accounts(client, party, replaced):
        pending = [line for line in (await client.recovery(account)).statement.latest if line.status == "pending"]
        if not pending or any(each.key in replaced for each in pending[0].keys):
            exposed.append(account)
    return exposed


def _listed(accounts: list[bytes]) -> str:
    more = f" and {len(accounts) - _MAX_SHOWN_ACCOUNTS} more" if accounts[_MAX_SHOWN_ACCOUNTS:] else ""
    return ", ".join(each.hex() for each in accounts[:_MAX_SHOWN_ACCOUNTS]) + more


async def _find_other_accounts(client: Queries, party: bytes, keys: set[bytes]) -> list[bytes]:
    """Return a party's further accounts that have any of these keys; none if ``party`` is an ordinary account."""
    try:
        lines = (await fetch_all_pages(partial(client.account_keys, party))).statement.lines if keys else ()
    except RequestFailed as error:
        if error.code == "unknown_view":
            confirm_risk(
                "the node's release cannot check whether a removed key still signs for the party's other accounts",
                "Upgrade the node, or check the policies of those accounts yourself",
            )
            return []
        raise
    return [line.account for line in lines if line.account != party and any(each.key in keys for each in line.keys)]
