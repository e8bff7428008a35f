"""Matching: pairs the two instructions for the same trade.

Each side instructs the terms as it understands them, and the fields below are compared.

    field         kind         mismatch    compares
    parties       mandatory    CMIS        by and counterparty, reversed
    securities    mandatory    DSEC        deliverer, receiver and asset of each securities leg
    quantities    mandatory    DQUA        the amounts of those legs
    cash          mandatory    DMON        deliverer, receiver and asset of each cash leg
    trade_day     mandatory    DTRD
    settle_day    mandatory    DDAT
    calendar      mandatory    DDAT        the calendar of both dates
    amounts       tolerance    DMON        the amounts of the cash legs: each may differ by the smaller of the two
                                           tolerances; the seller's amount prevails
    reference     optional     NMAT        only if both sides give one

Legs are compared as sorted lists, so their order is irrelevant.

``match_index.py`` finds the counterpart.

The core compares the same rows in the same way (``native/market/matching.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from operator import attrgetter
from typing import ClassVar, Final, Self

from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.names import AssetKind

MOST_COUNTERPARTS: Final = 256
"""The limit on counterparts, equal in all mandatory fields, among which the best is sought."""
MOST_NEIGHBOURS: Final = 32
"""The limit on the counterparty's waiting instructions that are compared field by field to name a mismatch."""


@dataclass(frozen=True, slots=True)
class MatchingField:
    """One compared field of ``Statement``; ``kind`` is mandatory, tolerance or optional."""

    name: str
    kind: str
    iso_reason: str


MATCHING_FIELDS: Final = (
    MatchingField("securities", "mandatory", "DSEC"),
    MatchingField("quantities", "mandatory", "DQUA"),
    MatchingField("cash", "mandatory", "DMON"),
    MatchingField("trade_day", "mandatory", "DTRD"),
    MatchingField("settle_day", "mandatory", "DDAT"),
    MatchingField("calendar", "mandatory", "DDAT"),
    MatchingField("amounts", "tolerance", "DMON"),
    MatchingField("reference", "optional", "NMAT"),
)
"""The compared fields, in the order in which a mismatch is reported."""
_mandatory_of: Final = attrgetter(*(field.name for field in MATCHING_FIELDS if field.kind == "mandatory"))


@dataclass(frozen=True, slots=True)
class Statement(TableRow):
    """The terms of one side's instruction that matching compares, in the table MATCHING.

    ``securities`` and ``cash`` are digests over (deliverer, receiver, asset) of the legs in securities and in money,
    sorted; ``quantities`` and ``amounts`` are in the same order.
    """

    table: ClassVar[Table] = Table.MATCHING

    by: bytes
    counterparty: bytes
    reference: str
    trade_day: int
    settle_day: int
    calendar: str
    tolerance: int
    securities: bytes
    quantities: tuple[int, ...]
    cash: bytes
    amounts: tuple[int, ...]

    @classmethod
    def of(
        cls,
        *,
        by: bytes,
        counterparty: bytes,
        reference: str,
        trade_day: int,
        settle_day: int,
        calendar: str,
        tolerance: int,
        legs: Iterable[tuple[Leg | LegRow, AssetKind]],
    ) -> Self:
        """Build a statement from an instruction's terms, and its legs with the kinds of their assets."""
        rows = sorted([(kind, leg.giver, leg.taker, leg.asset, leg.amount) for leg, kind in legs])
        sides, amounts = [], []
        for wanted in (AssetKind.SECURITY, AssetKind.MONEY):
            sides.append(_digest(tuple([row[1:4] for row in rows if row[0] is wanted])))
            amounts.append(tuple([row[4] for row in rows if row[0] is wanted]))
        return cls(
            by,
            counterparty,
            reference,
            trade_day,
            settle_day,
            calendar,
            tolerance,
            sides[0],
            amounts[0],
            sides[1],
            amounts[1],
        )

    def exact_digest(self, *, reverse: bool = False) -> bytes:
        """Return the digest of all mandatory fields. With ``reverse``, return the one that the counterpart has."""
        return _digest((*self._sides(reverse), *_mandatory_of(self)))

    def terms_digest(self) -> bytes:
        """Return the digest of the mandatory fields without the parties, which is the same for both sides."""
        return _digest(_mandatory_of(self))

    def parties_digest(self, *, reverse: bool = False) -> bytes:
        """Return the digest of the two parties alone."""
        return _digest(self._sides(reverse))

    def digests(self, *, reverse: bool = False) -> tuple[bytes, bytes]:
        """Return ``exact_digest`` and ``parties_digest``."""
        return self.exact_digest(reverse=reverse), self.parties_digest(reverse=reverse)

    def _sides(self, reverse: bool) -> tuple[bytes, bytes]:
        return (self.counterparty, self.by) if reverse else (self.by, self.counterparty)

    def agrees(self, other: Statement, name: str) -> bool:
        """Return whether the other side's value of a field is equal, or within the tolerance."""
        if name == "amounts":
            most = min(self.tolerance, other.tolerance)
            if len(self.amounts) != len(other.amounts):
                return False
            return all(abs(one - two) <= most for one, two in zip(self.amounts, other.amounts, strict=True))
        mine, theirs = getattr(self, name), getattr(other, name)
        if name == "reference" and not (mine and theirs):
            return True
        return bool(mine == theirs)


@lru_cache(maxsize=16)  # One operation asks for the same few digests several times.
def _digest(values: tuple[object, ...]) -> bytes:
    return tagged_hash(MATCHING_TAG, encode(values))
