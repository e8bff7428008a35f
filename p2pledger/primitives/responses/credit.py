"""Responses about credit limits, committed positions and pre-trade checks (docs/market/credit-limits.md)."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.queries import Reply

MAX_CHECKS: Final = 256
"""The maximum number of pre-trade checks in one call."""


class CheckVerdict(IntEnum):
    """Whether an account can deliver an amount at a venue, or why not."""

    OK = 0
    HOLDING = 1
    COMMITMENT = 2
    CREDIT_LINE = 3
    VENUE_LIMIT = 4
    RESTRICTED = 5
    NOT_AUTHORISED = 6
    VENUE_OFF = 7
    UNKNOWN = 8


@dataclass(frozen=True, slots=True)
class ChecksAnswer(Reply):
    """The results of pre-trade checks at a height, in the order in which they were requested."""

    height: int
    verdicts: bytes
    """The ``CheckVerdict`` of each check, in one byte."""
    amounts: bytes
    """The ``available`` amount of each check, in eight bytes, big-endian."""

    @property
    def available(self) -> tuple[int, ...]:
        """The largest amount that would pass, for each check."""
        return struct.unpack(f">{len(self.verdicts)}Q", self.amounts)


@dataclass(frozen=True, slots=True)
class LimitLine:
    """One limit or committed position. Amounts are in smallest units."""

    kind: str
    """The kind of line: credit, venue, counterparty, trust or committed."""
    account: bytes
    grantor: bytes
    """The grantor of a limit, or the venue of a committed position."""
    asset: bytes
    decimals: int
    is_active: bool
    limit: int
    """The limit, or the units that a committed position sets aside."""
    used: int
    """The amount that open trades use."""
    available: int
    """The amount that is available for new trades."""
    peak: int
    """The highest amount that was ever in use at one time."""
    freed: int
    """The total that trades have used and since released."""
    reserved: int = 0
    """The part of ``available`` that the venue has reserved."""
    ends_ms: int = 0


@dataclass(frozen=True, slots=True)
class Limits:
    """A page of limits and committed positions."""

    lines: tuple[LimitLine, ...]
    next: bytes
    """The cursor to pass as ``after`` for the next page; empty on the last page."""
