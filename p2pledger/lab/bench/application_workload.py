"""The workload ``application:FILE:CLASS``: the calls of a user's application, on a cluster that runs it."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from itertools import cycle
from typing import Any, Final

from p2pledger.engine.directory.applications import read_application
from p2pledger.lab.application_calls import draw_calls, funds_for
from p2pledger.lab.load.workload import Request, Setup
from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.names import genesis_account_id

PREFIX: Final = "application:"
_CALLERS: Final = tuple(f"caller-{number}" for number in range(1, 9))
_SEED: Final = 1
"""Every run gets the same calls, so the funds can be counted before its cluster starts."""


def unit_of(workload: str) -> str:
    """Return the name of a workload's transactions, in the plural."""
    return "calls" if workload.startswith(PREFIX) else "trades"


def application_of(workload: str) -> ApplicationCode | None:
    """Return the application that a workload names, or None for any other workload. Raises InvalidInput."""
    return read_application(workload.removeprefix(PREFIX)) if workload.startswith(PREFIX) else None


def application_options(workload: str, count: int) -> dict[str, Any]:
    """Return the arguments of a ``Cluster`` that can take ``count`` calls of this workload; none for other ones."""
    if (code := application_of(workload)) is None:
        return {}
    holdings = funds_for(draw_calls(code, _SEED, count))
    return {"application": code, "members": _CALLERS, "holdings": holdings, "opening": False}


def script_for(code: ApplicationCode) -> Callable[[Setup], AsyncGenerator[Request, None]]:
    """Return a script with the application's calls, which the callers sign in turn. Raises InvalidInput."""
    next(draw_calls(code, _SEED, 1))

    async def calls(setup: Setup) -> AsyncGenerator[Request, None]:
        callers = cycle([(name, genesis_account_id(name)) for name in _CALLERS])
        for call, (name, account) in zip(draw_calls(code, _SEED, setup.count), callers, strict=False):
            yield Request([call.by(account)], signed_by=[name], kind=call.method)

    return calls
