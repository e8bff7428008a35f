"""The ASGI application: resources, their OpenAPI description and the explorer's files, behind one guard."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote

import trio
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import BaseRoute, Match, Mount, Route, Router
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.applications.interface import Method
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.services.web import (
    application_history,
    applications,
    approvals,
    attention,
    books,
    chain,
    clearing,
    companies,
    contracts,
    customers,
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
    signing,
    statements,
    submitting,
    votes,
)
from p2pledger.services.web.answers import Answers, marked
from p2pledger.services.web.application_openapi import public_methods, with_methods
from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.extensions import declared_script
from p2pledger.services.web.guard import API, Guard, Reach
from p2pledger.services.web.live import Live
from p2pledger.services.web.node_files import Shelf
from p2pledger.services.web.node_session import Desk
from p2pledger.services.web.openapi import described
from p2pledger.services.web.problems import response_to
from p2pledger.services.web.resources import Resource, views
from p2pledger.services.web.tokens import Token, read_token

STATIC: Final = Path(__file__).parent / "static"
_NAMES_WITHIN_S: Final = 2.0
"""How long a health check waits to learn the reader's rights."""
RESOURCES: Final = (
    *submitting.RESOURCES,  # Routes are tried in order, and these are the busiest.
    *drafts.RESOURCES,
    *approvals.RESOURCES,
    *signing.RESOURCES,
    *network.RESOURCES,
    *votes.RESOURCES,
    *chain.RESOURCES,
    *market.RESOURCES,
    *books.RESOURCES,
    *members.RESOURCES,
    *customers.RESOURCES,
    *decisions.RESOURCES,
    *companies.RESOURCES,
    *ladder.RESOURCES,
    *statements.RESOURCES,
    *instructions.RESOURCES,
    *clearing.RESOURCES,
    *contracts.RESOURCES,
    *repos.RESOURCES,
    *programs.RESOURCES,
    *applications.RESOURCES,
    *application_history.RESOURCES,
    *proposals.RESOURCES,
    *attention.RESOURCES,
    *messages.RESOURCES,
    *reports.RESOURCES,
    *searching.RESOURCES,
    *proofs.RESOURCES,
    *views(),
)


def _page_for(request: Request) -> str:
    """Return the explorer's address for an unknown path that a browser has opened; empty for other requests.

    ``/block/5`` becomes ``/?block=5``. The explorer shows that page, or says that there is none.
    """
    prefix = request.scope.get("app_root_path", request.scope["root_path"])
    path = request.scope["path"].removeprefix(prefix)
    if "text/html" not in request.headers.get("accept", "") or path.startswith(f"{API}/"):
        return ""
    page, _, subject = unquote(path).strip("/").partition("/")
    return f"{prefix}/?{quote(page, '')}={quote(subject, '@')}".removesuffix("=")


def application(shelf: Shelf, desk: Desk, tray: Tray, live: Live, reach: Reach, *, at_once: int) -> ASGIApp:
    """Create the ASGI application. ``at_once`` is the number of responses that are computed concurrently."""
    answers = Answers(shelf, desk, tray, live, at_once)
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
            token = token_of(request)
            if not (guest := answers.guests.party_of(token)):
                return await answer(request, token)
            async with answers.guests.track_request(guest, resource):
                return await answer(request, token)

        async def answer(request: Request, token: Token | None) -> Response:
            if not resource.is_errand:
                return marked(request, await answers.read(resource, request, token))
            is_strict = "consistency" in request.query_params
            with nullcontext() if is_strict else allow_stale(partial(setattr, request.state, "stale")):
                return marked(request, await answers.do(resource, request, token))

        return respond

    description = described(RESOURCES)

    async def methods_for(request: Request) -> list[Method]:
        """Return the application's methods. A closed network shows them only with a token, and not to a guest."""
        if not shelf.has_application or ((token := token_of(request)) is None and shelf.members_only):
            return []
        listing, guest = next(one for one in RESOURCES if one.path == "/application"), answers.guests.party_of(token)
        try:
            async with answers.guests.track_request(guest, listing) if guest else nullcontext():
                methods: list[Method] = await answers.read_state(listing, request, token, public_methods)
        except InvalidInput as error:
            if error.code != "not_entitled":
                raise
            return []
        return methods

    async def openapi(request: Request) -> Response:
        document = with_methods(description, methods) if (methods := await methods_for(request)) else description
        return JSONResponse({**document, "servers": [{"url": request.scope["root_path"].removesuffix(API) or "/"}]})

    async def stream(respond: Callable[..., Awaitable[Response]], request: Request) -> Response:
        client = reach.client_of(request.headers, request.client.host if request.client else "")
        token = token_of(request)
        if (height := await desk.answered_height()) and await live.mark() is None:
            await live.reach(height, 0)  # The account may be new, and "now" is after the last outcome.
        return await respond(request, token, client)

    async def health(request: Request) -> Response:
        """Report the node's health. It needs no token, but names missing validators only to readers who may know."""
        is_healthy, state = await desk.health()
        values: dict[str, Any] = {"schema": "p2pledger.web.health/1", "ok": is_healthy, "state": state}
        if unheard := desk.unheard:
            details = next(one for one in RESOURCES if one.path == "/validators/health")
            with trio.move_on_after(_NAMES_WITHIN_S), suppress(P2PLedgerError):
                values["unheard"] = await answers.read_state(details, request, token_of(request), lambda _: unheard)
        return JSONResponse(values, 200 if is_healthy else 503, {"Cache-Control": "no-store"})

    async def declared(request: Request) -> Response:
        return Response(declared_script(), media_type="text/javascript")

    async def schemas(request: Request) -> Response:
        return Response(signing.schemas_script(), media_type="text/javascript")

    resources = [Route(one.path, answering(one), methods=[one.method]) for one in RESOURCES]
    resources += [Route("/openapi.json", openapi), Route("/live", partial(stream, live.stream))]
    resources.append(Route("/application/live", partial(stream, live.stream_application)))

    async def problem(request: Request, error: Exception) -> Response:
        if isinstance(error, HTTPException) and error.status_code == 404 and (page := _page_for(request)):
            return RedirectResponse(page, 303)
        if isinstance(error, HTTPException) and error.status_code == 405:
            # The router knows only the first route of a path, and its refusal also stands for OPTIONS.
            is_api = request.scope["root_path"] != request.scope.get("app_root_path", "")
            matching = [one for one in resources if is_api and one.matches(request.scope)[0] is not Match.NONE]
            methods = {method for one in matching for method in one.methods or ()} or {"GET", "HEAD"}
            error.headers = {"Allow": ", ".join(sorted({*methods, "OPTIONS"}))}
            if request.method == "OPTIONS":
                return Response(None, 204, error.headers)
        return marked(request, response_to(error))

    routes: list[BaseRoute] = [
        Mount(API, Router(resources, redirect_slashes=False)),
        Route("/health", health, methods=["GET", "OPTIONS"]),  # OPTIONS is the default of HAProxy's checks.
        Route("/declared.js", declared),
        Route("/schemas.js", schemas),
        Mount("/", StaticFiles(directory=STATIC, html=True)),
    ]
    handlers: dict[Any, Any] = {P2PLedgerError: problem, HTTPException: problem, Exception: problem}
    return Guard(Starlette(routes=routes, exception_handlers=handlers), reach)
