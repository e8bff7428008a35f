"""Brings an index of format 2 or 5 to the present format, in the one transaction in which it is opened.

The history stays in its tables (``legacy_layer.py``). Only the newest state is copied, as the first base of each
table's runs. The time taken therefore depends on the size of the state and not of the history, no block is needed, and
a crash leaves the old file.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from p2pledger import core
from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.history import marks
from p2pledger.market.history.packed import SUBTREES, places_of
from p2pledger.market.history.subtrees import single_subtrees
from p2pledger.market.index.legacy_layer import ADDED_TABLES, LegacyLayer
from p2pledger.market.index.queries import Queries
from p2pledger.market.index.run_writer import RunWriter


def upgrade(queries: Queries, found_format: int, runs: RunWriter) -> None:
    if found_format == 2:
        _to_format_5(queries)
    [(height,)] = queries.rows("SELECT coalesce(max(height), -1) FROM blocks")
    queries.rows("INSERT INTO meta VALUES ('migrated', ?)", height)
    legacy = LegacyLayer(queries)
    segments = legacy.newest_segments()
    for table, segment, versions in segments:
        keys = 16 * versions if table == SUBTREES else versions
        runs.write_run(table, height, height, _records(table, legacy.current(segment)), keys, is_base=True)
    _add_prefix_marks(queries, {table for table, _, _ in segments})


def _to_format_5(queries: Queries) -> None:
    """Upgrade to format 5, without headers and marks. ``migration.py`` adds business causes later, from the blocks."""
    for statement in (
        *(f"CREATE TABLE {table}" for table in ADDED_TABLES),
        "CREATE INDEX entries_by_height ON entries (height)",
        "CREATE INDEX executions_by_height ON executions (height)",
        "INSERT INTO segments SELECT tbl, tbl, -1, count(*) FROM rows GROUP BY tbl",
        "ALTER TABLE entries ADD COLUMN causes BLOB",
        "INSERT INTO meta SELECT 'explained', 0 FROM entries LIMIT 1",
    ):
        queries.rows(statement)


def _records(table: int, pages: Iterable[list[tuple[bytes, int, bytes]]]) -> Iterator[bytes]:
    for page in pages:
        yield b"".join(
            [
                core.pack_record(own_key, height, value)
                for key, height, row in page
                for own_key, value in (single_subtrees(key, row) if table == SUBTREES else [(key, row)])
            ]
        )


def _add_prefix_marks(queries: Queries, used: set[int]) -> None:
    """Add the search keys that find retired records by the first digits of their identifiers.

    Format 5 stored these for only one kind of record in each table.
    """
    retiring = {each.row.table for each in CATALOGUE.retentions}
    tables = {table for table in used & retiring if len(marks.PREFIXES.get(table, ())) > 1}
    sql = "SELECT height, retirement FROM headers WHERE height > ? AND length(retirement) ORDER BY height LIMIT 16"
    height = -1
    while tables and (blocks := queries.rows(sql, height)):
        for height, evidence in blocks:
            retired = (place for place in marks.decode_retirement(evidence)[1] if place[0] in tables)
            if places := places_of([mark for place in retired for mark in marks.prefix_marks(*place)], height):
                queries.rows("INSERT INTO gathered VALUES (?, ?)", -height, places)  # The block may have a row.
