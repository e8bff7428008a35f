"""The idempotency key that a transaction may carry (docs/reference/protocol/transactions.md)."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import IDEMPOTENCY_TAG, tagged_hash

DIGEST_BYTES: Final = 16
_HEAD_BYTES: Final = 3 * DIGEST_BYTES + 1


@dataclass(frozen=True, slots=True)
class Once:
    """Lets a call take effect once for the fee payer, however often it is signed.

    A transaction repeats an earlier one if it has the same ``key``, and the same ``request`` or ``content``. The ledger
    only compares these digests, of 16 bytes each.
    """

    key: bytes
    """The ``key_digest`` of the caller's key."""
    request: bytes
    """A digest of the arguments as written, which stays the same when they come to mean something else."""
    content: bytes
    """A digest of the operations without generated values, which is the same for every spelling."""
    is_strict: bool = False
    """Whether to refuse the transaction if another call has used the key."""
    objects: bytes = b""
    """Empty, or for each operation the identifier that it creates, or 32 zeros. The ledger stores them unchecked."""

    def encode(self) -> bytes:
        return self.key + self.request + self.content + bytes((self.is_strict,)) + self.objects

    @classmethod
    def decode(cls, data: bytes, operation_count: int) -> Once:
        """Decode the last field of a transaction's body. Raises PeerFault if it is malformed."""
        if len(data) not in (_HEAD_BYTES, _HEAD_BYTES + 32 * operation_count) or data[48] > 1:
            raise PeerFault("the idempotency key of a transaction is not valid", code="malformed")
        return cls(data[:16], data[16:32], data[32:48], bool(data[48]), data[_HEAD_BYTES:])


def key_digest(key: str) -> bytes:
    """Return the 16 bytes by which the ledger knows an idempotency key."""
    return tagged_hash(IDEMPOTENCY_TAG, key.encode(errors="surrogatepass"))[:DIGEST_BYTES]
