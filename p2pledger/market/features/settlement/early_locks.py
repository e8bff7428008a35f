"""A lock takes no units that the deliverer's earlier trades need, unless the deliverer agrees (rules version 9).

Any participant can lock a trade, and nobody can undo that. A counterparty could otherwise reserve a firm's units for
weeks, and make it fail today.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.features.settlement.queue.listing import free_units_needed
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.reading.indexes import is_complete, key_parts
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import LockInstruction
from p2pledger.primitives.reasons import Reason

MAX_STEPS: Final = 1_024
"""The most open instructions and legs of earlier trades that one lock reads."""
NEEDED_EARLIER: Final = "earlier trades need the units; their deliverer must agree"
TOO_MANY_TRADES: Final = "a deliverer with so many open trades must agree"


def require_earlier_trades_covered(
    books: Books, place: BlockContext, operation: LockInstruction, locked: InstructionRow, taken: Mapping[bytes, int]
) -> None:
    """After a lock has reserved units of these holdings, refuse if that leaves a silent deliverer short earlier."""
    agreeing = {signer_of(books, account) for account in (operation.by, *operation.agreed_by)}
    holdings = [each for each in taken if signer_of(books, each[16:]) not in agreeing]
    if not holdings:
        return
    owed, has_read_all = _earlier_deliveries(books, place, holdings, locked.effective_day)
    if any(owed[each] and usable_units(books, place, each[16:], each[:16]) < owed[each] for each in holdings):
        raise Refused(Reason.NOT_PERMITTED, NEEDED_EARLIER)
    is_early = require_calendar(books, locked.calendar).day_of(place.time_ms) < locked.effective_day
    if is_early and not has_read_all:
        raise Refused(Reason.NOT_PERMITTED, TOO_MANY_TRADES)


def _earlier_deliveries(
    books: Books, place: BlockContext, holdings: list[bytes], day: int
) -> tuple[Counter[bytes], bool]:
    """Sum the needs of these holders' agreed, unlocked trades before a day. Also return whether all were read."""
    owed, seen, steps = Counter[bytes](), set[bytes](), 0
    if not is_complete(books, OPEN_INSTRUCTIONS.gate):
        return owed, False
    accounts = dict.fromkeys(holding[16:] for holding in holdings)
    prefixes = (prefix for account in accounts for prefix in key_parts(books.state, OPEN_INSTRUCTIONS, account, b""))
    for identifier, row in (found for prefix in prefixes for found in books.rows(InstructionRow, prefix)):
        is_waiting = row.is_open and row.is_principal and row.is_agreed and not row.is_locked
        is_earlier = is_waiting and row.effective_day < day and identifier not in seen
        cost = 1 + (row.leg_count if is_earlier else 0)
        steps += cost
        if steps > MAX_STEPS or not place.effort.has_room(cost * SEARCH_STEP_WORK):
            return owed, False
        place.effort.add(cost * SEARCH_STEP_WORK)
        if is_earlier:
            seen.add(identifier)
            owed.update(free_units_needed(books, identifier, row))
    return owed, True
