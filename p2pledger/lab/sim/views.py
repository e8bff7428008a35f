"""Measures the cost of a Simplex view with many validators: only the engines, in one process, with encoded messages.

There are no faults, and every message has the same delay. Each engine decodes the canonical bytes of proposals, votes
and certificates, and takes its step. The node around it executes nothing and always has work. So only consensus is
measured: the network delays until a block is final, and the processor time. A real node adds transport, TLS, disk, and
the batches, which are streamed ahead of their ordering.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import count
from statistics import median
from time import process_time_ns
from typing import Final

from p2pledger import core
from p2pledger.engine.consensus.engine import (
    BlockBuilt,
    BlockChecked,
    BlockRef,
    Broadcast,
    BuildBlock,
    CertificateArrived,
    CheckBlock,
    Effect,
    Finalised,
    Input,
    Proposal,
    ProposalArrived,
    SetTimer,
    TimerFired,
    VoteArrived,
    WorkChanged,
)
from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.engine.consensus.tally import find_certificate_fault
from p2pledger.primitives.chain.blocks import Block, Header, genesis_block
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair

_NETWORK: Final = b"p2plviews"[:8]
_TIMEOUT_MS: Final = 100_000
_FIRST_MS: Final = 1_000

Message = Proposal | Vote | Certificate


@dataclass(frozen=True, slots=True)
class Views:
    """The result of a measurement.

    Delays are in multiples of the network delay. ``views`` counts the views, with one block each.
    """

    validators: int
    quorum: int
    views: int
    delays: tuple[float, ...]
    """For each final block, the time from its proposal until the last validator finalised it."""
    cpu_us_per_view: float
    """One validator's processor time for consensus and for encoding and decoding.

    Blocks are built and executed elsewhere.
    """
    messages_per_view: float
    """The messages sent in the whole cluster. A broadcast counts once for each receiver, as do its bytes."""
    bytes_per_view: float
    certificate_batch_us: float
    """The time to verify one quorum certificate's signatures as a batch."""
    certificate_single_us: float
    """The time to verify the same signatures one by one."""

    @property
    def delays_median(self) -> float:
        return median(self.delays)

    @property
    def delays_most(self) -> float:
        return max(self.delays)


class _Seat:
    """One engine, with the minimum of a node's state."""

    __slots__ = ("cpu_ns", "engine", "final_height", "keypair", "timer_ms")

    def __init__(self, keypair: Keypair, validators: Validators, genesis: Block) -> None:
        self.keypair = keypair
        self.engine = Simplex(
            network_id=_NETWORK,
            validators=validators,
            keypair=keypair,
            recovered=RecoveredState.at_genesis(genesis),
            view_timeout_ms=_TIMEOUT_MS,
            view_timeout_cap_ms=_TIMEOUT_MS,
        )
        self.timer_ms: int | None = None
        self.final_height = 0
        self.cpu_ns = 0


