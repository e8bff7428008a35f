"""An escrow is finished when it is fulfilled, returned or expired.

A fulfilled hash lock is finished at its deadline, or 90 days after the delivery if that is earlier. Its owner may look
for the secret only at the deadline, and needs it to take the other side of the swap.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.text.dates import DAY_MS

_MAX_SECRET_MS: Final = 90 * DAY_MS


def _finished_ms(books: Books, key: bytes, row: EscrowRow) -> int | None:
    if row.status is EscrowStatus.FULFILLED and row.preimage_hash:
        return max(row.ended_ms, min(row.expires_ms, row.ended_ms + _MAX_SECRET_MS))
    return None if row.status is EscrowStatus.OPEN else row.ended_ms


def _retire(books: Books, block: BlockContext, key: bytes, row: EscrowRow) -> int:
    books.put(EscrowRow, key, None)
    remember(books, block, key, row.expires_ms // DAY_MS)  # After that day its own expiry refuses it.
    return 1


RETENTIONS: Final = (Retention(EscrowRow, _finished_ms, _retire),)
