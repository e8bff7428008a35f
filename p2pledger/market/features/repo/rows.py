"""The rows of REPOS: master agreements, their repos, and money debts."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping
from enum import IntEnum
from itertools import islice
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.corporate_actions import open_actions_of, require_action
from p2pledger.market.conditions.limits import count_usage
from p2pledger.market.conditions.margin_calls import Calls, MarginCall, postpone_calls, total_of
from p2pledger.market.conditions.retired import is_retired, missing
from p2pledger.market.conditions.trades import TradeLeg, sale_legs
from p2pledger.market.features.contracts.lateness import lost_by_calls_ms, outage_ms
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.stop import CURE_MS, resumed_ms
from p2pledger.market.rule import (
    BlockContext,
    Refused,
)
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import U64_MAX, join_excess, split_excess
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    IncomeTo,
    NovatedTerms,
    RepoKind,
    agreement_id,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.rates import BILLION, NO_RATE

MAX_DEBTS: Final = 2_048
"""The limit on the debts that a valuation nets: eight unpaid incomes for each open repo."""
MAX_OPEN: Final = 256
"""The limit on open repos under one agreement. A valuation and a close-out read all of them at once."""
_MIN_OPEN_TO_WAIT: Final = 16
_WAIT_PER_REPO_MS: Final = 1_000


class RepoStatus(IntEnum):
    """A repo's status. The numbers are stored in rows."""

    PENDING = 0
    RUNNING = 1
    ENDED = 2
    CANCELLED = 3
    """The repo never started."""
    REPLACED = 4
    """The repo was replaced by a roll, a change of rate or a novation."""
    CLOSED_OUT = 5


@dataclass(frozen=True, slots=True)
class Delay(SchemaRecord):
    """Why a due step has not happened. ``short`` names the sides at fault, if any.

    ``is_overdue`` is set by a try that fails at or after the deadline, never by the clock alone.
    """

    why: str = ""
    short: tuple[bytes, ...] = ()
    deadline_ms: int = 0
    is_overdue: bool = False

    def is_default_of(self, account: bytes) -> bool:
        return self.is_overdue and account in self.short

    def after_outage(self, books: Books, block: BlockContext, due_ms: int) -> Delay:
        """Return the delay with an open deadline postponed by the outage, if any, of a task due at ``due_ms``."""
        lost_ms = outage_ms(books, block, due_ms, has_time=self.deadline_ms >= resumed_ms(books) + CURE_MS)
        if not lost_ms or not self.deadline_ms or self.is_overdue:
            return self
        return replace(self, deadline_ms=max(self.deadline_ms + lost_ms, block.time_ms + RETRY_MS))


ON_TIME: Final = Delay()


@dataclass(frozen=True, slots=True)
class AgreementRow(PartRow):
    """A master agreement, keyed by its identifier.

    ``called`` is the sum of the open margin calls, and ``call`` has the debtor and the deadline of the oldest.
    ``untold`` names a price that the last valuation lacked.
    After a close-out ``net_payer`` owed ``net_sum``, before any collateral was applied.
    """

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 1

    terms: AgreeRepoTerms
    open_count: int = 0
    next_ms: int = 0
    call: Delay = ON_TIME
    called: int = 0
    untold: str = ""
    net_payer: bytes = b""
    net_sum: int = 0
    excess: Annotated[bytes, since(5)] = b""
    """The part of ``called`` or ``net_sum`` beyond 64 bits (``split_excess``). At most one of the two is set."""
    received: Annotated[tuple[Eligible, ...], since(5)] = ()
    """Outturns of eligible securities. They count as collateral, but are not eligible for new business."""
    needs_currency: Annotated[bool, since(7)] = False
    """Whether it was agreed when prices had currencies (``Valuation.needs_currency``)."""
    calls: Annotated[tuple[MarginCall, ...], since(9)] = ()

    @property
    def total(self) -> int:
        """The whole margin call, or the whole sum of the close-out."""
        return join_excess(self.called or self.net_sum, self.excess)

    def with_call(self, call: Delay, total: int) -> AgreementRow:
        called, excess = split_excess(total)
        return replace(self, call=call, called=called, excess=excess, calls=())

    @property
    def open_calls(self) -> Calls:
        """The open margin calls. Up to rules version 8 there is at most one, which ``calls`` does not list."""
        if self.calls or not self.called:
            return self.calls
        return (
            MarginCall(self.call.short[0], b"", self.call.deadline_ms, self.call.is_overdue).with_amount(self.total),
        )

    def with_calls(self, calls: Calls) -> AgreementRow:
        oldest = Delay("", (calls[0].debtor,), calls[0].deadline_ms, calls[0].is_overdue) if calls else ON_TIME
        return replace(self.with_call(oldest, total_of(calls)), calls=calls)

    def after_outage(self, books: Books, block: BlockContext) -> AgreementRow:
        """Return the agreement with its deadlines postponed by any outage since its valuation was due."""
        if not block.has(Gate.MARGIN_CALLS) or not self.called:
            return replace(self, call=self.call.after_outage(books, block, self.next_ms))
        calls, calendar = self.open_calls, require_calendar(books, self.terms.calendar)
        return self.with_calls(
            postpone_calls(calls, calendar, lost_by_calls_ms(books, block, calls, self.next_ms), block.time_ms)
        )


