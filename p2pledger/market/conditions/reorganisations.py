"""Reorganisations: the arithmetic of outturns, and the rows that other features read.

A reorganisation converts each *position* separately: an account's free units, each lock, each encumbrance, and each
customer's share in an omnibus account. All outturns, cash for fractions included, go to the spot of the old units, so
a pledge or an escrow keeps its value.

The work spreads over blocks, so the asset's register is *closed* (flag CLOSED) from the end of the record date. It is
also closed while a record date waits for an earlier event (``features/corporate_actions/event_order.py``). A closed
register first *waits*, with all units as they were, and then *converts*:

    reader of the asset's row              while it waits                       while it converts
    an ordinary transaction                ``register_closed``                  ``register_closed``
    an operation that is open in a stop    accepted, if no units change hands   ``register_closed``
    a regulatory order                     accepted                             ``features/orders/deferral.py``
    a task due up to the closure           runs                                 postponed
    a later task                           postponed (``agenda.py``)            postponed

No rule has to know this, provided that it reads the asset (``require_asset``) before it relies on a quantity of it.
Before rules version 6 a waiting register refuses all transactions and postpones no task.

One asset converts at a time, unless its task is parked. ``features/corporate_actions/reorganising.py`` has the stages.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from fractions import Fraction
from functools import lru_cache
from hashlib import sha256
from itertools import islice
from typing import Annotated, ClassVar, NamedTuple

from p2pledger.engine.ledger.books import Books, Row
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.prices import PRICE_SCALE


@dataclass(frozen=True, slots=True)
class Closure(PartRow):
    """Records which corporate action has closed an asset's register, keyed by the asset.

    The asset's record dates up to ``record_ms`` have been processed, and later ones wait.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 20

    action: bytes
    record_ms: int
    is_held: Annotated[bool, since(6)] = False
    """Whether the register is closed because the action's record date is waiting.

    If false, the action is a reorganisation that is about to run.
    """
    grace_end_ms: Annotated[int, since(6)] = 0
    """The end of the reorganisation's grace period or, if it has none, of its record date.

    The value is 0 until the ledger has determined whether a grace period applies.
    """


@dataclass(frozen=True, slots=True)
class Conversion(SchemaRecord):
    """A reorganisation that is running. ``asset`` is empty once its register has reopened.

    ``scope`` separates its working rows from those of other conversions. The scope is the asset, or empty if the
    conversion began before rules version 6. ``waits_for`` is another converting asset, for which its task is postponed.
    """

    action: bytes
    asset: bytes
    scope: bytes = b""
    waits_for: bytes = b""


@dataclass(frozen=True, slots=True)
class Converting(PartRow):
    """The list of the running reorganisations, in a single row.

    Before rules version 6 only one runs at a time, and ``action`` and ``asset`` identify it.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 21

    action: bytes
    asset: bytes
    conversions: Annotated[tuple[Conversion, ...], since(6)] = ()


@dataclass(frozen=True, slots=True)
class Involved(PartRow):
    """The index of unfinished actions that reorganise a security or pay in it, keyed by security and action."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 22


@dataclass(frozen=True, slots=True)
class Reorganised(PartRow):
    """A mandatory reorganisation that has taken effect.

    The key is the asset and the time at which the record date ended (8 bytes). The row is kept, to convert older
    prices, trades and debts. ``circulating`` is the supply before the reorganisation.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 23

    terms: AnnounceReorganisation
    circulating: int


@dataclass(frozen=True, slots=True)
class EarlierChange(PartRow):
    """A link from one ``Reorganised`` row of an asset to the previous one.

    The key is the asset and the later row's time; the time ``U64_MAX`` links to the newest row. An audit trail follows
    these links, because a proof can cover single rows but not a scan.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 28

    record_ms: int


@dataclass(frozen=True, slots=True)
class Followed(PartRow):
    """Marks a row that a running reorganisation has already converted, until the reorganisation ends.

    The key is the hash of that row's table and key.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 24


@dataclass(frozen=True, slots=True)
class FollowedIn(PartRow):
    """Marks a row that one of several concurrent reorganisations has converted, keyed by scope and the row's hash."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 41


def followed_kind(scope: bytes) -> type[PartRow]:
    return FollowedIn if scope else Followed


class Term(NamedTuple):
    """One outturn of a reorganisation, in smallest units.

    ``ratio`` is the number of new units for each old one. ``fraction_price`` is the money per new unit at which
    fractions are paid in cash.
    """

    asset: bytes
    ratio: Fraction
    fraction_price: Fraction
    outturn: Outturn


class Credit(NamedTuple):
    """An amount of an asset that a position receives in a reorganisation.

    For cash in lieu, ``fraction`` is the part of a smallest new unit that it pays for.
    """

    asset: bytes
    amount: int
    fraction: Fraction = Fraction(0)
    fraction_of: Outturn | None = None


