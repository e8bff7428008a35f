"""Tables as files: a folder for each table, and a file for each 1,000 blocks.

    movements/movements_000000000_to_000000999.parquet
    movements/movements_000001000_to_000001042.parquet      replaced when more of these 1,000 blocks are exported
    register/register_CND100000017@CSDC_at_000000057.parquet
    trades/trades_000000000_to_000001042.parquet            the only file, replaced by each export
    movements/_export.json                                  network, schema version and filters of the folder

A file is whole or absent, so one that exists can be skipped. Query engines pass over names that begin with ``_``.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import chain, groupby
from pathlib import Path
from typing import IO, Any, Final

from p2pledger.engine import system
from p2pledger.engine.storage.files import make_output_folder, open_output, read_bounded, sync_directory, write_output
from p2pledger.market.index.past import Past
from p2pledger.oversight.data import formats
from p2pledger.oversight.data.columns import SCHEMA_VERSION
from p2pledger.oversight.data.packages import require_packages
from p2pledger.oversight.data.source import Source, pages
from p2pledger.oversight.data.tables import DataTable
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import decode_text

BLOCKS_A_FILE: Final = 1_000
MANIFEST_FILE: Final = "_export.json"
FOLLOW_FOLDER: Final = "_follow"
"""The name of the subfolder that marks a data set written with ``--follow``.

Such a data set has a folder for each day, such as ``date=2026-03-02``.
"""
_ELSEWHERE: Final = "Give another folder with --out, or delete this one"


@dataclass(frozen=True, slots=True)
class Part:
    """One exported file, and the heights that it covers. ``asset`` is set if a state table is limited to one asset."""

    path: Path
    first: int
    last: int
    asset: bytes = b""

    @property
    def folder(self) -> Path:
        """The folder of this file's table."""
        return self.path.parents[self.path.parent.name.startswith("date=")]


@dataclass(frozen=True, slots=True)
class Manifest:
    """The settings shared by all files of a folder, and the newest block that they cover."""

    network_id: str
    schema_version: int
    asset: str
    party: str
    reader: str
    height: int
    block_id: str
    has_customers: bool = False
    """Whether ``party`` selects the sub-accounts of its customers too. Manifests before 0.8.0 lack this field."""

    @classmethod
    def read(cls, folder: Path) -> Manifest:
        """Read a folder's manifest. Raises InvalidInput ``bad_export`` if it is missing or damaged."""
        path = folder / MANIFEST_FILE
        try:
            found = cls(**parse_json(decode_text(read_bounded(path), str(path))))
            if [type(value) for value in asdict(found).values()] != [str, int, str, str, str, int, str, bool]:
                raise ValueError("a field has the wrong type")
            if len(bytes.fromhex(found.party)) not in (0, 32) or not 0 <= found.height < 2**63:
                raise ValueError("a field is out of range")
        except (FileNotFoundError, TypeError, ValueError) as error:
            what = "the description of this export cannot be read"
            raise InvalidInput(what, where=str(path), why=str(error), hint=_ELSEWHERE, code="bad_export") from None
        return found


def parts_in(out: Path, table: DataTable, form: str) -> list[Part]:
    """Return a table's existing export files in one format, sorted by first height."""
    history = r"(?P<first>[0-9]{9,18})_to"
    state = r"(?:(?P<asset>[A-Z0-9]{1,12}@[A-Z0-9]{1,4})_)?at"
    pattern = rf"{table.name}_{history if table.spans_blocks else state}_(?P<last>[0-9]{{9,18}})"
    parts = []
    for path in chain(*map((out / table.name).glob, (f"*.{form}", f"date=*/*.{form}"))):
        if found := re.fullmatch(pattern, path.stem):
            named = found.groupdict()
            asset = asset_id(named["asset"]) if named.get("asset") else b""
            parts.append(Part(path, int(named.get("first", named["last"])), int(named["last"]), asset))
    return sorted(parts, key=lambda part: (part.first, part.path))


