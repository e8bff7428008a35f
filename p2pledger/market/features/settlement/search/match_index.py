"""The ordered index of unmatched instructions, which finds a counterpart among any number of similar ones.

Keys of MATCHING, from ``Gate.ORDERED_MATCHING`` on:

    ff ff ff ff | parties (10) | reference (4) | terms (5) | tolerance class (1) | cash (8) | instruction (32)

``parties``, ``reference`` and ``terms`` (the other mandatory fields) are truncated digests. They only narrow the
search, since every candidate is compared in full. An instruction with a reference is indexed twice, under its own and
under "any", where a counterpart without a reference looks. The class is the bit length of the tolerance, so strict
instructions never hide a tolerant one. ``cash`` is the sum of the cash legs: a search starts at its own sum and moves
outward, and usually ends at the first row.

A counterpart with the same reference wins, then the nearest cash amount.

A search that reaches its limit of comparisons without a match continues as a scheduled task, which reads all candidates
in key order and takes the first match. Two parties get one page a second, so they cannot cause a backlog with it.
While surcharges apply, a search of more than ``FREE_SEARCH_STEPS`` bears one, and also continues as a task once its
transaction's effort is spent.

The core searches the same rows in the same order (``native/market/matching.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, product
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import TradeId, require_instruction
from p2pledger.market.features.settlement.search.terms import (
    MATCHING_FIELDS,
    MAX_COUNTERPARTS,
    MAX_NEIGHBOURS,
    UNSTATED,
    Statement,
)
from p2pledger.market.features.settlement.unusual import note_comparison, note_search
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, WorkMeter
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.work import FREE_SEARCH_STEPS, LEGS_IN_BASE_COST, SEARCH_STEP_WORK
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash

MARKER: Final = b"\xff" * 4
"""The key prefix that sorts the index after the rows which earlier rules versions wrote under whole digests."""
MAX_SIMILAR: Final = 8
"""The limit on rows with one reference, or equal terms, that are compared to name a mismatch."""
_PAGE_INTERVAL_MS: Final = 1_000
_NO_REFERENCE: Final = bytes(4)
_ANY_REFERENCE: Final = b"\xff" * 4

_Row = tuple[bytes, Statement]
_Match = tuple[int, bytes, Statement]
"""A matching candidate: the sum of its cash differences, its identifier, and its terms."""


@dataclass(frozen=True, slots=True)
class Search(PartRow):
    """An unfinished search for a counterpart, keyed by the digest of its parties and by its instruction.

    ``group`` is the position in ``_groups`` of the key prefix being searched, and ``after`` the last key read.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 46

    instruction: bytes
    group: int = 0
    after: bytes = b""


class _TooCostlyError(Exception):
    """Raised when a search for a counterpart has used up the work budget of its transaction."""


@dataclass(slots=True)
class _Steps:
    effort: WorkMeter
    count: int = 0

    def take(self) -> None:
        self.count += 1
        if self.count > FREE_SEARCH_STEPS:
            self.effort.note(SlowPath.LONG_SEARCH)
            if not self.effort.has_room(SEARCH_STEP_WORK):
                raise _TooCostlyError
            self.effort.add(SEARCH_STEP_WORK)


def _parties(statement: Statement, *, reverse: bool) -> bytes:
    return MARKER + statement.parties_digest(reverse=reverse)[:10]


def _reference(statement: Statement) -> bytes:
    return tagged_hash(MATCHING_TAG, statement.reference.encode())[:4] if statement.reference else _NO_REFERENCE


def _terms(statement: Statement) -> bytes:
    return statement.terms_digest()[:5]


def _cash(statement: Statement) -> int:
    return min(sum(statement.amounts), U64_MAX)


def _leg_count(statement: Statement) -> int:
    return len(statement.quantities) + len(statement.amounts) + len(statement.charges)


def _cash_in(key: bytes) -> int:
    return int.from_bytes(key[24:32], "big")


def keys_of(identifier: bytes, statement: Statement) -> list[bytes]:
    """Return the keys under which an instruction waits."""
    position = bytes((statement.tolerance.bit_length(),)) + _cash(statement).to_bytes(8, "big")
    head, tail = _parties(statement, reverse=False), _terms(statement) + position + identifier
    references = (_reference(statement), _ANY_REFERENCE) if statement.reference else (_NO_REFERENCE,)
    return [head + reference + tail for reference in references]


def add(books: Books, identifier: TradeId, statement: Statement) -> None:
    for key in keys_of(identifier, statement):
        books.put(Statement, key, statement)


def remove(books: Books, identifier: bytes, statement: Statement) -> None:
    for key in keys_of(identifier, statement):
        books.put(Statement, key, None)


def _groups(mine: Statement) -> tuple[bytes, bytes]:
    """Return the prefixes under which a counterpart can wait, the preferred one first."""
    parties, terms = _parties(mine, reverse=True), _terms(mine)
    return parties + _reference(mine) + terms, parties + (_NO_REFERENCE if mine.reference else _ANY_REFERENCE) + terms


