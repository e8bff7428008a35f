"""Decides whether this process has the code, the Python, the libraries and the locale for a network's application.

Code is always needed. Another Python or library may give other results, but a block whose child is final has certified
roots to compare them with. So old blocks replay in any environment, and only the newest need the ledger's.
"""

from __future__ import annotations

import locale

from p2pledger import core
from p2pledger.engine.directory.application_libraries import LIBRARY_HINT, find_library_fault
from p2pledger.engine.directory.applications import CORE_HINT
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.market.conditions.applications import (
    OLDEST_PYTHON,
    python_history,
    pythons_in_force,
    require_application,
)
from p2pledger.primitives.applications.code import find_version
from p2pledger.primitives.chain.genesis import PYTHON_VERSION, Genesis
from p2pledger.primitives.errors import NodeStopped


def find_obstacle(state: Readable, genesis: Genesis, *, is_certified: bool) -> NodeStopped | None:
    """Return why this process must not execute the block after a state, or None."""
    books = Books(state)
    row, pythons = require_application(books), pythons_in_force(books, genesis)
    if not is_certified and PYTHON_VERSION not in pythons:
        return NodeStopped(
            f"this network's application needs Python {' or '.join(pythons)}, and this is {PYTHON_VERSION}",
            why="another version can give other results",
            hint=f"Install p2pledger in Python {pythons[-1]}",
            code="interpreter_options",
        )
    for name, digest in (row.name, row.digest), (row.next_name, row.next_digest):
        try:
            fault = name and find_library_fault(find_version(genesis.network_id, digest, name))
        except NodeStopped as missing:
            hint = "Install exactly that code: p2pledger application install FILE:CLASS"
            return NodeStopped(missing.what, why=missing.why, hint=hint, code=missing.code)
        if fault and not is_certified:
            return NodeStopped(fault, hint=LIBRARY_HINT, code="application_libraries")
    return None if is_certified else _find_locale_obstacle()


def _find_locale_obstacle() -> NodeStopped | None:
    """Return the stop for a process that has left the C locale, as the host of an embedded node or a library may."""
    for category in locale.LC_TIME, locale.LC_NUMERIC:
        if (name := locale.setlocale(category)).partition(".")[0] not in ("C", "POSIX"):
            return NodeStopped(
                f"this network's application needs the C locale, and this process has set {name}",
                why="it would format dates and numbers differently from other nodes",
                hint="Leave LC_TIME and LC_NUMERIC out of locale.setlocale, or run the node in its own process",
                code="interpreter_options",
            )
    return None


def explain_other_result(state: Readable, genesis: Genesis, height: int) -> NodeStopped | None:
    """Return the stop for a block that gives other roots here, if the validators may have had another environment."""
    history = python_history(state, Chainspec.of(genesis), height - 1)
    pythons = next(line.versions for line in reversed(history) if line.height <= height)
    what, sync = f"block {height:,} gives another result here", "or begin at a later snapshot"
    if not core.compiled:
        why = "this is the reference core, on which an application's deep recursion can end at another depth"
        return NodeStopped(what, why=why, hint=CORE_HINT, code="needs_compiled_core")
    if obstacle := _find_locale_obstacle():
        return NodeStopped(what, why=obstacle.what, hint=obstacle.hint, code=obstacle.code)
    if others := [each for each in pythons if each != PYTHON_VERSION]:
        why = f"the validators ran it in Python {' or '.join(pythons)}, and this is {PYTHON_VERSION}"
        hint = f"Execute that block in Python {others[0]}, {sync}"
        if others[0] < OLDEST_PYTHON:
            hint = f"Verify that block with release 0.7.0 in Python {others[0]}, and start a node from a later snapshot"
        return NodeStopped(what, why=why, hint=hint, code="interpreter_options")
    if obstacle := find_obstacle(state, genesis, is_certified=False):
        hint = f"Execute that block with that library, {sync}"
        return NodeStopped(what, why=obstacle.what, hint=hint, code=obstacle.code)
    return None
