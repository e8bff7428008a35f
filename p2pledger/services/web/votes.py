"""The finalisation of blocks: their signers, the time of each step at this node, and the delays of proposals."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

from p2pledger.engine.server.observability.timings import read_timing
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.deferred import dataclass
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, read

_CATCHING_UP_MS: Final = 60_000
"""Empty blocks with older timestamps are catching up after a halt or a clock jump, and do not count as delays."""


@dataclass(frozen=True, slots=True)
class Step:
    """A step towards finality, with its time.

    ``step`` is batched (this node held the transaction), ordered (the block's timestamp, by its proposer's clock),
    accepted (this node validated the block), notarised or final. Steps without a known time are left out.
    """

    step: str
    time_ms: int


@dataclass(frozen=True, slots=True)
class VoteLine:
    """One validator's vote on a block.

    ``has_signed``: its vote is in this node's finalisation certificate. A certificate is complete at the first
    quorum, so a missing vote may only have been late.
    """

    name: str
    weight: int
    has_signed: bool


@dataclass(frozen=True, slots=True)
class Delay:
    """Percentiles over ``count`` blocks, in seconds."""

    count: int
    median_s: float
    p90_s: float


@dataclass(frozen=True, slots=True)
class NodeLine:
    """One validator's recent activity.

    ``signed`` counts the certificates with its vote. ``delay`` runs from the timestamp of its blocks until this node
    validated them, and includes clock skew.
    """

    name: str
    proposed: int
    signed: int
    delay: Delay | None


@dataclass(frozen=True, slots=True)
class Activity:
    """The validators' activity. ``finality`` runs from a block's timestamp until ``node`` saw it final."""

    node: str
    blocks: int
    finalisations: int
    finality: Delay | None
    lines: tuple[NodeLine, ...]


def steps_of(context: ReadContext, header: Header, batch: int | None = None) -> tuple[Step, ...]:
    """Return a block's steps towards finality; with ``batch``, those of a transaction in the batch of that number."""
    seen = read_timing(context.directory, header.height, header.id)
    times = {
        "batched": seen.batches_ms[batch] if batch is not None and batch < len(seen.batches_ms) else 0,
        "ordered": header.time_ms,
        "accepted": seen.accepted_ms,
        "notarised": seen.notarised_ms,
        "final": seen.final_ms,
    }
    steps = [Step(step, time_ms) for step, time_ms in times.items() if time_ms]
    if times["batched"] > times["ordered"] > 0:  # This node got the batch only after the leader had proposed it.
        steps[:2] = reversed(steps[:2])
    return tuple(steps)


def votes_of(context: ReadContext, header: Header) -> tuple[VoteLine, ...]:
    """Return each validator's vote on a block.

    It is empty if a descendant finalised the block, a restart replaced its epoch's set, or the engine has no votes.
    """
    data = context.past.finals.certificate(VoteKind.FINALISE, header.id)
    if data is None:
        return ()
    signers = Certificate.decode(data).signers
    validators = context.read.books.validators_in_force(header.epoch)
    seats = validators.members if validators.hash == header.validators_hash else ()
    return tuple([VoteLine(seat.name, seat.weight, number in signers) for number, seat in enumerate(seats)])


def activity(context: ReadContext, limit: Limit = 200) -> Activity:
    """The proposals and votes of each validator in the latest blocks, and its delay to this node."""
    heights = range(max(context.past.first_height, context.height - limit + 1), context.height + 1)
    proposed, signed, finalisations = Counter[str](), Counter[str](), 0
    delays_ms: defaultdict[str, list[int]] = defaultdict(list)
    finality_ms = []
    for height in heights:
        block = context.block(height)
        header = block.header
        name, votes = context.validator(header.proposer), votes_of(context, header)
        proposed[name] += 1
        signed.update(vote.name for vote in votes if vote.has_signed)
        finalisations += bool(votes)
        seen = read_timing(context.directory, height, header.id)
        was_fetched_later = context.past.genesis.engine == "simplex" and not seen.notarised_ms
        is_catching_up = not block.digests and seen.accepted_ms - header.time_ms > _CATCHING_UP_MS
        if seen.accepted_ms and not was_fetched_later and not is_catching_up:
            delays_ms[name].append(seen.accepted_ms - header.time_ms)
            finality_ms.append(seen.final_ms - header.time_ms)
    seats = context.read.books.validators_in_force(context.block(context.height).header.epoch).members
    names = sorted({*proposed, *(seat.name for seat in seats)})
    lines = [NodeLine(name, proposed[name], signed[name], _delay(delays_ms[name])) for name in names]
    return Activity(context.node, len(heights), finalisations, _delay(finality_ms), tuple(lines))


def _delay(samples_ms: list[int]) -> Delay | None:
    ordered, count = sorted(samples_ms), len(samples_ms)
    return Delay(count, ordered[count // 2] / 1_000, ordered[count * 9 // 10] / 1_000) if count else None


RESOURCES: Final[tuple[Resource, ...]] = (read("/validators/activity", activity, "Network"),)
