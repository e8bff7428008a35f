"""Published prices and rates. A publisher has one value for a name and day, which it may correct.

A name that is an asset's, or a pair such as ``US0378331005@CSDC/CNY@ICBC``, is a price of that day's units: old ones up
to the record date of a reorganisation, new ones afterwards. A price is never applied to other units as it stands.

    an old price, for new units    is divided by the ratio of a split or stock dividend, and holds after a partial call;
                                   after any other reorganisation it is void
    a new price, for old units     is void until the conversion has ended. Then an old unit is worth all its outturns
    an ex price, for old units     is multiplied by the ratio of the bonus issue (``bonus_issues.py``)

A *fixing* turns values into an amount for good. It reads them as they stood when it was due, so neither a delay of its
task nor a later correction changes it (``Published.fix``). On a day without prices it takes those of the last business
day (``PricingDays``). ``quotes.py`` deals with currencies.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import field
from fractions import Fraction
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.bonus_issues import pending_ratio
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.needed import first_kept_day
from p2pledger.market.conditions.reorganisations import Change, Involved, lineage, timed_changes
from p2pledger.market.contracts.decimals import ONE, number_of
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.observed import Observed, UnnamedValue
from p2pledger.market.rule import require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.dates import DAY_MS, day_text

ASSET_NAME: Final = re.compile(r"[A-Z0-9]{1,12}@[A-Z0-9]{1,4}")
_LAST_DAY: Final = 2**32 - 1
_MAX_UTC_OFFSET_MS: Final = 14 * 3_600_000
"""A day begins first in the time zone UTC+14."""
_MAX_SKIPPED_DAYS: Final = 32
"""The most days of one series that a fixing skips because they were published after its time."""
_MAX_ATTEMPTS: Final = 8
"""The most past attempts that a fixing repeats. After these it reads the current values."""
MAX_CLOSED_DAYS: Final = 14
"""The longest run of closed days over which a fixing reaches back to the last business day."""


@dataclass(frozen=True, slots=True)
class Superseded(SchemaRecord):
    """A value that was corrected, with the time of its publication and the reason for the correction."""

    value: str
    published_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class PublishedValue(PartRow):
    """A published price or rate, keyed by publisher, SHA-256 of its name, and day.

    The day is inverted in the key, so that the newest value sorts first.
    """

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 4

    name: str
    day: int
    value: str
    published_ms: Annotated[int, since(7)] = 0
    """The time at which ``value`` was published or corrected."""
    currency: Annotated[str, since(7)] = ""
    """The currency of a price whose name has no money, if it was unambiguous at publication."""
    superseded: Annotated[tuple[Superseded, ...], since(7)] = ()

    @property
    def is_in_advance(self) -> bool:
        """Whether the first value was published before its day began in any time zone."""
        first_ms = self.superseded[0].published_ms if self.superseded else self.published_ms
        return first_ms < self.day * DAY_MS - _MAX_UTC_OFFSET_MS


@dataclass(slots=True)
class CutOff:
    """Hides the publications from a time on. ``hidden_ms`` is the earliest that it has hidden so far."""

    time_ms: int
    hidden_ms: int = U64_MAX
    seen: dict[tuple[bytes, PublishedValue], None] = field(default_factory=dict)
    """The publishers and fresh values that were read, in order, for audit trails."""
    shows_corrections: bool = False
    """Whether a value that was published in time is read with its later corrections."""
    rules_version: int = 0
    """The rules of the fixing. A reader that gives none gets no value from a series with too many hidden days."""

    def apply(self, row: PublishedValue) -> PublishedValue | None:
        """Return a row as it was before the cut-off; None if it had not been published."""
        if self.shows_corrections and row.superseded and row.superseded[0].published_ms < self.time_ms:
            return row
        while row.published_ms >= self.time_ms:
            self.hidden_ms = min(self.hidden_ms, row.published_ms)
            if not row.superseded:
                return None
            last = row.superseded[-1]
            row = replace(row, value=last.value, published_ms=last.published_ms, superseded=row.superseded[:-1])
        return row


@dataclass(frozen=True, slots=True)
class PricingDays:
    """The days for which a fixing expects a value.

    If they are only assumed, the publisher may still have a value for a closed day. It shows that it has none by
    publishing a later day. A value that it states in advance shows nothing.
    """

    is_open: Callable[[int], bool]
    is_assumed: bool = False

    def days_since_open(self, day: int) -> int:
        """Return the distance from the last business day up to a day; 0 if that is too long ago."""
        return next((age for age in range(MAX_CLOSED_DAYS + 1) if self.is_open(day - age)), 0)


def published_key(publisher: bytes, name: str, day: int) -> bytes:
    """Return the key of a publisher's value for a name and a day."""
    return PublishedValue.key(series_of(publisher, name), _backwards(day))


def series_of(publisher: bytes, name: str) -> bytes:
    """Return the 64-byte key prefix of a publisher's values of one name."""
    return publisher + name_digest(name)


def assets_named(name: str) -> list[bytes]:
    """Return the asset or pair that a price's name refers to; an empty list for any other name."""
    names = name.split("/")
    return [asset_id(each) for each in names] if len(names) <= 2 and all(map(ASSET_NAME.fullmatch, names)) else []


