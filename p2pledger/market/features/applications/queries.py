"""Runs the application for a reader, and has the views of its queries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.applications.access import authorise_run
from p2pledger.market.features.applications.running import QUERY_STEPS, MethodFailed, bind_call, code_in_force, run
from p2pledger.market.features.applications.trial_runs import run_trial
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.workers import TrialFailed
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.applications import MAX_QUERY_RESULT_BYTES, MAX_VALUE_BYTES
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.applications import QueryValue

QUERY_VIEWS: Final = "application_query", "application_query_by"


class _Watched:
    """A state that remembers the failure of a read, such as a request's deadline or a damaged index."""

    def __init__(self, state: Readable) -> None:
        self._state = state
        self.failure: Exception | None = None

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._read(self._state.get, table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        return self._read(self._state.scan, table, prefix, after, limit)

    def _read[T](self, read: Callable[..., T], *arguments: Any) -> T:
        try:
            return read(*arguments)
        except Exception as error:
            self.failure = error
            raise


def run_for_reader[T](
    what: str, function: Callable[..., T], state: Readable, block: BlockContext, *arguments: object
) -> T:
    """Like ``run_trial``, but raise NoView ``too_large`` for its failure, which ``what`` names.

    A failed read is raised too. The application may have caught it, and then has computed a wrong value.
    """
    watched = _Watched(state)
    try:
        result = run_trial(function, watched, block, *arguments)
    except TrialFailed as failure:
        raise NoView("too_large", f"the {what} has failed: {failure}") from None
    if watched.failure is not None:
        raise watched.failure
    return result


def application_query(read: Reading, fields: Fields) -> QueryValue:
    """The value of one of the application's queries. One that needs a caller runs as the reader's party."""
    return _answer(read, b"", fields)


def application_query_by(read: Reading, fields: Fields) -> QueryValue:
    """The value of one of the application's queries, for a caller."""
    return _answer(read, fields.binary("by", 32), fields)


def _answer(read: Reading, caller: bytes, fields: Fields) -> QueryValue:
    name, data = fields.text("method", most=64), fields.binary("arguments", most=MAX_VALUE_BYTES)
    sender = authorise_run(read, "query", name, caller)
    return run_for_reader("query", _run_query, read.version, read.block, name, data, sender, read.scope.reads_all)


def _run_query(
    state: Readable, block: BlockContext, name: str, data: bytes, sender: bytes, reads_all: bool
) -> QueryValue:
    books, place = Books(state), (block.height, block.time_ms)
    try:
        code = code_in_force(books, block)
        method, arguments = bind_call(code, "query", name, data)
        if method.is_for_caller and not sender:
            raise Refused(Reason.BAD_CALL, "this query needs a caller: give by")
        value = run(books, block, code, method, arguments, Meter(QUERY_STEPS), MAX_QUERY_RESULT_BYTES, sender)
    except MethodFailed as failure:
        message = failure.message if reads_all else ""  # It may quote the rows of others.
        return QueryValue(int(failure.reason), f"{failure.summary}: {message}".removesuffix(": "), b"", *place)
    except Refused as refusal:
        return QueryValue(int(refusal.reason), refusal.rule, b"", *place)
    return QueryValue(0, "", value, *place)
