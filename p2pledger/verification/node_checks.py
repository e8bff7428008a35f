"""The checks of ``doctor`` on the nodes of a directory: safety stops, damage, and the health of those that run."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.cluster.node_health import NO_ANSWER, states_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.server.health import HEALTHY
from p2pledger.server.safety_stop import STOP_HINT, stop_in_force
from p2pledger.server.scrubbing import REPAIR_HINT, Progress
from p2pledger.verification.headroom import node_folders

_FAILING: Final = (NO_ANSWER, "connecting", "stalled")
_MAX_SHOWN: Final = 4


def node_checks(directory: Path | None) -> list[dict[str, Any]]:
    """Return ``safety stop`` if there is one, ``damage`` once a node has looked for it, and ``health`` if one runs."""
    folders = [] if directory is None else node_folders(directory)
    if directory is None or not folders:
        return []
    checks = []
    if stops := [f"{folder.name}: {reason}" for folder in folders if (reason := stop_in_force(folder))]:
        checks.append(_check("safety stop", False, _joined(stops), STOP_HINT))
    progress = {folder.name: Progress.load(folder) for folder in folders}
    if damage := [f"{name}: {one}" for name, scrubbed in progress.items() for one in scrubbed.findings]:
        checks.append(_check("damage", False, _joined(damage), REPAIR_HINT))
    elif passed_s := min(scrubbed.passed_s for scrubbed in progress.values()):
        hours = max(0.0, time.time() - passed_s) / 3_600
        checks.append(_check("damage", True, f"none; the last full check ended {hours:,.1f} hours ago"))
    return checks + _health_check(directory)


def _health_check(directory: Path) -> list[dict[str, Any]]:
    try:
        states = trio.run(states_of, directory)
    except P2PLedgerError as error:
        if error.code == "not_joined":
            return []
        return [_check("health", True, f"unknown: {error.what}", error.hint, warning=True)]
    unwell = {name: told for name, told in states.items() if told[0] not in HEALTHY}
    if not unwell:
        return [_check("health", True, f"healthy: {_joined(list(states), ', ')}")] if states else []
    found = _joined([f"{name} {state}: {sentence}" for name, (state, sentence) in unwell.items()])
    is_ok = all(state not in _FAILING for state, _ in unwell.values())
    return [_check("health", is_ok, found, "docs/operating/monitoring.md explains the states", warning=is_ok)]


def _joined(parts: list[str], separator: str = " | ") -> str:
    more = [f"and {len(parts) - _MAX_SHOWN} more"] if len(parts) > _MAX_SHOWN else []
    return separator.join(parts[:_MAX_SHOWN] + more)


def _check(name: str, ok: bool, found: str, advice: str = "", *, warning: bool = False) -> dict[str, Any]:
    return {"name": name, "ok": ok, "warning": warning, "found": found, "advice": advice}
