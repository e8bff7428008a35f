"""Execution of plain transactions (docs/reference/protocol/transactions.md; native/market/execute.c)."""

from bisect import bisect_left

from p2pledger._reference.messagepack import Reader, encode_uint
from p2pledger._reference.scan import ONCE_HEAD_BYTES, Row, bulk_operations, signing_times
from p2pledger._reference.tree import Tables
from p2pledger._reference.values import UINT64_MAX, WHOLE_TRANSACTION, MalformedBytes

# The state tables that plain transactions touch.
TABLE_ACCOUNTS = 1
TABLE_ASSETS = 2
TABLE_HOLDINGS = 3
TABLE_LOCKS = 4
TABLE_REPLAY = 8
TABLE_NATIVE = 9
TABLE_SHARED = 63
USED_KEY_KIND = 160
HELD_KEY_KIND = 163
KEY_PERIOD_KEY = bytes((161,)) + bytes(80)
SUB_ACCOUNT_KIND = bytes((168,))
FLAGGING_KEY = bytes((110,)) + bytes(80)

# Deadlines, as in p2pledger.primitives.chain.validity.
DEADLINES_VERSION = 10
MIN_DEADLINE_MS = 2**40
LONG_LIVED_STEP_MS = 60_000
SHORT_LEAD_MS = 300_000
LONG_LEAD_MS = 90_000_000

# The reason codes that plain transactions can end with. A test holds them against the one table
# in p2pledger.primitives.reasons, which this floor must not import.
REASON_OK = 0
REASON_EXPIRED = 1
REASON_TOO_FAR_AHEAD = 2
REASON_DUPLICATE = 3
REASON_FEE_TOO_LOW = 4
REASON_UNAUTHORISED = 5
REASON_UNKNOWN_ACCOUNT = 6
REASON_UNKNOWN_ASSET = 7
REASON_INSUFFICIENT_FREE = 8
REASON_INSUFFICIENT_LOCKED = 9
REASON_ZERO_AMOUNT = 10
REASON_SAME_ACCOUNT = 11
REASON_OVERFLOW = 12
REASON_CANNOT_PAY_FEE = 20


PLAIN_WIDTHS = {
    TABLE_ACCOUNTS: 32,
    TABLE_ASSETS: 16,
    TABLE_HOLDINGS: 48,
    TABLE_LOCKS: 80,
    TABLE_REPLAY: 40,
    TABLE_NATIVE: 32,
}


class Undecided(Exception):
    """The bulk path cannot execute this transaction, and leaves it to the Python rules."""


class _Refused(Exception):
    """Raised for the first rule that a transaction violates."""

    def __init__(self, code: int, operation: int) -> None:
        self.code = code
        self.operation = operation


def _account_flags(value: bytes) -> Reader:
    """Check an account's row. Raises Undecided unless its version is 1 and its flags are 0."""
    return _plain_head(value, 3)


def _plain_head(value: bytes, fields: int) -> Reader:
    reader = Reader(value, 0, len(value))
    try:
        reader.versioned(fields)
        if reader.uint() != 0:
            raise Undecided
    except MalformedBytes:
        raise Undecided from None
    return reader


def _amounts(value: bytes, count: int) -> list[int]:
    """Return the amounts that follow the version in a holding or a lock."""
    reader = Reader(value, 0, len(value))
    try:
        reader.versioned(1 + count)
        amounts = [reader.uint() for _ in range(count)]
    except MalformedBytes:
        raise Undecided from None
    if reader.position != len(value):
        raise Undecided
    return amounts


class _Overlay:
    """The holdings and locks that one transaction has touched: all of them are written, or none."""

    def __init__(self, tables: Tables) -> None:
        self.tables = tables
        self.rows: dict[tuple[int, bytes], list[int]] = {}

    def _row(self, table: int, key: bytes, count: int) -> list[int]:
        row = self.rows.get((table, key))
        if row is None:
            value = self.tables.get(table, key)
            row = [0] * count if value is None else _amounts(value, count)
            # No state that grew by the rules breaks these sums; one that does is not for the bulk path.
            if sum(row) > UINT64_MAX:
                raise Undecided
            self.rows[(table, key)] = row
        return row

    def holding(self, asset: bytes, account: bytes) -> list[int]:
        """Return a holding as a mutable [free, locked]."""
        return self._row(TABLE_HOLDINGS, asset + account, 2)

    def lock(self, asset: bytes, account: bytes, controller: bytes) -> list[int]:
        """Return a lock as a mutable [amount]."""
        return self._row(TABLE_LOCKS, asset + account + controller, 1)

    def write(self) -> None:
        for (table, key), amounts in self.rows.items():
            if any(amounts):
                head = bytes((0x91 + len(amounts), 1))
                self.tables.put(table, key, head + b"".join([encode_uint(amount) for amount in amounts]))
            else:
                self.tables.delete(table, key)


