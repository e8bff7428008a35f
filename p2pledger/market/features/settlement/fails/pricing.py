"""A penalty's reference price and amount (Regulation (EU) 2017/389, articles 2 and 3)."""

from __future__ import annotations

from fractions import Fraction
from functools import partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import instrument_of
from p2pledger.market.conditions.bonus_issues import bonus_ratio, bonuses_since
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.quotes import currency_of
from p2pledger.market.conditions.reorganisations import Involved
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.features.settlement.fails.collection import after_cut_off_ms
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.rows import require_instruction
from p2pledger.market.features.settlement.timing.settings import fail_rules_of
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import BILLION, NO_RATE

_CHANGING: Final = int(AssetFlag.CLOSED | AssetFlag.MATURED)


def with_amount(penalty: Penalty, price: Fraction) -> Penalty:
    """Return a penalty as charged at this price, and at least with the amount already paid."""
    value = penalty.quantity * price.numerator // price.denominator
    numerator = penalty.quantity * price.numerator * (penalty.rate - NO_RATE)
    denominator = price.denominator * BILLION * penalty.rate_days
    amount = (2 * numerator + denominator) // (2 * denominator)
    amount = min(max(amount, penalty.paid), U64_MAX)
    return replace(penalty, status=PenaltyStatus.CHARGED, value=min(value, U64_MAX), amount=amount)


def reference_price(
    books: Books, block: BlockContext, calendar: CalendarRow, instruction: bytes, penalty: Penalty
) -> tuple[Fraction, bool]:
    """Return the price of one smallest unit on the day of the fail, and whether a publisher has corrected it.

    The same currency at another bank counts at par. Raise InvalidInput if there is no price.

    In a block, only scheduled tasks call this, and among tasks only a corporate action can change a past price. The
    tasks of one block therefore share the price of any other asset.
    """
    if not block.has(Gate.PENALTIES_BY_DATE) or _may_change(books, penalty.asset):
        price, is_corrected = _fix_price(books, block, calendar, penalty)
        bonuses = _later_bonuses(books, block, penalty)
    else:
        key = calendar.name, penalty.asset, penalty.money, penalty.day, penalty.matched_ms, penalty.transformed_ms
        if key not in block.prices:
            block.prices[key] = *_fix_price(books, block, calendar, penalty), _later_bonuses(books, block, penalty)
        price, is_corrected, bonuses = block.prices[key]
    for terms in bonuses:
        if terms.is_ex_on(require_instruction(books, instruction).trade_day):  # Its quantity is in new units.
            price /= bonus_ratio(terms)
    return price, is_corrected


def _later_bonuses(books: Books, block: BlockContext, penalty: Penalty) -> list[AnnounceReorganisation]:
    """Return the bonus issues with an ex-date that had not yet converted the units of ``_fix_price``."""
    if not block.has(Gate.BONUS_EX_DATE):
        return []
    units_ms = penalty.matched_ms or penalty.transformed_ms or penalty.day * DAY_MS
    return [terms for _, terms in bonuses_since(books, penalty.asset, units_ms) if penalty.day <= terms.record_day]


def _may_change(books: Books, asset: bytes) -> bool:
    return bool(require_asset(books, asset).flags & _CHANGING) or any(books.rows(Involved, Involved.prefix(asset)))


def _fix_price(books: Books, block: BlockContext, calendar: CalendarRow, penalty: Penalty) -> tuple[Fraction, bool]:
    if instrument_of(penalty.asset) == instrument_of(penalty.money):
        above, below = (10 ** require_asset(books, each).decimals for each in (penalty.money, penalty.asset))
        return Fraction(above, below), False
    rules = fail_rules_of(books, calendar.name)
    assert rules is not None, "a penalty in a market without rules"
    reported = Published(books=books, publishers=rules.publishers, greatest_age=rules.greatest_age)

    # The quantity may be in other units than the day's price: those at a late match, or after a transformation.
    if until_ms := penalty.matched_ms or (penalty.transformed_ms and penalty.transformed_ms + 1):
        reported = replace(reported, until_ms=until_ms)

    def price(fixed: Published) -> tuple[Fraction, bool]:
        assert fixed.cut_off is not None, "a fixing has a cut-off"
        fixed.cut_off.shows_corrections = block.has(Gate.PENALTIES_BY_DATE)
        valuation = Valuation(
            *(books, fixed, penalty.money, penalty.day),
            is_historic=not until_ms,
            rules_version=block.rules_version,
            assumed_currency=currency_of(penalty.money),  # The rules declare that currency.
        )
        return valuation.price(penalty.asset), any(row.superseded for _, row in fixed.cut_off.seen)

    due_ms = calendar.cut_off_ms(penalty.day) + 1
    return reported.fix(price, due_ms, block.time_ms, partial(after_cut_off_ms, calendar), block.rules_version)
