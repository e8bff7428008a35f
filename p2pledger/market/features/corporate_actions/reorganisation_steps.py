"""What the steps of a reorganisation share: their order, their page size, and the lapse."""

from __future__ import annotations

from typing import Final, TypeAlias

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, shortened
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
)
from p2pledger.market.holdings.buckets import Bucket, Spot, amount_in
from p2pledger.primitives.frozen_records import replace

PAGE: Final = 128
_VOLUNTARY_SKIPS: Final = frozenset(
    {Step.CANCEL, Step.COUNT_POSITIONS, Step.PREPARE, Step.CONVERT_POSITIONS, Step.RESTATE, Step.FOLLOW}
)

Progress: TypeAlias = tuple[Reorganisation, int]
"""The row after a page of work, and the cost."""


def page_size(place: BlockContext) -> int:
    return min(PAGE, place.spec.parameters.due_per_block)


def next_step(row: Reorganisation) -> Reorganisation:
    step = Step(row.step + 1)
    while step in _VOLUNTARY_SKIPS and not row.terms.is_mandatory:
        step = Step(step + 1)
    return replace(row, step=step, follower=0, after=b"", seen=0)


def lapse(row: Reorganisation, reason: str) -> Reorganisation:
    return replace(row, step=Step.RETURN_ELECTIONS, follower=0, after=b"", seen=0, lapsed=shortened(reason))


def funding_in(books: Books, row: Reorganisation, asset: bytes) -> int:
    return amount_in(books, asset, row.terms.by, Spot(Bucket.PAID_IN, row.terms.id))
