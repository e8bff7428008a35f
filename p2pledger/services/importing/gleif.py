"""Reads GLEIF's files of legal entities (LEI-CDF) and relationships (RR-CDF), as XML or JSON, plain or zipped.

The full files have gigabytes, so one record is in memory at a time. Both formats have the same element names, and are
flattened into the same paths. A DOCTYPE is refused, so XML can neither expand entities nor refer to other files.
"""

from __future__ import annotations

import codecs
import gzip
import json
import re
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any, Final, NoReturn
from xml.parsers.expat import ExpatError, ParserCreate

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import choose_encoding

_CHUNK: Final = 1 << 16
_MAX_RECORD: Final = 1 << 22
"""The maximum size of one record, in characters."""
_MAX_DEPTH: Final = 32
_ENTITY: Final = (
    "LEI", "Entity/LegalName", "Entity/LegalAddress/Country", "Entity/EntityStatus",
    "Registration/RegistrationStatus", "Registration/NextRenewalDate",
)  # fmt: skip
_RELATIONSHIP: Final = (
    "Relationship/StartNode/NodeID", "Relationship/EndNode/NodeID", "Relationship/RelationshipType",
    "Relationship/RelationshipStatus", "Registration/RegistrationStatus",
)  # fmt: skip
_PATHS: Final = {path: tuple(path.split("/")) for path in (*_ENTITY, *_RELATIONSHIP)}
_PATH_OF: Final = {names: path for path, names in _PATHS.items()}
_RECORDS: Final = ("LEIRecord", "RelationshipRecord")
_DELETION: Final = "Extension/Deletion"
"""The element that marks a record in a delta file as deleted. The record is otherwise repeated unchanged."""
DELETED: Final = "DELETED"
"""The registration status that is given to a record which a delta file removes."""
_STATUSES: Final = {
    "Entity/EntityStatus": ("ACTIVE", "INACTIVE", "NULL"),
    "Relationship/RelationshipStatus": ("ACTIVE", "INACTIVE", "NULL"),
    "Registration/RegistrationStatus": (
        "ISSUED", "PUBLISHED", "LAPSED", "PENDING_TRANSFER", "PENDING_ARCHIVAL", "PENDING_VALIDATION", "TRANSFERRED",
        "MERGED", "RETIRED", "ANNULLED", "CANCELLED", "DUPLICATE",
    ),
}  # fmt: skip
_STANDING: Final = ("PUBLISHED", "LAPSED", "PENDING_TRANSFER", "PENDING_ARCHIVAL", "TRANSFERRED")
"""The registration statuses under which a relationship is treated as in force."""
_IN_GOOD_STANDING: Final = ("ISSUED", "PENDING_TRANSFER", "PENDING_ARCHIVAL")
_LIST: Final = re.compile(r'^\s*\[|"(?:records|relations)"\s*:\s*\[')
_SPACE: Final = re.compile(r"[\s,]*")
_DECLARED: Final = re.compile(rb"""\s*<\?xml[^>]*encoding\s*=\s*["'](iso-8859-\d+|windows-125\d)["']""", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Entity:
    """A legal entity. Its own status and that of its registration differ: most lapsed LEIs are of active entities."""

    lei: str
    legal_name: str
    country: str
    entity_status: str
    registration_status: str
    next_renewal: str

    @property
    def flag(self) -> str:
        """Why the LEI is not in good standing; empty if it is."""
        flags = [f"registration {self.registration_status}"] * (self.registration_status not in _IN_GOOD_STANDING)
        return ", ".join(flags + [f"entity {self.entity_status}"] * (self.entity_status != "ACTIVE")).lower()


@dataclass(frozen=True, slots=True)
class Relationship:
    child: str
    parent: str
    kind: str
    status: str
    registration_status: str

    @property
    def is_in_force(self) -> bool:
        """Whether the relationship is in force. A lapsed record still is, since nobody has reported another parent."""
        return self.status != "INACTIVE" and self.registration_status in _STANDING


def read_gleif(path: str | Path) -> Iterator[Entity | Relationship]:
    """Yield a file's records. InvalidInput ``bad_gleif_file`` if it is damaged, cut off, or of another kind."""
    try:
        chunks = _chunks(Path(path))
        first = next(chunks, "").lstrip()
        if not first.startswith(("<", "{", "[")):
            raise ValueError("it is neither XML nor JSON")
        records = (_xml_records if first.startswith("<") else _json_records)(chain([first], chunks))
        paths: tuple[str, ...] = ()
        for number, fields in enumerate(records, 1):
            paths = paths or (_RELATIONSHIP if _RELATIONSHIP[0] in fields else _ENTITY)  # A file has one kind.
            if missing := [each for each in paths[:5] if not fields.get(each, "").strip()]:
                raise ValueError(f"record {number} has no {missing[0]}")
            for path, known in _STATUSES.items():
                if path in fields and (status := fields[path].strip()) not in known:
                    raise ValueError(f"record {number} has the unknown {path} {status[:40]!r}")
            if _DELETION in fields:
                fields["Registration/RegistrationStatus"] = DELETED
            values = [fields.get(each, "").strip() for each in paths]
            yield Relationship(*values) if paths is _RELATIONSHIP else Entity(*values)
    except (ValueError, ExpatError, RecursionError, OSError, EOFError, zipfile.BadZipFile, zlib.error) as error:
        if isinstance(error, InvalidInput):
            raise
        why = "it is not in UTF-8" if isinstance(error, UnicodeError) else getattr(error, "strerror", "") or str(error)
        why = "it is nested too deeply" if isinstance(error, RecursionError) else why
        hint = "Use a Golden Copy or concatenated file of LEI or relationship records, as GLEIF publishes it"
        raise InvalidInput(f"cannot read {path}", why=why, hint=hint, code="bad_gleif_file") from None


def _chunks(path: Path) -> Iterator[str]:
    with ExitStack() as stack:
        file: Any = stack.enter_context(path.open("rb"))
        if file.peek(2).startswith(b"\x1f\x8b"):
            file = stack.enter_context(gzip.open(file))
        elif file.peek(4).startswith(b"PK\3\4"):
            archive = stack.enter_context(zipfile.ZipFile(file))
            members = [x for x in archive.infolist() if not x.is_dir() and not x.filename.startswith("__MACOSX/")]
            if len(members) != 1 or members[0].flag_bits & 1 or members[0].compress_type not in (0, 8):
                raise ValueError("unpack it: only an archive with one file, deflated and not encrypted, is read")
            file = stack.enter_context(archive.open(members[0]))
        data = file.read(_CHUNK)
        declared = _DECLARED.match(data)
        encoding = choose_encoding(data, declared[1].decode() if declared else "")
        try:
            decoder = codecs.getincrementaldecoder(encoding)()
        except LookupError:
            raise ValueError(f"there is no encoding {encoding}") from None
        while data:
            yield decoder.decode(data)
            data = file.read(_CHUNK)
        yield decoder.decode(b"", final=True)


def _json_records(chunks: Iterator[str]) -> Iterator[dict[str, str]]:
    decoder, text = json.JSONDecoder(), next(chunks)
    if (start := _LIST.search(text)) is None:
        raise ValueError('it has no list "records" or "relations"')
    at, number = start.end(), 1
    while True:
        space = _SPACE.match(text, at)
        at = space.end() if space else at
        if text.startswith("]", at):
            if any(each.strip("} \t\r\n\x1a") for each in chain([text[at + 1 :]], chunks)):
                raise ValueError("there is more text after the list of records")
            return
        try:
            record, at = decoder.raw_decode(text, at)
        except json.JSONDecodeError:
            if len(text) - at > _MAX_RECORD or (more := next(chunks, None)) is None:
                raise ValueError(f"record {number} is damaged or cut off") from None
            text, at = text[at:] + more, 0
        else:
            number += 1
            record = record.get("RelationshipRecord", record) if isinstance(record, dict) else None
            fields = {path: value for path, names in _PATHS.items() if (value := _value_at(record, names))}
            yield fields | {_DELETION: ""} if _is_deleted(record) else fields


def _is_deleted(record: Any) -> bool:
    """Return whether a JSON record has a Deletion that is not null. Full files have that key too, with null."""
    extension = record.get("Extension") if isinstance(record, dict) else None
    items = extension.items() if isinstance(extension, dict) else ()
    return any(key.rpartition(":")[2] == "Deletion" and value is not None for key, value in items)


def _value_at(node: Any, names: tuple[str, ...]) -> str:
    for name in names:
        node = node.get(name) if isinstance(node, dict) else None
    node = node.get("$") if isinstance(node, dict) else node
    return node.encode(errors="replace").decode() if isinstance(node, str) else ""


def _xml_records(chunks: Iterator[str]) -> Iterator[dict[str, str]]:
    reader, since_record = _XmlReader(), 0
    for chunk in chunks:
        reader.parser.Parse(chunk, False)
        since_record = 0 if reader.records else since_record + len(chunk)
        if since_record > _MAX_RECORD:
            raise ValueError(f"no record ends within {_MAX_RECORD:,} characters")
        yield from reader.records
        reader.records.clear()
    reader.parser.Parse("", True)
    yield from reader.records


class _XmlReader:
    """Collects the wanted fields of each record. Namespace prefixes are ignored, and so are other extensions."""

    def __init__(self) -> None:
        self.records: list[dict[str, str]] = []
        self._names: list[str] = []
        self._fields: dict[str, str] = {}
        self._path: str | None = None
        self.parser = ParserCreate("utf-8")
        self.parser.buffer_text = True
        self.parser.StartDoctypeDeclHandler = self._refuse_doctype
        self.parser.StartElementHandler, self.parser.EndElementHandler = self._start, self._end
        self.parser.CharacterDataHandler = self._text

    def _refuse_doctype(self, *_: object) -> NoReturn:
        raise ValueError("it has a DOCTYPE")

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        names = self._names
        names.append(name.rpartition(":")[2])
        if names[0] not in ("LEIData", "RelationshipData") or len(names) > _MAX_DEPTH:
            raise ValueError(f"it has the unexpected element {name[:40]}")
        if names[-1] in _RECORDS and len(names) < 3:
            raise ValueError(f"{name[:40]} is outside the list of records")
        if len(names) == 5 and "/".join(names[3:]) == _DELETION:
            self._fields[_DELETION] = ""
        self._path = _PATH_OF.get(tuple(names[3:]))
        if self._path in self._fields:
            raise ValueError(f"a record has {self._path} twice")

    def _text(self, text: str) -> None:
        if self._path is not None:
            self._fields[self._path] = self._fields.get(self._path, "") + text

    def _end(self, name: str) -> None:
        self._path = None
        closed = self._names.pop()
        if len(self._names) == 2:
            if closed in _RECORDS:
                self.records.append(self._fields)
            self._fields = {}
