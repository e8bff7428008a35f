"""A producer's promise against equivocation. It is written to disk before the sealed block leaves the node.

Each promise implies all earlier ones. The producer will seal no other block in ``slot`` or earlier, confirm no height
up to ``confirmed_to`` again, and leave ``lock`` only for a chain with a higher justified block (see
``confirmation.py``).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.chain.records import SEAL_KIND
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.hashing import ZERO_HASH

SEAL: Final = SEAL_KIND
"""The kind of a vote record that holds a promise."""
_MAX_BYTES: Final = 256


@dataclass(frozen=True, slots=True)
class SigningPromise:
    """A producer's record of the blocks that it has signed, which keeps it from signing conflicting ones.

    ``slot`` and ``block`` identify the last block that it sealed; ``slot`` is -1 if there is none. ``lock`` is the id
    of the justified block on which it is locked.
    """

    slot: int = -1
    confirmed_to: int = 0
    lock_height: int = 0
    lock: bytes = ZERO_HASH
    block: bytes = ZERO_HASH

    def encode(self) -> bytes:
        """Encode the promise. ``slot`` must not be negative."""
        return encode((1, self.slot, self.confirmed_to, self.lock_height, self.lock, self.block))

    @classmethod
    def decode(cls, data: bytes) -> SigningPromise:
        """Decode a promise. Raises PeerFault if it is malformed."""
        fields = Fields(decode(data, limit_bytes=_MAX_BYTES, what="promise"), what="promise", count=6, version=1)
        return cls(
            fields.integer("slot"),
            fields.integer("confirmed_to"),
            fields.integer("lock_height"),
            fields.binary("lock", 32),
            fields.binary("block", 32),
        )

    @classmethod
    def merge(cls, promises: Iterable[SigningPromise]) -> SigningPromise:
        """Combine promises, in any order, into one that implies them all."""
        total = cls()
        for promise in promises:
            newest = promise if promise.slot > total.slot else total
            locked = promise if promise.lock_height > total.lock_height else total
            confirmed_to = max(promise.confirmed_to, total.confirmed_to)
            total = cls(newest.slot, confirmed_to, locked.lock_height, locked.lock, newest.block)
        return total
