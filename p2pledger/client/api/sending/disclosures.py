"""Recognises the operations that do harm if a block publishes them without executing them.

A hash lock's secret lets the lock's owner take both sides of a swap. A lottery's secret shows the draw too early, and a
regulatory order warns its target. A block also publishes a transaction that has expired in a halt, so these last as
long as a draft. That is longer than a split waits for calls, so one that counts units also gets a draft's stamp.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.market.drafts import StampDraft, executes_stored_operations

if TYPE_CHECKING:
    from p2pledger.primitives.schema.schemas import Operation

_ORDERS: Final = frozenset({"Order", "StopMarket", "OrderRecovery", "FreezeNotes", "SeizeNote"})
"""Operations are recognised by name, to avoid importing their modules."""


def is_disclosure(operation: Operation) -> bool:
    """Return whether an operation reveals a secret, or is a regulatory order that its target could evade."""
    name = type(operation).__name__
    if name == "FulfilEscrow":
        return bool(getattr(operation, "preimage", b""))
    return name == "RevealSecret" or (name in _ORDERS and not getattr(operation, "lifts", b""))


def with_stamp_for_units(operations: Sequence[Operation], now_ms: int) -> tuple[Operation, ...]:
    """Return a disclosure's operations, with a stamp if they may count units that a reorganisation could change.

    A secret counts none, and neither does an order over everything in its scope. A reorganisation voids a posting or an
    approved step by itself.
    """
    may_count_units = any(not is_disclosure(each) or getattr(each, "quantity", 0) for each in operations)
    if not may_count_units or executes_stored_operations(operations) or isinstance(operations[-1], StampDraft):
        return tuple(operations)
    return *operations, StampDraft(os.urandom(16), now_ms)


def restrictive_orders(operations: Iterable[Operation]) -> list[Operation]:
    """Return the regulatory orders that a target could evade, which are all but releases."""
    return [each for each in operations if type(each).__name__ in _ORDERS and is_disclosure(each)]
