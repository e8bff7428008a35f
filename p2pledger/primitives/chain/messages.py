"""Messages between nodes, and between a client and a node (docs/reference/protocol/network.md).

Each message is the payload of one frame. It is a frozen value with a type number, and its fields are its schema
(``schema/schemas.py``). ``encode`` and ``decode_message`` are the only entry points. Objects that are hashed or signed
(blocks, votes, batches) travel as bytes, so that the receiver hashes exactly what was sent.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Annotated, Any, ClassVar, Final, Self

from p2pledger import core
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import cache_per_class
from p2pledger.primitives.hashing import BATCH_HEAD_TAG, PAYLOAD_HEAD_TAG, PAYLOAD_TAG, ZERO_HASH, tagged_hash
from p2pledger.primitives.reasons import MAX_RULE_BYTES
from p2pledger.primitives.schema.field_types import Digest
from p2pledger.primitives.schema.fields import Shape
from p2pledger.primitives.schema.schemas import (
    SchemaRecord,
    generate_function,
    plain_shapes,
    read_fields,
    reader_of,
    values_of,
    within,
)

MAX_MESSAGE_BYTES: Final = 1_048_576
MAX_SMALL_PAYLOAD_BYTES: Final = 16_384
"""A payload up to this size is sent whole, and a larger one in pieces."""
PIECE_BYTES: Final = 65_536
MAX_PAYLOAD_BYTES: Final = 256 * PIECE_BYTES
MAX_PAYLOAD_IDS: Final = 1_024
"""The maximum number of payload ids in one announcement."""
RELAY_NAME_BYTES: Final = 8
"""The number of leading key bytes by which a ``BatchHead`` names a validator that forwards a piece."""
_MAX_BATCH_PIECES: Final = 128
MAX_ADDRESSES: Final = 256
"""The maximum number of addresses in one answer."""
MAX_WITNESSES: Final = 1_024
"""The maximum number of other nodes in one ``Confirmation``."""
RuleNamesByIndex = tuple[tuple[int, Annotated[str, within(1, MAX_RULE_BYTES)]], ...]
"""Pairs of a transaction's index and the name of the rule that refused it, if any, sorted by index."""
_MAX_DIGESTS: Final = 64
_MAX_BLOCKS: Final = 1_024
_MAX_SUBMITTED: Final = 4_096
_MAX_RESULTS: Final = 1_000_000
_Topic = Annotated[int, within(0, 255)]


@dataclass(frozen=True, slots=True)
class Message(SchemaRecord):
    """Base of all messages. ``type`` is the first field of the encoded array, ``count`` the number of fields."""

    type: ClassVar[int]
    count: ClassVar[int]

    @classmethod
    def _generated_names(cls) -> tuple[str, ...]:
        return ("count", "values", "encode", "read") if hasattr(cls, "type") else ()

    @classmethod
    def generate_methods(cls) -> Mapping[str, Any]:
        if not hasattr(cls, "type"):
            return {}
        pack = generate_function(cls, "lambda self: _encode((_type, {written}))", _encode=encode, _type=cls.type)
        write = generate_function(cls, "lambda self: ({written})")
        return {"count": 1 + len(cls.form), "values": write, "encode": pack, "read": staticmethod(reader_of(cls))}

    def values(self) -> tuple[Value, ...]:
        """Return the message's fields as they are encoded, without the type number."""
        return values_of(self.form, self)

    def encode(self) -> bytes:
        return encode((self.type, *self.values()))

    @classmethod
    def read(cls, fields: Fields) -> Self:
        """Read the fields after the type. Raises PeerFault ``malformed`` unless they match the schema."""
        return cls(*read_fields(cls.form, fields))


# --- between nodes --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class BatchMessage(Message):
    """A signed batch, streamed by its maker or sent on request."""

    type: ClassVar[int] = 10
    data: bytes


@dataclass(frozen=True, slots=True)
class WantBatches(Message):
    """Asks for batches by digest; answered by BatchMessage or MissingBatches for each."""

    type: ClassVar[int] = 11
    digests: Annotated[tuple[Digest, ...], within(0, _MAX_DIGESTS)]