@dataclass(frozen=True, slots=True)
class Collateral(SchemaRecord):
    """Units of one asset."""

    asset: bytes
    units: int


@dataclass(frozen=True, slots=True)
class RepoRow(PartRow):
    """A repo or a pledge, keyed by its identifier. It is kept when it has ended."""

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 2

    id: bytes
    repo_kind: RepoKind
    seller: bytes
    buyer: bytes
    asset: bytes
    units: int
    money: bytes
    cash: int
    rate: int
    year_days: int
    start_day: int
    end_day: int
    income: IncomeTo
    owed: int
    """The repo's cash amount plus the interest accrued up to ``owed_day``."""
    owed_day: int
    package: bytes
    """An identifier shared by the pieces of a repo, by its successors, and by repos that were paired off."""
    pledged_under: bytes
    """The reference of the repo's pledged units. A successor keeps it, so they never become free in between."""
    status: RepoStatus = RepoStatus.PENDING
    next_ms: int = 0
    noted_ms: int = 0
    """The time up to which record dates have been processed for the repo's income."""
    delay: Delay = ON_TIME
    paired_with: bytes = b""
    roll_to: int = 0
    rate_day: int = 0
    next_rate: int = NO_RATE
    successors: tuple[bytes, ...] = ()
    owed_excess: Annotated[bytes, since(5)] = b""
    outturns: Annotated[tuple[Collateral, ...], since(5)] = ()
    """Collateral in assets other than ``asset``, which reorganisations have added."""

    @property
    def collateral(self) -> dict[bytes, int]:
        """All of the repo's collateral by asset, ``asset`` first."""
        units = {self.asset: self.units}
        for each in self.outturns:
            units[each.asset] = each.units
        return units

    def exchanging(self, asset: bytes, new: Mapping[bytes, int]) -> RepoRow:
        """Return the repo with other collateral in place of one asset."""
        merged = Counter[bytes]()
        for each, units in self.collateral.items():
            merged.update(new if each == asset else {each: units})
        first, *others = [Collateral(*each) for each in merged.items() if each[1]] or [
            Collateral(next(iter(merged), asset), 0)
        ]
        return replace(self, asset=first.asset, units=first.units, outturns=tuple(others))

    is_amended: Annotated[bool, since(5)] = False
    """Whether one of the repo's ``NovatedTerms`` has changed since it was opened. A successor inherits the flag."""
    is_replaced: Annotated[bool, since(6)] = False
    """Whether ``asset`` is itself an outturn of the agreed collateral."""

    @property
    def total_owed(self) -> int:
        return join_excess(self.owed, self.owed_excess)

    def with_amount_owed(self, total: int) -> RepoRow:
        owed, excess = split_excess(total)
        return replace(self, owed=owed, owed_excess=excess)

    @property
    def agreement(self) -> bytes:
        return agreement_id(self.seller, self.buyer, self.money)

    @property
    def is_open(self) -> bool:
        return self.status <= RepoStatus.RUNNING

    @property
    def is_running(self) -> bool:
        return self.status is RepoStatus.RUNNING

    @property
    def passes_title(self) -> bool:
        return self.repo_kind is RepoKind.TITLE_TRANSFER

    @property
    def due_day(self) -> int:
        """The day of the repo's next step; 0 if it has none."""
        if self.is_running:
            return self.rate_day or self.end_day
        return self.start_day if self.is_open else 0

    def repurchase_price(self, day: int) -> int:
        """Return the amount that the seller owes on a day. Interest is simple, stops at the end date, and rounds half
        up.
        """
        return min(self._exact_price(day), U64_MAX)

    def amount_due(self, block: BlockContext, day: int) -> int:
        """Return the repurchase price on a day. Before rules version 5 it is capped at 64 bits."""
        return self._exact_price(day) if block.has(Gate.EXACT_CONTRACT_AMOUNTS) else self.repurchase_price(day)

    def _exact_price(self, day: int) -> int:
        days = max(0, min(day, self.end_day or day) - self.owed_day)
        above, below = self.cash * (self.rate - NO_RATE) * days, BILLION * self.year_days
        return max(0, self.total_owed + (2 * above + below) // (2 * below))


@dataclass(frozen=True, slots=True)
class DebtRow(PartRow):
    """Money that one side owes: the income of ``units`` from a corporate ``action``, or the rest of a close-out under
    rules version 4. Unlike an obligation, it counts in margin, and missing it is a default.

    Its identifier begins with 16 bytes of the agreement's. The row is deleted when it is paid.
    """

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 3

    id: bytes
    agreement: bytes
    payer: bytes
    payee: bytes
    money: bytes
    action: bytes
    amount: int = 0
    units: int = 0
    next_ms: int = 0
    delay: Delay = ON_TIME
    excess: Annotated[bytes, since(5)] = b""
    units_excess: Annotated[bytes, since(5)] = b""

    @property
    def total(self) -> int:
        return join_excess(self.amount, self.excess)

    @property
    def total_units(self) -> int:
        return join_excess(self.units, self.units_excess)

    def owing(self, total: int, total_units: int) -> DebtRow:
        (amount, excess), (units, units_excess) = split_excess(total), split_excess(total_units)
        return replace(self, amount=amount, excess=excess, units=units, units_excess=units_excess)


@dataclass(frozen=True, slots=True)
class AgreementOf(PartRow):
    """The index of master agreements by account. The row is empty, because its key holds all the data."""

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 4


@dataclass(frozen=True, slots=True)
class RepoUnder(PartRow):
    """The index of open repos by agreement. The row is empty, because its key holds all the data."""

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 5


@dataclass(frozen=True, slots=True)
class ShortRepo(PartRow):
    """Lists a repo under both sides while one is short. Unlike an ``Index``, later tasks of the same block see it."""

    table: ClassVar[Table] = Table.REPOS
    kind: ClassVar[int] = 6


def derived_id(identifier: bytes, label: bytes) -> bytes:
    """Return the identifier of an object that the ledger derives from another one."""
    return hashlib.sha256(b"p2pledger repo part" + identifier + label).digest()


def unused_id(books: Books, identifier: bytes, label: bytes) -> bytes:
    """Return an unused identifier for a new repo, by applying ``derived_id`` repeatedly until the result is free.

    After the duplicate window a salt can be used again, while repos that stem from its first use may still run.
    """
    while True:
        identifier = derived_id(identifier, label)
        if books.row(RepoRow, RepoRow.key(identifier)) is None and not is_retired(books, identifier):
            return identifier


def require_agreement(books: Books, identifier: bytes) -> AgreementRow:
    row = books.row(AgreementRow, AgreementRow.key(identifier))
    if row is None:
        raise Refused(Reason.UNKNOWN_REPO, "the two have no master agreement in this money")
    return row


def require_repo(books: Books, identifier: bytes) -> RepoRow:
    row = books.row(RepoRow, RepoRow.key(identifier))
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_REPO)
    return row


