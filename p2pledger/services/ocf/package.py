"""Reads and writes the files of an OCF package: a manifest and the files that it lists, in a folder or a zip.

Reading is tolerant where the standard's own samples are flawed, and notes each flaw. Each object remembers which
of its fields have been read, so that ``fields.py`` can tell that nothing is dropped in silence.
"""

from __future__ import annotations

import io
import json
import posixpath
import re
import zipfile
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from fractions import Fraction
from hashlib import md5
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.files import make_output_folder, read_bounded, read_stream, write_new_outputs
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys

VERSION: Final = "1.2.0"
MANIFEST: Final = "Manifest.ocf.json"
MAX_PACKAGE_BYTES: Final = 128 * 2**20
FILES: Final = {
    "stakeholders": "Stakeholders",
    "stock_classes": "StockClasses",
    "stock_plans": "StockPlans",
    "stock_legend_templates": "StockLegends",
    "vesting_terms": "VestingTerms",
    "valuations": "Valuations",
    "transactions": "Transactions",
    "financings": "Financings",
    "documents": "Documents",
}
"""The kinds of files, with the names under which they are written."""
_NUMERIC: Final = re.compile(r"[+-]?[0-9]{1,30}(\.[0-9]{1,10})?")
_RENAMED: Final = {
    "TX_STAKEHOLDER_STATUS_CHANGE_EVENT": "CE_STAKEHOLDER_STATUS",
    "TX_STAKEHOLDER_RELATIONSHIP_CHANGE_EVENT": "CE_STAKEHOLDER_RELATIONSHIP",
}
"""Types that earlier drafts named differently."""


class BadPackage(InvalidInput):
    """An invalid package. It has all ``errors`` of one run, one per line, and the code of the first."""

    def __init__(self, errors: Sequence[InvalidInput]) -> None:
        lines = "".join(f"\n  {each}" for each in errors)
        super().__init__(f"the import has {len(errors):,} errors:{lines}", code=errors[0].code)
        self.errors = tuple(errors)


class Notes:
    """Collects messages for a report, each with the objects that it concerns."""

    def __init__(self) -> None:
        self._subjects: defaultdict[str, dict[str, None]] = defaultdict(dict)

    def add(self, sentence: str, subject: str) -> None:
        self._subjects[sentence][subject] = None

    def lines(self) -> tuple[str, ...]:
        return tuple(
            escape_invisible(f"{sentence}: {', '.join([*subjects][:3])}")
            + f" and {len(subjects) - 3:,} more" * (len(subjects) > 3)
            for sentence, subjects in self._subjects.items()
        )


