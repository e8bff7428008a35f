"""The indexes of open contracts and their margin agreements."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.contracts.rows import ContractOf, ContractRow, ContractStatus, MarginRow
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.indexes import Index


def _accounts_if_open(books: Books, key: bytes, row: ContractRow) -> Iterator[bytes]:
    if not row.ended_ms:
        yield from (row.terms.by, row.terms.other)
        if row.status is not ContractStatus.RUNNING:
            yield from row.terms.publishers


def _accounts_if_waiting(books: Books, key: bytes, margin: MarginRow) -> Iterator[bytes]:
    row = books.row(ContractRow, ContractRow.key(key[1:33]))
    if row is not None and (margin.untold or margin.blocked or margin.call):
        yield from (row.terms.by, row.terms.other, *row.terms.publishers)


OPEN_CONTRACTS: Final = Index(16, ContractRow, _accounts_if_open)
WAITING_MARGINS: Final = Index(17, MarginRow, _accounts_if_waiting)


def open_contracts(read: Reading, accounts: Collection[bytes]) -> Iterator[tuple[bytes, ContractRow]]:
    """Yield the open contracts of which these accounts are a side, by identifier."""
    books, own = read.books, set(accounts)
    if read.has_indexes:
        identifiers = {key[1:33] for key, _ in read.indexed(OPEN_CONTRACTS, own)}
    else:
        identifiers = {key[33:65] for account in own for key, _ in books.rows(ContractOf, ContractOf.prefix(account))}
    for identifier in sorted(identifiers):
        row = books.row(ContractRow, ContractRow.key(identifier))
        if row is not None and not row.ended_ms and own & {row.terms.by, row.terms.other}:
            yield identifier, row
