"""The finality checker, and the proof file that it verifies offline (simplex; docs/reference/protocol/proofs.md).

Nodes, light clients, replicas and links all check finality here. They differ only in where their ``ValidatorSets`` come
from. Links do it within blocks, so the verdicts and error codes are part of the released rules.

Verifying a proof file needs only the network's genesis, and no node or block history:

    finality = [1, bytes(genesis), [turn, ...], [bytes(header), ...], bytes(certificate)]
    turn     = [bytes(proof), [bytes(header), ...], bytes(certificate)]

The headers lead from the block in question up to one that the certificate names; a final block makes its ancestors
final. The certificate is signed by a quorum of the validators of its epoch. These validators are proved by
*validator-set proofs* (``turn`` in the format), one for each epoch from 2 on (epochs 0 and 1 have the validators of the
genesis):

    epoch      0             1             2             3
    set        genesis       genesis       turn 1        turn 2
                             |             ^ |           ^
                             | state after epoch 0       |
                             +-- certified by epoch 1    |
                                             +-- state after epoch 1, certified by epoch 2

A validator-set proof holds a header of epoch e - 1, final by a certificate of the validators of e - 1, who are known
already, and a proof of row VALIDATORS[e] under the state root in that header. By then the row cannot change any more:
it is written in epoch e - 2 or never. If it is absent the set stays. It makes no difference whether the row came from
an approval by a quorum or from evidence against somebody: both stand in the state that the quorum of e - 1 has signed.
Nothing can be left out either: an epoch without such a proof has no validators, so a set that was replaced cannot
pretend that it was not.

A restart that the genesis holds (``primitives/chain/restarts.py``) replaces the validators from its restart block on,
for the rest of that epoch and all of the next. ``NO_VALIDATOR_PROOF`` may stand for an epoch whose set it fixes.
Headers that it has abandoned are refused.

The proof cannot show that old validators' keys were not stolen later. More than two thirds of a past epoch's keys can
forge a different history from that epoch on. ``TrustAnchor`` and ``validator_chain.py`` protect those who know a later
block.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, Protocol

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import Table, validators_key
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.restarts import VIEWS_PER_RESTART, Restart
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.votes import Certificate, VoteKind, vote_message
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, PeerFault
from p2pledger.primitives.schema.schemas import ListOf, Record

MAX_FINALITY_BYTES: Final = 64 * 1024 * 1024
_MAX_VALIDATOR_PROOFS: Final = 100_000
_MAX_VALIDATOR_PROOF_BYTES: Final = 393_216
_MAX_HEADERS: Final = 100_000
_MAX_HEADER_BYTES: Final = 1_024
_MAX_GENESIS_BYTES: Final = 16 * 1024 * 1024
_MAX_CERTIFICATE_BYTES: Final = 98_304


@dataclass(frozen=True, slots=True)
class TrustAnchor:
    """A genesis, and the later blocks that the verifier of a file has pinned or verified."""

    genesis: Genesis
    headers: tuple[Header, ...]
    """The headers through whose validators a file's history must lead; at least one."""
    find_header: Callable[[int], Header | None]
    """Returns the verifier's stored header at a height."""
    accepted: frozenset[tuple[int, bytes]] = frozenset()
    """The heights and ids of old blocks that the verifier has confirmed elsewhere."""

    def require_no_conflict(self, header: Header) -> None:
        """Raise PeerFault ``untrusted_chain`` for a rival of one of ``headers``, or of an accepted block."""
        if any(each.height == header.height and each.id != header.id for each in self.headers):
            raise PeerFault(f"the file has a rival of the trusted block {header.height}", code="untrusted_chain")
        if any(height == header.height and block != header.id for height, block in self.accepted):
            raise PeerFault(
                f"the file's block {header.height} has another hash than --accept-block gives",
                hint="Check that option. If it is right, do not trust the file",
                code="untrusted_chain",
            )

    def require_tied(self, header: Header, certified: Header) -> None:
        """Raise PeerFault ``untrusted_chain`` unless a block is known here, or its certifiers have not retired."""
        newest = max(self.headers, key=attrgetter("height"))
        if self._is_known(header) or self._is_known(certified) or has_current_validators(certified, newest):
            return
        raise PeerFault(
            f"block {header.height} is signed by former validators, and nothing here ties it to the trusted block "
            f"{newest.height}",
            hint=f"Use the --directory of a node that has the block. Or get its hash with 'p2pledger proof light "
            f"header {header.height} --node ARCHIVE', and add --accept-block {header.height}:HASH. With a genesis hash "
            "instead, the former validators are trusted (see 'p2pledger docs trust')",
            code="untrusted_chain",
        )

    def _is_known(self, header: Header) -> bool:
        """Return whether a block is known to be in the chain. Raises PeerFault for a rival of one that is."""
        if is_closing(header, self.genesis):
            return False
        self.require_no_conflict(header)
        own = header if header in self.headers else self.find_header(header.height)
        if own is not None and own.id != header.id:
            raise PeerFault(f"the file has a rival of the stored block {header.height}", code="untrusted_chain")
        if own is not None or (header.height, header.id) in self.accepted:
            return True
        return any(header.id in (each.id, each.parent) for each in restart_headers(self.genesis))