@dataclass(frozen=True, slots=True)
class ProposalMessage(Message):
    """A block with its leader's notarise vote."""

    type: ClassVar[int] = 12
    block: bytes
    vote: bytes


@dataclass(frozen=True, slots=True)
class VoteMessage(Message):
    type: ClassVar[int] = 13
    vote: bytes


@dataclass(frozen=True, slots=True)
class CertificateMessage(Message):
    type: ClassVar[int] = 14
    certificate: bytes


@dataclass(frozen=True, slots=True)
class WantCertificates(Message):
    """Asks for the certificates of views ``from_view .. to_view``."""

    type: ClassVar[int] = 15
    from_view: int
    to_view: int


@dataclass(frozen=True, slots=True)
class WantBlocks(Message):
    """Asks for blocks by id; answered by a BlockMessage for each that the peer has."""

    type: ClassVar[int] = 16
    ids: Annotated[tuple[Digest, ...], within(0, _MAX_BLOCKS)]


@dataclass(frozen=True, slots=True)
class BlockMessage(Message):
    """A block: the answer to WantBlocks or, under pow, pos, dpos and poa, an unsolicited announcement."""

    type: ClassVar[int] = 17
    block: bytes


@dataclass(frozen=True, slots=True)
class Status(Message):
    """A node's position, sent when a session opens and when a peer asks for data that it should already have.

    ``head`` is the newest executed block of the chain that the node follows, which need not be final.
    """

    type: ClassVar[int] = 18
    final_height: int
    final_block: Digest
    view: int
    head_height: int = 0
    head: Digest = ZERO_HASH


@dataclass(frozen=True, slots=True)
class WantChain(Message):
    """Asks for final blocks from a height on, at most ``limit`` of them."""

    type: ClassVar[int] = 19
    from_height: int
    limit: int


@dataclass(frozen=True, slots=True)
class Chain(Message):
    """Final blocks in order of height, and a finalisation certificate of the last one, which proves them all.

    Under pow, pos, dpos and poa there is no certificate (the field is empty): each block is validated as if it had been
    announced.
    """

    type: ClassVar[int] = 20
    blocks: Annotated[tuple[bytes, ...], within(0, _MAX_BLOCKS)]
    certificate: bytes


@dataclass(frozen=True, slots=True)
class MissingBatches(Message):
    """Tells a peer that the sender does not hold these requested batches, so that it asks another node."""

    type: ClassVar[int] = 21
    digests: Annotated[tuple[Digest, ...], within(0, _MAX_DIGESTS)]


@dataclass(frozen=True, slots=True)
class WantBranch(Message):
    """Asks for a block and its ancestors, newest first, at most ``limit``.

    The answer is a Branch. Only pow, pos, dpos and poa use this message.
    """

    type: ClassVar[int] = 22
    block: Digest
    limit: int


@dataclass(frozen=True, slots=True)
class Branch(Message):
    """A block and its ancestors, newest first; empty if the peer lacks the requested block.

    Only pow, pos, dpos and poa use this message.
    """

    type: ClassVar[int] = 23
    blocks: Annotated[tuple[bytes, ...], within(0, _MAX_BLOCKS)]


@dataclass(frozen=True, slots=True)
class BatchForLeader(Message):
    """A small signed batch that is sent to an upcoming leader instead of being broadcast.

    The leader forwards the batch if it proposes it. (Wire version 2.)
    """

    type: ClassVar[int] = 24
    data: Annotated[bytes, within(0, MAX_SMALL_PAYLOAD_BYTES)]


@dataclass(frozen=True, slots=True)
class Ping(Message):
    """Measures a round trip; answered by a Pong with the same time. (Wire version 2.)"""

    type: ClassVar[int] = 25
    sent_ms: int


@dataclass(frozen=True, slots=True)
class Pong(Message):
    """The answer to a Ping. (Wire version 2.)"""

    type: ClassVar[int] = 26
    sent_ms: int


@dataclass(frozen=True, slots=True)
class QuorumDistance(Message):
    """The sender's round trip to its nearest quorum, or 0 if that is near or unknown. (Wire version 5.)"""

    type: ClassVar[int] = 27
    round_trip_ms: int


