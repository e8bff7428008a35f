"""The business causes of the exchange's movements. Each side's record is its own trading order."""

from __future__ import annotations

from functools import cache, partial
from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.exchange.rows import require_book
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.responses.executions import ExecutionEntry, trade_id
from p2pledger.primitives.text.prices import price_text


class _Explainer:
    """Explains a block's exchange movements by pairing them with its executions, which come in the same order."""

    def __init__(self, block: ExecutedBlock) -> None:
        self._block, executions = block, block.executions
        self._book = cache(partial(require_book, block.after))
        self._references = {each.replaces: (each.book, each.replaced_reference) for each in executions if each.replaces}
        self._references |= {each.order: (each.book, each.reference) for each in executions}
        self._fills = (each for each in executions if each.trade)
        self._units: Movement | None = None
        self._sides: dict[bytes, ExecutionEntry] = {}
        """The fills of the current trade, by account."""
        self._detail = ""

    def of_reserve(self, movement: Movement) -> Explanation:
        is_release, order = movement.cause is Cause.RETURN, movement.spot.reference
        cause = BusinessCause.TRADING_RELEASE if is_release else BusinessCause.TRADING_RESERVATION
        book, reference = self._references[order]
        return Explanation(cause, reference, f"book {self._book(book).symbol}", order)

    def of_fill(self, movement: Movement, account: bytes) -> Explanation:
        is_money = self._block.is_money(movement.asset)
        if not is_money and movement is not self._units:
            one, other = next(self._fills), next(self._fills)
            self._units, self._sides = movement, {one.account: one, other.account: other}
            book, trade = self._book(one.book), trade_id(self._block.height, one.trade)
            self._detail = f"trade {trade} in book {book.symbol} at {price_text(one.fill_price, book.tick)}"
        own, is_buyer = self._sides[account], is_money == (account == movement.source)
        cause = BusinessCause.TRADE_PURCHASE if is_buyer else BusinessCause.TRADE_SALE
        return Explanation(cause, own.reference, self._detail, own.order)


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if _Explainer not in block.memo:
        block.memo[_Explainer] = _Explainer(block)
    explainer: _Explainer = block.memo[_Explainer]
    return (
        explainer.of_reserve(movement) if movement.source == movement.target else explainer.of_fill(movement, account)
    )


CAUSES: Final = MovementCauses(explain)
