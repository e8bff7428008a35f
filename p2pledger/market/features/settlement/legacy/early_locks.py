"""The check of a lock in rules version 9, which refuses only for a shortfall that its bounded search has proved."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.queue.rows import WaitByRank
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
from p2pledger.market.features.settlement.settling import early_locks
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.reasons import NEEDED_EARLIER, Reason


def require_no_proved_shortfall(books: Books, block: BlockContext, holdings: Sequence[bytes], day: int) -> None:
    instructions = chain(_queued_trades(books, holdings), early_locks.open_instructions(books, holdings))
    owed, _ = early_locks.earlier_deliveries(books, block, instructions, day)
    if early_locks.is_short(books, block, holdings, owed):
        raise Refused(Reason.NOT_PERMITTED, NEEDED_EARLIER)


def _queued_trades(books: Books, holdings: Sequence[bytes]) -> Iterator[tuple[bytes, InstructionRow]]:
    """Yield the best-ranked trades that wait on each holding. They take at most half of the search."""
    for holding in holdings:
        entries = books.rows(WaitByRank, WaitByRank.prefix(holding))
        for _, entry in islice(entries, early_locks.MAX_STEPS // 2 // len(holdings)):
            yield entry.instruction, require_instruction(books, entry.instruction)