TrustedGenesis = bytes | str | Genesis | TrustAnchor | None
"""The genesis that a verifier trusts: its hash, as bytes or in hexadecimal, or the genesis itself, also in an anchor.

The genesis itself also lets the verifier accept files from before a restart of the network.
"""


class Chain(Protocol):
    """The parts of a genesis that are needed to verify headers. A link to another ledger stores only these."""

    @property
    def hash(self) -> bytes: ...
    @property
    def network_id(self) -> bytes: ...
    @property
    def parameters(self) -> Parameters: ...
    @property
    def restarts(self) -> tuple[Restart, ...]: ...
    def excludes(self, header: Header, /) -> bool: ...


class ValidatorSets(Protocol):
    """The validator sets from epoch 0 on, indexed by epoch. Iteration yields each distinct set at least once."""

    def __len__(self) -> int: ...
    def __getitem__(self, epoch: int, /) -> Validators: ...
    def __iter__(self) -> Iterator[Validators]: ...


@dataclass(frozen=True, slots=True)
class ValidatorSetProof:
    """A validator-set proof: the Merkle proof of an epoch's VALIDATORS row, and the finality proof of its state."""

    proof: bytes
    headers: tuple[bytes, ...]
    certificate: bytes

    def values(self) -> tuple[bytes, tuple[bytes, ...], bytes]:
        return self.proof, self.headers, self.certificate

    def encode(self) -> bytes:
        return encode(self.values())

    @classmethod
    def of(cls, values: object) -> ValidatorSetProof:
        """Build the proof from decoded values. Raises PeerFault ``malformed``."""
        fields = Fields(values, what="turn", count=3)
        return cls(
            fields.binary("proof", most=proofs.MAX_PROOF_BYTES),
            fields.binaries("headers", most=_MAX_HEADERS),
            fields.binary("certificate", most=_MAX_CERTIFICATE_BYTES),
        )

    @classmethod
    def decode(cls, data: bytes) -> ValidatorSetProof:
        """Decode a validator-set proof. Raises PeerFault ``malformed`` or ``too_large``."""
        return cls.of(decode(data, limit_bytes=_MAX_VALIDATOR_PROOF_BYTES, what="turn"))


NO_VALIDATOR_PROOF: Final = ValidatorSetProof(b"", (), b"")


@dataclass(frozen=True, slots=True)
class FinalityProof:
    """The proof file with its parts still encoded. ``check_finality`` verifies it."""

    genesis: bytes
    turns: tuple[ValidatorSetProof, ...]
    headers: tuple[bytes, ...]
    certificate: bytes

    def encode(self) -> bytes:
        turns = tuple(turn.values() for turn in self.turns)
        return encode((1, self.genesis, turns, self.headers, self.certificate))

    @classmethod
    def decode(cls, data: bytes) -> FinalityProof:
        """Decode a proof file. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        values = decode(data, limit_bytes=MAX_FINALITY_BYTES, what="finality proof")
        fields = Fields(values, what="finality proof", count=5, version=1)
        genesis = fields.binary("genesis", most=_MAX_GENESIS_BYTES)
        turns = [ValidatorSetProof.of(row) for row in fields.array("turns", most=_MAX_VALIDATOR_PROOFS)]
        headers = fields.binaries("headers", most=_MAX_HEADERS)
        return cls(genesis, tuple(turns), headers, fields.binary("certificate", most=_MAX_CERTIFICATE_BYTES))


@dataclass(frozen=True, slots=True)
class Finality:
    """The result of a verified proof: the network, its final block, and the validators that signed."""

    genesis_hash: bytes
    header: Header
    certified: Header
    """The block that the certificate names: the block itself or a descendant."""
    signers: tuple[str, ...]
    """The names of the signing validators' operators."""
    validators: Validators
    """The validators of the certificate's epoch."""
    unverified_signers: tuple[Validator, ...] = ()
    """The signers whose names only a proof file states. A block's hash covers their keys, but not their names."""


