"""Invariants of contracts."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.contracts.rows import ContractOf, ContractRow, LateReceipt, late_receipt_keys
from p2pledger.market.holdings.due import DueKind, is_scheduled


def check_contracts(state: Readable) -> Iterator[str]:
    """Check that each running contract is listed for both sides, and that its next event is scheduled."""
    books = Books(state)
    stale = {key for key, _ in books.rows(LateReceipt)}
    for key, row in books.rows(ContractRow):
        if row.ended_ms:
            continue
        identifier = key[1:33]
        stale.difference_update(late_receipt_keys(row))
        if not all(books.row(ContractOf, ContractOf.key(side, identifier)) for side in (row.terms.by, row.terms.other)):
            yield f"contract {identifier.hex()} is not listed for both sides"
        if row.next_ms and not is_scheduled(books, row.next_ms, DueKind.CONTRACT, identifier):
            yield f"contract {identifier.hex()} lacks its scheduled task"
    yield from (f"contract {key[49:].hex()} is listed with a payment that is not late" for key in sorted(stale))
