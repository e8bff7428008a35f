"""Helpers for the steps of a reorganisation: their order, their page size, the funding, and the lapse."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Credit
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
    Total,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.codec import encode_big_integer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket

PAGE: Final = 128
_VOLUNTARY_SKIPS: Final = frozenset(
    {Step.CANCEL, Step.COUNT_POSITIONS, Step.PREPARE, Step.CONVERT_POSITIONS, Step.RESTATE, Step.FOLLOW}
)
_CANCELLING_LAST: Final = {Step.CHECK: Step.VET_ELECTIONS, Step.FUND: Step.CANCEL, Step.CANCEL: Step.PREPARE}

type Progress = tuple[Reorganisation, int]
"""The result of one page of a step: the updated reorganisation, and the cost of the page."""


def page_size(block: BlockContext) -> int:
    return min(PAGE, block.spec.parameters.due_per_block)


def next_step(row: Reorganisation) -> Reorganisation:
    step = _CANCELLING_LAST[row.step] if row.cancels_last and row.step in _CANCELLING_LAST else Step(row.step + 1)
    row = replace(row, step=step, follower=0, after=b"", seen=0, merged=0)
    return next_step(row) if step in _VOLUNTARY_SKIPS and not row.terms.is_mandatory else row


def lapse(row: Reorganisation, reason: str) -> Reorganisation:
    return replace(row, step=Step.RETURN_ELECTIONS, follower=0, after=b"", seen=0, lapsed=truncate_rule_name(reason))


def funding_in(books: Books, row: Reorganisation, asset: bytes) -> int:
    return amount_in(books, asset, row.terms.by, Spot(Bucket.PAID_IN, row.terms.id))


def needing(row: Reorganisation, credits: Iterable[Credit]) -> Reorganisation:
    """Return the reorganisation with these credits added to the funding that its announcing account must provide."""
    needs = Counter({each.asset: int.from_bytes(each.amount, "big") for each in row.needs})
    for credit in credits:
        needs[credit.asset] += credit.amount
    return replace(
        row, needs=tuple(Total(asset, encode_big_integer(amount)) for asset, amount in sorted((+needs).items()))
    )


def add_needs(books: Books, identifier: bytes, credits: Iterable[Credit]) -> None:
    """Add to a reorganisation's required funding the outturns of a claim that is not a position.

    Followers of ``Stage.FUND`` call this.
    """
    put_reorganisation(books, needing(require_reorganisation(books, identifier), credits))
