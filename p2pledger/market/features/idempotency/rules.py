"""Records the idempotency keys of successful transactions, and refuses repeats.

A key belongs to the fee payer, who must sign, so nobody can use up another's key. It counts on the UTC day of its use
and on the next. Unlike retired identifiers, keys hold an outcome and expire without retention, so each has a row, and
the rows sort by day.

A repeat pays no fee, but is recorded in REPLAY. Otherwise anybody could submit it again once the key has expired.

The cores do the same (``native/market/idempotency.c`` and ``_reference/execute.py``): keep all in sync.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.retired import day_key
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES, Once
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason

if TYPE_CHECKING:
    from p2pledger import core

MAX_COMPARED: Final = 8
"""How many of a day's calls with one key are compared by content. Any number are compared by request."""


@dataclass(frozen=True, slots=True)
class UsedKey(PartRow):
    """A successful transaction with an idempotency key, by UTC day, key, fee payer and request."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 160

    content: bytes
    transaction: bytes
    signer: bytes
    height: int
    time_ms: int
    operation_count: int
    objects: bytes


def live_days(place: BlockContext) -> list[bytes]:
    """Return the days whose keys count, the earlier first."""
    return sorted({day_key(place.time_ms, 1), day_key(place.time_ms)})


def uses_on(state: Readable, day: bytes, key: bytes, account: bytes) -> list[UsedKey]:
    """Return up to ``MAX_COMPARED`` uses of an account's key on one day."""
    rows = state.scan(Table.SHARED, UsedKey.prefix(day, key, account), None, MAX_COMPARED)
    return [UsedKey.decode(value) for _, value in rows]


def find_first(state: Readable, place: BlockContext, account: bytes, once: Once) -> UsedKey | None:
    """Return the transaction that a call repeats, if there is one."""
    for day in live_days(place):
        if value := state.get(Table.SHARED, UsedKey.key(day, once.key, account, once.request)):
            return UsedKey.decode(value)
        for row in uses_on(state, day, once.key, account):
            if row.content == once.content:
                return row
    return None


def check_key(state: Readable, place: BlockContext, account: bytes, once: Once) -> tuple[Reason, str] | None:
    """Return the reason and the rule name with which a transaction's key refuses it, or None."""
    if first := find_first(state, place, account, once):
        return Reason.ALREADY_DONE, first.transaction.hex()
    if once.is_strict and any(uses_on(state, day, once.key, account) for day in live_days(place)):
        return Reason.KEY_REUSED, ""
    return None


def use_key(books: Books, place: BlockContext, signed: SignedTransaction, once: Once) -> None:
    """Record the key of a transaction that has succeeded."""
    body, signer = signed.transaction, signed.signers[0][:DIGEST_BYTES]
    row = UsedKey(once.content, signed.id, signer, place.height, place.time_ms, len(body.operations), once.objects)
    books.put(UsedKey, UsedKey.key(day_key(place.time_ms), once.key, body.fee_payer, once.request), row)


def forget_keys(branch: core.Branch, place: BlockContext, limit: int) -> None:
    """Delete up to ``limit`` expired keys, the oldest first."""
    yesterday = UsedKey.prefix(day_key(place.time_ms, 1))
    while limit and (oldest := branch.scan(Table.SHARED, UsedKey.prefix(), limit=1)) and oldest[0][0] < yesterday:
        limit -= branch.delete_prefix(Table.SHARED, oldest[0][0][: len(yesterday)], limit)
