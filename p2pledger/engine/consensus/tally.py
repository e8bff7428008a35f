"""The votes of one view: one slot for each validator and kind, checked lazily.

A vote is stored unchecked and costs nothing until it matters. When the votes for one kind and block reach a quorum,
those not checked yet are checked together in one batch; invalid ones are discarded, and their senders reported. So n
votes cost one batch, and a vote that comes after the quorum costs no signature check at all.

The price of storing unchecked votes is that a stranger's forgery may sit in an honest validator's slot. Hence the rule
for a second, different vote in a slot: both are checked now. A forged one is dropped (an *offence* of its sender); if
both are good, the signer has contradicted itself (*evidence*), which is reported once, and the first one stays.

The signatures in a held certificate count as votes too, and convict a signer that also cast a conflicting vote. So a
leader that shows one block to some and another to the rest is found out by those few, as soon as the block of the
others is notarised.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from p2pledger import core
from p2pledger.engine.consensus.engine import Effect, Evidence, Offence
from p2pledger.primitives.chain.evidence import EvidenceKind
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind, vote_message
from p2pledger.primitives.faults import NO_FAULTS, Faults
from p2pledger.primitives.hashing import ZERO_HASH


def verify_votes(network_id: bytes, validators: Validators, votes: Sequence[Vote]) -> list[bool]:
    """Verify the votes' signatures in one batch, and return a flag for each vote. Signer indexes must be in range."""
    signatures = [(vote.signer, vote.signature) for vote in votes]
    return [flag == 1 for flag in _verify(validators, signatures, [vote.message(network_id) for vote in votes])]


def _verify(validators: Validators, signatures: Sequence[tuple[int, bytes]], messages: Sequence[bytes]) -> bytes:
    """Verify each (signer, signature) against its message. Return one byte for each, which is 1 if it is valid."""
    if not signatures:
        return b""
    members = validators.members
    keys = b"".join([members[signer].key for signer, _ in signatures])
    return core.verify_batch(keys, b"".join([signature for _, signature in signatures]), messages)


def find_certificate_fault(
    certificate: Certificate,
    network_id: bytes,
    validators: Validators,
    quorum: int,
    *,
    known: Tally | None = None,
    faults: Faults = NO_FAULTS,
) -> str | None:
    """Return the error code of an invalid certificate, or None. Cheap checks come first, then all signatures at once.

    Signatures that ``known`` has already verified are skipped.
    """
    signers, members = list(certificate.signers), validators.members
    kind, block, unchecked = certificate.kind, certificate.block, certificate.signatures
    if not signers or signers != sorted(signers if faults.double_counted_signer else set(signers)):
        return "bad_certificate"
    if signers[-1] >= len(members) or signers[0] < 0:
        return "unknown_signer"
    if (kind is VoteKind.NULLIFY) != (block == ZERO_HASH):
        return "bad_certificate"
    if sum([members[signer].weight for signer in signers]) < quorum:
        return "too_few_signers"
    if known is not None:
        unchecked = tuple([row for row in unchecked if not known.has_verified_signature(kind, block, row[0], row[1])])
    message = vote_message(network_id, certificate.epoch, certificate.view, kind, block)
    return "bad_signature" if 0 in _verify(validators, unchecked, [message] * len(unchecked)) else None


def _make_evidence(first: Vote, second: Vote) -> Evidence:
    return Evidence(EvidenceKind.VOTES, first.encode(), second.encode())


_CONFLICTING_KINDS: Final = {
    VoteKind.NOTARISE: (VoteKind.NOTARISE,),
    VoteKind.NULLIFY: (VoteKind.FINALISE,),
    VoteKind.FINALISE: (VoteKind.NULLIFY, VoteKind.FINALISE),
}
"""The kinds of votes that an honest signer cannot also cast for another block in the same view."""


@dataclass(slots=True)
class _VoteSlot:
    vote: Vote
    sender: bytes
    checked: bool


