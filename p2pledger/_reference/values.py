"""The errors, values and size limits that both implementations of the core share."""

from dataclasses import dataclass
from enum import IntEnum
from operator import index
from typing import Final, NamedTuple

type Buffer = bytes | bytearray | memoryview

TABLES = 64
KEY_WIDTH_MAX = 128
VALUE_SIZE_MAX = 16 * 1024 * 1024
SCAN_SIZE_MAX = 2**31 - 1
UINT64_MAX = 2**64 - 1

WHOLE_TRANSACTION = 65535
"""The operation index of a code that concerns the whole transaction."""


class Flags(bytes):
    """One byte for each item of a check: 1 if it is valid, else 0.

    Unlike other bytes, it is true only if there is at least one item and all are valid.
    """

    __slots__ = ()

    def __bool__(self) -> bool:
        return len(self) > 0 and 0 not in self

    @property
    def invalid(self) -> list[int]:
        """The indexes of the invalid items."""
        return [index for index, flag in enumerate(self) if not flag] if 0 in self else []


class MalformedBytes(ValueError):
    """Untrusted bytes are malformed. `code` is stable, and `offset` counts from the first byte."""

    def __init__(self, code: str, offset: int) -> None:
        super().__init__(f"{code} at byte {offset}")
        self.code = code
        self.offset = offset

    def __reduce__(self) -> tuple[type[MalformedBytes], tuple[str, int]]:
        return MalformedBytes, (self.code, self.offset)


class StateReleased(ValueError):
    """A version that was released, or a branch that was committed or dropped, was used again."""


class StateUnreadable(OSError):
    """A page of a state on disk is damaged or cannot be read. Every later use of that cache's states raises it too."""


class BranchInUse(RuntimeError):
    """Two threads used one branch at once. A branch has one owner at a time."""


@dataclass(frozen=True, slots=True)
class Limits:
    """The genesis limits by which a batch is validated. All counts are inclusive maxima.

    max_operations is below 2^16: a receipt names an operation by a number that is not `WHOLE_TRANSACTION`.
    """

    max_transactions: int
    max_operations: int
    max_signatures: int
    max_transaction_bytes: int
    max_batch_signatures: int

    def __post_init__(self) -> None:
        for name in self.__slots__:
            value = getattr(self, name)
            if isinstance(value, bool) or not hasattr(value, "__index__"):
                raise TypeError(f"{name} must be an int")
            value = index(value)
            object.__setattr__(self, name, value)
            if not 0 < value <= UINT64_MAX:
                raise ValueError(f"{name} must be 1 .. 2^64 - 1, not {value}")
        if self.max_operations > WHOLE_TRANSACTION:
            raise ValueError(f"max_operations must be 1 .. {WHOLE_TRANSACTION}, not {self.max_operations}")


class PlainMovement(NamedTuple):
    """A movement by one operation of a bulk-path transaction.

    transaction, operation   its place: index in the columns, index in the transaction
    code                     1 transfer: free units of the source became free units of the target
                             2 lock: free units of the source went under the controller's lock
                             3 release: units came from under the controller's lock back to the free ones
                             57 offer: free units of the source were set aside for the offer
                             74 cross: free units left their register (no target), and then came into the other one
                             (no source), which makes two movements
    asset, source, target    16, 32 and 32 bytes; the same account twice for a lock, a release or an offer
    controller               32 bytes, of an offer its identifier; none of a transfer or a crossing
    amount                   in the smallest unit of the asset
    """

    transaction: int
    operation: int
    code: int
    asset: bytes
    source: bytes
    target: bytes
    controller: bytes
    amount: int


class ReferencedMovement(PlainMovement):
    """The movement of a transfer with a reference. It still unpacks into the fields of ``PlainMovement``."""

    reference: str


def with_reference(movement: PlainMovement, reference: str) -> PlainMovement:
    """Return the movement with its transfer's reference, if there is one."""
    if not reference:
        return movement
    referenced = ReferencedMovement(*movement)
    referenced.reference = reference
    return referenced


class Proof(NamedTuple):
    """A state proof: inclusion if `leaf` holds the key, absence otherwise.

    leaf    (key, value) of the leaf at which the path of the key ends, or None for an empty table
    path    (bit, sibling hash) from the leaf's parent up to the top of the table, bits strictly descending
    tables  the six hashes of the RFC 9162 inclusion proof of the table root among 64
    """

    leaf: tuple[bytes, bytes] | None
    path: tuple[tuple[int, bytes], ...]
    tables: tuple[bytes, ...]


class Verdict(NamedTuple):
    """The result of verifying the signatures of scanned columns.

    maker            whether the maker's signature is valid; True where there is none (single transactions)
    flags            n flags, one for each transaction: 1 if all its signatures are valid
    signature_flags  m flags, one for each signature of a transaction, in the order of the columns
    """

    maker: bool
    flags: bytes
    signature_flags: bytes

    @property
    def valid(self) -> bool:
        """Whether every signature is valid."""
        return self.maker and 0 not in self.flags

    def __bool__(self) -> bool:
        """Return whether every signature is valid. A plain tuple would be true even after a forgery."""
        return self.valid


GROUP_ORDER: Final = 2**252 + 27742317777372353535851937790883648493
"""The order of ristretto255, and of Ed25519's base point."""
PROOF_DOMAIN: Final = b"solana-zk-elgamal-proof-program-v1"
"""The label of every proof's transcript."""
RANGE_BITS: Final = 128
"""The bits of the four values of a range proof together."""
GENERATORS: Final = 2 + 2 * RANGE_BITS
NOT_A_POINT: Final = "a point's encoding is invalid"
NOT_A_SCALAR: Final = "a scalar is not below the group's order"


class ProofKind(IntEnum):
    """The statements that `verify_proofs` knows (docs/internals/proof-kernels.md)."""

    KEY = 0
    """The prover knows the secret of an ElGamal key."""
    ZERO = 1
    """A ciphertext encrypts zero."""
    VALIDITY = 2
    """Both halves of an amount are encrypted correctly under two keys."""
    RANGE = 3
    """Four commitments hold values below 2^32."""
