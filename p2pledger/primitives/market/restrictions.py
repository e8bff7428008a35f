"""The operations of transfer restrictions. Rules: ``features/restrictions/``; guide: docs/market/restrictions.md.

The rights follow a shareholders' agreement. A *founder* is bound by the tag-along. The *company* is the issuer's party.
Every other holder is an *investor*.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Price, Rate, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, within, zero_is
from p2pledger.primitives.text.rates import NO_RATE

MAX_FOUNDERS: Final = 128
MAX_REPRESENTATIVES: Final = 12
MAX_PERIOD_DAYS: Final = 90
"""The maximum number of days that the company or the investors may be given to decide on a sale."""

_Representatives = Annotated[tuple[Account, ...], within(0, MAX_REPRESENTATIVES), ASCENDING]
_Days = Annotated[int, within(1, MAX_PERIOD_DAYS)]


_SELLING_ARTICLE: Final = ArticleTerms(42, "companies restrict their shares, and holders sell them")
_RIGHTS_IN_SALES_ARTICLE: Final = ArticleTerms(43, "companies and holders exercise their rights in a sale", fixed=True)


@dataclass(frozen=True, slots=True)
class RestrictTransfers(Operation):
    """Restricts a share, so that it changes hands only by a sale or a drag-along under these terms; or amends them.

    The company signs. So does the depository, unless the present terms name representatives: then these approve.
    """

    code: ClassVar[int] = 190
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company restrictions set", "Restrict a share, or amend its terms.")
    amends = Amends(
        key=("asset",),
        own=("by", "approvers"),
        depends=(("floor_price", "money"),),
        lists=("founders", "representatives"),
    )

    by: Account
    """An account of the company."""
    asset: AssetName
    money: AssetName
    """The money in which sales are paid, and in which the floor price is stated."""
    founders: Annotated[tuple[Account, ...], within(0, MAX_FOUNDERS), ASCENDING] = ()
    """The holders who are founders rather than investors. The named buyer in a founder's sale becomes a founder too."""
    representatives: _Representatives = ()
    """The investors' representatives, without whom these terms cannot be amended or lifted."""
    threshold: Annotated[int, within(0, MAX_REPRESENTATIVES)] = 0
    """The number of representatives who must approve an amendment. Required if there are any."""
    needs_approval: bool = False
    """Whether the company may reject a sale."""
    company_refusal: bool = False
    """Whether the company has a right of first refusal."""
    investor_refusal: bool = False
    """Whether investors have a right of first refusal on the shares that the company leaves."""
    tag_along: bool = False
    """Whether investors may join a founder's sale."""
    company_days: _Days = 15
    """The days in which the company must decide on an accepted sale."""
    investor_days: _Days = 15
    """The further days in which investors must decide."""
    locked_until_ms: Annotated[TimeMs, zero_is("none")] = 0
    """The end of the lock-up of all holders."""
    founders_locked_until_ms: Annotated[TimeMs, zero_is("none")] = 0
    """The end of the founders' lock-up."""
    drag_majority: Rate = NO_RATE
    """The part of the outstanding shares that can force all holders to sell: above 50%, or 0% for no drag-along."""
    floor_price: Price = 0
    """The lowest price at which a holder can be forced out. Required with a drag-along."""
    issuable: Annotated[int, f.Amount("issuable", of="asset", zero="any")] = 0
    """The most shares that the company may issue or deliver from now on. Required with a tag-along."""
    replaces: int = 0
    """For an amendment: the version of the present terms. Clients fill it in."""
    approvers: _Representatives = ()
    """For an amendment: the present representatives who sign it."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class LiftRestrictions(Operation):
    """Ends the restrictions of a share. It needs the same signatures as an amendment."""

    code: ClassVar[int] = 191
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company restrictions lift", "End the restrictions of a share.", after="show")

    by: Account
    """An account of the company."""
    asset: AssetName
    replaces: int
    """The version of the present terms."""
    approvers: _Representatives = ()
    """The representatives who sign."""


@dataclass(frozen=True, slots=True)
class OfferSale(Operation):
    """Offers restricted shares to a named buyer, and reserves them."""

    code: ClassVar[int] = 192
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company sale offer", "Offer shares to a named buyer.", after="show")
    retires_as = "sale"

    by: Account
    """The account that sells."""
    salt: Salt
    buyer: Account
    """The account that may accept."""
    asset: AssetName
    quantity: Amount
    """The quantity to sell."""
    price: Price
    """The price of one share, in the money of the restrictions; 0 for a gift."""
    expires_ms: TimeMs
    """The last moment at which the buyer can accept, within 90 days."""

    @property
    def id(self) -> bytes:
        """The identifier of the sale. It covers all terms, so an answer that names it agrees to them."""
        return object_id(self.code, self.by, encode(self.values()))


@dataclass(frozen=True, slots=True)
class AcceptSale(Operation):
    """Accepts a sale as its buyer, and reserves the whole price. The company and then the investors have their time to
    decide.
    """

    code: ClassVar[int] = 193
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company sale accept", "As the buyer, accept a sale and reserve its price.")

    by: Account
    """The buyer."""
    sale: Reference


@dataclass(frozen=True, slots=True)
class ApproveSale(Operation):
    """Approves a sale as the company, and waives its right of first refusal."""

    code: ClassVar[int] = 194
    rules_version: ClassVar[int] = 5
    article = _RIGHTS_IN_SALES_ARTICLE
    command = Command("company sale approve", "As the company, let a sale go ahead.")
    winds_down = True

    by: Account
    """An account of the company."""
    sale: Reference


@dataclass(frozen=True, slots=True)
class CancelSale(Operation):
    """Ends a sale or a drag-along that is not binding yet, or rejects a sale that needs the company's approval."""

    code: ClassVar[int] = 195
    rules_version: ClassVar[int] = 5
    article = _RIGHTS_IN_SALES_ARTICLE
    command = Command("company sale cancel", "Withdraw, decline or reject a sale.")
    winds_down = True

    by: Account
    """The seller or the buyer; to reject, an account of the company."""
    sale: Reference