def _check_authority(tables: Tables, account: bytes, signers: list[bytes], operation: int) -> None:
    """Check that the signers satisfy one account's policy (rule 4)."""
    value = tables.get(TABLE_ACCOUNTS, account)
    if value is None:
        raise _Refused(REASON_UNKNOWN_ACCOUNT, operation)
    reader = _account_flags(value)
    try:
        threshold, keys, _ = reader.policy()
    except MalformedBytes:
        raise Undecided from None
    if reader.position != len(value):
        raise Undecided
    weight = 0
    for key, key_weight in keys:
        i = bisect_left(signers, key)
        if i < len(signers) and signers[i] == key:
            weight += key_weight
    if weight < threshold:
        if tables.widths[TABLE_SHARED] == 81 and tables.get(TABLE_SHARED, SUB_ACCOUNT_KIND + account + bytes(48)):
            raise Undecided  # Its broker signs.
        raise _Refused(REASON_UNAUTHORISED, operation)


def _check_account(tables: Tables, account: bytes, operation: int) -> None:
    value = tables.get(TABLE_ACCOUNTS, account)
    if value is None:
        raise _Refused(REASON_UNKNOWN_ACCOUNT, operation)
    _account_flags(value)


def _check_asset(tables: Tables, asset: bytes, operation: int) -> None:
    value = tables.get(TABLE_ASSETS, asset)
    if value is None:
        raise _Refused(REASON_UNKNOWN_ASSET, operation)
    _plain_head(value, 8)


def _apply(overlay: _Overlay, operation: tuple[int, bytes, bytes, bytes, int], index: int) -> None:
    """Apply one (code, account, counterparty or controller, asset, amount) operation, by the protocol's rule 6."""
    number, account, other, asset, amount = operation
    tables = overlay.tables
    if amount == 0:
        raise _Refused(REASON_ZERO_AMOUNT, index)
    if number == 1:  # transfer
        if account == other:
            raise _Refused(REASON_SAME_ACCOUNT, index)
        _check_account(tables, other, index)
        _check_asset(tables, asset, index)
        source = overlay.holding(asset, account)
        if source[0] < amount:
            raise _Refused(REASON_INSUFFICIENT_FREE, index)
        target = overlay.holding(asset, other)
        if target[0] + target[1] + amount > UINT64_MAX:
            raise _Refused(REASON_OVERFLOW, index)
        source[0] -= amount
        target[0] += amount
    elif number == 2:  # lock
        if account == other:
            raise _Refused(REASON_SAME_ACCOUNT, index)
        _check_account(tables, other, index)
        _check_asset(tables, asset, index)
        source = overlay.holding(asset, account)
        if source[0] < amount:
            raise _Refused(REASON_INSUFFICIENT_FREE, index)
        lock = overlay.lock(asset, account, other)
        if lock[0] + amount > UINT64_MAX:
            raise Undecided
        source[0] -= amount
        source[1] += amount
        lock[0] += amount
    else:  # release
        _check_asset(tables, asset, index)
        lock = overlay.lock(asset, account, other)
        if lock[0] < amount:
            raise _Refused(REASON_INSUFFICIENT_LOCKED, index)
        owner = tables.get(TABLE_ACCOUNTS, account)
        if owner is not None:  # guards are asked about it, though nobody needs its signature
            _account_flags(owner)
        source = overlay.holding(asset, account)
        if source[1] < amount:
            raise Undecided
        lock[0] -= amount
        source[1] -= amount
        source[0] += amount


def is_flagging(tables: Tables) -> bool:
    """Return whether every asset counts as flagged, because the flags of permissions are being updated."""
    has_table = len(tables.widths) > TABLE_SHARED and tables.widths[TABLE_SHARED] == len(FLAGGING_KEY)
    return has_table and tables.get(TABLE_SHARED, FLAGGING_KEY) is not None


def meets_flags(tables: Tables, data: bytes, row: Row) -> bool:
    """Return whether a plain transaction's payer, or an account or asset that it names, is flagged or unreadable."""
    named = [(TABLE_ACCOUNTS, row.fee_payer, 3)]
    for _, account, other, asset, *_ in bulk_operations(data, row):
        named += [(TABLE_ACCOUNTS, account, 3), (TABLE_ACCOUNTS, other, 3), (TABLE_ASSETS, asset, 8)]
    try:
        for table, key, fields in named:
            if (value := tables.get(table, key)) is not None:
                _plain_head(value, fields)
    except Undecided:
        return True
    return False


