"""Selects the part of the ledger that an export or a query reads, and applies its reader's permissions.

Each row, including its names, reflects the state at its own height. So a written file never goes stale.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import Final, TypeVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.conditions.parties import Owner, accounts_of, sub_accounts_of
from p2pledger.market.index.past import Past
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import decode_trusted
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.storage import Pruned

_PAGE: Final = 2_000
_REMEMBERED: Final = 4_096
_T = TypeVar("_T")


def pages(items: Iterable[_T], size: int = _PAGE) -> Iterator[list[_T]]:
    """Yield the items in pages of a fixed size."""
    rest = iter(items)
    while page := list(islice(rest, size)):
        yield page


@dataclass(frozen=True, slots=True)
class Selection:
    """The blocks from ``first`` to ``last``, and the state after ``last``.

    ``asset`` and ``party`` filter the rows; ``party`` may be a single account. ``key`` and ``reader`` are the public
    key and name of the reading member. Without them the node's operator reads everything.
    """

    first: int
    last: int
    asset: bytes = b""
    party: bytes = b""
    key: bytes = b""
    reader: str = ""


class Source:
    """The data source of an export or a query: a node's index, limited to a ``Selection``."""

    def __init__(self, past: Past, selection: Selection) -> None:
        if past.index.block_at(selection.last) is None:
            if selection.last < (base := past.index.base):
                raise Pruned(f"the history up to height {base}", base + 1)
            what, hint = f"the index has no height {selection.last}", "It is being rebuilt; try again later"
            raise InvalidInput(what, hint=hint, code="index_behind")
        self.past, self.index, self.selection = past, past.index, selection
        self.state = past.index.at(selection.last)
        self.books = Books(self.state)
        scope = past.reader(selection.key, selection.reader) if selection.key else None
        self.scope = None if scope is None or scope.reads_all else scope
        """The reader's rights; None if they are unlimited."""
        self.is_whole = not (selection.asset or selection.party or self.scope)
        self.accounts = {selection.party, *accounts_of(self.books, selection.party)} if selection.party else set()
        """The accounts of the selected party after the last block."""
        at_brokers = sub_accounts_of(self.books, selection.party) if selection.party else ()
        self._sub_accounts = {each for each in at_brokers if scope is None or scope.looks_through(each)}
        self.accounts |= self._sub_accounts
        self._owners = Owners(self, self.accounts)
        self.time_at = lru_cache(_REMEMBERED)(past.index.time_at)
        self.asset = lru_cache(_REMEMBERED)(self._asset)

    @property
    def heights(self) -> range:
        return range(self.selection.first, self.selection.last + 1)

    def block(self, height: int) -> Block:
        return Block.decode(self.past.finals.block(height)) if height else self.past.genesis.block

    def _asset(self, asset: bytes) -> tuple[str, int]:
        """Return an asset's name and decimals, which never change."""
        data = self.state.get(Table.ASSETS, asset)
        return asset_text(asset), 0 if data is None else Asset.decode(data).decimals

    def selects(self, height: int, assets: Iterable[bytes], accounts: Iterable[bytes]) -> bool:
        """Return whether the filters keep a row about these assets and accounts."""
        wanted, listed = self.selection, tuple(assets)
        if wanted.asset and wanted.asset not in listed:
            return False
        return not wanted.party or any(
            self.is_of_party(height, account) and self._knows_owner(account, listed) for account in accounts
        )

    def _knows_owner(self, account: bytes, assets: Iterable[bytes]) -> bool:
        if self.scope is None or account == self.selection.party:
            return True
        return any(self.scope.may_read(account, asset or None) for asset in (b"", *assets))

    def is_of_party(self, height: int, account: bytes) -> bool:
        """Return whether the account belonged to the selected party at a height. True if no party is selected."""
        return account in self._sub_accounts or self.selection.party in (
            b"",
            account,
            self._owners.party(account, height),
        )

    def shows(self, height: int, asset: bytes, *accounts: bytes) -> bool:
        """Return whether the filters keep a row about this asset and these accounts, and the reader may see it."""
        if self.is_whole:
            return True
        may_read = self.scope is None or self.scope.may_read_any(filter(None, accounts), asset or None)
        return may_read and self.selects(height, (asset,), accounts)


class Owners:
    """Looks up the owners of many accounts, and their names, in bulk.

    Single lookups would take most of an export's time.
    """

    def __init__(self, source: Source, accounts: Iterable[bytes]) -> None:
        self._scope, wanted = source.scope, set(accounts)
        self._owners = {
            account: [(height, Owner.decode(data).owner if data else None) for height, data in versions]
            for account, versions in source.index.versions(Table.OWNERS, wanted).items()
        }
        wanted.update(owner for versions in self._owners.values() for _, owner in versions if owner)
        self._parties = source.index.versions(Table.PARTIES, wanted)

    def party(self, account: bytes, height: int) -> bytes:
        """Return the party that owned an account after the block at ``height``, or the account itself if none did."""
        return _at(self._owners.get(account, ()), height) or account

    def name(self, account: bytes, height: int, asset: bytes | None = None) -> str | None:
        """Return the name of an account's party; None if it has none, or the reader may not know it."""
        party = self.party(account, height) if account in self._owners else account
        if self._scope and party != account and not self._scope.may_read(account, asset):
            return None
        data = _at(self._parties.get(party, ()), height)
        return None if data is None else decode_trusted(data, what="a party")[1]  # Its first field; no object is made.


def _at(versions: Sequence[tuple[int, bytes | None]], height: int) -> bytes | None:
    for since, value in reversed(versions):
        if since <= height:
            return value
    return None
