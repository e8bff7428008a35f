"""The entries of escrows in tasks and account statements."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.feature import Receivable
from p2pledger.market.features.escrow.indexes import OPEN_ESCROWS
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open escrows that these accounts can fulfil."""
    for identifier, row in read.queued(OPEN_ESCROWS, accounts, DueKind.ESCROW_EXPIRY):
        for account in sorted(accounts & {row.beneficiary, *row.signers}):
            what = f"escrow {identifier.hex()[:8]} can be fulfilled, when its conditions are met"
            if row.is_claimed:
                what = f"escrow {identifier.hex()[:8]} is claimed, and is delivered when its units may move"
            yield TaskLine("fulfil_escrow", identifier, account, 0 if row.is_claimed else row.expires_ms, what)


def status_of(row: EscrowRow) -> str:
    """Return an escrow's status. "claimed" moves no units, but tells the owner that the secret is revealed."""
    return "claimed" if row.is_claimed and row.status is EscrowStatus.OPEN else row.status.name.lower()


def accounts_concerned(books: Books, key: bytes, row: EscrowRow) -> Iterator[bytes]:
    yield from (row.account, row.beneficiary, *row.signers)
    for _, account in row.contents:
        yield account


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the units in open escrows."""
    for _, row in read.indexed(OPEN_ESCROWS, None):
        for (asset, owner), amount in row.contents.items():
            if read.scope.may_read_any((owner, row.beneficiary), asset):
                yield Receivable(row.beneficiary, owner, asset, "conditional", amount)
