"""Hashing of many messages, and the proof-of-work search (native/crypto/sha256.c, sha512.c, pow.c)."""

import hashlib
from collections.abc import Iterable

from p2pledger._reference.arguments import as_bytes, as_rows, as_search, check_int
from p2pledger._reference.values import Buffer


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def sha256_many(messages: Iterable[Buffer]) -> bytes:
    """Return the SHA-256 of each message, concatenated: n x 32 bytes."""
    return b"".join([sha256(message) for message in as_rows(messages, "messages")])


def sha512_many(messages: Iterable[Buffer]) -> bytes:
    """Return the SHA-512 of each message, concatenated: n x 64 bytes."""
    return b"".join([hashlib.sha512(message).digest() for message in as_rows(messages, "messages")])


def pow_search(prefix: Buffer, start: int, count: int, target: int) -> int | None:
    """Return the first nonce from ``start`` to ``start + count - 1`` that meets a proof-of-work target, or None.

    A nonce meets it if the double SHA-256 of prefix || nonce (8 bytes, big-endian), as a big-endian number, is at most
    ``target`` (S. Nakamoto, 2008; there with the bytes of the hash in the other order).
    """
    middle = hashlib.sha256(as_bytes(prefix, "prefix"))
    first, limit = as_search(start, count, target)
    for nonce in range(first, first + check_int(count, "count")):
        whole = middle.copy()
        whole.update(nonce.to_bytes(8, "big"))
        if sha256(whole.digest()) <= limit:
            return nonce
    return None
