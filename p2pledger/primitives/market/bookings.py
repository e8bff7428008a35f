"""A firm's booking of a deal for both sides. The rules are in ``bookings/rules.py``."""

from __future__ import annotations

from collections.abc import Container, Sequence
from struct import Struct
from typing import Annotated, ClassVar, Final, NamedTuple

from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import Instruct, Leg
from p2pledger.primitives.schema.field_types import Account, Day, Digest
from p2pledger.primitives.schema.properties import Command
from p2pledger.primitives.schema.schemas import Operation, within

PREFIX_BYTES: Final = 8
MAX_LIST_BYTES: Final = 1_024 * PREFIX_BYTES
TERMS_BYTES: Final = 15
LIST_RECORD: Final = Struct(f">B{TERMS_BYTES}s{PREFIX_BYTES}sQ")
"""A trade in a list: its kind of record, the first bytes of its terms' digest and of its identifier, and its cash."""
BOOKED, UNATTRIBUTED, MARKS = 1, 2, 3
"""The kinds of record: the lister's booking, a trade from a file without a party, and marks that only imports read."""


def booking_digest(*values: Value) -> bytes:
    return tagged_hash(MATCHING_TAG, encode(("booking", *values)))


class DealTerms(NamedTuple):
    """The terms by which two bookings are compared: the cash amount, and a digest of those that must be equal."""

    digest: bytes
    cash: int = 0


def trade_terms(trade_day: int, settle_day: int, legs: Sequence[Leg], moneys: Container[bytes]) -> DealTerms:
    """Return a trade's terms. The legs name firms, in any order. Only a single payment counts as its cash amount."""
    payments = [leg for leg in legs if leg.asset in moneys]
    payment = payments[0] if len(payments) == 1 else None
    movements = sorted((leg.giver, leg.taker, leg.asset, 0 if leg is payment else leg.amount) for leg in legs)
    digest = booking_digest(Instruct.code, trade_day, settle_day, tuple(movements))
    return DealTerms(digest, payment.amount if payment else 0)


@dataclass(frozen=True, slots=True)
class ListBookedTrades(Operation):
    """Records whose books some trades come from, if they are entered for both sides without a posted draft."""

    code: ClassVar[int] = 143
    rules_version: ClassVar[int] = 8
    article = Instruct.article
    command = Command("tx raw list-booked-trades", "See 'import'.", after="decline-draft")

    by: Account
    """An account of the firm that books the trades."""
    other: Account
    """An account of its counterparty."""
    first_day: Day
    """The earliest trade date."""
    last_day: Day
    """The latest settlement date."""
    prefixes: Annotated[bytes, within(PREFIX_BYTES, MAX_LIST_BYTES)]
    """Prefixes of the trades' identifiers and terms, in the format of ``import``."""


@dataclass(frozen=True, slots=True)
class PairBooking(Operation):
    """States that a deal which the other firm has booked is in this firm's books too. Equal terms are then new."""

    code: ClassVar[int] = 144
    rules_version: ClassVar[int] = 8
    article = Instruct.article
    command = Command("tx raw pair-booking", "See 'import'.")

    booking: Digest
    """The other firm's booking, from the view ``unpaired_bookings``."""
    by: Account
    """An account of the firm that has not booked the deal yet."""


BOOKING_OPERATIONS: Final = (ListBookedTrades, PairBooking)
