"""A lock takes no units that the deliverer's earlier trades need, unless the deliverer agrees.

Any participant can lock a trade, and nobody can undo that. A counterparty could otherwise reserve a firm's units for
weeks, and make it fail today.

The search for earlier trades is bounded. If it cannot read all of the deliverers' open instructions, they must agree.
Anybody can add to a firm's open instructions, and so make its signature necessary, but that stops no settlement.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.features.settlement.queue.listing import free_units_needed
from p2pledger.market.features.settlement.rows import InstructionRow, IsoReason, price_height
from p2pledger.market.features.settlement.trade.obstacles import ObstacleKind, holders_of, obstacle_of
from p2pledger.market.reading.indexes import is_complete, key_parts, progress_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.reasons import MAY_BE_NEEDED_EARLIER, Reason

MAX_STEPS: Final = 2_048
"""The most instructions that one lock reads. An earlier trade takes a further step for each eight legs."""
_LEGS_PER_STEP: Final = 8


def require_earlier_trades_covered(books: Books, block: BlockContext, holdings: Sequence[bytes], day: int) -> None:
    """Refuse unless these holdings still cover their trades with a settlement date before ``day``.

    For example, Alder has 1,000 bonds, and owes 600 tomorrow and 500 to Birch next week. Birch cannot lock its trade
    alone.
    """
    if not holdings:
        return
    owed, has_read_all = earlier_deliveries(books, block, open_instructions(books, holdings), day)
    if not has_read_all or _is_being_indexed(books, block) or is_short(books, block, holdings, owed):
        raise Refused(Reason.NOT_PERMITTED, MAY_BE_NEEDED_EARLIER)


def _is_being_indexed(books: Books, block: BlockContext) -> bool:
    """Return whether the index may lack open instructions. It has no progress until there is something to list."""
    if progress_of(books, OPEN_INSTRUCTIONS.gate) is None:
        return 1 < price_height(books) == block.height  # The indexing begins after the block of an upgrade.
    return not is_complete(books, OPEN_INSTRUCTIONS.gate)


def is_short(books: Books, block: BlockContext, holdings: Sequence[bytes], owed: Counter[bytes]) -> bool:
    return any(owed[each] and usable_units(books, block, each[16:], each[:16]) < owed[each] for each in holdings)


def earlier_deliveries(
    books: Books, block: BlockContext, instructions: Iterable[tuple[bytes, InstructionRow]], day: int
) -> tuple[Counter[bytes], bool]:
    """Sum by holding the needs of the agreed, unlocked trades before a day. Also return whether all were read."""
    owed, seen, steps = Counter[bytes](), set[bytes](), 0
    for identifier, row in instructions:
        is_waiting = row.is_open and row.is_principal and row.is_agreed and not row.is_locked
        is_earlier = is_waiting and row.effective_day < day and identifier not in seen
        cost = 1 + (row.leg_count // _LEGS_PER_STEP if is_earlier else 0)
        steps += cost
        if steps > MAX_STEPS:
            return owed, False
        _charge(block, cost * SEARCH_STEP_WORK)
        if is_earlier:
            seen.add(identifier)
            owed.update(_expected_deliveries(books, identifier, row))
    return owed, True


def _expected_deliveries(books: Books, identifier: bytes, row: InstructionRow) -> Mapping[bytes, int]:
    """Return a trade's needs, unless a rule stops it. A deliverer that holds the trade needs nothing for it.

    Such a trade could bar the lock for as long as it stays open.
    """
    obstacle = obstacle_of(books, identifier)
    if obstacle is not None and obstacle.cause is ObstacleKind.RULE and obstacle.reason is IsoReason.NARR:
        return {}
    holders = {signer_of(books, account) for account in holders_of(books, identifier)} if row.holds else set()
    needed = free_units_needed(books, identifier, row)
    return {holding: units for holding, units in needed.items() if signer_of(books, holding[16:]) not in holders}


def _charge(block: BlockContext, work: int) -> None:
    """Refuse if the search cannot be paid for. Ending it early would let the sender hide trades."""
    if block.effort.has_room(work):
        block.effort.add(work)
    elif block.effort.limit:
        raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
    else:
        raise Refused(Reason.BLOCK_FULL)  # Others have spent the block's budget, so the sender tries again.


def open_instructions(books: Books, holdings: Sequence[bytes]) -> Iterator[tuple[bytes, InstructionRow]]:
    for account in dict.fromkeys(holding[16:] for holding in holdings):
        for prefix in key_parts(books.state, OPEN_INSTRUCTIONS, account, b""):
            yield from books.rows(InstructionRow, prefix)
