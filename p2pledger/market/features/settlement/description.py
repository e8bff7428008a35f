"""An instruction as a ``Trade``."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.market.conditions.trades import Trade, TradeLeg
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.primitives.market.instructions import Affirm, Instruct


def describe_instruction(row: InstructionRow, legs: Sequence[LegRow]) -> Trade:
    """Return the trade of a fully affirmed instruction. It has met its limits with its last affirmation."""
    consents = {row.by: Instruct.code}
    if row.counterparty:
        consents.setdefault(row.counterparty, Instruct.code if row.pair else Affirm.code)
    for leg in legs:
        consents.setdefault(leg.giver, Affirm.code)
    return Trade([TradeLeg(x.giver, x.taker, x.asset, x.amount) for x in legs], consents, trade_day=row.trade_day)
