"""Errors as RFC 9457 problem details, with a stable code and a hint."""

from __future__ import annotations

import logging
from dataclasses import asdict, dataclass
from http import HTTPStatus
from typing import Final

from starlette.exceptions import HTTPException
from starlette.responses import JSONResponse

from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.services.web.access_log import note

MEDIA_TYPE: Final = "application/problem+json"
_TYPE: Final = "urn:p2pledger:problem:"
_STATUS: Final = {
    "not_entitled": HTTPStatus.FORBIDDEN,
    "foreign_origin": HTTPStatus.FORBIDDEN,
    "bad_token": HTTPStatus.UNAUTHORIZED,
    "no_member": HTTPStatus.UNAUTHORIZED,
    "too_many_drafts": HTTPStatus.TOO_MANY_REQUESTS,
    "late_token": HTTPStatus.UNAUTHORIZED,
    "foreign_token": HTTPStatus.UNAUTHORIZED,
    "foreign_host": HTTPStatus.MISDIRECTED_REQUEST,
    "late_request": HTTPStatus.REQUEST_TIMEOUT,
    "bad_method": HTTPStatus.METHOD_NOT_ALLOWED,
    "not_found": HTTPStatus.NOT_FOUND,
    "pruned": HTTPStatus.GONE,
    "retired": HTTPStatus.GONE,
    "precondition_failed": HTTPStatus.PRECONDITION_FAILED,
    "height_not_reached": HTTPStatus.PRECONDITION_FAILED,
    "too_large": HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
    "headers_too_large": HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE,
    "not_ready": HTTPStatus.SERVICE_UNAVAILABLE,
    "busy": HTTPStatus.SERVICE_UNAVAILABLE,
    "failed": HTTPStatus.INTERNAL_SERVER_ERROR,
    "not_linearizable": HTTPStatus.NOT_IMPLEMENTED,
    "no_index": HTTPStatus.SERVICE_UNAVAILABLE,
    "index_starting": HTTPStatus.SERVICE_UNAVAILABLE,
    "cannot_connect": HTTPStatus.BAD_GATEWAY,
    "connection_lost": HTTPStatus.BAD_GATEWAY,
    "unconfirmed": HTTPStatus.BAD_GATEWAY,
    "refused": HTTPStatus.BAD_GATEWAY,
    "too_long": HTTPStatus.GATEWAY_TIMEOUT,
    "timeout": HTTPStatus.GATEWAY_TIMEOUT,
}
_WRONG: Final = ("unknown_field", "unknown_operation", "unknown_version")
"""The unknown_ codes that are faults of the request (400), not missing records (404)."""
_RETRY: Final = {HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.BAD_GATEWAY}


@dataclass(frozen=True, slots=True)
class Problem:
    """An RFC 9457 problem. ``code`` is stable, for clients; ``hint`` says what to do next."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    hint: str


class Problematic(P2PLedgerError):
    """A failure of the transport or the server, rather than of the query."""


def problem_of(error: P2PLedgerError) -> Problem:
    status = _STATUS.get(error.code)
    if status is None and error.code.startswith("unknown_") and error.code not in _WRONG:
        status = HTTPStatus.NOT_FOUND
    if status is None:
        status = HTTPStatus.BAD_REQUEST if isinstance(error, InvalidInput) else HTTPStatus.SERVICE_UNAVAILABLE
    if isinstance(error, StorageFailed | DamagedStore):  # Their words name the operator's files.
        logging.getLogger("p2pledger.web").warning("%s", error)
        hint = "Ask again in a moment. The log of the web process has the details"
        error = Problematic("the index of the node cannot be read", hint=hint, code=error.code)
    detail = f"{error.what}{f' (in {error.where})' if error.where else ''}{f': {error.why}' if error.why else ''}"
    return Problem(_TYPE + error.code, status.phrase, int(status), detail, error.code, error.hint)


def response_to(error: Exception) -> JSONResponse:
    """Return the response to a failed request. An unexpected exception reveals no detail."""
    headers = {"Cache-Control": "no-store"}
    if isinstance(error, HTTPException):
        headers.update(error.headers or {})
        code = {404: "not_found", 405: "bad_method"}.get(error.status_code, "bad_request")
        hint = "The routes are listed in /api/v1/openapi.json"
        error = InvalidInput(error.detail, hint=hint, code=code)
    elif not isinstance(error, P2PLedgerError):
        hint = "Report it, with the log of the web process"
        error = Problematic("internal server error", hint=hint, code="failed")
    problem = problem_of(error)
    note(code=problem.code)
    if problem.status in _RETRY:
        headers["Retry-After"] = "1"
    if problem.status == HTTPStatus.UNAUTHORIZED:
        headers["WWW-Authenticate"] = "Bearer"
    return JSONResponse(asdict(problem), problem.status, headers, MEDIA_TYPE)
