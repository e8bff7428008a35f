"""Pre-trade checks in columns (docs/market/credit-limits.md; native/market/pretrade.c).

They compute how much an account can deliver at a venue.
"""

from p2pledger._reference.execute import TABLE_ACCOUNTS, TABLE_ASSETS, TABLE_HOLDINGS, TABLE_SHARED
from p2pledger._reference.messagepack import Reader
from p2pledger._reference.tree import Tables
from p2pledger._reference.values import UINT64_MAX, MalformedBytes

# Numbers of the ledger, which this floor must not import. Tests compare the answers with those of the compiled core.
_ENCUMBRANCES, _OWNERS, _BENEFICIARIES, _VENUES, _AFFIRMATIONS, _CREDIT = 15, 17, 19, 24, 32, 51
_CREDIT_ROW, _VENUE_ROW, _POSITION_ROW = b"\0", b"\1", b"\4"
_ORDERED, _EXPELLED, _RESTRICTING, _SECURITY = 1, 8, 1 | 2 | 16 | 32 | 256 | 1024 | 2048, 0
_OK, _HOLDING, _COMMITMENT, _CREDIT_LINE, _VENUE_LIMIT, _RESTRICTED, _NOT_AUTHORISED, _VENUE_OFF, _UNKNOWN = range(9)
_PARTIES, _PERMISSIONS, _INSTRUMENTS, _ORDERS_OVER, _SUB_ACCOUNT_ROW, _INSTRUCT, _AFFIRM = (
    6,
    20,
    21,
    44,
    b"\xa8",
    50,
    52,
)
_ROLES = b"anybody depository venue issuer bank central_bank broker investor regulator auditor operator".split()
_NOBODY = bytes(32)


