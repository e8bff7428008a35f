"""Elastic capacity: ``block_bytes`` follows attested latency, within voted bounds.

The ledger counts the blocks of a *period* and keeps each validator's latest attestation for it. The first block at
least ten minutes after its start ends it, by the first line that applies:

    more than f of the weight has not attested                                 hold
    the weighted median is above the objective plus the dead band              lower by a factor
    it is below the objective less the band, and 80 % of blocks 80 % full      raise by a step
    otherwise                                                                  hold

With at most f missing, honest validators are a majority of the attesters, so the median lies between two honest values.
No task is scheduled for a period's end: an idle network decides in its next block, on the same data.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import accumulate
from typing import ClassVar, Final

from p2pledger import core
from p2pledger.engine.ledger.attestations import PERIOD_MS, Attested, Period, current_period
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.capacity import compute_block_limits
from p2pledger.engine.ledger.parameters_in_force import KEYS, CapacityTerms, parameters_and_terms
from p2pledger.engine.ledger.tables import ParameterRow, PartRow, Table
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.reasons import Reason

_FULL_PERCENT: Final = 80
"""The threshold for raising capacity, in percent: at least this share of blocks must each be at least this full."""
_DECISIONS_KEPT: Final = 12


class Finding(IntEnum):
    """The conclusion drawn from one period."""

    TOO_FEW_ATTESTED = 0
    SLOW = 1
    FULL_AND_FAST = 2
    IN_DEAD_BAND = 3
    NOT_FULL = 4


@dataclass(frozen=True, slots=True)
class DecisionRow(PartRow):
    """The outcome of one of the latest periods of elastic capacity, keyed by height."""

    table: ClassVar[Table] = Table.CAPACITY
    kind: ClassVar[int] = 3

    time_ms: int
    finding: Finding
    before_bytes: int
    after_bytes: int
    blocks: int
    full_blocks: int
    latency_ms: int


class AttestLatencyRule:
    """Records a validator's block latency, replacing its earlier attestation.

    who may     a validator of the current epoch
    signed by   the account of its node key
    needs       the height at which the current period began, or 0 if capacity is not elastic
    changes     its attestation
    refuses     not_permitted, wrong_time
    """

    def must_sign(self, books: Books, operation: AttestLatency) -> Iterator[bytes]:
        yield account_of_key(operation.validator)

    def execute(self, books: Books, operation: AttestLatency, block: BlockContext) -> None:
        if books.validators_in_force(block.spec.epoch_of(block.height)).signer_index(operation.validator) is None:
            raise Refused(Reason.NOT_PERMITTED, "validators attest their latency")
        if operation.period != current_period(books).height:
            raise Refused(Reason.WRONG_TIME, "an attestation is about the present period")
        row = Attested(operation.latency_ms)
        books.put(Attested, Attested.key(operation.validator), row)
        books.report_entries.append(row)


def attestations(books: Books, block: BlockContext) -> list[tuple[Validator, int]]:
    """Return each validator with the latency that it has attested; 0 if it has not."""
    seats = books.validators_in_force(block.spec.epoch_of(block.height)).members
    return [(seat, (books.row(Attested, Attested.key(seat.key)) or Attested(0)).latency_ms) for seat in seats]


def weighted_median(attested: Sequence[tuple[int, int]]) -> int:
    """Return the weighted median of (latency, weight) pairs, or 0 if more than f of the weight has not attested.

    There is a pair for every validator, in which a latency of 0 means none.

    Between two middle values the higher one counts.
    """
    given = sorted(pair for pair in attested if pair[0])
    total, present = sum(weight for _, weight in attested), sum(weight for _, weight in given)
    if total - present > (total - 1) // 3:
        return 0
    sums = accumulate(weight for _, weight in given)
    return next(latency_ms for (latency_ms, _), up_to in zip(given, sums, strict=True) if 2 * up_to > present)


def decide(terms: CapacityTerms, size_bytes: int, period: Period, latency_ms: int) -> tuple[Finding, int]:
    """Return the finding for a period with this median latency, and the next ``block_bytes``."""
    if not latency_ms:
        return Finding.TOO_FEW_ATTESTED, size_bytes
    if latency_ms > terms.latency_objective_ms + terms.latency_band_ms:
        return Finding.SLOW, max(terms.elastic_min_bytes, size_bytes * terms.elastic_lower_percent // 100)
    if 100 * period.full_blocks < _FULL_PERCENT * period.blocks:
        return Finding.NOT_FULL, size_bytes
    if latency_ms >= terms.latency_objective_ms - terms.latency_band_ms:
        return Finding.IN_DEAD_BAND, size_bytes
    return Finding.FULL_AND_FAST, min(terms.elastic_max_bytes, size_bytes + terms.elastic_step_bytes)


def count_block(parent: Readable, branch: core.Branch, block: BlockContext, size_bytes: int, work: int) -> None:
    """Count a block at its end, and end the period if its time is over."""
    before = parameters_and_terms(parent)
    if not before[1].elastic and branch.get(Table.PARAMETERS, KEYS["elastic"]) is None:
        return
    parameters, terms = parameters_and_terms(branch)
    if not before[1].elastic and not terms.elastic:
        return
    books, limits = Books(branch), compute_block_limits(*before)
    old, fresh = current_period(books), Period(block.height, block.time_ms)
    if not old.height or terms != before[1] or compute_block_limits(parameters, terms) != limits:
        # A vote has changed the capacity, so the measurements so far are obsolete.
        _begin(books, fresh if terms.elastic else None)
    else:
        percent = limits.fullness_percent(size_bytes, work)
        full_blocks = old.full_blocks + (percent >= _FULL_PERCENT)
        period = Period(old.height, old.time_ms, old.blocks + 1, full_blocks, old.percent_sum + percent)
        books.put(Period, Period.key(), period)
        if block.time_ms >= period.time_ms + PERIOD_MS:
            _end(books, block, terms, limits.size_bytes, period)
            _begin(books, fresh)
    books.post(branch)


def _begin(books: Books, period: Period | None) -> None:
    books.put(Period, Period.key(), period)
    for key, _ in list(books.rows(Attested)):
        books.put(Attested, key, None)


def _end(books: Books, block: BlockContext, terms: CapacityTerms, size_bytes: int, period: Period) -> None:
    latency_ms = weighted_median([(attested, seat.weight) for seat, attested in attestations(books, block)])
    finding, next_bytes = decide(terms, size_bytes, period, latency_ms)
    books.put(ParameterRow, KEYS["block_bytes"], ParameterRow(next_bytes))
    row = DecisionRow(block.time_ms, finding, size_bytes, next_bytes, period.blocks, period.full_blocks, latency_ms)
    books.put(DecisionRow, DecisionRow.key(block.height.to_bytes(8, "big")), row)
    for key, _ in list(books.rows(DecisionRow))[:-_DECISIONS_KEPT]:
        books.put(DecisionRow, key, None)