@dataclass(frozen=True, slots=True)
class ExerciseFirstRefusal(Operation):
    """Buys shares of a sale in place of its buyer, at the same price, and reserves the money."""

    code: ClassVar[int] = 196
    rules_version: ClassVar[int] = 5
    article = _RIGHTS_IN_SALES_ARTICLE
    command = Command("company sale buy", "Exercise a right of first refusal.")

    by: Account
    """An account of the company, or an investor's account that holds the share."""
    sale: Reference
    asset: Annotated[AssetName, OPTIONAL] = b""
    """The share that is being sold, which gives the quantity its decimals. Commands fill it in."""
    quantity: Annotated[int, f.Amount("quantity", zero="all")] = 0
    """The maximum quantity to buy. An investor who asks for more than its proportion shares in what others leave."""


@dataclass(frozen=True, slots=True)
class TagAlong(Operation):
    """Joins a founder's sale as a seller, at the same price, and reserves the shares."""

    code: ClassVar[int] = 197
    rules_version: ClassVar[int] = 5
    article = _RIGHTS_IN_SALES_ARTICLE
    command = Command("company sale tag", "Join a founder's sale as a seller.")
    winds_down = True

    by: Account
    """An investor's account that holds the share."""
    sale: Reference
    asset: Annotated[AssetName, OPTIONAL] = b""
    """The share that is being sold, which gives the quantity its decimals. Commands fill it in."""
    quantity: Annotated[int, f.Amount("quantity", zero="all")] = 0
    """The maximum quantity to sell. ``all`` sells the investor's whole proportion."""


@dataclass(frozen=True, slots=True)
class ProposeDrag(Operation):
    """Bids one price for all shares, and reserves the money. If the majority consents, every holder must sell."""

    code: ClassVar[int] = 198
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company sale drag", "Bid for all shares, as a drag-along.")
    retires_as = "sale"

    by: Account
    """The account that buys."""
    salt: Salt
    asset: AssetName
    price: Price
    """The price of one share, in the money of the restrictions: at least the floor price."""
    expires_ms: TimeMs
    """The last moment at which holders can consent, within 90 days."""

    @property
    def id(self) -> bytes:
        """The identifier of the drag-along. It covers all terms, so a consent that names it agrees to them."""
        return object_id(self.code, self.by, encode(self.values()))


@dataclass(frozen=True, slots=True)
class ConsentToDrag(Operation):
    """Consents to a drag-along with all free shares of an account, which are reserved until it is decided."""

    code: ClassVar[int] = 199
    rules_version: ClassVar[int] = 5
    article = _SELLING_ARTICLE
    command = Command("company sale consent", "Consent to a drag-along.")

    by: Account
    """An account that holds the share."""
    sale: Reference


RESTRICTION_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    RestrictTransfers, LiftRestrictions, OfferSale, AcceptSale, ApproveSale, CancelSale, ExerciseFirstRefusal, TagAlong,
    ProposeDrag, ConsentToDrag,
)  # fmt: skip
