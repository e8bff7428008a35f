"""The option ``--allow-stale``, and the record of whether a command has used a stale answer."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from p2pledger.primitives.responses.freshness import Staleness

OPTION: Final = "--allow-stale"
_is_allowed: ContextVar[bool] = ContextVar("is_allowed", default=False)
_marks: ContextVar[list[Staleness] | None] = ContextVar("marks", default=None)


@contextmanager
def allowing(is_allowed: bool) -> Iterator[None]:
    token = _is_allowed.set(is_allowed)
    try:
        yield
    finally:
        _is_allowed.reset(token)


@contextmanager
def marking(arguments: Mapping[str, Any]) -> Iterator[None]:
    """Track stale answers while a command with these arguments runs, and accept them if that is allowed.

    A command that waits for a transaction always accepts a stale state, since the ledger validates what it sends.
    """
    sends = "timeout" in arguments and arguments.get("wait", True) and not arguments.get("simulate")
    token = _marks.set([])
    try:
        if _is_allowed.get() or sends:
            from p2pledger.engine.rpc.staleness import allow_stale

            with allow_stale(note):
                yield
        else:
            yield
    finally:
        _marks.reset(token)


def note(mark: Staleness) -> None:
    """Record a command's first stale answer, and print a warning about it."""
    marks = _marks.get()
    if marks is not None and not marks:
        marks.append(mark)
        print(f"warning: the answer may be out of date: {mark}", file=sys.stderr, flush=True)


def stale_field() -> dict[str, Any]:
    """Return the JSON field ``stale`` if the command has used a stale answer, else nothing."""
    for mark in _marks.get() or ():
        return {"stale": {"node": mark.node, "reason": mark.reason, "height": mark.height, "age_ms": mark.age_ms}}
    return {}
