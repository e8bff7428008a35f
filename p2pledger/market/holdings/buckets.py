"""Buckets: the state of each unit of a holding. Every unit is always in exactly one bucket.

HOLDINGS stores two sums, *free* and *locked*; the core's bulk path sees only these. ``locked`` is the total of all
encumbered units, itemised in these rows:

    LOCKED                     in LOCKS, under the controller's account
    all other encumbrances     in ENCUMBRANCES, under the reference of the encumbering object

A *spot* is a bucket and a reference: the exact location of units. ``take_from`` and ``put_into`` change the rows
without consulting guards. Only ``market/move.py`` calls them: it validates movements, and every rule goes through it.

Title stays with the account in all buckets, until the units leave it. ``FACTS`` gives each bucket's other properties,
and the documentation prints it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, Lock, Table, TableRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class Fact:
    """A bucket's description for the documentation: who has title, income and votes, and who can release its units."""

    what: str
    title: str
    income: str
    votes: str
    released_by: str


FACTS: Final[Mapping[Bucket, Fact]] = MappingProxyType(
    {
        Bucket.FREE: Fact("at the account's disposal", "account", "account", "account", "not applicable"),
        Bucket.LOCKED: Fact("put under a controller", "account", "account", "account", "the controller"),
        Bucket.SETTLING: Fact(
            "reserved by a locked instruction",
            "account, until the instruction settles",
            "account",
            "account",
            "the instruction: its settlement, or a regulatory order",
        ),
        Bucket.ESCROWED: Fact(
            "in an escrow, a standing offer or a trading order",
            "account, until the condition is met or the units are sold",
            "account",
            "account",
            "the escrow's condition or expiry; the maker of the offer or trading order",
        ),
        Bucket.PENDING: Fact(
            "in a payment that waits for reserves",
            "account, until the payment is made",
            "account",
            "none: it is money",
            "the payment: made, cancelled by the payer, or expired",
        ),
        Bucket.PAID_IN: Fact(
            "paid in for a corporate action, a netting cycle or an offering",
            "account, until it is paid out",
            "account",
            "account",
            "the corporate action: paid, or withdrawn; the cycle; the offering or campaign",
        ),
        Bucket.PLEDGED: Fact(
            "collateral for the holder's debts, a lead investor's stake, or an earmark",
            "account, until it defaults",
            "account",
            "account",
            "the contract: its end, a default, or the secured party; the end of the campaign; the other ledgers' votes",
        ),
        Bucket.COMMITTED: Fact(
            "set aside for a venue",
            "account, until a trade of the venue settles",
            "account",
            "account",
            "the holder if unused, the venue if reserved; the end of the day",
        ),
    }
)
"""The description of each bucket for the documentation. A test checks that none is missing."""


@dataclass(frozen=True, slots=True)
class Spot:
    """The location of units within a holding: free, in a lock, or in an encumbrance.

    ``reference`` is empty for FREE, the controller's account for LOCKED, and otherwise the encumbering object's
    identifier.
    """

    bucket: Bucket
    reference: bytes = b""

    def __post_init__(self) -> None:
        width = 0 if self.bucket is Bucket.FREE else 32
        assert len(self.reference) == width, "a spot is named by 32 bytes, and the free one by none"


FREE_SPOT: Final = Spot(Bucket.FREE)


@dataclass(frozen=True, slots=True)
class Encumbrance(TableRow):
    """The amount of a holding that one object encumbers, and its bucket (table ENCUMBRANCES). Zero has no row."""

    table: ClassVar[Table] = Table.ENCUMBRANCES

    bucket: Bucket
    amount: int

    def __post_init__(self) -> None:
        assert self.bucket not in (Bucket.FREE, Bucket.LOCKED), "such units have no row in ENCUMBRANCES"
        assert 0 < self.amount <= U64_MAX, "an encumbrance is out of range"


