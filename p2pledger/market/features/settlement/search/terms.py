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
    accounts      optional     NMAT        each account of the principal legs that both sides state
    charges       optional     DMON        each charge that a side states for another payer

Charges are no part of the other fields. Before rules version 9 there are no charges, and no accounts are compared.

Legs are compared as sorted lists, so their order is irrelevant.

``match_index.py`` finds the counterpart.

The core compares the same rows in the same way (``native/market/matching.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Annotated, ClassVar, Final, Self

from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.schema.schemas import since

ACCOUNT_BYTES: Final = 16
UNSTATED: Final = bytes(ACCOUNT_BYTES)
MAX_COUNTERPARTS: Final = 256
"""The limit on counterparts, equal in all mandatory fields, among which the best is sought."""
MAX_NEIGHBOURS: Final = 32
"""The limit on the counterparty's waiting instructions that are compared field by field to name a mismatch."""


@dataclass(frozen=True, slots=True)
class MatchingField:
    """One compared field of ``Statement``; ``kind`` is mandatory, tolerance or optional."""

    name: str
    kind: str
    iso_reason: str

    @property
    def reported_reason(self) -> str:
        """The code that readers see. Rows store NMAT where ISO 20022 has a more exact one."""
        return {"reference": "IIND", "accounts": "SAFE"}.get(self.name, self.iso_reason)


MATCHING_FIELDS: Final = (
    MatchingField("securities", "mandatory", "DSEC"),
    MatchingField("quantities", "mandatory", "DQUA"),
    MatchingField("cash", "mandatory", "DMON"),
    MatchingField("trade_day", "mandatory", "DTRD"),
    MatchingField("settle_day", "mandatory", "DDAT"),
    MatchingField("calendar", "mandatory", "DDAT"),
    MatchingField("amounts", "tolerance", "DMON"),
    MatchingField("reference", "optional", "NMAT"),
    MatchingField("accounts", "optional", "NMAT"),
    MatchingField("charges", "optional", "DMON"),
)
"""The compared fields, in the order in which a mismatch is reported."""
_LEG_ORDER: Final = attrgetter("giver", "taker", "asset", "amount")
_mandatory_of: Final = attrgetter(*(field.name for field in MATCHING_FIELDS if field.kind == "mandatory"))
_NOT_MANDATORY: Final = tuple(field.name for field in MATCHING_FIELDS if field.kind != "mandatory")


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
    accounts: Annotated[bytes, since(9)] = b""
    """The first bytes of the deliverer and the receiver of each sorted principal leg, or zeros if it is not stated."""
    charges: Annotated[tuple[LegRow, ...], since(9)] = ()
    """The charges by firm, sorted."""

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

    @property
    def stated_accounts(self) -> list[bytes]:
        return [self.accounts[at : at + ACCOUNT_BYTES] for at in range(0, len(self.accounts), ACCOUNT_BYTES)]

    def _pays_all_but(self, numbers: Iterable[int]) -> bool:
        return all(self.charges[at].giver == self.by for at in set(range(len(self.charges))).difference(numbers))

    def matches(self, other: Statement) -> bool:
        """Return whether the other side agrees in all ``MATCHING_FIELDS``."""
        return _mandatory_of(self) == _mandatory_of(other) and all(self.agrees(other, name) for name in _NOT_MANDATORY)

    def agrees(self, other: Statement, name: str) -> bool:
        """Return whether the other side's value of a field is equal, or within the tolerance."""
        mine, theirs = getattr(self, name), getattr(other, name)
        if mine == theirs:
            return True
        if name == "accounts":
            for at in range(0, min(len(mine), len(theirs)), ACCOUNT_BYTES):
                one, two = mine[at : at + ACCOUNT_BYTES], theirs[at : at + ACCOUNT_BYTES]
                if one != two and UNSTATED not in (one, two):
                    return False
            return True
        most = min(self.tolerance, other.tolerance)
        if name == "charges":
            common = _common_charges(mine, theirs, most)
            return self._pays_all_but(common.keys()) and other._pays_all_but(common.values())
        if name == "amounts":
            amounts = zip(mine, theirs, strict=False)
            return len(mine) == len(theirs) and all(abs(one - two) <= most for one, two in amounts)
        return name == "reference" and not (mine and theirs)


def sorted_numbers(legs: Sequence[LegRow], *, is_charge: bool = False) -> list[int]:
    """Return the numbers of the principal legs, or of the charges, in the order in which they are compared."""
    ranked = sorted([(_LEG_ORDER(leg), at) for at, leg in enumerate(legs) if leg.is_charge == is_charge])
    return [at for _, at in ranked]


def corresponding_legs(ours: Sequence[LegRow], theirs: Sequence[LegRow], tolerance: int) -> dict[int, int]:
    """Map the numbers of an instruction's legs, by firm, to those of one that agrees. One-sided charges have none."""
    numbers = dict(zip(sorted_numbers(ours), sorted_numbers(theirs), strict=True))
    left, right = sorted_numbers(ours, is_charge=True), sorted_numbers(theirs, is_charge=True)
    common = _common_charges([ours[at] for at in left], [theirs[at] for at in right], tolerance)
    return numbers | {left[one]: right[other] for one, other in common.items()}


def _common_charges(ours: Sequence[LegRow], theirs: Sequence[LegRow], tolerance: int) -> dict[int, int]:
    """Merge two sorted lists of charges. Return the positions of those that both have, within the tolerance."""
    common, at, other_at = {}, 0, 0
    while at < len(ours) and other_at < len(theirs):
        one, other = _LEG_ORDER(ours[at]), _LEG_ORDER(theirs[other_at])
        if one[:3] == other[:3] and abs(one[3] - other[3]) <= tolerance:
            common[at] = other_at
            at, other_at = at + 1, other_at + 1
        elif one < other:
            at += 1
        else:
            other_at += 1
    return common


@lru_cache(maxsize=16)  # One operation asks for the same few digests several times.
def _digest(values: tuple[object, ...]) -> bytes:
    return tagged_hash(MATCHING_TAG, encode(values))
