"""A member's unpaid penalties count in its exposure, and its cover pays them when it defaults.

The market's owner sets their rates. So they rank after all other claims on the cover, and any rest stays under the
member's mandate instead of becoming an obligation (``settlement/fails/collection.py``).
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow, member_of
from p2pledger.market.features.netting.cover import Prices, add_debt, debt_of, order_on_cover, share_cover
from p2pledger.market.features.settlement.fails.collection import debts_of, note_payment
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Penalty, mandate_id
from p2pledger.market.rule import BlockContext

MAX_PENALTIES: Final = 256
"""The unpaid penalties that an exposure, or one step of a default, reads."""


def _unpaid(books: Books, market: MarketRow, account: bytes, after: bytes = b"") -> list[tuple[bytes, Debt, Penalty]]:
    return list(islice(debts_of(books, mandate_id(account, market.name, market.money), after), MAX_PENALTIES))


def penalties_to_central(books: Books, market: MarketRow, account: bytes) -> int:
    """Return an account's debt to the central counterparty among its oldest unpaid penalties."""
    penalties = (penalty for _, _, penalty in _unpaid(books, market, account))
    return sum(each.amount - each.paid for each in penalties if each.creditor == market.central_counterparty)


def has_uncounted_penalties(books: Books, market: MarketRow, account: bytes) -> bool:
    return len(_unpaid(books, market, account)) == MAX_PENALTIES


def pay_penalties_from_cover(
    books: Books, block: BlockContext, market: MarketRow, account: bytes, prices: Prices, after: bytes = b""
) -> tuple[bytes, int]:
    """Pay a defaulter's next penalties within the market. Return the cursor, empty at the end, and the cost."""
    if order_on_cover(books, block, market, account) is not None:
        return b"", 0
    unpaid, claims = _unpaid(books, market, account, after), Counter[bytes]()
    for _, _, penalty in unpaid:
        if penalty.creditor == market.central_counterparty or member_of(books, market, penalty.creditor):
            claims[penalty.creditor] += penalty.amount - penalty.paid
    before = {creditor: debt_of(books, market, account, creditor).recovered for creditor in claims}
    cost = len(unpaid) + share_cover(books, block, market, account, claims, prices)
    paid = Counter({each: debt_of(books, market, account, each).recovered - before[each] for each in claims})
    for creditor, amount in paid.items():
        if amount:
            add_debt(books, market, account, creditor, amount)
    for key, debt, penalty in unpaid:
        if amount := min(paid[penalty.creditor], penalty.amount - penalty.paid):
            paid[penalty.creditor] -= amount
            note_payment(books, key, debt, penalty, amount)
    return unpaid[-1][0] if len(unpaid) == MAX_PENALTIES else b"", cost
