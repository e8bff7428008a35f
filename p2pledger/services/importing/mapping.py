"""The format options of an import, the mapping file that stores them, and the drafting of that file."""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, fields
from datetime import date
from pathlib import Path
from typing import Any, Final

from p2pledger.client.api.zones import load_zone
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable, toml_value
from p2pledger.services.importing.columns import COLUMNS
from p2pledger.services.importing.report import Report
from p2pledger.services.importing.vocabulary import CHARGE, FACE, PER_UNIT, PERCENT, UNITS, WORDS

IGNORE: Final = "ignore"
UNDECIDED: Final = "?"
SKIP: Final = "skip"
NET_AMOUNT: Final = "net_amount"
BY_CONTENT: Final = "content"
_NAMES: Final = list(dict.fromkeys(name for columns in COLUMNS.values() for name in columns))
VALUES_OF: Final = {
    **dict.fromkeys(("party", "seller", "buyer", "counterparty", "sponsor", "issuer"), "party"),
    **{name: name for name in ("instrument", "currency", "register", "calendar", "roles", "country")},
    **{name: name for name in WORDS},
    **dict.fromkeys(("price_currency", "charge_currency"), "currency"),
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
    table: str = ""
    skip: Mapping[str, Collection[str]] = field(default_factory=dict, hash=False)
    whole_days: bool = False
    source: str = ""
    settle_from: str = ""
    quantity_type: str = ""
    price_type: str = ""
    charges: str = ""
    negative: Collection[str] = ()
    round_amounts: bool = False
    tolerance: str = ""
    check_amounts: bool = True
    own_side: bool = False
    cash_tolerance: str = ""

    def __post_init__(self) -> None:
        if self.own_side and self.references == BY_CONTENT:
            raise InvalidInput("own_side needs a reference in each row", code="usage")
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
        _require("references", filter(None, [self.references]), ["unique", "daily", BY_CONTENT])
        _require("table", filter(None, [self.table]), COLUMNS)
        _require("quantity_type", filter(None, [self.quantity_type]), [UNITS, FACE])
        _require("price_type", filter(None, [self.price_type]), [PER_UNIT, PERCENT])
        _require("charges", filter(None, [self.charges]), ["paid", "received", "separate"])
        _require("negative", self.negative, ["charges", "proceeds"])
        if not re.fullmatch(r"([0-9]{1,12}(\.[0-9]{1,8})? ?%?)?", self.tolerance):
            raise InvalidInput(f"tolerance cannot be {self.tolerance!r}", hint='Give "0.5%" or "10.00"', code="usage")
        if not re.fullmatch(r"([0-9]{1,12}(\.[0-9]{1,8})?)?", self.cash_tolerance):
            raise InvalidInput(f"cash_tolerance cannot be {self.cash_tolerance!r}", hint='Give "0.05"', code="usage")
        if (self.whole_days or self.source) and self.references != BY_CONTENT:
            raise InvalidInput(f'whole_days and source need references = "{BY_CONTENT}"', code="usage")
        if self.price_per and self.price_type:
            raise InvalidInput("price_per and price_type exclude each other", code="usage")
        if any(isinstance(each, str) for each in self.skip.values()):
            raise InvalidInput("skip needs a list of values for each column", code="usage")
        try:
            day_of_text(self.settle_from or "2026-03-02")
        except ValueError:
            raise InvalidInput("settle_from must be a date such as 2026-03-02", code="usage") from None
        _require("price_per", filter(None, [self.price_per]), _POWERS_OF_TEN[:4])
        _require("columns", self.columns.values(), [*_NAMES, NET_AMOUNT, CHARGE, IGNORE, UNDECIDED])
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
        if isinstance(given.get("settle_from"), date):
            given["settle_from"] = given["settle_from"].isoformat()
        TomlTable(given, where, code="usage").check_types(
            {each.name: _TYPES.get(each.name, str) for each in fields(cls)}
        )
        try:
            return cls(**given)
        except InvalidInput as error:
            error.where = where
            raise


_TYPES: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("ignore", "negative"), list[str]),
    **dict.fromkeys(("own_side", "signed", "whole_days", "round_amounts", "check_amounts"), bool),
    "skip": dict[str, list[str]],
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
    ("table", '"trades"', "or holdings, instruments or parties"),
    ("own_side", "true", "each row is only the party's side, which the counterparty's must match"),
    ("cash_tolerance", '"0.05"', "by which the counterparty's side may differ, instead of the market's setting"),
    ("decimal", '","', "the decimal separator, where 1.234 is ambiguous"),
    ("dates", '"dmy"', "or mdy or ymd, where 01/02/26 is ambiguous"),
    ("encoding", '"gb18030"', "of CSV files that are not Unicode"),
    ("zone", '"Europe/London"', "in which timestamps become dates"),
    ("hidden", '"skip"', "or read: hidden sheets and struck-through rows; skip also leaves out hidden rows"),
    ("references", '"daily"', "if references restart on each trade date; or unique; or content, if there are none"),
    ("whole_days", "true", "without references: each file has all trades of its days, so files may overlap"),
    ("source", '"Broker A"', "without references: tells this sender's files from others of the same party"),
    ("settle_from", '"2026-03-02"', "earlier settlement dates move to this one, for a history of old trades"),
    ("signed", "true", "if a sale has a negative quantity"),
    ("negative", '["charges"]', "if costs are negative; also proceeds, if the amount of a sale is"),
    ("quantity_type", '"face"', "or units"),
    ("price_type", '"unit"', "or percent of the face value"),
    ("price_per", "100", "instead: the units that a price is for"),
    ("charges", '"paid"', "by the party, as part of the payment; or received; or separate"),
    ("round_amounts", "true", "round payments half up to the currency's decimals"),
    ("tolerance", '"0.5%"', "or an amount: for interest or charges that the files do not show"),
    ("check_amounts", "false", "accept rows that do not add up"),
    ("ignore", '["Notes"]', "sheets, columns and lines to leave out"),
)


