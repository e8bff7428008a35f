"""Each venue's wait for the outcome of its instructions: settled, or failed with a reason.

A node reports an outcome when the block is final. A node with an index records that time by its own clock; otherwise
the block's time is used. Network delay between venue and node is excluded.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.server.observability.timings import read_timing
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import first_attempt_ms
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.features.settlement.rows import InstructionRow, Moment
from p2pledger.market.features.settlement.views.reports import status
from p2pledger.market.features.settlement.views.successors import Found, is_allocated
from p2pledger.market.history.execution_streams import TAPE_STREAMS, label_of
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.names import party_text
from p2pledger.oversight.reports.outcomes import Timeline, may_have_failed
from p2pledger.oversight.reports.selection import select_accounts, venue_senders
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.market.instructions import Origin

_LIVE_MS: Final = 60_000
"""The delay, in ms, after a block's time beyond which a node is assumed to have been catching up.

The node's own finality time for that block is then ignored.
"""


@dataclass(frozen=True, slots=True)
class VenueTimes:
    """A venue's instructions by their first outcome; ``waiting`` ones have none yet.

    Percentiles are by nearest rank, in seconds, over those that settled or failed. ``p50_s``, ``p99_s`` and ``max_s``
    count from entry. Those named ``due`` count from the settlement time, so they leave out the agreed wait.
    ``measured`` of the outcomes have the node's own time of finality, and the others that of their block.
    ``book_trades`` counts the trades in its order books, which settle as they match.
    """

    venue: str
    settled: int
    failed: int
    cancelled: int
    waiting: int
    p50_s: float | None
    p99_s: float | None
    max_s: float | None
    due_p50_s: float | None
    due_p99_s: float | None
    measured: int
    book_trades: int = 0


def venue_times(past: Past, read: Reading, after: int = 0) -> tuple[VenueTimes, ...]:
    """Return each venue's counts and waiting times, for instructions whose first outcome came above ``after``."""
    past.require_state(after)
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    since_entry: defaultdict[str, list[int]] = defaultdict(list)
    since_due: defaultdict[str, list[int]] = defaultdict(list)
    named = lru_cache(partial(party_text, read.known))
    told_at = lru_cache(65_536)(partial(_reported_at, past))

    @lru_cache(4_096)
    def due_ms_of(calendar: str, day: int, entry: Moment) -> int:
        books = Books(past.index.at(entry.height))
        # Only an index from before version 7 lacks headers, and earlier versions schedule alike.
        rules_version = past.header(entry.height).protocol_version if past.index.header(entry.height) else FIRST_RULES
        return first_attempt_ms(books, require_calendar(books, calendar), day, entry.time_ms, rules_version)

    instructions = Instructions(past, read)
    for each, last_open_status in _candidates(past, read, instructions, after):
        row = each.row
        if row.origin is not Origin.VENUE or not instructions.may_read(each):
            continue
        # A part is no first outcome of its trade, and a block has those of its allocations.
        if instructions.is_partial_settlement(each) or is_allocated(each):
            continue
        timeline = Timeline(past, each.key, row, each.height, may_have_failed=may_have_failed(last_open_status))
        venue = named(row.by)
        reported = timeline.first_failing() if timeline.last_failing else timeline.ended
        if not reported:
            counts[venue]["waiting"] += 1
        elif reported > after and not (timeline.last_failing or row.final.height):
            counts[venue]["cancelled"] += 1
        elif reported > after:
            counts[venue]["failed" if timeline.last_failing else "settled"] += 1
            told_ms, is_measured = told_at(reported)
            counts[venue]["measured"] += is_measured
            due_ms = due_ms_of(row.calendar, row.settle_day, row.entry)
            since_entry[venue].append(told_ms - row.entry.time_ms)
            since_due[venue].append(max(0, told_ms - due_ms))
    for stream, trades, height in past.index.stream_sizes(TAPE_STREAMS, after + 1, read.block.height):
        counts[named(label_of(past.index.at(height), stream[1:33])[0])]["book_trades"] += trades
    lines = []
    for venue, count in sorted(counts.items()):
        entry, due = sorted(since_entry[venue]), sorted(since_due[venue])
        times = _rank(entry, 50), _rank(entry, 99), _rank(entry, 100), _rank(due, 50), _rank(due, 99)
        values = count["settled"], count["failed"], count["cancelled"], count["waiting"], *times, count["measured"]
        lines.append(VenueTimes(venue, *values, count["book_trades"]))
    return tuple(lines)


def _candidates(past: Past, read: Reading, instructions: Instructions, after: int) -> Iterator[tuple[Found, str]]:
    """Yield at least the venues' instructions that are open or ended above ``after``, with their last open status."""
    accounts, among = venue_senders(past.index, read.block.height), None
    if accounts is not None and read.has_indexes:
        among = [key for key, _ in read.candidates(OPEN_INSTRUCTIONS, InstructionRow, accounts)]
    yield from ((each, status(each.row)) for each in instructions.open(among))
    for change in instructions.ended(after, None if accounts is None else select_accounts(past.index, accounts)):
        yield instructions.at(change.key, change.height), change.before


def _reported_at(past: Past, height: int) -> tuple[int, bool]:
    """Return when a block's outcomes were reported, and whether the node measured that time."""
    made_ms = past.index.time_at(height) or 0
    timing = read_timing(past.index.path.parent.parent, height, past.index.block_at(height) or b"")
    if timing.final_ms and abs(timing.accepted_ms - made_ms) <= _LIVE_MS:
        return max(made_ms, timing.final_ms), True
    return made_ms, False


def _rank(ascending_ms: Sequence[int], percent: int) -> float | None:
    return ascending_ms[(len(ascending_ms) * percent - 1) // 100] / 1_000 if ascending_ms else None
