"""The context of handlers that do more than read: they submit transactions, store drafts or build proofs.

Such a handler is async. It receives an ``Errand`` instead of a ``Look``, and obtains a ``Look`` from it to check
permissions.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final, TypeAlias, TypeVar

import trio

from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.node_session import Desk
from p2pledger.services.web.read_context import Look

__all__ = ["Errand", "File"]

_INDEX_WITHIN_S: Final = 5.0
_T = TypeVar("_T")
Looking: TypeAlias = Callable[[Callable[[Look], Any]], Awaitable[Any]]


@dataclass(frozen=True, slots=True)
class File:
    """A response that is a download with this name."""

    name: str
    data: bytes


class Errand:
    """``body`` is the request body."""

    def __init__(self, desk: Desk, tray: Tray, body: bytes, looking: Looking) -> None:
        self.desk, self.tray, self.body = desk, tray, body
        self._looking = looking

    async def look(self, do: Callable[[Look], _T]) -> _T:
        """Call a function with a read context of the newest state, in a thread."""
        found: _T = await self._looking(do)
        return found

    async def wait_indexed(self, height: int) -> None:
        """Wait a few seconds at most for the index to reach a height, so that a response agrees with the node."""
        with trio.move_on_after(_INDEX_WITHIN_S):
            while await self.look(lambda look: look.height) < height:  # noqa: ASYNC110
                await trio.sleep(0.03)
