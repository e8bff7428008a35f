"""Visits the rows of other features that must follow a reorganisation (``Follower`` in ``market/feature.py``)."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing
from itertools import islice
from typing import Any, Final

from p2pledger.engine.ledger.books import Books, Row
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
from p2pledger.market.holdings.bulk_tasks import TaskBooks
from p2pledger.market.reading.asset_indexes import rows_in_asset
from p2pledger.market.reading.indexes import Index, is_complete
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import asset_text

_ROWS_PER_COST: Final = 32
"""The number of skipped rows that cost as much as one row that a follower visits."""


def _followers_of(catalogue: Catalogue, block: BlockContext, stage: Stage) -> list[Follower[Any]]:
    """Return the followers that update other features' rows in one stage of a reorganisation.

    Those of later rules versions come last, because an upgrade may take effect in the middle of a stage.
    """
    followers = (each for each in catalogue.reorganisation if isinstance(each, Follower) and each.stage is stage)
    in_force = (each for each in followers if each.gate is None or block.has(each.gate))
    return sorted(in_force, key=lambda each: each.gate.since if each.gate else 0)


def _index_for(catalogue: Catalogue, kind: type[Row], prefix: bytes) -> Index[Any] | None:
    found = (each for each in catalogue.asset_indexes if each.followed is kind and prefix.startswith(each.row_prefix))
    return next(found, None)


def _candidates(
    catalogue: Catalogue, books: Books, block: BlockContext, follower: Follower[Any], row: Reorganisation, limit: int
) -> Generator[tuple[bytes, bytes]]:
    """Yield the next encoded rows that a follower must visit. Use an index by asset if there is one, else scan all
    rows.
    """
    kind, asset, parent = follower.row, row.terms.asset, block.parent
    prefix = follower.prefix(asset) if follower.prefix else kind.prefix() if issubclass(kind, PartRow) else b""
    index = None if asset in prefix else _index_for(catalogue, kind, prefix)
    if index and parent is not None and isinstance(books, TaskBooks) and is_complete(Books(parent), index.gate):
        with books.as_found() as present:
            listed = rows_in_asset(index, parent, present, asset, row.after)
            yield from islice((each for each in listed if each[0].startswith(prefix)), limit)
    else:
        yield from books.scan_stored(kind.table, prefix, row.after or None, limit)


def run_followers(catalogue: Catalogue, books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    """Visit the next rows of the current follower that name the asset."""
    followers = _followers_of(catalogue, block, Stage[row.step.name])
    if row.follower >= len(followers):
        return next_step(row), 1
    follower, change, budget = followers[row.follower], Change(books, row.terms, row.circulating), page_size(block)
    kind, asset, limit = follower.row, change.asset, budget if follower.prefix else budget * _ROWS_PER_COST
    name, after, spent, read = asset_text(asset).encode(), row.after, 0, 0
    with closing(_candidates(catalogue, books, block, follower, row, limit)) as candidates:
        for key, stored in candidates:
            names_asset = follower.prefix is not None or asset in key or asset in stored or name in stored
            if names_asset and not change.is_skipped(books, kind, key):
                spent += 1
                if (found := books.row(kind, key)) is not None and follower.visit(books, block, change, key, found):
                    return replace(row, after=after), budget
            after, read = key, read + 1
            if spent and (spent := max(spent, books.rows_written() // 4)) >= budget:
                return replace(row, after=after), spent
    row = replace(row, after=after) if read == limit else replace(row, follower=row.follower + 1, after=b"")
    return row, spent + read // _ROWS_PER_COST
