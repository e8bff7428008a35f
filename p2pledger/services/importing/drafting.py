"""Drafts a mapping file from a dry run. It asks only what the files leave open.

It proposes to skip cash events, and takes its proposals for columns from ``proposals.py``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from p2pledger.primitives.text.toml_tables import toml_value
from p2pledger.services.importing.columns import COLUMNS
from p2pledger.services.importing.mapping import BY_CONTENT, EMPTY, IGNORE, NET_AMOUNT, SKIP, UNDECIDED, Format
from p2pledger.services.importing.proposals import is_named_as_charge
from p2pledger.services.importing.report import Report, Sheet
from p2pledger.services.importing.vocabulary import CHARGE, HEADERS, WORDS, key_of

_SETTINGS: Final = (
    ("table", '"trades"', "or holdings, instruments or parties"),
    ("own_side", "true", "refuse a row that names no party, instead of booking both of its sides"),
    ("cash_tolerance", '"0.05"', "by which the counterparty's side may differ, instead of the market's setting"),
    ("decimal", '","', "the decimal separator, where 1.234 is ambiguous"),
    ("dates", '"dmy"', "or mdy or ymd, where 01/02/26 is ambiguous"),
    ("encoding", '"gb18030"', "of CSV files that are not Unicode"),
    ("zone", '"Europe/London"', "in which timestamps become dates"),
    ("hidden", '"skip"', "or read: hidden sheets and struck-through rows; skip also leaves out hidden rows"),
    ("references", '"content"', "if rows have no references; or daily, if they restart on each trade date; or unique"),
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
_PER_ROW: Final = ("trade_date", "side", "quantity", "amount", "name")
"""The columns for which a draft offers no default."""
_MAX_ASKED_CODES: Final = 3
_CASH_EVENT: Final = re.compile(
    "(?:cash)?dividend(?:s|en?)?|coupon|(?:credit|debit)?interests?|(?:custody|account|management)?fees?"
    "|(?:withholding)?tax|(?:forex|fx)(?:credit|debit)|cash(?:deposit|withdrawal)|zinsen|(?:ein|aus)zahlung"
    "|(?:depot)?gebuehr(?:en)?|银行转(?:证券|存|取)|证券转银行|(?:红利|股息)入[账帐]|利息归本|股息红利税补缴"
)
"""Matches the lookup key of a statement's entry that moves no securities."""


def draft_mapping(report: Report, format: Format | None = None) -> str:
    """Return a mapping file with the settings of ``format``, and a ``?`` for all that a run did not understand."""
    format = format or Format()
    missing = list(dict.fromkeys(name for sheet in report.sheets for name in sheet.missing))
    defaults = {
        name: "T+2" if name == "settlement_date" else UNDECIDED
        for name in missing
        if name not in ("table", "reference", *_PER_ROW)
    }
    lines = [
        "# How to read these files. Replace each question mark, check each proposal, and remove the # of the",
        "# settings that apply. 'p2pledger docs import-formats' lists all settings.",
        "",
        *_draft_settings(report, format),
        *_section("columns", _draft_columns(report, format, missing)),
        *_section("defaults", [*_pairs(format.defaults), *(f"# {line}" for line in _pairs(defaults))]),
        *_section("scale", _pairs(format.scale)),
        *_section("skip", _pairs({header: list(values) for header, values in format.skip.items()})),
    ]
    if format.encodings:
        lines += _section("encodings", _pairs(format.encodings))
    for kind in dict.fromkeys((*format.values, *report.unknown)):
        lines += _section(f"values.{kind}", _draft_values(report, format, kind))
    return "\n".join(lines) + "\n"


def _draft_settings(report: Report, format: Format) -> Iterator[str]:
    """Yield the settings that are given or evident, and as comments those that a problem names."""
    tables, unset = {sheet.table for sheet in report.sheets if sheet.table}, Format()
    drafted: dict[str, Any] = {
        "table": tables.pop() if len(tables) == 1 and not any(map(_is_table_open, report.sheets)) else "",
        # An unknown header may yet turn out to be the reference.
        "references": BY_CONTENT
        * any("reference" in x.missing and UNDECIDED not in _propose_columns(x).values() for x in report.sheets),
    }
    causes = " ".join(problem.cause for group in report.problem_groups for problem in group.examples)
    named = set(re.findall(r"(?<=--)\w+|\w+(?= = | in a mapping)|\w+_\w+", causes)) - {"ignore"}
    if any(map(_has_open_charges, report.sheets)):
        named.add("charges")
    if any("reference" in sheet.missing for sheet in report.sheets):
        named.add("references")
    if any(map(_propose_columns, report.sheets)):  # An unknown column may yet explain the difference.
        named.discard("tolerance")
    for key, example, meaning in _SETTINGS:
        value = drafted[key] if key in drafted and not getattr(format, key) else getattr(format, key)
        if key in ("ignore", "negative"):
            value = list(value) or ()
        if value != getattr(unset, key):
            yield f"{key} = {toml_value(value)}"
        elif key in named:
            yield f"# {key} = {example}  # {meaning}"


