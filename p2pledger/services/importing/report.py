"""The result of an import."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import field
from decimal import Decimal
from typing import Any, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.display import escape_invisible

MAX_LISTED: Final = 1_000
"""The maximum number of problems, of drafts and of corrections in a report."""
_MAX_GROUPS: Final = 100
_MAX_EXAMPLES: Final = 5
_PARTICULARS: Final = re.compile(r"""'[^']*'|"[^"]*"|(?<!\S)[^\s\d]*\d\S*|(?<= )[-+](?= )""")
"""Matches the quoted values, numbers and codes in which problems of one cause differ."""


@dataclass(frozen=True, slots=True)
class Problem:
    """A bad or refused row. ``row`` is the line number as an editor shows it, or 0 for the whole file or sheet."""

    file: str
    sheet: str
    row: int
    column: str
    cause: str

    def __str__(self) -> str:
        parts = (("sheet", self.sheet), ("row", self.row), ("column", self.column))
        return escape_invisible(
            f"{', '.join([self.file, *(f'{word} {part}' for word, part in parts if part)])}: {self.cause}"
        )


@dataclass(frozen=True, slots=True)
class ProblemGroup:
    """The problems of one column that have the same cause: their number, and up to five of them."""

    count: int
    examples: tuple[Problem, ...]

    def __str__(self) -> str:
        more = self.count - len(self.examples)
        return "\n".join(
            [*map(str, self.examples), *[f"  and {more:,} more like this ({self.count:,} in all)"] * bool(more)]
        )


def group_problems(problems: Iterable[Problem]) -> tuple[ProblemGroup, ...]:
    """Group problems by column and cause, in the order of the files. Causes after the first 100 are left out."""
    counts, examples = Counter[tuple[str, str]](), dict[tuple[str, str], list[Problem]]()
    for problem in problems:
        key = (
            problem.column,
            _PARTICULARS.sub(
                "", problem.cause.partition(". ")[0].partition(": ")[0] if problem.column else problem.cause
            ),
        )
        if key not in examples and len(examples) == _MAX_GROUPS:
            continue
        counts[key] += 1
        shown = examples.setdefault(key, [])
        if len(shown) == _MAX_EXAMPLES and problem.cause not in (causes := [each.cause for each in shown]):
            if repeated := [at for at, cause in enumerate(causes) if cause in causes[:at]]:
                del shown[repeated[-1]]  # Another value says more than a repetition.
        if len(shown) < _MAX_EXAMPLES:
            shown.append(problem)
    return tuple(ProblemGroup(counts[key], tuple(shown)) for key, shown in examples.items())


@dataclass(frozen=True, slots=True)
class Counts:
    """The numbers of one table's rows, by state.

    ``new``: entered by this run, or to be entered after a dry run. ``present``: on the ledger before. ``drafted``: in
    a draft that lacks signatures. ``waiting``: for another row's draft, or for room among the open drafts.
    """

    new: int = 0
    present: int = 0
    drafted: int = 0
    waiting: int = 0
    failed: int = 0


@dataclass(frozen=True, slots=True)
class Break:
    """A holding that differs from the balance that the files imply."""

    party: str
    asset: str
    expected: Decimal
    actual: Decimal

    def __str__(self) -> str:
        return escape_invisible(
            f"{self.party} holds {self.actual:,f} {self.asset}, but the files lead to {self.expected:,f}"
        )


@dataclass(frozen=True, slots=True)
class Sheet:
    """How a sheet or a CSV file was read. ``table`` is empty if it has none, or if it was left out.

    ``columns`` maps each header to its column, or to ``describes``, ``charge``, ``ignore`` or, if it is not known,
    ``?``. ``totals`` has the trades' amounts by currency, without cancellations; or the holdings by instrument.
    ``left_out`` names the lines that are no rows of the table, or says why the whole sheet is none.
    ``hidden_rows`` names the hidden and filtered rows that were read. ``skipped`` counts the rows that the mapping
    leaves out, by column and value. ``proposals`` has the meanings that a drafted mapping proposes, by header, and
    ``proposed_settings`` its other keys. ``preview`` describes up to three rows as they would be booked.
    ``reasons`` explains the proposals that are not evident, by header or setting; a rule to skip is ``skip.HEADER``.
    ``account`` is the value of the column ``party``, if the first rows all have the same.
    """

    file: str
    sheet: str = ""
    table: str = ""
    header_row: int = 0
    rows: int = 0
    columns: Mapping[str, str] = field(default_factory=dict)
    hidden_columns: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    totals: Mapping[str, Decimal] = field(default_factory=dict)
    left_out: tuple[str, ...] = ()
    hidden_rows: str = ""
    skipped: Mapping[str, int] = field(default_factory=dict)
    proposals: Mapping[str, str] = field(default_factory=dict)
    proposed_settings: Mapping[str, Any] = field(default_factory=dict)
    preview: tuple[str, ...] = ()
    account: str = ""
    reasons: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Correction:
    """A row's correction of a trade on the ledger.

    ``steps`` are ``cancel`` or ``reverse``, and ``rebook``; or ``correct``, for an own side.
    ``was`` is the first term that changes, with its former
    value. ``state`` is ``done``; ``planned`` if nothing was sent; or ``drafted``, ``waiting`` or ``failed``.
    """

    reference: str
    steps: tuple[str, ...]
    was: str
    state: str