class Tally:
    """All votes of one view. It holds at most three for each validator."""

    __slots__ = (
        "_accused",
        "_certificates",
        "_first_block_id",
        "_is_split",
        "_network_id",
        "_slots",
        "_validators",
        "_weights",
    )

    def __init__(self, network_id: bytes, validators: Validators) -> None:
        self._network_id = network_id
        self._validators = validators
        self._slots: dict[tuple[VoteKind, int], _VoteSlot] = {}
        self._weights: dict[tuple[VoteKind, bytes], int] = {}
        """Running totals of the stored votes' weights, so that adding a vote takes constant time."""
        self._certificates: list[Certificate] = []
        self._accused: set[int] = set()
        self._first_block_id: bytes | None = None
        """The first block id that any vote or certificate of this view named. A nullify vote names the zero hash."""
        self._is_split = False
        """Whether this view's votes and certificates name more than one block.

        Only then can a signer have equivocated.
        """

    def clear(self) -> None:
        """Drop all votes, once their view is long past."""
        self._slots.clear()
        self._weights.clear()
        self._certificates.clear()
        self._accused.clear()
        self._first_block_id, self._is_split = None, False

    def has_vote(self, vote: Vote) -> bool:
        """Return whether an identical vote is stored."""
        slot = self._slots.get((vote.kind, vote.signer))
        return slot is not None and slot.vote == vote

    def has_equivocated(self, signer: int) -> bool:
        """Return whether this signer has been caught equivocating in this view."""
        return signer in self._accused

    def has_verified_signature(self, kind: VoteKind, block: bytes, signer: int, signature: bytes) -> bool:
        """Return whether this signature is stored and already verified."""
        slot = self._slots.get((kind, signer))
        return slot is not None and slot.checked and slot.vote.block == block and slot.vote.signature == signature

    def verify_vote(self, kind: VoteKind, signer: int) -> tuple[bool, list[Effect]]:
        """Return whether a valid vote of this kind and signer is stored, and any offence found in verifying it."""
        slot = self._slots.get((kind, signer))
        if slot is None:
            return False, []
        found = self._verify_slots([slot])
        return slot.checked, found

    def add(self, sender: bytes, vote: Vote, *, checked: bool = False) -> list[Effect]:
        """Store a vote, and return any evidence or offences that it reveals.

        The caller has validated its epoch, view and signer. ``checked`` means that its signature is verified too.
        """
        slot = self._slots.get((vote.kind, vote.signer))
        if slot is None:
            slot = self._fill_slot(_VoteSlot(vote, sender, checked))
            return self._find_equivocation(slot) if self._is_split else []
        if slot.vote == vote:
            slot.checked = slot.checked or checked
            return []
        if slot.checked and (slot.vote.block == vote.block or vote.signer in self._accused):
            # A second signature under the same words adds nothing, nor does a third contradiction.
            return []
        found = self._verify_slots([slot])
        good = checked or verify_votes(self._network_id, self._validators, [vote])[0]
        if not good:
            return [*found, Offence(sender, "bad_signature")]
        if (vote.kind, vote.signer) not in self._slots:
            return [*found, *self._find_equivocation(self._fill_slot(_VoteSlot(vote, sender, True)))]
        if slot.vote.block != vote.block:
            self._accused.add(vote.signer)
            found.append(_make_evidence(slot.vote, vote))
        return found

    def add_certificate(self, certificate: Certificate) -> list[Effect]:
        """Store a valid certificate of this view, and return evidence against its signers who also voted otherwise."""
        self._certificates.append(certificate)
        self._track_voted_block(certificate.block)
        if not self._is_split:
            return []
        found: list[Effect] = []
        for signer, signature in certificate.signatures:
            for kind in _CONFLICTING_KINDS[certificate.kind]:
                slot = self._slots.get((kind, signer))
                if slot is not None and slot.vote.block != certificate.block:
                    stated = replace(slot.vote, kind=certificate.kind, block=certificate.block, signature=signature)
                    found += self._report_equivocation(slot, stated)
        return found

    def _track_voted_block(self, block: bytes) -> None:
        if self._first_block_id is None:
            self._first_block_id = block
        elif block != self._first_block_id:
            self._is_split = True

    def _find_equivocation(self, slot: _VoteSlot) -> list[Effect]:
        """Return evidence if this signer has cast a conflicting vote, stored here or contained in a certificate."""
        vote = slot.vote
        found: list[Effect] = []
        for kind in _CONFLICTING_KINDS[vote.kind]:
            other = self._slots.get((kind, vote.signer))
            if other is not None and other is not slot and vote.signer not in self._accused:
                found += self._verify_slots([other])
                if other.checked:
                    found += self._report_equivocation(slot, other.vote)
        for certificate in self._certificates:
            if certificate.kind in _CONFLICTING_KINDS[vote.kind] and certificate.block != vote.block:
                signature = dict(certificate.signatures).get(vote.signer)
                if signature is not None:
                    stated = replace(vote, kind=certificate.kind, block=certificate.block, signature=signature)
                    found += self._report_equivocation(slot, stated)
        return found

    def _report_equivocation(self, slot: _VoteSlot, conflicting: Vote) -> list[Effect]:
        """Return evidence from a stored vote and a verified conflicting one: once per signer, and not for a forgery."""
        if slot.vote.signer in self._accused or self._slots.get((slot.vote.kind, slot.vote.signer)) is not slot:
            return []
        found = self._verify_slots([slot])
        if slot.checked:
            self._accused.add(slot.vote.signer)
            found.append(_make_evidence(conflicting, slot.vote))
        return found

    def _fill_slot(self, slot: _VoteSlot) -> _VoteSlot:
        vote = slot.vote
        self._track_voted_block(vote.block)
        self._slots[vote.kind, vote.signer] = slot
        weight = self._weights.get((vote.kind, vote.block), 0)
        self._weights[vote.kind, vote.block] = weight + self._validators.members[vote.signer].weight
        return slot

    def _clear_slot(self, slot: _VoteSlot) -> None:
        vote = slot.vote
        del self._slots[vote.kind, vote.signer]
        self._weights[vote.kind, vote.block] -= self._validators.members[vote.signer].weight
        if not self._weights[vote.kind, vote.block]:
            del self._weights[vote.kind, vote.block]

    def _verify_slots(self, slots: Sequence[_VoteSlot]) -> list[Effect]:
        """Verify the unchecked ``slots``, which are votes for one kind and block.

        Drop forged ones, and report their senders.
        """
        unchecked = [slot for slot in slots if not slot.checked]
        if not unchecked:
            return []
        signatures = [(slot.vote.signer, slot.vote.signature) for slot in unchecked]
        flags = _verify(self._validators, signatures, [unchecked[0].vote.message(self._network_id)] * len(unchecked))
        found: list[Effect] = []
        for slot, flag in zip(unchecked, flags, strict=True):
            slot.checked = flag == 1
            if not slot.checked:
                self._clear_slot(slot)
                found.append(Offence(slot.sender, "bad_signature"))
        return found

    def weight(self, kind: VoteKind, block: bytes) -> int:
        """Return the weight of the stored votes for this kind and block, verified or not."""
        return self._weights.get((kind, block), 0)

    def verified_weight(self, kind: VoteKind, block: bytes, enough: int) -> tuple[int, list[Effect]]:
        """Return the weight of the valid votes for this kind and block, and any offences found in verifying them.

        If all those votes together weigh less than ``enough``, it verifies none and returns a weight of 0.
        """
        if self.weight(kind, block) < enough:
            return 0, []
        found = self._verify_slots(self._slots_for(kind, block))
        return self.weight(kind, block), found

    def certificate(self, kind: VoteKind, block: bytes, quorum: int) -> tuple[Certificate | None, list[Effect]]:
        """Return the certificate for this kind and block (None without a quorum), and any offences found."""
        weight, found = self.verified_weight(kind, block, quorum)
        if weight < quorum:
            return None, found
        return Certificate.of({slot.vote.signer: slot.vote for slot in self._slots_for(kind, block)}), found

    def _slots_for(self, kind: VoteKind, block: bytes) -> list[_VoteSlot]:
        return [slot for slot in self._slots.values() if slot.vote.kind is kind and slot.vote.block == block]