@lru_cache(maxsize=64)  # Each page of holders needs the same fractions.
def _in_smallest_units(
    kind: ReorganisationKind, price: int, outturns: tuple[Outturn, ...], decimals: tuple[int, ...]
) -> tuple[tuple[Term, ...], Fraction]:
    """Convert a reorganisation's outturns and price from whole units to smallest units.

    ``decimals`` lists the decimals of the old asset, of the money, and of each outturn.
    """
    old, money, *scales = (10**each for each in decimals)
    parts = tuple(
        Term(
            each.asset,
            Fraction(each.new * scale, PRICE_SCALE * each.old * old) + (kind is ReorganisationKind.STOCK_DIVIDEND),
            Fraction(each.fraction_price * money, PRICE_SCALE * scale),
            each,
        )
        for each, scale in zip(outturns, scales, strict=True)
    )
    return parts, Fraction(price * money, PRICE_SCALE * scales[0]) if scales else Fraction(0)


class Change:
    """The effect of one option of a reorganisation (by default that of holders who do not elect), in smallest units.

    ``kept``     units of the asset itself for each old one: 2 in a 2-for-1 split, 1 in a spin-off, 0 in a merger
    ``others``   the other assets that positions may receive, the money for fractions included
    """

    def __init__(self, books: Books, terms: AnnounceReorganisation, circulating: int, option: int = 0) -> None:
        self.terms, self.id, self.asset, self.circulating = terms, terms.id, terms.asset, circulating
        chosen = tuple([each for each in terms.outturns if each.option == (option or terms.default_option)])
        named = terms.asset, terms.money or terms.asset, *(each.asset for each in chosen)
        decimals = tuple([require_asset(books, asset).decimals for asset in named])
        self.parts, self.price = _in_smallest_units(terms.kind, terms.price, chosen, decimals)
        self.called = Fraction(1)
        """The fraction of each position that receives outturns. It is below 1 only in a partial call."""
        self.kept = Fraction(terms.kind is ReorganisationKind.SPIN_OFF)
        if terms.kind is ReorganisationKind.PARTIAL_CALL:
            self.called = Fraction(min(terms.units, circulating), circulating or 1)
            self.kept = 1 - self.called
        elif self.is_rescaling:
            self.kept = self.parts[0].ratio
        paid = [terms.money for each in self.parts if each.fraction_price and each.ratio.denominator > 1]
        self.others = tuple(sorted({*(each.asset for each in self.parts), *paid} - {terms.asset}))

    @property
    def is_rescaling(self) -> bool:
        """Whether this is a split or stock dividend, which multiplies quantities by ``kept`` and divides prices."""
        return self.terms.kind in (ReorganisationKind.SPLIT, ReorganisationKind.STOCK_DIVIDEND)

    @property
    def title(self) -> str:
        """The reorganisation's name in messages, such as ``split of US0378331005@CSDC``."""
        return f"{self.terms.kind.name.lower().replace('_', ' ')} of {asset_text(self.asset)}"

    @property
    def is_mandatory(self) -> bool:
        return self.terms.is_mandatory

    @property
    def endangers_options(self) -> bool:
        """Whether employee options may lose value, because only shares get the outturns or the cash for fractions."""
        is_reverse_split = self.is_rescaling and self.kept < 1
        return not self.kept or is_reverse_split or self.terms.kind is ReorganisationKind.SPIN_OFF

    def credits(self, units: int, called: int | None = None) -> list[Credit]:
        """Return the credits that replace ``units``, starting with the kept units of the asset. They may exceed 64
        bits.

        In a partial call, ``called`` of them are repaid; by default their share, rounded to the nearest unit.
        """
        if called is None:
            called = int(units * self.called + Fraction(1, 2))
        kept = units if self.terms.kind is ReorganisationKind.SPIN_OFF else units - called
        credits = [] if self.is_rescaling else [Credit(self.asset, kept)]
        for asset, ratio, price, outturn in self.parts:
            whole, rest = divmod(called * ratio.numerator, ratio.denominator)
            credits.append(Credit(asset, whole))
            if rest and price:
                fraction = Fraction(rest, ratio.denominator)
                credits.append(Credit(self.terms.money, int(fraction * price), fraction, outturn))
        return credits

    def outturn(self, units: int, called: int | None = None) -> dict[bytes, int]:
        """Return the amounts that replace a claim to ``units``, by asset, the asset itself first. Zeros are omitted."""
        found: dict[bytes, int] = {}
        for asset, amount, *_ in self.credits(units, called):
            if amount:
                found[asset] = found.get(asset, 0) + amount
        return found

    @property
    def ratios(self) -> dict[bytes, Fraction]:
        """The units of each asset that one old unit becomes, without rounding. Zeros are left out."""
        ratios = {self.asset: self.kept} | {each.asset: each.ratio * self.called for each in self.parts}
        return {asset: ratio for asset, ratio in ratios.items() if ratio}

    def units(self, units: int) -> int:
        """Return how many units of the same asset a position of ``units`` has after the reorganisation."""
        return self.credits(units)[0].amount

    def in_spot(self, books: Books, account: bytes, spot: Spot) -> dict[bytes, int]:
        """Return the amounts of the asset and of its outturns that are in a spot, including earlier balances.

        Use this for encumbered units: a partial call may take one unit more or less than ``outturn`` computes.
        """
        amounts = {asset: amount_in(books, asset, account, spot) for asset in (self.asset, *self.others)}
        return {asset: amount for asset, amount in amounts.items() if amount}

    def skip(self, books: Books, kind: type[Row], key: bytes) -> None:
        """Mark a row as already in the new units, so that the reorganisation does not convert it again."""
        notes, note = self._note(books, kind, key)
        books.put(notes, note, notes())

    def is_skipped(self, books: Books, kind: type[Row], key: bytes) -> bool:
        return books.row(*self._note(books, kind, key)) is not None

    def _note(self, books: Books, kind: type[Row], key: bytes) -> tuple[type[PartRow], bytes]:
        notes = followed_kind(scope := scope_of(books, self.asset))
        return notes, notes.key(scope, sha256(bytes((kind.table,)) + key).digest())