class Item:
    """An object of a package, or a part of one. Each accessor raises InvalidInput for a missing or mistyped field."""

    def __init__(self, values: object, file: str, parent: Item | None = None) -> None:
        self.file, self._parts, self._read = file, dict[str, list[Item]](), {"id", "object_type"}
        if not isinstance(values, dict):
            raise InvalidInput("an object is expected", where=f"{file} {parent.id}" if parent else file, code="bad_ocf")
        self.values: dict[str, Any] = values
        self.id: str = parent.id if parent else ""
        self.type: str = parent.type if parent else ""
        self.is_omitted = self.has_failed = False

    def error(self, what: str, *, code: str = "bad_ocf", hint: str = "") -> InvalidInput:
        return InvalidInput(
            escape_invisible(what),
            where=escape_invisible(f"{self.file} {self.type} {self.id}".strip()),
            hint=hint,
            code=code,
        )

    def has(self, name: str) -> bool:
        return self.values.get(name) not in (None, "", [])

    def is_empty_text(self, name: str) -> bool:
        return self.values.get(name) == ""

    def _get[T](self, name: str, kind: type[T], what: str, default: T | None) -> T:
        self._read.add(name)
        if not self.has(name):
            if default is None:
                raise self.error(f"{name} is missing")
            return default
        if type(value := self.values[name]) is not kind:
            raise self.error(f"{name} must be {what}")
        return value

    def text(self, name: str, default: str | None = None) -> str:
        if type(self.values.get(name)) is int:
            self._read.add(name)
            return str(self.values[name])
        return self._get(name, str, "a string", default).encode(errors="replace").decode()

    def texts(self, name: str) -> list[str]:
        found = self._get(name, list, "a list", [])
        if not all(isinstance(each, str) for each in found):
            raise self.error(f"{name} must be a list of strings")
        return [each.encode(errors="replace").decode() for each in found if each]

    def flag(self, name: str) -> bool:
        return self._get(name, bool, "true or false", False)

    def numeric(self, name: str, default: str | None = None) -> str:
        if not _NUMERIC.fullmatch(text := self.text(name, default)):
            raise self.error(f"{name} is {text[:40]!r}, which is not a number with at most ten decimals")
        return text

    def number(self, name: str) -> Fraction:
        if (number := Fraction(self.numeric(name))) < 0:
            raise self.error(f"{name} is negative")
        return number

    def integer(self, name: str) -> int:
        if (number := self.number(name)).denominator > 1:
            raise self.error(f"{name} must be a whole number")
        return int(number)

    def ratio(self, name: str) -> Fraction:
        part = self.part(name)
        if not (denominator := part.number("denominator")):
            raise self.error(f"the denominator of {name} is 0")
        return part.number("numerator") / denominator

    def day(self, name: str) -> int:
        try:
            day = day_of_text(self.text(name))
        except ValueError:
            day = 0
        if not day:
            raise self.error(f"{name} is {self.text(name)[:40]!r}, which is not a date after 1970-01-01")
        return day

    def choice[T](self, name: str, choices: Mapping[str, T], default: str | None = None) -> T:
        if (text := self.text(name, default)) not in choices:
            raise self.error(f"{name} is {text[:40]!r}, which is not one of {', '.join([*choices][:8])}")
        return choices[text]

    def part(self, name: str) -> Item:
        if name not in self._parts:
            self._parts[name] = [Item(self._get(name, dict, "an object", None), self.file, self)]
        return self._parts[name][0]

    def parts(self, name: str) -> list[Item]:
        if name not in self._parts:
            self._parts[name] = [Item(each, self.file, self) for each in self._get(name, list, "a list", [])]
        return self._parts[name]

    def skip(self, *names: str) -> None:
        """Mark fields, by default all, as handled."""
        self._read.update(names or self.values)
        for name in names or self.values:
            self._parts.pop(name, None)

    def is_read(self, name: str) -> bool:
        return name in self._read

    def is_skipped(self, name: str) -> bool:
        """Return whether a part has been marked as handled as a whole."""
        return name in self._read and name not in self._parts

    def raw_texts(self, name: str) -> list[str]:
        """Return a text, or the texts of a list, without checking the field or marking it as read."""
        value = self.values.get(name)
        found = value if isinstance(value, list) else [value]
        return [
            str(each).encode(errors="replace").decode() for each in found if type(each) in (str, int) and each != ""
        ]

    def derived(self, kind: str, **values: object) -> Item:
        """Return a synthetic object of type ``kind`` that this object implies. Its errors name this object."""
        item = Item(values, self.file, self)
        item.type = kind
        return item


