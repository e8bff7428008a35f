"""A lock takes no units that the deliverer's earlier trades need, unless the deliverer agrees (rules version 9).

Any participant can lock a trade, and nobody can undo that. A counterparty could otherwise reserve a firm's units for
weeks, and make it fail today.

The search for earlier trades is bounded, and a lock is refused only for a shortfall that the search has proved. Anybody
can add to a firm's open instructions, so their number must not be a reason. The holding's queue is read first: it has
only agreed trades, and a deliverer can put any of them there by giving it priority.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.features.settlement.queue.listing import free_units_needed
from p2pledger.market.features.settlement.queue.rows import WaitByRank
from p2pledger.market.features.settlement.rows import InstructionRow, IsoReason, require_instruction
from p2pledger.market.features.settlement.trade.obstacles import ObstacleKind, holders_of, obstacle_of
from p2pledger.market.reading.indexes import key_parts
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import LockInstruction
from p2pledger.primitives.reasons import NEEDED_EARLIER, Reason

MAX_STEPS: Final = 2_048
"""The most instructions that one lock reads. An earlier trade takes a further step for each eight legs."""
_LEGS_PER_STEP: Final = 8


def require_earlier_trades_covered(
    books: Books, block: BlockContext, operation: LockInstruction, locked: InstructionRow, taken: Mapping[bytes, int]
) -> None:
    """Refuse a lock that has taken units which a deliverer needs for trades with an earlier settlement date.

    For example, Alder has 1,000 bonds, and owes 600 tomorrow and 500 to Birch next week. Birch cannot lock its trade
    alone. A deliverer that has signed the lock has agreed, and is not checked.
    """
    agreeing = {signer_of(books, account) for account in (operation.by, *operation.agreed_by)}
    holdings = [each for each in taken if signer_of(books, each[16:]) not in agreeing]
    owed = _earlier_deliveries(books, block, holdings, locked.effective_day)
    if any(owed[each] and usable_units(books, block, each[16:], each[:16]) < owed[each] for each in holdings):
        raise Refused(Reason.NOT_PERMITTED, NEEDED_EARLIER)


def _earlier_deliveries(books: Books, block: BlockContext, holdings: Sequence[bytes], day: int) -> Counter[bytes]:
    """Sum the needs of these holders' agreed, unlocked trades before a day, as far as the search reaches."""
    owed, seen, steps = Counter[bytes](), set[bytes](), 0
    for identifier, row in chain(_queued_trades(books, holdings), _open_instructions(books, holdings)):
        is_waiting = row.is_open and row.is_principal and row.is_agreed and not row.is_locked
        is_earlier = is_waiting and row.effective_day < day and identifier not in seen
        cost = 1 + (row.leg_count // _LEGS_PER_STEP if is_earlier else 0)
        steps += cost
        if steps > MAX_STEPS:
            break
        _charge(block, cost * SEARCH_STEP_WORK)
        if is_earlier:
            seen.add(identifier)
            owed.update(_expected_deliveries(books, identifier, row))
    return owed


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


def _queued_trades(books: Books, holdings: Sequence[bytes]) -> Iterator[tuple[bytes, InstructionRow]]:
    """Yield the best-ranked trades that wait on each holding. They take at most half of the search."""
    for holding in holdings:
        entries = books.rows(WaitByRank, WaitByRank.prefix(holding))
        for _, entry in islice(entries, MAX_STEPS // 2 // len(holdings)):
            yield entry.instruction, require_instruction(books, entry.instruction)


def _open_instructions(books: Books, holdings: Sequence[bytes]) -> Iterator[tuple[bytes, InstructionRow]]:
    for account in dict.fromkeys(holding[16:] for holding in holdings):
        for prefix in key_parts(books.state, OPEN_INSTRUCTIONS, account, b""):
            yield from books.rows(InstructionRow, prefix)
