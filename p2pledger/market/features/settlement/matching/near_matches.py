"""Keeps two instructions that may describe one trade from both being affirmed.

A trade settles twice only if each side affirms the other's instruction. So an instruction's *rivals* are those that its
counterparty has sent in the same securities and direction, and that are unmatched or were affirmed by its sender.
No task asks to affirm an instruction with a rival. Unless an affirmation declares a separate trade:

    the affirming account has                         the affirmation
    one unmatched rival with its common reference     replaces that one
    one unmatched rival with equal terms              matches the two
    any other rival, or too many rows to search       is refused

Released programs give no own references, and cannot declare a separate trade. Such an instruction is refused only for
an equal affirmed rival, or a near match (``distance``) among a few rows. The core (``p2l_matching_affirm``) decides the
affirmations that have nothing to compare.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.rows import InstructionRow, Processing, TradeId, legs_of
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.repeats import has_terms, settled_in_parts
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import MATCHING_FIELDS, Statement
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST, SEARCH_STEP_WORK
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_COMPARED: Final = 1_024
"""The limit on the unmatched instructions with which an affirmation is compared."""
MAX_AFFIRMED_LISTED: Final = 16
Side = tuple[bytes, Statement]


@dataclass(frozen=True, slots=True)
class AffirmedSides(PartRow):
    """Records that an account has affirmed another's instructions, keyed by ``rival_group``.

    It stays while the account can still instruct the same trades. ``instructions`` joins the latest identifiers.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 222

    until_ms: int
    instructions: bytes


def rival_group(statement: Statement, *, reverse: bool = False) -> bytes:
    """Return the key of a side's parties, securities and direction. With ``reverse``, return that of its rivals."""
    return statement.parties_digest(reverse=not reverse)[:16] + _subject(statement)


def _subject(statement: Statement) -> bytes:
    return (statement.securities if statement.quantities else statement.cash)[:16]


def differing_fields(one: Statement, other: Statement) -> list[str]:
    return [field.name for field in MATCHING_FIELDS if not one.agrees(other, field.name)]


def distance(one: Statement, other: Statement) -> int | None:
    """Return how much two sides differ, or None if they differ too much to be the same trade.

    The lower the value, the likelier they are one trade. It is 0 for the same common reference, securities and trade
    date.
    """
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


def affirmed_rivals(books: Books, statement: Statement) -> dict[bytes, InstructionRow | None]:
    """Return the counterparty's latest instructions that this side's sender has affirmed, by identifier.

    The side may repeat one of them. Cancelled ones are left out, unless a part has settled. The row is None where the
    terms cannot be compared: for such a cancelled one, and for a retired one. If the list is full and all of it is
    cancelled, one entry without a row stands for the older ones that did not fit.
    """
    record = books.row(AffirmedSides, AffirmedSides.key(rival_group(statement, reverse=True)))
    listed, rivals = record.instructions if record else b"", dict[bytes, InstructionRow | None]()
    for at in reversed(range(0, len(listed), 32)):
        row = books.row(InstructionRow, identifier := listed[at : at + 32])
        if row is None or row.processing is Processing.ACCEPTED or row.is_replaced:
            rivals[identifier] = row
        elif settled_in_parts(books, identifier, row):
            rivals[identifier] = None
    return rivals or ({listed[:32]: None} if len(listed) == 32 * MAX_AFFIRMED_LISTED else {})


def find_own_side(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, statement: Statement
) -> Side | None:
    """Return the counterparty's own instruction of a trade that it affirms, if it has one.

    Refuse with ``ambiguous_affirmation`` if that is in doubt.
    """
    if row.own_reference:
        sides = dict(_bounded(block, match_index.waiting_counterparts(books, statement)))
    else:
        sides = dict(match_index.similar_counterparts(books, statement))
    record = books.row(AffirmedSides, AffirmedSides.key(rival_group(statement, reverse=True)))
    if sides or record:
        block.effort.note(SlowPath.OWN_SIDE_CANDIDATE)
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
    rivals, affirmed = [side[0] for side in near], affirmed_rivals(books, statement)
    if row.firms:  # Before rules version 8, affirmations were recorded by account.
        earlier = affirmed_rivals(books, statement_of(books, identifier, replace(row, firms=b"")))
        if earlier:
            block.effort.note(SlowPath.OWN_SIDE_CANDIDATE)
        affirmed |= earlier
    legs = legs_of(books, identifier) if affirmed else []
    for key, other in affirmed.items():
        if other and (other.legs_digest == row.legs_digest or has_terms(books, block, key, other, row, legs)):
            rivals.append(key)
    if row.own_reference:
        rivals += [*(key for key, other in sides.items() if _subject(other) == _subject(statement)), *affirmed]
    if rivals:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it may be your instruction {rivals[0].hex()[:16]}")
    # A retired rival cannot be compared. Only an instruction that has been due for as long can equal it.
    for key in affirmed if block.has(Gate.PLACE_OF_TRADE) else ():
        due_ms = require_calendar(books, row.calendar).time_ms(row.settle_day, 0)
        is_old = due_ms + block.spec.parameters.retention_days * DAY_MS <= block.time_ms
        if is_old and books.row(InstructionRow, key) is None:
            raise Refused(Reason.RETIRED, f"it may repeat retired trade {key.hex()[:16]}")
    return None


def record_affirmed(books: Books, identifier: TradeId, row: InstructionRow, statement: Statement) -> None:
    """Make an instruction that its counterparty has affirmed a rival of the counterparty's instructions."""
    key = AffirmedSides.key(group := rival_group(statement))
    if (record := books.row(AffirmedSides, key)) is None:
        schedule(books, row.expires_ms + 1, DueKind.FORGET_AFFIRMED, group)
        record = AffirmedSides(0, b"")
    listed = (record.instructions + identifier)[-32 * MAX_AFFIRMED_LISTED :]
    books.put(AffirmedSides, key, AffirmedSides(max(record.until_ms, row.expires_ms), listed))


def _bounded(block: BlockContext, sides: Iterable[Side]) -> Iterator[Side]:
    steps = 0
    for side in islice(sides, MAX_COMPARED + 1):
        cost = 1 + (len(side[1].quantities) + len(side[1].amounts)) // LEGS_IN_BASE_COST
        if (steps := steps + cost) > MAX_COMPARED or not block.effort.has_room(cost * SEARCH_STEP_WORK):
            raise Refused(Reason.AMBIGUOUS_AFFIRMATION, "too many of your instructions to compare")
        block.effort.add(cost * SEARCH_STEP_WORK)
        yield side


def forget_affirmed(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: forgets a group's affirmed instructions, once they have expired and no rival can be waiting."""
    if (record := books.row(AffirmedSides, AffirmedSides.key(reference))) is None:
        return 1
    is_needed, legs = block.time_ms <= record.until_ms, 0
    for _, other in () if is_needed else match_index.waiting_between(books, reference):
        legs += len(other.quantities) + len(other.amounts)
        if is_needed := _subject(other) == reference[16:] or legs > MAX_COMPARED:
            break
    if is_needed:
        schedule(books, max(record.until_ms + 1, block.time_ms + DAY_MS), DueKind.FORGET_AFFIRMED, reference)
    else:
        books.put(AffirmedSides, AffirmedSides.key(reference), None)
    return 1 + legs // LEGS_IN_BASE_COST