def is_finality_proof(data: bytes) -> bool:
    """Return whether a file has the shape of a finality proof, and so is no proof of a holding or a record."""
    try:
        FinalityProof.decode(data)
    except PeerFault:
        return False
    return True


def build_validator_proof(
    version: core.Version, headers: Sequence[Header], certificate: Certificate
) -> ValidatorSetProof:
    """Return the validator-set proof for the epoch after that of ``headers[0]``.

    ``version`` is the state after the parent of that block.
    """
    proof = proofs.prove(version, Table.VALIDATORS, validators_key(headers[0].epoch + 1))
    return ValidatorSetProof(proof, tuple(header.encode() for header in headers), certificate.encode())


def restarted_epochs(restart: Restart, genesis: Chain) -> range:
    """Return the epochs whose validators are entirely set by this restart, unless a later restart changes them."""
    header = restart.header
    begins_epoch = header.height == _last_height(header.epoch - 1, genesis) + 1
    return range(header.epoch + (not begins_epoch), header.epoch + 2)


def is_overwritten_by_restart(epoch: int, genesis: Chain) -> bool:
    """Return whether a restart overwrites an epoch's validators in the state, which then cannot confirm their proof."""
    return any(0 <= epoch - restart.header.epoch <= 1 for restart in genesis.restarts)


def restart_headers(genesis: Chain) -> list[Header]:
    """Return the headers that are final because a restart holds them."""
    return [block.header for restart in genesis.restarts for block in restart.blocks]


def initial_header(genesis: Genesis) -> Header:
    """Return the highest header that a genesis holds: that of its last restart, or else of its own block."""
    return genesis.restarts[-1].header if genesis.restarts else genesis.block.header


def term_of(header: Header) -> tuple[int, int]:
    """Return a header's epoch and its number of restarts. Validators change only when one of them does."""
    return header.epoch, header.view // VIEWS_PER_RESTART


def has_current_validators(header: Header, trusted: Header) -> bool:
    """Return whether a verified header's validators are those of a trusted one, or their successors."""
    return header.validators_hash == trusted.validators_hash or term_of(header) > term_of(trusted)


def require_validators_of(trusted: Header, genesis: Chain, sets: ValidatorSets) -> None:
    """Raise PeerFault ``untrusted_chain`` unless the sets have the validators that a trusted header names."""
    if validators_of(trusted, genesis, sets).hash != trusted.validators_hash:
        what = f"the validator-set proofs do not lead to the validators of the trusted block {trusted.height}"
        raise PeerFault(what, code="untrusted_chain")


def trusted_hash(trusted: TrustedGenesis) -> bytes | None:
    """Return the hash of a trusted genesis. Raises InvalidInput for a text that is no hash."""
    if isinstance(trusted, TrustAnchor):
        trusted = trusted.genesis
    if isinstance(trusted, str):
        if not re.fullmatch("[0-9a-fA-F]{64}", trusted):
            raise InvalidInput(
                f"{trusted!r} is not a genesis hash", hint="Give its 64 hexadecimal digits", code="usage"
            )
        return bytes.fromhex(trusted)
    return trusted.hash if isinstance(trusted, Genesis) else trusted


def require_trusted(genesis: Genesis, trusted: TrustedGenesis, kind: str = "file") -> Genesis:
    """Return the genesis against which to verify a file that holds ``genesis``. Raises PeerFault ``wrong_genesis``."""
    if isinstance(trusted, TrustAnchor):
        trusted = trusted.genesis
    if isinstance(trusted, Genesis) and genesis.hash in trusted.hashes:
        return trusted
    known = trusted_hash(trusted)
    if known is None and not all(map(genesis.vouches_for, genesis.restarts)):
        # Anybody can append a restart, and the forged genesis keeps the name and the start of the hash of the true one.
        what = f"the {kind} depends on a network restart that too few founders have signed"
        raise PeerFault(what, hint="Pass the hash of the genesis that you trust", code="wrong_genesis")
    if known is None or known == genesis.hash:
        return genesis
    what, hint = f"the {kind} belongs to another network", ""
    if known in genesis.hashes:
        what = "the network was restarted, and the local genesis has not accepted the restart"
        hint = "p2pledger network restart accept"
    elif known[:8] == genesis.network_id:
        what, hint = (
            f"the {kind} lacks a network restart that the local genesis has accepted",
            "Check it with --directory, not by a hash",
        )
    why = f"its genesis has hash {genesis.hash.hex()}, not {known.hex()}"
    raise PeerFault(what, why=why, hint=hint, code="wrong_genesis")


