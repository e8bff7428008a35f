"""Account and asset flags, which trigger guards when units move."""

from __future__ import annotations

from enum import IntFlag

from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.rule import require_account, require_asset
from p2pledger.primitives.frozen_records import replace


class AccountFlag(IntFlag):
    """Why a guard must check an account's movements (``market/move.py``). The bulk path skips flagged accounts."""

    ORDERED = 1
    """A regulatory order covers the account."""
    OMNIBUS = 2
    """The account holds assets for beneficiaries, whose shares the ledger records."""
    TRUST_LIMITED = 4
    """The account has limited how much of some asset it accepts."""
    EXPELLED = 8
    """The account's party is expelled.

    No guard checks this flag. It affects the account's signatures, and trades in its name.
    """
    INDEBTED = 16
    """The account is the debtor of an open obligation."""
    MERGING = 32
    """The account was just assigned to an owner, and some holdings are not yet added to that owner's totals."""
    PROGRAM = 64
    """The account belongs to a program."""
    POOL = 128
    """The account belongs to a confidential pool."""


class AssetFlag(IntFlag):
    """Why guards must check an asset's movements. The bulk path itself checks only HOLDERS and PERMISSIONED."""

    ORDERED = 1
    """A regulatory order covers the asset."""
    INACTIVE = 2
    """The asset has reference data, and its status there is not active."""
    HOLDERS = 4
    """The asset has rules about who may hold it, and counters of its holders."""
    PERMISSIONED = 8
    """A permission on the ledger names the asset, its register or its class."""
    UNAPPROVED = 16
    """The asset is money that the policy for its currency does not allow."""
    QUARANTINED = 32
    """The asset is money issued by a bank that has failed."""
    RECORDED = 64
    """A record date of the asset has ended, and not all of its holders are recorded yet."""
    CLAIMS = 128
    """Some trades in the asset may give rise to market claims.

    No guard checks this flag, and bulk settlement still handles the asset's other trades.
    """
    MATURED = 256
    """The record date of the asset's redemption, or its merger, has passed: no units enter or leave its register."""
    COUNTING = 512
    """The asset has new holder rules, and not all of its holders are counted yet."""
    CLOSED = 1024
    """The asset's register is closed for a reorganisation."""
    RESTRICTED = 2048
    """The company's terms restrict transfers of the asset."""
    CERTIFICATED = 4096
    """Certificates represent the asset's units."""


def set_account_flag(books: Books, account: bytes, flag: AccountFlag, on: bool) -> None:
    """Set or clear a flag of an account. Refuse with ``unknown_account`` if it does not exist."""
    row = require_account(books, account)
    flags = row.flags | flag if on else row.flags & ~flag
    if flags != row.flags:
        books.put_account(account, replace(row, flags=int(flags)))


def asset_flags(books: Books, asset: bytes) -> int:
    """Return an asset's flags.

    Unlike ``Books.asset``, this does not count as a read of the asset, so a closed register does not block the caller.
    """
    stored = books.read(Table.ASSETS, asset)
    return 0 if stored is None else decode_row(Asset, stored).flags


def set_asset_flag(books: Books, asset: bytes, flag: AssetFlag, on: bool) -> None:
    """Set or clear a flag of an asset. Refuse with ``unknown_asset`` if it does not exist."""
    row = require_asset(books, asset)
    flags = row.flags | flag if on else row.flags & ~flag
    if flags != row.flags:
        books.put_asset(asset, replace(row, flags=int(flags)))