def _used_key_row(tables: Tables, row: Row, height: int, time_ms: int | None) -> tuple[bytes, bytes]:
    """Return the row that records an idempotency key. A used or held key is Undecided: its refusal names a rule."""
    width = len(FLAGGING_KEY)
    times = signing_times(row.once)
    has_objects = len(row.once) > ONCE_HEAD_BYTES + 8 * len(times)
    if time_ms is None or has_objects or tables.widths[TABLE_SHARED] != width:
        raise Undecided
    held = bytes((HELD_KEY_KIND,)) + row.once[:16] + row.fee_payer
    if any(tables.get(TABLE_SHARED, key.ljust(width, b"\0")) for key in (held, held + row.once[32:48])):
        raise Undecided
    current = 0
    if value := tables.get(TABLE_SHARED, KEY_PERIOD_KEY):
        reader = Reader(value, 0, len(value))
        reader.array()
        reader.uint()  # Both versions of the row begin with the period.
        current = reader.uint()
    for period in max(current - 1, 0), current:
        prefix = bytes((USED_KEY_KIND,)) + period.to_bytes(4, "big") + row.once[:16] + row.fee_payer
        if tables.scan(TABLE_SHARED, prefix, None, 1):
            raise Undecided
    digests = [bytes((0xC4, len(each))) + each for each in (row.once[32:48], row.id, row.public_keys[:16])]
    numbers = map(encode_uint, (height, time_ms, row.operation_count))
    fields = b"".join([*digests, *numbers, b"\xc4\x00"])
    if times:
        return (prefix + row.once[16:48])[:width], b"\x99\x02" + fields + encode_uint(times[1])
    return (prefix + row.once[16:32]).ljust(width, b"\0"), b"\x98\x01" + fields


def execute_transaction(
    tables: Tables,
    data: bytes,
    row: Row,
    height: int,
    replay_window: int,
    fee: int,
    room: int,
    time_ms: int | None = None,
    rules_version: int = 1,
) -> tuple[int, int, int]:
    """Execute one plain transaction by the protocol's rules 1 to 6.

    Return (receipt code, operation index, fee paid). The fee is at most `room`.
    """
    replay_key = row.valid_until.to_bytes(8, "big") + row.id
    position, lead = height, replay_window
    if row.valid_until >= MIN_DEADLINE_MS and rules_version >= DEADLINES_VERSION:
        if time_ms is None:
            raise Undecided
        position, lead = time_ms, LONG_LEAD_MS if row.valid_until % LONG_LIVED_STEP_MS == 0 else SHORT_LEAD_MS
    if row.valid_until < position:
        return REASON_EXPIRED, WHOLE_TRANSACTION, 0
    if row.valid_until > position + lead:
        return REASON_TOO_FAR_AHEAD, WHOLE_TRANSACTION, 0
    if tables.get(TABLE_REPLAY, replay_key) is not None:
        return REASON_DUPLICATE, WHOLE_TRANSACTION, 0
    due = fee * row.operation_count
    if due > row.max_fee:
        return REASON_FEE_TOO_LOW, WHOLE_TRANSACTION, 0
    signers = [row.public_keys[at : at + 32] for at in range(0, len(row.public_keys), 32)]
    operations = [each[:5] for each in bulk_operations(data, row)]
    try:
        _check_authority(tables, row.fee_payer, signers, WHOLE_TRANSACTION)
        used_key = _used_key_row(tables, row, height, time_ms) if row.once else None
        for index, (number, account, other, _, _) in enumerate(operations):
            _check_authority(tables, other if number == 3 else account, signers, index)
    except _Refused as refused:
        return refused.code, refused.operation, 0
    native = 0
    if due:
        value = tables.get(TABLE_NATIVE, row.fee_payer)
        native = 0 if value is None else _amounts(value, 1)[0]
        if due > room:
            raise Undecided
        if native < due:
            return REASON_CANNOT_PAY_FEE, WHOLE_TRANSACTION, 0
    # From here on the transaction is remembered, whether it succeeds or fails.
    overlay = _Overlay(tables)
    code, failed = REASON_OK, 0
    try:
        for index, operation in enumerate(operations):
            _apply(overlay, operation, index)
    except _Refused as refused:
        code, failed = refused.code, refused.operation
    else:
        overlay.write()
        if used_key:
            tables.put(TABLE_SHARED, *used_key)
    if due == native != 0:
        tables.delete(TABLE_NATIVE, row.fee_payer)
    elif due:
        tables.put(TABLE_NATIVE, row.fee_payer, b"\x92\x01" + encode_uint(native - due))
    remembered = b"\x94\x01" + encode_uint(height) + encode_uint(code) + encode_uint(failed)
    tables.put(TABLE_REPLAY, replay_key, remembered)
    return code, failed, due
