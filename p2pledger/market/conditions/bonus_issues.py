"""Bonus issues (stock dividends) that go ex on or before their record date.

From the ex-date on the market trades and quotes new units, while the register has old ones until the record date ends.

    a trade from before the ex-date    is transformed, as in any reorganisation
    a later trade                      keeps its quantity. If it settles before the conversion, its buyer gets bonus
                                       units that belong to the seller. That market claim becomes an obligation in the
                                       conversion, or ends if the action is withdrawn or lapses
    a price of those days              is that of a new unit, so ``Published.adjust`` multiplies it for an old one
"""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.reorganisations import Change, timed_changes
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.text.prices import PRICE_SCALE


@dataclass(frozen=True, slots=True)
class PendingBonus(PartRow):
    """An asset's bonus issue with such an ex-date, from its announcement until it ends or is withdrawn.

    The key is the asset, so an asset has one at a time, and an audit trail can prove the row. The core reads ``ex_ms``
    (``native/market/trade_checks.c``).
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 43

    ex_ms: int
    terms: AnnounceReorganisation


def pending_bonus(books: Books, asset: bytes) -> PendingBonus | None:
    return books.row(PendingBonus, PendingBonus.key(asset))


def bonus_gone_ex(books: Books, asset: bytes, time_ms: int) -> PendingBonus | None:
    """Return an asset's bonus issue if its ex-date has begun, and its units have not been converted yet."""
    bonus = pending_bonus(books, asset)
    return bonus if bonus is not None and bonus.ex_ms <= time_ms else None


def bonus_ratio(terms: AnnounceReorganisation) -> Fraction:
    """Return the number of new units that one old unit becomes."""
    return 1 + Fraction(terms.outturns[0].new, PRICE_SCALE * terms.outturns[0].old)


def pending_ratio(books: Books, asset: bytes, day: int) -> Fraction:
    """Return how many of the units that are traded and quoted on a day make up one unit in today's register."""
    bonus = pending_bonus(books, asset)
    return bonus_ratio(bonus.terms) if bonus is not None and bonus.terms.is_ex_on(day) else Fraction(1)


def bonuses_since(books: Books, asset: bytes, time_ms: int) -> list[tuple[int, AnnounceReorganisation]]:
    """Return (time of effect, terms) for the bonus issues with an ex-date that follow a time, oldest first.

    The time of a pending one is ``U64_MAX``.
    """
    done = [(at_ms, each.terms) for at_ms, each in timed_changes(books, asset, time_ms) if each.terms.has_ex_period]
    bonus = pending_bonus(books, asset)
    return done if bonus is None else [*done, (U64_MAX, bonus.terms)]


def claimed_bonus(books: Books, asset: bytes, action: bytes, units: int) -> Counter[bytes]:
    """Return the bonus units, and the cash for a fraction, that a market claim on ``units`` passes to the seller.

    Return nothing if the action has been withdrawn or has lapsed.
    """
    bonus = pending_bonus(books, asset)
    if bonus is None or bonus.terms.id != action:
        return Counter()
    return Counter(Change(books, bonus.terms, 0).outturn(units)) - Counter({asset: units})
