"""Keeps the rows that SQL and Parquet exports have derived, as Parquet files beside the index.

A file is a *piece*: the rows of a history table for a range of heights, or those of a state table at one height. A scan
walks the heights once. It reads a piece where one covers the next height, and otherwise derives rows and stores them.
So pieces may overlap or vanish at any time, and commands need no lock. The open trades come from their piece of an
earlier height where possible (``revision.py``).

A piece's name says everything on which its rows depend. The piece is used only while all of that holds:

    the rows depend on                    so the name has
    the code, the filters, the reader     a digest of them, the *view*
    the chain                             a digest of its last block, which covers forks and restored nodes
    the index                             in that digest, its file's number, which a copy or a rebuild changes
    the reader's rights                   the height that decided them. They hold only until the next block
    the history that the index had        its base. With a lower one, a trade's status may no longer be unknown
    the file being whole                  a checksum, so that no write needs a sync or a rename

Names, decimals, corrections and reversals need no entry. A row shows the state at its own height, and a later change
is a later row. Readers that may read everything share their pieces, since no right limits those rows.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import time
import zlib
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import cache
from operator import attrgetter, itemgetter
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

import pyarrow
import pyarrow.compute
import pyarrow.parquet

from p2pledger import __version__
from p2pledger.market.index.reader import IndexReader
from p2pledger.oversight.data.arrow import batch_of, schema_of
from p2pledger.oversight.data.revision import revise
from p2pledger.oversight.data.source import Source, pages
from p2pledger.oversight.data.tables import DataTable

CACHE_FOLDER: Final = "cache"
PIECE_ROWS: Final = 32_768
"""A piece of a history table ends with the first block after this many rows. A shorter one is extended later."""
MIN_LIMIT_BYTES: Final = 64 * 2**20
"""The cache may be as large as the index, or else as this."""
_FREE_SHARE: Final = 10
"""The cache takes at most one part in this many of the free disk space, which the node needs."""
_CHUNK_BYTES: Final = 2**20
_NAME: Final = re.compile(r"(\w+-[0-9a-f]{32})-(\d{1,18})-(\d{1,18})-(\d{1,18})-(\d{1,18})-(\w{32})-(\d+)\.parquet")


@dataclass(frozen=True, slots=True)
class _Piece:
    """A file of the cache. ``rights_height`` is 0 if its rows depend on no rights."""

    path: Path
    view: str
    first: int
    last: int
    base: int
    rights_height: int
    block: str
    checksum: int


@dataclass(frozen=True, slots=True)
class _View:
    """A table as one reader sees it under one set of filters. ``name`` is the start of its pieces' names."""

    table: DataTable
    name: str
    rights_height: int


