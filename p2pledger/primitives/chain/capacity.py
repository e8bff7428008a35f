"""Validators' attestations for elastic capacity, and the response about capacity (docs/operating/capacity.md)."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.field_types import PublicKey
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import Operation, within

MAX_LATENCY_MS: Final = 86_400_000


@dataclass(frozen=True, slots=True)
class AttestLatency(Operation):
    """Reports a validator's block latency in the period that began at height ``period``. Signed by the node key
    ``validator``. Nodes send it automatically.
    """

    code: ClassVar[int] = 25
    rules_version: ClassVar[int] = 4
    article = ArticleTerms(11, "validators attest their latency", fixed=True)
    command = Command("network validators attest-latency", "Report a validator's block latency.")
    work = Work(400)
    runs_in_stop = True
    is_urgent = True

    validator: PublicKey
    """The validator's node key."""
    period: int
    """The height at which the current period began; 0 if capacity is not elastic."""
    latency_ms: Annotated[int, within(1, MAX_LATENCY_MS)]
    """The median block latency, in milliseconds."""


@dataclass(frozen=True, slots=True)
class ParameterLine:
    name: str
    value: int


@dataclass(frozen=True, slots=True)
class AttestationLine:
    """A validator's latency report for the current capacity period. ``latency_ms`` is 0 if it has sent none."""

    validator: str
    weight: int
    latency_ms: int


@dataclass(frozen=True, slots=True)
class CapacityDecision:
    """The decision on block capacity at the end of a period.

    ``action`` is raise, lower or hold. ``latency_ms`` is 0 if too few validators reported their latency.
    """

    height: int
    time_ms: int
    action: str
    why: str
    before_bytes: int
    after_bytes: int
    blocks: int
    full_blocks: int
    latency_ms: int


@dataclass(frozen=True, slots=True)
class Capacity:
    """The capacity of the next block, and the parameters that a vote may change. A ``block_work`` of 0 is unlimited.

    The fields from ``period_height`` to ``attestations`` describe the current period, and are empty unless capacity is
    elastic. ``decisions`` are the latest ones, newest first.
    """

    block_bytes: int
    block_work: int
    is_elastic: bool
    period_height: int
    period_ends_ms: int
    blocks: int
    full_blocks: int
    mean_fullness_percent: int
    attestations: tuple[AttestationLine, ...]
    decisions: tuple[CapacityDecision, ...]
    parameters: tuple[ParameterLine, ...]