def check_finality(data: bytes, genesis_hash: TrustedGenesis) -> Finality:
    """Verify a proof file and return its result. ``genesis_hash`` is the trusted genesis; None trusts the file's.

    An invalid proof raises PeerFault, with one of the codes ``malformed``, ``too_large``, ``unknown_version``,
    ``bad_genesis``, ``wrong_genesis``, ``wrong_engine``, ``wrong_network``, ``broken_chain``, ``closing_block``,
    ``wrong_epoch``, ``wrong_validators``, ``bad_proof``, ``not_final``, ``other_block``, ``wrong_view``,
    ``duplicate_signer``, ``unknown_signer``, ``too_few_signers``, ``bad_signature``, ``removed_validator``,
    ``abandoned_block`` and ``untrusted_chain``.
    """
    proof = FinalityProof.decode(data)
    try:
        genesis = Genesis.decode(proof.genesis)
    except BadConfiguration as error:
        raise PeerFault("the genesis in the file is not valid", why=str(error), code="bad_genesis") from None
    genesis = require_trusted(genesis, genesis_hash)
    if genesis.engine != "simplex":
        raise PeerFault(f"the {genesis.engine} engine has no finality certificates", code="wrong_engine")
    sets = [genesis.validator_set, Validators(1, genesis.validator_set.members)]
    for turn in proof.turns:
        sets.append(check_validator_proof(turn, genesis, sets))
    finality = check_headers(proof.headers, proof.certificate, genesis, sets)
    if isinstance(anchor := genesis_hash, TrustAnchor):
        for trusted in anchor.headers:
            if trusted.epoch < len(sets):
                require_validators_of(trusted, genesis, sets)
        anchor.require_tied(finality.header, finality.certified)
    seats = [finality.validators.members[signer] for signer in Certificate.decode(proof.certificate).signers]
    return replace(finality, unverified_signers=_not_named_by(genesis, seats))


def _not_named_by(genesis: Genesis, seats: Sequence[Validator]) -> tuple[Validator, ...]:
    """Return the validators whose names neither the genesis nor one of its restarts confirms."""
    sets = (genesis.validator_set, *(restart.validators for restart in genesis.restarts))
    named = {(seat.key, seat.name) for each in sets for seat in each.members}
    return tuple(seat for seat in seats if (seat.key, seat.name) not in named)


def check_validator_proof(turn: ValidatorSetProof, genesis: Chain, sets: ValidatorSets) -> Validators:
    """Verify a validator-set proof, and return the next epoch's validators. Raises as ``check_finality`` does."""
    return check_handover(turn, genesis, sets)[0]


def check_handover(turn: ValidatorSetProof, genesis: Chain, sets: ValidatorSets) -> tuple[Validators, Header | None]:
    """Like ``check_validator_proof``, but also return the header that the proof shows final, if it has one."""
    epoch = len(sets)
    fixed = [restart.validators for restart in genesis.restarts if epoch in restarted_epochs(restart, genesis)]
    if fixed and turn == NO_VALIDATOR_PROOF:
        return Validators(epoch, fixed[-1].members), None
    headers = tuple(map(decode_header, turn.headers))
    _check_header_chain(headers, genesis, sets)
    if headers[0].epoch != epoch - 1:
        raise PeerFault(
            f"the validator-set proof for epoch {epoch} uses a block of epoch {headers[0].epoch}, not of the epoch "
            "before",
            code="wrong_epoch",
        )
    certificate = _decode_certificate(turn.certificate)
    _check_certificate(certificate, headers[-1], genesis, sets)
    if certificate.epoch != epoch - 1:
        raise PeerFault(
            f"the validator-set proof for epoch {epoch} is signed by the validators of epoch {certificate.epoch}, not "
            "of the epoch before",
            code="wrong_epoch",
        )
    table, key, row = proofs.verify(headers[0].parent_state_root, turn.proof)
    if table != Table.VALIDATORS or key != validators_key(epoch):
        raise PeerFault(
            f"the validator-set proof for epoch {epoch} proves a row other than that epoch's validator set",
            code="bad_proof",
        )
    members = (validators_of(headers[0], genesis, sets) if row is None else decode_validators(row, epoch)).members
    return Validators(epoch, fixed[-1].members if fixed else members), headers[0]