def check_trades(
    tables: Tables, time_ms: int, venue: bytes, accounts: bytes, assets: bytes, amounts: bytes, by_firm: bool
) -> tuple[bytes, bytes]:
    """Implement `Version.check_trades` for columns of matching lengths."""
    verdicts, available = bytearray(), bytearray()
    for i in range(len(accounts) // 32):
        try:
            requested = tables, time_ms, venue, accounts[32 * i : 32 * i + 32], assets[16 * i : 16 * i + 16]
            bound, most = _bound(*requested, by_firm)
            if most and (permitted := _permitted(*requested)) < most:
                bound, most = _RESTRICTED, permitted
        except MalformedBytes, ValueError:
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


def _holder(tables: Tables, account: bytes) -> bytes:
    owner = _row(tables, _OWNERS, account, 6)
    return account if owner is None else owner.binary(32)


def _customer(tables: Tables, account: bytes) -> bytes:
    row = _row(tables, TABLE_SHARED, _SUB_ACCOUNT_ROW + account + bytes(48), 3)
    return b"" if row is None else row.binary(32)


def _is_on(tables: Tables, venue: bytes, asset: bytes) -> bool:
    row = _row(tables, _VENUES, asset + _holder(tables, venue), 3)
    return row is not None and row.switch()


def _frozen(tables: Tables, account: bytes, asset: bytes) -> int:
    """Return the most that regulatory orders can hold. Any order but a freeze counts as holding everything."""
    total = 0
    for subject in {account, _customer(tables, account) or _holder(tables, account)}:
        for _, value in (*tables.rows(_ORDERS_OVER, subject + asset), *tables.rows(_ORDERS_OVER, subject + bytes(16))):
            row = Reader(value, 0, len(value))
            row.versioned(7)
            holds, _base, takes, all_hold, all_take = (row.uint() for _ in range(5))
            total += UINT64_MAX if takes or all_take else holds + all_hold or UINT64_MAX
    return total


def _is_omnibus_frozen(tables: Tables, sub_account: bytes) -> bool:
    link = _row(tables, TABLE_SHARED, _SUB_ACCOUNT_ROW + sub_account + bytes(48), 3)
    if link is None:
        return False
    _, omnibus = link.binary(32), link.binary(32)
    for subject in omnibus, _holder(tables, sub_account):
        for _, value in tables.rows(_ORDERS_OVER, subject + bytes(16)):
            row = Reader(value, 0, len(value))
            row.versioned(7)
            holds, _base, _takes, all_hold = (row.uint() for _ in range(4))
            if all_hold or (holds and subject == omnibus):
                return True
    return False


def _permitted(tables: Tables, time_ms: int, venue: bytes, account: bytes, asset: bytes) -> int:
    """Return the greatest amount that the permissions let a venue's instruction take from an account."""
    actors = (_INSTRUCT, venue, False), (_AFFIRM, account, False), (_AFFIRM, _customer(tables, account), True)
    return min(_maximum(tables, time_ms, asset, *each) for each in actors if each[1])


def _maximum(tables: Tables, time_ms: int, asset: bytes, operation: int, actor: bytes, is_customer: bool) -> int:
    party, roles, asset_class = _holder(tables, actor), [_ROLES[0]], b""
    if (row := _row(tables, _PARTIES, party, 7)) is not None:
        row.text()
        roles += [row.text() for _ in range(row.array())]
    if (row := _row(tables, _INSTRUMENTS, asset, 12)) is not None:
        _status, _nature, asset_class = row.uint(), row.uint(), row.text()
    row = _row(tables, TABLE_ASSETS, asset, 8)
    _flags, kind = _amount(row), _amount(row)
    most, allowed = UINT64_MAX, []
    for _, value in tables.rows(_PERMISSIONS):
        row = Reader(value, 0, len(value))
        row.versioned(11)
        _by, denies, role, named = row.binary(32), row.uint(), row.uint(), row.binary(0, 32)
        operations, prefix, register = [row.uint() for _ in range(row.array())], row.text(), row.binary(0, 4)
        amount, from_ms, until_ms = row.uint(), row.uint(), row.uint()
        if operation not in operations or not asset_class.startswith(prefix) or register not in (b"", asset[12:]):
            continue
        applies = named in (b"", actor, party) and _ROLES[role] in roles and from_ms <= time_ms <= (until_ms or time_ms)
        if not denies:
            allowed.append((amount or UINT64_MAX) if applies else 0)
        elif applies and not (is_customer and amount and kind != _SECURITY and not register):
            most = min(most, amount)
    return most if is_customer else min(most, max(allowed, default=most))


def _bound(tables: Tables, time_ms: int, venue: bytes, account: bytes, asset: bytes, by_firm: bool) -> tuple[int, int]:
    """Return the verdict for an amount that is too large, and the available amount."""
    account_row, asset_row = _row(tables, TABLE_ACCOUNTS, account, 3), _row(tables, TABLE_ASSETS, asset, 8)
    if account_row is None or asset_row is None:
        return _UNKNOWN, 0
    asset_flags, kind = asset_row.uint(), asset_row.uint()
    if kind == _SECURITY and not _is_on(tables, venue, asset):
        return _VENUE_OFF, 0
    is_authorised = _row(tables, _AFFIRMATIONS, venue + account, 4) is not None
    is_capped, most = _position(tables, time_ms, venue, account, asset) or (False, 0)
    if not is_authorised and not is_capped:
        return _NOT_AUTHORISED, 0
    flags = account_row.uint()
    free = _amount(_row(tables, TABLE_HOLDINGS, asset + account, 3))
    own = max(0, free - _amount(_row(tables, _BENEFICIARIES, account + asset + _NOBODY, 2)))
    frozen = _frozen(tables, account, asset) if flags & _ORDERED else 0
    unfrozen = own + most - frozen if frozen else UINT64_MAX
    if customer := _customer(tables, account):
        for party in (customer, _holder(tables, account)):
            flags |= _amount(_row(tables, TABLE_ACCOUNTS, party, 3)) & _EXPELLED
    if flags & _EXPELLED or asset_flags & _RESTRICTING or own < frozen or _is_omnibus_frozen(tables, account):
        return _RESTRICTED, 0

    if is_capped:
        bound, more = _COMMITMENT, 0
    elif (credit := _under_limit(tables, _CREDIT_ROW + account + asset + _NOBODY)) is not None:
        bound, more = _CREDIT_LINE, credit
    else:
        bound, more = _HOLDING, own
    firm = _holder(tables, account) if by_firm else account
    if (credit := _under_limit(tables, _CREDIT_ROW + firm + asset + _NOBODY)) is not None and credit < more:
        bound, more = _CREDIT_LINE, credit
    most = min(most + more, UINT64_MAX)
    for limited in account, firm:
        if (at_venue := _under_limit(tables, _VENUE_ROW + limited + asset + venue)) is not None and at_venue < most:
            bound, most = _VENUE_LIMIT, at_venue
    return (bound, most) if most <= unfrozen else (_RESTRICTED, unfrozen)
