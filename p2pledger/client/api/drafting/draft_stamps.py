"""Stamps drafts, so that each settles once by any route (``market/features/drafts/stamps.py``).

Before rules version 10 there are no stamps. The client then refuses a draft that it finds on another route.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, Literal

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.clocks import read_node_clock
from p2pledger.client.api.sending.key_routes import find_requests
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.idempotency import key_digest
from p2pledger.primitives.chain.transactions import Open, Transaction, Transfer
from p2pledger.primitives.chain.validity import is_deadline, is_long_lived
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS
from p2pledger.primitives.market.drafts import (
    DRAFT_OPERATIONS,
    MAX_JOINT_OWNERS,
    REFERENCE_KEY_PREFIX,
    STAMP_LIFETIME_DAYS,
    StampDraft,
    executes_stored_operations,
)
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.market.parties import RegisterParty
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, time_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.chain.genesis import Genesis

type Route = Literal["file", "posting", "request"]

_MAX_CLOCK_SKEW_MS: Final = 60_000
_NEW_DRAFT: Final = "Make a new draft"
KEYED_DRAFTS_HINT: Final = "Give each draft its own key when you make it, and prepare the request without one"


def _needs_stamp(operations: Sequence[Operation]) -> bool:
    """Return whether a draft could take effect twice, or be outdated by a reorganisation.

    Answers to drafts and requests name their subject. Votes, claims of escrows and registrations count once, and some
    are recognised only if they stand alone.
    """
    if executes_stored_operations(operations):
        return False
    counted_once = *DRAFT_OPERATIONS, *APPROVAL_OPERATIONS, FulfilEscrow, Open, RegisterParty
    return not all(each.is_urgent or isinstance(each, counted_once) for each in operations)


def are_calls_of_one(operations: Sequence[Operation]) -> bool:
    """Return whether these are only calls of the application, by one account."""
    callers = [each.by for each in operations if isinstance(each, CallApplication)]
    return len(callers) == len(operations) and len(set(callers)) == 1


def _is_plain_call(body: Transaction) -> bool:
    """Return whether a draft needs no stamp as a signed file, because it is as brief as a call of the library.

    Without a stamp, nobody agrees to it on another route.
    """
    return are_calls_of_one(body.operations) and not (is_deadline(body.valid_until) and is_long_lived(body.valid_until))


async def with_stamp(
    client: Client,
    operations: Sequence[Operation],
    once: str = "",
    author: bytes = b"",
    signers: Collection[bytes] = (),
) -> Sequence[Operation]:
    """Return a draft's operations with a new stamp, if they need one and the rules have stamps.

    ``once`` is an idempotency key of ``author``, and jointly of the operations' ``signers``. Raises InvalidInput if no
    stamp can carry it.
    """
    if not _needs_stamp(operations) or isinstance(operations[-1], StampDraft):
        if once:
            raise InvalidInput("this draft takes no idempotency key", why="its operations count once", code="usage")
        return operations
    clock = await read_node_clock(client)
    if not StampDraft.exists_in(clock.rules_version):
        if once:
            why, hint = "two drafts with one key would both settle", "See 'p2pledger docs upgrading'"
            raise InvalidInput("a draft's key needs rules version 10", why=why, hint=hint, code="not_in_force")
        return operations
    if not once:
        return *operations, _stamp_without_key(operations, clock.time_ms)
    return *operations, stamp_with_key(client.genesis, once, clock.time_ms, author, signers)


def stamp_with_key(genesis: Genesis, once: str, now_ms: int, author: bytes, signers: Collection[bytes]) -> StampDraft:
    """Return a stamp that uses up an idempotency key for its author, and for the draft's signers as a group.

    Its days are those of the genesis. A vote can only raise them, so the ledger always remembers a key for as long.
    """
    joint_owners = () if {*signers} == {author} else tuple(sorted(signers)[:MAX_JOINT_OWNERS])
    return StampDraft(
        os.urandom(16), now_ms, author, key_digest(once), joint_owners, genesis.parameters.idempotency_days
    )


async def with_request_key(
    client: Client,
    steps: Sequence[Sequence[Operation]],
    signers: Sequence[Collection[bytes]],
    once: str,
    author: bytes,
    expires_ms: int,
) -> list[Sequence[Operation]]:
    """Return the steps of an approval request, with its idempotency key in a stamp on each that others sign too.

    A request holds its key only for its own account, so another signer could make the same deal under the same key.
    Several steps cannot each use up the whole key, so their stamps have no author, and use it up only for their own
    operations. A step that equals an earlier one gets a derived key. Raises InvalidInput if the request would outlast
    its key, or if such a step is a draft without that key: another stamp would make it another draft.
    """
    now_ms, seen = (await read_node_clock(client)).time_ms, Counter[bytes]()
    stamped = list(steps)
    for at, (operations, accounts) in enumerate(zip(steps, signers, strict=True)):
        if len(accounts) == 1 or not _needs_stamp(operations):
            continue
        if isinstance(operations[-1], StampDraft):
            if operations[-1].idempotency_key == key_digest(once):
                continue
            raise InvalidInput(
                f"step {at + 1} needs another firm, and is a draft without this idempotency key",
                why="the key cannot be added to a draft, so that firm's own draft of the deal would settle too",
                hint=KEYED_DRAFTS_HINT,
                code="usage",
            )
        stamp = stamp_with_key(client.genesis, once, now_ms, author, accounts)
        if expires_ms >= stamp.key_ends_ms:
            why = "the other signers' keys expire then, so the deal could settle twice"
            raise InvalidInput(f"the deadline must be before {time_text(stamp.key_ends_ms)}", why=why, code="usage")
        seen[digest := digest_of(operations)] += 1
        if seen[digest] > 1:
            stamp = replace(stamp, idempotency_key=_derived_key(f"{once} {digest.hex()} {seen[digest]}"))
        elif len(steps) > 1:
            stamp = replace(stamp, by=b"")
        stamped[at] = *operations, stamp
    return stamped


def _derived_key(text: str) -> bytes:
    """Return a key that no direct call has, so that its draft may outlast the lifetime of keys."""
    return REFERENCE_KEY_PREFIX + key_digest(text)[len(REFERENCE_KEY_PREFIX) :]


def _stamp_without_key(operations: Sequence[Operation], now_ms: int) -> StampDraft:
    """Return a stamp, with a derived key if a payment has a reference. A reference may recur, so the day counts."""
    for each in operations:
        if isinstance(each, Transfer) and each.reference:
            key = _derived_key(f"{digest_of(operations).hex()} {now_ms // DAY_MS}")
            return StampDraft(os.urandom(16), now_ms, each.source, key)
    return StampDraft(os.urandom(16), now_ms)


async def require_usable(client: Client, draft: Draft, route: Route) -> None:
    """Raise InvalidInput unless it is safe to agree to a draft on this route.

    Its author could gain by omitting or postdating the stamp, so each signer checks that.
    """
    body = draft.transaction
    if not _needs_stamp(body.operations):
        return
    clock, stamp = await read_node_clock(client), body.operations[-1]
    if not StampDraft.exists_in(clock.rules_version) or (route == "file" and _is_plain_call(body)):
        await require_single_route(client, draft, route)
    elif not isinstance(stamp, StampDraft):
        why = "it could settle twice, or after a split in the new units"
        raise InvalidInput("the draft has no stamp", why=why, hint=_NEW_DRAFT, code="unstamped_draft")
    elif stamp.made_ms > clock.time_ms + _MAX_CLOCK_SKEW_MS:
        what = f"the draft is dated in the future, at {time_text(stamp.made_ms)}"
        raise InvalidInput(what, hint=_NEW_DRAFT, code="unstamped_draft")
    elif stamp.expires_ms < clock.time_ms:
        why = f"it was made more than {STAMP_LIFETIME_DAYS} days ago"
        raise InvalidInput("the draft has expired", why=why, hint=_NEW_DRAFT, code="expired")
    else:
        from p2pledger.client.api.checks.void_drafts import require_present_units

        await require_present_units(client, body.operations)


async def require_single_route(client: Client, draft: Draft, route: Route) -> None:
    """Do for a draft without a stamp what the ledger does for one with it.

    Raises InvalidInput ``other_route`` if it is pending or has settled on another route, or ``risk_not_accepted`` if it
    may be older than a reorganisation.
    """
    from p2pledger.client.api.checks.void_drafts import confirm_unstamped_units

    body = draft.transaction
    if not _needs_stamp(body.operations) or isinstance(body.operations[-1], StampDraft):
        return
    await confirm_unstamped_units(client, body)
    if route == "file" and are_calls_of_one(body.operations):
        return
    if route != "file":
        [receipt] = (await client.lookup([(body.valid_until, draft.id)])).lines
        if receipt and not receipt.code:
            raise _other_route_error(f"has settled as transaction {draft.id.hex()}")
    for account in draft.asked:
        try:
            if route != "posting":
                await _require_not_posted(client, draft, account)
            if route != "request":
                await _require_not_requested(client, draft, account)
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise


async def _require_not_posted(client: Client, draft: Draft, account: bytes) -> None:
    for line in (await fetch_all_pages(partial(client.posted_drafts, account))).statement.lines:
        if line.salt == draft.transaction.salt.hex() and line.status in ("open", "executed"):
            raise _other_route_error(f"is {line.status} on the ledger as {line.id.hex()}")


async def _require_not_requested(client: Client, draft: Draft, account: bytes) -> None:
    for _, line in await find_requests(client, account, [draft.id.hex()]):
        raise _other_route_error(f"is in the approval request {line.id.hex()}")


def _other_route_error(state: str) -> InvalidInput:
    hint = "Finish it there. For a further payment, make a new draft"
    return InvalidInput(f"this draft {state}", why="it would settle twice", hint=hint, code="other_route")