@dataclass(slots=True)
class Package:
    """An OCF package that has been read.

    ``items``: the objects of each kind of ``FILES``, and ``files`` the manifest and the files that hold them.

    ``omitted`` names what the ledger does not keep. ``errors`` are collected, so that one run reports them all.
    ``ignored``: the fields that the user accepts to lose. ``altered_files`` differ from their sums in the manifest.
    """

    issuer: Item
    items: dict[str, list[Item]]
    files: list[Item] = field(default_factory=list)
    warnings: Notes = field(default_factory=Notes)
    omitted: Notes = field(default_factory=Notes)
    errors: dict[str, InvalidInput] = field(default_factory=dict)
    ignored: Collection[str] = ()
    altered_files: list[str] = field(default_factory=list)

    def refuse(self, error: InvalidInput) -> None:
        self.errors.setdefault(str(error), error)

    def refuse_unless_ignored(self, item: Item, name: str, what: str) -> None:
        """Refuse a field that cannot be applied, and whose loss changes an amount, a date or an owner."""
        if name not in self.ignored:
            self.refuse(item.error(what, hint=f"To import without it, give --ignore-field {name[:40]}"))

    @contextmanager
    def attempt(self, *items: Item) -> Iterator[None]:
        """Collect an error instead of raising it, and mark these objects as failed."""
        try:
            yield
        except InvalidInput as error:
            self.refuse(error)
            for item in items:
                item.has_failed = True

    def raise_errors(self) -> None:
        if errors := [*self.errors.values()]:
            raise BadPackage(errors) if errors[1:] else errors[0]

    def by_id(self, kind: str) -> dict[str, Item]:
        found: dict[str, Item] = {}
        for item in self.items[kind]:
            if found.setdefault(item.id, item) is not item:
                self.refuse(item.error("two objects have this id"))
        return found

    def omit(self, item: Item, what: str = "") -> None:
        self.omitted.add(what or item.type, item.id)
        item.is_omitted = True


def read_package(path: Path) -> Package:
    """Read a folder, a manifest or a zip. Raises InvalidInput."""
    try:
        if not path.is_dir() and (path.suffix.lower() == ".zip" or zipfile.is_zipfile(path)):
            with zipfile.ZipFile(path) as archive:

                def from_zip(name: str, limit: int) -> bytes:
                    if (member := names.get(name)) is None:
                        raise FileNotFoundError(2, "No such file in the zip", name)
                    with archive.open(member) as file:
                        return read_stream(file, name, limit)

                names = {posixpath.normpath(name): name for name in archive.namelist()}
                return _read(from_zip, _manifest_among(path, [*names]))
        folder = path if path.is_dir() else path.parent
        manifest = _manifest_among(path, [each.name for each in path.iterdir()]) if path.is_dir() else path.name
        return _read(lambda name, limit: read_bounded(folder / name, limit), manifest)
    except OSError as error:
        raise _unreadable(error, path) from None
    except (zipfile.BadZipFile, zlib.error, EOFError, RuntimeError, UnicodeError) as error:
        raise InvalidInput("the zip cannot be read", where=str(path), why=str(error), code="bad_ocf") from None


def _manifest_among(path: Path, names: Sequence[str]) -> str:
    found = [name for name in names if re.fullmatch(r"(?!\.).*manifest.*\.json", posixpath.basename(name).lower())]
    if len(found) != 1:
        what = f"there are several manifests: {', '.join(sorted(found)[:3])}" if found else f"there is no {MANIFEST}"
        raise InvalidInput(what, where=str(path), hint="Give a package's folder, manifest or zip", code="bad_ocf")
    return found[0]


def _parsed(data: bytes, name: str) -> Item:
    try:
        return Item(parse_json(data, make_object=reject_duplicate_keys, decimal=str), name)
    except ValueError as error:
        raise InvalidInput("the file is not JSON", where=name, why=str(error), code="bad_ocf") from None


