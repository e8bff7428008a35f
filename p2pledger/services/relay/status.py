"""A trade's status on all its ledgers, and what it waits for."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.text.dates import time_text

_HOLDING: Final = ("earmarked", "settling", "returning")
_REFUSED: Final = ("refused", "returning", "returned")


@dataclass(frozen=True, slots=True)
class PartStatus:
    """A trade on one ledger.

    ``status`` is that of the view ``cross_trade``; ``none`` before the ledger's vote; ``retired`` if any record of it
    has left the state; ``unknown`` for a ledger that is not connected; or only the vote, ``voted`` or ``refused``,
    where the record may not be read. ``trouble`` says why the ledger or its links cannot continue.
    """

    ledger: str
    status: str
    is_forced: bool = False
    trouble: str = ""


@dataclass(frozen=True, slots=True)
class TradeStatus:
    """The status of a trade on all its ledgers.

    ``status`` is ``waiting``, ``settling`` or ``returning``, and in the end ``settled`` or ``returned``.

    It is ``expired`` if no ledger has earmarked by the deadline, ``retired`` if the ledgers no longer show the outcome,
    and ``split`` if a forced vote has split the trade.
    An outsider in closed networks sees only ``decided``, once all ledgers have earmarked.
    """

    trade: str
    status: str
    waits_for: str
    deadline_ms: int
    parts: tuple[PartStatus, ...]

    @property
    def is_finished(self) -> bool:
        return not self.waits_for


def combined(trade: bytes, deadline_ms: int, now_ms: int, parts: Sequence[PartStatus]) -> TradeStatus:
    def having(*statuses: str) -> str:
        return " and ".join(part.ledger for part in parts if part.status in statuses)

    holding, silent, is_late = having(*_HOLDING), having("none", "unknown", "retired"), now_ms > deadline_ms
    is_forced = any(part.is_forced and part.status == "settled" for part in parts)
    if (having("settled", "settling") and having(*_REFUSED)) or (is_forced and is_late and having("none")):
        status, waits_for = "split", ""
    elif having(*_REFUSED):
        status = "returning" if holding else "returned"
        waits_for = holding and f"the proof of the refusal to reach {holding}"
    elif having("settled", "settling") or not silent:
        status = "settling" if holding else "settled" if having("settled") else "decided"
        waits_for = holding and f"the proofs of the other earmarks to reach {holding}"
    elif is_late and not having(*_HOLDING, "voted"):
        status, waits_for = "retired" if having("retired") else "expired", ""
    elif is_late:
        status, waits_for = "waiting", f"the vote of {silent}, where anybody may now refuse"
    else:
        status, waits_for = "waiting", f"an earmark or a refusal on {silent}, until {time_text(deadline_ms)}"
    if status == "waiting" and (unknown := having("unknown")):
        waits_for += f" (no connection to {unknown}, which may have voted)"
    return TradeStatus(trade.hex(), status, waits_for, deadline_ms, tuple(parts))
