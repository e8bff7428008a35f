"""The tables of the state: their numbers, the layout of their keys, and their rows (docs/reference/protocol/state.md).

A row is a canonical MessagePack array of its version and its fields. Rows are read from the node's own state only: the
core wrote them, or a certified root vouches for them. One that cannot be read is therefore no peer's fault but a broken
state, and ``BrokenState`` stops the node before it goes on from there.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final, Self

from p2pledger import core
from p2pledger.primitives.accelerators import accelerate
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.codec import U64_MAX, Value, decode_trusted, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import (
    SchemaRecord,
    conversion_of,
    generate_function,
    schema_history_of,
    since,
    trusted_decoder_of,
)


class BrokenState(AssertionError):
    """A stored row cannot be decoded. This always stops the node: the two cores may read it differently."""


class Table(IntEnum):
    """The 64 tables of the state, each with its number and the width of its keys in bytes."""

    key_width: int

    def __new__(cls, number: int, key_width: int = 0) -> Self:
        table = int.__new__(cls, number)
        table._value_ = number
        table.key_width = key_width
        return table

    PARAMETERS = 0, 2
    ACCOUNTS = 1, 32
    ASSETS = 2, 16
    HOLDINGS = 3, 48
    LOCKS = 4, 80
    REGISTERS = 5, 4
    PARTIES = 6, 32
    VALIDATORS = 7, 8
    REPLAY = 8, 40
    NATIVE = 9, 32
    STAKES = 10, 32
    STAKED = 11, 32
    ENGINE = 12, 8
    EVIDENCE = 13, 40
    FINALITY = 14, 16
    ENCUMBRANCES = 15, 80
    DUE = 16, 41
    OWNERS = 17, 32
    PARTY_ACCOUNTS = 18, 64
    BENEFICIARIES = 19, 80
    PERMISSIONS = 20, 32
    INSTRUMENTS = 21, 16
    LOOKALIKES = 22, 32
    ACCREDITATIONS = 23, 32
    VENUES = 24, 48
    HOLDER_RULES = 25, 16
    HOLDER_SUMS = 26, 48
    CLAIMS = 27, 80
    TRUSTED = 28, 48
    CALENDARS = 29, 16
    INSTRUCTIONS = 30, 32
    LEGS = 31, 36
    AFFIRMATIONS = 32, 64
    MATCHING = 33, 64
    OFFERS = 34, 32
    LINKS = 35, 20
    FLOWS = 36, 16
    CROSSINGS = 37, 32
    MONIES = 38, 16
    ATTESTATIONS = 39, 16
    PAYMENTS = 40, 32
    PAYMENT_QUEUE = 41, 56
    STATEMENTS = 42, 20
    ORDERS = 43, 32
    ORDERS_OVER = 44, 80
    ESCROWS = 45, 32
    RULES = 46, 4
    CORPORATE_ACTIONS = 47, 81
    CONTRACTS = 48, 81
    NETTING = 49, 81
    REPOS = 50, 81
    CREDIT = 51, 81
    FAILS = 52, 81
    GOVERNANCE = 53, 81
    CAPACITY = 54, 81
    DRAFTS = 55, 81
    RECOVERY = 56, 81
    # Each of the following holds up to 256 kinds of ``PartRow``.
    ORDER_BOOKS = 57, 81
    ISSUER_SERVICES = 58, 81
    PROGRAMS = 59, 81
    LEDGER_LINKS = 60, 81
    NOTES = 61, 81
    OBLIGATIONS = 62, 81
    SHARED = 63, 81
    """The table shared by all features without a table of their own. Each uses its own values of ``PartRow.kind``."""


KEY_WIDTHS: Final[Mapping[int, int]] = MappingProxyType({table: table.key_width for table in Table})
"""Table -> width of its keys in bytes."""

PART_KEY_WIDTH: Final = 81
"""The key width of the tables that several kinds of rows share."""

NOBODY: Final = bytes(32)
"""The null account, for an optional account field."""


_REPLAY_WITH_RULE_PREFIX: Final = b"\x95\x02"
"""The first bytes of a REPLAY row that has a rule's name."""
_REPLAY_WITH_RUNS_PREFIX: Final = b"\x96\x03"
StoredRun = tuple[str, int, int, bytes, int, bytes]
"""The fields of a ``RunReceipt``."""


def parameter_key(number: int) -> bytes:
    """Return a parameter's key. ``number`` counts the fields of ``Parameters`` from 1."""
    return number.to_bytes(2, "big")


def holding_key(asset: bytes, account: bytes) -> bytes:
    """Return a holding's key. The holders of one asset are adjacent."""
    return asset + account


