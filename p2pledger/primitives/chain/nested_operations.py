"""Reads and compares the operations that are encoded inside a posted draft or a step of an approval request."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.hashing import APPROVAL_STEP_TAG, tagged_hash
from p2pledger.primitives.market.drafts import PostDraft, SignDraft, StampDraft
from p2pledger.primitives.schema.salts import values_without_salt
from p2pledger.primitives.schema.schemas import Operation


def with_drafts_expanded(operations: Iterable[Operation]) -> Iterator[Operation]:
    """Yield operations, each followed by those of the draft that it posts, if any."""
    for operation in operations:
        yield operation
        if isinstance(operation, PostDraft):
            yield from map(decode_operation, operation.operations)


def business_digest(account: bytes, operations: Sequence[Operation]) -> bytes:
    """Return a digest that is the same whenever an account prepares the same business as a step.

    It omits salts, and the posting and signing of a new draft. Of a stamp it keeps only a chosen idempotency key.
    """
    posted = {each.id for each in operations if isinstance(each, PostDraft)}
    values: list[Value] = []
    for each in with_drafts_expanded(operations):
        if isinstance(each, StampDraft):
            values += [each.idempotency_key] if each.has_chosen_key else []
        elif not isinstance(each, PostDraft) and not (isinstance(each, SignDraft) and each.draft in posted):
            values.append(values_without_salt(each))
    return tagged_hash(APPROVAL_STEP_TAG, encode((account, tuple(values))))