def take_counterpart(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    mine: Statement,
    sender: bytes = b"",
    *,
    prefers_clients: bool = False,
) -> bytes | None:
    """Remove the best matching instruction of the counterparty from the index and return it, if one is found.

    Otherwise schedule the rest of the search, if candidates may be left. Among equals, ``sender``'s is preferred, or
    with ``prefers_clients`` the one that states most accounts.
    """
    best, is_unfinished, steps = None, False, _Steps(block.effort)
    note_search(block, mine.tolerance)
    try:
        for group in _groups(mine):
            if best is None or not mine.reference:
                best, compared = _search(books, group, mine, best, steps)
                is_unfinished |= compared >= MAX_COUNTERPARTS
    except _TooCostlyError:
        best, is_unfinished = None, True
    if best is not None:
        found = (sender and _sent_by(books, sender, best[2])) or best[1]
        found = _most_specific(books, mine, found, best[2]) if prefers_clients else found
        remove(books, found, best[2])
        return found
    if is_unfinished:
        continue_search(books, block, identifier, mine)
    return None


def take_named(books: Books, mine: Statement, identifier: bytes, theirs: Statement) -> bool:
    """Remove one instruction from the index if it waits there and matches. Return whether it did."""
    waiting = books.row(Statement, keys_of(identifier, theirs)[0])
    if waiting is None or mine.parties_digest(reverse=True) != waiting.parties_digest() or not mine.matches(waiting):
        return False
    remove(books, identifier, waiting)
    return True


def _sent_by(books: Books, sender: bytes, statement: Statement) -> bytes | None:
    """Return an account's instruction among the first that wait with exactly these terms."""
    for key, other in islice(books.rows(Statement, keys_of(b"", statement)[0]), MAX_SIMILAR):
        if other == statement and require_instruction(books, key[32:]).by == sender:
            return key[32:]
    return None


def _most_specific(books: Books, mine: Statement, found: bytes, statement: Statement) -> bytes:
    """Return the instruction that states most accounts, among the first that differ from this one only in those."""
    unstated = statement.stated_accounts.count(UNSTATED)
    for key, other in islice(books.rows(Statement, keys_of(b"", statement)[0]), MAX_SIMILAR) if unstated else ():
        is_better = bool(other.accounts) and other.stated_accounts.count(UNSTATED) < unstated
        if is_better and replace(other, accounts=statement.accounts) == statement and mine.agrees(other, "accounts"):
            found, unstated = key[32:], other.stated_accounts.count(UNSTATED)
    return found


def continue_search(books: Books, block: BlockContext, identifier: TradeId, mine: Statement) -> None:
    """Leave an instruction's search to a scheduled task."""
    parties = mine.parties_digest()
    if not any(books.rows(Search, Search.prefix(parties))):
        schedule_search(books, block, parties)
    books.put(Search, Search.key(parties, identifier), Search(identifier))


def find_counterpart(books: Books, mine: Statement) -> bytes | None:
    """Return a waiting instruction that would match these terms, if a bounded search finds one. Nothing is written."""
    for group in _groups(mine):
        if best := _search(books, group, mine, None, _Steps(WorkMeter()))[0]:
            return best[1]
    return None


def schedule_search(books: Books, block: BlockContext, parties: bytes) -> None:
    schedule(books, block.time_ms + _PAGE_INTERVAL_MS, DueKind.REINDEX_UNMATCHED, parties)


def next_page(books: Books, mine: Statement, search: Search) -> tuple[_Row | None, Search | None]:
    """Compare a search's next candidates. Return the first match or None, and the advanced search, or None at its
    end.
    """
    rows = books.rows(Statement, _groups(mine)[search.group], search.after or None)
    for compared, (key, other) in enumerate(rows, 1):
        is_match = mine.matches(other)
        if is_match or compared == MAX_COUNTERPARTS:
            return (key, other) if is_match else None, Search(search.instruction, search.group, key)
    return None, None if search.group else Search(search.instruction, 1)


def _search(
    books: Books, group: bytes, mine: Statement, best: _Match | None, steps: _Steps
) -> tuple[_Match | None, int]:
    """Search the key prefix ``group`` for a counterpart whose cash amount is nearer than that of ``best``.

    Return the best match so far, and the number of comparisons made.

    After ``MAX_COUNTERPARTS`` comparisons, only one row above and one below the cash amount are compared in each
    further tolerance class.
    """
    cash, compared, after = _cash(mine), 0, None
    while (best is None or best[0]) and (first := next(books.rows(Statement, group, after), None)) is not None:
        steps.take()
        band = first[0][:24]
        after = band + b"\xff" * 40
        reach = len(mine.amounts) * min(mine.tolerance, (1 << band[-1]) - 1)
        for rows in (_upward(books, band, cash), _downward(books, band, max(0, cash - reach), cash, steps)):
            if best is not None and not best[0]:
                break
            for key, other in rows:
                gap = abs(_cash_in(key) - cash)
                if gap > reach or (best is not None and gap >= best[0]):
                    break
                steps.take()
                # Digests of terms can be made to collide.
                note_comparison(steps.effort, _leg_count(other))
                if mine.matches(other):
                    apart = sum(abs(one - two) for one, two in zip(mine.amounts, other.amounts, strict=True))
                    if best is None or apart < best[0]:
                        best = apart, key[32:], other
                compared += 1
                if compared >= MAX_COUNTERPARTS:
                    break
    return best, compared


