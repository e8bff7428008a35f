"""The canonical scan: batches and single transactions into columns (native/scan.c)."""

import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from p2pledger._reference.arguments import as_bytes, as_codes, as_index, as_range, as_uint64, as_width, check_limits
from p2pledger._reference.hashing import sha256
from p2pledger._reference.merkle import merkle_root
from p2pledger._reference.messagepack import Reader, encode_array_head, encode_uint
from p2pledger._reference.operation_schemas import SCHEMAS, Shape
from p2pledger._reference.values import (
    SCAN_SIZE_MAX,
    UINT64_MAX,
    Buffer,
    Limits,
    MalformedBytes,
    PlainMovement,
    with_reference,
)

TRANSACTION_TAG = b"p2pl.tx1"
TRANSACTION_SIGNATURE_TAG = b"p2pl.ts1"
BUNDLE_NODE_TAG = b"p2pl.bn1"
BUNDLE_SIGNATURE_TAG = b"p2pl.bu1"
BATCH_TAG = b"p2pl.ba1"
OBJECT_TAG = b"p2pl.ob1"

PLAIN = frozenset({1, 2, 3})
"""The codes of the plain operations: transfer, lock and release."""
SIMPLE_OPERATIONS = 64
SIMPLE_GROUPS = ((PLAIN | {34, 74}, SIMPLE_OPERATIONS), (frozenset({50, 52, 56, 165, 166}), 16))
"""The groups of operations that a simple transaction may mix, each with the most operations that it may have.

The first has the plain operations, allocate and cross. The second has instruct, affirm, settle, and entering and
cancelling a trading order.
"""
ALONE = frozenset({56, 58})
"""The operations that the compiled core executes if a transaction has nothing else: settle, and taking an offer."""
TOGETHER = frozenset({34, 50, 52, 56, 165, 166})
"""The operations of which the compiled core executes any mix: allocate, instruct, affirm, settle, enter, cancel."""
APPEND_ENTRY = 141
EXECUTE_APPROVED = 234
DEALINGS = ALONE | TOGETHER | {APPEND_ENTRY, EXECUTE_APPROVED}
"""The operations whose movements, if any, depend on the state, and not only on their fields."""
INSTRUCT = 50
PLACE_OFFER = 57
TAKE_OFFER = 58
AFFIRM = 52
CROSS = 74
ONCE_HEAD_BYTES = 49
ONCE_RULES = 7
ONCE_DATED = 2
ONCE_TIMES_BYTES = 16
DATED_ONCE_RULES = 8
BUNDLE_RULES = 9
MAX_PATH_HASHES = 8
BULK = PLAIN | ALONE | {34, 50, 52, PLACE_OFFER, CROSS}


@dataclass(frozen=True, slots=True)
class Row:
    """A transaction's position in the scanned bytes, and the fields that execution needs."""

    start: int
    end: int
    id: bytes
    valid_until: int
    fee_payer: bytes
    max_fee: int
    operations_at: int
    operation_count: int
    plain: bool
    is_of_one_group: bool
    is_simple_entry: bool
    bulk: bool
    rules_version: int
    public_keys: bytes
    signatures: bytes
    once: bytes = b""
    path: bytes = b""

    @property
    def message(self) -> bytes:
        """The bytes that the signers have signed: the identifier or, in a bundle, the root that the path leads to."""
        if not self.path:
            return TRANSACTION_SIGNATURE_TAG + self.id
        node = sha256(BUNDLE_NODE_TAG + self.id)
        for at in range(0, len(self.path), 32):
            node = sha256(BUNDLE_NODE_TAG + b"".join(sorted((node, self.path[at : at + 32]))))
        return BUNDLE_SIGNATURE_TAG + node

    @property
    def is_simple(self) -> bool:
        """Whether the transaction has only a few plain operations, and so is charged as simple.

        See primitives/chain/work.py.
        """
        return self.plain and self.operation_count <= SIMPLE_OPERATIONS


