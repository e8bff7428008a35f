"""Transactions and their operations as single values, for clients, the Python rules and display.

The core scans whole batches (``core.scan_batch``) and validates them against the same schemas; tests compare the two.
The formats are in docs/reference/protocol/transactions.md.

The market's operations are imported when ``OPERATIONS`` is first read, or a code is not one of ``CORE_OPERATIONS``.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Annotated, ClassVar, Final

from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.bundles import MAX_PATH_HASHES, build_bundle, bundle_message
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.idempotency import Once
from p2pledger.primitives.chain.key_names import KeyName
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import RULES_VERSIONS
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import SEATS_TAG, TRANSACTION_SIGN_TAG, TRANSACTION_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import AssetKind, stake_id
from p2pledger.primitives.policies import MAX_POLICY_KEYS, Policy
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, Amount, Approval, AssetName, PublicKey, Reference, Salt
from p2pledger.primitives.schema.properties import (
    OWN_ACCOUNTS_ARTICLE,
    OWN_REGISTER_ARTICLE,
    VALIDATION_ARTICLE,
    ArticleTerms,
    Command,
    Work,
)
from p2pledger.primitives.schema.schemas import (
    ASCENDING,
    Operation,
    Record,
    limit_raised,
    operation_name,
    since,
    trusted_decoder_of,
    values_of,
    within,
)

_MAX_OPERATION_CODE: Final = 255
"""The highest operation code. Object identifiers and the table of work charges give a code one byte."""
MAX_REFERENCE_BYTES: Final = 64
_MAX_VALIDATORS: Final = 1_024
_MAX_STATEMENT_BYTES: Final = 1_024


_ISSUANCE_ARTICLE: Final = ArticleTerms(2, "issuers create and redeem what they have issued")


@dataclass(frozen=True, slots=True)
class Transfer(Operation):
    """Transfers free units to another account. Signed by ``source``."""

    code: ClassVar[int] = 1
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("tx raw transfer", "See 'tx transfer'.")
    work = Work(700)

    source: Account
    """The account that delivers the units."""
    target: Account
    """The account that receives the units."""
    asset: AssetName
    amount: Amount
    reference: Annotated[str, within(0, MAX_REFERENCE_BYTES), since(8)] = ""
    """A text for the receiver, such as an invoice number. It appears in both accounts' events and statements."""

    def one_way_deliverer(self) -> bytes | None:
        return self.source


@dataclass(frozen=True, slots=True)
class Lock(Operation):
    """Locks free units under a controller, who alone can release them. Signed by ``account``."""

    code: ClassVar[int] = 2
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account lock", "Lock free units under a controller.", after="allocate")
    work = Work(800)

    account: Account
    """The account that owns the units."""
    asset: AssetName
    amount: Amount
    controller: Account
    """The only account that can release the units."""


@dataclass(frozen=True, slots=True)
class Release(Operation):
    """Releases locked units to their owner. Signed by ``controller``."""

    code: ClassVar[int] = 3
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account release", "Release locked units to their owner.")
    work = Work(800)
    winds_down = True

    account: Account
    """The account that owns the units."""
    asset: AssetName
    amount: Amount
    controller: Account
    """The account that controls the lock."""


@dataclass(frozen=True, slots=True)
class Issue(Operation):
    """Creates units. Signed by the asset's issuer."""

    code: ClassVar[int] = 4
    rules_version: ClassVar[int] = 1
    article = _ISSUANCE_ARTICLE
    command = Command("asset issue", "Issue units to an account.", after="set-holder-rules")
    work = Work(800)

    asset: AssetName
    target: Account
    """The account that receives the new units."""
    amount: Amount


@dataclass(frozen=True, slots=True)
class Redeem(Operation):
    """Destroys free units. Signed by ``source`` and by the asset's issuer."""

    code: ClassVar[int] = 5
    rules_version: ClassVar[int] = 1
    article = _ISSUANCE_ARTICLE
    command = Command("asset redeem", "Redeem free units.")
    work = Work(800)
    winds_down = True

    asset: AssetName
    source: Account
    """The account whose free units are destroyed."""
    amount: Amount


