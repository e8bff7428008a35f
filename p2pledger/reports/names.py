"""How reports name parties and amounts, and how they find what a user names."""

from __future__ import annotations

import re
from decimal import Decimal

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.lookalikes import NameKind, owner_of
from p2pledger.ledger.market.conditions.parties import holder_of, party_named
from p2pledger.ledger.tables import Asset, Party
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import account_named, as_known, asset_text, suggestion

__all__ = ["amount_of", "find_assets", "find_party", "party_text"]


def party_text(books: Books, account: bytes) -> str:
    """The name of the party that owns an account; the account in hexadecimal if it has no party."""
    party = party_named(books, holder_of(books, account))
    return account.hex() if party is None else party.name


def amount_of(units: int, decimals: int) -> Decimal:
    """Smallest units as units of the asset, exactly."""
    return Decimal(f"{units}E-{decimals}")


def find_party(books: Books, text: str) -> bytes:
    """The account of a party's name or of 64 hexadecimal digits. InvalidInput ``unknown_account`` with the nearest."""
    if re.fullmatch("[0-9a-fA-F]{64}", text) and books.account(bytes.fromhex(text)) is not None:
        return bytes.fromhex(text)
    for account in (account_named(text), owner_of(books, NameKind.PARTY, text)):
        if account and (party := party_named(books, account)) and as_known(text, [party.name]) == party.name:
            return account
    hint = suggestion(text, [party.name for _, party in books.rows(Party)])
    raise InvalidInput(f"there is no party {text!r}", hint=hint, code="unknown_account")


def find_assets(books: Books, text: str) -> bytes:
    """What the named assets begin with: 16 bytes for ``ISIN@REGISTER``, 12 for an ISIN or currency in all registers.

    InvalidInput ``unknown_asset`` with the nearest.
    """
    known = {asset_text(asset): asset for asset, _ in books.rows(Asset)}
    if "@" not in text:
        known = {name.partition("@")[0]: asset[:12] for name, asset in known.items()}
    if text not in known:
        raise InvalidInput(f"there is no asset {text!r}", hint=suggestion(text, list(known)), code="unknown_asset")
    return known[text]
