"""Checks the host, origin, prefix and size of every request.

A third-party page must not read or submit through an operator's browser. ``Origin`` and ``Sec-Fetch-Site`` identify
such requests. Against DNS rebinding, ``Host`` must be an IP address or a configured name. Only HTTP/1.0 may omit it,
as the health checks of proxies do and browsers never do.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import ip_address, ip_network
from typing import Any, Final
from urllib.parse import unquote

import trio
from starlette.datastructures import Headers
from starlette.responses import RedirectResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from p2pledger.engine.network.transport.callers import address_group
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.services.web.problems import Problematic, response_to

API: Final = "/api/v1"
MAX_BODY_BYTES: Final = 1_048_576
_BODY_WITHIN_S: Final = 20.0
_MAX_OPEN: Final = 512
"""The maximum number of open requests, including streams."""
_PREFIX: Final = re.compile(r"(/[A-Za-z0-9._~-]+)*")
_SECURITY_HEADERS: Final = {
    # Load nothing from other origins, and forbid framing.
    "Content-Security-Policy": (
        "default-src 'self'; img-src 'self' data: blob:; object-src 'none'; base-uri 'none'; form-action 'self'; "
        "frame-ancestors 'none'"
    ),
    "Cache-Control": "no-cache",  # or a browser mixes the scripts of two releases
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
_HEADERS: Final = [(name.lower().encode(), value.encode()) for name, value in _SECURITY_HEADERS.items()]


@dataclass(frozen=True, slots=True)
class Reach:
    """The host names and path prefix of the API. ``proxies``: the addresses or networks whose ``X-Forwarded-Prefix``,
    ``-For`` and ``-Host`` are trusted. ``members_only``: every reader needs a member's token."""

    names: Collection[str] = ()
    prefix: str = ""
    proxies: Collection[str] = ()
    members_only: bool = False

    @classmethod
    def of(cls, names: Collection[str], prefix: str, proxies: Collection[str], *, members_only: bool = False) -> Reach:
        """Parse the command-line options. InvalidInput if the prefix is not a path, or a proxy not an address."""
        path = f"/{prefix.strip('/')}".rstrip("/")
        if not _PREFIX.fullmatch(path):
            raise InvalidInput(f"{prefix!r} is not a path", hint="Write it as /ledger", code="bad_prefix")
        for proxy in proxies:
            try:
                ip_network(proxy)
            except ValueError:
                hint = "Write it as 10.0.0.5 or 10.0.0.0/24"
                raise InvalidInput(f"{proxy!r} is not an IP address or network", hint=hint, code="usage") from None
        return cls(names, path, proxies, members_only)

    def is_host(self, host: str) -> bool:
        """Return whether the ``Host`` header names this server."""
        if (name := _name_of(host)) in ("localhost", *map(_name_of, self.names)):
            return True
        try:
            ip_address(name.strip("[]"))
        except ValueError:
            return False
        return True

    def is_proxy(self, peer: str) -> bool:
        return bool(self.proxies) and _is_among(peer, tuple(self.proxies))

    def is_own_origin(self, origin: str, headers: Headers, peer: str) -> bool:
        """Return whether the ``Origin`` header is this server's own origin.

        Its host must name this server. It must also equal ``Host``, but a proxy may replace that header or drop its
        port. So behind a trusted proxy it may equal ``X-Forwarded-Host`` or a configured name instead. The browser's
        ``Sec-Fetch-Site: same-origin`` also replaces that comparison.
        """
        scheme, _, host = origin.lower().partition("://")
        own, usual_port = headers.getlist("host"), ":443" if scheme == "https" else ":80"
        if self.is_proxy(peer):
            own += [*self.names, *",".join(headers.getlist("x-forwarded-host")).replace(" ", "").split(",")]
        is_confirmed = host.removesuffix(usual_port) in (each.lower().removesuffix(usual_port) for each in own)
        return (is_confirmed or headers.get("sec-fetch-site") == "same-origin") and self.is_host(host)

    def prefix_of(self, headers: Headers, client: str) -> str:
        forwarded = headers.get("x-forwarded-prefix", "").rstrip("/")
        if forwarded and self.is_proxy(client) and _PREFIX.fullmatch(forwarded):
            return forwarded
        return self.prefix

    def client_of(self, headers: Headers, peer: str) -> str:
        """Return the address (IPv6: the /64) that a request counts against.

        Each proxy appends the address that called it to ``X-Forwarded-For``. So the header is read from its end, for as
        long as the addresses are those of trusted proxies. The client may have written the rest.
        """
        forwarded = ",".join(headers.getlist("x-forwarded-for")).split(",")
        while self.is_proxy(peer) and forwarded:
            try:
                peer = str(ip_address(forwarded.pop().strip()))
            except ValueError:
                break
        return address_group(peer, "")


