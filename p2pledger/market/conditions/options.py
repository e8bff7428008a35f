"""Employee option grants, and their payouts in a merger. Cap tables and corporate actions both read them."""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from itertools import islice
from math import ceil
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.certificates import GrantOfClass, class_of, label_id
from p2pledger.market.conditions.corporate_actions import require_action
from p2pledger.market.conditions.reorganisations import Change, Credit, Term
from p2pledger.market.rule import require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market import vesting
from p2pledger.primitives.market.cap_table import GrantOptions
from p2pledger.primitives.market.vesting import Instalment, Step
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.prices import PRICE_SCALE

_MAX_FORECAST: Final = 1_000
"""The maximum number of option grants that are read to forecast a merger's payouts."""


@dataclass(frozen=True, slots=True)
class GrantRow(PartRow):
    """An option grant, keyed by ``grant_id``: the terms as granted, and the price and quantities after all splits.

    ``share``: the smallest units of one share. ``events``: the conditions that were recorded, with their days.
    ``grace_day``: the last day of exercise, if a stop or a reorganisation has moved it. Nothing vests meanwhile.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 76

    company: bytes
    terms: GrantOptions
    day: int
    share: int
    price: int
    outstanding: int
    exercised: int = 0
    cancelled: int = 0
    accelerated: int = 0
    events: tuple[tuple[str, int], ...] = ()
    ended_ms: int = 0
    grace_day: int = 0

    @property
    def id(self) -> bytes:
        return grant_id(self.company, self.terms.grant)

    @property
    def quantity(self) -> int:
        return self.outstanding + self.exercised + self.cancelled

    @property
    def last_day(self) -> int:
        """The last day of exercise; 0 if it never expires."""
        return self.grace_day or self.terms.expiry_day

    @property
    def expiry_ms(self) -> int:
        """The first moment after the last day of exercise; 0 if the grant never expires."""
        return self.last_day and (self.last_day + 1) * DAY_MS

    def path(self) -> list[Step]:
        terms = self.terms
        return list(vesting.vesting_steps(terms.conditions, terms.quantity, terms.start_day, dict(self.events)))

    def instalments(self) -> list[Instalment]:
        """Return the vesting schedule, adjusted for splits but not for accelerations and cancellations."""
        terms, found, granted, vested = self.terms, [], 0, 0
        if not terms.conditions:
            return [Instalment(self.day, self.quantity)]
        for day, quantity in vesting.instalments(self.path(), terms.quantity, terms.allocation, self.share):
            granted += quantity
            if (total := granted * self.quantity // terms.quantity) > vested:
                found.append(Instalment(day, total - vested))
                vested = total
        return found

    def vested(self, day: int) -> int:
        """Return the options that have vested by the end of a day, including the exercised ones."""
        day = min(day, self.terms.expiry_day) if self.grace_day else day
        scheduled = sum(each.quantity for each in self.instalments() if each.day <= day)
        return min(scheduled + self.accelerated, self.quantity - self.cancelled)

    def exercisable(self, day: int) -> int:
        return 0 if 0 < self.last_day < day else max(0, self.vested(day) - self.exercised)


def grant_id(company: bytes, label: str) -> bytes:
    return label_id(GrantRow, company, label)


def grant_of(books: Books, identifier: bytes) -> GrantRow | None:
    return books.row(GrantRow, GrantRow.key(identifier))


def assumed_in(books: Books, change: Change, company: bytes) -> Term | None:
    """Return the merger's outturn into which a company's options convert, or None if there is none."""
    for part in change.parts:
        if (row := class_of(books, part.asset)) and row.company in (company, change.terms.by):
            return part
    return None


def vested_at_merger(books: Books, change: Change, row: GrantRow) -> int:
    """Return the options that can be exercised at the end of a merger's record date, and do not expire on that date."""
    record_ms = require_action(books, change.id).record_ms
    return 0 if 0 < row.expiry_ms <= record_ms else row.exercisable((record_ms - 1) // DAY_MS)


def payout(books: Books, change: Change, row: GrantRow) -> list[Credit]:
    """Return a merger's credits for a grant's vested options. It is empty unless cash covers their exercise price."""
    units, assumed = vested_at_merger(books, change, row), assumed_in(books, change, row.company)
    unpaid, credits = Fraction(units * row.price, row.share * PRICE_SCALE), []
    for credit in change.credits(units)[1:]:
        if assumed is None or (credit.fraction_of or credit).asset != assumed.asset:
            scale = 10 ** require_asset(books, credit.asset).decimals
            withheld = min(credit.amount, ceil(unpaid * scale)) if credit.asset[:12] == row.terms.money[:12] else 0
            unpaid = max(Fraction(0), unpaid - Fraction(withheld, scale))
            credits.append(credit._replace(amount=credit.amount - withheld))
    return [] if unpaid else [credit for credit in credits if credit.amount]


def forecast_payouts(books: Books, change: Change) -> Counter[bytes]:
    """Return an upper bound, by asset, on a merger's payouts to option holders.

    Grants beyond the first ``_MAX_FORECAST`` are not read: their options count as vested, with an exercise price of 0.
    """
    found, sums = Counter[bytes](), class_of(books, change.asset)
    if change.kept or sums is None:
        return found
    unread, assumed = sums.options, assumed_in(books, change, sums.company)
    for key, _ in islice(books.rows(GrantOfClass, GrantOfClass.prefix(change.asset)), _MAX_FORECAST):
        if (row := grant_of(books, key[17:49])) is not None:
            unread -= row.outstanding
            for credit in payout(books, change, row):
                found[credit.asset] += credit.amount
    for part in change.parts:
        if part is not assumed:
            found[part.asset] += int(unread * part.ratio)
            found[change.terms.money] += int(unread * part.fraction_price) * (part.ratio.denominator > 1)
    return +found
