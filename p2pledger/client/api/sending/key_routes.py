"""Refuses an idempotency key that its account has used on the other route: directly, or for an approval request.

From rules version 10 on a request holds its key, and the ledger refuses the second route. Before, only the client can
compare the routes, and it misses a transaction that is still on its way.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.idempotency import find_outcomes
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.idempotency import key_digest
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.approvals import ApprovalLine, ApprovalList
from p2pledger.primitives.responses.idempotency import KeyHolder

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client

_PREFIX_BYTES: Final = 10


def request_salt_prefix(key: str) -> bytes:
    """Return the part of an approval request's salt that stands for its idempotency key."""
    return sha256(key.encode(errors="replace")).digest()[:_PREFIX_BYTES]


async def find_requests(client: Client, party: bytes, keys: Iterable[str]) -> list[tuple[str, ApprovalLine]]:
    """Return a party's requests with any of these keys that have pending or executed steps, each with its key."""
    wanted = {request_salt_prefix(key).hex(): key for key in keys}
    requests = await fetch_all_pages(lambda after: client.view(ApprovalList, "approvals", party, after))
    live = [line for line in requests.statement.lines if line.pending_count or line.executed_count]
    return [(key, line) for line in live if (key := wanted.get(line.salt[: 2 * _PREFIX_BYTES]))]


async def find_conflicts(client: Client, calls: Sequence[tuple[bytes, str]]) -> list[InvalidInput | None]:
    """Return, for the payer and key of each direct call, the error ``other_route`` if a request has that key."""
    keys: defaultdict[bytes, list[str]] = defaultdict(list)
    for payer, key in calls:
        keys[payer].append(key)
    errors = {}
    for payer in keys:
        try:
            for key, line in await find_requests(client, payer, keys[payer]):
                use = f"the approval request {line.id.hex()}, which is {line.status}"
                errors[line.by, key] = _other_route_error(key, use)
        except RequestFailed as error:
            if error.code not in ("not_entitled", "unknown_account"):
                raise
    return [*map(errors.get, calls)]


def may_have_unheld_keys(client: Client) -> bool:
    """Return whether the network began under rules whose requests hold no keys."""
    return not Gate.HELD_KEYS.applies(client.genesis.rules)


async def require_not_sent(client: Client, account: bytes, key: str) -> None:
    """Raise InvalidInput ``other_route`` if an account has sent a direct call with this key."""
    if (sent := client.find_signed(key)) and sent.payer == account and sent.outcome is None:
        raise _other_route_error(key, f"transaction {sent.id.hex()}, which may still settle")
    at_ms, _ = await client.signing_clock.signing_times()
    for first in await find_outcomes(client, account, key, at_ms):
        raise _other_route_error(key, f"transaction {first.id.hex()}, which has settled")


async def fetch_key_holder(client: Client, account: bytes, key: str) -> KeyHolder:
    """Return the draft or the approval request that holds a key. Before rules version 10 none does."""
    if not await client.signing_clock.is_in_force(Gate.HELD_KEYS):
        return KeyHolder("", "")
    return (await client.view(KeyHolder, "key_holder", account, key_digest(key))).statement


def require_not_held(key: str, holder: KeyHolder) -> None:
    """Raise InvalidInput ``other_route`` if a draft or an approval request has a key."""
    if holder.draft:
        raise _other_route_error(key, f"a draft, which has settled as transaction {holder.draft}")
    if holder.request:
        raise _other_route_error(key, f"the approval request {holder.request}")


def _other_route_error(key: str, use: str) -> InvalidInput:
    return InvalidInput(
        f"the idempotency key {key!r} belongs to {use}",
        why="the payment would be made twice",
        hint="Nothing was sent. Give a further payment its own key",
        code="other_route",
    )
