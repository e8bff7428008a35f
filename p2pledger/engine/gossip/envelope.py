"""The envelope: consecutive messages of one origin under one signature (docs/reference/protocol/gossip.md).

The signature covers the digest of each message rather than its bytes. A node that rejects one message can therefore
replace it by its digest and still relay the others.

A large message is signed twice under the same number: in an envelope of its own, its *body*, and as an entry of a
*notice*, which has its size in place of its data.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import replace
from hashlib import sha256
from typing import Final

from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import ENVELOPE_TAG
from p2pledger.primitives.keys import Keypair

MAX_MESSAGE_BYTES: Final = 4 * 1_048_576
"""The most data in one message, and in one envelope."""
LARGE_MESSAGE_BYTES: Final = 32_768
"""From this size on, a message's data moves only towards subscribers. No two such messages would share an envelope."""
MAX_TOPIC_BYTES: Final = 255
MAX_ENTRIES: Final = 1_024
MAX_RECIPIENTS: Final = 64
KEY_PREFIX_BYTES: Final = 8
RUN_ID_BYTES: Final = 8
ENTRY_BYTES: Final = 8
"""The approximate encoding overhead of one message."""
_SHARED_BYTES: Final = 60_000
"""Messages share an envelope up to this size, which fits one piece of the relay."""
_MAX_NOTICE_ENTRIES: Final = 32
"""A notice of this many entries needs no pieces."""
_VERSION: Final = 1
_MAX_ENVELOPE_BYTES: Final = MAX_MESSAGE_BYTES + MAX_ENTRIES * (MAX_TOPIC_BYTES + 64)

Entry = tuple[str, bytes] | tuple[str, int] | bytes
"""A message's topic and data, a large message's topic and size, or the digest of an entry that a relay has removed."""


@dataclass(frozen=True, slots=True)
class Message:
    """A published message. ``origin`` is the publisher's public key, whose signature has been verified.

    ``run_id`` is new each time the origin starts, and ``sequence`` counts its messages of that run from 0, over all
    topics. With ``origin`` they identify the message.
    """

    topic: str
    data: bytes
    origin: bytes
    run_id: bytes
    sequence: int


@dataclass(frozen=True, slots=True)
class Envelope:
    """Messages with the sequence numbers ``first``, ``first + 1`` and so on.

    ``recipients`` are the key prefixes of the peers to which the origin itself sent the envelope.
    """

    origin: bytes
    run_id: bytes
    first: int
    time_ms: int
    recipients: tuple[bytes, ...]
    entries: tuple[Entry, ...]
    signature: bytes = b""

    @property
    def is_notice(self) -> bool:
        return next((type(entry[1]) is int for entry in self.entries if type(entry) is tuple), False)

    def signed_bytes(self, network: bytes) -> bytes:
        """Return the bytes that the origin signs. ``network`` is the hash of the network's name."""
        contents = sha256(b"".join(map(_digest, self.entries))).digest()
        return ENVELOPE_TAG + encode((network, *self._header(), contents))

    def redact_except(self, indexes: Container[int]) -> Envelope:
        """Return the envelope with each message outside ``indexes`` replaced by its digest.

        The signature stays valid.
        """
        entries = (entry if index in indexes else _digest(entry) for index, entry in enumerate(self.entries))
        return replace(self, entries=tuple(entries))

    def sign_and_encode(self, network: bytes, keypair: Keypair) -> bytes:
        return encode((*self._header(), self.entries, keypair.sign(self.signed_bytes(network))))

    def encode(self) -> bytes:
        return encode((*self._header(), self.entries, self.signature))

    @classmethod
    def decode(cls, data: bytes) -> Envelope:
        """Raise PeerFault unless the bytes are an envelope within the limits. The signature is not checked."""
        values = decode(data, limit_bytes=_MAX_ENVELOPE_BYTES, what="envelope")
        fields = Fields(values, what="envelope", count=8, version=_VERSION)
        envelope = cls(
            fields.binary("origin", 32),
            fields.binary("run_id", RUN_ID_BYTES),
            fields.integer("first", most=2**63),
            fields.integer("time_ms"),
            fields.binaries("recipients", KEY_PREFIX_BYTES, most=MAX_RECIPIENTS),
            fields.array("entries", most=MAX_ENTRIES),
            fields.binary("signature", 64),
        )
        if all(map(_is_size_or_digest, envelope.entries)):
            return envelope
        if sum(map(_data_bytes, envelope.entries)) > MAX_MESSAGE_BYTES:
            raise PeerFault(f"an envelope has more than {MAX_MESSAGE_BYTES} bytes of data", code="too_large")
        return envelope

    def _header(self) -> tuple[object, ...]:
        return _VERSION, self.origin, self.run_id, self.first, self.time_ms, self.recipients


def split_into_envelopes(queue: list[tuple[str, bytes]]) -> Iterator[tuple[tuple[str, bytes], ...]]:
    """Split messages into groups: small ones that share an envelope, or large ones that share a notice."""
    start, size_bytes, was_large = 0, 0, False
    for index, (topic, data) in enumerate(queue):
        entry_bytes, is_large = len(topic) + len(data) + ENTRY_BYTES, len(data) >= LARGE_MESSAGE_BYTES
        if is_large:
            is_full = index - start == _MAX_NOTICE_ENTRIES
        else:
            is_full = size_bytes + entry_bytes > _SHARED_BYTES or index - start == MAX_ENTRIES
        if index > start and (is_full or is_large != was_large):
            yield tuple(queue[start:index])
            start, size_bytes = index, 0
        size_bytes, was_large = size_bytes + entry_bytes, is_large
    yield tuple(queue[start:])


def _digest(entry: Entry) -> bytes:
    return entry if isinstance(entry, bytes) else sha256(encode(entry)).digest()


def _is_size_or_digest(entry: object) -> bool:
    if type(entry) is tuple and len(entry) == 2 and type(entry[1]) is int:
        return 0 <= entry[1] <= MAX_MESSAGE_BYTES and _data_bytes((entry[0], b"")) == 0
    return type(entry) is bytes and len(entry) == 32


def _data_bytes(entry: object) -> int:
    """Return the size of a decoded entry's data. Raises PeerFault if it is not an entry."""
    if type(entry) is tuple and len(entry) == 2:
        topic, data = entry
        if type(topic) is str and type(data) is bytes and 0 < len(topic.encode()) <= MAX_TOPIC_BYTES:
            return len(data)
    elif type(entry) is bytes and len(entry) == 32:
        return 0
    raise PeerFault("an entry of a gossip envelope is neither a message nor a digest", code="malformed")
