"""Decides who may connect to a node of a private network or a consortium, beside its validators.

Votes admit further members, and *readers*: nodes that only observe. A member connects with a key of its current policy.
An expelled member may connect only as a client.

The nodes of a development cluster also admit registered parties as clients. The session's name says which party.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.network.admission import NON_MEMBER_REFUSAL
from p2pledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.market.conditions.membership import MemberRow, is_expelled, is_reader
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.names import genesis_account_id

_MOST_SEARCHED: Final = 1_024
"""The maximum number of genesis members whose keys are searched if a session's name does not identify a member."""


class Members:
    """Decides which callers a node admits, from the network's founding and later members."""

    def __init__(self, genesis: Genesis, *, serves_parties: bool) -> None:
        self._serves_parties = serves_parties
        self._founders = {member.name: member.account for member in genesis.members}
        self._first_keys: dict[bytes, list[bytes]] = {}
        """Maps each key in the genesis to the members that it belonged to. It only shortens the search."""
        for member in genesis.members:
            for key, _ in member.policy.keys:
                self._first_keys.setdefault(key, []).append(self._founders[member.name])
        producers = {stake.key: "" for stake in genesis.stakes} | {seat.key: seat.name for seat in genesis.validators}
        self._producers = producers if genesis.profile == "private" and genesis.engine != "simplex" else {}
        """The block producers that no vote can replace."""

    def refusal(self, state: Readable, key: bytes, name: str, *, is_client: bool) -> tuple[str, str] | None:
        """Return None if this caller is admitted, else the code and the sentence of a refusal."""
        books = Books(state)
        refusal: tuple[str, str] = NON_MEMBER_REFUSAL
        if is_reader(books, key):
            return None
        for member in self._members_with(books, key, name):
            if is_client or not is_expelled(books, member):
                return None
            refusal = "expelled", "an expelled member may not run a node; it may connect as a client"
        if self._serves_parties and is_client and _named_account(books, key, name):
            return None
        return refusal

    __call__ = refusal

    def member_of(self, state: Readable, key: bytes, name: str) -> bytes | None:
        """Return the member that a caller connects for, if any.

        The session's name comes first, because a member can add another member's key to its own policy.
        """
        books = Books(state)
        if (named := _named_account(books, key, name)) is not None:
            if named in self._founders.values() or books.row(MemberRow, MemberRow.key(named)) is not None:
                return named
        return next(self._members_with(books, key, name), None)

    def _members_with(self, books: Books, key: bytes, name: str) -> Iterator[bytes]:
        """Yield the accounts of the members that this key may connect for, the likeliest first."""
        if key in self._producers:
            yield genesis_account_id(self._producers[key])
        first = self._first_keys.get(key, [])
        named = [self._founders[name]] if name in self._founders else []
        if books.row(MemberRow, MemberRow.key(later := genesis_account_id(name))) is not None:
            named.append(later)
        admitted = (place[1:33] for place, _ in books.rows(MemberRow))
        for member in chain(first, named, admitted, islice(self._founders.values(), _MOST_SEARCHED)):
            account = books.account(member)
            if account is not None and any(key == held for held, _ in account.policy.keys):
                yield member


def _named_account(books: Books, key: bytes, name: str) -> bytes | None:
    """Return the account that a session is named after, if the key signs for it.

    The name is a party's name, or an account in hexadecimal.
    """
    named = bytes.fromhex(name) if re.fullmatch("[0-9a-f]{64}", name) else owner_of(books, NameKind.PARTY, name)
    account = None if named is None else books.account(named)
    return named if account is not None and any(key == held for held, _ in account.policy.keys) else None