def received_under(books: Books, agreement: bytes) -> tuple[Eligible, ...]:
    row = books.row(AgreementRow, AgreementRow.key(agreement))
    return () if row is None else row.received


def outturn_assets(books: Books, agreement: bytes, repos: Iterable[RepoRow]) -> set[bytes]:
    """Return the assets that reorganisations have put among an agreement's margin, or the collateral of these repos."""
    own = (asset for row in repos for asset in row.collateral if row.is_replaced or asset != row.asset)
    return {*own, *(each.asset for each in received_under(books, agreement))}


def calendar_under(books: Books, agreement: bytes) -> CalendarRow:
    return require_calendar(books, require_agreement(books, agreement).terms.calendar)


def repos_under(books: Books, agreement: bytes) -> list[RepoRow]:
    """Return an agreement's open repos, by identifier."""
    return [require_repo(books, key[33:65]) for key, _ in books.rows(RepoUnder, RepoUnder.prefix(agreement))]


def debts_under(books: Books, agreement: bytes, rules_version: int = NEWEST_RULES) -> list[DebtRow]:
    """Return an agreement's debts. One beyond ``MAX_DEBTS`` shows that the list is incomplete.

    Up to rules version 9 it has only the first ``MAX_OPEN``. Further ones are still collected, but not netted.
    """
    limit = MAX_DEBTS + 1 if Gate.BOUNDS_DECIDE_NOTHING.applies(rules_version) else MAX_OPEN
    found = islice(books.rows(DebtRow, DebtRow.prefix(agreement[:16])), limit)
    return [row for _, row in found if row.agreement == agreement]


def debt_of(books: Books, agreement: bytes, payer: bytes, payee: bytes, money: bytes, action: bytes = b"") -> DebtRow:
    """Return a side's debt for this corporate action so far, or a new row with an amount of 0."""
    identifier = agreement[:16] + derived_id(agreement, payer + action)[:16]
    return books.row(DebtRow, DebtRow.key(identifier)) or DebtRow(identifier, agreement, payer, payee, money, action)


