"""Deletes the rows that lead from public identifiers to private ones (``conditions/repeats.py``).

Most belong to trading orders, and the others to contracts and regulatory orders. Finished trading orders themselves are
deleted after the next UTC day, and a delisted book after 31 days, without the sweep.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.repeats import PrivateId
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.feature import LONG_AGO_MS, Retention
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.exchange.rows import finished_order, open_order
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def _forget_private_id(books: Books, block: BlockContext, key: bytes, row: PrivateId) -> int:
    """Delete the row once the ledger would not refuse its record's identifier any more."""
    identifier = row.identifier
    is_order = open_order(books, identifier) or finished_order(books, block.time_ms, identifier)
    if is_order or books.row(ContractRow, ContractRow.key(identifier)) or books.row(OrderRow, identifier):
        return 0
    if is_retired(books, identifier):
        return 0
    books.put(PrivateId, key, None)
    return 1


PRIVATE_IDS: Final = Retention(PrivateId, lambda *_: LONG_AGO_MS, _forget_private_id, gate=Gate.PRIVATE_IDENTIFIERS)
