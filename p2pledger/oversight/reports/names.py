"""Formats parties and amounts for reports, and resolves the names that users type."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Asset, Table
from p2pledger.market.conditions.parties import holder_of, party_named
from p2pledger.market.reading.access import Reading, read_ahead_of
from p2pledger.market.reading.similar_names import listed_party
from p2pledger.oversight.reports.known_names import names_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text, suggest_name
from p2pledger.primitives.responses.identifiers import MIN_ACCOUNT_DIGITS, UNGUESSABLE_DIGITS


def party_text(books: Books, account: bytes) -> str:
    """Return the name of the party that owns an account, or the account in hexadecimal if it has no party."""
    party = party_named(books, holder_of(books, account))
    return account.hex() if party is None else party.name


def fetch_names(read: Reading, accounts: Collection[bytes]) -> None:
    """Let a past state fetch together the rows that ``party_text`` will read for these accounts."""
    if read_ahead := read_ahead_of(read.version):
        read_ahead(Table.OWNERS, sorted(accounts))
        read_ahead(Table.PARTIES, sorted({holder_of(read.known, account) for account in accounts}))


def find_party(books: Books, text: str) -> bytes:
    """Return the account with this party name, identifier or unique prefix.

    An account that is not a party needs a prefix of 16 digits, so that it cannot be guessed. Raises InvalidInput
    ``unknown_account`` or ``ambiguous``.
    """
    names = names_of(books)
    if re.fullmatch(f"[0-9a-fA-F]{{{MIN_ACCOUNT_DIGITS},63}}", text):
        keys = (key for key, _ in books.rows(Account, bytes.fromhex(text[: len(text) // 2 * 2])))
        begun = (key for key in keys if key.hex().startswith(text.lower()))
        found = tuple(key for key in begun if len(text) >= UNGUESSABLE_DIGITS or listed_party(books, key))
        names = replace(names, prefixes={text.lower(): found})
    if (account := names.find_account(text)) and books.account(account) is not None:
        return account
    raise InvalidInput(f"there is no party {text!r}", hint=names.account_hint(text), code="unknown_account")


def find_assets(books: Books, text: str) -> bytes:
    """Return an asset prefix: 16 bytes for ``ISIN@REGISTER``, 12 for an ISIN or currency in all registers.

    Raises InvalidInput ``unknown_asset``, with the nearest name.
    """
    known = {asset_text(asset): asset for asset, _ in books.rows(Asset)}
    if "@" not in text:
        known = {name.partition("@")[0]: asset[:12] for name, asset in known.items()}
    if text not in known:
        raise InvalidInput(f"there is no asset {text!r}", hint=suggest_name(text, list(known)), code="unknown_asset")
    return known[text]
