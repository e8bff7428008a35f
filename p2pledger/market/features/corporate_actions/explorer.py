"""Reorganisations in the explorer."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import DecisionKind, Explorer, Viewer
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.reorganisations import ReorganisationStatus
from p2pledger.primitives.responses.views import TaskLine


def _elect(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    action: ReorganisationStatus = viewer.view("reorganisation", task.reference)
    command = f"asset action elect --by {who} --action {task.reference.hex()} --asset {asset_text(action.asset)}"
    return action, {"elect": f"{command} --units UNITS" + " --option OPTION" * (len(action.options) > 1)}


EXPLORER: Final = Explorer(
    "reorganisations", ("reorganisation",), (DecisionKind(("elect",), "reorganisation", ReorganisationStatus, _elect),)
)
