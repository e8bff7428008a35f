"""The records from which the independent books are kept: one for each scheduled task, and one for each block."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow, ActionStatus
from p2pledger.market.conditions.published import PublishedValue
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.history.report import ChangedRow
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import DAY_MS, ROLES, account
from tests.market.walk.books.outturns import Outturns, is_ex

_NAMES = {account(name): name for name in ROLES}


@dataclass(frozen=True)
class Task:
    """A scheduled task that ran in Python, or one operation (``kind`` None).

    ``debts`` has the obligations that it changed, each with the difference. ``written`` has its keys, by table.
    """

    kind: DueKind | None
    reference: bytes
    time_ms: int
    before: Books
    after: Books
    movements: Sequence[Movement]
    debts: Sequence[tuple[Obligation, int]]
    written: Mapping[Table, Iterable[bytes]]
    rules_version: int = NEWEST_RULES

    def changed(self, kind: Any) -> Iterator[tuple[bytes, Any, Any]]:
        """Yield (key, row before, row after) for the written rows of a kind; None where there is no row."""
        for key in self.written.get(kind.table, ()):
            if not issubclass(kind, PartRow) or key[0] == kind.kind:
                yield key, self.before.row(kind, key), self.after.row(kind, key)

    def local_day(self, calendar: str) -> int:
        """Return the day of the task in a calendar's time zone; in UTC for a calendar that is not on the ledger."""
        row = self.before.row(CalendarRow, calendar_key(calendar))
        return row.day_of(self.time_ms) if row else self.time_ms // DAY_MS

    def paid(self, payer: bytes, payee: bytes) -> Counter[bytes]:
        """Return the net amounts that went from one account to another, by asset. Seizures do not count."""
        paid, signs = Counter(), {(payer, payee): 1, (payee, payer): -1}
        for each in self.movements:
            if each.cause is not Cause.ORDER and (sign := signs.get((each.source, each.target))):
                paid[each.asset] += sign * each.amount
        return paid


@dataclass(frozen=True)
class Block:
    """``operations`` succeeded. ``has_backlog``: a task that was due is still in the queue, or may be postponed.

    The first ``task_movements`` of the movements are those of scheduled tasks.
    """

    time_ms: int
    rules_version: int
    before: Books
    after: Books
    operations: Sequence[Operation]
    movements: Sequence[Movement]
    rows: Sequence[ChangedRow]
    has_backlog: bool
    task_movements: int = 0
    cancelled: Collection[bytes] = ()
    """The assets whose resting business a mandatory reorganisation may have ended."""
    converted: Sequence[Outturns] = ()
    """The mandatory reorganisations whose registers have reopened."""
    may_move: Callable[[int], bool] = lambda _: False
    """Whether a market-wide stop may move a deadline."""
    deferred: Sequence[Transaction] = ()
    """The transactions that got ``block_full``."""
    transactions: Sequence[int | None] = ()
    """The index of each movement's transaction."""

    def changes_holders(self, asset: bytes) -> bool:
        """Return whether a transaction moved an asset between holders, other than by an order or an option."""
        moved = (each for each in self.movements[self.task_movements :] if each.asset == asset)
        return any(
            x.source != x.target and x.cause is not Cause.ORDER and x.operation != ExerciseOptions.code for x in moved
        )

    def changed(self, kind: Any) -> Iterator[tuple[bytes, Any, Any]]:
        """Yield (key, row before, row after) for the changed rows of a kind; None where there is no row."""
        prefix = kind.prefix() if issubclass(kind, PartRow) else b""
        for row in self.rows:
            if row.table is kind.table and row.key.startswith(prefix):
                yield row.key, self.before.row(kind, row.key), self.after.row(kind, row.key)


def differences(old: Mapping[bytes, Obligation], new: Mapping[bytes, Obligation]) -> list[tuple[Obligation, int]]:
    """Return the obligations whose amounts differ, each with its increase."""
    both = {**old, **new}
    amounts = {key: (new[key].amount if key in new else 0) - (old[key].amount if key in old else 0) for key in both}
    return [(both[key], amount) for key, amount in amounts.items() if amount]