@dataclass(frozen=True, slots=True)
class Discrepancy:
    """A difference between a firm's file and its trades on the ledger.

    ``kind`` is ``changed``, ``conflicting``, ``mismatched``, ``rejected``, ``cancelling`` or ``cancelled`` for a row.
    It is ``missing`` for a trade of the file's days that has no row, and ``row`` is then 0.
    """

    kind: str
    reference: str
    detail: str
    instruction: str
    file: str = ""
    sheet: str = ""
    row: int = 0

    def __str__(self) -> str:
        return escape_invisible(f"trade {self.reference or self.instruction[:16]} ({self.kind}): {self.detail}")


@dataclass(frozen=True, slots=True)
class PairedRow:
    """A row that entered as its firm's side of ``instruction``, which another party stated as ``their_reference``."""

    reference: str
    their_reference: str
    instruction: str


@dataclass(frozen=True, slots=True)
class Report:
    """The report of an import. If ``is_valid`` is false, the files have bad rows and nothing was sent.

    ``problems`` has the first 1,000 of ``problem_count``. ``trades`` counts those on the ledger as ``settled``,
    ``pending``, ``cancelled`` and, if there are any of which only the identifier is left, ``retired``.
    ``drafts`` has up to 1,000 identifiers of open drafts, each with who has yet to sign.
    ``reconciled`` counts the holdings that were compared, and ``unreadable`` those that a closed network hides.
    ``sheets`` says what was read, and ``corrections`` lists up to 1,000. ``unknown`` has the names and words that were
    not understood, by the table of a mapping's ``values`` that can translate them. ``problem_groups`` has the problems
    by cause, for up to 100 causes. ``approvals`` has the approval requests of a clerk's rows, each with their number.
    ``discrepancies`` has the first 1,000 of ``discrepancy_count``, and ``paired`` up to 1,000 rows.
    ``invitations`` has the path of a file for each new party that has yet to accept its registration.
    ``has_sides``: some rows are only their firm's side, and settle once the counterparty's side matches.
    """

    is_valid: bool
    is_dry_run: bool
    tables: Mapping[str, Counts]
    trades: Mapping[str, int]
    problems: tuple[Problem, ...]
    problem_count: int
    drafts: Mapping[str, tuple[str, ...]]
    reconciled: int = 0
    unreadable: int = 0
    breaks: tuple[Break, ...] = ()
    sheets: tuple[Sheet, ...] = ()
    corrections: tuple[Correction, ...] = ()
    unknown: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    problem_groups: tuple[ProblemGroup, ...] = ()
    approvals: Mapping[str, int] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    rules_version: int = 0
    discrepancies: tuple[Discrepancy, ...] = ()
    discrepancy_count: int = 0
    paired: tuple[PairedRow, ...] = ()
    invitations: Mapping[str, str] = field(default_factory=dict)
    has_sides: bool = False

    @property
    def ok(self) -> bool:
        """Whether there is no problem, break or discrepancy. Rows may still wait for signatures."""
        return not (self.problem_count or self.breaks or self.discrepancy_count)

    @property
    def is_complete(self) -> bool:
        """Whether all rows are on the ledger, and ``ok``."""
        left = (each.drafted + each.waiting + each.new * self.is_dry_run for each in self.tables.values())
        return self.ok and not any(left)

    def check(self) -> Report:
        """Return itself if ``ok``. Raises InvalidInput ``bad_rows``, or P2PLedgerError ``not_reconciled``."""
        if not self.is_valid:
            what = f"nothing was sent, because of problems in the files ({self.problem_count:,})"
            raise InvalidInput(what, why=str(self.problems[0]), code="bad_rows")
        if not self.ok:
            why = str((*self.problems, *self.breaks, *self.discrepancies)[0])
            raise P2PLedgerError("the ledger does not agree with the files", why=why, code="not_reconciled")
        return self