class Cache:
    """The cache of one index. It deletes the pieces that have become invalid.

    A piece that the node's folder cannot take goes to ``spare``, a temporary folder, or is dropped if there is none.
    """

    def __init__(self, index: IndexReader, spare: Path | None = None) -> None:
        self._index, self._spare, self._opened_ns = index, spare, time.time_ns()
        newest, self._file = index.height, index.path.stat()
        # Another user's files would be in the way of the node's own, and of deleting its index.
        self._folder = index.path.with_name(CACHE_FOLDER) if self._file.st_uid == os.geteuid() else None
        for piece in self._pieces():
            if 0 < piece.rights_height < newest or not self._is_valid(piece):
                _delete(piece.path)

    def batches(self, table: DataTable, source: Source, names: Sequence[str]) -> Iterator[pyarrow.RecordBatch]:
        """Yield the named columns of ``table.rows(source)``, in the same order. Rows are derived only as needed."""
        if table.history is not None:
            yield from self.batches(table.history, source, names)
        selection = source.selection
        found: Iterator[pyarrow.RecordBatch]
        if not table.is_cached:
            found = _derived_batches(table, source)
        else:
            first = selection.first if table.is_history else selection.last
            found = self._scan(_view_of(table, source), source, first, list(dict.fromkeys(["height", *names])))
        yield from (batch.select(names) for batch in found if batch.num_rows)

    def _scan(self, view: _View, source: Source, height: int, names: list[str]) -> Iterator[pyarrow.RecordBatch]:
        last = source.selection.last
        pieces = [piece for piece in self._pieces() if piece.view == view.name and self._is_valid(piece)]
        short: _Piece | None = None
        while height <= last:
            piece = max((each for each in pieces if each.first <= height <= each.last), key=_LAST, default=None)
            if piece is None:
                end = min([last, *(each.first - 1 for each in pieces if each.first > height)])
                if view.table.is_history:
                    yield from self._derive(view, source.between(height, end), short)
                else:
                    earlier = max((each for each in pieces if each.last < last), key=_LAST, default=None)
                    yield from self._derive_state(view, source.between(last, last), earlier)
                height, short = end + 1, None
                continue
            pieces.remove(piece)
            if (file := _open(piece)) is None:
                continue
            with file:
                parquet = pyarrow.parquet.ParquetFile(file)
                for batch in parquet.iter_batches(view.table.page, columns=names, use_threads=False):
                    is_inside = height <= piece.first and piece.last <= last
                    yield batch if is_inside else _between(batch, height, last)
                height, short = piece.last + 1, piece if parquet.metadata.num_rows < PIECE_ROWS else None

    def _derive_state(self, view: _View, source: Source, earlier: _Piece | None) -> Iterator[pyarrow.RecordBatch]:
        """Yield the rows of a state table, and store them. ``earlier`` has those of a lower height."""
        table, height, revised = view.table, source.selection.last, None
        with ExitStack() as stack:
            if table.is_revised and earlier is not None and (file := _open(earlier)) is not None:
                revised = revise(table, source, pyarrow.parquet.ParquetFile(stack.enter_context(file)), earlier.last)
            draft = stack.enter_context(closing(_Draft(table)))
            for batch in _derived_batches(table, source) if revised is None else revised:
                draft.add(batch)
                yield batch
            self._store(view, draft, height, height)

    def _derive(self, view: _View, source: Source, short: _Piece | None) -> Iterator[pyarrow.RecordBatch]:
        """Yield the rows of a range of heights, and store them. They are added to the ``short`` piece before them."""
        table, first = view.table, source.selection.first
        with ExitStack() as stack:
            draft = stack.enter_context(closing(_Draft(table)))
            if short is not None and (file := _open(short)) is not None:
                with file:
                    earlier = pyarrow.parquet.ParquetFile(file).read(use_threads=False)
                first = short.first
                for batch in earlier.combine_chunks().to_batches():
                    draft.add(batch)
            for page in pages(table.stored_rows(source), table.page):
                batch, cut = batch_of(table.columns, page), 0
                if draft.rows >= PIECE_ROWS and page[-1][0] > draft.height:
                    cut = bisect_right(page, draft.height, key=itemgetter(0))
                    draft.add(batch[:cut])
                    self._store(view, draft, first, page[cut][0] - 1)
                    stack.close()
                    draft, first = stack.enter_context(closing(_Draft(table))), page[cut][0]
                draft.add(batch[cut:])
                yield batch
            self._store(view, draft, first, source.selection.last)

    def _store(self, view: _View, draft: _Draft, first: int, last: int) -> None:
        """Store a piece, and delete those that it supersedes."""
        file, block = draft.finish(), self._block(last, view.rights_height)
        numbers = f"{first}-{last}-{self._index.base}-{view.rights_height}"
        name, size = f"{view.name}-{numbers}-{block}-{_checksum(file)}.parquet", file.tell()
        for folder in filter(None, (self._folder, self._spare)):
            with suppress(OSError):  # Such as a full or read-only disk. The rows can be derived again.
                folder.mkdir(mode=0o700, exist_ok=True)
                if folder == self._spare or self._make_room(folder, size):
                    _copy(file, folder / name)
                    break
        else:
            return
        for piece in self._pieces():
            is_inside = first <= piece.first and piece.last <= last
            if piece.view == view.name and piece.path.name != name and (is_inside or not view.table.is_history):
                _delete(piece.path)

    def _make_room(self, folder: Path, size: int) -> bool:
        """Delete the least recently used files until ``size`` more bytes fit, and return whether they do.

        Files in use since this cache was opened stay. Otherwise a table larger than the cache would evict itself.
        """
        files = []
        for path in folder.iterdir():
            with suppress(FileNotFoundError):
                status = path.stat()
                files.append((status.st_mtime_ns, status.st_size, path))
        used = sum(size for _, size, _ in files)
        limit = self._limit_bytes(used + shutil.disk_usage(folder).free)
        for used_ns, own_size, path in sorted(files):
            if used + size <= limit or (used_ns >= self._opened_ns and used <= limit):
                break
            _delete(path)
            used -= own_size
        return used + size <= limit

    def _limit_bytes(self, available_bytes: int) -> int:
        return min(available_bytes // _FREE_SHARE, max(MIN_LIMIT_BYTES, self._file.st_size))

    def _pieces(self) -> Iterator[_Piece]:
        for folder in filter(None, (self._folder, self._spare)):
            with suppress(OSError):
                for path in list(folder.iterdir()):
                    if found := _NAME.fullmatch(path.name):
                        view, first, last, base, rights, block, checksum = found.groups()
                        yield _Piece(path, view, int(first), int(last), int(base), int(rights), block, int(checksum))

    def _is_valid(self, piece: _Piece) -> bool:
        """Return whether a piece is of this chain and unpruned, and was derived from all history that the index has."""
        has_history = piece.base <= self._index.base <= max(0, piece.first - 1)
        return has_history and piece.block == self._block(piece.last, piece.rights_height)

    def _block(self, *heights: int) -> str:
        """Return a digest of the index's file and of its block at the greatest of these heights."""
        return _digest(self._file.st_ino, self._index.block_at(max(heights)))


_LAST: Final = attrgetter("last")


class _Draft:
    """A piece that is being written, in a temporary file without a name. ``height`` is that of its last row."""

    def __init__(self, table: DataTable) -> None:
        self._file = TemporaryFile(prefix="p2pledger-piece-")  # noqa: SIM115
        self._writer = pyarrow.parquet.ParquetWriter(
            self._file, schema_of(table.stored_columns), compression="zstd", write_statistics=False
        )
        self.rows = self.height = 0

    def add(self, batch: pyarrow.RecordBatch) -> None:
        if batch.num_rows:
            self._writer.write_batch(batch)
            self.rows, self.height = self.rows + batch.num_rows, batch["height"][-1].as_py()

    def finish(self) -> IO[bytes]:
        self._writer.close()
        return self._file

    def close(self) -> None:
        with self._file:
            self._writer.close()


def _derived_batches(table: DataTable, source: Source) -> Iterator[pyarrow.RecordBatch]:
    return (batch_of(table.stored_columns, page) for page in pages(table.stored_rows(source), table.page))


def _view_of(table: DataTable, source: Source) -> _View:
    selection = source.selection
    facts: list[object] = [_code_digest(), selection.asset, selection.party, source.party_accounts]
    if not table.is_history:  # Its retired rows are those since the base.
        facts.append(source.index.base)
    needs_rights = source.scope is not None or (source.reader is not None and table.names_customers)
    if needs_rights:
        facts += selection.key, selection.reader, source.rights_height
    return _View(table, f"{table.name}-{_digest(*facts)}", source.rights_height if needs_rights else 0)


def _digest(*facts: object) -> str:
    return hashlib.sha256(repr(facts).encode()).hexdigest()[:32]


@cache
def _code_digest() -> bytes:
    """Return a digest of the release and of the code that derives rows, which may change between releases too."""
    package, digest = Path(__file__).parents[2], hashlib.sha256(__version__.encode())
    folders = "oversight/data", "oversight/reports", "market/features/settlement/views"
    for path in sorted(path for folder in folders for path in package.glob(f"{folder}/*.py")):
        digest.update(path.read_bytes())
    return digest.digest()


def _between(batch: pyarrow.RecordBatch, first: int, last: int) -> pyarrow.RecordBatch:
    height = pyarrow.compute.field("height")
    return batch.filter((height >= first) & (height <= last))


def _open(piece: _Piece) -> IO[bytes] | None:
    """Open a piece, and note its use. Return None if it is gone, or torn or damaged, in which case it is deleted."""
    with suppress(OSError), ExitStack() as stack:
        file = stack.enter_context(piece.path.open("rb"))
        if _checksum(file) == piece.checksum:
            _note_use(file)
            stack.pop_all()
            return file
        _delete(piece.path)
    return None


def _copy(source: IO[bytes], path: Path) -> None:
    with suppress(FileExistsError), open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        source.seek(0)
        shutil.copyfileobj(source, file, _CHUNK_BYTES)
        file.flush()
        _note_use(file)


def _note_use(file: IO[bytes]) -> None:
    with suppress(OSError):  # A read-only disk.
        os.utime(file.fileno(), ns=(time.time_ns(),) * 2)


def _checksum(file: IO[bytes]) -> int:
    file.seek(0)
    checksum = 0
    while chunk := file.read(_CHUNK_BYTES):
        checksum = zlib.crc32(chunk, checksum)
    return checksum


def _delete(path: Path) -> None:
    with suppress(OSError):
        path.unlink()
