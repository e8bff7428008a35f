"""Predicts the result of settling an instruction."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.market.features.settlement.rows import principal_of
from p2pledger.market.features.settlement.settling.finality import settle_instruction
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class SettlementForecast:
    """The result of settling an instruction at ``time_ms``: ``reason`` and ``rule`` as in a receipt."""

    reason: Reason
    rule: str
    time_ms: int


def simulate_settlement(
    version: Readable,
    instruction: bytes,
    spec: Chainspec,
    *,
    height: int = 0,
    time_ms: int = 0,
    rules_version: int,
) -> SettlementForecast:
    """Return the result of ``settle`` on the instruction's settlement date, or at ``time_ms`` if that is later.

    For a locked instruction this is certain, unless a regulatory order intervenes. For any other it assumes that the
    state stays as it is. Nothing is written.
    """
    books = Books(version)
    try:
        identifier, row = principal_of(books, instruction)
    except Refused as refusal:
        return SettlementForecast(refusal.reason, refusal.rule, time_ms)
    time_ms = max(time_ms, moved_on(books, row).settle_from_ms)
    try:
        settle_instruction(books, BlockContext(height, time_ms, spec, rules_version), identifier, row, Settle.code)
    except Refused as refusal:
        return SettlementForecast(refusal.reason, refusal.rule, time_ms)
    return SettlementForecast(Reason.OK, "", time_ms)
