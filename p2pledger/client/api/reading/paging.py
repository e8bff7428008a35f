"""Follows the cursor of a paged view."""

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
