"""The names of accounts, assets and nodes, read on demand because there may be millions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Party, ValidatorsRow
from p2pledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.market.conditions.membership import ReaderRow
from p2pledger.market.reading.similar_names import candidate_parties
from p2pledger.primitives.names import genesis_account_id, node_names, suggest_name
from p2pledger.primitives.notation.quoting import possible_names
from p2pledger.primitives.notation.values import Names

_MAX_LIST_LENGTH: Final = 4_096
"""A longer list may contain too many possible names to look them up."""


class _Accounts(Mapping[str, bytes]):
    """A mapping from a party's name to its account, read from the state on demand."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def __getitem__(self, name: str) -> bytes:
        for account in (genesis_account_id(name), owner_of(self._books, NameKind.PARTY, name)):
            party = None if account is None else self._books.row(Party, account)
            if account is not None and party is not None and party.name == name:
                return account
        raise KeyError(name)

    def resembling(self, texts: Iterable[str]) -> dict[str, bytes]:
        """Return the accounts of the parties whose names look like these texts, by their exact names."""
        found = {}
        for text in texts:
            for account in (owner_of(self._books, NameKind.PARTY, text), genesis_account_id(text)):
                if account and (party := self._books.row(Party, account)):
                    found[party.name] = account
        return found

    def __iter__(self) -> Iterator[str]:
        return (party.name for _, party in self._books.rows(Party))

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Decimals(Mapping[bytes, int]):
    """A mapping from an asset to its number of decimals, read from the state on demand."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def __getitem__(self, asset: bytes) -> int:
        row = self._books.asset(asset) if len(asset) == 16 else None  # An amount may have no asset.
        if row is None:
            raise KeyError(asset)
        return row.decimals

    def __iter__(self) -> Iterator[bytes]:
        return (asset for asset, _ in self._books.rows(Asset))

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Nodes(Mapping[bytes, str]):
    """A mapping from a node's key to its name, read from the state on first use."""

    def __init__(self, books: Books, engine: str) -> None:
        self._books, self._engine = books, engine

    @cached_property
    def _names(self) -> dict[bytes, str]:
        seats = ((seat.key, seat.name) for _, row in self._books.rows(ValidatorsRow) for seat in row.members)
        return node_names(self._engine, seats, ((key[1:33], row.name) for key, row in self._books.rows(ReaderRow)))

    def __getitem__(self, key: bytes) -> str:
        return self._names[key]

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)


@dataclass(frozen=True, slots=True)
class KnownNames(Names):
    """The names of the parties, assets and nodes in one state, looked up on demand."""

    books: Books | None = None

    def find_account(self, text: str) -> bytes | None:
        if isinstance(self.accounts, _Accounts):
            return replace(self, accounts=self.accounts.resembling([text])).find_account(text)
        return Names.find_account(self, text)

    def names_within(self, text: str) -> Iterable[str]:
        if isinstance(self.accounts, _Accounts) and len(text) <= _MAX_LIST_LENGTH:
            return self.accounts.resembling(possible_names(text))
        return self.accounts

    def similar_names(self, text: str) -> list[str]:
        return list(self.accounts if self.books is None else candidate_parties(self.books, text))

    def account_hint(self, text: str) -> str:
        if text.count("/") != 1:
            return Names.account_hint(self, text)
        hint = "BROKER/CUSTOMER does not work here. Give the customer's name, or the sub-account's identifier"
        near = suggest_name(text, [name for name in self.similar_names(text) if "/" in name])
        return f"{near} {hint}" if near.endswith("?") else hint

    def parties_at(self, prefix: bytes) -> list[bytes]:
        if self.books is None:
            return Names.parties_at(self, prefix)
        return [account for account, _ in self.books.rows(Party, prefix)]

    def party_name(self, account: bytes) -> str | None:
        party = None if self.books is None else self.books.row(Party, account)
        return None if party is None else party.name

    def has_account(self, account: bytes) -> bool:
        return self.books is not None and self.books.account(account) is not None


def names_of(books: Books, engine: str = "simplex") -> KnownNames:
    return KnownNames(_Accounts(books), _Decimals(books), nodes=_Nodes(books, engine), books=books)
