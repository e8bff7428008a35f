"""Finds the claims of hash locks in a block that defers its other transactions.

The block publishes their secrets, and the pause may outlast their deadlines. They move no units during the pause.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from itertools import compress
from typing import Final

from p2pledger import core
from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.market.features.escrow.rules import EscrowRow
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.market.escrow import FulfilEscrow

_COUNT_FULFILMENTS: Final = b"".join(struct.pack(">II", code == FulfilEscrow.code, 0) for code in range(256))


def only_claims(state: Readable, signed: SignedTransaction) -> bool:
    """Return whether each operation fulfils another hash lock, none of which is claimed yet."""
    books, operations = Books(state), signed.transaction.operations
    escrows = {each.escrow for each in operations if isinstance(each, FulfilEscrow)}
    rows = (books.row(EscrowRow, each) for each in escrows)
    return len(escrows) == len(operations) and all(row and row.preimage_hash and not row.is_claimed for row in rows)


def claims_in(state: Readable, columns: core.Columns) -> Iterator[int]:
    """Yield the positions of a batch's claims. Each is checked against the state at the time it is requested."""
    for at in compress(range(columns.count), columns.work(_COUNT_FULFILMENTS)):
        data = columns.transaction(at)
        if only_claims(state, SignedTransaction.decode(data, limit_bytes=len(data))):
            yield at