def decode_validators(row: bytes, epoch: int) -> Validators:
    """Decode and validate a VALIDATORS row. Even a proved one may be invalid: a faulty quorum certifies any bytes."""
    fields = Fields(
        decode(row, limit_bytes=_MAX_VALIDATOR_PROOF_BYTES, what="validators"), what="validators", count=2, version=1
    )
    try:
        return Validators(epoch, ListOf("members", Record("validator", Validator), 1, 1_024).read(fields))
    except BadConfiguration as error:
        raise PeerFault(f"the validators of epoch {epoch} are not valid", why=str(error), code="malformed") from None


def check_headers(encoded: tuple[bytes, ...], signed: bytes, genesis: Chain, sets: ValidatorSets) -> Finality:
    """Verify that the last header's certificate makes the first header final. Raises as ``check_finality`` does."""
    headers = tuple(map(decode_header, encoded))
    _check_header_chain(headers, genesis, sets)
    if is_closing(headers[0], genesis):
        raise PeerFault(
            "the header is of a closing block, which only ends its epoch and is not part of the chain",
            code="closing_block",
        )
    certificate = _decode_certificate(signed)
    _check_certificate(certificate, headers[-1], genesis, sets)
    validators = validators_of(headers[-1], genesis, sets)
    names = tuple(validators.members[signer].name for signer in certificate.signers)
    return Finality(genesis.hash, headers[0], headers[-1], names, validators)


def check_segment(
    headers: Sequence[Header],
    certificate: Certificate,
    genesis: Chain,
    sets: ValidatorSets,
    kind: VoteKind = VoteKind.FINALISE,
) -> None:
    """Verify decoded headers, which may be closing blocks, and the last one's certificate. Raises PeerFault."""
    _check_header_chain(headers, genesis, sets)
    _check_certificate(certificate, headers[-1], genesis, sets, kind)


def decode_header(data: bytes) -> Header:
    """Decode a header without verifying it. Raises PeerFault."""
    return Header.of(decode(data, limit_bytes=_MAX_HEADER_BYTES, what="header"))


def is_closing(header: Header, genesis: Chain) -> bool:
    """Return whether a block only closes its epoch, and so is not part of the chain."""
    return header.height > _last_height(header.epoch, genesis)


def require_child(parent: Header, header: Header) -> None:
    """Raise PeerFault ``broken_chain`` unless ``header`` directly follows ``parent``."""
    if header.parent != parent.id or header.height != parent.height + 1:
        raise PeerFault(
            f"the header of height {header.height} is not a child of the previous header", code="broken_chain"
        )
    if header.view <= parent.view:
        raise PeerFault(
            f"the block of height {header.height} has a consensus view that is not later than its parent's",
            code="broken_chain",
        )


def _last_height(epoch: int, genesis: Chain) -> int:
    return (epoch + 1) * genesis.parameters.epoch_blocks


def validators_of(header: Header, genesis: Chain, sets: ValidatorSets) -> Validators:
    """Return the validators that sign a header: its epoch's, or a restart's if the header follows that restart."""
    for restart in reversed(genesis.restarts):
        if header.view >= restart.header.view and header.epoch <= restart.header.epoch + 1:
            return Validators(header.epoch, restart.validators.members)
    return sets[header.epoch]


