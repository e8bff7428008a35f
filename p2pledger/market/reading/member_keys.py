"""Finds the members that a key signs for. Admission and read access share it, so they agree on who is a member."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import MemberRow
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.names import genesis_account_id

_MAX_SEARCHED: Final = 1_024
"""The maximum number of genesis members whose keys are searched if a session's name does not identify a member."""
_MAX_CACHED: Final = 16
_BY_GENESIS: Final[dict[bytes, MemberKeys]] = {}


class MemberKeys:
    """The founding and later members of one network."""

    def __init__(self, genesis: Genesis) -> None:
        self.founders = {member.name: member.account for member in genesis.members}
        self._first_keys: dict[bytes, list[bytes]] = {}
        """Maps each key in the genesis to the members that it belonged to. It only shortens the search."""
        for member in genesis.members:
            for key, _ in member.policy.keys:
                self._first_keys.setdefault(key, []).append(self.founders[member.name])
        producers = {stake.key: "" for stake in genesis.stakes} | {seat.key: seat.name for seat in genesis.validators}
        self._producers = producers if genesis.profile == "private" and genesis.engine != "simplex" else {}
        """The block producers that no vote can replace."""

    @classmethod
    def of(cls, genesis: Genesis) -> MemberKeys:
        """Return a cached instance, since every query needs one."""
        if (found := _BY_GENESIS.get(genesis.hash)) is None:
            if len(_BY_GENESIS) >= _MAX_CACHED:
                _BY_GENESIS.clear()
            found = _BY_GENESIS[genesis.hash] = cls(genesis)
        return found

    def accounts(self, books: Books) -> Iterator[bytes]:
        """Yield the accounts of the members that votes have admitted, and then of the first founders."""
        yield from (key[1:33] for key, _ in books.rows(MemberRow))
        yield from islice(self.founders.values(), _MAX_SEARCHED)

    def members_with(self, books: Books, key: bytes, name: str) -> Iterator[bytes]:
        """Yield the accounts of the members that this key may connect for, the likeliest first."""
        if key in self._producers:
            yield genesis_account_id(self._producers[key])
        named = [self.founders[name]] if name in self.founders else []
        if books.row(MemberRow, MemberRow.key(later := genesis_account_id(name))) is not None:
            named.append(later)
        for member in chain(self._first_keys.get(key, []), named, self.accounts(books)):
            account = books.account(member)
            if account is not None and any(key == held for held, _ in account.policy.keys):
                yield member
