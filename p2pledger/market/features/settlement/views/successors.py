"""The instructions that the ledger makes out of another: parts, allocations, and sides with a central counterparty."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.bonus_issues import bonuses_since
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.conditions.reorganisations import outturn_since
from p2pledger.market.features.settlement.indexes import REFERENCES, reference_subject
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, require_instruction
from p2pledger.market.features.settlement.trade.parts import PieceOf, Pieces
from p2pledger.market.reading.indexes import is_complete, key_parts
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.matching import NOVATED

NUMBERED: Final = re.compile(r"/[0-9]+\Z")
"""The numeric suffix in the reference of a part or an allocation."""
_UNNAMED: Final = re.compile(r"[0-9a-f]{8}")
"""What stands before that suffix if the original has no reference: the first digits of its identifier."""
_MAX_REFERENCE_BYTES: Final = 35
_MAX_CHARACTER_BYTES: Final = 4


class Found(NamedTuple):
    """An instruction as it stood after the block of ``height``. ``books`` has that state."""

    key: bytes
    row: InstructionRow
    height: int
    books: Books


def cuts_of(found: Found) -> Pieces:
    return found.books.row(Pieces, Pieces.key(found.key)) or Pieces()


def is_allocated(found: Found) -> bool:
    return not found.row.is_open and not found.row.final.height and cuts_of(found).allocations > 0


def may_be_novated_side(found: Found) -> bool:
    """Return whether a central counterparty may have made an instruction. Later terms may name another one."""
    row = found.row
    if row.origin is not Origin.PARTY or row.pair:
        return False
    market = market_of(found.books, row.calendar)
    return market is not None and (row.by == market.central_counterparty or market.terms > 1)


def original_of(piece: Found) -> Found | None:
    """Return the instruction from which a principal was made; None if it is no piece, or its original has retired.

    Only novated sides and old pieces have a row that names their original. The others have its reference and a number.
    """
    books, row = piece.books, piece.row
    suffix = NUMBERED.search(row.reference)
    if row.own_reference or not (suffix or may_be_novated_side(piece)):
        return None
    key = b""
    if link := books.row(PieceOf, PieceOf.key(piece.key)):
        key = link.original
    elif suffix and (number := int(suffix[0][1:])) < 1 << 32:
        candidates = _possible_originals(books, row.reference, suffix.start())
        key = next((each for each in candidates if part_id(each, number) == piece.key), b"")
    original = books.row(InstructionRow, key) if key else None
    return Found(key, original, piece.height, books) if original else None


def _possible_originals(books: Books, reference: str, suffix_at: int) -> Iterator[bytes]:
    """Yield the principals whose pieces may have this reference, the likely ones first."""
    name, has_index = reference[:suffix_at], is_complete(books, Gate.VIEW_INDEXES)
    for start in key_parts(books.state, REFERENCES, reference_subject(name), b"") if has_index else ():
        yield from (key if row.is_principal else row.pair for key, row in books.rows(InstructionRow, start))
    if _UNNAMED.fullmatch(name):
        yield from (key[1:33] for key, _ in books.rows(Pieces, Pieces.prefix(bytes.fromhex(name))))
    may_be_cut = len(reference.encode()) > _MAX_REFERENCE_BYTES - _MAX_CHARACTER_BYTES
    if may_be_cut or not has_index:
        yield from (key[1:33] for key, _ in books.rows(Pieces))


def pieces_of(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the unretired parts, allocations and novated sides that were made directly from an instruction."""
    return [each for each in made_from(books, key, row) if books.read(InstructionRow.table, each) is not None]


def made_from(books: Books, key: bytes, row: InstructionRow) -> list[bytes]:
    """Return the identifiers of an instruction's parts, then of its allocations or novated sides."""
    pieces = books.row(Pieces, Pieces.key(key)) or Pieces()
    made = [part_id(key, number + 1) for number in range(pieces.parts + pieces.allocations)]
    return made + _novated_sides(books, key) if row.rule == NOVATED else made


def replacements_of(whole: Found) -> list[bytes]:
    """Return the identifiers of an instruction's allocations or novated sides."""
    if whole.row.rule == NOVATED:
        return _novated_sides(whole.books, whole.key)
    cuts = cuts_of(whole)
    return [part_id(whole.key, cuts.parts + number + 1) for number in range(cuts.allocations)]


def _novated_sides(books: Books, key: bytes) -> list[bytes]:
    legs = principal_legs(legs_of(books, key))
    return sorted({side_id(key, side) for leg in legs for side in (leg.giver, leg.taker)})


def agreed_legs(books: Books, identifier: bytes) -> list[LegRow]:
    """Return an instruction's legs as agreed, by adding back the parts that have settled.

    If a reorganisation has transformed the instruction, earlier parts are converted to the new units.
    """
    cut = books.row(Pieces, Pieces.key(identifier))
    if cut is None:
        return legs_of(books, identifier)
    amounts: Counter[tuple[bytes, bytes, bytes, bool]] = Counter()
    whole = require_instruction(books, identifier)
    for part, legs in _shares_of(books, identifier, whole, cut):
        for leg in legs:
            for asset, amount in in_units_at(books, part, leg.asset, leg.amount, whole.transformed_ms).items():
                amounts[leg.giver, leg.taker, asset, leg.is_charge] += amount
    return [
        LegRow(deliverer, receiver, asset, amount, is_charge)
        for (deliverer, receiver, asset, is_charge), amount in amounts.items()
    ]


def in_units_at(books: Books, row: InstructionRow, asset: bytes, amount: int, transformed_ms: int) -> Counter[bytes]:
    """Return what an amount in an instruction's units is in those of a related one, which was transformed later."""
    if row.transformed_ms == transformed_ms:
        return Counter({asset: amount})
    since_ms = max(row.transformed_ms, row.entry.time_ms)
    for record_ms, bonus in bonuses_since(books, asset, since_ms):
        since_ms = record_ms if bonus.is_ex_on(row.trade_day) else since_ms
    return outturn_since(books, asset, amount, since_ms, transformed_ms)


def _shares_of(
    books: Books, identifier: bytes, whole: InstructionRow, cut: Pieces
) -> Iterator[tuple[InstructionRow, list[LegRow]]]:
    """Yield rows and legs that add up to an instruction as agreed.

    The other firm can make many parts, so they are read only if the agreed amounts are not stored, or are outdated.
    """
    rest = legs_of(books, identifier)
    if cut.agreed and not whole.transformed_ms:
        yield whole, [replace(leg, amount=amount) for leg, amount in zip(rest, cut.agreed, strict=True)]
        return
    yield whole, rest
    for part in (part_id(identifier, number + 1) for number in range(cut.parts)):
        yield books.row(InstructionRow, part) or whole, legs_of(books, part)


def successors_of(books: Books, principal: bytes) -> Iterator[bytes]:
    """Yield all unretired parts, allocations and novated sides that descend from an instruction, at any depth."""
    waiting = [principal]
    while waiting:
        key = waiting.pop()
        made = pieces_of(books, key, require_instruction(books, key))
        yield from made
        waiting += made