def _check_header_chain(headers: Sequence[Header], genesis: Chain, sets: ValidatorSets) -> None:
    """Check that the headers are of this network, are linked, and each names the epoch of its height."""
    if not headers:
        raise PeerFault("the finality proof contains no block header", code="broken_chain")
    for below, header in zip((None, *headers), headers, strict=False):
        if header.network_id != genesis.network_id:
            raise PeerFault(f"the header of height {header.height} belongs to another network", code="wrong_network")
        if below is not None:
            require_child(below, header)
        if genesis.excludes(header):
            raise PeerFault(
                f"the block of height {header.height} was abandoned by a network restart", code="abandoned_block"
            )
        if header.epoch >= len(sets):
            raise PeerFault(f"the validator-set proof for epoch {header.epoch} is missing", code="wrong_epoch")
        # Closing blocks stand above the last height of their epoch; the first block of an epoch stands on that height.
        first_height = header.epoch * genesis.parameters.epoch_blocks + 1
        follows = below is None or below.epoch == header.epoch
        if header.height < first_height or not (follows or header.height == first_height):
            raise PeerFault(
                f"height {header.height} does not lie in epoch {header.epoch}, which its header states",
                code="wrong_epoch",
            )
        if header.validators_hash != validators_of(header, genesis, sets).hash:
            raise PeerFault(
                f"the header of height {header.height} names a validator set that differs from that of epoch "
                f"{header.epoch}",
                code="wrong_validators",
            )


def _check_certificate(
    certificate: Certificate, header: Header, genesis: Chain, sets: ValidatorSets, kind: VoteKind = VoteKind.FINALISE
) -> None:
    """Verify that a certificate is of this kind and for exactly this block, by a quorum of its epoch's validators."""
    if certificate.kind is not kind:
        raise PeerFault(
            f"the certificate is a {certificate.kind.name.lower()} certificate, not a finalisation", code="not_final"
        )
    if certificate.block != header.id:
        raise PeerFault("the certificate is for a different block than the last header", code="other_block")
    if certificate.epoch != header.epoch:
        raise PeerFault("the certificate and its block have different epochs", code="wrong_epoch")
    if certificate.view != header.view:
        raise PeerFault("the certificate and its block have different consensus views", code="wrong_view")
    check_signatures(certificate, genesis.network_id, validators_of(header, genesis, sets), sets)


def check_signatures(certificate: Certificate, network_id: bytes, validators: Validators, sets: ValidatorSets) -> None:
    """Raise PeerFault unless a quorum of ``validators`` has signed. ``sets`` only serve to name a former signer."""
    if certificate.signers[-1] >= len(validators):
        raise PeerFault(f"epoch {certificate.epoch} has no validator {certificate.signers[-1]}", code="unknown_signer")
    weight = validators.weight_of(certificate.signers)
    if weight < validators.quorum:
        raise PeerFault(
            f"the certificate's signers have a total weight of {weight}, but a quorum needs {validators.quorum}",
            code="too_few_signers",
        )
    message = vote_message(network_id, certificate.epoch, certificate.view, certificate.kind, certificate.block)
    keys = b"".join(validators.members[signer].key for signer in certificate.signers)
    signatures = b"".join(signature for _, signature in certificate.signatures)
    flags = core.verify_batch(keys, signatures, [message] * len(certificate.signatures))
    bad = [entry for entry, flag in zip(certificate.signatures, flags, strict=True) if flag != 1]
    if bad:
        _refuse_former_validators(bad, message, validators, sets)
        raise PeerFault(f"the signature of validator {bad[0][0]} is not valid", code="bad_signature")


def _decode_certificate(data: bytes) -> Certificate:
    try:
        return Certificate.decode(data)
    except PeerFault:
        _refuse_repeated_signers(data)
        raise


def _refuse_repeated_signers(data: bytes) -> None:
    """Give a repeated signer its own error code. ``Certificate`` reports all other encoding faults."""
    values = decode(data, limit_bytes=_MAX_CERTIFICATE_BYTES, what="certificate")
    rows = values[-1] if type(values) is tuple and values else ()
    signers = [row[0] for row in rows if type(row) is tuple and row] if type(rows) is tuple else []
    numbers = [signer for signer in signers if type(signer) is int]
    if len(set(numbers)) < len(numbers):
        raise PeerFault("a validator signs the certificate twice", code="duplicate_signer")


def _refuse_former_validators(
    bad: Sequence[tuple[int, bytes]], message: bytes, validators: Validators, sets: ValidatorSets
) -> None:
    """Give a signature by a former validator its own error code."""
    former = {seat.key for past in sets for seat in past.members if validators.signer_index(seat.key) is None}
    for key in sorted(former):
        flags = core.verify_batch(key * len(bad), b"".join(signature for _, signature in bad), [message] * len(bad))
        if 1 in flags:
            raise PeerFault(
                f"the certificate is signed by {key.hex()}, which is not a validator in epoch {validators.epoch}",
                code="removed_validator",
            )
