"""Checks hash locks where the ledger cannot.

A block publishes a claim's secret even if it refuses the claim. The lock's owner can then take the other side of the
trade, and keep its own. Older rules also do not check a new lock's beneficiary.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from typing import TYPE_CHECKING, Final, cast

from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import time_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
    from p2pledger.primitives.schema.schemas import Operation

OPEN_ESCROW: Final = "OpenEscrow"
FULFIL_ESCROW: Final = "FulfilEscrow"
"""The operations are recognised by name, to avoid importing their module."""
CLAIMING: Final = frozenset({FULFIL_ESCROW, "PostDraft"})
"""The operations that can publish a secret."""
_CLAIM_MARGIN_MS: Final = 60_000
"""A claim must have this long to become final. A longer margin would stop claims of secrets that are public."""
_IF_PUBLIC: Final = "That does no harm if the secret is public already"
_BARS: Final = (Reason.INELIGIBLE, Reason.HOLDER_LIMIT, Reason.NOT_PERMITTED)


async def require_deliverable(client: Client, operations: Sequence[Operation], keypairs: Sequence[Keypair]) -> None:
    """Raise InvalidInput, with the ledger's reason as its code, if a new hash lock could be claimed but not delivered.

    The node rehearses the opening and fulfilment of an escrow without the lock, in a transaction that it cannot submit.
    """
    escrows = [cast("OpenEscrow", each) for each in operations if type(each).__name__ == OPEN_ESCROW]
    locks = [each for each in escrows if each.preimage_hash]
    if not locks or await client.signing_clock.is_in_force(Gate.ESCROWS_CHECK_BENEFICIARY):
        return
    from p2pledger.primitives.market.escrow import FulfilEscrow

    for lock in locks:
        unlocked = replace(lock, preimage_hash=b"", signers=(), threshold=0, after_ms=1, after_height=0)
        trial = replace(await client.draft((unlocked, FulfilEscrow(lock.id, ())), lock.account), valid_until=0)
        for line in (await client.rehearse([trial.sign(keypairs)], client.signing_clock.now_ms())).lines:
            if line.operation == 1 and line.code in _BARS:
                raise InvalidInput(
                    "the beneficiary may not receive these units, so the hash lock was not opened",
                    why=line.rule,
                    code=Reason(line.code).title,
                )


async def confirm_claims(client: Client, operations: Sequence[Operation], signed: bytes = b"") -> None:
    """Raise InvalidInput ``risk_not_accepted`` if a transaction would publish a secret, but may not claim its lock.

    The secret stays in the client, unless ``signed`` is given. The node then also simulates that transaction, which
    shows a missing signature or fee. Only a process beside its own node may give it.
    """
    names = [type(each).__name__ for each in operations]
    if CLAIMING.isdisjoint(names) or "ExecuteDraft" in names:  # Its posting has published it.
        return
    from p2pledger.primitives.chain.nested_operations import with_drafts_expanded

    try:
        expanded = list(with_drafts_expanded(operations))
    except PeerFault as error:
        raise InvalidInput("the posted draft has a malformed operation", why=error.what, code="bad_field") from None
    fulfilments = [cast("FulfilEscrow", each) for each in expanded if type(each).__name__ == FULFIL_ESCROW]
    claims = [each for each in fulfilments if each.preimage]
    for claim in claims:
        if cause := await _find_obstacle(client, claim, signed, is_alone=len(claims) == len(expanded)):
            confirm_risk(
                Risk.EXPOSED_SECRET,
                f"the secret would become public, but may not claim its escrow: {cause}",
                _IF_PUBLIC,
            )


async def _find_obstacle(client: Client, claim: FulfilEscrow, signed: bytes, *, is_alone: bool) -> str:
    from p2pledger.primitives.responses.escrow import HashLockConditions

    try:
        lock = (await client.hash_lock(claim.escrow)).statement
        found = await client.view(HashLockConditions, "hash_lock_conditions", claim.escrow)
    except RequestFailed as error:
        if error.code not in ("unknown_escrow", "unknown_view"):
            raise
        return error.what
    if sha256(claim.preimage).digest() != lock.preimage_hash:
        return "it is not the secret of this hash lock"
    if lock.status in ("claimed", "fulfilled"):
        return ""
    if lock.status != "open":
        return f"the hash lock's status is {lock.status}"
    await client.signing_clock.signing_times()  # It reads the node's clock.
    now_ms = client.signing_clock.now_ms()
    if lock.expires_ms < now_ms + _CLAIM_MARGIN_MS:
        return f"its deadline, {time_text(lock.expires_ms)}, has passed or is less than a minute away"
    if not is_alone:
        return "the claim is not sent alone, and any refused operation undoes it"
    conditions = found.statement
    if len(set(claim.signers) & set(conditions.signers)) < conditions.threshold:
        return f"the claim must name {conditions.threshold} of the hash lock's signers"
    if now_ms < conditions.after_ms:
        return f"it cannot be claimed before {time_text(conditions.after_ms)}"
    if found.height + 1 < conditions.after_height:
        return f"it cannot be claimed before height {conditions.after_height}"
    if signed and (code := (await client.simulate(signed)).code):
        return f"the ledger would refuse it with {Reason(code).title}"
    return ""
