"""A trade as one object, which a rule loads once (docs/reference/protocol/trade-record.md).

An instruction that has not matched is a record with one side. ``rows.py`` has the rows that a record consists of.
"""

from __future__ import annotations

from typing import NewType

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, principal_of, require_instruction
from p2pledger.primitives.deferred import dataclass

AccountId = NewType("AccountId", bytes)
FirmId = NewType("FirmId", bytes)
"""The party that holds an account. Between two accounts of one firm, each account stands for itself."""
AssetId = NewType("AssetId", bytes)
TradeId = NewType("TradeId", bytes)
"""The identifier of a trade's principal instruction, or of an instruction that has not matched."""


@dataclass(frozen=True, slots=True)
class TradeRecord:
    """A trade's terms, status and legs, and the instructions that follow its principal."""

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