def _read(read: Callable[[str, int], bytes], name: str) -> Package:
    manifest, left = _parsed(read(name, MAX_PACKAGE_BYTES), name), MAX_PACKAGE_BYTES
    if manifest.text("file_type", "") != "OCF_MANIFEST_FILE":
        raise manifest.error("this is not an OCF manifest", hint=f"Give the package's {MANIFEST}, or its folder")
    package = Package(manifest.part("issuer"), {kind: [] for kind in FILES}, [manifest])
    package.issuer.type, package.issuer.id = "ISSUER", package.issuer.text("id", "issuer")
    if not (version := manifest.text("ocf_version")).startswith("1."):
        raise manifest.error(f"it uses OCF {version[:40]}, but only version 1 can be read")
    if version != VERSION:
        package.warnings.add(f"it is read as OCF {VERSION}, but states another version", version[:40])
    manifest.type, listed = "OCF_MANIFEST_FILE", set()
    for kind, entry in [(each, entry) for each in FILES for entry in manifest.parts(f"{each}_files")]:
        with package.attempt():
            relative = posixpath.normpath(entry.text("filepath").replace("\\", "/"))
            if relative.startswith(("/", "../")) or "\0" in relative:
                raise manifest.error(f"the file {relative!r} is outside the package")
            if (kind, relative) in listed:
                raise manifest.error(f"the file {relative!r} is listed twice")
            listed.add((kind, relative))
            try:
                left -= len(data := read(posixpath.join(posixpath.dirname(name), relative), left))
            except OSError as error:
                raise _unreadable(error, relative) from None
            if (stated := entry.text("md5", "").lower()) != md5(data, usedforsecurity=False).hexdigest():
                package.warnings.add("the manifest's MD5 sum does not match", relative)
                if stated:
                    package.altered_files.append(relative)
            package.items[kind] += _items(package, _parsed(data, relative), kind)
    package.raise_errors()  # Without all files, the history would show errors that it does not have.
    return package


def _items(package: Package, file: Item, kind: str) -> list[Item]:
    file.type = file.text("file_type")
    if file.type != f"OCF_{kind.upper()}_FILE":
        raise file.error(f"the manifest lists it among {kind}, but its file_type differs")
    package.files.append(file)
    for number, item in enumerate(items := file.parts("items"), 1):
        item.id, item.type = f"number {number}", "object"
        with package.attempt():
            item.id = item.text("id")
            name = item.text("object_type").replace("PLAN_SECURITY", "EQUITY_COMPENSATION")
            item.type = _RENAMED.get(name, name)
    return items


def _unreadable(error: OSError, path: object) -> InvalidInput:
    why, where = error.strerror or str(error), str(error.filename or path)
    return InvalidInput("the package cannot be read", where=where, why=why, code="bad_ocf")


def files_of(issuer: object, items: Mapping[str, Sequence[object]], as_of: str, generated_at: str) -> dict[str, bytes]:
    """Return the files of a package by name, the manifest last."""

    def encoded(value: object) -> bytes:
        return json.dumps(value, indent=2, ensure_ascii=False).encode() + b"\n"

    manifest = {"ocf_version": VERSION, "file_type": "OCF_MANIFEST_FILE", "issuer": issuer}
    manifest |= {"as_of": as_of, "generated_at": generated_at}
    files = {}
    for kind, stem in FILES.items():
        listed = []
        if items.get(kind):
            data = files[f"{stem}.ocf.json"] = encoded({"file_type": f"OCF_{kind.upper()}_FILE", "items": items[kind]})
            listed.append({"filepath": f"./{stem}.ocf.json", "md5": md5(data, usedforsecurity=False).hexdigest()})
        manifest[f"{kind}_files"] = listed
    return {**files, MANIFEST: encoded(manifest)}


def write_files(files: Mapping[str, bytes], path: Path) -> None:
    """Write a new zip if the path ends in ``.zip``, else a new or empty folder."""
    if path.exists() and not (path.is_dir() and path.suffix.lower() != ".zip" and not any(path.iterdir())):
        raise InvalidInput(f"{path} exists already", hint="Name a new folder or zip", code="exists")
    try:
        if path.suffix.lower() == ".zip":
            with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
                for name, data in files.items():
                    archive.writestr(name, data)
            return write_new_outputs({path: buffer.getvalue()})
        make_output_folder(path)
        write_new_outputs({path / name: data for name, data in files.items()})
    except OSError as error:
        raise InvalidInput(f"{path} cannot be written", why=error.strerror or "", code="file_system") from None