def bulk_operations(data: bytes, row: Row) -> list[tuple[int, bytes, bytes, bytes, int, str]]:
    """Decode the operations of a bulk-path transaction, each as (code, account, other, asset, amount, reference).

    ``other`` is the receiver, the controller, the offer or the register, depending on the code.

    An operation that moves nothing has only its code.
    """
    reader = Reader(data, row.operations_at, row.end)
    operations: list[tuple[int, bytes, bytes, bytes, int, str]] = []
    for _ in range(row.operation_count):
        count = reader.array() - 1
        number = reader.uint()
        if number in DEALINGS:
            for shape in SCHEMAS[number][-1][2][:count]:
                reader.field(shape)
            operations.append((number, b"", b"", b"", 0, ""))
            continue
        account = reader.binary(32)
        if number == PLACE_OFFER:
            other = sha256(OBJECT_TAG + bytes([number]) + account + reader.binary(16))
            asset, amount = reader.binary(16), _all_lots(reader)
        elif number == CROSS:
            asset, other, amount = reader.binary(16), reader.binary(4), reader.uint()
            reader.binary(16)
        elif number == 1:
            other, asset, amount = reader.binary(32), reader.binary(16), reader.uint()
        else:
            asset, amount, other = reader.binary(16), reader.uint(), reader.binary(32)
        reference = reader.text().decode() if number == 1 and count == 5 else ""
        operations.append((number, account, other, asset, amount, reference))
    return operations


def _sides(code: int, account: bytes, other: bytes, asset: bytes) -> list[tuple[bytes, bytes, bytes, bytes]]:
    """Return the asset, source, target and controller of each movement that an operation's bytes describe."""
    if code in DEALINGS:
        return []
    if code == CROSS:
        return [(asset, account, b"", b""), (asset[:12] + other, b"", account, b"")]
    return [(asset, account, other, b"") if code == 1 else (asset, account, account, other)]


def _all_lots(reader: Reader) -> int:
    """Read the rest of an offer, and return the total of its lots; 0 if a total overflows or nothing is asked for."""
    gives = reader.uint()
    reader.binary(16)
    takes, lots = reader.uint(), reader.uint()
    reader.uint()
    reader.binary(0, 32)
    return gives * lots if max(gives, takes) * lots <= UINT64_MAX and takes * lots else 0


