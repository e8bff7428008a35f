"""Compares operations without their salts."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256

from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.schema.fields import Salt
from p2pledger.primitives.schema.schemas import Operation


def values_without_salt(operation: Operation) -> tuple[Value, ...]:
    """Return an operation's values without its salt, which differs each time that the same request is made."""
    code, *values = operation.values()
    named = zip(operation.form, values, strict=False)  # Fields of later rules are left out where they are empty.
    return code, *[b"" if isinstance(part, Salt) else value for part, value in named]


def digest_of(operations: Iterable[Operation]) -> bytes:
    """Return a digest of operations that ignores their salts. Idempotency keys store it, so it must never change."""
    return sha256(encode([*map(values_without_salt, operations)])).digest()
