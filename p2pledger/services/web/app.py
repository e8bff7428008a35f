"""The ASGI application: resources, their OpenAPI description and the explorer's files, behind one guard."""

from __future__ import annotations

import json
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote, urlencode

import trio
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Mount, Route, Router
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.text.display import plain_of
from p2pledger.services.web import (
    attention,
    books,
    chain,
    clearing,
    companies,
    contracts,
    decisions,
    drafts,
    instructions,
    ladder,
    market,
    members,
    messages,
    network,
    programs,
    proofs,
    proposals,
    reports,
    repos,
    searching,
    statements,
    submitting,
    votes,
)
from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.extensions import declared_script
from p2pledger.services.web.freshness import STALE_HEADER
from p2pledger.services.web.guard import Guard, Reach
from p2pledger.services.web.live import Live
from p2pledger.services.web.node_files import Shelf, height_of
from p2pledger.services.web.node_session import Desk
from p2pledger.services.web.openapi import described
from p2pledger.services.web.problems import Problematic, response_to
from p2pledger.services.web.read_context import ANSWER_S, Look, TooLong, refusals
from p2pledger.services.web.records import json_of, moment
from p2pledger.services.web.resources import Resource, views
from p2pledger.services.web.services import Errand, File
from p2pledger.services.web.tokens import Token, read_token

__all__ = ["API", "application"]

API: Final = "/api/v1"
STATIC: Final = Path(__file__).parent / "static"
RESOURCES: Final = (
    *network.RESOURCES,
    *votes.RESOURCES,
    *chain.RESOURCES,
    *market.RESOURCES,
    *books.RESOURCES,
    *members.RESOURCES,
    *decisions.RESOURCES,
    *companies.RESOURCES,
    *ladder.RESOURCES,
    *statements.RESOURCES,
    *instructions.RESOURCES,
    *clearing.RESOURCES,
    *contracts.RESOURCES,
    *repos.RESOURCES,
    *programs.RESOURCES,
    *proposals.RESOURCES,
    *attention.RESOURCES,
    *messages.RESOURCES,
    *reports.RESOURCES,
    *searching.RESOURCES,
    *submitting.RESOURCES,
    *drafts.RESOURCES,
    *proofs.RESOURCES,
    *views(),
)
_PATIENCE_S: Final = 5.0
"""The time that a request may wait in the queue, in addition to its time limit."""
_MOST_WAITING: Final = 64


class Answers:
    """Computes responses in threads, ``at_once`` at a time, and rejects a request if the queue is full."""

    def __init__(self, shelf: Shelf, desk: Desk, tray: Tray, at_once: int) -> None:
        self._shelf, self._desk, self._tray = shelf, desk, tray
        self._limiter = trio.CapacityLimiter(at_once)

    async def read(self, resource: Resource, request: Request, token: Token | None) -> Response:
        """Return a resource at the requested height."""
        given, at = _given(request), request.query_params.get("at", "")
        given.pop("at", None)

        def answer(look: Look) -> bytes:
            if at and (at == str(look.height) or look.height < look.past.index.height):
                request.state.stale = None  # The past does not get out of date.
            return _written(resource, resource.respond(look, **resource.values(look, given)), look, given, request)

        register = given.get("asset", "").partition("@")[2].encode().ljust(4, b"\0")
        # The status names the network and the node, which one has to know to make a token.
        body = await self._looking(answer, token, at, register, is_for_all=resource.name == "status")
        tag = f'"{sha256(body).hexdigest()[:32]}"'
        # Browsers ask each time: the past does not change, but the right to read it may.
        headers = {"ETag": tag, "Cache-Control": "private, no-cache", "Vary": "Authorization"}
        if tag in request.headers.get("if-none-match", ""):
            return Response(None, 304, headers)
        return Response(body, 200, headers, "application/json")

    async def do(self, resource: Resource, request: Request, token: Token | None) -> Response:
        """Run a handler that does more than read, and return its response."""
        given, body = _given(request), await request.body()

        async def looking(do: Callable[[Look], Any]) -> Any:
            return await self._looking(do, token)

        values = await looking(lambda look: resource.values(look, given))
        answer = await resource.respond(Errand(self._desk, self._tray, body, looking), **values)
        headers = {"Cache-Control": "no-store"}
        if isinstance(answer, File):
            headers["Content-Disposition"] = f'attachment; filename="{answer.name}"'
            return Response(answer.data, 200, headers, "application/octet-stream")
        told = await looking(lambda look: _written(resource, answer, look, given, request))
        return Response(told, 200, headers, "application/json")

    async def _looking(
        self,
        do: Callable[[Look], Any],
        token: Token | None,
        at: str = "",
        register: bytes = b"",
        *,
        is_for_all: bool = False,
    ) -> Any:
        """Call a function with a read context, in a thread and within the time limit."""

        def work() -> Any:
            with self._shelf.past() as past, refusals():
                return do(self._shelf.look(past, height_of(past, at, register), token, is_for_all=is_for_all))

        if self._limiter.statistics().tasks_waiting >= _MOST_WAITING:
            raise Problematic("too many requests are queued", hint="Ask again in a second", code="busy")
        with trio.move_on_after(ANSWER_S + _PATIENCE_S):
            return await trio.to_thread.run_sync(work, limiter=self._limiter, abandon_on_cancel=True)
        raise TooLong("the request exceeds its time limit", hint="Ask for less, or try again later")