class Columns:
    """The result of a scan, with one row per transaction. It is immutable, and holds the scanned bytes.

    count            n, the number of transactions
    data             the scanned bytes; `span(i)` is where signed transaction i stands in them
    ids              n x 32 bytes
    plain            n flags, 1 = only operations 1 to 3
    rules_version    the first version of the rules that knows all operations; 1 if there are no transactions
    signature_count  m, the number of signatures of all transactions
    public_keys, signatures, messages   m x 32 bytes, m x 64 bytes, m sign messages of 40 bytes: for verify_batch
    maker, epoch, sequence, digest, maker_signature   of a batch; empty or 0 after scan_transactions
    """

    __slots__ = (
        "_rows",
        "count",
        "data",
        "digest",
        "epoch",
        "ids",
        "maker",
        "maker_signature",
        "messages",
        "plain",
        "public_keys",
        "rules_version",
        "sequence",
        "signature_count",
        "signatures",
    )

    def __init__(
        self,
        data: bytes,
        rows: list[Row],
        maker: bytes = b"",
        epoch: int = 0,
        sequence: int = 0,
        digest: bytes = b"",
        maker_signature: bytes = b"",
    ) -> None:
        self._rows = rows
        self.count = len(rows)
        self.data = data
        self.ids = b"".join([row.id for row in rows])
        self.plain = bytes([row.plain for row in rows])
        self.rules_version = max([row.rules_version for row in rows], default=1)
        self.public_keys = b"".join([row.public_keys for row in rows])
        self.signatures = b"".join([row.signatures for row in rows])
        self.signature_count = len(self.public_keys) // 32
        self.messages = [row.message for row in rows for _ in range(len(row.public_keys) // 32)]
        self.maker = maker
        self.epoch = epoch
        self.sequence = sequence
        self.digest = digest
        self.maker_signature = maker_signature

    def span(self, i: int) -> tuple[int, int]:
        """Return the start and end offsets of signed transaction i in `data`."""
        row = self._rows[as_index(i, self.count, "i")]
        return row.start, row.end

    def transaction(self, i: int) -> bytes:
        """Return the bytes of signed transaction i."""
        start, end = self.span(i)
        return self.data[start:end]

    def valid_until(self, i: int) -> int:
        """Return the height until which transaction i is valid."""
        return self._rows[as_index(i, self.count, "i")].valid_until

    def replay_keys(self) -> list[bytes]:
        """Return the key of each transaction in the replay table: `valid_until` in 8 bytes, big-endian, and the id."""
        return [row.valid_until.to_bytes(8, "big") + row.id for row in self._rows]

    def signature_counts(self) -> list[int]:
        """Return the number of signatures of each transaction."""
        return [len(row.public_keys) // 32 for row in self._rows]

    def rules_version_of(self, i: int) -> int:
        """Return the first rules version that knows all operations of transaction i."""
        return self._rows[as_index(i, self.count, "i")].rules_version

    def work(self, costs: bytes) -> list[int]:
        """Return the cost of each transaction in units of work, according to a table of costs.

        costs: for each of 256 codes two big-endian numbers of 4 bytes, the cost of an operation and of each of its
        bytes. Code 0 stands for the signed transaction itself. A second such table may follow, for simple transactions.
        A third replaces it, and also applies to those that are simple from rules version 6 on. A fourth does
        the same for version 7.
        """
        given = as_bytes(costs, "costs")
        if len(given) not in (2 * 256 * 8, 3 * 256 * 8, 4 * 256 * 8):
            given = as_width(given, 256 * 8, "costs")
        tables = list(struct.iter_unpack(">II", given))
        usual, simple = tables[:256], tables[-256:]
        works = []
        for row in self._rows:
            is_grouped = len(tables) >= 3 * 256 and row.is_of_one_group
            is_grouped |= len(tables) == 4 * 256 and row.is_simple_entry
            table = simple if row.is_simple or is_grouped else usual
            reader, sizes = Reader(self.data, row.operations_at, row.end), [(0, row.end - row.start)]
            if row.once:
                sizes += [(0, 0)] * 3
            for _ in range(row.operation_count):
                start = reader.position
                code, _, _ = _read_operation(reader)
                sizes.append((code, reader.position - start))
            works.append(sum(table[code][0] + table[code][1] * size for code, size in sizes))
        return works

    def transactions_root(self) -> bytes:
        """Return the RFC 9162 root over the bytes of the signed transactions: 32 bytes."""
        return merkle_root([self.transaction(i) for i in range(self.count)])

    def signers(self, i: int) -> bytes:
        """Return the public keys that signed transaction i, ascending, concatenated."""
        return self._rows[as_index(i, self.count, "i")].public_keys

    def movements(self, codes: Buffer, start: int = 0, end: int | None = None) -> list[PlainMovement]:
        """Return the movements of the successful bulk-path transactions from ``start`` to ``end``.

        Those have no operations but 1 to 3, 57, 74 and DEALINGS. codes: 4 bytes for each transaction, as
        `execute_plain` writes them. The codes do not say who executed a transaction, so the range must hold only those
        that `execute_plain` decided. Fees are not movements.
        """
        found, (first, last) = as_codes(codes, self.count), as_range(start, end, self.count)
        return [
            with_reference(PlainMovement(i, at, code, *sides, amount), text)
            for i in range(first, last)
            if self._rows[i].bulk and found[4 * i : 4 * i + 4] == bytes(4)
            for at, (code, account, other, asset, amount, text) in enumerate(bulk_operations(self.data, self._rows[i]))
            for sides in _sides(code, account, other, asset)
        ]


_NOTHING: Final = (b"\x00", b"\xa0", b"\x90", b"\xc2", b"\xc4\x00")
"""The encodings of the empty values: zero, an empty text, an empty list, false, and no bytes."""


def _read_operation(reader: Reader) -> tuple[int, int, bool]:
    """Check one operation against its schemas; the first that fits counts, and the last of its length gives the error.

    Return its code, the rules version that it needs, and whether it has its first schema.
    """
    start = reader.position
    count = reader.array()
    if count == 0:
        raise MalformedBytes("bad_form", start)
    number_at = reader.position
    number = reader.uint()
    if number not in SCHEMAS:
        raise MalformedBytes("unknown_operation", number_at)
    at, refusal = reader.position, None
    for index, (rules_version, added, shapes) in enumerate(SCHEMAS[number]):
        if len(shapes) == count - 1:
            reader.position = at
            try:
                _read_fields(reader, shapes, added, start)
                return number, rules_version, index == 0
            except MalformedBytes as error:
                refusal = error
    raise refusal or MalformedBytes("bad_form", start)


def _read_fields(reader: Reader, shapes: tuple[Shape, ...], added: int, start: int) -> None:
    """Read the fields of the operation that begins at ``start``.

    The last ``added`` fields extend an older schema. Raises MalformedBytes if they are all zero or empty, since the
    older schema would then be the canonical encoding.
    """
    is_needed = not added
    for index, shape in enumerate(shapes):
        at = reader.position
        reader.field(shape)
        is_needed |= index >= len(shapes) - added and bytes(reader.data[at : reader.position]) not in _NOTHING
    if not is_needed:
        raise MalformedBytes("bad_form", start)


def signing_times(once: bytes) -> tuple[int, ...]:
    """Return the earliest and the latest signing time of a dated idempotency key, and nothing for any other."""
    return struct.unpack_from(">QQ", once, ONCE_HEAD_BYTES) if once and once[ONCE_HEAD_BYTES - 1] & ONCE_DATED else ()


def _read_once(reader: Reader, operation_count: int) -> bytes:
    start = reader.position
    once = reader.binary(ONCE_HEAD_BYTES, ONCE_HEAD_BYTES + ONCE_TIMES_BYTES + 32 * operation_count)
    flags = once[ONCE_HEAD_BYTES - 1]
    objects_at = ONCE_HEAD_BYTES + (ONCE_TIMES_BYTES if flags & ONCE_DATED else 0)
    if len(once) - objects_at not in (0, 32 * operation_count) or flags > 3:
        raise MalformedBytes("bad_form", start)
    if (times := signing_times(once)) and not 0 < times[0] <= times[1]:
        raise MalformedBytes("bad_form", start)
    return once


def _read_path(reader: Reader) -> bytes:
    start = reader.position
    path = reader.binary(32, 32 * MAX_PATH_HASHES)
    if len(path) % 32:
        raise MalformedBytes("bad_form", start)
    return path


def _read_transaction(reader: Reader, network_id: bytes, limits: Limits, signature_room: int) -> Row:
    """Reads one signed transaction; `signature_room` is how many signatures the batch may still have."""
    start = reader.position
    is_bundled = reader.data[start : start + 1] == b"\x93"
    reader.fields(2 + is_bundled)
    body_at = reader.position
    has_once = reader.data[body_at : body_at + 1] == b"\x98"
    reader.versioned(7 + has_once)
    at = reader.position
    if reader.binary(8) != network_id:
        raise MalformedBytes("wrong_network", at)
    valid_until = reader.uint()
    reader.binary(16)
    fee_payer = reader.binary(32)
    max_fee = reader.uint()
    at = reader.position
    operation_count = reader.array()
    if operation_count == 0:
        raise MalformedBytes("empty", at)
    if operation_count > limits.max_operations:
        raise MalformedBytes("too_many", at)
    operations_at = reader.position
    found = [_read_operation(reader) for _ in range(operation_count)]
    once = _read_once(reader, operation_count) if has_once else b""
    body_end = reader.position
    signatures_count = reader.array()
    if signatures_count == 0:
        raise MalformedBytes("empty", body_end)
    if signatures_count > limits.max_signatures or signatures_count > signature_room:
        raise MalformedBytes("too_many", body_end)
    public_keys: list[bytes] = []
    signatures: list[bytes] = []
    for _ in range(signatures_count):
        reader.fields(2)
        at = reader.position
        public_key = reader.binary(32)
        if public_keys and public_key <= public_keys[-1]:
            raise MalformedBytes("signatures_unsorted", at)
        public_keys.append(public_key)
        signatures.append(reader.binary(64))
    path = _read_path(reader) if is_bundled else b""
    if reader.position - start > limits.max_transaction_bytes:
        raise MalformedBytes("too_large", start)
    # The bulk path reads an operation's first schema only, but all of transfer, instruct, affirm and take_offer.
    codes = [
        code if has_first_schema or code in (1, INSTRUCT, AFFIRM, TAKE_OFFER) else 0
        for code, _, has_first_schema in found
    ]
    is_entry = [code for code in codes if code != 1] == [APPEND_ENTRY]  # One entry, and any transfers.
    is_approved_step = codes[0] == EXECUTE_APPROVED and {*codes[1:]} <= {1, INSTRUCT, AFFIRM}
    once_rules = DATED_ONCE_RULES if signing_times(once) else ONCE_RULES * has_once
    return Row(
        start=start,
        end=reader.position,
        id=sha256(TRANSACTION_TAG + reader.data[body_at:body_end]),
        valid_until=valid_until,
        fee_payer=fee_payer,
        max_fee=max_fee,
        operations_at=operations_at,
        operation_count=operation_count,
        plain=all(number in PLAIN for number in codes),
        is_of_one_group=any(group.issuperset(codes) and operation_count <= most for group, most in SIMPLE_GROUPS),
        is_simple_entry=is_entry and operation_count <= SIMPLE_OPERATIONS,
        bulk=is_entry
        or is_approved_step
        or all(number in BULK and (number not in ALONE or operation_count == 1) for number in codes)
        or all(number in TOGETHER for number in codes),
        rules_version=max(once_rules, BUNDLE_RULES * is_bundled, *(rules_version for _, rules_version, _ in found)),
        once=once,
        path=path,
        public_keys=b"".join(public_keys),
        signatures=b"".join(signatures),
    )


def scan_batch(data: Buffer, network_id: bytes, limits: Limits, digest: bytes | None = None) -> Columns:
    """Scans a *signed batch* into columns: every byte checked for canonical form, the versions, the
    network, the form of all operations, the order of the signatures, and the limits. Signatures are not verified.

    Raises MalformedBytes with one of the codes truncated, trailing, not_canonical, wrong_type, unknown_version,
    wrong_network, too_large, too_many, unknown_operation, bad_form, signatures_unsorted, empty, and the offset of
    the first item that is wrong.

    A caller that has computed `batch_digest` of these very bytes may pass it as `digest`. It is taken unchecked.
    """
    scanned = as_bytes(data, "data")
    network = as_width(network_id, 8, "network_id")
    limits = check_limits(limits)
    known = None if digest is None else as_width(digest, 32, "digest")
    if len(scanned) > SCAN_SIZE_MAX:
        raise MalformedBytes("too_large", 0)
    reader = Reader(scanned, 0, len(scanned))
    reader.fields(2)
    batch_at = reader.position
    reader.versioned(6)
    at = reader.position
    if reader.binary(8) != network:
        raise MalformedBytes("wrong_network", at)
    maker = reader.binary(32)
    epoch = reader.uint()
    sequence = reader.uint()
    at = reader.position
    count = reader.array()
    if count == 0:
        raise MalformedBytes("empty", at)
    if count > limits.max_transactions:
        raise MalformedBytes("too_many", at)
    rows: list[Row] = []
    signature_room = limits.max_batch_signatures
    for _ in range(count):
        row = _read_transaction(reader, network, limits, signature_room)
        signature_room -= len(row.public_keys) // 32
        rows.append(row)
    batch_end = reader.position
    maker_signature = reader.binary(64)
    if reader.position != len(scanned):
        raise MalformedBytes("trailing", reader.position)
    digest = known or sha256(BATCH_TAG + scanned[batch_at:batch_end])
    return Columns(scanned, rows, maker, epoch, sequence, digest, maker_signature)


def scan_transactions(
    data: Sequence[Buffer], network_id: bytes, limits: Limits
) -> tuple[Columns, list[tuple[int, str]]]:
    """Scans single signed transactions, each judged alone (max_transactions and max_batch_signatures do not apply).

    Returns the columns over the good ones, whose `data` is their concatenation, and (index, code) of each bad one.
    ValueError if they have 2 GiB or more together.
    """
    items = [as_bytes(item, "data") for item in data]
    if sum(map(len, items)) > SCAN_SIZE_MAX:
        raise ValueError(f"data must have at most {SCAN_SIZE_MAX} bytes in all")
    network = as_width(network_id, 8, "network_id")
    limits = check_limits(limits)
    good: list[bytes] = []
    refused: list[tuple[int, str]] = []
    rows: list[Row] = []
    size = 0
    for index, item in enumerate(items):
        try:
            reader = Reader(item, 0, len(item))
            row = _read_transaction(reader, network, limits, UINT64_MAX)
            if reader.position != len(item):
                raise MalformedBytes("trailing", reader.position)
        except MalformedBytes as error:
            refused.append((index, error.code))
            continue
        rows.append(_moved(row, size))
        good.append(item)
        size += len(item)
    return Columns(b"".join(good), rows), refused


def _moved(row: Row, by: int) -> Row:
    return replace(row, start=row.start + by, end=row.end + by, operations_at=row.operations_at + by)


def encode_batch(network_id: bytes, maker: bytes, epoch: int, sequence: int, transactions: Sequence[Buffer]) -> bytes:
    """Encode an unsigned batch from the bytes of signed transactions, without checking them."""
    items = [as_bytes(transaction, "transactions") for transaction in transactions]
    if not items:
        raise ValueError("transactions must not be empty")
    head = (
        b"\x96\x01\xc4\x08"
        + as_width(network_id, 8, "network_id")
        + b"\xc4\x20"
        + as_width(maker, 32, "maker")
        + encode_uint(as_uint64(epoch, "epoch"))
        + encode_uint(as_uint64(sequence, "sequence"))
        + encode_array_head(len(items))
    )
    return head + b"".join(items)


def batch_digest(batch: Buffer) -> bytes:
    """Return the digest that identifies an unsigned batch: H("p2pl.ba1" || batch)."""
    return sha256(BATCH_TAG + as_bytes(batch, "batch"))
