"""The layout of a derived salt, and the comparison of operations without their salts.

A salt that follows from a business reference (``market/repeats.py``) has three parts:

    2 bytes   the marker
    8 bytes   a digest of the reference and the terms
    6 bytes   the tail: random, or in the *public* salt a hash of the operation's field ``reference``

The ledger knows a repeat by its public salt, in which the tail keeps different references apart. A random tail costs a
stranger 2^48 queries for each guess of the terms.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import Any, Final

from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.hashing import PUBLIC_SALT_TAG, tagged_hash
from p2pledger.primitives.schema.fields import Salt
from p2pledger.primitives.schema.schemas import Operation

MARKER: Final = b"\xd5\x1e"
SHARED_BYTES: Final = 10
"""The length of the marker and the digest, which all repeats share."""
TAIL_BYTES: Final = Salt.width - SHARED_BYTES
WITH_DERIVED_SALTS: Final = frozenset({"Instruct", "EnterTradingOrder", "AgreeContract", "Order"})


def public_salt(head: bytes, reference: str) -> bytes:
    """Return the public salt with the marker and the digest of ``head``."""
    return head[:SHARED_BYTES] + tagged_hash(PUBLIC_SALT_TAG, reference.encode())[:TAIL_BYTES]


def public_salt_of(operation: Any) -> bytes:
    return public_salt(operation.salt, getattr(operation, "reference", ""))


def is_marked(salt: bytes) -> bool:
    """Return whether a salt has the marker. One of the sender's own choice may have it by chance."""
    return salt.startswith(MARKER)


def has_public_salt(operation: Any) -> bool:
    """Return whether anybody can compute an operation's identifier from its terms."""
    may_be_derived = type(operation).__name__ in WITH_DERIVED_SALTS and is_marked(operation.salt)
    return may_be_derived and operation.salt == public_salt_of(operation)


def values_without_salt(operation: Operation) -> tuple[Value, ...]:
    """Return an operation's values without its salt, which differs each time that the same request is made."""
    code, *values = operation.values()
    named = zip(operation.form, values, strict=False)  # Fields of later rules are left out where they are empty.
    return code, *[b"" if isinstance(part, Salt) else value for part, value in named]


def digest_of(operations: Iterable[Operation]) -> bytes:
    """Return a digest of operations that ignores their salts. Idempotency keys store it, so it must never change."""
    return sha256(encode([*map(values_without_salt, operations)])).digest()
