"""Near matches: two instructions that probably describe one trade, and so must not both be affirmed.

Apart from their references, they differ in at most one term (``distance``). Before a counterparty affirms an
instruction, ``find_own_side`` looks for such an instruction of its own:

    the affirming account has instructed                     the affirmation
    exactly one with its common reference                    replaces that one
    exactly one with equal terms                             matches the two
    several with equal terms, or a near match                is refused
    a near or equal one, which the sender has affirmed       is refused, if both have own references

A refusal blocks no trade, since the account can still instruct its side. For an instruction with an own reference the
search is complete. For others it reads a few rows, which the core reads too (``p2l_matching_has_similar``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement import match_index
from p2pledger.market.features.settlement.matching import MATCHING_FIELDS, Statement
from p2pledger.market.features.settlement.rows import InstructionRow, Processing
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST, SEARCH_STEP_WORK
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_COMPARED: Final = 1_024
"""The limit on the unmatched instructions, and on the affirmed ones, with which an affirmation is compared."""
Side = tuple[bytes, Statement]


@dataclass(frozen=True, slots=True)
class AffirmedSide(PartRow):
    """The terms of an instruction with an own reference that its counterparty affirmed, instead of instructing.

    Its key is ``_group`` and half of the identifier. It stays while the other side can still be instructed.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 222

    instruction: bytes
    statement: bytes


def _group(statement: Statement, *, reverse: bool) -> bytes:
    values = statement.parties_digest(reverse=reverse), statement.securities, statement.trade_day
    return tagged_hash(MATCHING_TAG, encode(values))[:16]


def differing_fields(one: Statement, other: Statement) -> list[str]:
    return [field.name for field in MATCHING_FIELDS if not one.agrees(other, field.name)]


def distance(one: Statement, other: Statement) -> int | None:
    """Return how unlike two sides are, the likeliest pair having the least value; None if they are no near match."""
    differing = set(differing_fields(one, other))
    if one.reference and one.reference == other.reference and one.quantities and one.securities == other.securities:
        if one.trade_day == other.trade_day:
            return 0
    if {"quantities", "amounts"} <= differing and _have_same_price(one, other):
        differing.remove("amounts")
    terms = differing - {"reference"}
    # A free delivery or a payment has too few terms to be recognised by the others.
    if len(terms) > 1 or (terms & {"securities", "cash"} and not (one.quantities and one.amounts)):
        return None
    is_other_price = "quantities" in terms and not _have_same_price(one, other)
    return len(terms) + len(differing) + is_other_price


def _have_same_price(one: Statement, other: Statement) -> bool:
    """Return whether the cash per unit is equal, if each amount may have been rounded."""
    quantity, other_quantity = sum(one.quantities), sum(other.quantities)
    return abs(sum(one.amounts) * other_quantity - sum(other.amounts) * quantity) < quantity + other_quantity


def affirmed_sides(books: Books, statement: Statement) -> Iterator[Side]:
    """Yield the counterparty's instructions, of the same securities and trade date, that the sender has affirmed."""
    for _, row in books.rows(AffirmedSide, AffirmedSide.prefix(_group(statement, reverse=True))):
        yield row.instruction, Statement.decode(row.statement)


def is_booked(books: Books, identifier: bytes, *, if_retired: bool = False) -> bool:
    """Return whether an instruction has settled or may settle, itself or as its allocations or novated sides."""
    row = books.row(InstructionRow, identifier)
    return if_retired if row is None else (row.processing is Processing.ACCEPTED or row.rule.startswith("replaced by"))


def find_own_side(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, statement: Statement
) -> Side | None:
    """Return the counterparty's own instruction of a trade that it affirms, or note that it has none.

    Refuse with ``ambiguous_affirmation`` if it may have one.
    """
    if row.own_reference:
        sides = dict(_bounded(place, match_index.waiting_counterparts(books, statement)))
    else:
        sides = dict(match_index.similar_counterparts(books, statement))
    place.effort.is_unusual |= bool(row.own_reference or sides)
    near = [side for side in sides.items() if distance(statement, side[1]) is not None]
    equal = [side for side in near if set(differing_fields(statement, side[1])) <= {"reference"}]
    same = [side for side in near if statement.reference and side[1].reference == statement.reference]
    if (
        len(same) == 1
        and same[0][1].trade_day == statement.trade_day
        and len(same[0][1].quantities + same[0][1].amounts) <= LEGS_IN_BASE_COST
    ):
        return same[0]
    if len(equal) == 1:
        return equal[0]
    if row.own_reference and not near:
        affirmed = _bounded(place, affirmed_sides(books, statement))
        near = [
            side
            for side in affirmed
            if distance(statement, side[1]) is not None and is_booked(books, side[0], if_retired=True)
        ]
    if near:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it resembles your instruction {near[0][0].hex()[:16]}")
    if row.own_reference:
        key = _group(statement, reverse=False) + identifier[:16]
        books.put(AffirmedSide, AffirmedSide.key(key), AffirmedSide(identifier, statement.encode()))
        schedule(books, max(row.expires_ms, place.time_ms) + 1, DueKind.FORGET_AFFIRMED, key)
    return None


def _bounded(place: BlockContext, sides: Iterable[Side]) -> Iterator[Side]:
    steps = 0
    for side in islice(sides, MAX_COMPARED + 1):
        cost = 1 + (len(side[1].quantities) + len(side[1].amounts)) // LEGS_IN_BASE_COST
        if (steps := steps + cost) > MAX_COMPARED or not place.effort.has_room(cost * SEARCH_STEP_WORK):
            raise Refused(Reason.AMBIGUOUS_AFFIRMATION, "too many of your instructions to compare")
        place.effort.add(cost * SEARCH_STEP_WORK)
        yield side


def forget_affirmed(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: forgets the terms of an affirmed instruction, once no repeat of it waits."""
    if (row := books.row(AffirmedSide, AffirmedSide.key(reference))) is None:
        return 1
    statement = Statement.decode(row.statement)
    if any(distance(statement, other) is not None for _, other in match_index.similar_counterparts(books, statement)):
        schedule(books, place.time_ms + DAY_MS, DueKind.FORGET_AFFIRMED, reference)
    else:
        books.put(AffirmedSide, AffirmedSide.key(reference), None)
    return len(statement.quantities) + len(statement.amounts)
