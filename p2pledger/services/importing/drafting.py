"""Drafts a mapping file from a dry run. It asks only what the files leave open.

The proposals come from ``proposals.py``. Each can uncover the next: the columns are found only once the encoding is,
and the unknown names only once the columns are. So ``try_draft`` repeats the run until nothing more is proposed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Protocol

from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.toml_tables import toml_value
from p2pledger.services.importing.cells import match_value
from p2pledger.services.importing.columns import COLUMNS, list_headers
from p2pledger.services.importing.hints import BOOKING_DATE, is_cash_event, words_of
from p2pledger.services.importing.mapping import EMPTY, IGNORE, NET_AMOUNT, SKIP, UNDECIDED, Format
from p2pledger.services.importing.previews import CYCLE_REASON
from p2pledger.services.importing.report import ProblemGroup, Sheet
from p2pledger.services.importing.reversals import may_cancel_trade
from p2pledger.services.importing.vocabulary import CHARGE, DEBIT, HEADERS, STANDARD_CYCLE, WORDS, key_of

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
    (
        "settle_from",
        "",
        "only if the ledger's holdings lack these old trades: they are delivered and paid on this date",
    ),
    ("signed", "true", "if a sale has a negative quantity"),
    ("negative", '["charges"]', "if costs are negative; also proceeds, if the amount of a sale is"),
    ("quantity_type", '"face"', "or units"),
    ("price_type", '"unit"', "or percent of the face value; price_per = 100 is for a price per 100 units"),
    ("price_per", "100", "instead: the units that a price is for"),
    ("charges", '"paid"', "by the party, as part of the payment; or received; or separate"),
    ("round_amounts", "true", "round payments half up to the currency's decimals"),
    ("tolerance", '"0.5%"', "or an amount: for interest or charges that the files do not show"),
    ("check_amounts", "false", "accept rows whose price is unreadable, or in another currency"),
    ("ignore", '["Notes"]', "sheets, columns and lines to leave out"),
)
"""Each setting, with an example and its meaning. An empty example is taken from the problem that names the setting."""
_PER_ROW: Final = ("trade_date", "side", "quantity", "amount", "name")
"""The columns for which a draft offers no default."""
_MAX_ASKED_CODES: Final = 3
_MAX_ASKED_PROBLEMS: Final = 10
_MAX_RUNS: Final = 6
_USUAL_CYCLE: Final = "T+2"
_PROPOSED: Final = "  # proposed"
_QUESTION: Final = re.compile(r'= "\?"|^# Which |^# \S+ = ')
"""Matches a line that asks for a meaning or offers a setting."""


class Findings(Protocol):
    """The part of a ``Report`` or a ``Comparison`` from which a mapping is drafted."""

    @property
    def sheets(self) -> Sequence[Sheet]: ...
    @property
    def unknown(self) -> Mapping[str, Sequence[str]]: ...
    @property
    def problem_groups(self) -> Sequence[ProblemGroup]: ...


def draft_mapping(report: Findings, format: Format | None = None) -> str:
    """Return a mapping file with the settings of ``format``, proposals, and a ``?`` for all that stays open.

    ``report`` is the ``Report`` of a dry run with that format, or a ``Comparison``.
    """
    format = format or Format()
    return _Draft(report, _add_proposals(report, format), format, {}, _collect_reasons([report])).render()


def try_draft[T: Findings](run: Callable[[Format], T], given: Format) -> tuple[str, T]:
    """Return a drafted mapping, and the result of a run with it. ``run`` must not change the ledger."""
    format, runs = _refine(run, given, {})
    result = runs[-1]
    missing = _list_missing(result, format)
    if not missing or not set(missing).isdisjoint(("table", "reference", "instrument", *_PER_ROW)):
        return _Draft(result, format, given, {}, _collect_reasons(runs)).render(), result
    # With stand-ins for the missing defaults the rows can be read, which shows them and their further questions.
    assumed = {name: _USUAL_CYCLE if name == "settlement_date" else f"({name.upper()})" for name in missing}
    dated = (words_of(header) for header, meaning in format.columns.items() if meaning == "trade_date")
    if "settlement_date" in assumed and not any(map(BOOKING_DATE.search, dated)):
        tried = replace(format, defaults={**format.defaults, "settlement_date": STANDARD_CYCLE})
        others = {name: text for name, text in assumed.items() if name != "settlement_date"}
        tried, trials = _refine(run, tried, others)
        runs += trials
        if {CYCLE_REASON in x.reasons for x in trials[-1].sheets if x.table == "trades"} == {True}:
            text = _Draft(trials[-1], tried, given, others, _collect_reasons(runs)).render()
            return text, result if others else trials[-1]
        format = replace(tried, defaults={x: text for x, text in tried.defaults.items() if x != "settlement_date"})
    format, trials = _refine(run, format, assumed)
    if "currency" in assumed and (shown := re.search("it is shown in ([A-Z]{3})", _join_causes(trials[-1]))):
        assumed["currency"] = shown[1]
        runs += trials
        format, trials = _refine(run, format, assumed)
    return _Draft(trials[-1], format, given, assumed, _collect_reasons([*runs, *trials])).render(), result


def _refine[T: Findings](
    run: Callable[[Format], T], format: Format, assumed: Mapping[str, str]
) -> tuple[Format, list[T]]:
    """Add proposals until a run has no more. Return the format, and the results of all runs."""
    results = []
    for runs_left in reversed(range(_MAX_RUNS)):
        results.append(run(replace(format, defaults={**format.defaults, **assumed})))
        if not runs_left or (proposed := _add_proposals(results[-1], format)) == format:
            break
        format = proposed
    return format, results


def _collect_reasons(reports: Iterable[Findings]) -> dict[str, str]:
    """Return the reasons of all runs, since a run that follows a proposal does not make it again."""
    return {key: why for report in reports for sheet in report.sheets for key, why in sheet.reasons.items()}


def _add_proposals(report: Findings, format: Format) -> Format:
    """Return a format with the proposals on which all sheets agree. Its own settings stand."""
    sheets = report.sheets
    columns = _agreed((_open_columns(sheet) for sheet in sheets), UNDECIDED)
    settings = _agreed((sheet.proposed_settings for sheet in sheets), None)
    values: dict[str, dict[str, str]] = {}
    answered = {header: meaning for header, meaning in columns.items() if meaning != UNDECIDED}
    for kind, texts in report.unknown.items():
        if kind in WORDS and "side" not in answered.values():  # Otherwise the words were read in another column.
            values[kind] = {text: SKIP for text in texts if is_cash_event(text)}
    for sheet in sheets:
        for kind, words in sheet.proposed_settings.get("values", {}).items():
            values.setdefault(kind, {}).update(words)
    accounts = {sheet.account for sheet in sheets if sheet.account}
    if len(accounts) == 1 and accounts <= set(report.unknown.get("party", ())) and "party" in format.defaults:
        values["party"] = {accounts.pop(): format.defaults["party"]}
    for kind, words in format.values.items():
        values.setdefault(kind, {}).update(words)
    tables = {sheet.proposed_settings.get("table", sheet.table) for sheet in sheets} & {"holdings", "trades"}
    if len(tables) > 1:
        settings.pop("table", None)
        settings.pop("tolerance", None)  # That of the holdings would apply to the trades too.
    changes: dict[str, Any] = {
        key: value for key, value in settings.items() if value is not None and not getattr(format, key)
    }
    changes["defaults"] = {**(settings.get("defaults") or {}), **format.defaults}
    changes["values"] = {kind: words for kind, words in values.items() if words}
    changes["skip"] = {**(settings.get("skip") or {}), **format.skip}
    stated = {header: meaning for header, meaning in format.columns.items() if meaning != UNDECIDED}
    # A known header is no problem of the next run, so a doubt about its values must stay in the format.
    doubted = (header for sheet in sheets for header in sheet.reasons if sheet.proposals.get(header) == UNDECIDED)
    asked = dict.fromkeys(doubted, UNDECIDED)
    return replace(format, columns={**asked, **answered, **stated}, **changes)


def _agreed(tables: Iterable[Mapping[str, Any]], undecided: object) -> dict[str, Any]:
    """Merge several tables. A key on which they differ gets the value ``undecided``."""
    merged: dict[str, Any] = {}
    for table in tables:
        for key, value in table.items():
            merged[key] = value if merged.get(key, value) == value else undecided
    return merged


def _open_columns(sheet: Sheet) -> dict[str, str]:
    """Return a proposal or ``?`` for each header that was not understood."""
    unknown = {header: UNDECIDED for header, meaning in sheet.columns.items() if meaning == UNDECIDED}
    return {**unknown, **sheet.proposals}


def _list_missing(report: Findings, format: Format) -> list[str]:
    """Return the columns that the run missed, unless the format now gives them."""
    given = {*format.defaults, *format.columns.values()}
    if not given.isdisjoint((NET_AMOUNT, "gross_amount", DEBIT)):
        given.add("amount")
    for name, setting in (("table", format.table), ("reference", format.references), ("side", format.signed)):
        if setting:
            given.add(name)
    sheets = (sheet for sheet in report.sheets if sheet.proposed_settings.get("table", sheet.table) == sheet.table)
    return list(dict.fromkeys(name for sheet in sheets for name in sheet.missing if name not in given))


def _join_causes(report: Findings) -> str:
    return " ".join(problem.cause for group in report.problem_groups for problem in group.examples)


class _Draft:
    """``format`` is the ``given`` one with the proposals. ``assumed`` are the stand-ins with which the run was made."""

    def __init__(
        self, report: Findings, format: Format, given: Format, assumed: Mapping[str, str], reasons: Mapping[str, str]
    ) -> None:
        self._report, self._format, self._given, self._assumed = report, format, given, assumed
        self._reasons = reasons
        self._missing = [*assumed, *_list_missing(report, format)]
        self._asked = [
            header
            for header, meaning in _agreed(map(_open_columns, report.sheets), UNDECIDED).items()
            if meaning == UNDECIDED and format.columns.get(header, UNDECIDED) == UNDECIDED
        ]

    def render(self) -> str:
        format, given = self._format, self._given
        defaults = {
            name: _USUAL_CYCLE if name == "settlement_date" else UNDECIDED
            for name in self._missing
            if name not in ("table", "reference", *_PER_ROW) and not (name == "instrument" and self._asked)
        }
        offered = (f"# {line}" for line in _pairs(defaults))
        lines = [
            "# How to read these files. Replace each question mark, check each proposal, and remove the # of the",
            "# settings that apply. 'p2pledger docs import-formats' lists all settings.",
            *self._draft_preview(),
            "",
            *self._draft_settings(),
            *_section("columns", self._draft_columns()),
            *_section("defaults", [*self._answer(format.defaults, given.defaults, "defaults."), *offered]),
            *_section("scale", _pairs(format.scale)),
            *_section("skip", self._answer(_listed(format.skip), _listed(given.skip), "skip.")),
        ]
        if format.encodings:
            lines += _section("encodings", _pairs(format.encodings))
        for kind in dict.fromkeys((*format.values, *self._report.unknown)):
            if values := list(self._draft_values(kind)):
                lines += _section(f"values.{kind}", values)
        if not any(map(_QUESTION.search, lines)):
            lines += self._draft_refusals()
        return "\n".join(lines) + "\n"

    def _draft_refusals(self) -> Iterator[str]:
        """Ask about the problems that no other question covers, so that a draft without questions passes its run."""
        for group in self._report.problem_groups[:_MAX_ASKED_PROBLEMS]:
            yield ""
            yield escape_invisible(f"# What should be done about this problem? {group.examples[0]}")

    def _draft_preview(self) -> Iterator[str]:
        assuming = " and ".join(f"{name} {text}" for name, text in self._assumed.items() if not text.startswith("("))
        for sheet in self._report.sheets:
            if sheet.preview:
                name = ", sheet ".join(filter(None, (sheet.file, sheet.sheet)))
                yield "#"
                yield escape_invisible(f"# {name} is read as follows" + f", assuming {assuming}" * bool(assuming) + ":")
                yield from (escape_invisible(f"#   {line}") for line in sheet.preview)

    def _draft_settings(self) -> Iterator[str]:
        """Yield the settings that are given, evident or proposed, and as comments those that a problem names."""
        sheets, unset = self._report.sheets, Format()
        tables = {sheet.table for sheet in sheets if sheet.table}
        evident = tables.pop() if len(tables) == 1 and not any(map(_is_table_open, sheets)) else ""
        pattern = r"(?<=--)\w+|\w+(?= = | in a mapping)|\w+_\w+"
        causes = _join_causes(self._report)
        named = set(re.findall(pattern, causes)) - {"ignore"}
        examples = dict(re.findall(r'(\w+) = ("[^"]*")', causes))
        if any(map(self._has_open_charges, sheets)):
            named.add("charges")
        if "reference" in self._missing:
            named.add("references")
        if any(map(_open_columns, sheets)):  # An unknown column may yet explain the difference.
            named.discard("tolerance")
        if "reference" in self._format.columns.values():
            named.discard("references")
        if "price_type" in named:
            named.discard("price_per")
        for key, example, meaning in _SETTINGS:
            value = getattr(self._format, key)
            mark = self._mark(key) * (value != getattr(self._given, key))
            if key == "table":
                value = value or evident
            elif key in ("ignore", "negative"):
                value = list(value) or ()
            if value != getattr(unset, key):
                yield f"{key} = {toml_value(value)}{mark}"
            elif key in named and (example := example or examples.get(key, "")):
                yield f"# {key} = {example}  # {meaning}"

    def _has_open_charges(self, sheet: Sheet) -> bool:
        """Return whether a table whose rows could not be checked yet has charges, but no net amount."""
        meanings = {*sheet.columns.values(), *sheet.proposals.values()}
        has_net_amount = not {NET_AMOUNT, "amount", DEBIT}.isdisjoint(self._format.columns.values()) or any(
            HEADERS["trades"].get(key_of(header)) == ("amount", True) for header in sheet.columns
        )
        is_open = bool(sheet.missing or _open_columns(sheet)) or "gross_amount" in self._format.columns.values()
        return is_open and CHARGE in meanings and not has_net_amount and bool(self._report.problem_groups)

    def _draft_columns(self) -> Iterator[str]:
        yield f'# A header or a position such as "#8", and its column, "{NET_AMOUNT}", "{CHARGE}" or "{IGNORE}".'
        if EMPTY in self._format.columns.values():
            yield f'# "{EMPTY}" leaves a column out, but refuses a row in which it is neither empty nor 0.'
        sheets = self._report.sheets if self._asked else ()
        tables = {self._format.table or ("" if _is_table_open(sheet) else sheet.table) for sheet in sheets}
        yield from (f"# {table}: {', '.join(list_headers(table))}" for table in COLUMNS if tables & {table, ""})
        is_priced = any("price" in sheet.columns.values() for sheet in self._report.sheets) and not self._asked
        if needed := [name for name in self._missing if name in _PER_ROW and not (name == "amount" and is_priced)]:
            yield f"# Which header gives the {' and the '.join(needed)}?"
        if "side" in needed:
            yield '# If all rows are purchases, or all are sales, give the side as "buy" or "sell" under [defaults].'
        for header, line in zip(self._asked, _pairs(dict.fromkeys(self._asked, UNDECIDED)), strict=True):
            yield f"{line}  # {self._reasons[header]}" if header in self._reasons else line
        answered = {header: each for header, each in self._format.columns.items() if header not in self._asked}
        yield from self._answer(answered, self._given.columns)

    def _draft_values(self, kind: str) -> Iterator[str]:
        known = self._format.values.get(kind, {})
        unknown = [
            text
            for text in self._report.unknown.get(kind, ())
            if text not in self._assumed.values() and match_value(known, text) is None
        ]
        if kind in WORDS:
            yield f"# {', '.join(dict.fromkeys(WORDS[kind].values()))} or {SKIP}"
        if kind == "instrument" and len(unknown) > _MAX_ASKED_CODES:
            shown = ", ".join(map(toml_value, unknown[:_MAX_ASKED_CODES]))
            yield f"# Which securities are {shown} and {len(unknown) - _MAX_ASKED_CODES:,} more?"
            yield "# Add a table of instruments to the import. Its column local_code gives the codes that are no ISINs."
            unknown = []
        if kind in ("side", "kind") and any(map(may_cancel_trade, unknown)):
            yield "# To skip a cancellation does not undo its trade. Remove both rows, or cancel the trade."
        yield from _pairs(dict.fromkeys(unknown, UNDECIDED))
        yield from self._answer(known, self._given.values.get(kind, {}), "values.")

    def _answer(self, table: Mapping[str, object], given: Mapping[str, object], prefix: str = "") -> Iterator[str]:
        """Yield a section's lines, and mark those that were not given. ``prefix`` begins the keys of their reasons."""
        for key, line in zip(table, _pairs(table), strict=True):
            yield line + self._mark(prefix + key) * (given.get(key) != table[key])

    def _mark(self, key: str) -> str:
        return f"{_PROPOSED}: {self._reasons[key]}" if key in self._reasons else _PROPOSED


def _is_table_open(sheet: Sheet) -> bool:
    return "table" in sheet.missing and not {"side", "trade_date", "amount"} <= set(sheet.columns.values())


def _listed(skip: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    return {header: list(values) for header, values in skip.items()}


def _section(name: str, lines: Iterable[str]) -> list[str]:
    return ["", f"[{name}]", *lines]


def _pairs(table: Mapping[str, object]) -> list[str]:
    return [f"{toml_value(key)} = {toml_value(value)}" for key, value in table.items()]
