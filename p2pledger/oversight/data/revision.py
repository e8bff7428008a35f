"""Revises the cached open trades of an earlier height, so that only the trades that later blocks touched are derived.

A trade's rows follow from its *family*: the original instruction, with its parts, allocations and novated sides. They
also name the owners of its accounts. So the rows stay as they are, but for their height and time, unless

    a row of the family has changed         the whole family is derived again
    the trade has settled in part           likewise, since a reorganisation of its security may convert the parts
    an account has another owner or name    all trades are derived again. New accounts do not count

The rows are in the order of their ``POSITION``, the identifier of the trade's first open instruction.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

import pyarrow
import pyarrow.compute
import pyarrow.parquet

from p2pledger.engine.ledger.tables import Party, Table
from p2pledger.market.conditions.parties import SubAccount
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.oversight.data.arrow import batch_of, schema_of
from p2pledger.oversight.data.source import Source, pages
from p2pledger.oversight.data.tables import POSITION, DataTable
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.period import reading_at

_MAX_CHANGED: Final = 100_000
"""The limit on the changed instructions, and thus on the memory of a revision."""
_FEW_CHANGED: Final = 1_000
_COST: Final = 3
"""To revise a trade costs about as much as to derive this many in bulk."""


def revise(
    table: DataTable, source: Source, earlier: pyarrow.parquet.ParquetFile, since: int
) -> Iterator[pyarrow.RecordBatch] | None:
    """Return the ``stored_rows`` of the open trades, given those of the height ``since``.

    Return None if all have to be derived again, or if that is faster.
    """
    if source.scope is not None or _has_new_owners(source, since):
        return None
    changed = _changed_instructions(source, since)
    if changed is None:
        return None
    for batch in earlier.iter_batches(table.page, columns=["status", POSITION.name], use_threads=False):
        in_part = batch.filter(pyarrow.compute.equal(batch["status"], "partly_settled"))
        changed.update(map(bytes.fromhex, in_part[POSITION.name].to_pylist()))
    existing = source.index.rows_at(Table.INSTRUCTIONS, changed, since)
    if len(existing) > max(_FEW_CHANGED, earlier.metadata.num_rows // _COST):
        return None
    touched = _families(source, since, sorted(existing), sorted(changed))
    rows = pages(table.stored_rows(source.among(touched)), table.page)
    batches = (batch_of(table.stored_columns, page) for page in rows)
    derived = pyarrow.Table.from_batches(batches, schema_of(table.stored_columns))
    return _merge(_untouched(table, source, earlier, touched), derived)


def _has_new_owners(source: Source, since: int) -> bool:
    """Return whether an account that existed at the height ``since`` has another owner, customer or name now."""
    index, heights = source.index, (since + 1, source.selection.last)
    owned = (key for _, key, _ in index.rows_between(Table.OWNERS, *heights))
    managed = (key[1:33] for _, key, _ in index.rows_between(SubAccount.table, *heights, SubAccount.prefix()))
    renamed = (
        key
        for _, key, row in index.rows_between(Table.PARTIES, *heights)
        if _name_in(row) != _name_in(index.row(Table.PARTIES, key, since))
    )
    return any(index.rows_at(Table.ACCOUNTS, set(page), since) for page in pages(chain(owned, managed, renamed)))


def _name_in(party: bytes | None) -> str | None:
    return None if party is None else Party.decode(party).name


def _changed_instructions(source: Source, since: int) -> set[bytes] | None:
    """Return the instructions whose rows have changed above the height ``since``; None if there are too many."""
    changed = set[bytes]()
    for table, prefix in (Table.INSTRUCTIONS, b""), (Table.LEGS, b""), (Pieces.table, Pieces.prefix()):
        for _, key, _ in source.index.rows_between(table, since + 1, source.selection.last, prefix):
            changed.add(key[len(prefix) :][:32])
            if len(changed) > _MAX_CHANGED:
                return None
    return changed


def _families(source: Source, since: int, existing: list[bytes], changed: list[bytes]) -> list[bytes]:
    """Return the families of the ``changed`` instructions that are open, or were ``existing`` at ``since``."""
    past = source.past
    scope = past.reader(past.node_key)
    before, now = (Instructions(past, reading_at(past, height, scope)) for height in (since, source.selection.last))
    principals = (
        each if each.row.is_principal else before.latest(each.row.pair, since, since)
        for each in before.existing(existing)
    )
    members = set[bytes]()
    for found in chain(now.open(changed), filter(None, principals)):
        if found.key not in members:
            members.update(now.family_of(found))
    return sorted(members)


def _untouched(
    table: DataTable, source: Source, earlier: pyarrow.parquet.ParquetFile, touched: list[bytes]
) -> Iterator[pyarrow.RecordBatch]:
    """Yield the earlier rows of the other trades, with the source's last height and its time."""
    identifiers, height = pyarrow.array([each.hex() for each in touched], pyarrow.string()), source.selection.last
    for batch in earlier.iter_batches(table.page, use_threads=False):
        kept = batch.filter(pyarrow.compute.invert(pyarrow.compute.is_in(batch["trade_id"], identifiers)))
        for at, value in enumerate((height, source.time_at(height))):
            field = kept.schema.field(at)
            kept = kept.set_column(at, field, pyarrow.repeat(pyarrow.scalar(value, field.type), kept.num_rows))
        if kept.num_rows:
            yield kept


def _merge(kept: Iterator[pyarrow.RecordBatch], derived: pyarrow.Table) -> Iterator[pyarrow.RecordBatch]:
    """Merge rows by their position. Arrow's sort is stable, so the rows of one trade keep their order."""
    for batch in kept:
        is_due = pyarrow.compute.less(derived[POSITION.name], batch[POSITION.name][-1])
        due, derived = derived.filter(is_due), derived.filter(pyarrow.compute.invert(is_due))
        if due.num_rows:
            both = pyarrow.concat_tables([pyarrow.Table.from_batches([batch]), due])
            yield from both.sort_by(POSITION.name).combine_chunks().to_batches()
        else:
            yield batch
    yield from derived.to_batches()
