"""The operations of the exchange: order books whose match is the settlement (docs/market/exchange.md).

A *trading order* is a bid or an ask. Regulatory orders are in ``orders.py``.
"""

from __future__ import annotations

from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, AssetName, Price, Rate, Reference, Salt, TimeOfDay
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, SchemaRecord, within
from p2pledger.primitives.text.rates import NO_RATE

MAX_SYMBOL_BYTES: Final = 16
MAX_REFERENCE_BYTES: Final = 64


class Side(IntEnum):
    """The side of a trading order."""

    BUY = 0
    SELL = 1

    @property
    def opposite(self) -> Side:
        return Side(1 - self)


class TimeInForce(IntEnum):
    """How long a trading order stays in the book."""

    DAY = 0
    """The order stays until the book closes."""
    GTC = 1
    """Good till cancelled."""
    IOC = 2
    """Immediate or cancel. In a call phase the order waits for the auction."""
    FOK = 3
    """Fill or kill: the order is refused unless it fills completely at once."""


class SelfTradePolicy(IntEnum):
    """Which trading order is cancelled when two orders of one party would match. The newer order's policy applies."""

    CANCEL_INCOMING = 0
    CANCEL_RESTING = 1


class AuctionRule(IntEnum):
    """How an auction chooses among prices with equal volume and surplus."""

    SHANGHAI = 0
    """The midpoint of the tied prices, rounded half up to the tick (Trading Rules of the Shanghai Stock Exchange,
    3.5.2).
    """
    XETRA = 1
    """The limit price nearest to the last price, the higher on a tie (Xetra Market Model Equities, release 14)."""


class BookPhase(IntEnum):
    """The trading phase of an order book. When a call phase ends, its auction runs."""

    CLOSED = 0
    CONTINUOUS = 1
    CALL = 2
    """Orders are collected for an auction."""
    LOCKED_CALL = 3
    """Orders are collected for an auction, and cannot be cancelled or replaced."""
    BATCH = 4
    """The orders of each block meet in an auction at the start of the next."""
    DELISTED = 5

    @property
    def is_call(self) -> bool:
        return self in (BookPhase.CALL, BookPhase.LOCKED_CALL)


class TradingOrderStatus(IntEnum):
    """Whether a trading order is open, or how it ended. One that was cancelled or expired may have filled in part."""

    OPEN = 0
    FILLED = 1
    CANCELLED = 2
    EXPIRED = 3
    REPLACED = 4


def book_id(venue: bytes, symbol: str) -> bytes:
    """Return the identifier of a venue's book."""
    return object_id(SetBook.code, venue, symbol.encode().ljust(MAX_SYMBOL_BYTES, b"\0"))


@dataclass(frozen=True, slots=True)
class PhaseChange(SchemaRecord):
    """An entry of a book's timetable."""

    minute: TimeOfDay
    """The local time on each business day."""
    phase: BookPhase
    """The phase that begins then."""


_RUNNING_BOOKS_ARTICLE: Final = ArticleTerms(28, "venues run their order books", roles=(Role.VENUE,))
_HALTING_BOOKS_ARTICLE: Final = ArticleTerms(
    29, "venues and their successors halt and close books", roles=(Role.VENUE, Role.DEPOSITORY)
)


@dataclass(frozen=True, slots=True)
class SetBook(Operation):
    """Lists a security in a venue's order book, or changes the book's terms."""

    code: ClassVar[int] = 161
    rules_version: ClassVar[int] = 5
    article = _RUNNING_BOOKS_ARTICLE
    command = Command("book set", "As a venue, list a security or change a book's terms.", after="trades")
    amends = Amends(key=("venue", "symbol"), own=("reference_price",), lists=("timetable",))

    venue: Account
    """The venue that runs the book."""
    symbol: Annotated[str, within(1, MAX_SYMBOL_BYTES)]
    """The book's name at this venue: letters, digits and any of . - _ /"""
    security: AssetName
    """The security that is traded."""
    money: AssetName
    """The money in which the security is paid."""
    tick: Price
    """The tick size. Every price is a multiple of it."""
    lot: Annotated[int, fields.Amount("lot", of="security")]
    """The lot size. Every quantity is a multiple of it. One lot at one tick must be a whole amount of the money's
    smallest unit.
    """
    buy_lot: Annotated[int, fields.Amount("buy_lot", of="security", zero="none")] = 0
    """A larger lot for buy orders only."""
    quoted_per: Annotated[int, within(1, 1_000_000)] = 1
    """The whole units for which a price is quoted: 100 for a bond that is quoted in percent. A new book must
    state it for a bond, unless the bond's face value is from 20 to 500.
    """
    reference_price: Price = 0
    """The previous closing price. 0 keeps the current value. Each close sets it to the last price."""
    price_limit: Rate = NO_RATE
    """How far prices may be from the reference price, such as 10%. 0% sets no limit."""
    auction_rule: AuctionRule = AuctionRule.SHANGHAI
    """How an auction chooses its price."""
    members_only: bool = False
    """Whether only parties that the venue has admitted may trade."""
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar that the timetable follows. Commands and the library default to the calendar of the security's
    register. With an empty one, the timetable runs every day, in UTC.
    """
    timetable: Annotated[tuple[PhaseChange, ...], within(0, 16), ASCENDING] = ()
    """The phases of a business day. Without a timetable a new book trades continuously."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""

    @property
    def id(self) -> bytes:
        """The identifier of the book."""
        return book_id(self.venue, self.symbol)