def newest_value(books: Books, series: bytes, day: int) -> PublishedValue | None:
    """Return the newest value of a series up to a day, however old."""
    after = PublishedValue.key(series, _backwards(day + 1))
    return next((row for _, row in books.rows(PublishedValue, PublishedValue.prefix(series), after)), None)


def first_voiding(books: Books, assets: list[bytes], day: int) -> tuple[int, int] | None:
    """Return (time, record date) of the first reorganisation that made these assets' prices of ``day`` void.

    Return None if the prices are still usable.
    """
    changes = (each for asset in assets for each in timed_changes(books, asset, day * DAY_MS))
    found = ((at_ms, each.terms.record_day) for at_ms, each in changes if each.terms.record_day >= day and _voids(each))
    return min(found, default=None)


def _voids(change: Change) -> bool:
    return not change.is_rescaling and change.terms.kind is not ReorganisationKind.PARTIAL_CALL


def name_digest(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()


def _backwards(day: int) -> bytes:
    return (_LAST_DAY - day).to_bytes(4, "big")


@dataclass(frozen=True, slots=True)
class Published(Observed):
    """A contract's source of prices and rates: the ledger's published values, trying ``publishers`` in order."""

    books: Books | None = None
    publishers: tuple[bytes, ...] = ()
    greatest_age: int = 0
    """The maximum age of a value, in days."""
    basis_ms: int = 0
    """A past time in ms. Prices are per unit as it was then, before any later split; 0 means per current unit."""
    money: str = ""
    """The name of the money in which prices of assets are quoted."""
    until_ms: int = U64_MAX
    """The time in ms from which reorganisations are ignored when prices are adjusted."""
    cut_off: CutOff | None = None
    pricing_days: PricingDays | None = None
    """With these, the value of the last business day is recent on a closed day, whatever ``greatest_age`` says."""

    def fix[T](
        self,
        compute: Callable[[Published], T],
        due_ms: int,
        now_ms: int,
        retry_ms: Callable[[int], int],
        rules_version: int,
    ) -> T:
        """Return the result that ``compute`` would have given to a punctual task, first due at ``due_ms``.

        If it raised InvalidInput then, that task would have retried. ``retry_ms`` gives the time of its first attempt
        after a publication. Raise the error if no attempt up to ``now_ms`` succeeds.
        """
        for _ in range(_MAX_ATTEMPTS):
            cut_off = CutOff(max(1, due_ms), rules_version=rules_version)
            try:
                return compute(replace(self, cut_off=cut_off))
            except InvalidInput:
                if cut_off.hidden_ms == U64_MAX or (due_ms := retry_ms(cut_off.hidden_ms)) > now_ms:
                    raise
        return compute(replace(self, cut_off=CutOff(U64_MAX)))

    def value(self, code: str, moment: int, term: str) -> int:
        """Return the newest value up to a moment's day. Raise InvalidInput ``not_observed`` if none is recent."""
        day, assets = moment // DAY, assets_named(str(code))  # Rules version 4 admits terms without a code.
        if not assets:
            return number_of(self._newest(code, day, term).value)
        for asset in assets if self.basis_ms else ():
            if (basket := self._basket(asset, day)) == {asset: 1}:
                continue
            if asset == assets[0]:
                return int(self._worth(basket, assets[1:], day, term))
            below = self._worth(basket, assets[:1], day, term, is_inverse=True)  # The price is counted in the asset.
            return int(ONE * ONE / below) if below else 0
        return int(self.quote(assets, day, term, self.basis_ms))

    def price(self, asset: bytes, day: int, *, is_historic: bool = False) -> Fraction:
        """Return an asset's newest price up to a day, per current unit or (``is_historic``) per unit of that day."""
        return self.quote([asset], day, "collateral", int(is_historic))

    def newest(self, name: str, day: int) -> PublishedValue | None:
        """Return the newest published row up to a day, not adjusted for reorganisations; None if none is recent."""
        try:
            return self._newest(name, day, "a program")
        except InvalidInput:
            return None

    def restated(self, name: str, day: int) -> Fraction | None:
        """Return the newest value up to a day, with prices adjusted to the current units.

        Return None if no value is recent, or if a reorganisation has made the price void.
        """
        try:
            if assets := assets_named(name):
                return self.quote(assets, day, "a program", 0)
            return Fraction(number_of(self._newest(name, day, "a program").value))
        except InvalidInput:
            return None

    @property
    def _books(self) -> Books:
        assert self.books is not None, "nothing is told without books"
        return self.books

    def _basket(self, asset: bytes, day: int) -> dict[bytes, Fraction]:
        """Return the assets and amounts that reorganisations have made of one unit between ``basis_ms`` and a day.

        All amounts are in whole units, not smallest units.
        """
        basket = defaultdict(Fraction, {asset: Fraction(1)})
        for change in lineage(self._books, asset, self.basis_ms):
            if change.terms.record_day < day:
                units = basket.pop(change.asset, Fraction(0)) * 10 ** require_asset(self._books, change.asset).decimals
                for each, ratio in change.ratios.items() if units else ():
                    basket[each] += units * ratio / 10 ** require_asset(self._books, each).decimals
        return basket

    def _worth(
        self, basket: dict[bytes, Fraction], other: list[bytes], day: int, term: str, *, is_inverse: bool = False
    ) -> Fraction:
        """Return the worth of a basket in the ``other`` asset of a pair, or else in ``money``."""
        money = asset_text(other[0]) if other else self.money
        worth = Fraction(0)
        for asset, units in basket.items():
            if asset_text(asset).partition("@")[0] == money.partition("@")[0]:  # The same currency counts at par.
                worth += units * ONE
            elif not is_inverse:
                worth += units * self.quote([asset, *other], day, term, self.basis_ms)
            elif quote := self.quote([*other, asset], day, term, self.basis_ms):
                worth += units * ONE * ONE / quote
        return worth

    def quote(self, assets: list[bytes], day: int, term: str, basis_ms: int) -> Fraction:
        """Return the newest price of an asset or pair.

        The price is per current unit or, if ``basis_ms`` is not 0, per unit as it was on ``day``.
        """
        return self.adjust(self._newest("/".join(map(asset_text, assets)), day, term), assets, day, term, basis_ms)

    def adjust(self, row: PublishedValue, assets: Sequence[bytes], day: int, term: str, basis_ms: int) -> Fraction:
        """Restate a row's price of these assets in the units of ``quote``. Raise ``not_observed`` if it is void."""
        books, code, value = self._books, row.name, Fraction(number_of(row.value))
        for asset, power in zip(assets, (-1, 1), strict=False):
            if _is_premature(books, asset, row.day):
                raise not_observed(code, day, term)
            value /= pending_ratio(books, asset, row.day) ** power
            for record_ms, change in timed_changes(books, asset, row.day * DAY_MS):
                record_day = change.terms.record_day
                if row.day <= record_day and change.terms.is_ex_on(row.day):
                    value /= change.kept**power
                if (
                    record_day < row.day
                    or record_ms >= self.until_ms
                    or (0 < basis_ms < record_ms and day <= record_day)
                ):
                    continue
                if change.is_rescaling:
                    value *= change.kept**power
                elif _voids(change):
                    raise not_observed(code, day, term)
        return value

    def _newest(self, code: str, day: int, term: str) -> PublishedValue:
        for publisher in self.publishers:
            if not isinstance(code, str):
                raise UnnamedValue(term)
            if self.has_retired(publisher, code, day):
                break  # This publisher may have had a value, so the next one must not answer.
            if (row := self.fresh(publisher, code, day)) is not None:
                return row
        raise not_observed(code, day, term)

    def has_retired(self, publisher: bytes, name: str, day: int) -> bool:
        return 0 <= day < first_kept_day(self._books, series_of(publisher, name))

    def fresh(self, publisher: bytes, name: str, day: int) -> PublishedValue | None:
        """Return one publisher's newest row up to a day and before the cut-off; None if none is recent.

        Raise InvalidInput ``not_observed`` if a fixing would have to skip too many days. This publisher may have had a
        value, so the next one must not answer.
        """
        series, last_day = series_of(publisher, name), day
        max_age = max(self.greatest_age, self._days_without_values(publisher, name, day))
        for _ in range(_MAX_SKIPPED_DAYS + 1):
            row = newest_value(self._books, series, last_day)
            if row is None or row.day + max_age < day:
                return None
            if self.cut_off is None:
                return row
            if (visible := self.cut_off.apply(row)) is not None:
                self.cut_off.seen[publisher, visible] = None
                return visible
            last_day = row.day - 1
        if self.cut_off is not None and Gate.BOUNDS_DECIDE_NOTHING.applies(self.cut_off.rules_version):
            raise not_observed(name, day, "a fixing")
        return None

    def _days_without_values(self, publisher: bytes, name: str, day: int) -> int:
        """Return the number of consecutive days up to ``day`` for which no value is due."""
        if self.pricing_days is None or not (closed_days := self.pricing_days.days_since_open(day)):
            return 0
        if not self.pricing_days.is_assumed:
            return closed_days
        for later_day in range(day + 1, min(day + MAX_CLOSED_DAYS, _LAST_DAY) + 1):  # A trail can prove single reads.
            row = self._books.row(PublishedValue, published_key(publisher, name, later_day))
            if row is None or row.is_in_advance:
                continue
            if self.cut_off is None or self.cut_off.apply(row) is not None:
                return closed_days
        return 0


def not_observed(code: str, day: int, term: str) -> InvalidInput:
    return InvalidInput(f"{code} of {day_text(day)}", why=f"{term} names it", code="not_observed")


def _is_premature(books: Books, asset: bytes, day: int) -> bool:
    """Return whether a day follows the record date of an unfinished reorganisation of the asset."""
    actions = (require_action(books, key[17:49]) for key, _ in books.rows(Involved, Involved.prefix(asset)))
    return any(
        each.terms.asset == asset and each.terms.record_day < day and each.status is not ActionStatus.WITHDRAWN
        for each in actions
    )
