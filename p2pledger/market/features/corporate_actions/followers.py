"""Visits the rows of other features that must follow a reorganisation (``Follower`` in ``market/feature.py``)."""

from __future__ import annotations

from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import PartRow
from p2pledger.market.conditions.reorganisations import (
    Change,
)
from p2pledger.market.feature import Catalogue, Follower, Stage
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_steps import (
    Progress,
    next_step,
    page_size,
)
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import asset_text

_ROWS_PER_COST: Final = 32
"""So many rows that a follower need not visit cost as much as one that it does."""


def _followers_of(catalogue: Catalogue, place: BlockContext, stage: Stage) -> list[Follower[Any]]:
    """Return the followers of a stage. An upgrade only appends to them, because it may come in mid-stage."""
    followers = (each for each in catalogue.reorganisation if isinstance(each, Follower) and each.stage is stage)
    in_force = (each for each in followers if each.gate is None or place.has(each.gate))
    return sorted(in_force, key=lambda each: each.gate.since if each.gate else 0)


def run_followers(catalogue: Catalogue, books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    """Visit the next rows of the current follower that name the asset."""
    followers = _followers_of(catalogue, place, Stage[row.step.name])
    if row.follower >= len(followers):
        return next_step(row), 1
    follower, change, budget = followers[row.follower], Change(books, row.terms, row.circulating), page_size(place)
    kind, asset, limit = follower.row, change.asset, budget * _ROWS_PER_COST
    if follower.prefix is not None:
        prefix, limit = follower.prefix(asset), budget
    else:
        prefix = kind.prefix() if issubclass(kind, PartRow) else b""
    page, after, spent = books.stored(kind.table, prefix, row.after or None, limit), row.after, 0
    name = asset_text(asset).encode()
    for key, stored in page:
        names_asset = follower.prefix is not None or asset in key or asset in stored or name in stored
        if names_asset and not change.is_skipped(books, kind, key):
            spent += 1
            if (found := books.row(kind, key)) is not None and follower.visit(books, place, change, key, found):
                return replace(row, after=after), budget
        after = key
        if spent and (spent := max(spent, books.rows_written() // 4)) >= budget:
            return replace(row, after=after), spent
    cost = spent + len(page) // _ROWS_PER_COST
    return (
        replace(row, after=after) if len(page) == limit else replace(row, follower=row.follower + 1, after=b"")
    ), cost