def _is_table_open(sheet: Sheet) -> bool:
    return "table" in sheet.missing and not {"side", "trade_date", "amount"} <= set(sheet.columns.values())


def _has_open_charges(sheet: Sheet) -> bool:
    """Return whether a table whose rows could not be checked yet has charges, but no net amount."""
    proposed = _propose_columns(sheet)
    requested = (header for header, meaning in proposed.items() if meaning == UNDECIDED)
    has_charges = CHARGE in (*sheet.columns.values(), *proposed.values()) or any(map(is_named_as_charge, requested))
    return bool(sheet.missing or proposed) and has_charges and not _has_net_amount(sheet)


def _has_net_amount(sheet: Sheet) -> bool:
    return any(HEADERS["trades"].get(key_of(header)) == ("amount", True) for header in sheet.columns)


def _propose_columns(sheet: Sheet) -> dict[str, str]:
    """Return a proposal or ``?`` for each unknown header."""
    unknown = {header: UNDECIDED for header, meaning in sheet.columns.items() if meaning == UNDECIDED}
    return {**unknown, **sheet.proposals}


def _draft_columns(report: Report, format: Format, missing: Iterable[str]) -> Iterator[str]:
    drafted: dict[str, str] = {}
    for sheet in report.sheets:
        for header, meaning in _propose_columns(sheet).items():  # Files that disagree leave a question.
            drafted[header] = meaning if drafted.get(header, meaning) == meaning else UNDECIDED
    yield f'# A header or a position such as "#8", and its column, "{NET_AMOUNT}", "{CHARGE}" or "{IGNORE}".'
    if EMPTY in drafted.values():
        yield f'# "{EMPTY}" leaves a column out, but refuses a row in which it is neither empty nor 0.'
    tables = {"" if _is_table_open(x) else x.table for x in report.sheets if UNDECIDED in x.columns.values()}
    yield from (f"# {table}: {', '.join(names)}" for table, names in COLUMNS.items() if tables & {table, ""})
    if needed := [name for name in missing if name in _PER_ROW]:
        yield f"# Which header gives the {' and the '.join(needed)}?"
    questions_first = sorted(drafted.items(), key=lambda pair: pair[1] != UNDECIDED)
    yield from _answers(dict(questions_first), format.columns)


def _draft_values(report: Report, format: Format, kind: str) -> Iterator[str]:
    unknown = report.unknown.get(kind, ())
    if kind in WORDS:
        yield f"# {', '.join(dict.fromkeys(WORDS[kind].values()))} or {SKIP}"
    if kind == "instrument" and len(unknown) > _MAX_ASKED_CODES:
        shown = ", ".join(map(toml_value, unknown[:_MAX_ASKED_CODES]))
        yield f"# Which securities are {shown} and {len(unknown) - _MAX_ASKED_CODES:,} more?"
        yield "# Add a table of instruments to the import. Its column local_code gives the codes that are no ISINs."
        unknown = ()
    drafted = {text: SKIP if kind in WORDS and _CASH_EVENT.fullmatch(key_of(text)) else UNDECIDED for text in unknown}
    yield from _answers(drafted, format.values.get(kind, {}))


def _answers(drafted: Mapping[str, str], given: Mapping[str, str]) -> Iterator[str]:
    for key, value in drafted.items():
        if key not in given:
            yield f"{toml_value(key)} = {toml_value(value)}" + "  # proposed" * (value != UNDECIDED)
    yield from _pairs(given)


def _section(name: str, lines: Iterable[str]) -> list[str]:
    return ["", f"[{name}]", *lines]


def _pairs(table: Mapping[str, object]) -> list[str]:
    return [f"{toml_value(key)} = {toml_value(value)}" for key, value in table.items()]