def _name_of(host: str) -> str:
    """Return a host without its port, in the spelling by which names are compared."""
    return re.sub(r":\d*$", "", host).lower().rstrip(".")


@lru_cache(256)
def _is_among(address: str, networks: tuple[str, ...]) -> bool:
    try:
        return any(ip_address(address) in ip_network(each) for each in networks)
    except ValueError:
        return False


class Guard:
    """ASGI middleware that applies the checks and adds security headers."""

    def __init__(self, app: ASGIApp, reach: Reach) -> None:
        self._app, self._reach = app, reach
        self._open = 0
        self._is_host = lru_cache(16)(reach.is_host)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            if scope["type"] == "lifespan":
                await self._app(scope, receive, send)
            return

        async def answer(message: Message) -> None:
            if message["type"] == "http.response.start":
                present = dict(message["headers"])
                message["headers"] = [*message["headers"], *[each for each in _HEADERS if each[0] not in present]]
            await send(message)

        self._open += 1
        try:
            headers, peer = Headers(scope=scope), (scope.get("client") or ("",))[0]
            self._validate(headers, peer, may_omit_host=scope.get("http_version") == "1.0")
            prefix = self._reach.prefix_of(headers, peer)
            # A slash in a name or reference, written as %2F, must not part the path.
            if "%" in (path := scope["raw_path"].decode("latin-1")):
                path = "/".join([unquote(part).replace("%", "%25").replace("/", "%2F") for part in path.split("/")])
            if path == prefix:  # The addresses in the pages are relative: they need the slash.
                query = scope["query_string"].decode("latin-1")
                await RedirectResponse(f"{prefix}/{'?' if query else ''}{query}")(scope, receive, answer)
                return
            # A proxy may have stripped the prefix. If that is /api, the rest may begin with it again.
            is_stripped = not path.startswith(f"{prefix}/") or (path.startswith(f"{API}/") and len(prefix) < len(API))
            inside = path if is_stripped else path.removeprefix(prefix)
            there: dict[str, Any] = {**scope, "root_path": prefix, "path": prefix + inside}
            await self._app(there, _Body(receive).receive, answer)
        except P2PLedgerError as error:
            await response_to(error)(scope, receive, answer)
        finally:
            self._open -= 1

    def _validate(self, headers: Headers, peer: str, *, may_omit_host: bool) -> None:
        for host in headers.getlist("host") or ([] if may_omit_host else [""]):
            if not self._is_host(host):
                what = f"this server does not accept the host name {host[:80]!r}"
                hint = f"Use its address, or start it with: p2pledger node web --name {_name_of(host)[:80] or 'NAME'}"
                raise Problematic(what, hint=hint, code="foreign_host")
        origin = headers.get("origin")
        is_foreign = origin is not None and not self._reach.is_own_origin(origin, headers, peer)
        site, mode = headers.get("sec-fetch-site", "none"), headers.get("sec-fetch-mode", "")
        if is_foreign or (site not in ("none", "same-origin") and mode != "navigate"):
            hint = (
                "Use this server's explorer, or a client other than a browser. A proxy must forward Host with its port"
            )
            raise Problematic("cross-origin requests are not allowed", hint=hint, code="foreign_origin")
        if self._open > _MAX_OPEN:
            raise Problematic("too many requests are open", hint="Ask again in a second", code="busy")
        length = headers.get("content-length", "0")
        if not length.isdecimal() or int(length) > MAX_BODY_BYTES:
            raise _too_large()


def _too_large() -> Problematic:
    hint = f"A request has at most {MAX_BODY_BYTES:,} bytes"
    return Problematic("the request is too large", hint=hint, code="too_large")


class _Body:
    """Limits the size and duration of a request body."""

    def __init__(self, receive: Receive) -> None:
        self._receive = receive
        self._left_bytes = MAX_BODY_BYTES
        self._is_whole = False
        self._until_s = trio.current_time() + _BODY_WITHIN_S

    async def receive(self) -> Message:
        if self._is_whole:  # What comes now is the end of the connection.
            return await self._receive()
        with trio.move_on_at(self._until_s):
            message = await self._receive()
            self._is_whole = message["type"] != "http.request" or not message.get("more_body", False)
            self._left_bytes -= len(message.get("body", b""))
            if self._left_bytes < 0:
                raise _too_large()
            return message
        raise Problematic("the request body did not arrive in time", hint="Send it again", code="late_request")