class _Mesh:
    """The simulated clock and the links between all engines.

    Every message takes the same delay, except one to itself.
    """

    def __init__(self, validators: int, delay_ms: int) -> None:
        keypairs = [Keypair.from_seed(sha256(index.to_bytes(8, "big")).digest()) for index in range(validators)]
        keypairs.sort(key=lambda keypair: keypair.public_key)
        self.validators = Validators.of(0, [Validator(keypair.public_key) for keypair in keypairs])
        self._genesis = genesis_block(
            network_id=_NETWORK,
            genesis_hash=ZERO_HASH,
            time_ms=1,
            validators_hash=self.validators.hash,
            rules=FIRST_RULES,
        )
        self.seats = [_Seat(keypair, self.validators, self._genesis) for keypair in keypairs]
        self.now_ms = _FIRST_MS
        self.messages = 0
        self.bytes = 0
        self.proposed_ms: dict[int, int] = {}
        """The proposal time of each height."""
        self.final_ms: dict[int, list[int]] = {}
        self.certificate: Certificate | None = None
        self._delay_ms = delay_ms
        self._order = count()
        self._heap: list[tuple[int, int, _Seat, bytes, Message | Input]] = []

    def run(self, views: int) -> None:
        """Run until every engine has passed ``views`` views."""
        for seat in self.seats:
            self._apply_effects(seat, seat.engine.start(self.now_ms))
            self._step(seat, WorkChanged(True))
        behind = {seat.keypair.public_key for seat in self.seats}
        while self._heap and behind:
            self.now_ms, _, seat, data, event = heapq.heappop(self._heap)
            if isinstance(event, TimerFired):
                if seat.timer_ms != self.now_ms:
                    continue
                seat.timer_ms = None
            self._step(seat, event, data)
            if seat.engine.view > views:
                behind.discard(seat.keypair.public_key)

    def _step(self, seat: _Seat, event: Message | Input, data: bytes = b"") -> None:
        begun_ns = process_time_ns()
        if isinstance(event, Vote):
            event = VoteArrived(data[:0], Vote.decode(data))
        elif isinstance(event, Certificate):
            event = CertificateArrived(data[:0], Certificate.decode(data))
        elif isinstance(event, Proposal):
            size = len(event.vote.encode())
            event = ProposalArrived(data[:0], Proposal(Block.decode(data[size:]), Vote.decode(data[:size])))
        effects = seat.engine.step(event, self.now_ms)
        seat.cpu_ns += process_time_ns() - begun_ns
        self._apply_effects(seat, effects)

    def _apply_effects(self, seat: _Seat, effects: Sequence[Effect]) -> None:
        for effect in effects:
            match effect:
                case Broadcast(message):
                    begun_ns = process_time_ns()
                    data = _bytes_of(message)
                    seat.cpu_ns += process_time_ns() - begun_ns
                    self.messages += len(self.seats) - 1
                    self.bytes += len(data) * (len(self.seats) - 1)
                    for other in self.seats:
                        if other is not seat:
                            self._at(self.now_ms + self._delay_ms, other, message, data)
                case CheckBlock(block):
                    self._at(self.now_ms, seat, BlockChecked(block.header.view, block.id, True))
                case BuildBlock(view, parent):
                    block = self._build(seat, view, parent)
                    self.proposed_ms[block.height] = self.now_ms
                    self._at(self.now_ms, seat, BlockBuilt(view, block))
                case SetTimer(at_ms):
                    seat.timer_ms = at_ms
                    if at_ms is not None:
                        self._at(max(at_ms, self.now_ms), seat, TimerFired())
                case Finalised(ref, certificate):
                    self.certificate = certificate
                    for height in range(seat.final_height + 1, ref.height + 1):
                        self.final_ms.setdefault(height, []).append(self.now_ms)
                    seat.final_height = ref.height
                case _:
                    pass  # Records, and blocks to execute: none of it is consensus.

    def _at(self, at_ms: int, seat: _Seat, event: Message | Input, data: bytes = b"") -> None:
        heapq.heappush(self._heap, (at_ms, next(self._order), seat, data, event))

    def _build(self, seat: _Seat, view: int, parent: BlockRef) -> Block:
        digests = (sha256(view.to_bytes(8, "big")).digest(),)
        header = Header(
            network_id=_NETWORK,
            epoch=0,
            view=view,
            height=parent.height + 1,
            parent=parent.id,
            time_ms=max(self.now_ms, parent.time_ms + 1),
            proposer=seat.keypair.public_key,
            batches_root=core.merkle_root(digests),
            parent_state_root=ZERO_HASH,
            parent_receipts_root=ZERO_HASH,
            validators_hash=self.validators.hash,
            protocol_version=FIRST_RULES,
        )
        return Block(header, digests)


def measure_views(validators: int, views: int, *, delay_ms: int = 10) -> Views:
    """Run ``validators`` Simplex engines for ``views`` views over links of constant delay, and return the costs.

    Raise ValueError for fewer than one validator or three views. Three are needed because a block becomes final only
    two views after its proposal.
    """
    if validators < 1 or views < 3 or delay_ms < 1:
        raise ValueError("at least one validator, three views and a delay of 1 ms are required")
    mesh = _Mesh(validators, delay_ms)
    mesh.run(views)
    heights = [height for height, times in sorted(mesh.final_ms.items()) if len(times) == validators]
    assert heights, "no block became final"
    assert mesh.certificate is not None
    delays = tuple((max(mesh.final_ms[height]) - mesh.proposed_ms[height]) / delay_ms for height in heights)
    batch_us, single_us = _certificate_us(mesh.certificate, mesh.validators)
    cpu_ns = sum(seat.cpu_ns for seat in mesh.seats)
    return Views(
        validators=validators,
        quorum=mesh.validators.quorum,
        views=views,
        delays=delays,
        cpu_us_per_view=cpu_ns / 1_000 / validators / views,
        messages_per_view=mesh.messages / views,
        bytes_per_view=mesh.bytes / views,
        certificate_batch_us=batch_us,
        certificate_single_us=single_us,
    )


def _certificate_us(certificate: Certificate, validators: Validators) -> tuple[float, float]:
    """Return the median microseconds to verify a certificate's signatures as a batch, and one by one."""
    votes = [
        Vote(certificate.epoch, certificate.view, VoteKind.FINALISE, certificate.block, signer, signature)
        for signer, signature in certificate.signatures
    ]
    batch, single = [], []
    for _ in range(9):
        begun_ns = process_time_ns()
        fault = find_certificate_fault(certificate, _NETWORK, validators, validators.quorum)
        between_ns = process_time_ns()
        valid = all(vote.is_valid(_NETWORK, validators) for vote in votes)
        single.append((process_time_ns() - between_ns) / 1_000)
        batch.append((between_ns - begun_ns) / 1_000)
        assert fault is None
        assert valid
    return median(batch), median(single)


def _bytes_of(message: Message) -> bytes:
    if isinstance(message, Proposal):
        return message.vote.encode() + message.block.encode()
    return message.encode()
