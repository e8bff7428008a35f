"""How a block became final: who signed it, when this node saw each step, and how late proposals arrive here."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.deferred import dataclass
from p2pledger.server.timings import read_timing
from p2pledger.web.read_context import Look
from p2pledger.web.resources import Limit, Resource, read

__all__ = ["RESOURCES", "Step", "VoteLine", "steps_of", "votes_of"]


@dataclass(frozen=True, slots=True)
class Step:
    """``step``: batched (this node held the transaction), ordered (the time of the block, by its proposer's clock),
    accepted (this node has checked the block), notarised or final. Steps without a known time are left out."""

    step: str
    time_ms: int


@dataclass(frozen=True, slots=True)
class VoteLine:
    """``has_signed``: its vote is in the finalisation kept here. That closes with the first quorum, so a validator
    without a vote in it may only have been slower."""

    name: str
    weight: int
    has_signed: bool


@dataclass(frozen=True, slots=True)
class Delay:
    """Of ``count`` blocks, in seconds."""

    count: int
    median_s: float
    p90_s: float


@dataclass(frozen=True, slots=True)
class NodeLine:
    """``signed``: finalisations with its vote. ``delay``: from the time of its blocks until this node accepted them,
    which includes the difference of their clocks."""

    name: str
    proposed: int
    signed: int
    delay: Delay | None


@dataclass(frozen=True, slots=True)
class Activity:
    """``finality``: from the time of a block until ``node`` knew it final."""

    node: str
    blocks: int
    finalisations: int
    finality: Delay | None
    lines: tuple[NodeLine, ...]


def steps_of(look: Look, header: Header, batch: int | None = None) -> tuple[Step, ...]:
    """The steps of a block; with ``batch``, those of a transaction in its batch of that number."""
    seen = read_timing(look.directory, header.height, header.id)
    times = {
        "batched": seen.batches_ms[batch] if batch is not None and batch < len(seen.batches_ms) else 0,
        "ordered": header.time_ms,
        "accepted": seen.accepted_ms,
        "notarised": seen.notarised_ms,
        "final": seen.final_ms,
    }
    return tuple([Step(step, time_ms) for step, time_ms in times.items() if time_ms])


def votes_of(look: Look, header: Header) -> tuple[VoteLine, ...]:
    """Empty where a later block made this one final, a restart has replaced its epoch's set, or nobody votes."""
    data = look.past.finals.certificate(VoteKind.FINALISE, header.id)
    if data is None:
        return ()
    signers = Certificate.decode(data).signers
    validators = look.read.books.validators_in_force(header.epoch)
    seats = validators.members if validators.hash == header.validators_hash else ()
    return tuple([VoteLine(seat.name, seat.weight, number in signers) for number, seat in enumerate(seats)])


def activity(look: Look, limit: Limit = 200) -> Activity:
    """What each validator did in the latest blocks, and the delay from each of them to this node."""
    heights = range(max(look.past.first_height, look.height - limit + 1), look.height + 1)
    proposed, signed, finalisations = Counter[str](), Counter[str](), 0
    delays_ms: defaultdict[str, list[int]] = defaultdict(list)
    busy: list[tuple[str, int, int]] = []
    empty: list[tuple[str, int, int]] = []
    for height in heights:
        block = look.block(height)
        header = block.header
        name, votes = look.validator(header.proposer), votes_of(look, header)
        proposed[name] += 1
        signed.update(vote.name for vote in votes if vote.has_signed)
        finalisations += bool(votes)
        seen = read_timing(look.directory, height, header.id)
        was_fetched_later = look.past.genesis.engine == "simplex" and not seen.notarised_ms
        if seen.accepted_ms and not was_fetched_later:
            sample = name, seen.accepted_ms - header.time_ms, seen.final_ms - header.time_ms
            (busy if block.digests else empty).append(sample)
    # After a halt or a jump of the clocks, empty blocks with old timestamps catch up. They measure no delay.
    samples = busy or empty
    for name, delay_ms, _ in samples:
        delays_ms[name].append(delay_ms)
    finality_ms = [each for *_, each in samples]
    seats = look.read.books.validators_in_force(look.block(look.height).header.epoch).members
    names = sorted({*proposed, *(seat.name for seat in seats)})
    lines = [NodeLine(name, proposed[name], signed[name], _delay(delays_ms[name])) for name in names]
    return Activity(look.node, len(heights), finalisations, _delay(finality_ms), tuple(lines))


def _delay(samples_ms: list[int]) -> Delay | None:
    ordered, count = sorted(samples_ms), len(samples_ms)
    return Delay(count, ordered[count // 2] / 1_000, ordered[count * 9 // 10] / 1_000) if count else None


RESOURCES: Final[tuple[Resource, ...]] = (read("/validators/activity", activity, "Network"),)
