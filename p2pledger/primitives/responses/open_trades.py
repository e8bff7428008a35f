"""Responses about a party's open trades, as a settlement clerk works through them."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.matching import Difference, InstructionTerms
from p2pledger.primitives.responses.views import InstructionLine

QUEUES: Final = ("breaks", "affirm", "unmatched", "fails", "held", "cancellations", "approvals", "open")
"""The filters of the settlement desk and of ``instruction list`` (docs/start/desk.md)."""


@dataclass(frozen=True, slots=True)
class TradeAction:
    """A possible action of one of the party's accounts: affirm, affirm_separate, correct, hold, release or cancel.

    There are also affirm_own, with an own reference (the view ``affirmation``); resend, a correction that changes
    nothing; withdraw, the cancellation of a side whose trade stands; and keep, which ends the requests to cancel.
    ``signer`` is that account, or the broker of a customer's sub-account.
    """

    action: str
    account: bytes
    signer: bytes


@dataclass(frozen=True, slots=True)
class OpenTrade:
    """An open trade, by the party's own instruction if it has one. ``theirs`` is the other side of a break.

    ``approvals`` are the party's requests with a pending step about the trade, or with a side that answers it.
    """

    line: InstructionLine
    why: str
    terms: InstructionTerms
    theirs: InstructionTerms | None
    differences: tuple[Difference, ...]
    queues: tuple[str, ...]
    actions: tuple[TradeAction, ...]
    approvals: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class OpenTrades:
    """A page of a party's open trades. A page that is not the last can be empty."""

    lines: tuple[OpenTrade, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class OwnReferences:
    """The senders' own references, in the order of the query. That of an unknown or hidden instruction is empty."""

    references: tuple[str, ...]