def lock_key(asset: bytes, account: bytes, controller: bytes) -> bytes:
    """Return a lock's key. The locks of one holding are adjacent."""
    return asset + account + controller


def validators_key(epoch: int) -> bytes:
    return epoch.to_bytes(8, "big")


def replay_key(valid_until: int, transaction_id: bytes) -> bytes:
    """Return a transaction's key in REPLAY. The keys sort by the height after which their rows may be deleted."""
    return valid_until.to_bytes(8, "big") + transaction_id


def engine_key(number: int) -> bytes:
    """Return the key of a row in ENGINE.

    Row 0 counts the native money, and the others are the engine's (``ledger/elections``).
    """
    return number.to_bytes(8, "big")


def evidence_key(key: bytes, epoch: int) -> bytes:
    """Return a report's key. The reports about one public key are adjacent."""
    return key + epoch.to_bytes(8, "big")


def register_of(asset: bytes) -> bytes:
    """Return the 4-byte code of the register that keeps an asset."""
    return asset[12:]


def instrument_of(asset: bytes) -> bytes:
    """Return the 12-byte code of an asset's instrument. One instrument may be kept in several registers."""
    return asset[:12]


def asset_of(key: bytes) -> bytes:
    """Return the asset id in a key of the table HOLDINGS or LOCKS."""
    return key[:16]


def fields_of(row: bytes, what: str, count: int, version: int = 1) -> tuple[Value, ...]:
    """Return the ``count`` fields that follow a row's version. Raises BrokenState if the row is invalid."""
    values = _decode_values(row, what)
    if len(values) != count + 1:
        raise BrokenState(f"the state is broken: a row of {what} has {len(values)} fields")
    if values[0] != version:
        raise BrokenState(f"the state is broken: a row of {what} has version {values[0]}")
    return values[1:]


def _decode_values(row: bytes, what: str) -> tuple[Value, ...]:
    try:
        values = decode_trusted(row, what=what)
    except PeerFault as fault:
        raise BrokenState(f"the state is broken: a row of {what} cannot be read") from fault
    if type(values) is not tuple:
        raise BrokenState(f"the state is broken: a row of {what} is not an array")
    return values


class TableRow(SchemaRecord):
    """Base of the rows that are encoded as a row version and their fields (``schema/schemas.py``).

    Each rules version that adds fields (`since(5)`) makes the next row version. A row is written in the first one that
    holds it (``schema/growth.py``). The C core leaves a row version that it does not know to the rules in Python.

    Three rows have hand-written codecs. ``Account`` and ``Asset`` encode their attributes in another order than they
    declare them, and both orders are relied on. ``ReplayRow`` has three versions.
    """

    __slots__ = ()
    table: ClassVar[Table]

    @classmethod
    def _generated_names(cls) -> tuple[str, ...]:
        return ("encode", "decode")

    @classmethod
    def generate_methods(cls) -> Mapping[str, Any]:
        restore, what, counts = trusted_decoder_of(cls), cls.table.name, schema_history_of(cls).counts
        count_of: dict[Value, int] = dict(enumerate(counts, 1))

        @accelerate("decode", conversion_of(cls), core.decode_value)
        def decode(row: bytes) -> Any:
            values = _decode_values(row, what)
            count = count_of.get(values[0]) if values else 0
            if count is None:
                raise BrokenState(f"the state is broken: a row of {what} has version {values[0]!r}")
            if len(values) != count + 1:
                raise BrokenState(f"the state is broken: a row of {what} has {len(values)} fields")
            return restore(*values[1:])

        if cls.form:
            write = generate_function(cls, "lambda self: _encode({numbered})", _encode=encode)
            write = accelerate("encode", conversion_of(cls), core.encode_value)(write)
        else:  # Its key says all, and the row is always the same.
            write = generate_function(cls, "lambda self: _row", _row=encode((1,)))
        return {"encode": write, "decode": staticmethod(decode)}

    def encode(self) -> bytes:
        """Return the row's bytes as they are stored."""
        raise NotImplementedError

    @classmethod
    def decode(cls, row: bytes) -> Self:
        """Decode a stored row. Raises AssertionError if the state is broken."""
        raise NotImplementedError