@dataclass(frozen=True, slots=True)
class Define(Operation):
    """Defines an asset. Signed by the depository that keeps the register, and by the issuer."""

    code: ClassVar[int] = 6
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("asset define", "Create an asset in a register.", after="show")
    work = Work(800)

    asset: AssetName
    """The new asset: an ISIN or a currency code, and its register."""
    kind: Annotated[int, fields.Choice("kind", AssetKind)]
    """Whether the asset is a security or money."""
    decimals: Annotated[int, within(0, 18)]
    """The number of decimal places of the asset's amounts."""
    issuer: Account
    """The account that may issue and redeem the asset."""
    name: Annotated[str, within(1, 200), limit_raised(64, 4)]
    """The asset's display name."""


@dataclass(frozen=True, slots=True)
class Open(Operation):
    """Opens an account with a signing policy. Signed by ``opener``."""

    code: ClassVar[int] = 7
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account open", "Open an account under a signing policy.", after="")
    work = Work(1_500)
    runs_in_stop = True

    opener: Account
    """The existing account that opens the new one."""
    salt: Salt
    policy: Policy
    """The keys that sign for the new account, and their threshold."""


@dataclass(frozen=True, slots=True)
class SetPolicy(Operation):
    """Replaces an account's signing policy with its next version. Signed by ``account`` under the current policy."""

    code: ClassVar[int] = 8
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("account set-policy", "Replace an account's signing policy.", after="register")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True

    account: Account
    """The account whose policy is replaced."""
    policy: Policy
    """The new keys and threshold. Its version is the current one plus 1, which commands and calls fill in."""
    key_names: Annotated[tuple[KeyName, ...], within(0, MAX_POLICY_KEYS), since(8)] = ()
    """Names for keys of the new policy, which stay in the blocks for ever. Its other keys keep their names."""


@dataclass(frozen=True, slots=True)
class Pay(Operation):
    """Transfers native money. Signed by ``source``."""

    code: ClassVar[int] = 9
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("tx raw pay", "See 'tx pay'.")
    work = Work(400)
    runs_in_stop = True

    source: Account
    """The account that pays."""
    target: Account
    """The account that is paid."""
    amount: int
    """The amount of native money, which has no decimals."""

    def one_way_deliverer(self) -> bytes | None:
        return self.source


@dataclass(frozen=True, slots=True)
class Stake(Operation):
    """Stakes native money on the public key of a producer (pos) or delegate (dpos). Signed by ``account``."""

    code: ClassVar[int] = 10
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("tx raw stake", "See 'network stake add'.", after="activate-rules")
    work = Work(400)
    runs_in_stop = True

    account: Account
    """The account that owns the stake."""
    amount: int
    """The amount of native money, which has no decimals."""
    salt: Salt
    key: PublicKey
    """The public key of the producer or delegate."""

    @property
    def id(self) -> bytes:
        """The identifier of the stake that this operation creates."""
        return stake_id(self.account, self.salt)


@dataclass(frozen=True, slots=True)
class Unstake(Operation):
    """Withdraws a whole stake. Signed by ``account``, its owner."""

    code: ClassVar[int] = 11
    rules_version: ClassVar[int] = 1
    article = OWN_ACCOUNTS_ARTICLE
    command = Command("tx raw unstake", "See 'network stake remove'.")
    work = Work(400)
    runs_in_stop = True
    winds_down = True

    account: Account
    """The account that owns the stake."""
    stake: Reference


@dataclass(frozen=True, slots=True)
class SetFinality(Operation):
    """Sets the depth in blocks at which the asset's holders treat a block as final. 0 leaves it to the engine. Signed
    by the issuer.
    """

    code: ClassVar[int] = 12
    rules_version: ClassVar[int] = 1
    article = _ISSUANCE_ARTICLE
    command = Command("tx raw set-finality", "See 'tx finality'.", after="pay")
    work = Work(400)

    asset: AssetName
    confirmations: int
    """The depth in blocks at which a block counts as final. 0 leaves it to the engine."""


_ValidatorField = Annotated[Validator, Record("seat", Validator)]