def file_name(table: DataTable, first: int, last: int, asset: bytes) -> str:
    """Return the name of a table's file, without its extension."""
    if table.spans_blocks:
        return f"{table.name}_{first:09}_to_{last:09}"
    return f"{table.name}_{asset_text(asset) + '_' if asset else ''}at_{last:09}"


def notes_of(past: Past, table: DataTable) -> dict[str, str]:
    """Return the metadata that all Parquet files of a table have."""
    return {
        "p2pledger.network_id": past.genesis.network_id.hex(),
        "p2pledger.schema_version": str(SCHEMA_VERSION),
        "p2pledger.table": table.name,
    }


def _plan(source: Source, table: DataTable, out: Path, form: str) -> list[Part]:
    """Return the files that hold the selection. Each also covers the heights of the file that it replaces."""
    selection, folder = source.selection, out / table.name
    if not table.is_history:
        first, asset = (selection.first, b"") if table.has_period else (selection.last, selection.asset)
        path = folder / f"{file_name(table, first, selection.last, asset)}.{form}"
        return [Part(path, first, selection.last, asset)]
    there, parts = _by_number(parts_in(out, table, form)), []
    for number in (
        range(selection.first // BLOCKS_A_FILE, selection.last // BLOCKS_A_FILE + 1) if source.heights else ()
    ):
        start, earlier = number * BLOCKS_A_FILE, there.get(number, [])
        first = min([max(start, selection.first), *(part.first for part in earlier)])
        last = max([min(start + BLOCKS_A_FILE - 1, selection.last), *(part.last for part in earlier)])
        parts.append(Part(folder / f"{file_name(table, first, last, selection.asset)}.{form}", first, last))
    return parts


def _by_number(parts: Iterable[Part]) -> dict[int, list[Part]]:
    return {number: list(some) for number, some in groupby(parts, lambda part: part.first // BLOCKS_A_FILE)}


def export(source: Source, table: DataTable, out: Path, form: str) -> Iterator[tuple[Part, int | None]]:
    """Export a table, skipping the files that exist. Yield each file with its row count, or None if it was skipped.

    Raises InvalidInput ``other_export`` if the folder holds another network, chain, schema or filter.
    """
    if form == "parquet":
        require_packages("Parquet", "pyarrow")
    if (out / FOLLOW_FOLDER).exists():
        what, hint = (
            "the folder holds a data set that was written with --follow",
            "Add --follow, or give another folder with --out",
        )
        raise InvalidInput(what, where=str(out), hint=hint, code="other_export")
    if table.name == "ledger":
        source = _up_to_a_finalisation(source)
    folder = out / table.name
    make_output_folder(folder)
    with _locked(folder):
        _claim(source, table, out)
        there = parts_in(out, table, form) if table.spans_blocks else []
        earlier = _by_number(there)
        for exists, run in groupby(_plan(source, table, out, form), lambda part: part.path.exists()):
            parts = list(run)
            done = ((part, None) for part in parts) if exists else _write(source, table, parts, form)
            for part, count in done:
                for shorter in there if table.has_period else earlier.get(part.first // BLOCKS_A_FILE, ()):
                    if shorter != part:
                        shorter.path.unlink()
                yield part, count


def _up_to_a_finalisation(source: Source) -> Source:
    """Extend the selection to the next block with a finality certificate, which proves the earlier blocks too."""
    past, height = source.past, source.selection.last
    while past.genesis.engine == "simplex" and source.heights and (block := past.index.block_at(height)):
        if past.finals.certificate(VoteKind.FINALISE, block):
            return Source(past, replace(source.selection, last=height))
        height += 1
    return source


def _write(source: Source, table: DataTable, parts: list[Part], form: str) -> Iterator[tuple[Part, int | None]]:
    """Write consecutive files in one pass. Text needs each asset's decimals, so only Parquet comes from the cache."""
    source = Source(source.past, replace(source.selection, first=parts[0].first, last=parts[-1].last))
    if form == "parquet":
        from p2pledger.oversight.data.arrow import write_parquet
        from p2pledger.oversight.data.cache import Cache

        batches = Cache(source.index).batches(table, source, [column.name for column in table.columns])
        rest = _Pages(batches, lambda batch, at: batch["height"][at].as_py())
    else:
        rest = _Pages(pages(table.rows(source), table.page), lambda page, at: page[at][0])
    for part in parts:
        notes = {**notes_of(source.past, table), "p2pledger.heights": f"{part.first}-{part.last}"}
        with whole_file(part.path) as file:
            if form == "parquet":
                count = write_parquet(file, table.columns, rest.up_to(part.last), notes)
            else:
                count = formats.write(file, form, table, chain.from_iterable(rest.up_to(part.last)), notes)
        yield part, count


class _Pages:
    """Lists of rows, or Arrow batches, in the order of height. ``height_of`` returns that of a page's row."""

    def __init__(self, found: Iterator[Any], height_of: Callable[[Any, int], int]) -> None:
        self._found, self._height_of, self._ahead = found, height_of, next(found, None)

    def up_to(self, height: int) -> Iterator[Any]:
        """Take the rows up to a height."""
        while (page := self._ahead) is not None:
            if cut := bisect_right(range(len(page)), height, key=partial(self._height_of, page)):
                yield page[:cut]
            if cut < len(page):
                self._ahead = page[cut:]
                return
            self._ahead = next(self._found, None)


@contextmanager
def whole_file(path: Path) -> Iterator[IO[bytes]]:
    """Write a file atomically: it gets its name only when all of it is on disk."""
    unfinished = path.with_name(f"_{path.name}.partial")
    try:
        with open_output(unfinished) as file:
            yield file
            file.flush()
            system.sync_file(file.fileno())
        unfinished.replace(path)
        sync_directory(path.parent)
    except OSError as error:
        error.filename = error.filename or str(path)
        raise
    finally:
        unfinished.unlink(missing_ok=True)


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Lock an export folder, and delete the partial files of an earlier run.

    The lock is on the folder itself, because query engines would mistake a lock file for data.
    """
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            what, hint = "another export is writing here", "Wait until it has ended"
            raise InvalidInput(what, where=str(folder), hint=hint, code="directory_in_use") from None
        for left in folder.glob(f"_{folder.name}_*.partial"):
            left.unlink()
        yield
    finally:
        os.close(handle)


def _claim(source: Source, table: DataTable, out: Path) -> None:
    """Check that a folder's manifest matches this export, and bring the manifest up to date.

    Existing files are skipped, so they must come from the same network, chain and filters.
    """
    selection, folder = source.selection, out / table.name
    wanted = Manifest(
        source.past.genesis.network_id.hex(),
        SCHEMA_VERSION,
        asset_text(selection.asset) if selection.asset and table.spans_blocks else "",
        selection.party.hex(),
        selection.reader if source.scope else "",
        selection.last,
        source.block(selection.last).id.hex(),
        selection.has_customers,
    )
    if any(parts_in(out, table, form) for form in formats.FORMATS):
        found = Manifest.read(folder)
        differences = [
            f"its {name} is {getattr(found, name) or 'not set'}, but yours is {getattr(wanted, name) or 'not set'}"
            for name in ("network_id", "schema_version", "asset", "party", "reader")
            if getattr(found, name) != getattr(wanted, name)
        ]
        if (source.index.block_at(found.height) or b"").hex() != found.block_id:
            differences.append(f"its block of height {found.height} is not in this index")
        elif not found.has_customers and any(source.customers_accounts(found.height)):
            differences.append("an earlier release wrote it without the sub-accounts of the party's customers")
        if differences:
            what = "the folder holds a different export"
            raise InvalidInput(what, where=str(folder), why=differences[0], hint=_ELSEWHERE, code="other_export")
        if found.height >= wanted.height:
            return
    write_output(folder / MANIFEST_FILE, json.dumps(asdict(wanted), indent=2).encode() + b"\n")
