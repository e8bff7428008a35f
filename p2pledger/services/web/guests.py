"""The routes that guests (``market/reading/guests.py``) may use, and their share of this process.

A route is denied until it is listed. Routes that hand a reader's input to the node are left out, except submissions:
the node would resolve it with its operator's rights, and outside the limits for guests.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from typing import Final

import trio

from p2pledger.market.reading.readers import Reader
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.resources import Resource
from p2pledger.services.web.tokens import Token

_OF_PARTY: Final = (
    *("positions", "tasks", "decisions", "statement", "events", "income", "obligations", "ladder"),
    *("contracts", "breaks", "trading-orders", "executions", "customers", "penalties"),
)
_READS: Final = frozenset(
    {
        *("/status", "/network", "/search", "/lookup", "/own-parties", "/once", "/transactions/{id}"),
        *("/parties", "/parties/{who}", *(f"/parties/{{who}}/{each}" for each in _OF_PARTY)),
        *("/instruments", "/instruments/{asset}"),
        *(f"/instruments/{{asset}}/{each}" for each in ("actions", "share-terms", "holders", "concentration")),
        "/companies/{company}",
        *(f"/companies/{{company}}/{each}" for each in ("grants", "records", "vesting", "chain", "history")),
        *("/instructions", "/instructions/{instruction}", "/exceptions", "/due", "/trades", "/markets", "/orders"),
        *("/contracts/{contract}", "/contracts/{contract}/trail", "/repos", "/repos/{repo}"),
        *("/books", "/books/{book}", "/books/{book}/trades", "/books/{book}/bars", "/trading-orders/{order}"),
        "/transactions/{id}/executions",
        *("/approvals", "/approvals/{approval}", "/posted-drafts", "/posted-drafts/{draft}"),
        *("/drafts", "/drafts/{id}", "/drafts/{id}/file"),
    }
)
_WRITES: Final = frozenset(
    {"/transactions", "/submissions", "/drafts", "/drafts/{id}", "/drafts/{id}/signatures", "/drafts/{id}/submission"}
)
MAX_REQUESTS: Final = 64
MAX_REQUESTS_PER_GUEST: Final = 16
_MAX_KNOWN_KEYS: Final = 65_536


def require_route(reader: Reader, resource: Resource) -> None:
    """Raise NotEntitled if the reader is a guest and the route is for members. Views decide that themselves."""
    listed = _READS if resource.method == "GET" else _WRITES
    is_listed = resource.path in listed or resource.path.startswith("/views/")
    if reader.is_guest and (reader.is_invited or not is_listed):
        raise reader.refusal(f"{resource.method} {resource.path}")


class GuestRequests:
    """Keeps the requests of guests out of the members' queues. A key is known as a guest's from its first read on.

    This decides only where a request waits. Rights come from the state, for each read.
    """

    def __init__(self) -> None:
        self.workers = trio.CapacityLimiter(1)
        self._long_work = trio.Lock()
        self._parties: dict[bytes, bytes] = {}
        self._open: Counter[bytes] = Counter()

    def note(self, key: bytes, party: bytes) -> None:
        """Remember a key's ``guest_party``. Any thread may call this."""
        if len(self._parties) >= _MAX_KNOWN_KEYS:
            self._parties.clear()
        if party:
            self._parties[key] = party
        else:
            self._parties.pop(key, None)

    def party_of(self, token: Token | None) -> bytes:
        """Return the party of a guest's token; empty for other readers."""
        return b"" if token is None else self._parties.get(token.key, b"")

    @asynccontextmanager
    async def track_request(self, party: bytes, resource: Resource) -> AsyncIterator[None]:
        """Count a guest's request while it is open. Raises Problematic ``busy``."""
        if self._open[party] >= MAX_REQUESTS_PER_GUEST or self._open.total() >= MAX_REQUESTS:
            raise Problematic("too many requests are open", hint="Ask again in a second", code="busy")
        self._open[party] += 1
        try:
            # A statement takes one of the few places of ``Desk.long_work``.
            async with self._long_work if resource.name == "statement" else nullcontext():
                yield
        finally:
            self._open -= Counter([party])


def guest_party(reader: Reader) -> bytes:
    """Return the party whose share a guest uses, or else its key; empty for other readers."""
    return next(iter(reader.parties()), reader.key) if reader.is_guest else b""
