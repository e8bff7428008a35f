"""Responses of the views of RSCoin."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.rscoin import MintetteAddress, NoteRoot


@dataclass(frozen=True, slots=True)
class MintetteLine:
    """A mintette of a scheme. ``offence`` is empty unless it was expelled."""

    key: bytes
    offence: str


@dataclass(frozen=True, slots=True)
class RscoinScheme:
    """The state of a money's RSCoin notes in the current period.

    ``entries`` counts the issues and redemptions on the ledger. ``total`` is the sum of the notes at the period's
    start, and reflects the first ``included`` of those entries. ``reserve`` is the locked money now. ``named`` lists
    the current mintettes, then the latest expelled ones. ``ends_ms`` is 0 unless the bank has given notice of the end.
    A scheme that has ended has no ``mintettes``.
    """

    asset: bytes
    central_bank: bytes
    period: int
    opened_ms: int
    mintettes: tuple[MintetteAddress, ...]
    roots: tuple[NoteRoot, ...]
    entries: int
    included: int
    named: tuple[MintetteLine, ...]
    decimals: int
    total: int
    reserve: int
    ends_ms: int


@dataclass(frozen=True, slots=True)
class RscoinMoney:
    asset: bytes


@dataclass(frozen=True, slots=True)
class RscoinMonies:
    """The base monies that have an open scheme."""

    lines: tuple[RscoinMoney, ...]


@dataclass(frozen=True, slots=True)
class RscoinEntry:
    """An issue or a redemption of one note."""

    number: int
    is_issue: bool
    note: bytes
    owner: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class RscoinEntries:
    """A page of consecutive RSCoin issues and redemptions. The page after the last one is empty."""

    lines: tuple[RscoinEntry, ...]


@dataclass(frozen=True, slots=True)
class RscoinRedemption:
    """Why an account cannot receive the money of a redeemed note now: a reason and the refusing rule.

    Both are empty if it can.
    """

    reason: str
    rule: str
