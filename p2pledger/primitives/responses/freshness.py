"""The mark of an answer that may be out of date (docs/integrating/stale-answers.md)."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

STALE: Final = "stale"
NOT_LINEARIZABLE: Final = "not_linearizable"
READ_INDEX_QUERY: Final = "read_index"
CURRENT_STATE_QUERIES: Final = frozenset(
    {"current", "holdings", "holders", "assets", "party", "rows", "lookup", "supply", "view"}
    | {"simulate", "rehearse", "check", "row", "proofs", "several", "priority_reads", "recent", "log"}
)
"""The queries whose answers a later block can outdate. The others are about the past, or about the node itself."""
_REASON_MESSAGES: Final = {
    "cut_off": "hears no quorum",
    "unseated": "has no seat and hears no quorum",
    "behind": "is behind the network",
    "index_behind": "has an index that is behind",
    "unreachable": "does not answer",
    "unchecked": "cannot be asked without its key",
}


@dataclass(frozen=True, slots=True)
class Staleness:
    """Why an answer may be out of date. It was correct after the block at ``height``.

    ``reason`` is ``cut_off``, ``unseated`` or ``behind``; a reader of a node's files may also get ``index_behind``,
    ``unreachable`` or ``unchecked``. ``age_ms`` is the time since a quorum last confirmed the node, or None if unknown.
    """

    node: str
    reason: str
    height: int
    age_ms: int | None = None

    def __str__(self) -> str:
        who = f"node {self.node}" if self.node else "this node"
        age = "" if self.age_ms is None else f", last confirmed {self.age_ms / 1_000:,.0f} s ago"
        return f"{who} {_REASON_MESSAGES.get(self.reason, 'is not current')} (height {self.height:,}{age})"