class PartRow(TableRow):
    """Base class of rows that share a table with other kinds of rows (docs/internals/decisions.md).

        class Pledge(PartRow):
            table: ClassVar[Table] = Table.SHARED
            kind: ClassVar[int] = 1
            amount: int

        books.put(Pledge, Pledge.key(account, identifier), pledge)
        for key, pledge in books.rows(Pledge, Pledge.prefix(account)): ...

    ``kind`` is the first byte of their keys and never changes. The identifiers that name a row have the same widths in
    all rows of its kind.
    """

    __slots__ = ()
    kind: ClassVar[int]

    @classmethod
    @accelerate("key", 0)
    def prefix(cls, *identifiers: bytes) -> bytes:
        """Return the key prefix of all rows of this kind that begin with these identifiers."""
        return b"".join([cls.kind.to_bytes(1, "big"), *identifiers])

    @classmethod
    @accelerate("key", PART_KEY_WIDTH)
    def key(cls, *identifiers: bytes) -> bytes:
        """Return the key of the row with these identifiers, which may have at most 80 bytes together."""
        named = cls.prefix(*identifiers)
        assert len(named) <= PART_KEY_WIDTH, f"a key of {cls.__name__} is too long"
        return named.ljust(PART_KEY_WIDTH, b"\0")


@dataclass(frozen=True, slots=True)
class ParameterRow(TableRow):
    """A row of PARAMETERS: the value of one network parameter."""

    table: ClassVar[Table] = Table.PARAMETERS

    value: int


@dataclass(frozen=True, slots=True)
class Account:
    """A row of ACCOUNTS: an account's signing ``policy``, and its ``AccountFlag`` bits in ``flags``."""

    table: ClassVar[Table] = Table.ACCOUNTS

    policy: Policy
    flags: int = 0

    def encode(self) -> bytes:
        return encode((1, self.flags, self.policy.values()))

    @classmethod
    def decode(cls, row: bytes) -> Self:
        flags, policy = fields_of(row, "ACCOUNTS", 2)
        return cls(Policy(*policy), flags)


@dataclass(frozen=True, slots=True)
class Asset:
    """A row of ASSETS. ``issued`` and ``redeemed`` only grow, and their difference is the amount in circulation.

    Amounts are in the smallest unit, which is 10^-``decimals`` of a whole unit. ``flags`` are those of ``AssetFlag``.
    """

    table: ClassVar[Table] = Table.ASSETS

    kind: AssetKind
    decimals: int
    issuer: bytes
    name: str
    issued: int = 0
    redeemed: int = 0
    flags: int = 0

    def __post_init__(self) -> None:
        # More may be redeemed than was issued here: units come from other registers (FLOWS).
        assert min(self.issued, self.redeemed) >= 0, "the supply of an asset is negative"
        assert max(self.issued, self.redeemed) <= U64_MAX, "the supply of an asset exceeds 64 bits"

    @property
    def circulating(self) -> int:
        return self.issued - self.redeemed

    def encode(self) -> bytes:
        kind, name = int(self.kind), self.name
        return encode((1, self.flags, kind, self.decimals, self.issuer, self.issued, self.redeemed, name))

    @classmethod
    def decode(cls, row: bytes) -> Self:
        flags, kind, decimals, issuer, issued, redeemed, name = fields_of(row, "ASSETS", 7)
        return cls(AssetKind(kind), decimals, issuer, name, issued, redeemed, flags)


@dataclass(frozen=True, slots=True)
class Holding(TableRow):
    """A row of HOLDINGS: one account's balance of one asset. Free and locked together stay below 2^64.

    ``locked`` is all that is encumbered: the sum of the account's rows for the asset in LOCKS and in ENCUMBRANCES. A
    row of zeros is not kept.
    """

    table: ClassVar[Table] = Table.HOLDINGS

    free: int = 0
    locked: int = 0

    def __post_init__(self) -> None:
        assert min(self.free, self.locked) >= 0, "a holding is negative"
        assert self.free + self.locked <= U64_MAX, "a holding exceeds 64 bits"

    @property
    def total(self) -> int:
        return self.free + self.locked


@dataclass(frozen=True, slots=True)
class Lock(TableRow):
    """A row of LOCKS: the part of a holding that one controller may release. A row of zero is not kept."""

    table: ClassVar[Table] = Table.LOCKS

    amount: int = 0

    def __post_init__(self) -> None:
        assert 0 <= self.amount <= U64_MAX, "a lock is out of range"


@dataclass(frozen=True, slots=True)
class Register(TableRow):
    """A row of REGISTERS: a register's title, and its depository, which must sign for every asset that enters it."""

    table: ClassVar[Table] = Table.REGISTERS

    depository: bytes
    name: str