def name(who: bytes) -> str:
    return _NAMES.get(who, who.hex()[:8])


def is_quarantined(books: Books, asset: bytes) -> bool:
    return bool(books.asset(asset).flags & AssetFlag.QUARANTINED)


def may_lack(books: Books, who: bytes, asset: bytes, amount: int) -> bool:
    """Return whether an account lacks free units, or they may not be its own to spend."""
    is_restricted = books.account(who).flags & (AccountFlag.ORDERED | AccountFlag.OMNIBUS)
    return bool(is_restricted) or books.holding(asset, who).free < amount + debts_of(books, who, asset)


def debts_of(books: Books, who: bytes, asset: bytes) -> int:
    """Return the sum of an account's obligations in an asset. So many of its free units may be reserved."""
    return sum(row.amount for _, row in books.rows(Obligation) if (row.debtor, row.asset) == (who, asset))


def published(books: Books, trust: Any, code: str, day: int, asset: bytes = b"") -> Fraction | None:
    """Return the newest fresh value of the first of ``trust.publishers`` that has one, for an asset's present units."""
    for publisher in trust.publishers:
        rows = [row for _, row in books.rows(PublishedValue, PublishedValue.prefix(publisher)) if row.name == code]
        if fresh := [(row.day, row.value) for row in rows if day - trust.greatest_age <= row.day <= day]:
            value_day, value = max(fresh)
            return in_present_units(books, asset, value_day, Fraction(value)) if asset else Fraction(value)
    return None


def in_present_units(books: Books, asset: bytes, day: int, price: Fraction) -> Fraction | None:
    """A split divides an older price, and a partial call keeps it. Any other reorganisation makes it void.

    A price from the ex-date of a bonus issue on is that of a new unit, also before the conversion.
    """
    for _, row in books.rows(ActionRow):
        is_unfinished = not row.ended_ms and row.status is not ActionStatus.WITHDRAWN
        if is_unfinished and row.terms.kind is ActionKind.REORGANISATION and row.terms.asset == asset:
            if row.terms.record_day < day:
                return None  # It is a price of new units, and the register still has old ones.
    for _, row in books.rows(PendingBonus, PendingBonus.prefix(asset)):
        price *= Outturns.of(row.terms, books).ratio if is_ex(row.terms, day) else 1
    for _, row in books.rows(Reorganised, Reorganised.prefix(asset)):
        if row.terms.record_day >= day and row.terms.kind is not ReorganisationKind.PARTIAL_CALL:
            if (ratio := Outturns.of(row.terms, books).ratio) is None:
                return None
            price /= 1 if is_ex(row.terms, day) else ratio
    return price


def scale(books: Books, asset: bytes, money: bytes) -> Fraction:
    """Return the factor from a quoted price to one in smallest units."""
    return Fraction(10 ** books.asset(money).decimals, 10 ** books.asset(asset).decimals)


def price_of(books: Books, trust: Any, money: bytes, day: int, asset: bytes) -> Fraction | None:
    """Return the price of a smallest unit. A bond that is being redeemed is worth its funded redemption money."""
    if asset == money:
        return Fraction(1)
    for _, row in books.rows(ActionRow) if books.asset(asset).flags & AssetFlag.MATURED else ():
        is_redeemed = row.terms.kind is ActionKind.REDEMPTION and row.status is ActionStatus.PAYING
        if is_redeemed and (row.terms.asset, row.terms.money) == (asset, money):
            funded = Fraction(row.paid_in, int.from_bytes(row.total, "big")) if row.total else 1
            return Fraction(row.terms.amount, row.terms.per) * funded
    value = published(books, trust, asset_text(asset), day, asset)
    return None if value is None else max(0, value) * scale(books, asset, money)


def redemption(books: Books, asset: bytes) -> AnnounceAction | None:
    """Return the terms on which the issuer has repaid a bond."""
    for key, _ in books.rows(ActionOf, ActionOf.prefix(asset)):
        row = books.row(ActionRow, ActionRow.key(key[17:49]))
        if row.terms.kind is ActionKind.REDEMPTION and row.status in (ActionStatus.PAYING, ActionStatus.PAID):
            return row.terms
    return None
