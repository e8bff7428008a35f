"""The legs that an open instruction had before each of its transformations (``transformation.py``).

Market claims arise when a trade settles, but concern the units that it owed on each record date. So each former leg
keeps the period of the record dates for which it counts, and the present legs count after ``transformed_ms``. Parts,
allocations and novated sides inherit their share. The rows are deleted when the instruction ends.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, leg_key
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace


@dataclass(frozen=True, slots=True)
class FormerLeg(PartRow):
    """A leg as it was before a transformation, keyed by instruction and number.

    It counts for the record dates that end after ``from_ms``, up to ``until_ms``.

    ``redemption`` is the action whose money has replaced it, if that was underfunded.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 201

    leg: LegRow
    from_ms: int
    until_ms: int
    redemption: bytes = b""


def former_legs(books: Books, identifier: bytes, row: InstructionRow) -> list[FormerLeg]:
    """Return an open instruction's former legs, the oldest first."""
    return [each for _, each in books.rows(FormerLeg, FormerLeg.prefix(identifier))] if row.transformed_ms else []


def agreed_legs(books: Books, identifier: bytes, row: InstructionRow) -> list[LegRow]:
    """Return the legs before an open instruction's first transformation; none if it has had no transformation."""
    if not row.transformed_ms:
        return []
    return [each.leg for each in former_legs(books, identifier, row) if not each.from_ms]


def outturn_assets(books: Books, identifier: bytes, row: InstructionRow, legs: Iterable[LegRow]) -> set[bytes]:
    """Return the assets that a transformation has added to the agreed ones; none if it has replaced one of these."""
    agreed, present = {leg.asset for leg in agreed_legs(books, identifier, row)}, {leg.asset for leg in legs}
    return present - agreed if agreed and agreed <= present else set()


def put_former_legs(books: Books, identifier: bytes, legs: Iterable[FormerLeg]) -> None:
    for number, each in enumerate(legs):
        books.put(FormerLeg, FormerLeg.key(leg_key(identifier, number)), each)


def forget_former_legs(books: Books, identifier: bytes, row: InstructionRow) -> None:
    for number in range(len(former_legs(books, identifier, row))):
        books.put(FormerLeg, FormerLeg.key(leg_key(identifier, number)), None)


def cut_former_legs(
    books: Books,
    identifier: TradeId,
    row: InstructionRow,
    piece: bytes,
    quantity: int,
    whole: int,
    heirs: Mapping[bytes, bytes],
) -> None:
    """Move the fraction ``quantity / whole`` of an instruction's former legs to its part or allocation ``piece``.

    ``heirs`` maps accounts to those that replace them in the piece.
    """
    passed, kept = [], []
    for each in former_legs(books, identifier, row):
        leg, amount = each.leg, each.leg.amount * quantity // whole
        deliverer, receiver = heirs.get(leg.giver, leg.giver), heirs.get(leg.taker, leg.taker)
        passed.append(replace(each, leg=replace(leg, giver=deliverer, taker=receiver, amount=amount)))
        kept.append(replace(each, leg=replace(leg, amount=leg.amount - amount)))
    put_former_legs(books, piece, passed)
    put_former_legs(books, identifier, kept)
