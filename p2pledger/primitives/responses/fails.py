"""Responses of the views about settlement fails. Amounts are in smallest units."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class PenaltyLine:
    """The penalty for one business day of one late leg.

    ``status`` is pending (until the cut-off), unpriced, lapsed, owed or paid. ``rate`` is a text such as ``0.01%``, and
    counts for ``rate_days`` days. ``value`` is the quantity at the reference price.
    """

    instruction: bytes
    reference: str
    calendar: str
    day: int
    rate: str
    rate_days: int
    debtor: bytes
    creditor: bytes
    asset: bytes
    decimals: int
    quantity: int
    money: bytes
    money_decimals: int
    value: int
    amount: int
    paid: int
    status: str


@dataclass(frozen=True, slots=True)
class Penalties:
    """A page of the penalties that a party's ``accounts`` pay or receive.

    ``next`` is the next page's cursor, or empty.
    """

    accounts: tuple[bytes, ...]
    lines: tuple[PenaltyLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class PenaltyDetail:
    """A penalty with its ``cause``, fail or late_matching, and the reference that the listed party gave its side."""

    penalty: PenaltyLine
    cause: str
    own_reference: str


@dataclass(frozen=True, slots=True)
class PenaltyDetails:
    """Like ``Penalties``, with each penalty's cause and the party's own reference."""

    accounts: tuple[bytes, ...]
    lines: tuple[PenaltyDetail, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class CategoryLine:
    """A penalty category: its daily rate, and the securities that the market has assigned to it."""

    category: str
    rate: str
    cfi: str
    securities: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class FailRules:
    """A market's rules for settlement fails, as set by *set_fail_rules*."""

    calendar: str
    owner: bytes
    money: bytes
    publishers: tuple[bytes, ...]
    categories: tuple[CategoryLine, ...]
    cash_rate: str
    greatest_age: int
    buy_in_days: int
    retry_minutes: int
