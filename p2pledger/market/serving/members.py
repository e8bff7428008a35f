"""Decides who may connect to a node of a private network or a consortium, beside its validators.

Votes admit further members, and *readers*: nodes that only observe. A member connects with a key of its current policy.
An expelled member may connect only as a client.

Under the parameter ``party_access``, registered parties connect as clients too: they are guests
(``reading/guests.py``). The session's name says which party. A development cluster that has never had the parameter
admits the keys of all accounts, with a member's rights.

An invited account is a guest too, while a member's open draft would register it: its holder must connect to sign that
draft. This gives members no new power, because a member can already admit any key through its own policy.

If anyone may call the network's application, every key connects as a client.
"""

from __future__ import annotations

import re
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.network.admission import NON_MEMBER_REFUSAL
from p2pledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.market.conditions.membership import MemberRow, is_expelled, is_reader
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.drafts.rules import DraftStatus, drafts_of
from p2pledger.market.reading.guests import admits_guests, may_have_guests
from p2pledger.market.reading.member_keys import MemberKeys
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.parties import RegisterParty

MAX_SEARCHED_DRAFTS: Final = 64
"""The drafts of an account that a handshake searches for an invitation."""
_CROWDED_REFUSAL: Final = (
    "too_many_drafts",
    f"over {MAX_SEARCHED_DRAFTS} drafts name this account and hide its invitation. Ask to be invited with a new key",
)


class Members:
    """Decides which callers a node admits, from the network's founding and later members."""

    def __init__(self, genesis: Genesis, *, serves_parties: bool) -> None:
        self._serves_parties = serves_parties
        self._keys = MemberKeys.of(genesis)
        self._admits_any_client = genesis.application is not None and genesis.application.is_open

    def refusal(self, state: Readable, key: bytes, name: str, *, is_client: bool) -> tuple[str, str] | None:
        """Return None if this caller is admitted, else the code and the sentence of a refusal."""
        books = Books(state)
        refusal: tuple[str, str] = NON_MEMBER_REFUSAL
        if is_reader(books, key) or (is_client and self._admits_any_client):
            return None
        for member in self._keys.members_with(books, key, name):
            if is_client or not is_expelled(books, member):
                return None
            refusal = "expelled", "an expelled member may not run a node; it may connect as a client"
        if is_client and (named := _named_account(books, key, name)):
            if admits_guests(books):
                return None if party_named(books, named) else self._invitation_refusal(books, named)
            if self._serves_parties and not may_have_guests(books):
                return None
        return refusal

    __call__ = refusal

    def _invitation_refusal(self, books: Books, account: bytes) -> tuple[str, str] | None:
        """Return None if a member's open draft would register this account, else a refusal."""
        for count, (_, draft) in enumerate(drafts_of(books, account)):
            if count == MAX_SEARCHED_DRAFTS:
                return _CROWDED_REFUSAL
            if draft.status is DraftStatus.OPEN and draft.codes == (RegisterParty.code,):
                if self._is_member(books, draft.by) and not is_expelled(books, draft.by):
                    registration = decode_operation(draft.operations[0])
                    if isinstance(registration, RegisterParty) and registration.party == account:
                        return None
        return NON_MEMBER_REFUSAL

    def _is_member(self, books: Books, account: bytes) -> bool:
        return account in self._keys.founders.values() or books.row(MemberRow, MemberRow.key(account)) is not None

    def member_of(self, state: Readable, key: bytes, name: str) -> bytes | None:
        """Return the member that a caller connects for, if any.

        The session's name comes first, because a member can add another member's key to its own policy.
        """
        books = Books(state)
        if (named := _named_account(books, key, name)) is not None and self._is_member(books, named):
            return named
        return next(self._keys.members_with(books, key, name), None)

    def guest_of(self, state: Readable, key: bytes, name: str) -> bytes:
        """Return the party for which an admitted client connects as a guest, or else its key; empty for a member."""
        books = Books(state)
        has_guests = admits_guests(books) if self._admits_any_client else may_have_guests(books)
        if not has_guests or is_reader(books, key) or any(self._keys.members_with(books, key, name)):
            return b""
        return _named_account(books, key, name) or key


def _named_account(books: Books, key: bytes, name: str) -> bytes | None:
    """Return the account that a session is named after, if the key signs for it.

    The name is a party's name, or an account in hexadecimal.
    """
    named = bytes.fromhex(name) if re.fullmatch("[0-9a-f]{64}", name) else owner_of(books, NameKind.PARTY, name)
    account = None if named is None else books.account(named)
    return named if account is not None and any(key == held for held, _ in account.policy.keys) else None
