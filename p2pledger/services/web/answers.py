"""Runs the handler of a request, and writes its response.

State is read from the index, in a thread. The first read of a request waits until the index has every block from which
this process has reported an outcome, so a response shows earlier writes. If the index does not get there in time, the
response is marked stale. A submission reads no state, so it waits for neither a thread nor the index.

The parameters ``consistency`` and ``min_height`` require a height: without it the request fails. They are not headers,
because a server that does not know a header would answer without the guarantee.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import asdict
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote, urlencode

import trio
from starlette.requests import Request
from starlette.responses import Response

from p2pledger.market.index.node_access import AccessLimit
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.freshness import STALE, Staleness
from p2pledger.primitives.text.display import to_json_value
from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.freshness import MIN_HEIGHT_HEADER, STALE_HEADER
from p2pledger.services.web.guests import GuestRequests, guest_party, require_route
from p2pledger.services.web.live import Live
from p2pledger.services.web.node_files import Shelf, height_of
from p2pledger.services.web.node_session import Desk, FinalBlock
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.read_context import ANSWER_S, ReadContext, TooLong, refusals
from p2pledger.services.web.records import NO_NAMES, json_of, moment
from p2pledger.services.web.resources import Resource, parameters_of
from p2pledger.services.web.services import Errand, File
from p2pledger.services.web.tokens import Token

_TIMEOUT_S: Final = 5.0
"""The time that a request may wait in the queue, in addition to its time limit."""
_MAX_WAITING: Final = 64
_ADMITTED_S: Final = 1.0
"""How long a member's admission is cached for submissions. Reads check the member's key every time."""
_MAX_ADMITTED: Final = 4_096


class _IndexBehind(Exception):
    """The index lacks a block that the request must see. ``args`` has the index's height."""


class Answers:
    """Computes responses in threads, ``at_once`` at a time, and rejects a request if the queue is full."""

    def __init__(self, shelf: Shelf, desk: Desk, tray: Tray, live: Live, at_once: int) -> None:
        self.shelf, self.desk, self.live, self._tray = shelf, desk, live, tray
        self.limiter = trio.CapacityLimiter(at_once)
        self.guests = GuestRequests()
        self._admitted_until_s: dict[Token | None, float] = {}
        self._checks: dict[Token | None, trio.Event] = {}

    async def read(self, resource: Resource, request: Request, token: Token | None) -> Response:
        """Return a resource at the requested height."""
        given = parameters_of(request)
        at = given.pop("at", "")

        def answer(context: ReadContext) -> bytes:
            if at and (at == str(context.height) or context.height < context.past.index.height):
                request.state.stale = None  # The past does not get out of date.
            return _written(
                resource, resource.respond(context, **resource.values(context, given)), context, given, request
            )

        register = given.get("asset", "").partition("@")[2].encode().ljust(4, b"\0")
        # The status names the network and the node, which one has to know to make a token.
        reader = _Reader(self, resource, request, token, at, register, is_for_all=resource.name == "status")
        await reader.apply_consistency(given)
        body = await reader.read_state(answer)
        tag = f'"{sha256(body).hexdigest()[:32]}"'
        # Browsers ask each time: the past does not change, but the right to read it may.
        headers = {"ETag": tag, "Cache-Control": "private, no-cache", "Vary": "Authorization"}
        if (wanted := _tags(request, "if-match")) and wanted.isdisjoint((tag, "*")):
            raise Problematic(
                "the response's ETag does not match If-Match", hint="Ask without If-Match", code="precondition_failed"
            )
        if _tags(request, "if-none-match") & {tag, f"W/{tag}", "*"}:  # A proxy that compresses makes the tag weak.
            return Response(None, 304, headers)
        return Response(body, 200, headers, "application/json")

    async def read_state(
        self, resource: Resource, request: Request, token: Token | None, do: Callable[[ReadContext], Any]
    ) -> Any:
        """Call a function with the context in which this request would read a resource."""
        return await _Reader(self, resource, request, token).read_state(do)

    async def do(self, resource: Resource, request: Request, token: Token | None) -> Response:
        """Run a handler that does more than read, and return its response."""
        given, body, reader = parameters_of(request), await request.body(), _Reader(self, resource, request, token)
        required_height = await reader.apply_consistency(given) if resource.method == "GET" else 0

        def write(answer: Any, at: ReadContext | FinalBlock) -> bytes:
            return _written(resource, answer, at, given, request)

        if resource.needs_names or required_height:
            values = await reader.read_state(lambda context: resource.values(context, given))
        else:
            if self.shelf.members_only:
                await self._admit(reader, token)
            values = resource.values(None, given)
        errand = Errand(
            self.desk, self._tray, body, reader.read_state, has_token=bool(token), write=write, reach=reader.reach
        )
        errand.required_height, errand.guest = required_height, reader.guest
        answer = await resource.respond(errand, **values)
        headers = {"Cache-Control": "no-store"}
        if isinstance(answer, File):
            headers["Content-Disposition"] = f'attachment; filename="{answer.name}"'
            return Response(answer.data, 200, headers, "application/octet-stream")
        written = errand.written or await reader.read_state(lambda context: write(answer, context))
        return Response(written, 200, headers, "application/json")

    async def _admit(self, reader: _Reader, token: Token | None) -> None:
        """Raise InvalidInput ``no_member`` unless the token's key is admitted.

        If the index does not know the key, wait for the index to catch up and check again.
        """
        if token in self._checks:  # Concurrent requests share a check that succeeds.
            await self._checks[token].wait()
        if (now_s := trio.current_time()) < self._admitted_until_s.get(token, now_s):
            return
        checked = self._checks.setdefault(token, trio.Event())
        try:
            await reader.read_now(lambda context: None, shows_data=False)
        except InvalidInput:
            await reader.read_state(lambda context: None)
        finally:
            if not checked.is_set():
                self._checks.pop(token).set()
        if reader.guest:  # Its admission depends on the route.
            return
        if len(self._admitted_until_s) >= _MAX_ADMITTED:
            self._admitted_until_s.clear()
        self._admitted_until_s[token] = now_s + _ADMITTED_S


