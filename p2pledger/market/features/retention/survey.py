"""The survey of open business, which finds the old records that it may still read (``conditions/needed.py``).

It is a pass of the sweep, so it runs in bounded parts and nothing retires meanwhile. Business goes on between its
blocks, and the result holds nevertheless:

* new business needs no day before ``Needed.limit_day``;
* a row never needs an earlier day than it did;
* a need passes only to kinds of rows that are read later, as from a trade to its claim and on to an obligation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Row
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import ActionOf, MarketClaim, OpenAction
from p2pledger.market.conditions.cross_ledger import CrossTradeRow, needs_of_trade
from p2pledger.market.conditions.needed import EVERY_SUBJECT, Need, Needed, needed
from p2pledger.market.conditions.retired import Horizon
from p2pledger.market.feature import LONG_AGO_MS, Retention
from p2pledger.market.features.contracts.retention import needs_of_contract
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.corporate_actions import retention as actions
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.retention import needs_of_default
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.repo.retention import needs_of_debt
from p2pledger.market.features.repo.rows import DebtRow
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.lifecycle import retention as fails
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS

INTERVAL_DAYS: Final = 28
LOOKBACK_DAYS: Final = 62
"""The number of past days whose records are kept for new business. A rate may be fixed 31 business days before its
reset.
"""
_MAX_SUBJECTS: Final = 256
_PIECE: Final = 256

_Needs = Callable[[Books, BlockContext, bytes, Any], Iterable[Need]]
_READERS: Final[tuple[tuple[type[Row], _Needs, int], ...]] = (
    (OpenAction, actions.needs_of_open_action, 1),
    (InstructionRow, fails.needs_of_instruction, 1),
    (CrossTradeRow, needs_of_trade, 1),
    (LateLeg, fails.needs_of_late_leg, 1),
    (MarketClaim, fails.needs_of_claim, 1),
    (DebtRow, needs_of_debt, 1),
    (Obligation, actions.needs_of_obligation, 1),
    (Penalty, fails.needs_of_penalty, 1),
    (DefaultRow, needs_of_default, 1),
    (ContractRow, needs_of_contract, 32),
    (BondRow, actions.needs_of_bond, 32),
)
"""The kinds of rows that may read old records, each with the function that yields its needs, and its cost.

Their order is part of the consensus rules.
"""


@dataclass(frozen=True, slots=True)
class Survey(PartRow):
    """The progress of the latest survey of open business.

    ``horizon_day`` is the duplicate horizon at its start. ``reader`` is its position in ``_READERS``, and ``after`` the
    last key read.

    Until it is complete, ``day`` and ``earlier`` are its findings so far.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 71

    horizon_day: int
    reader: int = 0
    after: bytes = b""
    day: int = 0
    earlier: tuple[Need, ...] = ()

    @property
    def is_complete(self) -> bool:
        return self.reader == len(_READERS)


def _due_ms(books: Books, key: bytes, horizon: Horizon) -> int | None:
    survey = books.row(Survey, Survey.key())
    is_due = survey is None or not survey.is_complete or horizon.day >= survey.horizon_day + INTERVAL_DAYS
    return LONG_AGO_MS if is_due else None


def _advance(books: Books, block: BlockContext, key: bytes, horizon: Horizon) -> int:
    """Start a survey, or read the next rows of one kind. Return the cost."""
    survey, result = books.row(Survey, Survey.key()), needed(books)
    if survey is None or survey.is_complete:
        day = max(result.limit_day, min(horizon.day, block.time_ms // DAY_MS - LOOKBACK_DAYS))
        books.put(Needed, Needed.key(), replace(result, limit_day=day))
        books.put(Survey, Survey.key(), Survey(horizon.day, day=day))
        return 1
    survey, cost = _read(books, block, survey)
    if survey.is_complete:
        books.put(Needed, Needed.key(), replace(result, day=survey.day, earlier=survey.earlier))
        survey = replace(survey, earlier=())
    books.put(Survey, Survey.key(), survey)
    return cost


def _read(books: Books, block: BlockContext, survey: Survey) -> tuple[Survey, int]:
    kind, needs_of, row_cost = _READERS[survey.reader]
    days = {EVERY_SUBJECT: survey.day} | {need.subject: need.day for need in survey.earlier}
    is_skipped = kind is InstructionRow and not any(books.rows(ActionOf))  # They are many, and need only actions.
    cost, reader, after = 0, survey.reader + 1, b""
    for key, row in () if is_skipped else books.rows(kind, after=survey.after or None):
        cost += row_cost
        for need in needs_of(books, block, key, row):
            cost += 1
            if need.day < min(days.get(need.subject, survey.day), days[EVERY_SUBJECT]):
                has_room = need.subject in days or len(days) <= _MAX_SUBJECTS
                days[need.subject if has_room else EVERY_SUBJECT] = max(0, need.day)
        if cost >= _PIECE:
            reader, after = survey.reader, key
            break
    day = days.pop(EVERY_SUBJECT)
    earlier = tuple([Need(*each) for each in sorted(days.items()) if each[1] < day])
    return Survey(survey.horizon_day, reader, after, day, earlier), cost


SURVEY: Final = Retention(Horizon, _due_ms, _advance)
"""Runs the survey as a pass of the sweep. Its ``Horizon`` row never retires, and tells how many days have passed."""
