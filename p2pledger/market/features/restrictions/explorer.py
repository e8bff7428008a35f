"""Sales of restricted shares in the explorer."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import DecisionKind, Explorer, Viewer
from p2pledger.primitives.responses.restrictions import SaleLine
from p2pledger.primitives.responses.views import TaskLine

_ANSWERS: Final = {
    "accept_sale": {"accept": "accept", "decline": "cancel"},
    "approve_sale": {"approve": "approve", "reject": "cancel"},
    "exercise_first_refusal": {"buy": "buy"},
    "tag_along": {"tag": "tag"},
    "consent_to_drag": {"consent": "consent"},
}
"""For each kind of task, the possible answers and the subcommand of ``company sale`` that gives each."""


def _answer(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    commands = {}
    for choice, verb in _ANSWERS[task.what].items():
        commands[choice] = f"company sale {verb} --by {who} --sale {task.reference.hex()}"
        if verb in ("buy", "tag"):
            commands[f"{choice}_part"] = f"{commands[choice]} --quantity QUANTITY"
    return viewer.visible("sale", task.reference), commands


EXPLORER: Final = Explorer("sales", ("sale",), (DecisionKind(tuple(_ANSWERS), "sale", SaleLine, _answer),))
