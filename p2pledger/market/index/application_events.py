"""Finds an application's old events. Each is a row of some past state, so the index stores nothing else for them."""

from __future__ import annotations

from bisect import bisect_right

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.applications.access import require_full_access
from p2pledger.market.features.applications.events import first_event, last_event
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.responses.application_reads import EventHeight


def find_event_height(index: IndexReader, read: Reading, number: int) -> EventHeight:
    """Return the greatest height, up to that of ``read``, whose state has an event. Raises NoView ``events_pruned``."""
    require_full_access(read)
    heights = range(index.base, read.block.height + 1)
    count = bisect_right(heights, number, key=lambda height: first_event(Books(index.at(height))))
    if not count or last_event(Books(index.at(heights[count - 1]))) < number:
        later = heights[min(count, len(heights) - 1)]
        sentence = f"this node's index lacks the events from {number:,} to {first_event(Books(index.at(later))) - 1:,}"
        raise NoView("events_pruned", sentence)
    return EventHeight(heights[count - 1])
