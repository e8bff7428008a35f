"""Who is let in: the profile of the network says so.

    profile       nodes that take part in consensus     nodes that observe        clients
    public        any key                               any key                   any key
    private       validators                            keys of the genesis       keys of the genesis
    consortium    validators                            members and validators    members and validators

*Validators* are those of the epochs around the present one, as the state says: a joiner is welcome before its first
block, and a leaver for one epoch more, in which it serves data. *Keys of the genesis* are those of its validators,
stakes and members. The operator of a node is welcome there as a client, with the key of the node itself.

Votes admit further members, and *readers*: nodes that only observe. A member comes with a key of its present policy, or
with one that the genesis gives it, until its account is recovered. An expelled member is welcome as a client alone.

The nodes of a development cluster also admit registered parties as clients. The session's name says which party.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.network.effects import CLIENT, OBSERVER, VALIDATOR, Identity
from p2pledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.market.conditions.membership import MemberRow, RecoveredRow, is_expelled, is_reader
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.names import account_named

__all__ = ["Admission"]


_MOST_SEARCHED: Final = 1_024
"""Members of the genesis whose present keys are looked at for a session that does not bear its member's name."""
_MAX_CALLERS: Final = 1_024


class Admission:
    """The rules of one network. ``is_validator`` asks the state about a node key; ``state`` gives the newest one."""

    def __init__(
        self,
        genesis: Genesis,
        own_key: bytes,
        is_validator: Callable[[bytes], bool],
        state: Callable[[], Readable] | None = None,
        *,
        serves_parties: bool = False,
    ) -> None:
        self._serves_parties = serves_parties
        self._profile = genesis.profile
        self._own_key = own_key
        self._is_validator = is_validator
        self._state = state
        self._founders = {member.name: member.account for member in genesis.members}
        self._first_keys: dict[bytes, list[bytes]] = {}
        """Key -> the members to whom the genesis gives it."""
        for member in genesis.members:
            for key, _ in member.policy.keys:
                self._first_keys.setdefault(key, []).append(self._founders[member.name])
        producers = {stake.key: "" for stake in genesis.stakes} | {seat.key: seat.name for seat in genesis.validators}
        self._producers = producers if self._profile == "private" else {}
        self._refused: dict[bytes, None] = {}
        """The keys that were refused last, oldest first."""

    @property
    def is_open(self) -> bool:
        """Whether anybody may come."""
        return self._profile == "public"

    def judge(self, identity: Identity) -> tuple[str, str] | None:
        """None if this identity is welcome, else the code and the sentence of a refusal."""
        refusal = self._refusal(identity)
        if refusal is not None:
            self._refused.pop(identity.node_key, None)
            self._refused[identity.node_key] = None
            if len(self._refused) > _MAX_CALLERS:
                del self._refused[next(iter(self._refused))]
        return refusal

    def has_refused(self, key: bytes) -> bool:
        """Return whether this key is among the last ones refused, as is that of a node that waits for a seat."""
        return key in self._refused

    def _refusal(self, identity: Identity) -> tuple[str, str] | None:
        key, role = identity.node_key, identity.role
        if key == self._own_key and role != CLIENT:
            return "self", "a node does not connect to itself"
        if role not in (VALIDATOR, OBSERVER, CLIENT):
            return "unknown_role", f"role {role} is unknown"
        if self.is_open or key == self._own_key or self._is_validator(key):
            return None
        if role == VALIDATOR:
            return "not_a_validator", "this key is not a validator's"
        stranger = "stranger", "this key belongs to no member of the network"
        if self._state is None:
            return None if key in self._first_keys or key in self._producers else stranger
        books, refusal = Books(self._state()), stranger
        if is_reader(books, key):
            return None
        for member in self._members_with(books, key, identity.name):
            if role == CLIENT or not is_expelled(books, member):
                return None
            refusal = "expelled", "an expelled member runs no node; it may connect as a client"
        if self._serves_parties and role == CLIENT and _is_party_key(books, key, identity.name):
            return None
        return refusal

    def _members_with(self, books: Books, key: bytes, name: str) -> Iterator[bytes]:
        """The members for whom this key opens a session, the likeliest first."""
        if key in self._producers:
            yield account_named(self._producers[key])
        first = self._first_keys.get(key, [])
        yield from (member for member in first if books.row(RecoveredRow, RecoveredRow.key(member)) is None)
        named = [self._founders[name]] if name in self._founders else []
        admitted = (place[1:33] for place, _ in books.rows(MemberRow))
        for member in chain(first, named, admitted, islice(self._founders.values(), _MOST_SEARCHED)):
            account = books.account(member)
            if account is not None and any(key == held for held, _ in account.policy.keys):
                yield member


def _is_party_key(books: Books, key: bytes, name: str) -> bool:
    """Return whether a key signs for the account that a session is named after, by its party's name or its digits."""
    named = bytes.fromhex(name) if re.fullmatch("[0-9a-f]{64}", name) else owner_of(books, NameKind.PARTY, name)
    account = None if named is None else books.account(named)
    return account is not None and any(key == held for held, _ in account.policy.keys)
