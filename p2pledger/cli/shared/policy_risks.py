"""Refuses a policy for which a person may have picked the wrong card.

Check digits only show that a key was copied correctly (``client/api/new_keys.py``). A key is known to work if its file
is here, or if the account has it already. A program that generates keys picks no cards, so only commands check this.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from p2pledger.client.api.upgrade_risks import confirm_risk
from p2pledger.engine.signers.retired import current_path
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.policies import Policy

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.forms import Operation


async def confirm_policy(client: Client, operation: Operation, names: Names) -> None:
    """Raise InvalidInput ``risk_not_accepted`` if a new policy has a rotated key, or could lock the account."""
    if not isinstance(policy := getattr(operation, "policy", None), Policy):
        return
    new = dict(policy.keys)
    if isinstance(operation, SetPolicy):
        for key, _ in Policy.decode((await client.party(operation.account)).policy).keys:
            new.pop(key, None)
    _confirm_no_retired_key(new, names)
    if isinstance(operation, SetPolicy):
        unproven = {key: weight for key, weight in new.items() if key not in names.keys.values()}
        _confirm_no_founders_key(client, operation.account, unproven)
        _confirm_spare_keys(policy, unproven)


def _confirm_no_retired_key(new: dict[bytes, int], names: Names) -> None:
    """``load_keys`` lists a key that a rotation has replaced under the name of its file."""
    retired = {name: key for name, key in names.keys.items() if current_path(Path(name)) != Path(name)}
    current = {key for name, key in names.keys.items() if name not in retired}
    for name, key in retired.items():
        if key in new and key not in current:
            risk = f"the policy would put a rotated key back in force: {name}"
            confirm_risk(risk, "Use the owner's present card, since a card from before the rotation has the old key")


def _confirm_no_founders_key(client: Client, account: bytes, unproven: dict[bytes, int]) -> None:
    for member in client.genesis.members:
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
