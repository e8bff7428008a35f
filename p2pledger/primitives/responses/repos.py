"""Responses of the views ``repos`` and ``repo``. Amounts are in smallest units.

An amount of 2^64 - 1 means at least so much, and the line's ``next`` states the exact amount.
"""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass

EXTRA_COLLATERAL_MARKER = "; the collateral includes "
"""The phrase in ``RepoLine.next`` that introduces the additional collateral which a reorganisation has given a repo."""


@dataclass(frozen=True, slots=True)
class RepoLine:
    """A repo or a pledge. ``repurchase_price`` is the price on its repurchase date, or today's if it has no such
    date.
    """

    repo: bytes
    package: bytes
    kind: str
    status: str
    seller: bytes
    buyer: bytes
    asset: bytes
    decimals: int
    units: int
    money: bytes
    money_decimals: int
    cash: int
    rate: str
    start_day: int
    end_day: int
    repurchase_price: int
    income_to: str
    successors: tuple[bytes, ...]
    next: str


@dataclass(frozen=True, slots=True)
class MarginLine:
    """The margin that one side has pledged."""

    account: bytes
    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class DebtLine:
    """A debt under an agreement: income to pass on, or the remainder of a close-out."""

    payer: bytes
    asset: bytes
    decimals: int
    amount: int
    next: str


@dataclass(frozen=True, slots=True)
class AgreementLine:
    """A master agreement. ``debtor`` owes the margin that is ``called``, or owed the ``net_sum`` of a close-out."""

    agreement: bytes
    by: bytes
    other: bytes
    money: bytes
    money_decimals: int
    terms: str
    open_count: int
    debtor: bytes
    called: int
    deadline_ms: int
    net_sum: int
    margin: tuple[MarginLine, ...]
    debts: tuple[DebtLine, ...]
    next: str


@dataclass(frozen=True, slots=True)
class Repos:
    """Master agreements and their open repos, or one repo. ``more`` is where the next page begins, if there is one."""

    agreements: tuple[AgreementLine, ...]
    lines: tuple[RepoLine, ...]
    more: bytes
