"""Rules version 7: passes over the failing instructions, after a block that may have removed an obstacle.

There are two lists, each with its own pass:

    Waiting   instructions that lack units (``waiting.py``). A pass is needed only if a block's sample cannot cover all
              holdings. It compares balances, and retries the funded instructions
    Blocked   instructions of real-time markets that a rule stops, such as a freeze or a quarantine. Only an attempt
              shows whether the obstacle has gone, so a pass retries them all

A pass reads one page every ``PAGE_INTERVAL_MS``, which bounds its share of a busy network's time. It starts when one of
``_INPUTS`` changes. A failed attempt changes none of them, so an idle network stops making blocks.
"""

from __future__ import annotations

from itertools import islice
from typing import ClassVar, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.legacy.waiting import check_heads, queue_heads, schedule_funded
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId
from p2pledger.market.features.settlement.timing.real_time import retry_in_real_time
from p2pledger.market.features.settlement.upgrades.retry_lists import Blocked, Waiting
from p2pledger.market.holdings.due import DueKind, is_scheduled, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace

PAGE_INTERVAL_MS: Final = 100
WAITING_PAGE: Final = 64
BLOCKED_PAGE: Final = 8
_INPUTS: Final = (
    *(Table.HOLDINGS, Table.ACCOUNTS, Table.ASSETS, Table.PARTIES, Table.OWNERS, Table.BENEFICIARIES),
    *(Table.PERMISSIONS, Table.INSTRUMENTS, Table.VENUES, Table.HOLDER_RULES, Table.HOLDER_SUMS, Table.CLAIMS),
    *(Table.TRUSTED, Table.MONIES, Table.ORDERS, Table.ORDERS_OVER, Table.RULES, Table.CORPORATE_ACTIONS),
    *(Table.CREDIT, Table.ISSUER_SERVICES, Table.OBLIGATIONS),
)
"""The tables that decide whether an agreed instruction can settle."""


@dataclass(frozen=True, slots=True)
class Review(PartRow):
    """A pass in progress, keyed by the row kind of its list.

    ``after`` is its cursor. ``repeats`` means that the state has changed since its first page.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 227

    after: bytes = b""
    repeats: bool = False
    due_ms: int = 0


def schedule_retries(books: Books, block: BlockContext, parent: core.Version, branch: core.Branch) -> None:
    """At the end of a block, schedule the retries and passes that its changes call for."""
    if books.is_empty(Table.FAILS, Waiting.prefix()) and books.is_empty(Table.FAILS, Blocked.prefix()):
        return
    kinds = [] if schedule_funded(books, block) else [Waiting.kind]
    if not block.has(Gate.REAL_TIME_SETTLEMENT):
        return
    if any(books.rows(Blocked)):
        kinds.append(Blocked.kind)
    if not kinds or all(branch.table_root(table) == parent.table_root(table) for table in _INPUTS):
        return
    for kind in kinds:
        reference = bytes((kind,)).ljust(32, b"\0")
        review = books.row(Review, Review.key(reference))
        if review is None or not is_scheduled(books, review.due_ms, DueKind.REVIEW_FAILS, reference):
            _schedule_page(books, block, reference, Review())
        elif review.after:
            books.put(Review, Review.key(reference), replace(review, repeats=True))


def review_fails(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: one page of a pass. It only schedules attempts, so no closed register can hold it up."""
    review = books.row(Review, Review.key(reference)) or Review()
    review_page = _review_waiting if reference[0] == Waiting.kind else _review_blocked
    if after := review_page(books, block, review.after or None):
        _schedule_page(books, block, reference, Review(after, review.repeats))
    elif review.repeats:
        _schedule_page(books, block, reference, Review())
    else:
        books.put(Review, Review.key(reference), None)
    return BLOCKED_PAGE


def _schedule_page(books: Books, block: BlockContext, reference: bytes, review: Review) -> None:
    due_ms = block.time_ms + PAGE_INTERVAL_MS
    books.put(Review, Review.key(reference), replace(review, due_ms=due_ms))
    schedule(books, due_ms, DueKind.REVIEW_FAILS, reference)


def _review_waiting(books: Books, block: BlockContext, after: bytes | None) -> bytes:
    heads = list(islice(queue_heads(books, after=after), WAITING_PAGE))
    check_heads(books, block, heads)
    return heads[-1][0][:41] + b"\xff" * 40 if len(heads) == WAITING_PAGE else b""


def _review_blocked(books: Books, block: BlockContext, after: bytes | None) -> bytes:
    keys = [key for key, _ in islice(books.rows(Blocked, after=after), BLOCKED_PAGE)]
    for key in keys:
        books.put(Blocked, key, None)  # Another failure lists it again.
        if (row := books.row(InstructionRow, key[1:33])) is not None:
            retry_in_real_time(books, block, TradeId(key[1:33]), row)
    return keys[-1] if len(keys) == BLOCKED_PAGE else b""
