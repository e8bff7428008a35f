"""Blocks and batches as values (docs/reference/protocol/blocks.md)."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from p2pledger import core
from p2pledger.primitives.chain.activation import is_possible_version
from p2pledger.primitives.codec import U64_MAX, Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import BATCH_SIGN_TAG, BLOCK_TAG, SEAL_TAG, ZERO_HASH, tagged_hash
from p2pledger.primitives.keys import Keypair

MAX_BLOCK_BYTES: Final = 65_536
"""The maximum size of an encoded block: a header, up to ``max_block_batches`` digests, and a seal."""
MAX_PROOF_BYTES: Final = 512
SEAL_BYTES: Final = 64
_MAX_DIGESTS: Final = 1_900

# The core checks a value against its shape in one call. Only a value that fails is read field by field, for the error.
_NUMBER_SHAPE: Final = ("number", 0, U64_MAX)
_HASH_SHAPE: Final = ("bytes", 32, 32)
_HEADER_SHAPE: Final = (
    "record",
    ("number", 1, 1),
    ("bytes", 8, 8),
    *[_NUMBER_SHAPE] * 3,
    _HASH_SHAPE,
    _NUMBER_SHAPE,
    *[_HASH_SHAPE] * 5,
    _NUMBER_SHAPE,
    ("bytes", 0, MAX_PROOF_BYTES),
)
_BLOCK_SHAPE: Final = ("record", _HEADER_SHAPE, ("list", 0, _MAX_DIGESTS, False, _HASH_SHAPE), ("bytes", 0, SEAL_BYTES))


@dataclass(frozen=True, slots=True)
class Header:
    """The block header, on which validators vote. Its roots are the *parent's* results, so they lag by one block."""

    network_id: bytes
    epoch: int
    view: int
    height: int
    parent: bytes
    time_ms: int
    proposer: bytes
    batches_root: bytes
    parent_state_root: bytes
    parent_receipts_root: bytes
    validators_hash: bytes
    protocol_version: int
    """The rules version by which the block is executed (``activation.py``)."""
    proof: bytes = b""
    """The proof that the proposer may produce this block, in the consensus engine's own format. It is the last field,
    so that a nonce search need not encode the header again.
    """
    id: bytes = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "id", tagged_hash(BLOCK_TAG, self.encode()))

    def encode(self) -> bytes:
        return encode(self.values())

    def values(self) -> tuple[int | bytes, ...]:
        return (
            1,
            self.network_id,
            self.epoch,
            self.view,
            self.height,
            self.parent,
            self.time_ms,
            self.proposer,
            self.batches_root,
            self.parent_state_root,
            self.parent_receipts_root,
            self.validators_hash,
            self.protocol_version,
            self.proof,
        )

    @classmethod
    def of(cls, values: object) -> Header:
        """Read a header from its decoded array. Raises PeerFault ``malformed`` or ``unknown_version``."""
        fields = Fields(values, what="header", count=14, version=1)
        header = cls(
            fields.binary("network_id", 8),
            fields.integer("epoch"),
            fields.integer("view"),
            fields.integer("height"),
            fields.binary("parent", 32),
            fields.integer("time_ms"),
            fields.binary("proposer", 32),
            fields.binary("batches_root", 32),
            fields.binary("parent_state_root", 32),
            fields.binary("parent_receipts_root", 32),
            fields.binary("validators_hash", 32),
            fields.integer("protocol_version"),
            fields.binary("proof", most=MAX_PROOF_BYTES),
        )
        _check_version(header)
        return header


@dataclass(frozen=True, slots=True)
class Block:
    """A header, the ordered digests of the batches that it orders, and the proposer's seal.

    The seal is a signature over the block's id. It is empty in the genesis block, and under an engine that certifies
    blocks by votes.
    """

    header: Header
    digests: tuple[bytes, ...]
    seal: bytes = b""
    id: bytes = field(init=False, repr=False, compare=False)
    height: int = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "id", self.header.id)
        object.__setattr__(self, "height", self.header.height)

    def encode(self) -> bytes:
        return encode((self.header.values(), self.digests, self.seal))

    def sealed(self, proposer: Keypair) -> Block:
        """Return a copy of this block with the proposer's signature as its seal."""
        return Block(self.header, self.digests, proposer.sign(SEAL_TAG + self.id))

    @classmethod
    def decode(cls, data: bytes) -> Block:
        """Decode a block. Raises PeerFault if it is malformed, or ``batches_root`` does not match its digests."""
        values = decode(data, limit_bytes=MAX_BLOCK_BYTES, what="block")
        if core.has_shape(values, _BLOCK_SHAPE):
            header, digests, seal = Header(*values[0][1:]), values[1], values[2]
            _check_version(header)
            _check_digests(header, digests)
        else:
            fields = Fields(values, what="block", count=3)
            header = Header.of(fields.array("header", most=14))
            digests = fields.binaries("digests", 32, most=_MAX_DIGESTS)
            _check_digests(header, digests)
            seal = fields.binary("seal", most=SEAL_BYTES)
        if len(seal) not in (0, SEAL_BYTES):
            raise PeerFault(f"a block's seal has the invalid length of {len(seal)} bytes", code="malformed")
        return cls(header, digests, seal)


def _check_version(header: Header) -> None:
    if not is_possible_version(header.protocol_version):
        raise PeerFault(f"protocol version {header.protocol_version} is unknown", code="unknown_version")


def _check_digests(header: Header, digests: tuple[bytes, ...]) -> None:
    if len(set(digests)) != len(digests):
        raise PeerFault("a batch digest appears twice in a block", code="duplicate_batch")
    if core.merkle_root(digests) != header.batches_root:
        raise PeerFault("batches_root in the header does not match the block's batch digests", code="bad_batches_root")


def genesis_block(*, network_id: bytes, genesis_hash: bytes, time_ms: int, validators_hash: bytes, rules: int) -> Block:
    """Return the block of height 0. It is unsigned, since every node derives it from the genesis."""
    header = Header(
        network_id=network_id,
        epoch=0,
        view=0,
        height=0,
        parent=genesis_hash,
        time_ms=time_ms,
        proposer=ZERO_HASH,
        batches_root=core.merkle_root([]),
        parent_state_root=ZERO_HASH,
        parent_receipts_root=ZERO_HASH,
        validators_hash=validators_hash,
        protocol_version=rules,
    )
    return Block(header, ())


def sign_batch(batch: bytes, maker: Keypair) -> bytes:
    """Return an encoded signed batch: the batch's canonical bytes and the maker's signature over its digest."""
    return b"\x92" + batch + encode(maker.sign(BATCH_SIGN_TAG + core.batch_digest(batch)))
