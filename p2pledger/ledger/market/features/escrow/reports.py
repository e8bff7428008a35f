"""The entries of escrows in tasks and account statements."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.features.escrow.rules import EscrowRow
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open escrows that these accounts can fulfil."""
    for item in read.scheduled(DueKind.ESCROW_EXPIRY):
        yield from _escrow_tasks(read, item.reference, accounts)


def _escrow_tasks(read: Reading, identifier: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    row = read.books.row(EscrowRow, identifier)
    if row is None:
        return
    for account in sorted(accounts):
        if account in row.signers or account == row.beneficiary:
            what = f"escrow {identifier.hex()[:8]} can be fulfilled, when its conditions are met"
            yield TaskLine("fulfil_escrow", identifier, account, row.expires_ms, what)


def accounts_concerned(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    yield from (row.account, row.beneficiary, *row.signers)
    for account, _ in row.parts:
        yield account
