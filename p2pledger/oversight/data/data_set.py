"""The layout of a continuously exported data set, and the protocol that writes each row to it exactly once.

    movements/date=2026-03-02/movements_000001000_to_000001042.parquet
    movements/_export.json              the manifest that ``verify --export`` reads
    _follow/data_set.json               network, filters and progress
    _follow/writers/NODE.RUN            the claim of the writer
    _follow/staged/FILE.TOKEN.partial   a file on its way

Files are only added. No store replaces two files by one in a single step, and a query fails on a file that changes
under it, so nothing is ever merged or rewritten.

A file is uploaded under a staged name, which no query matches, and then moved. The move is the commit: the names of a
table's files say which heights it has, and recorded progress that lags behind them is harmless. A move whose answer
was lost may still happen later. So a writer that finds a staged file writes exactly those heights again, under the
same name: whichever move comes last, the table has the rows once.

A writer places its claim and then looks for others, so two cannot both find themselves alone. It checks its claim
between each upload and the move. A successor deletes the claim and then looks for staged files. So either the old
writer sees that it has lost the claim, or the successor sees its file.
"""

from __future__ import annotations

import json
import re
import secrets
from dataclasses import asdict, dataclass, field, replace
from io import BytesIO
from typing import IO, Any, Final

from p2pledger.oversight.data.destination import Destination
from p2pledger.oversight.data.export import FOLLOW_FOLDER, MANIFEST_FILE, Manifest
from p2pledger.oversight.data.tables import TABLES
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import decode_text

_FORMAT: Final = 1
_DESCRIPTION: Final = f"{FOLLOW_FOLDER}/data_set.json"
_WRITERS: Final = f"{FOLLOW_FOLDER}/writers"
_STAGED: Final = f"{FOLLOW_FOLDER}/staged"
_MAX_DESCRIPTION_BYTES: Final = 65_536
_HEIGHTS: Final = r"_([0-9]{9,18})_to_([0-9]{9,18})\.parquet"
_ELSEWHERE: Final = "Give another place with --out"


@dataclass(frozen=True, slots=True)
class Description:
    """The identity and progress of a data set, which begins at height ``first``.

    No file goes beyond the block ``planned_height``, whose identifier is ``planned_block_id``. For each table,
    ``heights`` has the height up to which all rows are exported, and ``filed`` the height at which its last file ends.
    The blocks between the two have no rows.
    """

    network_id: str
    schema_version: int
    asset: str
    party: str
    reader: str
    first: int
    planned_height: int
    planned_block_id: str
    heights: dict[str, int] = field(default_factory=dict)
    filed: dict[str, int] = field(default_factory=dict)
    format: int = _FORMAT
    has_customers: bool = False
    """Whether ``party`` selects the sub-accounts of its customers too. Data sets before 0.8.0 lack this field."""

    def height_of(self, table: str) -> int:
        return self.heights.get(table, self.first - 1)

    def filed_of(self, table: str) -> int:
        return self.filed.get(table, self.first - 1)

    def advanced(self, table: str, height: int, *, is_filed: bool) -> Description:
        """Return the progress after a table was exported up to a height. ``is_filed``: a file was written for it."""
        filed = {**self.filed, table: max(height, self.filed_of(table))} if is_filed else self.filed
        return replace(self, heights={**self.heights, table: max(height, self.height_of(table))}, filed=filed)