def _requeue(books: Books, kind: DueKind, identifier: bytes, before_ms: int, next_ms: int) -> None:
    if before_ms:
        unschedule(books, before_ms, kind, identifier)
    if next_ms:
        schedule(books, next_ms, kind, identifier)


def put_agreement(books: Books, row: AgreementRow, next_ms: int) -> None:
    """Write an agreement, and schedule its valuation for ``next_ms``; 0 for never."""
    _requeue(books, DueKind.REPO_MARGIN, row.terms.id, row.next_ms, next_ms)
    books.put(AgreementRow, AgreementRow.key(row.terms.id), replace(row, next_ms=next_ms))


def revaluation_ms(books: Books, block: BlockContext, row: AgreementRow) -> int:
    """Return the time at which to value an agreement after a change.

    A valuation reads all open repos, so a large agreement waits for further changes. It does not wait during a margin
    call, which the change may have met, nor across a time that could alter a new call.
    """
    now_ms = block.time_ms
    if row.open_count < _MIN_OPEN_TO_WAIT or row.called or not block.has(Gate.REPO_CHANGES_SHARE_VALUATION):
        return now_ms
    due_ms = max(now_ms, min(row.next_ms, now_ms + row.open_count * _WAIT_PER_REPO_MS))
    calendar = require_calendar(books, row.terms.calendar)
    today = calendar.day_of(now_ms)
    boundaries_ms = [calendar.cut_off_ms(today), calendar.time_ms(today + 1, 0)]
    for each in (*row.terms.eligible, *row.received):
        boundaries_ms += [require_action(books, action).record_ms for action in open_actions_of(books, each.asset)]
    return now_ms if any(now_ms <= each <= due_ms for each in boundaries_ms) else due_ms


def put_debt(books: Books, row: DebtRow, next_ms: int) -> None:
    """Write a debt, and schedule its collection for ``next_ms``; 0 deletes it."""
    _requeue(books, DueKind.REPO_DEBT, row.id, row.next_ms, next_ms)
    books.put(DebtRow, DebtRow.key(row.id), replace(row, next_ms=next_ms) if next_ms else None)


def opening_legs(row: RepoRow) -> tuple[TradeLeg, ...]:
    """Return the deliveries of a repo's start. Pledged collateral stays with the seller, and a pledge lends no cash."""
    units, cash = row.units * row.passes_title, 0 if row.repo_kind is RepoKind.PLEDGE else row.cash
    return sale_legs(row.seller, row.buyer, row.asset, units, row.money, cash)


def _pending_legs(row: RepoRow | None) -> tuple[TradeLeg, ...]:
    return opening_legs(row) if row is not None and row.status is RepoStatus.PENDING else ()


def put_repo(books: Books, block: BlockContext, row: RepoRow, not_before_ms: int = 0) -> None:
    """Write a repo and schedule its next step. Update its agreement's count, and schedule a new valuation."""
    agreement, before = require_agreement(books, row.agreement), books.row(RepoRow, RepoRow.key(row.id))
    if before is not None and row.is_open and block.has(Gate.NOVATIONS_STATE_CHANGED_TERMS):
        has_changed = any(getattr(row, each.name) != getattr(before, each.name) for each in NovatedTerms.form)
        row = replace(row, is_amended=before.is_amended or has_changed)
    next_ms = 0
    if row.due_day:
        due_ms = require_calendar(books, agreement.terms.calendar).settlement_ms(row.due_day)
        next_ms = max(due_ms, block.time_ms, not_before_ms)
    _requeue(books, DueKind.REPO, row.id, before.next_ms if before else 0, next_ms)
    books.put(RepoRow, RepoRow.key(row.id), replace(row, next_ms=next_ms))
    if block.has(Gate.PAYMENTS_SETTLE_JOINTLY):
        entry = ShortRepo() if next_ms and row.delay.short else None
        for key in (ShortRepo.key(side, row.id) for side in (row.seller, row.buyer)):
            if books.row(ShortRepo, key) != entry:
                books.put(ShortRepo, key, entry)
    if (legs := _pending_legs(row)) != _pending_legs(before):
        count_usage(books, block, row.id, legs)
    opened = row.is_open - (before is not None and before.is_open)
    if opened:
        books.put(RepoUnder, RepoUnder.key(row.agreement, row.id), RepoUnder() if row.is_open else None)
    if agreement.open_count + opened > MAX_OPEN:
        raise Refused(Reason.BAD_REPO, f"more than {MAX_OPEN} repos would be open under the agreement")
    agreement = replace(agreement.after_outage(books, block), open_count=agreement.open_count + opened)
    put_agreement(books, agreement, revaluation_ms(books, block, agreement))