def note_reorganised(books: Books, terms: AnnounceReorganisation, circulating: int, record_ms: int) -> None:
    time, head = record_ms.to_bytes(8, "big"), EarlierChange.key(terms.asset, U64_MAX.to_bytes(8, "big"))
    books.put(Reorganised, Reorganised.key(terms.asset, time), Reorganised(terms, circulating))
    books.put(EarlierChange, EarlierChange.key(terms.asset, time), books.row(EarlierChange, head))
    books.put(EarlierChange, head, EarlierChange(record_ms))


def chained_history(books: Books, asset: bytes) -> Iterator[bytes]:
    """Yield the keys of an asset's ``Reorganised`` rows, newest first, without a scan."""
    time = U64_MAX.to_bytes(8, "big")
    while (row := books.row(EarlierChange, EarlierChange.key(asset, time))) is not None:
        time = row.record_ms.to_bytes(8, "big")
        yield Reorganised.key(asset, time)


def changes_since(books: Books, asset: bytes, time_ms: int = 0) -> list[Change]:
    """Return the mandatory reorganisations of an asset whose record dates ended after a time, oldest first."""
    return [change for _, change in timed_changes(books, asset, time_ms)]


def _history(books: Books, asset: bytes, time_ms: int) -> Iterator[tuple[int, bytes, Reorganised]]:
    after = Reorganised.key(asset, time_ms.to_bytes(8, "big"))
    for key, row in books.rows(Reorganised, Reorganised.prefix(asset), after):
        yield int.from_bytes(key[17:25], "big"), asset, row


def timed_changes(books: Books, asset: bytes, time_ms: int) -> list[tuple[int, Change]]:
    """Return (end of record date, change) for an asset's mandatory reorganisations after a time, oldest first."""
    return [(at_ms, Change(books, row.terms, row.circulating)) for at_ms, _, row in _history(books, asset, time_ms)]


def lineage(books: Books, asset: bytes, time_ms: int) -> Iterator[Change]:
    """Yield an asset's reorganisations after a time, and the later ones of the resulting assets, oldest first."""
    seen_to = {asset: time_ms}
    while firsts := [each for name, at_ms in seen_to.items() for each in islice(_history(books, name, at_ms), 1)]:
        at_ms, name, row = min(firsts, key=lambda each: each[:2])
        change, seen_to[name] = Change(books, row.terms, row.circulating), at_ms
        for other in change.others:
            seen_to.setdefault(other, at_ms)
        yield change


def old_units_until_ms(books: Books, asset: bytes, time_ms: int) -> int:
    """Return the time up to which an asset's record dates have been processed.

    That is ``time_ms``, unless the register is closed: then it is the time of the closure.
    """
    if not require_asset(books, asset).flags & int(AssetFlag.CLOSED):
        return time_ms
    closure = books.row(Closure, Closure.key(asset))
    return time_ms if closure is None else closure.record_ms


