"""Logs refused credentials, and every request that submits or changes something (docs/operating/monitoring.md#logs).

A line never has a header, a query or a body. It names a token only by its public key, once its signature is verified.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from p2pledger.engine.network.transport.log_limit import LogLimit

_MAX_ACCEPTED: Final = 50_000
"""The maximum number of logged transactions with the same outcome in an interval."""
_PER_LINE: Final = 40
"""The transactions in one line, which then fits an atomic write to a pipe."""

_log: Final = logging.getLogger("p2pledger.access")


@dataclass(slots=True)
class Entry:
    """The facts about one request. ``status`` is 0 if it got no response."""

    status: int = 0
    code: str = ""
    key: bytes = b""
    outcomes: dict[bytes, str] = field(default_factory=dict)


_current: Final = ContextVar[Entry]("entry")


def note(*, code: str = "", key: bytes = b"", outcomes: Iterable[tuple[bytes, str]] = ()) -> None:
    """Add a problem's code, a token's key or the outcomes of transactions to the current request's entry."""
    if (entry := _current.get(None)) is not None:
        entry.code, entry.key = code or entry.code, key or entry.key
        entry.outcomes.update(outcomes)


def _report_omitted(kind: str, count: int) -> None:
    _log.warning("omitted kind=%s count=%d", kind, count)


class AccessLog:
    """ASGI middleware. ``client_of`` finds the address behind trusted proxies. The server must run both ``limits``."""

    def __init__(self, app: ASGIApp, client_of: Callable[[Headers, str], str]) -> None:
        self._app, self._client_of = app, client_of
        self._requests, self._transactions = LogLimit(_report_omitted), LogLimit(_report_omitted, _MAX_ACCEPTED)
        self.limits = self._requests, self._transactions

    def refuse_tls(self, client: str, reason: str) -> None:
        if self._requests.take("tls"):
            _log.warning("refused client=%s tls=%s", client, reason)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def respond(message: Message) -> None:
            entry.status = message.get("status", entry.status)
            await send(message)

        _current.set(entry := Entry())
        try:
            await self._app(scope, receive, respond)
        finally:
            if scope["method"] not in ("GET", "HEAD", "OPTIONS") or entry.status in (401, 403):
                client = self._client_of(Headers(scope=scope), scope["client"][0])
                self._write(entry, client, scope["method"], scope["raw_path"])

    def _write(self, entry: Entry, client: str, method: str, path: bytes) -> None:
        head = f"client={client} key={entry.key.hex() or '-'} method={method[:16]} path={quote(path[:200], '/%@')}"
        head += f" status={entry.status}"
        by_outcome: dict[str, list[str]] = {}
        for identifier, outcome in entry.outcomes.items():
            by_outcome.setdefault(outcome, []).append(identifier.hex())
        for outcome, ids in by_outcome.items():
            limit = self._requests if outcome.startswith("refused") else self._transactions
            del ids[limit.take(outcome, len(ids)) :]
            for at in range(0, len(ids), _PER_LINE):
                _log.info("submitted %s outcome=%s ids=%s", head, outcome, ",".join(ids[at : at + _PER_LINE]))
        if not by_outcome and self._requests.take(code := entry.code or "-"):
            level, event = (logging.WARNING, "refused") if entry.status in (401, 403) else (logging.INFO, "request")
            _log.log(level, "%s %s code=%s", event, head, code)
