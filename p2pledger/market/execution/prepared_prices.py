"""The prices in a posted draft or an approval request date from its posting, so an ex-date can outdate them.

Those in a stamped draft date from its stamp, whichever route it takes.

An instruction needs no such check, because it states its trade date.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.trades import TradeLeg, require_current_price
from p2pledger.market.features.approvals.rules import ApprovalRow
from p2pledger.market.features.drafts.rules import DraftRow
from p2pledger.market.features.exchange.rows import require_book
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft, PostDraft, StampDraft
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.trading import EnterTradingOrder, Side
from p2pledger.primitives.schema.schemas import Operation
lazy from p2pledger.market.features.offers.rules import OfferRow


def check_prepared_prices(
    books: Books, block: BlockContext, operations: Sequence[Operation], plain_trade: Sequence[TradeLeg]
) -> None:
    """Refuse an executed transaction with ``late`` if it buys an asset that has gone ex since it was prepared."""
    posted_ms = min(
        filter(None, (_posted_ms(books, each) for each in (*operations[:2], *operations[2:][-1:]))), default=0
    )
    if not posted_ms:
        return
    bought = [leg.asset for leg in plain_trade]
    for movement in books.report_entries:
        if type(movement) is Movement and movement.cause is Cause.OWNER and movement.spot != FREE_SPOT:
            bought += _bought_by_offer(books, movement)
    for each in operations:
        if isinstance(each, EnterTradingOrder):
            book = require_book(books, each.book)
            bought.append(book.security if each.side is Side.BUY else book.money)
        elif isinstance(each, PostDraft) and (draft := books.row(DraftRow, key := DraftRow.key(each.id))):
            books.put(DraftRow, key, replace(draft, posted_ms=posted_ms))
    for asset in dict.fromkeys(bought):
        require_current_price(books, block, asset, posted_ms)


def _posted_ms(books: Books, operation: Operation) -> int:
    if type(operation) is StampDraft:
        return operation.made_ms
    row: ApprovalRow | DraftRow | None = None
    if type(operation) is ExecuteApproved:
        row = books.row(ApprovalRow, ApprovalRow.key(operation.approval))
    elif type(operation) is ExecuteDraft:
        row = books.row(DraftRow, DraftRow.key(operation.draft))
    return 0 if row is None else row.posted_ms


def _bought_by_offer(books: Books, movement: Movement) -> list[bytes]:
    """Return the asset that a taker gets from an offer, or that a new offer or quote asks for."""
    if movement.operation == TakeOffer.code:
        return [movement.asset]
    offer = books.row(OfferRow, movement.spot.reference)
    return [] if offer is None else [offer.takes]