@dataclass(frozen=True, slots=True)
class SetValidators(Operation):
    """Sets the validators from ``epoch`` on (simplex). Anybody may submit it, because it carries its own approvals:
    pairs of a validator's key and its signature over ``approval_message``, in ascending key order.
    """

    code: ClassVar[int] = 13
    rules_version: ClassVar[int] = 1
    article = VALIDATION_ARTICLE
    command = Command("tx raw set-validators", "See 'network validators submit'.", after="decree")
    runs_in_stop = True

    epoch: int
    """The first epoch of the new set: the epoch after the next."""
    seats: Annotated[tuple[_ValidatorField, ...], within(1, _MAX_VALIDATORS), ASCENDING]
    """The complete new validator set."""
    approvals: Annotated[tuple[Approval, ...], within(1, _MAX_VALIDATORS), ASCENDING]
    """The keys and signatures of the current validators that approve."""

    @classmethod
    def with_approvals(
        cls, network_id: bytes, epoch: int, seats: Iterable[Validator], keypairs: Iterable[Keypair]
    ) -> SetValidators:
        """Build the operation with the approvals of these validator keys."""
        ordered = tuple(sorted(seats, key=lambda seat: seat.key))
        message = approval_message(network_id, epoch, ordered)
        signed = {keypair.public_key: keypair.sign(message) for keypair in keypairs}
        return cls(epoch, ordered, tuple(sorted(signed.items())))


def approval_message(network_id: bytes, epoch: int, seats: Iterable[Validator]) -> bytes:
    """Return the message that a validator signs to approve an epoch's seats, which ascend by key."""
    return SEATS_TAG + encode((network_id, epoch, tuple(values_of(Validator.form, seat) for seat in seats)))


@dataclass(frozen=True, slots=True)
class Report(Operation):
    """Reports equivocation: two conflicting statements signed by one key (``evidence.py``). Anybody may submit it."""

    code: ClassVar[int] = 14
    rules_version: ClassVar[int] = 1
    article = VALIDATION_ARTICLE
    command = Command("network validators report", "Submit evidence that a validator signed twice.")
    runs_in_stop = True
    is_urgent = True

    first: Annotated[bytes, within(1, _MAX_STATEMENT_BYTES)]
    """One of the two signed statements."""
    second: Annotated[bytes, within(1, _MAX_STATEMENT_BYTES)]
    """The signed statement that conflicts with the first."""


CORE_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    Transfer,
    Lock,
    Release,
    Issue,
    Redeem,
    Define,
    Open,
    SetPolicy,
    Pay,
    Stake,
    Unstake,
    SetFinality,
    SetValidators,
    Report,
    ActivateRules,
    AttestLatency,
)
"""The operations that a ledger has without the market."""


def _index_by_code(kinds: Iterable[type[Operation]]) -> dict[int, type[Operation]]:
    """Return operation classes by code. Raises TypeError if a code or rules version is missing, invalid or repeated."""
    listed: dict[int, type[Operation]] = {}
    for kind in kinds:
        if vars(kind).get("rules_version") not in RULES_VERSIONS:
            raise TypeError(f"operation {kind.__name__} must state its rules_version, one of {RULES_VERSIONS}")
        if kind.code in listed or not 1 <= kind.code <= _MAX_OPERATION_CODE:
            raise TypeError(f"operation {kind.__name__} needs a code of its own, from 1 to {_MAX_OPERATION_CODE}")
        listed[kind.code] = kind
    return listed


_loaded_operations: Final = _index_by_code(CORE_OPERATIONS)


@cache
def all_operations() -> dict[int, type[Operation]]:
    """Return every operation class by its code. The first call imports the market's operations."""
    from p2pledger.primitives.market.operations import MARKET_OPERATIONS

    _loaded_operations.update(_index_by_code((*CORE_OPERATIONS, *MARKET_OPERATIONS)))
    return _loaded_operations


def operation_with_code(code: int) -> type[Operation] | None:
    """Return the operation that has this code, if there is one."""
    return _loaded_operations.get(code) or all_operations().get(code)


if TYPE_CHECKING:
    OPERATIONS: Final = all_operations()
