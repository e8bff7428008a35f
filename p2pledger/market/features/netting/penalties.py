"""A member's unpaid penalties count in its exposure, and its cover pays them when it defaults.

The market's owner sets their rates. So they rank after all other claims on the cover, and any rest stays under the
member's mandate instead of becoming an obligation (``settlement/fails/collection.py``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow, has_defaulted, member_of
from p2pledger.market.features.netting.cover import Prices, add_debt, debt_of, order_on_cover, share_cover
from p2pledger.market.features.settlement.fails.collection import debts_of, note_payment
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Penalty, mandate_id
from p2pledger.market.features.settlement.fails.totals import counted_until, total_owed
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate

MAX_PENALTIES: Final = 256
"""The unpaid penalties that one step of a default reads."""


def _unpaid(books: Books, market: MarketRow, account: bytes, after: bytes = b"") -> list[tuple[bytes, Debt, Penalty]]:
    return list(islice(debts_of(books, mandate_id(account, market.name, market.money), after), MAX_PENALTIES))


def penalties_to_central(books: Books, block: BlockContext, market: MarketRow, account: bytes) -> int:
    """Return an account's unpaid penalties to the central counterparty; before rules version 10, among its oldest."""
    mandate, central = mandate_id(account, market.name, market.money), market.central_counterparty
    if not block.has(Gate.BOUNDS_DECIDE_NOTHING):
        return _owed_to(central, _unpaid(books, market, account))
    after = counted_until(books)  # Only a view can meet an unfinished count.
    return total_owed(books, mandate, central) + (
        0 if after is None else _owed_to(central, debts_of(books, mandate, after))
    )


def _owed_to(creditor: bytes, unpaid: Iterable[tuple[bytes, Debt, Penalty]]) -> int:
    return sum(penalty.amount - penalty.paid for _, _, penalty in unpaid if penalty.creditor == creditor)


def secures_penalties(books: Books, block: BlockContext, market: MarketRow, account: bytes) -> bool:
    """Return whether unpaid penalties keep an account from withdrawing its cover."""
    if not block.has(Gate.BOUNDS_DECIDE_NOTHING) and len(_unpaid(books, market, account)) == MAX_PENALTIES:
        return True
    if block.has(Gate.BOUNDS_DECIDE_NOTHING) and has_defaulted(books, market, account):
        return bool(_unpaid(books, market, account))  # A task may still be paying them from the cover.
    return penalties_to_central(books, block, market, account) > 0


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
            add_debt(books, block, market, account, creditor, amount)
    for key, debt, penalty in unpaid:
        if amount := min(paid[penalty.creditor], penalty.amount - penalty.paid):
            paid[penalty.creditor] -= amount
            note_payment(books, block, key, debt, penalty, amount)
    return unpaid[-1][0] if len(unpaid) == MAX_PENALTIES else b"", cost
