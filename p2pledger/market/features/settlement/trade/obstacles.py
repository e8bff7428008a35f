"""The record of why a trade's last attempt failed, and whose obstacle that is (rules version 9).

    kind    the attempt found                                    who pays         the trade is tried again after
    HOLD    a hold                                               every holder     the release
    UNITS   a deliverer with too few units that it may use       that deliverer   a credit
    CAP     a payer with neither room for a net debit nor money  that payer       a credit, or more room
    FROZEN  units that a regulatory order holds                  nobody           a credit, or the order's end
    RULE    a permission or claim that one side lacks            that side        a change of the rules
            anything else, such as a limit on holders            nobody           a change of the rules

``failing.py`` writes the record. The queue (``queue/listing.py``), the penalties (``fails/penalties.py``) and the views
read it, so they cannot disagree about the cause.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from types import MappingProxyType
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import IsoReason, TradeId, leg_rule, participants_of
from p2pledger.market.rule import Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason

OVER_CAP: Final = "no room under its cap"
"""The rule that a member's refusal ``CapRefused`` names."""
_OF_CYCLE: Final = b"\1"


class LegRefused(Refused):
    """The refusal of one leg, with the leg's number and the kind of its asset."""

    def __init__(self, refusal: Refused, index: int, kind: AssetKind) -> None:
        super().__init__(refusal.reason, leg_rule(index, refusal), refusal.missing)
        self.index = index
        self.kind = kind


class CapRefused(LegRefused):
    """A payment that its market could not book to the cycle, and that free money does not cover either."""


class CycleRefused(LegRefused):
    """The leg for which a netting cycle has removed a trade."""


class ObstacleKind(IntEnum):
    HOLD = 0
    UNITS = 1
    CAP = 2
    FROZEN = 3
    RULE = 4


@dataclass(frozen=True, slots=True)
class Obstacle(PartRow):
    """The obstacle of an agreed trade's last attempt, keyed by its principal instruction.

    A second row keeps the obstacle for which the last netting cycle removed the trade, if it did.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 24

    cause: ObstacleKind
    reason: IsoReason
    rule: str
    leg: int = 0
    """The leg whose holding the trade waits on, if a credit can cure it."""
    owner: bytes = b""
    """The account that answers for a shortfall, or that a rule bars; empty for any other obstacle."""

    @property
    def is_shortfall(self) -> bool:
        return self.cause in (ObstacleKind.UNITS, ObstacleKind.CAP)

    @property
    def waits_for_units(self) -> bool:
        return self.cause in (ObstacleKind.UNITS, ObstacleKind.CAP, ObstacleKind.FROZEN)


def obstacle_of(books: Books, identifier: bytes) -> Obstacle | None:
    """Return the record of a trade's last attempt; None if it has not failed under rules version 9."""
    return books.row(Obstacle, Obstacle.key(identifier))


def removal_of(books: Books, identifier: TradeId) -> Obstacle | None:
    """Return the obstacle for which its last netting cycle removed a trade; None if that cycle did not remove it."""
    return books.row(Obstacle, Obstacle.key(identifier, _OF_CYCLE))


def put_obstacle(books: Books, identifier: TradeId, obstacle: Obstacle | None, removal: Obstacle | None) -> None:
    """Write or delete both of a trade's records."""
    for key, row in (Obstacle.key(identifier), obstacle), (Obstacle.key(identifier, _OF_CYCLE), removal):
        if books.row(Obstacle, key) != row:
            books.put(Obstacle, key, row)


def owners_of(books: Books, identifier: TradeId, obstacle: Obstacle) -> list[bytes]:
    """Return the accounts that answer for an obstacle."""
    if obstacle.cause is ObstacleKind.HOLD:
        return holders_of(books, identifier)
    return [obstacle.owner] if obstacle.owner else []


def holders_of(books: Books, identifier: bytes) -> list[bytes]:
    return [account for account, affirmation in participants_of(books, identifier) if affirmation.held]


def short_leg_of(refusal: Refused) -> int | None:
    """Return the leg whose deliverer is short; None for any other cause."""
    is_short = refusal.reason in (Reason.INSUFFICIENT_FREE, Reason.INSUFFICIENT_ALLOCATION)
    return refusal.index if is_short and isinstance(refusal, LegRefused) else None


def unfunded_leg_of(refusal: Refused) -> int | None:
    """Return the leg that further units may cure. They can also make up for frozen ones."""
    is_frozen = refusal.reason is Reason.ORDER_STOPS
    return refusal.index if is_frozen and isinstance(refusal, LegRefused) else short_leg_of(refusal)


_ISO_REASONS: Final[Mapping[Reason, IsoReason]] = MappingProxyType(
    {
        Reason.NOT_MATCHED: IsoReason.NMAT,
        Reason.ON_HOLD: IsoReason.PREA,
        Reason.LATE: IsoReason.LATE,
        Reason.TOO_EARLY: IsoReason.FUTU,
        Reason.ORDER_STOPS: IsoReason.SBLO,
    }
)


def iso_reason_of(refusal: Refused, *, is_locked: bool) -> IsoReason:
    """Return the ISO 20022 reason code for a refusal; NARR if only the rule's name explains it."""
    if refusal.reason is Reason.INSUFFICIENT_FREE and isinstance(refusal, LegRefused):
        return IsoReason.MONY if refusal.kind is AssetKind.MONEY else IsoReason.LACK
    if is_locked and refusal.reason is Reason.QUARANTINED:
        return IsoReason.SBLO
    return _ISO_REASONS.get(refusal.reason, IsoReason.NARR)
