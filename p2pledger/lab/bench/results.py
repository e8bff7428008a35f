"""A result folder: the raw data of a measurement, so that anybody can check or repeat it.

    manifest.json     what was measured, with which arguments, on which machine; *partial* until the last run is in
    runs/NNN.json     one run each: its plan, its counts, its histogram (base64), its series, its faults
    rows.csv          the rows of the table, as shown
    report.html       the same with plots; needs no network

Each file is written atomically. An interrupted measurement leaves a folder that is marked partial, and is readable up
to the last finished run.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Final, Self

from p2pledger.client.access.directory import ProcessIdentity
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.lab.bench.machine import Machine
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.csv_writer import compact_csv
from p2pledger.primitives.text.saved_text import parse_json_file

SCHEMA: Final = "p2pledger.bench.results/1"
_MANIFEST: Final = "manifest.json"
_RUNS: Final = "runs"


@dataclass(slots=True)
class Results:
    """The results of one command. ``arguments`` are those that ``kind`` needs to be run again."""

    folder: Path
    kind: str
    arguments: dict[str, Any]
    machine: Machine
    note: str
    """How many validators shared how many cores, and whatever else must be known to read the figures."""
    status: str = "partial"
    rows: list[dict[str, Any]] = field(default_factory=list)
    summary: dict[str, Any] = field(default_factory=dict)

    @classmethod
    def create(cls, folder: Path, kind: str, arguments: Mapping[str, Any], machine: Machine, note: str) -> Self:
        """Create the folder. Raises InvalidInput ``folder_in_use`` if it is not empty.

        The folder of a measurement that was killed before its first result counts as empty.
        """
        if folder.exists() and any(folder.iterdir()) and not _is_abandoned(folder):
            raise InvalidInput(
                "the result folder is not empty",
                where=str(folder),
                hint="Name a new one with --out",
                code="folder_in_use",
            )
        (folder / _RUNS).mkdir(parents=True, exist_ok=True)
        results = cls(folder, kind, dict(arguments), machine, note)
        results.save()
        return results

    @classmethod
    def open(cls, folder: Path) -> Self:
        """Read a folder. Raises InvalidInput if it is not a result folder, or has another schema version."""
        path = folder / _MANIFEST
        try:
            manifest = parse_json_file(read_bounded(path), str(path), "result of a measurement", code="no_results")
        except FileNotFoundError:
            raise InvalidInput(
                "there are no results", where=str(folder), why=f"the folder has no {_MANIFEST}", code="no_results"
            ) from None
        except NotADirectoryError:
            what, hint = "this is a file, not a result folder", f"Name the folder that holds {_MANIFEST}"
            raise InvalidInput(what, where=str(folder), hint=hint, code="no_results") from None
        except OSError as error:
            raise _unreadable(path, error) from error
        schema = manifest.get("schema") if isinstance(manifest, dict) else None
        if schema != SCHEMA:
            raise InvalidInput(
                f"these results have schema {schema}, but this release reads {SCHEMA}",
                where=str(folder),
                hint="Read them with the version that wrote them, or measure again with: p2pledger bench",
                code="foreign_schema",
            )
        try:
            return cls(
                folder,
                manifest["kind"],
                manifest["arguments"],
                Machine(**manifest["machine"]),
                manifest["note"],
                manifest["status"],
                manifest["rows"],
                manifest["summary"],
            )
        except (KeyError, TypeError) as error:
            raise _unreadable(path, error) from error

    def add_run(self, values: Mapping[str, Any]) -> None:
        """Store a run durably."""
        number = len(list((self.folder / _RUNS).glob("*.json"))) + 1
        _write(self.folder / _RUNS / f"{number:03d}.json", json.dumps(values))

    def discard_if_empty(self) -> None:
        """Empty the folder again if no run was kept, so that the next attempt can use it."""
        if not any((self.folder / _RUNS).iterdir()):
            (self.folder / _RUNS).rmdir()
            (self.folder / _MANIFEST).unlink()
            (self.folder / "report.html").unlink(missing_ok=True)

    def runs(self) -> Iterator[dict[str, Any]]:
        """Yield all runs in the order in which they ended."""
        for path in sorted((self.folder / _RUNS).glob("*.json")):
            try:
                yield parse_json_file(read_bounded(path), str(path), "run of a measurement", code="no_results")
            except OSError as error:
                raise _unreadable(path, error) from error

    def finish(self, rows: Sequence[Mapping[str, Any]], summary: Mapping[str, Any] | None = None) -> None:
        """Mark the results as complete, after the last run."""
        self.summary, self.status = dict(summary or {}), "complete"
        self.keep(rows)

    def keep(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """Store the rows of the runs so far."""
        self.rows = [dict(row) for row in rows]
        if self.rows:
            titles = list(dict.fromkeys(title for row in self.rows for title in row))
            _write(self.folder / "rows.csv", compact_csv(titles, [list(map(row.get, titles)) for row in self.rows]))
        self.save()

    def save(self) -> None:
        manifest = {
            "schema": SCHEMA,
            "kind": self.kind,
            "status": self.status,
            "arguments": self.arguments,
            "machine": asdict(self.machine),
            "note": self.note,
            "rows": self.rows,
            "summary": self.summary,
        }
        if self.status == "partial" and not self.rows and (process := ProcessIdentity.of(os.getpid())):
            manifest["process"] = asdict(process)
        _write(self.folder / _MANIFEST, json.dumps(manifest, indent=2) + "\n")


def _is_abandoned(folder: Path) -> bool:
    """Return whether a folder holds only the manifest of a process that has ended without any result."""
    with suppress(OSError, InvalidInput, KeyError, TypeError):
        if {path.name for path in folder.iterdir()} == {_MANIFEST, _RUNS} and not any((folder / _RUNS).iterdir()):
            manifest = parse_json_file(read_bounded(folder / _MANIFEST), str(folder), "result of a measurement")
            return not manifest["summary"] and not ProcessIdentity(**manifest["process"]).is_alive
    return False


def _unreadable(path: Path, error: Exception) -> InvalidInput:
    why = getattr(error, "strerror", None) or repr(error)
    return InvalidInput("the results cannot be read", where=str(path), why=why, code="no_results")


def _write(path: Path, text: str) -> None:
    write_durably(path, text.encode(), mode=0o666)
