"""The responses with which a firm compares its books with the ledger."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.views import LegLine


@dataclass(frozen=True, slots=True)
class UnpairedBookingLine:
    """A deal that only ``firm`` has booked. ``draft`` is empty once it is executed.

    ``terms`` is the digest of its terms other than ``cash``. ``warning`` names a similar booking of the other firm.
    """

    id: bytes
    firm: bytes
    deal: bytes
    reference: str
    terms: bytes
    draft: bytes
    is_separate: bool
    cash: int
    warning: str


@dataclass(frozen=True, slots=True)
class BookingWarning:
    """A deal that may be booked already.

    ``sentence`` names the firm's similar booking, and ``equal`` says where equal terms are. One of them may be empty.
    ``is_unattributed``: an equal open deal is no firm's booking, and this one was not posted as separate.
    """

    deal: bytes
    sentence: str
    equal: str
    is_unattributed: bool


@dataclass(frozen=True, slots=True)
class BookingWarnings:
    """The warnings about the deals of a draft."""

    lines: tuple[BookingWarning, ...]


@dataclass(frozen=True, slots=True)
class UnpairedBookings:
    """A page of the deals that other firms have booked with a firm."""

    lines: tuple[UnpairedBookingLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class BookedTradeList:
    """Some trades that ``firm`` has booked without a draft, as it listed them at ``height``."""

    id: bytes
    firm: bytes
    prefixes: bytes
    height: int


@dataclass(frozen=True, slots=True)
class BookedTradeLists:
    """A page of lists of booked trades."""

    lines: tuple[BookedTradeList, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class FirmTradeLine:
    """A firm's own instruction, or another's on which it has no booking. Its legs name firms instead of accounts.

    ``source`` is ``own``, ``counterparty`` or ``venue``. ``status`` is ``unmatched``, ``matched`` or ``settled``.
    ``trade`` is the instruction whose legs settle. Its ``piece_count`` parts and allocations may have lines too.
    ``is_unattributed``: it entered for both sides before rules version 8, so either firm may have booked it.
    If its agreed legs are lost, ``has_other_assets`` says that it was transformed, and ``has_other_amounts`` that
    ``legs`` may lack its settled parts.
    """

    id: bytes
    by: bytes
    source: str
    status: str
    own_reference: str
    reference: str
    trade_day: int
    settle_day: int
    calendar: str
    legs: tuple[LegLine, ...]
    trade: bytes
    piece_count: int
    is_unattributed: bool
    has_other_assets: bool
    has_other_amounts: bool


@dataclass(frozen=True, slots=True)
class FirmTrades:
    """A page of a firm's trades, by identifier."""

    lines: tuple[FirmTradeLine, ...]
    next: bytes
