"""Pre-trade checks in columns (docs/market/credit-limits.md; native/market/pretrade.c).

They compute how much an account can deliver at a venue.
"""

from p2pledger._reference.execute import TABLE_ACCOUNTS, TABLE_ASSETS, TABLE_HOLDINGS
from p2pledger._reference.messagepack import Reader
from p2pledger._reference.tree import Tables
from p2pledger._reference.values import UINT64_MAX, MalformedBytes

# Numbers of the ledger, which this floor must not import. Tests compare the answers with those of the compiled core.
_ENCUMBRANCES, _OWNERS, _BENEFICIARIES, _VENUES, _AFFIRMATIONS, _CREDIT = 15, 17, 19, 24, 32, 51
_CREDIT_ROW, _VENUE_ROW, _POSITION_ROW = b"\0", b"\1", b"\4"
_ORDERED_OR_EXPELLED, _RESTRICTING, _SECURITY = 1 | 8, 1 | 2 | 16 | 32 | 256 | 1024 | 2048, 0
_OK, _HOLDING, _COMMITMENT, _CREDIT_LINE, _VENUE_LIMIT, _RESTRICTED, _NOT_AUTHORISED, _VENUE_OFF, _UNKNOWN = range(9)
_NOBODY = bytes(32)


def check_trades(
    tables: Tables, time_ms: int, venue: bytes, accounts: bytes, assets: bytes, amounts: bytes
) -> tuple[bytes, bytes]:
    """Implement `Version.check_trades` for columns of matching lengths."""
    verdicts, available = bytearray(), bytearray()
    for i in range(len(accounts) // 32):
        try:
            bound, most = _bound(tables, time_ms, venue, accounts[32 * i : 32 * i + 32], assets[16 * i : 16 * i + 16])
        except (MalformedBytes, ValueError):
            raise ValueError("the rows of the market cannot be read") from None
        verdicts.append(_OK if most and int.from_bytes(amounts[8 * i : 8 * i + 8], "big") <= most else bound)
        available += most.to_bytes(8, "big")
    return bytes(verdicts), bytes(available)


def _row(tables: Tables, table: int, key: bytes, fields: int) -> Reader | None:
    value = tables.get(*tables.check_key(table, key))
    if value is None:
        return None
    reader = Reader(value, 0, len(value))
    reader.versioned(fields)
    return reader


def _amount(row: Reader | None) -> int:
    return 0 if row is None else row.uint()


def _under_limit(tables: Tables, key: bytes) -> int | None:
    """Return the amount available under a limit; None unless it is active."""
    row = _row(tables, _CREDIT, key, 7)
    if row is None:
        return None
    _grantor, is_active, limit, used = row.binary(32), row.switch(), row.uint(), row.uint()
    return max(0, limit - used) if is_active else None


def _position(tables: Tables, time_ms: int, venue: bytes, account: bytes, asset: bytes) -> tuple[bool, int] | None:
    """Return whether a committed position is capped, and its available amount; None unless it is open."""
    row = _row(tables, _CREDIT, _POSITION_ROW + account + asset + venue, 8)
    if row is None:
        return None
    reference, is_capped = row.binary(32), row.switch()
    _reserved, used, _peak, _freed, ends_ms = (row.uint() for _ in range(5))
    spot = _row(tables, _ENCUMBRANCES, asset + account + reference, 3)
    _bucket, units = _amount(spot), _amount(spot)
    return (is_capped, max(0, units - used)) if time_ms < ends_ms else None


def _is_on(tables: Tables, venue: bytes, asset: bytes) -> bool:
    owner = _row(tables, _OWNERS, venue, 6)
    row = _row(tables, _VENUES, asset + (venue if owner is None else owner.binary(32)), 3)
    return row is not None and row.switch()


def _bound(tables: Tables, time_ms: int, venue: bytes, account: bytes, asset: bytes) -> tuple[int, int]:
    """Return the verdict for an amount that is too large, and the available amount."""
    account_row, asset_row = _row(tables, TABLE_ACCOUNTS, account, 3), _row(tables, TABLE_ASSETS, asset, 8)
    if account_row is None or asset_row is None:
        return _UNKNOWN, 0
    asset_flags, kind = asset_row.uint(), asset_row.uint()
    if kind == _SECURITY and not _is_on(tables, venue, asset):
        return _VENUE_OFF, 0
    is_authorised = _row(tables, _AFFIRMATIONS, venue + account, 4) is not None
    position = _position(tables, time_ms, venue, account, asset)
    if not is_authorised and position is None:
        return _NOT_AUTHORISED, 0
    if account_row.uint() & _ORDERED_OR_EXPELLED or asset_flags & _RESTRICTING:
        return _RESTRICTED, 0

    is_capped, most = position or (False, 0)
    if is_capped or not is_authorised:
        bound, more = _COMMITMENT, 0
    elif (credit := _under_limit(tables, _CREDIT_ROW + account + asset + _NOBODY)) is not None:
        bound, more = _CREDIT_LINE, credit
    else:
        free = _amount(_row(tables, TABLE_HOLDINGS, asset + account, 3))
        bound, more = _HOLDING, max(0, free - _amount(_row(tables, _BENEFICIARIES, account + asset + _NOBODY, 2)))
    most = min(most + more, UINT64_MAX)
    at_venue = _under_limit(tables, _VENUE_ROW + account + asset + venue)
    return (bound, most) if at_venue is None or at_venue >= most else (_VENUE_LIMIT, at_venue)
