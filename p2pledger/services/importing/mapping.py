"""The format options of an import, the mapping file that stores them, and the drafting of that file."""

from __future__ import annotations

import codecs
import os
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, fields
from pathlib import Path
from typing import Any, Final

from p2pledger.client.api.zones import load_zone
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable, toml_value
from p2pledger.services.importing.columns import COLUMNS
from p2pledger.services.importing.report import Report

IGNORE: Final = "ignore"
UNDECIDED: Final = "?"
_NAMES: Final = list(dict.fromkeys(name for columns in COLUMNS.values() for name in columns))
VALUES_OF: Final = {
    **dict.fromkeys(("party", "seller", "buyer", "counterparty", "sponsor", "issuer"), "party"),
    **{name: name for name in ("instrument", "currency", "register", "calendar", "roles", "country")},
    **{name: name for name in ("side", "action", "status", "cancelled")},
}
"""Maps each column to the table of ``Format.values`` that translates its cells."""
_POWERS_OF_TEN: Final = [10**power for power in range(13)]


@dataclass(frozen=True, slots=True)
class Format:
    """Options that settle what the files leave ambiguous. Raises InvalidInput for an unknown value.

    ``decimal``: ``.`` or ``,``. ``dates``: ``dmy``, ``mdy`` or ``ymd``. ``encoding``: that of CSV files which are not
    Unicode, such as ``gb18030``. ``ignore``: the names of columns and sheets to leave out. The other fields are the
    keys of a mapping file (docs/integrating/import.md), which ``load`` reads.
    """

    decimal: str = ""
    dates: str = ""
    encoding: str = ""
    ignore: Collection[str] = ()
    zone: str = ""
    hidden: str = ""
    references: str = ""
    signed: bool = False
    price_per: int = 0
    columns: Mapping[str, str] = field(default_factory=dict, hash=False)
    defaults: Mapping[str, str] = field(default_factory=dict, hash=False)
    values: Mapping[str, Mapping[str, str]] = field(default_factory=dict, hash=False)
    scale: Mapping[str, int] = field(default_factory=dict, hash=False)

    def __post_init__(self) -> None:
        if self.decimal not in ("", ".", ","):
            raise InvalidInput(f"{self.decimal!r} is not a decimal separator", hint="Give '.' or ','", code="usage")
        if self.dates not in ("", "dmy", "mdy", "ymd"):
            raise InvalidInput(f"{self.dates!r} is not a date order", hint="Give dmy, mdy or ymd", code="usage")
        try:
            "a".encode(codecs.lookup(self.encoding or "utf-8").name)
        except (LookupError, ValueError):
            hint = "For example gb18030, cp1252 or shift_jis"
            raise InvalidInput(f"{self.encoding!r} is not a known encoding", hint=hint, code="usage") from None
        if self.zone:
            load_zone(self.zone)
        _require("hidden", filter(None, [self.hidden]), ["read", "skip"])
        _require("references", filter(None, [self.references]), ["unique", "daily"])
        _require("price_per", filter(None, [self.price_per]), _POWERS_OF_TEN[:4])
        _require("columns", self.columns.values(), [*_NAMES, IGNORE, UNDECIDED])
        _require("defaults", self.defaults, [name for name in _NAMES if name != "reference"])
        _require("values", self.values, [*dict.fromkeys(VALUES_OF.values()), "unit"])
        _require("scale", self.scale, ["quantity", "amount"])
        _require("scale", self.scale.values(), _POWERS_OF_TEN)

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Format:
        """Read a mapping file. Raises InvalidInput, which names the key, for anything that it does not know."""
        where = os.fspath(path)
        try:
            with Path(path).open("rb") as file:
                data = file.read(MAX_DOCUMENT_BYTES + 1)
        except OSError as error:
            hint = "With --dry-run, a mapping file that does not exist is drafted"
            raise InvalidInput(
                "cannot read the mapping", where=where, why=error.strerror or "", hint=hint, code="usage"
            ) from None
        given = parse_toml_file(decode_text(data, where, code="usage"), where, "the mapping", code="usage")
        TomlTable(given, where, code="usage").check_types(
            {each.name: _TYPES.get(each.name, str) for each in fields(cls)}
        )
        try:
            return cls(**given)
        except InvalidInput as error:
            error.where = where
            raise


_TYPES: Final[Mapping[str, Any]] = {
    "ignore": list[str],
    "signed": bool,
    "price_per": int,
    "columns": dict[str, str],
    "defaults": dict[str, str],
    "values": dict[str, dict[str, str]],
    "scale": dict[str, int],
}


def _require(key: str, given: Iterable[object], known: Collection[object]) -> None:
    for each in given:
        if each not in known:
            choices = list(map(str, known))
            hint = suggest_name(each, choices) if isinstance(each, str) else f"Known: {', '.join(choices)}"
            raise InvalidInput(f"{key} cannot have {each!r}", hint=hint, code="usage")


_SETTINGS: Final = (
    ("decimal", '","', "the decimal separator, where 1.234 is ambiguous"),
    ("dates", '"dmy"', "or mdy or ymd, where 01/02/26 is ambiguous"),
    ("encoding", '"gb18030"', "of CSV files that are not Unicode"),
    ("zone", '"Europe/London"', "in which timestamps become dates"),
    ("hidden", '"skip"', "or read: hidden sheets and struck-through rows; skip also leaves out hidden rows"),
    ("references", '"daily"', "if references restart on each trade date; or unique"),
    ("signed", "true", "if a sale has a negative quantity"),
    ("price_per", "100", "or 1: the units that a price is for, in a file without amounts"),
    ("ignore", '["Notes"]', "sheets, columns and lines to leave out"),
)


def draft_mapping(report: Report, format: Format | None = None) -> str:
    """Return a mapping file with the settings of ``format``, and a ``?`` for all that a run did not understand."""
    format = format or Format()
    lines = [f'# How to read these files. Replace each "{UNDECIDED}", and remove the # of the settings that apply.', ""]
    for key, example, meaning in _SETTINGS:
        value = list(format.ignore) if key == "ignore" else getattr(format, key)
        lines.append(f"{key} = {toml_value(value)}" if value else f"# {key} = {example}  # {meaning}")
    columns, missing = dict(format.columns), dict[str, str]()
    lines += ["", "[columns]", f'# A header, and its column or "{IGNORE}".']
    lines += [f"# {table}: {', '.join(names)}" for table, names in COLUMNS.items()]
    for sheet in report.sheets:
        columns = {header: UNDECIDED for header, meaning in sheet.columns.items() if meaning == UNDECIDED} | columns
        missing |= dict.fromkeys(sheet.missing, UNDECIDED)
    known = {header: meaning for sheet in report.sheets for header, meaning in sheet.columns.items()}
    lines += [f"# {toml_value(header)}: {meaning}" for header, meaning in known.items() if header not in columns]
    lines += _pairs(columns)
    lines += ["", "[defaults]", "# The value of a column that the files lack.", *_pairs(format.defaults)]
    lines += [f"# {line}" for line in _pairs(missing)]
    lines += ["", "[scale]", "# amount = 1000  # if amounts are in thousands", *_pairs(format.scale)]
    for kind in dict.fromkeys((*format.values, *report.unknown)):
        values = dict.fromkeys(report.unknown.get(kind, ()), UNDECIDED) | dict(format.values.get(kind, {}))
        lines += ["", f"[values.{kind}]", *_pairs(values)]
    return "\n".join(lines) + "\n"


def _pairs(table: Mapping[str, object]) -> list[str]:
    return [f"{toml_value(key)} = {toml_value(value)}" for key, value in table.items()]
