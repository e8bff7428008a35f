"""Reads the operations that are encoded inside a posted draft."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.drafts import PostDraft
from p2pledger.primitives.schema.schemas import Operation


def with_drafts_expanded(operations: Iterable[Operation]) -> Iterator[Operation]:
    """Yield operations, each followed by those of the draft that it posts, if any."""
    for operation in operations:
        yield operation
        if isinstance(operation, PostDraft):
            yield from map(decode_operation, operation.operations)