def _upward(books: Books, band: bytes, low: int) -> Iterator[_Row]:
    """Yield the rows whose cash is at least ``low``, in key order."""
    return books.rows(Statement, band, band + (low - 1).to_bytes(8, "big") + b"\xff" * 32 if low else None)


def _downward(books: Books, band: bytes, low: int, end: int, steps: _Steps) -> Iterator[_Row]:
    """Yield the rows whose cash is in ``range(low, end)``, the greatest cash first."""
    while (greatest := _greatest(books, band, low, end, steps)) is not None:
        yield from books.rows(Statement, band + greatest.to_bytes(8, "big"))
        end = greatest


def _greatest(books: Books, band: bytes, low: int, end: int, steps: _Steps) -> int | None:
    """Return the greatest cash in ``range(low, end)``. The state is scanned forward only, so this bisects."""
    greatest, start = None, low
    while start < end:
        steps.take()
        row = next(_upward(books, band, start), None)
        if row is not None and _cash_in(row[0]) < end:
            greatest = _cash_in(row[0])
            low = greatest + 1
        else:
            end = start
        start = low + (end - low) // 2
    return greatest


def nearest(books: Books, mine: Statement, *, ends_at_large: bool = False) -> tuple[bytes, str] | None:
    """Return the counterparty's most similar instruction and the ISO reason of the first field that differs.

    One with the same reference is taken for the same trade, however many fields differ. With ``ends_at_large``, no row
    is read after one with more legs than an operation's charge covers.
    """
    parties, terms = _parties(mine, reverse=True), _terms(mine)
    max_legs = max(LEGS_IN_BASE_COST, _leg_count(mine))

    def first_rows(*prefixes: bytes) -> Iterator[_Row]:
        for prefix in prefixes:
            for row in islice(books.rows(Statement, parties + prefix), MAX_SIMILAR if prefix else MAX_NEIGHBOURS):
                yield row
                if ends_at_large and _leg_count(row[1]) > max_legs:
                    return

    if mine.reference and (found := _most_similar(mine, first_rows(_reference(mine) + terms, _reference(mine)))):
        return found
    return _most_similar(mine, first_rows(_NO_REFERENCE + terms, _ANY_REFERENCE + terms, b""))


def _most_similar(mine: Statement, rows: Iterator[_Row]) -> tuple[bytes, str] | None:
    best: tuple[int, bytes, str] | None = None
    for key, other in rows:
        differing = [field for field in MATCHING_FIELDS if not mine.agrees(other, field.name)]
        if differing and (best is None or len(differing) < best[0]):
            best = len(differing), key[32:], differing[0].iso_reason
            if len(differing) == 1:
                break
    return None if best is None else best[1:]


def waiting_counterparts(books: Books, mine: Statement) -> Iterator[tuple[bytes, Statement]]:
    """Yield the identifier and terms of each unmatched instruction that the counterparty has with the sender."""
    return waiting_between(books, mine.parties_digest(reverse=True))


def count_waiting(books: Books, mine: Statement, limit: int) -> int:
    """Count the unmatched instructions between a side's two parties, up to ``limit``. It decodes none."""
    count = 0
    for reverse, reference in product((False, True), (_NO_REFERENCE, _ANY_REFERENCE)):
        if count < limit:
            prefix = MARKER + mine.parties_digest(reverse=reverse)[:10] + reference
            count += len(books.scan_stored(Statement.table, prefix, None, limit - count))
    return count


def waiting_between(books: Books, parties_digest: bytes) -> Iterator[tuple[bytes, Statement]]:
    for reference in (_NO_REFERENCE, _ANY_REFERENCE):
        for key, other in books.rows(Statement, MARKER + parties_digest[:10] + reference):
            yield key[32:], other


def similar_counterparts(books: Books, mine: Statement) -> Iterator[tuple[bytes, Statement]]:
    """Yield some of ``waiting_counterparts`` with the same securities: by terms, by reference, and the first few.

    A large instruction is yielded too, and ends the search.
    """
    parties, terms = _parties(mine, reverse=True), _terms(mine)
    for prefix in (_NO_REFERENCE + terms, _ANY_REFERENCE + terms, _reference(mine), _ANY_REFERENCE):
        for key, other in islice(books.rows(Statement, parties + prefix), MAX_SIMILAR):
            if (is_large := _leg_count(other) > LEGS_IN_BASE_COST) or other.securities == mine.securities:
                yield key[32:], other
            if is_large:
                return
