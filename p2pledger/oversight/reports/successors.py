"""The instructions that the ledger makes out of another: parts, allocations, and sides with a central counterparty."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.bonus_issues import bonuses_since
from p2pledger.market.conditions.reorganisations import outturn_since
from p2pledger.market.features.netting.novation import side_id
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, require_instruction
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.responses.matching import NOVATED


def pieces_of(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the unretired parts, allocations and novated sides that were made directly from an instruction."""
    return [each for each in made_from(books, key, row) if books.read(InstructionRow.table, each) is not None]


def made_from(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the identifiers of an instruction's parts, then of its allocations or novated sides."""
    pieces = books.row(Pieces, Pieces.key(key)) or Pieces()
    made = [part_id(key, number + 1) for number in range(pieces.parts + pieces.allocations)]
    if row.rule == NOVATED:
        legs = principal_legs(legs_of(books, key))
        made += sorted({side_id(key, side) for leg in legs for side in (leg.giver, leg.taker)})
    return made


def agreed_legs(books: Books, identifier: bytes) -> list[LegRow]:
    """Return an instruction's legs as agreed, by adding back the parts that have settled.

    If a reorganisation has transformed the instruction, earlier parts are converted to the new units.
    """
    cut = books.row(Pieces, Pieces.key(identifier))
    if cut is None:
        return legs_of(books, identifier)
    amounts: Counter[tuple[bytes, bytes, bytes, bool]] = Counter()
    whole = require_instruction(books, identifier)
    for each in (identifier, *(part_id(identifier, number + 1) for number in range(cut.parts))):
        part = books.row(InstructionRow, each) or whole
        for leg in legs_of(books, each):
            present = Counter({leg.asset: leg.amount})
            if part.transformed_ms != whole.transformed_ms:
                since_ms = max(part.transformed_ms, part.entry.time_ms)
                for record_ms, bonus in bonuses_since(books, leg.asset, since_ms):
                    since_ms = record_ms if bonus.is_ex_on(whole.trade_day) else since_ms
                present = outturn_since(books, leg.asset, leg.amount, since_ms, whole.transformed_ms)
            for asset, amount in present.items():
                amounts[leg.giver, leg.taker, asset, leg.is_charge] += amount
    return [
        LegRow(deliverer, receiver, asset, amount, is_charge)
        for (deliverer, receiver, asset, is_charge), amount in amounts.items()
    ]


def successors_of(books: Books, principal: bytes) -> Iterator[bytes]:
    """Yield all unretired parts, allocations and novated sides that descend from an instruction, at any depth."""
    waiting = [principal]
    while waiting:
        key = waiting.pop()
        made = pieces_of(books, key, require_instruction(books, key))
        yield from made
        waiting += made
