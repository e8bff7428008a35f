"""The capacity view: block limits, utilisation, validators' attestations and resulting decisions."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.attestations import PERIOD_MS, current_period
from p2pledger.engine.ledger.capacity import block_limits
from p2pledger.engine.ledger.parameters_in_force import parameters_by_name
from p2pledger.market.conditions.parameter_changes import CHANGEABLE
from p2pledger.market.features.validators.elastic import DecisionRow, Finding, attestations
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.capacity import AttestationLine, Capacity, CapacityDecision, ParameterLine
from p2pledger.primitives.codec import Fields

_WHY: Final = {
    Finding.TOO_FEW_ATTESTED: "too few validators attested",
    Finding.SLOW: "latency above the dead band",
    Finding.FULL_AND_FAST: "blocks full and fast",
    Finding.IN_DEAD_BAND: "latency within the dead band",
    Finding.NOT_FULL: "too few blocks full",
}


def capacity(read: Reading, fields: Fields) -> Capacity:
    """The capacity of the next block, and the state of elastic capacity."""
    limits, period, values = block_limits(read.version), current_period(read.books), parameters_by_name(read.books)
    attested = attestations(read.books, read.block) if limits.is_elastic else []
    lines = [AttestationLine(seat.name, seat.weight, latency_ms) for seat, latency_ms in attested]
    return Capacity(
        limits.size_bytes,
        limits.work,
        limits.is_elastic,
        period.height,
        period.time_ms + PERIOD_MS if period.height else 0,
        period.blocks,
        period.full_blocks,
        period.percent_sum // max(1, period.blocks),
        tuple(sorted(lines, key=lambda line: line.validator)),
        tuple(_decision(key, row) for key, row in read.books.rows(DecisionRow))[::-1],
        tuple(ParameterLine(name, values[name]) for name in CHANGEABLE if name in values),
    )


def _decision(key: bytes, row: DecisionRow) -> CapacityDecision:
    before, after, why = row.before_bytes, row.after_bytes, _WHY[row.finding]
    action = "raise" if after > before else "lower" if after < before else "hold"
    if after == before and row.finding in (Finding.SLOW, Finding.FULL_AND_FAST):
        why += ", but at the voted bound"
    height = int.from_bytes(key[1:9], "big")
    return CapacityDecision(
        height, row.time_ms, action, why, before, after, row.blocks, row.full_blocks, row.latency_ms
    )
