"""Holders' votes in the explorer."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import DecisionKind, Explorer, Viewer
from p2pledger.primitives.responses.ballots import HoldersVote
from p2pledger.primitives.responses.views import TaskLine


def _cast(viewer: Viewer, task: TaskLine, who: str) -> tuple[object, dict[str, str]]:
    vote: HoldersVote = viewer.view("vote", task.reference)
    is_proxy = task.sentence.startswith("vote on ")  # A holder's own task begins with "cast your votes".
    cast = f"company ballot cast {who} {task.reference.hex()}" + " --holder HOLDER" * is_proxy
    return vote, {"cumulate": f"{cast} CANDIDATE=VOTES"} if vote.seats else {c: f"{cast} {c}" for c in vote.choices}


EXPLORER: Final = Explorer("ballots", ("vote",), (DecisionKind(("cast_ballot",), "vote", HoldersVote, _cast),))
