"""The context of handlers that do more than read: they submit transactions, store drafts or build proofs.

Such a handler is async. It receives an ``Errand`` instead of a ``ReadContext``, and obtains a ``ReadContext`` from it
to check permissions.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.node_session import Desk, FinalBlock
from p2pledger.services.web.read_context import ReadContext

type Looking = Callable[[Callable[[ReadContext], Any]], Awaitable[Any]]


@dataclass(frozen=True, slots=True)
class File:
    """A response that is a download with this name."""

    name: str
    data: bytes


class Errand:
    """The context of a request that does more than read.

    ``body`` is the request body. ``written`` is the response, once ``answer`` or ``write`` has made it.

    The argument ``write`` returns a response as JSON, and ``reach`` makes the next read wait for a height.
    """

    def __init__(
        self,
        desk: Desk,
        tray: Tray,
        body: bytes,
        looking: Looking,
        *,
        has_token: bool = False,
        write: Callable[[Any, ReadContext | FinalBlock], bytes] = lambda answer, at: b"",
        reach: Callable[[int], None] = lambda height: None,
    ) -> None:
        self.desk, self.tray, self.body = desk, tray, body
        self._looking, self._write, self.require_height = looking, write, reach
        self.has_token, self.written = has_token, b""
        self.guest = b""
        """The party of a guest; empty for other readers."""
        self.required_height = 0
        """The block that the response must include. ``context`` ensures that by itself."""

    async def read_state[T](self, do: Callable[[ReadContext], T]) -> T:
        """Call a function with a read context of the newest state, in a thread."""
        found: T = await self._looking(do)
        return found

    async def answer[T](self, do: Callable[[ReadContext], T]) -> T:
        """Like ``context``, for the function that returns the response. It is written with the same context."""
        found, self.written = await self.read_state(
            lambda context: (answer := do(context), self._write(answer, context))
        )
        return found

    def write(self, answer: object, at: FinalBlock) -> None:
        """Serialise a response that needs no state, marked with the block ``at``, and store it in ``written``."""
        self.written = self._write(answer, at)
