"""The objects that a rule loads once, at its start (docs/reference/protocol/trade-record.md).

    TradeRecord     a trade with its legs and its other instructions, for rules that compare trades
    Participation   a trade's row and one participant's, for rules that change a status

A ``Participation`` has no legs, because a trade may have thousands, and a hold must not cost more for that. For
the same reason, a rule that accepts only small trades checks the principal's row first, and then calls ``record_of``.

Both are snapshots, so a later write does not show in them. ``rows.py`` has the rows that they consist of.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.rows import (
    AccountId,
    AffirmationRow,
    FirmId,
    InstructionRow,
    LegRow,
    TradeId,
    affirmation_key,
    legs_of,
    principal_of,
    require_instruction,
    require_participant,
)
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class TradeRecord:
    """A trade's terms, status and legs, and the instructions that follow its principal.

    An instruction that has not matched is a record without followers.
    """

    id: TradeId
    row: InstructionRow
    legs: tuple[LegRow, ...]
    followers: tuple[InstructionRow, ...] = ()

    @property
    def sender(self) -> AccountId:
        return AccountId(self.row.by)

    @property
    def principal_legs(self) -> list[LegRow]:
        return principal_legs(self.legs)

    @property
    def charges(self) -> list[LegRow]:
        """The charges among its legs, and those that other instructions have added."""
        return [*charges_of(self.legs), *self.row.added_charges]

    @property
    def sides(self) -> list[InstructionRow]:
        """The firms' bookings of the trade."""
        return [row for row in (self.row, *self.followers) if row.is_side]


def firm_of(books: Books, account: bytes) -> FirmId:
    return FirmId(holder_of(books, account))


def record_of(books: Books, identifier: bytes, row: InstructionRow) -> TradeRecord:
    """Return the record of a principal's row, which need not be written yet."""
    followers = tuple([require_instruction(books, follower) for follower in row.followers])
    return TradeRecord(TradeId(identifier), row, tuple(legs_of(books, identifier)), followers)


def load_trade(books: Books, instruction: bytes) -> TradeRecord | None:
    """Return the trade to which an instruction belongs; None if it has retired, or has never existed."""
    if books.row(InstructionRow, instruction) is None:
        return None
    return record_of(books, *principal_of(books, instruction))


@dataclass(frozen=True, slots=True)
class Participation:
    """One account's part in a trade: the row of the principal, and what the account has said about it."""

    trade: TradeId
    row: InstructionRow
    account: AccountId
    affirmation: AffirmationRow

    def put_affirmation(self, books: Books, affirmation: AffirmationRow) -> None:
        books.put(AffirmationRow, affirmation_key(self.trade, self.account), affirmation)


def load_participation(books: Books, instruction: bytes, account: bytes) -> Participation:
    """Return an account's part in the trade to which an instruction belongs.

    Refuse with ``unknown_instruction``, ``retired`` or ``not_a_participant``.
    """
    trade, row = principal_of(books, instruction)
    return Participation(trade, row, AccountId(account), require_participant(books, trade, account))
