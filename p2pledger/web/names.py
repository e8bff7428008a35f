"""What people call accounts and assets, read where it is asked for: there may be a million of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.ledger.tables import Asset, Party
from p2pledger.primitives.names import account_named
from p2pledger.primitives.notation.values import Names

__all__ = ["KnownNames", "names_of"]


class _Accounts(Mapping[str, bytes]):
    """Name of a party -> its account."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def __getitem__(self, name: str) -> bytes:
        for account in (account_named(name), owner_of(self._books, NameKind.PARTY, name)):
            party = None if account is None else self._books.row(Party, account)
            if account is not None and party is not None and party.name == name:
                return account
        raise KeyError(name)

    def __iter__(self) -> Iterator[str]:
        return (party.name for _, party in self._books.rows(Party))

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Decimals(Mapping[bytes, int]):
    """Asset -> its decimals."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def __getitem__(self, asset: bytes) -> int:
        row = self._books.asset(asset)
        if row is None:
            raise KeyError(asset)
        return row.decimals

    def __iter__(self) -> Iterator[bytes]:
        return (asset for asset, _ in self._books.rows(Asset))

    def __len__(self) -> int:
        return sum(1 for _ in self)


@dataclass(frozen=True, slots=True)
class KnownNames(Names):
    """Names as a state knows them."""

    books: Books | None = None

    def name_of(self, account: bytes) -> str | None:
        party = None if self.books is None else self.books.row(Party, account)
        return None if party is None else party.name


def names_of(books: Books) -> KnownNames:
    return KnownNames(_Accounts(books), _Decimals(books), books=books)