@dataclass(frozen=True, slots=True)
class SetBookPhase(Operation):
    """Moves a book into another trading phase, until the next entry of its timetable."""

    code: ClassVar[int] = 162
    rules_version: ClassVar[int] = 5
    article = _HALTING_BOOKS_ARTICLE
    command = Command("tx raw set-book-phase", "See 'book phase'.")
    work = Work(1_500)
    winds_down = True

    by: Account
    """The book's venue."""
    book: Reference
    """The book."""
    phase: BookPhase
    """The new phase. The end of a call runs its auction, a close ends day orders, and delisting ends all."""


@dataclass(frozen=True, slots=True)
class HaltBook(Operation):
    """Halts or resumes trading in a book. Orders stay during a halt, and can be cancelled."""

    code: ClassVar[int] = 163
    rules_version: ClassVar[int] = 5
    article = _HALTING_BOOKS_ARTICLE
    command = Command("tx raw halt-book", "See 'book halt'.")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True

    by: Account
    """The book's venue."""
    book: Reference
    """The book."""
    on: bool
    """Whether the book is halted."""
    reason: Annotated[str, within(0, 64)] = ""
    """Why the book is halted. Everybody can read this text."""


@dataclass(frozen=True, slots=True)
class AdmitTrader(Operation):
    """Admits a party to a venue's members-only books, or ends its membership."""

    code: ClassVar[int] = 164
    rules_version: ClassVar[int] = 5
    article = _RUNNING_BOOKS_ARTICLE
    command = Command("book admit", "Admit a party to a venue's books, or end that.", after="resume")
    work = Work(1_500)

    venue: Account
    """The venue."""
    party: Account
    """The party, with all its accounts."""
    on: bool
    """Whether the party is a member."""


@dataclass(frozen=True, slots=True)
class EnterTradingOrder(Operation):
    """Enters a bid or an ask into a book, and reserves its money or units. Each fill settles at once."""

    code: ClassVar[int] = 165
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(30, "owners enter trading orders")
    command = Command("tx raw enter-trading-order", "See 'book buy'.")
    work = Work(3_000)
    revised_work = MappingProxyType({Gate.SIMPLE_DEALINGS: Work(6_000)})
    refers_to: ClassVar = {"replaces": "trading_order"}

    by: Account
    """The account that trades; or the book's venue, if `account` has authorised it."""
    salt: Salt
    book: Reference
    """The book."""
    side: Side
    """Whether the order buys or sells."""
    quantity: Annotated[int, fields.Quantity("quantity")]
    """The quantity of the security. If the order replaces another, this includes the quantity already filled."""
    price: Price
    """The limit price, or the worst price for a market order. With 0, a market order is bounded by the book's price
    limit, and is refused if there is none.
    """
    time_in_force: TimeInForce = TimeInForce.DAY
    """How long the order stays in the book. A market order is ioc or fok."""
    expires_ms: Annotated[int, fields.TimeMs("expires_ms", zero="never")] = 0
    """The last moment at which the order can trade."""
    self_trade: SelfTradePolicy = SelfTradePolicy.CANCEL_INCOMING
    """Which order is cancelled if this order would match an older one of the same party."""
    reference: Annotated[str, within(0, MAX_REFERENCE_BYTES)] = ""
    """The trader's own reference, such as a ClOrdID. A new order that repeats it with the same book, side, quantity
    and price is refused, until the end of the UTC day after the first one's end.
    """
    account: Annotated[Account, OPTIONAL] = b""
    """The account that trades, if the venue signs for it."""
    replaces: Annotated[Reference, OPTIONAL] = b""
    """An open order that this one replaces. The time priority is kept if the price stays and the quantity does not
    grow.
    """

    @property
    def id(self) -> bytes:
        """The identifier of the trading order."""
        return object_id(self.code, self.by, self.salt)


@dataclass(frozen=True, slots=True)
class CancelTradingOrder(Operation):
    """Cancels the rest of a trading order, and releases its money or units."""

    code: ClassVar[int] = 166
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(31, "owners and venues cancel trading orders", fixed=True)
    command = Command("tx raw cancel-trading-order", "See 'book cancel'.")
    work = Work(1_500)
    runs_in_stop = True
    winds_down = True
    refers_to: ClassVar = {"order": "trading_order"}

    by: Account
    """The order's account, or the book's venue."""
    order: Reference
    """The trading order."""


TRADING_OPERATIONS: Final = (SetBook, SetBookPhase, HaltBook, AdmitTrader, EnterTradingOrder, CancelTradingOrder)
