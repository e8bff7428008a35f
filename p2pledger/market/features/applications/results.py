"""The results that the state keeps of recent calls, for their callers."""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.applications.rows import CallResultRow, KeyedResultRow
from p2pledger.market.features.idempotency.rules import lifetime_ms
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft, StampDraft
from p2pledger.primitives.text.dates import DAY_MS

_RESULT_LIFETIME_MS: Final = 300_000
_MAX_FORGOTTEN_BLOCKS: Final = 64
_ROUTES: Final = ExecuteApproved, ExecuteDraft


def keep_result(books: Books, block: BlockContext, signed: SignedTransaction, caller: bytes, value: bytes) -> None:
    """Write the encoded value of the transaction's present call."""
    operations, is_composed = signed.transaction.operations, block.has(Gate.COMPOSED_CALLS)
    if not value and not (is_composed and len(operations) > 1):
        return
    is_routed = isinstance(operations[0], _ROUTES) or isinstance(operations[-1], StampDraft)
    kind = KeyedResultRow if signed.transaction.once or (is_composed and is_routed) else CallResultRow
    key = kind.key(block.height.to_bytes(8), signed.id, len(books.call_steps).to_bytes(1))
    books.put(kind, key, kind(block.time_ms, value, caller if is_composed else b""))


def result_lifetime_ms(books: Books, block: BlockContext, *, is_keyed: bool) -> int:
    """Return how long a call's result is kept. One with an idempotency key outlasts every repeat of its call."""
    return 2 * lifetime_ms(books, block) + DAY_MS if is_keyed else _RESULT_LIFETIME_MS


def read_results(books: Books, height: int, transaction: bytes) -> list[CallResultRow | KeyedResultRow]:
    """Return the rows that the state has of a transaction's calls, in order."""
    name = height.to_bytes(8), transaction
    brief = books.rows(CallResultRow, CallResultRow.prefix(*name))
    keyed = books.rows(KeyedResultRow, KeyedResultRow.prefix(*name))
    return [row for _, row in brief] or [row for _, row in keyed]


def forget_results(branch: core.Branch, block: BlockContext, limit: int) -> None:
    """Delete up to ``limit`` expired results of each kind, the oldest first."""
    for kind in CallResultRow, KeyedResultRow:
        expired_ms = block.time_ms - result_lifetime_ms(Books(branch), block, is_keyed=kind is KeyedResultRow)
        left = limit
        for _ in range(_MAX_FORGOTTEN_BLOCKS):
            oldest = branch.scan(Table.PROGRAMS, kind.prefix(), limit=1)
            if not (left and oldest and kind.decode(oldest[0][1]).time_ms < expired_ms):
                break
            left -= branch.delete_prefix(Table.PROGRAMS, oldest[0][0][:9], left)
