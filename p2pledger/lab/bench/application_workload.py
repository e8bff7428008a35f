"""The workload ``application:FILE:CLASS``: the calls of a user's application, on a cluster that runs it."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.directory.applications import read_application
from p2pledger.lab.application_calls import Workload
from p2pledger.primitives.applications.code import ApplicationCode

PREFIX: Final = "application:"


def unit_of(workload: str) -> str:
    """Return the name of a workload's transactions, in the plural."""
    return "calls" if workload.startswith(PREFIX) else "trades"


def application_of(workload: str) -> ApplicationCode | None:
    """Return the application that a workload names, or None for any other workload. Raises InvalidInput."""
    return read_application(workload.removeprefix(PREFIX)) if workload.startswith(PREFIX) else None


def calls_of(workload: str, seed: int, count: int = 1) -> Workload | None:
    """Return a run of about ``count`` calls of an application, or None for any other workload. Raises InvalidInput."""
    return None if (code := application_of(workload)) is None else Workload(code, seed, count)