def encumbrance_key(asset: bytes, account: bytes, reference: bytes) -> bytes:
    """Return an encumbrance's key. The encumbrances of one holding sort together."""
    return asset + account + reference


def amount_in(books: Books, asset: bytes, account: bytes, spot: Spot) -> int:
    """Return the units of a holding that are in this spot."""
    if spot.bucket is Bucket.FREE:
        return books.holding(asset, account).free
    if spot.bucket is Bucket.LOCKED:
        return books.lock(asset, account, spot.reference).amount
    row = books.row(Encumbrance, encumbrance_key(asset, account, spot.reference))
    return row.amount if row is not None and row.bucket is spot.bucket else 0


def encumbrances_of(books: Books, asset: bytes, account: bytes) -> Iterator[tuple[Spot, int]]:
    """Yield (spot, amount) for a holding's encumbrances, by reference. ``locked_by`` yields its locks."""
    for key, row in books.rows(Encumbrance, asset + account):
        yield Spot(row.bucket, key[48:]), row.amount


def locked_by(books: Books, asset: bytes, account: bytes) -> Iterator[tuple[Spot, int]]:
    """Yield (spot, amount) for a holding's locks, by controller."""
    for key, row in books.rows(Lock, asset + account):
        yield Spot(Bucket.LOCKED, key[48:]), row.amount


def require_in(books: Books, asset: bytes, account: bytes, spot: Spot, amount: int) -> int:
    """Return the units in a spot, or refuse with an ``insufficient_*`` reason if they are fewer than ``amount``."""
    present = amount_in(books, asset, account, spot)
    if present < amount:
        reason = _SHORT.get(spot.bucket, Reason.INSUFFICIENT_ENCUMBERED)
        raise Refused(reason, missing=(account, asset, amount, present))
    return present


def take_from(books: Books, asset: bytes, account: bytes, spot: Spot, amount: int) -> None:
    """Take units out of a spot, or refuse with an ``insufficient_*`` reason if it has too few."""
    holding = books.holding(asset, account)
    if spot.bucket is Bucket.FREE and holding.free >= amount:
        books.put_holding(asset, account, Holding(holding.free - amount, holding.locked))
        return
    present = require_in(books, asset, account, spot, amount)
    books.put_holding(asset, account, Holding(holding.free, holding.locked - amount))
    _write(books, asset, account, spot, present - amount)


def put_into(books: Books, asset: bytes, account: bytes, spot: Spot, amount: int) -> None:
    """Put units into a spot. Refuse with ``overflow`` if the holding would exceed 64 bits."""
    holding = books.holding(asset, account)
    if holding.total + amount > U64_MAX:
        raise Refused(Reason.OVERFLOW)
    if spot.bucket is Bucket.FREE:
        books.put_holding(asset, account, Holding(holding.free + amount, holding.locked))
        return
    present = amount_in(books, asset, account, spot)
    books.put_holding(asset, account, Holding(holding.free, holding.locked + amount))
    _write(books, asset, account, spot, present + amount)


def shift(books: Books, asset: bytes, account: bytes, source: Spot, target: Spot, amount: int) -> None:
    """Move units from one spot of a holding to another. It refuses as ``take_from`` does."""
    take_from(books, asset, account, source, amount)
    put_into(books, asset, account, target, amount)


def _write(books: Books, asset: bytes, account: bytes, spot: Spot, amount: int) -> None:
    if spot.bucket is Bucket.LOCKED:
        books.put_lock(asset, account, spot.reference, Lock(amount))
        return
    key = encumbrance_key(asset, account, spot.reference)
    present = books.row(Encumbrance, key)
    assert present is None or present.bucket is spot.bucket, "one object holds units in two buckets"
    books.put(Encumbrance, key, Encumbrance(spot.bucket, amount) if amount else None)


_SHORT: Final = {Bucket.FREE: Reason.INSUFFICIENT_FREE, Bucket.LOCKED: Reason.INSUFFICIENT_LOCKED}