def _mark_of(request: Request) -> Staleness | None:
    return getattr(request.state, "stale", None)


def _marked(request: Request, response: Response) -> Response:
    if (mark := _mark_of(request)) is not None:
        response.headers[STALE_HEADER] = mark.reason
    return response


def _given(request: Request) -> dict[str, str]:
    return {**request.query_params, **{name: unquote(text) for name, text in request.path_params.items()}}


def _written(resource: Resource, answer: Any, look: Look, given: Mapping[str, str], request: Request) -> bytes:
    """Return a response as JSON, with its schema and the state that it describes."""
    told = json_of(answer, look)
    if "next" in told and resource.is_paged:
        told["next"] = _next(resource, answer, given, look, quote(request.scope["path"], "/@%"))
    place = {"height": look.height, "block": look.block_id.hex(), "time": moment(look.time_ms)}
    if (mark := _mark_of(request)) is not None:
        told["stale"] = asdict(mark)
    return json.dumps({"schema": resource.schema, "at": place, **told}, ensure_ascii=False).encode()


def _next(resource: Resource, answer: Any, given: Mapping[str, str], look: Look, path: str) -> str | None:
    """Return the URL of the next page at the same height; None on the last page."""
    if not answer.next:
        return None
    asked = {name: text for name, text in given.items() if f"{{{name}}}" not in resource.path}
    at = {} if resource.is_errand else {"at": look.height}
    return f"{path}?{urlencode({**asked, 'after': plain_of(answer.next), **at})}"


def application(shelf: Shelf, desk: Desk, tray: Tray, live: Live, reach: Reach, *, at_once: int) -> ASGIApp:
    """``at_once`` is the number of responses that are computed concurrently."""
    answers = Answers(shelf, desk, tray, at_once)
    network_id, node = shelf.network_id, shelf.config.name

    def token_of(request: Request) -> Token | None:
        scheme, _, text = request.headers.get("authorization", "").partition(" ")
        if not scheme:
            return None
        if scheme.lower() != "bearer":
            raise InvalidInput(
                "the Authorization header has no bearer token",
                hint="Send Authorization: Bearer TOKEN",
                code="bad_token",
            )
        return read_token(text.strip(), network_id=network_id, node=node, now_ms=time.time_ns() // 1_000_000)

    def answering(resource: Resource) -> Callable[[Request], Awaitable[Response]]:
        async def respond(request: Request) -> Response:
            work = answers.do if resource.is_errand else answers.read
            token, request.state.stale = token_of(request), await live.mark()
            with allow_stale(partial(setattr, request.state, "stale")):
                return _marked(request, await work(resource, request, token))

        return respond

    description = described(RESOURCES)

    async def openapi(request: Request) -> Response:
        return JSONResponse({**description, "servers": [{"url": request.scope["root_path"].removesuffix(API) or "/"}]})

    async def stream(request: Request) -> Response:
        client = reach.client_of(request.headers, request.client.host if request.client else "")
        return await live.stream(request, token_of(request), client)

    async def health(request: Request) -> Response:
        """It needs no token, so it names no validator and no block."""
        is_healthy, state = await desk.health()
        told = {"schema": "p2pledger.web.health/1", "ok": is_healthy, "state": state}
        return JSONResponse(told, 200 if is_healthy else 503, {"Cache-Control": "no-store"})

    async def declared(request: Request) -> Response:
        return Response(declared_script(), media_type="text/javascript")

    async def problem(request: Request, error: Exception) -> Response:
        return _marked(request, response_to(error))

    routes: list[BaseRoute] = [Route(one.path, answering(one), methods=[one.method]) for one in RESOURCES]
    routes += [Route("/openapi.json", openapi), Route("/live", stream)]
    routes = [
        Mount(API, Router(routes, redirect_slashes=False)),
        Route("/health", health),
        Route("/declared.js", declared),
        Mount("/", StaticFiles(directory=STATIC, html=True)),
    ]
    handlers: dict[Any, Any] = {P2PLedgerError: problem, HTTPException: problem, Exception: problem}
    return Guard(Starlette(routes=routes, exception_handlers=handlers), reach)