class _Reader:
    """Gives one request its read contexts. ``at`` and ``register`` are as in ``height_of``."""

    def __init__(
        self,
        answers: Answers,
        resource: Resource,
        request: Request,
        token: Token | None,
        at: str = "",
        register: bytes = b"",
        *,
        is_for_all: bool = False,
    ) -> None:
        self._answers, self._request, self._token = answers, request, token
        self._resource = resource
        self.guest = b""
        """The reader's party, if the last read found it to be a guest."""
        self._at, self._register, self._is_for_all = at, register, is_for_all
        self._min_height = _parse_height(request.headers.get(MIN_HEIGHT_HEADER, "0"), MIN_HEIGHT_HEADER)
        self._required_height = self._confirmed_height = 0
        self._needs_freshness_check = True

    async def apply_consistency(self, given: dict[str, str]) -> int:
        """Take ``consistency`` and ``min_height`` from the parameters. Return the height below which reads fail."""
        consistency, min_height = given.pop("consistency", None), given.pop("min_height", None)
        if consistency not in (None, "linearizable"):
            hint = "Give linearizable, or omit the parameter"
            raise InvalidInput("the value is unknown", where="parameter consistency", hint=hint, code="bad_field")
        if self._at and (consistency or min_height):
            hint = "Omit at to read the newest state"
            raise InvalidInput("at cannot be combined with consistency or min_height", hint=hint, code="bad_field")
        height = 0 if min_height is None else _parse_height(min_height, "parameter min_height")
        if consistency:
            self._confirmed_height = await (await self._answers.desk.client()).read_barrier()
            self._needs_freshness_check = False
        self._required_height = max(height, self._confirmed_height)
        return self._required_height

    def reach(self, height: int) -> None:
        """Make the next read wait for this height."""
        self._min_height = max(self._min_height, height)

    async def read_state(self, do: Callable[[ReadContext], Any]) -> Any:
        """Like ``read_now``, but first wait for the blocks that the request must see, or else mark
        the response stale.
        """
        answers, request = self._answers, self._request
        if self._needs_freshness_check:
            self._needs_freshness_check = False
            request.state.stale = _mark_of(request) or await answers.live.mark()
            answered = await answers.desk.answered_height()  # The node's files may not have that block yet.
            self.reach(min(answered, int(self._at)) if re.fullmatch("[0-9]{1,20}", self._at) else answered)
        height, self._min_height = self._min_height, 0
        height = max(self._required_height, height if _mark_of(request) is None else 0)
        try:
            return await self.read_now(do, height)
        except _IndexBehind as behind:
            reached = await answers.live.reach(height, *behind.args)
        except P2PLedgerError as error:
            if error.code != "index_behind" or not (needed := (await answers.live.limit_of(self._token)).needed_height):
                raise
            reached = await answers.live.reach(needed, -1)  # A burst of load delays a reader, and does not fail it.
        if reached < height:
            request.state.stale = Staleness(answers.shelf.config.name, "index_behind", max(0, reached))
        try:
            return await self.read_now(do, self._required_height)
        except _IndexBehind as behind:
            what, why = f"block {self._required_height:,} has not arrived", f"the index is at height {behind.args[0]:,}"
            # A client's height may not exist at all, so its absence is not the server's failure.
            code = STALE if behind.args[0] < self._confirmed_height else "height_not_reached"
            raise Problematic(what, why=why, hint="Try again, or ask another node", code=code) from None

    async def read_now(self, do: Callable[[ReadContext], Any], min_height: int = 0, *, shows_data: bool = True) -> Any:
        """Call a function with a read context, in a thread and within the time limit."""
        shelf, guests = self._answers.shelf, self._answers.guests
        limiter = guests.workers if guests.party_of(self._token) else self._answers.limiter
        limit = await self._answers.live.limit_of(self._token)
        if not shows_data:
            limit = AccessLimit(limit.is_admitted)

        def work() -> Any:
            with shelf.past() as past, refusals():
                if (newest := past.index.height) < min_height:
                    raise _IndexBehind(newest)
                height = height_of(past, self._at, self._register) if self._at else newest
                context = shelf.context_for(past, height, self._token, is_for_all=self._is_for_all, limit=limit)
                self.guest = guest_party(context.scope)
                guests.note(context.scope.key, self.guest)
                require_route(context.scope, self._resource)
                return do(context)

        if limiter.statistics().tasks_waiting >= _MAX_WAITING:
            raise Problematic("too many requests are queued", hint="Ask again in a second", code="busy")
        with trio.move_on_after(ANSWER_S + _TIMEOUT_S):
            return await trio.to_thread.run_sync(work, limiter=limiter, abandon_on_cancel=True)
        raise TooLong("the request exceeds its time limit", hint="Ask for less, or try again later")