@dataclass(frozen=True, slots=True)
class Probe(Message):
    """Asks how far the chain has got; answered by a Confirmation (``network/freshness.py``). (Wire version 2.)

    With ``hops`` above 0 the receiver also reports the confirmations that it has from other nodes, and probes its own
    peers with one hop less.
    """

    type: ClassVar[int] = 50
    sent_ms: int
    hops: int


@dataclass(frozen=True, slots=True)
class Confirmation(Message):
    """Answers a Probe: the sender has helped to finalise no block above ``height``. (Wire version 2.)

    ``others`` has the keys of other nodes that confirmed the same, each with that confirmation's age in milliseconds.
    """

    type: ClassVar[int] = 51
    sent_ms: int
    final_height: int
    height: int
    others: Annotated[tuple[tuple[Digest, int], ...], within(0, MAX_WITNESSES)]


@dataclass(frozen=True, slots=True)
class BatchHead(Message):
    """Announces a batch of the sender that comes in pieces (``network/dispersal.py``). (Wire version 3.)

    For each piece, ``relays`` has the name of the validator that forwards it, and ``hashes`` its SHA-256.
    The pieces are equal, except that the last has the remainder.
    """

    type: ClassVar[int] = 53
    digest: Digest
    size_bytes: Annotated[int, within(1, MAX_MESSAGE_BYTES)]
    relays: Annotated[bytes, within(0, RELAY_NAME_BYTES * _MAX_BATCH_PIECES)]
    hashes: Annotated[bytes, within(0, 32 * _MAX_BATCH_PIECES)]

    @property
    def pieces_count(self) -> int:
        return len(self.hashes) // 32

    @property
    def piece_bytes(self) -> int:
        return -(-self.size_bytes // self.pieces_count)

    def relay_name(self, index: int) -> bytes:
        return self.relays[RELAY_NAME_BYTES * index : RELAY_NAME_BYTES * (index + 1)]

    def check(self) -> None:
        count = self.pieces_count
        is_listed = count and len(self.hashes) == 32 * count and len(self.relays) == RELAY_NAME_BYTES * count
        if not is_listed or self.piece_bytes > PIECE_BYTES or (count - 1) * self.piece_bytes >= self.size_bytes:
            raise PeerFault(
                "the number of pieces in a batch's announcement does not match the batch's size", code="malformed"
            )


@dataclass(frozen=True, slots=True)
class WantPieces(Message):
    """Asks a batch's maker for pieces that their relays did not bring; each comes as a Piece. (Wire version 3.)"""

    type: ClassVar[int] = 54
    id: Digest
    indexes: Annotated[tuple[int, ...], within(0, _MAX_BATCH_PIECES)]


# --- relaying -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Payload(Message):
    """A small broadcast payload, sent in one message.

    ``topic`` is its type, and its id is ``payload_id(topic, data)``.
    """

    type: ClassVar[int] = 40
    topic: _Topic
    data: Annotated[bytes, within(0, MAX_SMALL_PAYLOAD_BYTES)]


@dataclass(frozen=True, slots=True)
class PayloadHead(Message):
    """Announces a large payload by the hashes of its pieces, which follow.

    Its id is the head's hash (``payload_head_id``).
    """

    type: ClassVar[int] = 41
    topic: _Topic
    size_bytes: Annotated[int, within(0, MAX_PAYLOAD_BYTES)]
    pieces: Annotated[bytes, within(0, 32 * (MAX_PAYLOAD_BYTES // PIECE_BYTES))]
    """The SHA-256 of each piece, 32 bytes each."""

    def check(self) -> None:
        is_large = self.size_bytes > MAX_SMALL_PAYLOAD_BYTES
        if not is_large or len(self.pieces) != 32 * -(-self.size_bytes // PIECE_BYTES):
            raise PeerFault(
                "the number of pieces in a payload's announcement does not match the payload's size", code="malformed"
            )


@dataclass(frozen=True, slots=True)
class Piece(Message):
    """One piece of a large payload or of a batch.

    A payload's pieces have 64 KiB, and a batch's have the size that follows from its ``BatchHead``. The last piece has
    the remainder.
    """

    type: ClassVar[int] = 42
    id: Digest
    index: int
    data: Annotated[bytes, within(0, PIECE_BYTES)]


@dataclass(frozen=True, slots=True)
class HavePayloads(Message):
    """Announces payloads that the sender has: peers may request them, and need not send them to it."""

    type: ClassVar[int] = 43
    ids: Annotated[tuple[Digest, ...], within(0, MAX_PAYLOAD_IDS)]


@dataclass(frozen=True, slots=True)
class WantPayload(Message):
    """Asks for an announced payload. A large payload is sent from piece ``first`` on, with its head if that is 0."""

    type: ClassVar[int] = 44
    id: Digest
    first: Annotated[int, within(0, MAX_PAYLOAD_BYTES // PIECE_BYTES)]


@dataclass(frozen=True, slots=True)
class MeshLink(Message):
    """Tells a peer whether to push whole payloads to the sender over this session, or only to announce them."""

    type: ClassVar[int] = 45
    wanted: bool


# --- finding each other ---------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class WantAddresses(Message):
    """Asks for addresses of other nodes, and gives the sender's own listening port, or 0."""

    type: ClassVar[int] = 46
    port: Annotated[int, within(0, 65_535)]


@dataclass(frozen=True, slots=True)
class Addresses(Message):
    """Addresses at which peers may listen, each ``ip (4 or 16) || port (2)``. The receiver need not trust them."""

    type: ClassVar[int] = 47
    addresses: Annotated[tuple[bytes, ...], within(0, MAX_ADDRESSES)]


# --- between a client and a node ------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Submit(Message):
    """Signed transactions for the ledger; answered by one Submitted, and later by Settled for those accepted."""

    type: ClassVar[int] = 30
    request: int
    transactions: Annotated[tuple[bytes, ...], within(0, _MAX_SUBMITTED)]


@dataclass(frozen=True, slots=True)
class Submitted(Message):
    """Answers a Submit with one code per transaction: 0 if it was accepted, else a reason code.

    ``retry_after_ms`` is the time to wait if the code is ``busy``.
    """

    type: ClassVar[int] = 31
    request: int
    codes: Annotated[tuple[int, ...], within(0, _MAX_SUBMITTED)]
    retry_after_ms: int


@dataclass(frozen=True, slots=True)
class Settled(Message):
    """The final outcomes of transactions that a client submitted.

    For each transaction, ``ids`` has 32 bytes and ``codes`` has 4. ``rules`` names the rules that refused some of them,
    as pairs of a transaction's index (from 0) and a name, sorted by index.
    """

    type: ClassVar[int] = 32
    height: int
    time_ms: int
    ids: bytes
    codes: bytes
    rules: RuleNamesByIndex = ()

    def check(self) -> None:
        _check_columns(self)


@dataclass(frozen=True, slots=True)
class Query(Message):
    """A question about the final state; ``kind`` names it (docs/reference/protocol/queries.md)."""

    type: ClassVar[int] = 33
    request: int
    kind: Annotated[str, within(0, 32)]
    arguments: Annotated[tuple[Value, ...], within(0, _MAX_SUBMITTED)]


@dataclass(frozen=True, slots=True)
class Answer(Message):
    """The answer to a query. On success ``code`` is empty and ``result`` has the values.

    On failure they are a stable error code and one sentence.
    """

    type: ClassVar[int] = 34
    request: int
    code: Annotated[str, within(0, 64)]
    result: Annotated[tuple[Value, ...], within(0, _MAX_RESULTS)]


@dataclass(frozen=True, slots=True)
class MarkedAnswer(Message):
    """An ``Answer`` to a query about the current state, with the ``height`` of that state. (Wire version 2.)

    ``stale`` is empty if the node is current. Otherwise it is the reason, and ``age_ms`` is the time since a quorum
    last confirmed the node, or 0 if none has.
    """

    type: ClassVar[int] = 52
    request: int
    code: Annotated[str, within(0, 64)]
    result: Annotated[tuple[Value, ...], within(0, _MAX_RESULTS)]
    height: int
    stale: Annotated[str, within(0, 32)]
    age_ms: int


class ProgressStatus(IntEnum):
    """The status of a transaction before it is final."""

    PENDING = 1
    """The transaction was executed on the chain that the node follows, but is not final."""
    REVERTED = 2
    """The transaction's block has left the node's chain. The transaction waits to be included again."""
    CONFIRMED = 3
    """The transaction is deep enough in the chain to meet the finality policies of all assets that it touches."""


@dataclass(frozen=True, slots=True)
class Progress(Message):
    """Progress of this client's transactions that are not final yet: ids, outcomes and rules as in ``Settled``."""

    type: ClassVar[int] = 35
    status: ProgressStatus
    height: int
    time_ms: int
    ids: bytes
    codes: bytes
    rules: RuleNamesByIndex = ()

    def check(self) -> None:
        _check_columns(self)


@dataclass(frozen=True, slots=True)
class Follow(Message):
    """Turns Progress messages on or off for the transactions that this session submits from now on."""

    type: ClassVar[int] = 36
    wanted: bool


def _check_columns(message: Settled | Progress) -> None:
    """Raise PeerFault unless each id has an outcome, and the rules' indexes ascend and are in range."""
    if len(message.ids) % 32 or len(message.codes) * 8 != len(message.ids):
        raise PeerFault(f"the lists in a {type(message).__name__} message differ in length", code="malformed")
    indexes = [index for index, _ in message.rules]
    if indexes != sorted(set(indexes)) or (indexes and indexes[-1] >= len(message.ids) // 32):
        raise PeerFault(
            f"a {type(message).__name__} message has rule indexes that are repeated, unsorted or out of range",
            code="malformed",
        )


_MESSAGE_TYPES: Final[dict[int, type[Message]]] = {
    kind.type: kind
    for kind in (
        BatchMessage,
        WantBatches,
        ProposalMessage,
        VoteMessage,
        CertificateMessage,
        WantCertificates,
        WantBlocks,
        BlockMessage,
        Status,
        WantChain,
        Chain,
        MissingBatches,
        WantBranch,
        Branch,
        BatchForLeader,
        Ping,
        Pong,
        QuorumDistance,
        Probe,
        Confirmation,
        BatchHead,
        WantPieces,
        Payload,
        PayloadHead,
        Piece,
        HavePayloads,
        WantPayload,
        MeshLink,
        WantAddresses,
        Addresses,
        Submit,
        Submitted,
        Settled,
        Query,
        Answer,
        MarkedAnswer,
        Progress,
        Follow,
    )
}


def payload_id(topic: int, data: bytes) -> bytes:
    """Return the identifier of a small payload."""
    return tagged_hash(PAYLOAD_TAG, bytes((topic,)) + data)


def payload_head_id(head: PayloadHead) -> bytes:
    """Return the identifier of a large payload."""
    return tagged_hash(PAYLOAD_HEAD_TAG, encode(head.values()))


def batch_head_id(maker: bytes, head: BatchHead) -> bytes:
    """Return the identifier by which a batch's pieces refer to its head. ``maker`` is the key of the head's sender."""
    return tagged_hash(BATCH_HEAD_TAG, maker + encode(head.values()))


@cache_per_class
def _shape_of(kind: type[Message]) -> Shape | None:
    """Return a message type's shape for fast checking, or None if it needs more checks or conversions."""
    shapes = plain_shapes(kind.form)
    if shapes is None or hasattr(kind, "check"):
        return None
    return ("record", ("number", kind.type, kind.type), *shapes)


def decode_message(payload: bytes, types: Mapping[int, type[Message]] = _MESSAGE_TYPES) -> Message:
    """Decode the message in a frame. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_message``."""
    values = decode(payload, limit_bytes=MAX_MESSAGE_BYTES, what="message")
    if type(values) is not tuple or not values or type(values[0]) is not int:
        raise PeerFault("a message is not an array that starts with its type", code="malformed")
    kind = types.get(values[0])
    if kind is None:
        raise PeerFault(f"message type {values[0]} is unknown", code="unknown_message")
    shape = _shape_of(kind)
    if shape is not None and core.has_shape(values, shape):
        return kind(*values[1:])
    fields = Fields(values, what=kind.__name__, count=kind.count, version=kind.type)
    return kind.read(fields)
