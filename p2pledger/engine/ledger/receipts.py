"""Receipts: the outcome of each transaction (docs/reference/protocol/transactions.md)."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, reason_message

_MAX_RECEIPT_BYTES: Final = 64


@dataclass(frozen=True, slots=True)
class Receipt:
    """The outcome of one transaction. A ``code`` of 0 means success.

    ``operation`` is the index of the operation that failed, or 65535 if the transaction failed as a whole.
    """

    id: bytes
    code: int
    operation: int = 0

    @property
    def succeeded(self) -> bool:
        return self.code == Reason.OK

    @property
    def reason(self) -> Reason:
        return Reason(self.code)

    @property
    def sentence(self) -> str:
        """Return a readable description of the outcome, with the failing operation counted from 1."""
        sentence = reason_message(self.code)
        if self.succeeded or self.operation == WHOLE_TRANSACTION:
            return sentence
        return f"Operation {self.operation + 1}: {sentence}"

    def encode(self) -> bytes:
        """Return the receipt's bytes, which are its leaf in the Merkle tree of ``parent_receipts_root``."""
        return encode((1, self.id, self.code, self.operation))

    @classmethod
    def decode(cls, data: bytes) -> Receipt:
        """Decode a receipt. Raises PeerFault if it is malformed."""
        values = decode(data, limit_bytes=_MAX_RECEIPT_BYTES, what="receipt")
        fields = Fields(values, what="receipt", count=4, version=1)
        return cls(fields.binary("id", 32), fields.integer("code", most=65535), fields.integer("operation", most=65535))
