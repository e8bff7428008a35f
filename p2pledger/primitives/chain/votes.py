"""Votes, and the certificates that prove a quorum of them (docs/reference/protocol/consensus.md)."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from p2pledger import core
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.codec import U64_MAX, Fields, Value, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import VOTE_TAG, ZERO_HASH
from p2pledger.primitives.keys import Keypair

_MAX_VOTE_BYTES: Final = 256
_MAX_SIGNERS: Final = 1_024
_MAX_CERTIFICATE_BYTES: Final = 98_304


class VoteKind(IntEnum):
    """The kind of vote in a view: notarise a block, nullify the view, or finalise a block."""

    NOTARISE = 1
    NULLIFY = 2
    FINALISE = 3


_VOTE_KINDS: Final = {int(kind): kind for kind in VoteKind}
_NULLIFY: Final = int(VoteKind.NULLIFY)

# The core checks a value against its shape in one call. Only a value that fails is read field by field, for the error.
_NUMBER_SHAPE: Final = ("number", 0, U64_MAX)
_SUBJECT_SHAPES: Final = (
    ("number", 1, 1),
    _NUMBER_SHAPE,
    _NUMBER_SHAPE,
    ("number", 1, len(VoteKind)),
    ("bytes", 32, 32),
)
"""The shapes of the fields with which votes and certificates begin: version, epoch, view, kind and block."""
_SIGNATURE_SHAPES: Final = (("number", 0, 2**16), ("bytes", 64, 64))
_VOTE_SHAPE: Final = ("record", *_SUBJECT_SHAPES, *_SIGNATURE_SHAPES)
_CERTIFICATE_SHAPE: Final = (
    "record",
    *_SUBJECT_SHAPES,
    ("list", 1, _MAX_SIGNERS, True, ("record", *_SIGNATURE_SHAPES)),
)


def vote_message(network_id: bytes, epoch: int, view: int, kind: VoteKind, block: bytes) -> bytes:
    """Return the bytes that a vote signs."""
    return VOTE_TAG + encode((network_id, epoch, view, int(kind), block))


def _read_vote_kind(fields: Fields) -> VoteKind:
    value = fields.integer("kind")
    kind = _VOTE_KINDS.get(value)
    if kind is None:
        raise PeerFault(f"vote kind {value} is unknown", code="malformed")
    return kind


def _check_block(kind: int, block: bytes) -> None:
    if (kind == _NULLIFY) != (block == ZERO_HASH):
        raise PeerFault("a nullify vote must name no block, and every other vote must name one", code="malformed")


@dataclass(frozen=True, slots=True)
class Vote:
    """One signed vote. ``signer`` is an index in the epoch's validators; ``block`` is zero in a nullify vote."""

    epoch: int
    view: int
    kind: VoteKind
    block: bytes
    signer: int
    signature: bytes

    @classmethod
    def make(
        cls, network_id: bytes, epoch: int, view: int, kind: VoteKind, block: bytes, signer: int, keypair: Keypair
    ) -> Vote:
        signature = keypair.sign(vote_message(network_id, epoch, view, kind, block))
        return cls(epoch, view, kind, block, signer, signature)

    def encode(self) -> bytes:
        return encode((1, self.epoch, self.view, int(self.kind), self.block, self.signer, self.signature))

    @classmethod
    def decode(cls, data: bytes) -> Vote:
        """Decode a vote. Raises PeerFault if it is malformed. The signature is not checked here."""
        values = decode(data, limit_bytes=_MAX_VOTE_BYTES, what="vote")
        if core.has_shape(values, _VOTE_SHAPE):
            _, epoch, view, number, block, signer, signature = values
            _check_block(number, block)
            return cls(epoch, view, _VOTE_KINDS[number], block, signer, signature)
        fields = Fields(values, what="vote", count=7, version=1)
        epoch, view, kind = fields.integer("epoch"), fields.integer("view"), _read_vote_kind(fields)
        block = fields.binary("block", 32)
        _check_block(kind, block)
        return cls(epoch, view, kind, block, fields.integer("signer", most=2**16), fields.binary("signature", 64))

    def message(self, network_id: bytes) -> bytes:
        return vote_message(network_id, self.epoch, self.view, self.kind, self.block)

    def is_valid(self, network_id: bytes, validators: Validators) -> bool:
        """Return whether a validator of this epoch signed the vote."""
        if self.epoch != validators.epoch or self.signer >= len(validators):
            return False
        key = validators.members[self.signer].key
        return core.verify_batch(key, self.signature, [self.message(network_id)]) == b"\x01"


@dataclass(frozen=True, slots=True)
class Certificate:
    """A quorum's votes of one kind, view and block.

    ``signatures`` has (signer, signature) pairs, ascending by signer.
    """

    epoch: int
    view: int
    kind: VoteKind
    block: bytes
    signatures: tuple[tuple[int, bytes], ...]

    @classmethod
    def of(cls, votes: Mapping[int, Vote]) -> Certificate:
        """Build a certificate from votes, by signer, that agree on epoch, view, kind and block."""
        first = next(iter(votes.values()))
        signatures = tuple([(signer, votes[signer].signature) for signer in sorted(votes)])
        return cls(first.epoch, first.view, first.kind, first.block, signatures)

    def encode(self) -> bytes:
        values: Value = (1, self.epoch, self.view, int(self.kind), self.block, self.signatures)
        return encode(values)

    @classmethod
    def decode(cls, data: bytes, *, repeats: bool = False) -> Certificate:
        """Decode a certificate.

        Raises PeerFault if it is malformed. Weight and signatures are not checked. ``repeats`` allows repeated signers,
        for tests that inject that fault.
        """
        values = decode(data, limit_bytes=_MAX_CERTIFICATE_BYTES, what="certificate")
        if core.has_shape(values, _CERTIFICATE_SHAPE):
            _, epoch, view, number, block, rows = values
            _check_block(number, block)
            return cls(epoch, view, _VOTE_KINDS[number], block, rows)
        fields = Fields(values, what="certificate", count=6, version=1)
        epoch, view, kind = fields.integer("epoch"), fields.integer("view"), _read_vote_kind(fields)
        block = fields.binary("block", 32)
        _check_block(kind, block)
        signatures = []
        for row in fields.array("signatures", most=_MAX_SIGNERS):
            entry = Fields(row, what="certificate signature", count=2)
            signatures.append((entry.integer("signer", most=2**16), entry.binary("signature", 64)))
        signers = [signer for signer, _ in signatures]
        if not signers or (signers != sorted(set(signers)) and not repeats):
            raise PeerFault("the signers of a certificate must be ascending and unique", code="malformed")
        return cls(epoch, view, kind, block, tuple(signatures))

    @property
    def signers(self) -> tuple[int, ...]:
        return tuple([signer for signer, _ in self.signatures])

    def is_valid(self, network_id: bytes, validators: Validators) -> bool:
        """Return whether a quorum of this epoch's validators signed the certificate.

        The weight is checked before the signatures.
        """
        if self.epoch != validators.epoch or self.signers[-1] >= len(validators):
            return False
        if validators.weight_of(self.signers) < validators.quorum:
            return False
        message = vote_message(network_id, self.epoch, self.view, self.kind, self.block)
        keys = b"".join(validators.members[signer].key for signer in self.signers)
        signatures = b"".join(signature for _, signature in self.signatures)
        flags = core.verify_batch(keys, signatures, [message] * len(self.signatures))
        return flags == b"\x01" * len(self.signatures)
