"""The operations of the over-the-counter board. Rules: ``features/board/rules.py``; guide: docs/market/otc-board.md.

A *posting* is an indication of interest, a request for quotes or a firm quote.
"""

from __future__ import annotations

from math import gcd, lcm
from typing import Annotated, Any, ClassVar, Final

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Price, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, within
from p2pledger.primitives.text.prices import PRICE_DECIMALS

MAX_DEALERS: Final = 32
"""The maximum number of dealers in one request, and of open negotiations on one indication or request."""


def _posting_id(posting: Posting) -> bytes:
    """Return a posting's identifier. It covers all terms, so a quote cannot be swapped for a worse one."""
    return object_id(posting.code, posting.by, encode(posting.values()))


_NEGOTIATING_ARTICLE: Final = ArticleTerms(41, "owners negotiate on the board")


@dataclass(frozen=True, slots=True)
class PostIndication(Operation):
    """Publishes an indication of interest to buy or sell. It is not binding, and reserves nothing."""

    code: ClassVar[int] = 170
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board indicate", "Post an indication of interest.", after="negotiations")

    by: Account
    """The account that would trade."""
    salt: Salt
    side: Side
    """The side that `by` would take."""
    security: AssetName
    """The security to trade."""
    quantity: Amount
    """The quantity of the security."""
    money: AssetName
    """The money in which the security would be paid."""
    expires_ms: TimeMs
    """The last moment at which the indication can be answered, within 31 days."""
    price: Price = 0
    """An indicative price of one unit; 0 for none."""

    @property
    def id(self) -> bytes:
        """The identifier of the posting that this operation creates."""
        return _posting_id(self)


@dataclass(frozen=True, slots=True)
class RequestQuotes(Operation):
    """Asks named dealers, or everybody, for firm quotes. It is not binding, and reserves nothing."""

    code: ClassVar[int] = 171
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board request", "Ask dealers, or everybody, for quotes.")

    by: Account
    """The account that would trade."""
    salt: Salt
    side: Side
    """The side that `by` would take."""
    security: AssetName
    """The security to trade."""
    quantity: Amount
    """The quantity of the security."""
    money: AssetName
    """The money in which the security would be paid."""
    expires_ms: TimeMs
    """The last moment at which the request can be answered, within 31 days."""
    dealers: Annotated[tuple[Account, ...], within(0, MAX_DEALERS), ASCENDING] = ()
    """The parties or accounts that are asked. Omit them to ask everybody."""

    @property
    def id(self) -> bytes:
        """The identifier of the posting that this operation creates."""
        return _posting_id(self)


@dataclass(frozen=True, slots=True)
class SendQuote(Operation):
    """Answers a posting with a firm quote, and reserves its securities or money.

    An answer to a quote is a counter-offer, and ends that quote.
    """

    code: ClassVar[int] = 172
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board quote", "Answer with a firm quote or a counter-offer.")
    refers_to: ClassVar = {"answers": "posting"}

    by: Account
    """The account that trades if the quote is accepted."""
    salt: Salt
    answers: Reference
    """The indication, request or quote that this quote answers. Only that posting's author can accept."""
    side: Side
    """The side that `by` takes, which is opposite to that of the answered posting."""
    security: AssetName
    """The security of the answered posting."""
    quantity: Amount
    """The quantity of the security."""
    price: Price
    """The price of one unit."""
    money: AssetName
    """The money of the answered posting."""
    expires_ms: TimeMs
    """The last moment at which the quote can be accepted, within 31 days."""
    lot: Annotated[int, f.Amount("lot", of="security", zero="any")] = 0
    """The quote can be accepted in multiples of this quantity. Give the whole quantity for all or nothing."""

    @property
    def id(self) -> bytes:
        """The identifier of the posting that this operation creates, and of its standing offer."""
        return _posting_id(self)

    def offer(self, security_decimals: int, money_decimals: int, taker: bytes = b"") -> PlaceOffer:
        """Return the standing offer that backs this quote.

        The offer's lot is the smallest multiple of ``lot`` whose value needs no rounding. If it does not divide
        ``quantity``, the ledger refuses the quote.
        """
        numerator, denominator = self.price * 10**money_decimals, 10 ** (PRICE_DECIMALS + security_decimals)
        lot = lcm(self.lot or 1, denominator // gcd(numerator, denominator))
        securities, money = (self.security, lot), (self.money, lot * numerator // denominator)
        gives, takes = (securities, money) if self.side is Side.SELL else (money, securities)
        lots = self.quantity // lot
        return PlaceOffer(self.by, self.salt, gives[0], gives[1], takes[0], takes[1], lots, self.expires_ms, taker)


@dataclass(frozen=True, slots=True)
class AcceptQuote(Operation):
    """Accepts a firm quote, wholly or in part. The securities and the money are exchanged at once."""

    code: ClassVar[int] = 173
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board accept", "Accept a quote, and settle it.")
    refers_to: ClassVar = {"quote": "posting"}

    by: Account
    """The account to which the quote is addressed."""
    quote: Reference
    security: AssetName
    """The security of the quote."""
    quantity: Amount
    """The quantity to trade: a multiple of the quote's lot."""

    @property
    def offer(self) -> bytes:
        """The identifier of the quote's standing offer."""
        return self.quote

    def lots_of(self, offer: Any) -> int:
        """Return the quantity in lots of the quote's standing offer, given as its operation or its row."""
        return int(self.quantity // (offer.gives_amount if offer.gives == self.security else offer.takes_amount))


@dataclass(frozen=True, slots=True)
class DeclinePosting(Operation):
    """Declines a quote, which ends it, or a request that names the sender as a dealer."""

    code: ClassVar[int] = 174
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board decline", "Decline a request or a quote.")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The account to which the posting is addressed."""
    posting: Reference


@dataclass(frozen=True, slots=True)
class WithdrawPosting(Operation):
    """Withdraws an indication, a request or the rest of a quote. Quotes that answer it stay firm."""

    code: ClassVar[int] = 175
    rules_version: ClassVar[int] = 5
    article = _NEGOTIATING_ARTICLE
    command = Command("market board withdraw", "Withdraw your own posting.")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The author of the posting."""
    posting: Reference


Posting = PostIndication | RequestQuotes | SendQuote

BOARD_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    PostIndication, RequestQuotes, SendQuote, AcceptQuote, DeclinePosting, WithdrawPosting,
)  # fmt: skip
