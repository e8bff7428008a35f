"""The instructions that the ledger makes out of another: parts, allocations, and sides with a central counterparty."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.markets import market_of
from p2pledger.ledger.market.features.netting.cycles import Entry, cycle_id, rank_of
from p2pledger.ledger.market.features.netting.novation import NOVATED, side_id
from p2pledger.ledger.market.features.settlement.fails.parts import Pieces
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, require_instruction
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.primitives.market.fails import part_id

__all__ = ["agreed_legs", "pieces_of", "successors_of"]


def pieces_of(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the principal instructions that came directly from this one and have not retired."""
    return [each for each in made_from(books, key, row) if books.read(InstructionRow.table, each) is not None]


def made_from(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the identifiers of an instruction's parts, then of its allocations or novated sides."""
    pieces = books.row(Pieces, Pieces.key(key)) or Pieces()
    made = [part_id(key, number + 1) for number in range(pieces.parts + pieces.allocations)]
    if row.rule == NOVATED:
        made += sorted({side_id(key, side) for leg in legs_of(books, key) for side in (leg.giver, leg.taker)})
    return made


def agreed_legs(books: Books, identifier: bytes) -> list[LegRow]:
    """The legs of an instruction before any part of it settled."""
    cut = books.row(Pieces, Pieces.key(identifier))
    if cut is None:
        return legs_of(books, identifier)
    amounts: Counter[tuple[bytes, bytes, bytes]] = Counter()
    for each in (identifier, *(part_id(identifier, number + 1) for number in range(cut.parts))):
        for leg in legs_of(books, each):
            amounts[leg.giver, leg.taker, leg.asset] += leg.amount
    return [LegRow(*sides, amount) for sides, amount in amounts.items()]


def successors_of(books: Books, principal: bytes) -> Iterator[bytes]:
    """The principal instructions that came from this one, directly or not."""
    waiting = [principal]
    while waiting:
        key = waiting.pop()
        made = pieces_of(books, key, require_instruction(books, key))
        yield from made
        waiting += made


def is_settled_in_full(books: Books, key: bytes, earlier: Books) -> bool:
    """Return whether all units of a trade have moved. ``earlier`` has the instruction, which may have retired since."""
    state = earlier if books.row(InstructionRow, key) is None else books
    row = state.row(InstructionRow, key)
    if row is None or row.final.height:
        return row is not None
    if row.due_kind == DueKind.CYCLE and (market := market_of(state, row.calendar)):
        # A large cycle confirms its instructions over several blocks, after it has paid out.
        entry = state.row(Entry, Entry.key(cycle_id(market, market.cycle), rank_of(key, row)))
        return entry is not None and not entry.is_removed
    parts = (state.row(Pieces, Pieces.key(key)) or Pieces()).parts
    successors = [] if row.is_open else made_from(state, key, row)[parts:]
    return bool(successors) and all(is_settled_in_full(books, each, earlier) for each in successors)
