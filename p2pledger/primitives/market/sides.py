"""Builds a firm's side of a trade. Imports, FIX, ISO 20022, commands, the library and the desk all use it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import sha256

from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.market.calendars import CashTolerance
from p2pledger.primitives.market.instructions import (
    Instruct,
    Leg,
    LegLabel,
    Origin,
    normalise_reference,
    own_reference_salt,
)


def build_side(
    by: bytes,
    counterparty: bytes,
    legs: Sequence[Leg],
    *,
    own_reference: str,
    common_reference: str,
    trade_day: int,
    settle_day: int,
    calendar: str,
    money: bytes,
    market_tolerances: Iterable[CashTolerance],
    tolerance: int | None = None,
    salt: bytes = b"",
    venue: bytes = b"",
    otc: bool = False,
    labels: Sequence[LegLabel] = (),
) -> Instruct:
    """Return the instruction of one booking.

    Its cash tolerance is ``tolerance``, or else the market's for ``money``, or else zero. ``money`` is empty if the
    legs have none or several, since one tolerance cannot serve two currencies.

    ``salt`` gives the own reference a narrower scope than its account, such as a FIX session or a day. ``venue`` or
    ``otc`` states the place of trade, and needs rules version 9. ``labels`` mark the legs, and need version 10.
    """
    if tolerance is None:
        tolerance = next((each.amount for each in market_tolerances if each.asset == money), 0)
    salt = salt or own_reference_salt(own_reference)
    terms = common_reference, trade_day, settle_day, calendar, tolerance
    details = own_reference, venue, otc, tuple(labels)
    return Instruct(by, salt, Origin.PARTY, counterparty, *terms, len(legs), tuple(legs), *details)


def daily_salt(by: bytes, own_reference: str, trade_day: int) -> bytes:
    """Return the salt that an import gives a sender's own reference which restarts each day."""
    return _import_salt("side", by, _import_salt("trade", normalise_reference(own_reference).casefold(), trade_day))


def _import_salt(*key: Value) -> bytes:
    return sha256(b"p2pledger import\0" + encode(key)).digest()[:16]
