"""Brings the tables of a data set up to a height, in rounds that each stay within one day (UTC)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from tempfile import TemporaryFile, gettempdir
from typing import Final

from p2pledger.engine.ledger.tables import Account
from p2pledger.market.index.past import Past
from p2pledger.market.reading.readers import Reader
from p2pledger.oversight.data import formats
from p2pledger.oversight.data.columns import SCHEMA_VERSION, Row
from p2pledger.oversight.data.data_set import DataSet, Description, heights_in
from p2pledger.oversight.data.destination import StoreUnavailable
from p2pledger.oversight.data.export import file_name, notes_of
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES, DataTable
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.storage import Pruned
from p2pledger.primitives.text.dates import DAY_MS, day_text


@dataclass(frozen=True, slots=True)
class Written:
    """An export's notice of a new file at ``path`` in the data set, with the rows of heights ``first`` to ``last``."""

    table: str
    path: str
    first: int
    last: int
    rows: int


@dataclass(frozen=True, slots=True)
class Reached:
    """An export's notice that every history table is complete up to ``height``."""

    height: int


_IDENTITY: Final = ("network_id", "schema_version", "asset", "party", "reader")


class Rounds:
    """Exports a data set in rounds.

    ``filters`` gives the filters and the reader. ``check`` is called for each row, and may raise to end the work.

    A file ends with the first block after ``file_bytes``. After any error, ``catch_up`` can be called again.
    """

    def __init__(
        self,
        past: Past,
        data_set: DataSet,
        tables: Sequence[DataTable],
        filters: Selection,
        first: int | None,
        file_bytes: int,
        check: Callable[[], None],
    ) -> None:
        """Read the data set's progress, and refuse an impossible export before anything is written."""
        self._past, self._data_set, self._tables, self._filters = past, data_set, tables, filters
        self._first, self._file_bytes, self._check = first, file_bytes, check
        self._is_recovered = False
        self._accounts: list[bytes] = []
        """The accounts that a clerk's key signed for at the start."""
        self._description = self._describe()
        if self._description.planned_height <= past.index.height:
            self._require_chain()
        for table in tables:
            if (height := self._description.height_of(table.name) + 1) <= past.index.height:
                next(table.rows(self._source(height, height)), None)

    @property
    def height(self) -> int:
        """The height that all tables have reached."""
        return min(self._description.height_of(table.name) for table in self._tables)

    def catch_up(self, last: int) -> Iterator[Written | Reached]:
        """Export the blocks up to the height ``last``, which the index must have, and yield progress notices."""
        is_recovered, self._is_recovered = self._is_recovered, False
        if not is_recovered:
            yield from self._recover()
            yield Reached(self.height)
        self._require_chain()
        while self.height < last and last > 0:  # The genesis waits for the first block, whose day it shares.
            next_day_ms = (self._day(self.height + 1) + 1) * DAY_MS
            end = min(last, self._past.index.height_at(next_day_ms - 1))
            self._check()
            self._plan(end)
            for table in self._tables:
                yield from self._history(table, end) if table.is_history else self._snapshot(table, end)
            self._data_set.save(self._description)
            yield Reached(self.height)
        self._is_recovered = True

    def _describe(self) -> Description:
        filters, genesis = self._filters, self._past.genesis
        asset, reader = asset_text(filters.asset) if filters.asset else "", filters.reader or filters.key.hex()
        identity = genesis.network_id.hex(), SCHEMA_VERSION, asset, filters.party.hex(), reader
        wanted = Description(*identity, self._first or 0, 0, genesis.block.id.hex())
        found = self._data_set.describe() or wanted
        for name in _IDENTITY if self._first is None else (*_IDENTITY, "first"):
            there, here = ("not set" if (value := getattr(each, name)) == "" else value for each in (found, wanted))
            if there != here:
                raise self._data_set.other_export(f"its {name} is {there}, but yours is {here}")
        return found

    def _require_chain(self) -> None:
        """Check that the files continue the chain of this index."""
        height, index = self._description.planned_height, self._past.index
        if index.height < height:
            what = f"the index has reached height {index.height}, but the data set is at height {height}"
            raise InvalidInput(what, code="index_behind")
        if height < index.base:
            if height:
                raise Pruned(f"block {height}", index.base + 1)
        elif (index.block_at(height) or b"").hex() != self._description.planned_block_id:
            raise self._data_set.other_export(f"its block of height {height} is not in this index")

    def _include_customers(self) -> None:
        """Mark the data set as one with the rows of its party's customers. Refuse it if its files may lack some."""
        description, height = self._description, self._description.planned_height
        may_lack_rows = description.party and height and not description.has_customers
        if may_lack_rows and any(self._source(height, height).customers_accounts(height)):
            why = "an earlier release wrote it without the sub-accounts of the party's customers"
            raise self._data_set.other_export(why)
        self._description = replace(description, has_customers=True)

    def _recover(self) -> Iterator[Written]:
        """Read the progress from the destination, and rewrite any file whose interrupted upload may still commit."""
        data_set = self._data_set
        data_set.require_claim()
        staged = data_set.staged()
        self._description = self._describe()
        self._require_chain()
        self._include_customers()
        data_set.save(self._description)
        for table in self._tables:
            data_set.add_manifest(table.name, self._description)
            if not table.is_history:
                continue
            self._description = self._description.advanced(table.name, data_set.last_filed(table.name), is_filed=True)
            for first, last in filter(None, (heights_in(name, table.name) for name in staged)):
                if first == self._description.filed_of(table.name) + 1 and last > self._height_of(table):
                    yield from self._file(table, last, may_cut=False)
        # The staged file of a table that is left out today stays for the run that has that table again.
        others = TABLES.keys() - {table.name for table in self._tables}
        for name in staged:
            if not any(heights_in(name, table) for table in others):
                data_set.discard(name)

    def _plan(self, end: int) -> None:
        if end > self._description.planned_height:
            block = (self._past.index.block_at(end) or b"").hex()
            self._description = replace(self._description, planned_height=end, planned_block_id=block)
            self._data_set.save(self._description)

    def _history(self, table: DataTable, end: int) -> Iterator[Written]:
        while self._height_of(table) < end:
            yield from self._file(table, end, may_cut=True)

    def _snapshot(self, table: DataTable, end: int) -> Iterator[Written]:
        """Write a state table's file for the last block of a day, which is known once the next day has a block."""
        height = self._height_of(table)
        if self._description.first <= height < end and self._day(height) < self._day(height + 1):
            path = self._path(table, height, height)
            if not self._data_set.destination.exists(path):
                yield from self._file(table, height, may_cut=False)
        self._description = self._description.advanced(table.name, end, is_filed=False)

    def _file(self, table: DataTable, last: int, *, may_cut: bool) -> Iterator[Written]:
        """Write and publish a table's next file, with its rows up to the height ``last``.

        An empty file of a history table is skipped, unless it is the first: that one tells query engines the columns.
        """
        description = self._description
        begin = self._height_of(table) + 1 if table.is_history else last
        first = description.filed_of(table.name) + 1 if table.is_history else last

        def rows() -> Iterator[Row]:
            nonlocal last
            height = last
            for row in table.rows(self._source(begin, last)):
                self._check()
                if may_cut and row[0] > height and file.tell() >= self._file_bytes:
                    last = height
                    return
                height = row[0]
                yield row

        try:
            with TemporaryFile(prefix="p2pledger-export-") as file:
                count = formats.write(file, "parquet", table, rows(), notes_of(self._past, table))
                self._require_intact(begin - table.is_history)
                is_filed = bool(count) or first == description.first or not table.is_history
                if is_filed:
                    self._data_set.publish(self._path(table, first, last), file)
        except OSError as error:
            why = error.strerror or str(error)
            raise StoreUnavailable(f"the temporary folder {gettempdir()} cannot be used", why=why) from None
        self._description = description.advanced(table.name, last, is_filed=is_filed)
        if is_filed:
            yield Written(table.name, self._path(table, first, last), first, last, count)

    def _require_intact(self, height: int) -> None:
        """Raise if the index was pruned or rebuilt during the read, since it may have omitted rows."""
        self._require_chain()
        if max(height, 0) < (base := self._past.index.base):
            raise Pruned(f"the history up to height {base}", base + 1)

    def _height_of(self, table: DataTable) -> int:
        return self._description.height_of(table.name)

    def _source(self, first: int, last: int) -> Source:
        source = Source(self._past, replace(self._filters, first=first, last=last))
        if source.scope and self._is_withdrawn(source.scope):  # The data set would lack these heights' rows for good.
            what, hint = f"the export's key does not sign for {self._filters.reader}", "Start it with the current key"
            raise InvalidInput(what, hint=hint, code="no_key")
        return source

    def _is_withdrawn(self, scope: Reader) -> bool:
        """Return whether the key has lost the party that it is named after, or else any of its accounts."""
        if scope.is_withdrawn or scope.parties():
            return scope.is_withdrawn

        def has_key(row: Account | None) -> bool:
            return row is not None and scope.key in dict(row.policy.keys)

        self._accounts = self._accounts or [account for account, row in scope.books.rows(Account) if has_key(row)]
        return not self._accounts or not all(has_key(scope.books.account(each)) for each in self._accounts)

    def _day(self, height: int) -> int:
        height = max(height, 1)  # The time of a genesis may be years before the first block.
        if (time_ms := self._past.index.time_at(height)) is None:
            if height < (base := self._past.index.base):
                raise Pruned(f"block {height}", base + 1)
            raise InvalidInput(f"the index has no height {height}", code="index_behind")
        return time_ms // DAY_MS

    def _path(self, table: DataTable, first: int, last: int) -> str:
        name = file_name(table, first, last, self._filters.asset)
        return f"{table.name}/date={day_text(self._day(last))}/{name}.parquet"