def draft_mapping(report: Report, format: Format | None = None) -> str:
    """Return a mapping file with the settings of ``format``, and a ``?`` for all that a run did not understand."""
    format = format or Format()
    lines = [f'# How to read these files. Replace each "{UNDECIDED}", and remove the # of the settings that apply.', ""]
    tables, unset = {sheet.table for sheet in report.sheets if sheet.table}, Format()
    drafted: dict[str, Any] = {
        "table": tables.pop() if len(tables) == 1 and not any("table" in x.missing for x in report.sheets) else "",
        # An unknown header may yet turn out to be the reference.
        "references": BY_CONTENT
        * any("reference" in x.missing and UNDECIDED not in x.columns.values() for x in report.sheets),
    }
    drafted["own_side"] = (
        Gate.TRADES_SETTLE_ONCE.applies(report.rules_version)
        and BY_CONTENT not in (format.references, drafted["references"])
        and any({"counterparty", "reference"} <= set(sheet.columns.values()) for sheet in report.sheets)
    )
    for key, example, meaning in _SETTINGS:
        value = drafted[key] if key in drafted and not getattr(format, key) else getattr(format, key)
        if key in ("ignore", "negative"):
            value = list(value) or ()
        is_set = value != getattr(unset, key)
        lines.append(f"{key} = {toml_value(value)}" if is_set else f"# {key} = {example}  # {meaning}")
    columns, missing = dict(format.columns), dict[str, str]()
    lines += [
        "",
        "[columns]",
        f'# A header or a position such as "#8", and its column, "{NET_AMOUNT}", "{CHARGE}" or "{IGNORE}".',
    ]
    lines += [f"# {table}: {', '.join(names)}" for table, names in COLUMNS.items()]
    for sheet in report.sheets:
        columns = {header: UNDECIDED for header, meaning in sheet.columns.items() if meaning == UNDECIDED} | columns
        missing |= {
            name: "T+2" if name == "settlement_date" else UNDECIDED
            for name in sheet.missing
            if name not in ("table", "reference")
        }
    known = {header: meaning for sheet in report.sheets for header, meaning in sheet.columns.items()}
    lines += [f"# {toml_value(header)}: {meaning}" for header, meaning in known.items() if header not in columns]
    lines += _pairs(columns)
    lines += ["", "[defaults]", "# The value of a column that the files lack.", *_pairs(format.defaults)]
    lines += [f"# {line}" for line in _pairs(missing)]
    lines += ["", "[scale]", "# amount = 1000  # if amounts are in thousands", *_pairs(format.scale)]
    lines += ["", "[skip]", '# "Type" = ["Dividend", "Fee*", ""]  # leaves out the rows with these values']
    lines += _pairs({header: list(values) for header, values in format.skip.items()})
    for kind in dict.fromkeys((*format.values, *report.unknown)):
        values = dict.fromkeys(report.unknown.get(kind, ()), UNDECIDED) | dict(format.values.get(kind, {}))
        lines += ["", f"[values.{kind}]"]
        if kind in WORDS:
            lines.append(f"# {', '.join(dict.fromkeys(WORDS[kind].values()))} or {SKIP}")
        lines += _pairs(values)
    return "\n".join(lines) + "\n"


def _pairs(table: Mapping[str, object]) -> list[str]:
    return [f"{toml_value(key)} = {toml_value(value)}" for key, value in table.items()]