else:

    def __getattr__(name: str) -> object:
        if name == "OPERATIONS":
            return all_operations()
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def read_operation(values: Value) -> Operation:
    """Read an operation from its decoded array. Raises PeerFault if it is invalid."""
    if type(values) is not tuple or not values or type(values[0]) is not int:
        raise PeerFault("an operation is not an array that starts with its code", code="malformed")
    kind = _loaded_operations.get(values[0]) or all_operations().get(values[0])
    if kind is None:
        raise PeerFault(f"operation code {values[0]} is unknown", code="unknown_operation")
    values = kind.complete(values)
    return kind.read(Fields(values, what=operation_name(kind), count=1 + len(kind.form), version=kind.code))


def decode_operation(data: bytes) -> Operation:
    """Decode an operation from its bytes. Raises PeerFault if it is invalid."""
    return read_operation(decode(data, limit_bytes=len(data), what="operation"))


def _restore_operation(values: Value) -> Operation:
    kind = _loaded_operations.get(values[0]) or all_operations()[values[0]]
    operation: Operation = trusted_decoder_of(kind)(*values[1:])
    return operation


def decode_stored_operation(data: bytes) -> Operation:
    """Like ``decode_operation``, for bytes that a rule validated before it stored them."""
    return _restore_operation(decode(data, limit_bytes=len(data), what="operation"))


@dataclass(frozen=True, slots=True)
class Transaction:
    """The body of a transaction, which its signers sign. All operations succeed, or nothing changes.

    ``valid_until`` is a height, or from rules version 10 on a Unix time in milliseconds.
    ``salt`` (16 bytes) distinguishes otherwise equal transactions. ``fee_payer`` must sign
    too. ``once`` needs rules version 7.
    """

    network_id: bytes
    valid_until: int
    salt: bytes
    fee_payer: bytes
    operations: tuple[Operation, ...]
    max_fee: int = 0
    once: Once | None = None

    def encode(self) -> bytes:
        operations = [operation.values() for operation in self.operations]
        body = [1, self.network_id, self.valid_until, self.salt, self.fee_payer, self.max_fee, operations]
        return encode(body if self.once is None else [*body, self.once.encode()])

    @property
    def id(self) -> bytes:
        return tagged_hash(TRANSACTION_TAG, self.encode())

    @classmethod
    def read(cls, values: Value) -> Transaction:
        """Read a transaction from its decoded array. Raises PeerFault if it is malformed."""
        has_key = type(values) is tuple and len(values) == 8
        body = Fields(values, what="transaction body", count=7 + has_key, version=1)
        network_id, valid_until = body.binary("network_id", 8), body.integer("valid_until")
        salt, fee_payer = body.binary("salt", 16), body.binary("fee_payer", 32)
        max_fee, rows = body.integer("max_fee"), body.array("operations", most=2**16)
        if not rows:
            raise PeerFault("a transaction has no operations", code="malformed")
        operations = tuple(read_operation(row) for row in rows)
        once = Once.decode(body.binary("once"), len(rows)) if has_key else None
        return cls(network_id, valid_until, salt, fee_payer, operations, max_fee, once)

    def sign(self, keypairs: Iterable[Keypair]) -> bytes:
        """Sign the transaction, and return its canonical bytes, ready to submit."""
        return self.sign_with_id(keypairs)[1]

    def sign_with_id(self, keypairs: Iterable[Keypair]) -> tuple[bytes, bytes]:
        """Return the identifier and the signed bytes, encoding the transaction only once."""
        body = self.encode()
        identifier = tagged_hash(TRANSACTION_TAG, body)
        message = TRANSACTION_SIGN_TAG + identifier
        return identifier, _with_signatures(
            body, {one.public_key: one.sign_transaction(message, body) for one in keypairs}
        )

    @property
    def message(self) -> bytes:
        """The bytes that the transaction's signers sign."""
        return TRANSACTION_SIGN_TAG + self.id

    def signed(self, signatures: Mapping[bytes, bytes]) -> bytes:
        """Return the transaction's canonical bytes with signatures that were made elsewhere, given by public key."""
        return _with_signatures(self.encode(), signatures)


def _with_signatures(body: bytes, signatures: Mapping[bytes, bytes]) -> bytes:
    return b"\x92" + body + encode(sorted(signatures.items()))


