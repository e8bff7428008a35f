"""The table ORDERS_OVER: the effects of regulatory orders, by subject and asset. ``orders.py`` writes it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import ClassVar, Final, Self

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table, fields_of
from p2pledger.market.conditions.parties import beneficial_party_of
from p2pledger.market.holdings.buckets import Spot
from p2pledger.primitives.codec import U64_MAX, Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket

EVERYTHING: Final = U64_MAX
"""The value that stands for "unlimited" in an order's quantity or base."""
EVERY_ASSET: Final = bytes(16)
"""The placeholder asset in the key of a regulatory order that covers all assets."""


@dataclass(frozen=True, slots=True)
class Attachment:
    """Encumbered units that a regulatory order will seize when they return to their owner.

    The order claims ``amount`` of the ``reserved`` units that were in the spot when the order was issued.
    """

    spot: Spot
    amount: int
    reserved: int


@dataclass(frozen=True, slots=True)
class OrderOver:
    """A regulatory order's remaining effect on a subject and an asset (table ORDERS_OVER). An empty row is deleted.

    ``holds``, ``base``, ``takes`` and ``attached`` treat the subject as one account. ``all_hold`` and ``all_take``
    treat it as a party with all its accounts, or as everybody if the subject is all zeros.

    The encoding is written by hand: an attachment is stored flat, with its spot's bucket and reference beside its
    amounts.
    """

    table: ClassVar[Table] = Table.ORDERS_OVER

    holds: int = 0
    base: int = EVERYTHING
    takes: int = 0
    all_hold: int = 0
    all_take: int = 0
    attached: tuple[Attachment, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not (self.holds or self.takes or self.all_hold or self.all_take or self.attached)

    @property
    def reaches_account(self) -> bool:
        """Whether the order affects its subject as one account, as opposed to a party with all its accounts."""
        return bool(self.holds or self.takes or self.attached)

    @property
    def reaches_all(self) -> bool:
        """Whether the order affects all accounts of the subject."""
        return bool(self.all_hold or self.all_take)

    @property
    def holds_everything(self) -> bool:
        """Whether the order holds all units, later credits included."""
        return EVERYTHING in (self.all_hold, min(self.holds, self.base))

    def encode(self) -> bytes:
        attached: list[Value] = [
            (int(item.spot.bucket), item.spot.reference, item.amount, item.reserved) for item in self.attached
        ]
        return encode((1, self.holds, self.base, self.takes, self.all_hold, self.all_take, attached))

    @classmethod
    def decode(cls, row: bytes) -> Self:
        holds, base, takes, all_hold, all_take, attached = fields_of(row, "ORDERS_OVER", 6)
        rows = [(Spot(Bucket(bucket), reference), amount, of) for bucket, reference, amount, of in attached]
        return cls(holds, base, takes, all_hold, all_take, tuple(Attachment(*item) for item in rows))


def rows_over(books: Books, asset: bytes, account: bytes) -> Iterator[tuple[bytes, bytes, bytes, OrderOver]]:
    """Yield the rows of the regulatory orders that cover an account's holding, its party or everybody.

    Each item is (order identifier, subject, asset or ``EVERY_ASSET``, row).
    """
    for subject, named in scopes_of(books, asset, account):
        for key, row in books.rows(OrderOver, subject + named):
            if row.reaches_all or subject == account:
                yield key[48:], subject, named, row


def scopes_of(books: Books, asset: bytes, account: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Return each subject and asset under which a regulatory order may cover a holding."""
    party = beneficial_party_of(books, account)
    return product(dict.fromkeys((account, NOBODY if party is None else party, NOBODY)), (asset, EVERY_ASSET))


def is_omnibus_frozen(books: Books, omnibus: bytes) -> bool:
    """Return whether a lasting freeze covers all assets of an omnibus account."""
    rows = rows_over(books, EVERY_ASSET, omnibus)
    return any(row.all_hold or (row.holds and subject == omnibus) for _, subject, _, row in rows)
