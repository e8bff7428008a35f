"""Cap tables in the explorer."""

from __future__ import annotations

import shlex
from typing import Final

from p2pledger.market.conditions.options import grant_of
from p2pledger.market.feature import DecisionKind, Explorer, Viewer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.cap_table import GrantLine
from p2pledger.primitives.responses.views import TaskLine


def _exercise(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    row = grant_of(viewer.read.books, task.reference)
    if row is None:
        raise InvalidInput("there is no such grant", code="unknown_grant")
    grant: GrantLine = viewer.view("grant_vesting", row.company, row.terms.grant, 0).grant
    command = f"captable exercise --asset {asset_text(grant.asset)} --grant={shlex.quote(grant.label)}"
    command += f" --quantity {grant.exercisable}"
    command += f" --price {grant.price} --money {asset_text(grant.money)}" if grant.money else ""
    return grant, {"exercise": command}


EXPLORER: Final = Explorer(
    "company", ("company",), (DecisionKind(("exercise_options",), "grant", GrantLine, _exercise),)
)