class DataSet:
    """A data set, as written by one run of one node's exporter. Each method may raise StoreUnavailable."""

    def __init__(self, destination: Destination, node: str) -> None:
        self.destination, self._node = destination, node
        self._claim = f"{node}.{secrets.token_hex(8)}"

    def describe(self) -> Description | None:
        """Return the data set's stored identity and progress; None if the data set is new.

        Raises InvalidInput ``bad_export`` or ``other_export``.
        """
        if not self.destination.exists(_DESCRIPTION):
            for table in TABLES:
                if self.destination.list(table):
                    raise self.other_export(f"it has files in {table}/ that --follow did not write")
            return None
        data, where = self.destination.read(_DESCRIPTION, _MAX_DESCRIPTION_BYTES), self.destination.name
        try:
            values = parse_json(decode_text(data, where, code="bad_export"))
            if values["format"] != _FORMAT:
                raise ValueError(f"it has format {values['format']}, and this release supports {_FORMAT}")
            found = Description(**values)
            numbers = [found.first, found.planned_height, *found.heights.values(), *found.filed.values()]
            if not all(type(number) is int and -1 <= number < 2**63 for number in numbers):
                raise ValueError("a height is out of range")
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            what = f"{_DESCRIPTION} cannot be read"
            raise InvalidInput(what, where=where, why=str(error), hint=_ELSEWHERE, code="bad_export") from None
        return found

    def other_export(self, why: str) -> InvalidInput:
        what, where = "the destination holds a different export", self.destination.name
        return InvalidInput(what, where=where, why=why, hint=_ELSEWHERE, code="other_export")

    def claim(self, *, take_over: bool) -> None:
        """Register this run as the data set's only writer, replacing any earlier run of the same node.

        Raises InvalidInput ``other_writer`` if another node is registered, unless ``take_over`` is set.
        """
        self.destination.upload(f"{_WRITERS}/{self._claim}", BytesIO(b"\n"))
        others = [name for name in self.destination.list(_WRITERS) if name != self._claim]
        foreign = [node for node in (name.rpartition(".")[0] for name in others) if node != self._node]
        if foreign and not take_over:
            raise InvalidInput(
                "another node writes this data set",
                where=self.destination.name,
                why=f"its node key begins with {foreign[0]}",
                hint="Stop that export, or give --take-over if its machine is gone",
                code="other_writer",
            )
        for name in others:
            self.destination.delete(f"{_WRITERS}/{name}")

    def release(self) -> None:
        self.destination.delete(f"{_WRITERS}/{self._claim}")

    def require_claim(self) -> None:
        """Raise InvalidInput ``other_writer`` if this run is not the data set's registered writer any more."""
        if not self.destination.exists(f"{_WRITERS}/{self._claim}"):
            what = "another export has taken over this data set, or it was deleted"
            raise InvalidInput(what, where=self.destination.name, code="other_writer")

    def staged(self) -> list[str]:
        """Return the names of the staged files.

        Call it before ``last_filed``, so that a file being moved is not missed.
        """
        return self.destination.list(_STAGED)

    def discard(self, staged: str) -> None:
        self.destination.delete(f"{_STAGED}/{staged}")

    def last_filed(self, table: str) -> int:
        """Return the last height in a history table's files, or -1. Raises InvalidInput if two files overlap."""
        ranges = (heights_in(path.rpartition("/")[2], table) for path in self.destination.list(table))
        reached = -1
        for first, last in sorted(filter(None, ranges)):
            if first <= reached:
                raise self.other_export(f"two files of table {table} both contain height {first}")
            reached = last
        return reached

    def publish(self, path: str, source: IO[bytes]) -> None:
        """Upload a file, and move it into place atomically.

        Raises InvalidInput ``other_writer`` if this run has lost its claim.
        """
        staged = f"{path.rpartition('/')[2]}.{secrets.token_hex(8)}.partial"
        self.destination.upload(f"{_STAGED}/{staged}", source)
        try:
            self.require_claim()
        except InvalidInput:
            self.discard(staged)
            raise
        self.destination.move(f"{_STAGED}/{staged}", path)

    def save(self, description: Description) -> None:
        self.publish(_DESCRIPTION, _json(description))

    def add_manifest(self, table: str, of: Description) -> None:
        """Write a table's manifest. A party's is replaced, since an earlier release's lacks ``has_customers``."""
        path = f"{table}/{MANIFEST_FILE}"
        if of.party or not self.destination.exists(path):
            asset = of.asset if TABLES[table].is_history else ""
            block = of.planned_height, of.planned_block_id
            manifest = Manifest(of.network_id, of.schema_version, asset, of.party, of.reader, *block, of.has_customers)
            self.publish(path, _json(manifest))


def heights_in(name: str, table: str) -> tuple[int, int] | None:
    """Return the first and last height in the name of a history table's file, staged or not."""
    found = re.match(table + _HEIGHTS, name)
    return (int(found[1]), int(found[2])) if found else None


def _json(record: Any) -> BytesIO:
    return BytesIO(json.dumps(asdict(record), indent=2).encode() + b"\n")