def outturn_since(
    books: Books,
    asset: bytes,
    units: int,
    time_ms: int,
    until_ms: int = U64_MAX,
    *,
    round_calls: Callable[[Fraction], int] | None = None,
    convert: Callable[[Change, int], dict[bytes, int]] = Change.outturn,
) -> Counter[bytes]:
    """Return the amounts, by asset, into which reorganisations since ``time_ms`` have turned a claim to ``units``.

    ``round_calls`` rounds the claim's share of each partial call. Without it, ``convert`` computes the outturns of each
    reorganisation.
    """
    amounts, waiting = Counter[bytes](), {(time_ms, asset): units}
    while waiting:
        time_ms, asset = min(waiting)
        units = waiting.pop((time_ms, asset))
        require_asset(books, asset)
        after = Reorganised.key(asset, time_ms.to_bytes(8, "big"))
        found = next(books.rows(Reorganised, Reorganised.prefix(asset), after), None)
        if found is None or (record_ms := int.from_bytes(found[0][17:25], "big")) > until_ms:
            amounts[asset] += units
            continue
        change = Change(books, found[1].terms, found[1].circulating)
        outturn = change.outturn(units, round_calls(units * change.called)) if round_calls else convert(change, units)
        for each, amount in outturn.items():
            waiting[record_ms, each] = waiting.get((record_ms, each), 0) + amount
    return amounts


def conversions(books: Books) -> tuple[Conversion, ...]:
    row = books.row(Converting, Converting.key())
    return () if row is None else row.conversions or (Conversion(row.action, row.asset),)


def _put_conversions(books: Books, block: BlockContext, running: Sequence[Conversion]) -> None:
    if not running:
        books.put(Converting, Converting.key(), None)
    elif block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        books.put(Converting, Converting.key(), Converting(b"", b"", tuple(running)))
    else:
        books.put(Converting, Converting.key(), Converting(running[0].action, running[0].asset))


def put_conversion(books: Books, block: BlockContext, action: bytes, row: Conversion | None) -> None:
    """Store the conversion of an action, or delete it if ``row`` is None.

    Conversions that waited for an asset stop waiting once that asset is no longer being converted.
    """
    running = [each for each in conversions(books) if each.action != action] + ([row] if row else [])
    assets = {each.asset for each in running}
    _put_conversions(books, block, [x if x.waits_for in assets else replace(x, waits_for=b"") for x in running])


def conversion_of(books: Books, action: bytes) -> Conversion | None:
    return next((each for each in conversions(books) if each.action == action), None)


def scope_of(books: Books, asset: bytes) -> bytes:
    """Return the key prefix that separates the temporary rows of an asset's conversion from those of others."""
    return next((each.scope for each in conversions(books) if each.asset == asset), b"")


def converting_assets(books: Books) -> list[bytes]:
    """Return the assets that are being converted, so that only some of their positions are in the new units."""
    return [each.asset for each in conversions(books) if each.asset]


def converting_among(books: Books, assets: Iterable[bytes], action: bytes = b"") -> bytes:
    """Return the first of these assets that is being converted; empty if there is none.

    If ``action`` names a running reorganisation, skip its own asset and the assets whose conversions wait for it.
    """
    running = {each.asset: each for each in conversions(books) if each.asset}
    for asset in assets:
        other = running.get(asset)
        while other is not None and other.action != action:
            if other.waits_for not in running:
                return asset
            other = running[other.waits_for]
    return b""


def closed_before(books: Books, assets: Iterable[bytes], time_ms: int) -> bytes:
    """Return the first of these assets whose register was closed before a time; empty if there is none."""
    closures = ((asset, books.row(Closure, Closure.key(asset))) for asset in assets)
    return next((asset for asset, row in closures if row is not None and row.record_ms < time_ms), b"")


def grace_period_of(books: Books, block: BlockContext, asset: bytes) -> Closure | None:
    """Return the closure of an asset's register if its reorganisation is in its grace period; else None."""
    closure = books.row(Closure, Closure.key(asset))
    return closure if closure is not None and block.time_ms < closure.grace_end_ms else None


def register_closed(books: Books, block: BlockContext, asset: bytes) -> Refused:
    name = asset_text(asset)
    closure = books.row(Closure, Closure.key(asset)) if block.has(Gate.WAITING_ACTIONS_STAY_LOCAL) else None
    if closure is None:
        return Refused(Reason.REGISTER_CLOSED, f"{name} is being reorganised")
    why = "waits for the record date of" if closure.is_held else "is being reorganised by"  # A receipt keeps 64 bytes.
    return Refused(Reason.REGISTER_CLOSED, f"{name} {why} {closure.action.hex()[:16]}")


def require_none_closed(books: Books, block: BlockContext) -> None:
    """Refuse a transaction that has read an asset whose register is closed."""
    for asset in books.assets_read(AssetFlag.CLOSED):
        raise register_closed(books, block, asset)


def must_wait(books: Books) -> bool:
    """Return whether a scheduled task has read an asset that is being converted, and so must be undone and wait."""
    closed = () if books.is_reorganising else books.assets_read(AssetFlag.CLOSED)
    return bool(closed) and bool(converting_among(books, closed))
