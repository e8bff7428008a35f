"""The idempotency key that a transaction may carry (docs/reference/protocol/transactions.md)."""

from __future__ import annotations

from struct import Struct
from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.hashing import IDEMPOTENCY_TAG, tagged_hash

DIGEST_BYTES: Final = 16
MAX_COMPARED: Final = 8
"""How many of a period's calls with one key rules version 7 compares by content. Any number are compared by request."""
_HEAD_BYTES: Final = 3 * DIGEST_BYTES + 1
_STRICT: Final = 1
_DATED: Final = 2
_TIMES: Final = Struct(">QQ")


class _NoKey(str):
    """The type of ``NO_KEY``."""


NO_KEY: Final[str] = _NoKey()
"""The default of every parameter ``once``. It is empty, but ``require_key`` can tell it from a caller's empty text."""


def require_key(key: object) -> None:
    """Raise InvalidInput ``empty_key`` for a blank idempotency key, which usually comes from an unset variable."""
    if isinstance(key, str) and not key.strip() and not isinstance(key, _NoKey):
        hint = "Give a key, such as the invoice's number, or leave it out"
        raise InvalidInput("the idempotency key is empty", why="a repeat would pay again", hint=hint, code="empty_key")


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
    earliest_ms: int = 0
    """A Unix time at or before the signing. Uses that had expired by then do not count. It needs rules version 8."""
    latest_ms: int = 0
    """A Unix time at or after the signing, before which this use does not start to age. Give both times or neither."""

    def encode(self) -> bytes:
        times = _TIMES.pack(self.earliest_ms, self.latest_ms) if self.earliest_ms or self.latest_ms else b""
        flags = _STRICT * self.is_strict | _DATED * bool(times)
        return self.key + self.request + self.content + bytes((flags,)) + times + self.objects

    @classmethod
    def decode(cls, data: bytes, operation_count: int) -> Once:
        """Decode the last field of a transaction's body. Raises PeerFault if it is malformed."""
        flags = data[_HEAD_BYTES - 1] if len(data) >= _HEAD_BYTES else 0
        objects_at = _HEAD_BYTES + (_TIMES.size if flags & _DATED else 0)
        if len(data) - objects_at not in (0, 32 * operation_count) or flags > _STRICT | _DATED:
            raise PeerFault("the idempotency key of a transaction is not valid", code="malformed")
        earliest_ms, latest_ms = _TIMES.unpack_from(data, _HEAD_BYTES) if flags & _DATED else (0, 0)
        if flags & _DATED and not 0 < earliest_ms <= latest_ms:
            raise PeerFault("the signing times of a transaction are not valid", code="malformed")
        digests = data[:16], data[16:32], data[32:48]
        return cls(*digests, bool(flags & _STRICT), data[objects_at:], earliest_ms, latest_ms)


def key_digest(key: str) -> bytes:
    """Return the 16 bytes by which the ledger knows an idempotency key."""
    return tagged_hash(IDEMPOTENCY_TAG, key.encode(errors="surrogatepass"))[:DIGEST_BYTES]
