"""Follows the cursor of a paged view, and estimates a table's size from its first pages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from p2pledger.client.api.views.base import Viewed


async def fetch_all_pages[Page](
    query: Callable[..., Awaitable[Viewed[Page]]], *, key: Callable[[Any], Any] | None = None
) -> Viewed[Page]:
    """Fetch all pages of a view, and return one response with all their lines, sorted by ``key`` if given.

    ``query`` fetches one page, and takes the cursor as ``after``. The other fields are those of the last page.
    """
    page: Any = await query(after=b"")
    lines = [*page.statement.lines]
    while page.statement.next:
        page = await query(after=page.statement.next)
        lines += page.statement.lines
    statement = replace(page.statement, lines=tuple(sorted(lines, key=key) if key else lines))
    whole: Viewed[Page] = replace(page, statement=statement)
    return whole


def estimate_row_count(count: int, last_key: bytes) -> int:
    """Estimate the size of a table that has ``count`` rows up to a key. Its keys must be hashes."""
    return count * (1 << 8 * len(last_key)) // (int.from_bytes(last_key) + 1)