def sign_bundle(bodies: Sequence[Transaction], keypairs: Iterable[Keypair]) -> list[tuple[bytes, bytes]]:
    """Sign 1 to 256 independent transactions with one signature of each key. Return their identifiers and bytes.

    More than one needs rules version 9. Each key authorises all of them, since anybody can copy its signature from one
    to another.
    """
    if len(bodies) == 1:
        return [bodies[0].sign_with_id(keypairs)]
    encoded = [body.encode() for body in bodies]
    identifiers = [tagged_hash(TRANSACTION_TAG, each) for each in encoded]
    message, paths = build_bundle(identifiers)
    signatures = encode(sorted({one.public_key: one.sign(message) for one in keypairs}.items()))
    signed = [b"".join((b"\x93", body, signatures, encode(path))) for body, path in zip(encoded, paths, strict=True)]
    return list(zip(identifiers, signed, strict=True))


@dataclass(frozen=True, slots=True)
class SignedTransaction:
    """A decoded transaction: body, identifier and (public key, signature) pairs. The signatures are not verified."""

    transaction: Transaction
    id: bytes
    signatures: tuple[tuple[bytes, bytes], ...]
    path: bytes = b""
    """The hashes that lead from the identifier to the root of its bundle. It is empty if it was signed alone."""

    @property
    def message(self) -> bytes:
        """The bytes that the signatures are over. In a bundle they differ from ``Transaction.message``."""
        return bundle_message(self.id, self.path) if self.path else TRANSACTION_SIGN_TAG + self.id

    @property
    def signers(self) -> tuple[bytes, ...]:
        return tuple([key for key, _ in self.signatures])

    @classmethod
    def decode(cls, data: bytes, *, limit_bytes: int = 65_536, known_id: bytes = b"") -> SignedTransaction:
        """Decode a transaction. Raises PeerFault: ``malformed``, ``too_large``, ``unknown_version``,
        ``unknown_operation``.

        ``known_id`` is the identifier, if a scan of the same bytes has already computed it.
        """
        items = decode(data, limit_bytes=limit_bytes, what="transaction")
        is_bundled = type(items) is tuple and len(items) == 3
        fields = Fields(items, what="transaction", count=2 + is_bundled)
        values, pairs = fields.array("body", most=8), fields.array("signatures", most=2**16)
        transaction = Transaction.read(values)
        signatures = []
        for pair in pairs:
            entry = Fields(pair, what="signature", count=2)
            signatures.append((entry.binary("public_key", 32), entry.binary("signature", 64)))
        keys = [key for key, _ in signatures]
        if not keys or keys != sorted(set(keys)):
            raise PeerFault(
                "a transaction needs at least one signature, and its signatures must be sorted by key, without "
                "duplicates",
                code="malformed",
            )
        path = fields.binary("path") if is_bundled else b""
        if is_bundled and len(path) not in range(32, 32 * MAX_PATH_HASHES + 1, 32):
            raise PeerFault(f"a transaction's path must have 1 to {MAX_PATH_HASHES} hashes", code="malformed")
        return cls(transaction, known_id or transaction.id, tuple(signatures), path)


def decode_scanned(data: bytes, identifier: bytes) -> SignedTransaction:
    """Like ``SignedTransaction.decode``, for a transaction that the core's scan has validated and hashed."""
    body, signatures, *path = decode(data, limit_bytes=len(data), what="transaction")
    _, network_id, valid_until, salt, fee_payer, max_fee, encoded, *key = body
    operations = tuple(map(_restore_operation, encoded))
    once = Once.decode(key[0], len(operations)) if key else None
    transaction = Transaction(network_id, valid_until, salt, fee_payer, operations, max_fee, once)
    return SignedTransaction(transaction, identifier, signatures, *path)


def delivery_versus_payment(
    *, seller: bytes, buyer: bytes, security: bytes, quantity: int, money: bytes, price: int
) -> Sequence[Operation]:
    """Return the two legs of a trade: securities to the buyer, and money to the seller. Put both in one transaction."""
    return (Transfer(seller, buyer, security, quantity), Transfer(buyer, seller, money, price))