def _parse_height(text: str, where: str) -> int:
    if not re.fullmatch("[0-9]{1,18}", text):
        hint = "Give the height of an earlier response"
        raise InvalidInput(f"{text[:80]!r} is not a height", where=where, hint=hint, code="bad_height")
    return int(text)


def _mark_of(request: Request) -> Staleness | None:
    return getattr(request.state, "stale", None)


def marked(request: Request, response: Response) -> Response:
    """Return the response, with the staleness header added if the request read a stale state."""
    if (mark := _mark_of(request)) is not None:
        response.headers[STALE_HEADER] = mark.reason
    return response


def _tags(request: Request, header: str) -> set[str]:
    """Return the entity tags of a conditional request (RFC 9110, section 13.1)."""
    return {tag.strip() for tags in request.headers.getlist(header) for tag in tags.split(",")}


def _written(
    resource: Resource, answer: Any, at: ReadContext | FinalBlock, given: Mapping[str, str], request: Request
) -> bytes:
    """Return a response as JSON, with its schema and the state that it describes."""
    reported = json_of(answer, at if isinstance(at, ReadContext) else NO_NAMES)
    if "next" in reported and resource.is_paged:
        reported["next"] = _next(resource, answer, given, at.height, quote(request.scope["path"], "/@%"))
    place = {"height": at.height, "block": at.block_id.hex(), "time": moment(at.time_ms)}
    if (mark := _mark_of(request)) is not None:
        reported["stale"] = asdict(mark)
    return json.dumps({"schema": resource.schema, "at": place, **reported}, ensure_ascii=False).encode()


def _next(resource: Resource, answer: Any, given: Mapping[str, str], height: int, path: str) -> str | None:
    """Return the URL of the next page at the same height; None on the last page."""
    if not answer.next:
        return None
    requested = {name: text for name, text in given.items() if f"{{{name}}}" not in resource.path}
    at = {} if resource.is_errand else {"at": height}
    return f"{path}?{urlencode({**requested, 'after': to_json_value(answer.next), **at})}"
