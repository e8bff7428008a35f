"""The rows of penalties, direct-debit mandates and unpaid debts."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import calendar_key
from p2pledger.market.conditions.exemptions import PENALTY_KIND
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.fails import AuthorisePenalties
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.fields import added_in
from p2pledger.primitives.schema.schemas import since


@added_in(5, "LATE")
class PenaltyStatus(IntEnum):
    """A penalty's status. ``penalties.py`` explains each."""

    PENDING = 0
    UNPRICED = 1
    LAPSED = 2
    CHARGED = 3
    LATE = 4


@dataclass(frozen=True, slots=True)
class Penalty(PartRow):
    """One day's penalty for one leg. The key is the instruction, day (4 bytes), leg (2 bytes) and debtor.

    ``is_delivery``: the debtor failed to deliver securities. ``rate`` is encoded, and counts for ``rate_days`` days.
    ``value`` is the quantity at the reference price; it, ``amount`` and ``paid`` are in ``money``.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = PENALTY_KIND

    day: int
    leg: int
    debtor: bytes
    creditor: bytes
    asset: bytes
    quantity: int
    is_delivery: bool
    rate: int
    rate_days: int
    money: bytes
    status: PenaltyStatus = PenaltyStatus.PENDING
    value: int = 0
    amount: int = 0
    paid: int = 0
    matched_ms: Annotated[int, since(8)] = 0
    """The time of the late match for which it is charged; 0 for a day on which a matched trade failed."""
    transformed_ms: Annotated[int, since(8)] = 0
    """The record time of the trade's last transformation before the fail. ``quantity`` is in the new units."""

    @property
    def cause(self) -> str:
        return "late_matching" if self.matched_ms else "fail"

    @property
    def reported_status(self) -> str:
        """The status that readers see: pending, unpriced, lapsed, owed or paid."""
        if self.status is PenaltyStatus.CHARGED:
            return "paid" if self.paid == self.amount else "owed"
        return "pending" if self.status is PenaltyStatus.LATE else self.status.name.lower()

    def key_under(self, instruction: bytes) -> bytes:
        return self.key(instruction, self.day.to_bytes(4, "big"), self.leg.to_bytes(2, "big"), self.debtor)


def day_prefix(instruction: bytes, day: int) -> bytes:
    """Return the key prefix of an instruction's penalties for one day."""
    return Penalty.prefix(instruction, day.to_bytes(4, "big"))


@dataclass(frozen=True, slots=True)
class Mandate(PartRow):
    """An account's direct-debit mandate, keyed by ``mandate_id``. A debtor without one has a row with a limit of 0.

    ``debited`` was taken on ``day``, a UTC day, because the owner of a calendar could make a local day repeat.
    ``after`` is the key of the last debt that a round of collection has looked at; empty between rounds.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 6

    account: bytes
    calendar: str
    money: bytes
    daily_limit: int = 0
    day: int = 0
    debited: int = 0
    after: bytes = b""
    after_customer: Annotated[bytes, since(8)] = b""
    """The cursor over a broker's rows ``IndebtedCustomer``, while its new mandate collects their debts."""


@dataclass(frozen=True, slots=True)
class IndebtedCustomer(PartRow):
    """A sub-account with unpaid penalties. The key is its broker's mandate, and its own."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 23


def mandate_id(account: bytes, calendar: str, money: bytes) -> bytes:
    """Return the identifier of an account's mandate. It has one for each market and money."""
    code = AuthorisePenalties.code
    return object_id(code, object_id(code, account, calendar_key(calendar)), money)


@dataclass(frozen=True, slots=True)
class Debt(PartRow):
    """An index row that points to a penalty which is not paid in full.

    The key is the mandate, day (4 bytes), instruction and leg (2 bytes). ``penalty`` is the key of the penalty's row.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 7

    penalty: bytes


@dataclass(frozen=True, slots=True)
class UnpaidPenalties(PartRow):
    """The sum of a mandate's unpaid penalties to one creditor, in 16 bytes (``totals.py``). A sum of 0 has no row.

    The key is the mandate and the creditor.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 43

    total: bytes
