"""An instruction as a ``TradeDescription``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of, side_of
from p2pledger.market.conditions.trades import TradeDescription, TradeLeg
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.names import AssetKind


def describe_instruction(row: InstructionRow, legs: Sequence[LegRow]) -> TradeDescription:
    """Return the trade of a fully affirmed instruction. It has met its limits with its last affirmation."""
    consents = {row.by: Instruct.code}
    if row.counterparty:
        consents.setdefault(row.counterparty, Instruct.code if row.pair else Affirm.code)
    for leg in legs:
        consents.setdefault(leg.giver, Affirm.code)
    return TradeDescription(
        [TradeLeg(x.giver, x.taker, x.asset, x.amount) for x in legs], consents, trade_day=row.trade_day
    )


def opposing_parties(books: Books, block: BlockContext, legs: Sequence[LegRow]) -> Callable[[bytes], bytes]:
    """Return the function that gives the party which answers for an account's fail.

    That is its firm. In a trade within one firm, each customer is a party of its own.
    """
    if block.has(Gate.FIRMS_ARE_RESPONSIBLE):
        traded = [leg for leg in legs if require_asset(books, leg.asset).kind is not AssetKind.MONEY] or legs
        if all(holder_of(books, leg.giver) == holder_of(books, leg.taker) for leg in traded):
            return partial(side_of, books)
    return partial(holder_of, books)
