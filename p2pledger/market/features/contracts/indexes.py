"""The indexes of open contracts and their margin agreements."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import lru_cache
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractOf, ContractRow, ContractStatus, MarginRow, Pledged
from p2pledger.market.features.contracts.terms import named_assets
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.asset_indexes import by_asset, without_money
from p2pledger.market.reading.indexes import Index
from p2pledger.primitives.chain.versions import NEWEST_RULES


def _accounts_if_open(books: Books, key: bytes, row: ContractRow) -> Iterator[bytes]:
    if not row.ended_ms:
        yield from (row.terms.by, row.terms.other)
        if row.status is not ContractStatus.RUNNING:
            yield from row.terms.publishers


def _accounts_if_waiting(books: Books, key: bytes, margin: MarginRow) -> Iterator[bytes]:
    row = books.row(ContractRow, ContractRow.key(key[1:33]))
    if row is not None and (margin.untold or margin.blocked or margin.call):
        yield from (row.terms.by, row.terms.other, *row.terms.publishers)


@lru_cache(maxsize=1_024)
def _assets_of_terms(encoded: bytes) -> tuple[bytes, ...]:
    """Return the assets that encoded terms name. Cached, since each event changes the row and decoding is slow."""
    return tuple(named_assets(Terms.decode(encoded, NEWEST_RULES)))


def _assets_if_open(books: Books, key: bytes, row: ContractRow) -> Iterator[bytes]:
    if not row.ended_ms:
        yield from _assets_of_terms(row.terms.terms)
        yield from (each.asset for each in row.owed)


def _accepted_assets(books: Books, key: bytes, row: MarginRow) -> Iterator[bytes]:
    yield row.terms.money
    yield from (each.asset for each in (*row.terms.eligible, *row.received))


OPEN_CONTRACTS: Final = Index(16, ContractRow, _accounts_if_open)
WAITING_MARGINS: Final = Index(17, MarginRow, _accounts_if_waiting)
BY_ASSET: Final = (
    by_asset(42, ContractRow, _assets_if_open),
    by_asset(43, MarginRow, _accepted_assets),
    by_asset(44, Pledged, lambda books, key, row: without_money(books, key[65:81])),
)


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