@dataclass(frozen=True, slots=True)
class Party(TableRow):
    """A row of PARTIES: the name and roles of a registered account.

    ``lei`` (ISO 17442) and ``country`` (ISO 3166, two letters) are empty, and ``sponsor`` is ``NOBODY``, for the
    members of the genesis, whom nobody registered.
    """

    table: ClassVar[Table] = Table.PARTIES

    name: str
    roles: tuple[str, ...] = ()
    lei: str = ""
    country: str = ""
    sponsor: bytes = NOBODY
    flags: int = 0


@dataclass(frozen=True, slots=True)
class Flow(TableRow):
    """A row of FLOWS: running totals of an asset's units that have arrived from and departed to other registers."""

    table: ClassVar[Table] = Table.FLOWS

    arrived: int = 0
    departed: int = 0

    def __post_init__(self) -> None:
        assert 0 <= min(self.arrived, self.departed) <= max(self.arrived, self.departed) <= U64_MAX, "a flow"


@dataclass(frozen=True, slots=True)
class ValidatorsRow(TableRow):
    """A row of VALIDATORS: the validators of one epoch, sorted by key."""

    table: ClassVar[Table] = Table.VALIDATORS

    members: tuple[Validator, ...]

    def validators(self, epoch: int) -> Validators:
        return Validators(epoch, self.members)


@dataclass(frozen=True, slots=True)
class ReplayRow:
    """A row of REPLAY: the height and the receipt of a transaction that was authorised and executed.

    ``rule`` names the market rule that refused it, if any; such a row has version 2, others version 1. A row with the
    ``runs`` of programs has version 3.
    """

    table: ClassVar[Table] = Table.REPLAY

    height: int
    code: int
    operation: int
    rule: str = ""
    runs: Annotated[tuple[StoredRun, ...], since(5)] = ()

    def encode(self) -> bytes:
        if self.runs:
            return encode((3, self.height, self.code, self.operation, self.rule, self.runs))
        if self.rule:
            return encode((2, self.height, self.code, self.operation, self.rule))
        return encode((1, self.height, self.code, self.operation))

    @classmethod
    def decode(cls, row: bytes) -> Self:
        if row[:2] == _REPLAY_WITH_RUNS_PREFIX:
            return cls(*fields_of(row, "REPLAY", 5, version=3))
        if row[:2] == _REPLAY_WITH_RULE_PREFIX:
            return cls(*fields_of(row, "REPLAY", 4, version=2))
        return cls(*fields_of(row, "REPLAY", 3))


@dataclass(frozen=True, slots=True)
class Native(TableRow):
    """A row of NATIVE: an account's native money that is not staked. A row of zero is not kept."""

    table: ClassVar[Table] = Table.NATIVE

    free: int = 0

    def __post_init__(self) -> None:
        assert 0 <= self.free <= U64_MAX, "native money is out of range"


@dataclass(frozen=True, slots=True)
class Stake(TableRow):
    """A row of STAKES: native money that ``account`` has staked on ``key`` at height ``since_height``.

    Under pos the key produces blocks with it, and each of them resets ``since_height`` to its own height; under dpos
    the key is the delegate for whom it votes. Transfers, locks and restrictions of other assets never affect a stake.
    """

    table: ClassVar[Table] = Table.STAKES

    account: bytes
    amount: int
    since_height: int
    key: bytes

    def __post_init__(self) -> None:
        assert 0 < self.amount <= U64_MAX, "a stake is out of range"


@dataclass(frozen=True, slots=True)
class Staked(TableRow):
    """A row of STAKED: the total amount and the number of the stakes on one key. A row of zeros is not kept."""

    table: ClassVar[Table] = Table.STAKED

    amount: int = 0
    rows: int = 0

    def __post_init__(self) -> None:
        assert 0 <= self.amount <= U64_MAX, "the stakes of a key are out of range"
        assert (self.amount == 0) == (self.rows == 0), "stakes are counted that are not there"


@dataclass(frozen=True, slots=True)
class Issued(TableRow):
    """Row 0 of ENGINE: all native money ever issued. It always equals the free plus the staked money."""

    table: ClassVar[Table] = Table.ENGINE

    amount: int = 0

    def __post_init__(self) -> None:
        assert 0 <= self.amount <= U64_MAX, "the native money is out of range"


@dataclass(frozen=True, slots=True)
class EvidenceRow(TableRow):
    """A row of EVIDENCE: the height at which a key was reported, the kind of equivocation, and its view or slot."""

    table: ClassVar[Table] = Table.EVIDENCE

    height: int
    kind: int
    view: int


@dataclass(frozen=True, slots=True)
class FinalityRow(TableRow):
    """A row of FINALITY: the confirmation depth that an asset's holders require before they rely on a block."""

    table: ClassVar[Table] = Table.FINALITY

    confirmations: int
