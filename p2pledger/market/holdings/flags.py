"""Account and asset flags, which trigger guards when units move."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.rule import require_account, require_asset
from p2pledger.engine.ledger.tables import AccountFlag, Asset, AssetFlag, Table
from p2pledger.primitives.frozen_records import replace

__all__ = ["set_account_flag", "set_asset_flag"]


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
