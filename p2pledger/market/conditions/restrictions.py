"""The terms of restricted shares, and the guard that closes every other path to their title.

A restricted share changes hands by a sale or a drag-along (``features/restrictions/``). Otherwise only the company may
deliver it, and a holder may move it between its own accounts or lock it.

The guard checks units when they *enter* an encumbrance, because a secured party must not learn at a default that its
collateral cannot pass. Restrictions begin only while no units are encumbered. All encumbered units were therefore
admitted by the guard or placed by a mandatory corporate action, and they leave freely. An instruction is the exception:
its legs are known only after the reservation, so it is checked when it is entered and again when it is locked.

No repo, contract or debt in the share can begin under restrictions, so the ledger performs those that it finds: they
are older, or stem from a mandatory corporate action. A founder could have prepared one to escape the tag-along, so it
may not deliver, and defaults.

The company is assumed to be controlled by the founders. They could give it their shares and have it deliver them, or
issue new ones to a nominee. The terms therefore limit its deliveries, and a repurchase does not raise that limit. Units
count against it as soon as they are encumbered.

A program cannot offer a sale, so it could not pass on shares that it holds for others. Restrictions begin only while no
program has any, and the company delivers none to a program of another party.
"""

from __future__ import annotations

from fractions import Fraction
from math import ceil
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset, require_no_overflow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.market.restrictions import ConsentToDrag, OfferSale, RestrictTransfers, TagAlong
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text

MAX_RESTRICTED: Final = 4_096
"""The limit on a network's restricted shares, since registering an account reads its holding of each."""
_RESTRICTED: Final = int(AssetFlag.RESTRICTED)
_RESERVING: Final = frozenset({OfferSale.code, TagAlong.code, ConsentToDrag.code})
_UNENCUMBERED: Final = (Bucket.FREE, Bucket.LOCKED)
"""The buckets that give no right to the units. A lock's controller can only release them to their owner."""


@dataclass(frozen=True, slots=True)
class RestrictionRow(PartRow):
    """The transfer restrictions in force on a share. Sales may have added holders to the ``founders`` in its terms.

    ``version`` counts the changes to the terms, so that approvers sign against those they have seen. ``delivered`` is
    the used part of ``terms.issuable``. ``takeover`` is the merger of the last agreed drag-along, if any, whose money
    covers ``funded`` shares.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 40

    terms: RestrictTransfers
    company: bytes
    version: int
    delivered: int = 0
    takeover: tuple[AnnounceReorganisation, ...] = ()
    funded: int = 0


@dataclass(frozen=True, slots=True)
class RestrictedShare(PartRow):
    """An entry in the index of restricted shares: the share's issuer, and the time at which the restrictions began.

    The rows are kept small so that scanning all of them is cheap.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 41

    issuer: bytes
    since_ms: int


def restriction_of(books: Books, asset: bytes) -> RestrictionRow | None:
    return books.row(RestrictionRow, RestrictionRow.key(asset))


def put_restriction(books: Books, row: RestrictionRow) -> None:
    books.put(RestrictionRow, RestrictionRow.key(row.terms.asset), row)


def delete_restriction(books: Books, asset: bytes) -> None:
    books.put(RestrictionRow, RestrictionRow.key(asset), None)
    books.put(RestrictedShare, RestrictedShare.key(asset), None)
    set_asset_flag(books, asset, AssetFlag.RESTRICTED, False)


def require_restriction(books: Books, asset: bytes) -> RestrictionRow:
    """Return a share's transfer restrictions, or refuse with ``unknown_asset`` or ``not_restricted``."""
    require_asset(books, asset)
    if (row := restriction_of(books, asset)) is None:
        raise Refused(Reason.NOT_RESTRICTED)
    return row


def is_restricted(books: Books, asset: bytes) -> bool:
    row = books.asset(asset)
    return row is not None and bool(row.flags & _RESTRICTED)


def restricted(asset: bytes, what: str) -> Refused:
    """Return a ``transfer_restricted`` refusal for a restricted share, with ``what`` as the explanation."""
    return Refused(Reason.TRANSFER_RESTRICTED, f"{asset_text(asset)} is restricted: {what}")


def require_unrestricted(books: Books, asset: bytes, path: str) -> None:
    """Refuse with ``transfer_restricted`` if the asset is a restricted share. ``path`` names the kind of transfer."""
    if is_restricted(books, asset):
        raise restricted(asset, f"no {path}")


def require_deliverable(books: Books, asset: bytes, source: bytes, target: bytes) -> None:
    """Refuse a delivery of a restricted share, unless it comes from the company or stays with its holder."""
    if is_restricted(books, asset) and not same_party(books, source, target):
        if holder_of(books, source) != require_restriction(books, asset).company:
            raise restricted(asset, "offer a sale")


def require_free_to_register(books: Books, account: bytes) -> None:
    """Refuse to register an account to another owner if it holds or issues a restricted share."""
    for key, row in books.rows(RestrictedShare):
        if row.issuer == account or books.holding(key[1:17], account).total:
            raise restricted(key[1:17], "the account keeps its owner")


def takeover_of(books: Books, row: RestrictionRow) -> bytes:
    """Return the corporate action of an agreed drag-along that has not ended; empty if there is none."""
    for terms in row.takeover:
        action = books.row(ActionRow, ActionRow.key(terms.id))
        if action is not None and action.status is not ActionStatus.WITHDRAWN:
            return terms.id
    return b""


def require_no_takeover(books: Books, row: RestrictionRow) -> None:
    if takeover_of(books, row):
        raise restricted(row.terms.asset, "a drag-along is agreed")


def require_floor(row: RestrictionRow, price: Fraction | int) -> None:
    """Refuse with ``below_floor`` a price per share below the minimum at which holders may be forced out."""
    if price < row.terms.floor_price:
        raise Refused(
            Reason.BELOW_FLOOR, f"floor price {price_text(row.terms.floor_price)} {asset_text(row.terms.money)}"
        )


def consolidation_signers(books: Books, terms: AnnounceReorganisation) -> tuple[bytes, ...]:
    """Return the investors' representatives, who must sign a reverse split because it can cash out whole holdings."""
    row = restriction_of(books, terms.asset)
    is_reverse = terms.kind is ReorganisationKind.SPLIT and any(
        each.new < each.old * PRICE_SCALE for each in terms.outturns
    )
    return row.terms.representatives if row is not None and is_reverse else ()


def require_reorganisable(books: Books, terms: AnnounceReorganisation, announced_ms: int) -> None:
    """Refuse a reorganisation that takes restricted shares from their holders, except fractions at the floor price."""
    row = restriction_of(books, terms.asset)
    if row is None or terms.kind is ReorganisationKind.SPIN_OFF:
        return
    change, money = Change(books, terms, circulating(books, terms.asset)), row.terms.money
    if not change.is_rescaling:
        require_floor(
            row, max((Fraction(each.new, each.old) for each in terms.outturns if each.asset == money), default=0)
        )
        raise restricted(terms.asset, "propose a drag-along")
    require_no_overflow(0, ceil(row.terms.floor_price / change.kept))
    if change.kept < 1 and not row.terms.floor_price:
        raise restricted(terms.asset, "no floor price for fractions")
    if change.kept.denominator > 1:
        require_floor(row, terms.outturns[0].fraction_price * change.kept if terms.money == money else 0)
    listed = books.row(RestrictedShare, RestrictedShare.key(terms.asset))
    if change.kept < 1 and listed is not None and announced_ms <= listed.since_ms:  # No representative has signed.
        raise restricted(terms.asset, "announced earlier")


class RestrictionGuard:
    """Keeps a restricted share from changing hands outside a sale, and limits the company's deliveries.

    asks        when units of a restricted share leave or enter an account
    refuses     transfer_restricted
    """

    asset_flags = _RESTRICTED
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        asset, source, target = movement.asset, movement.source, movement.target
        assert source is not None, "units that leave have a source"
        row = require_restriction(books, asset)
        if movement.cause is Cause.DEPARTURE:
            raise restricted(asset, "no other register")
        if movement.operation == PortHolding.code:
            return  # The customer is the holder before and after.
        is_owed = movement.is_owed or (movement.is_outturn and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS))
        is_earlier_promise = is_owed and holder_of(books, source) not in row.terms.founders
        if holder_of(books, source) == row.company:
            _require_issuable(books, row, movement)
        elif movement.source_spot.bucket not in (*_UNENCUMBERED, Bucket.SETTLING) or is_earlier_promise:
            return
        elif target is None:
            raise restricted(asset, "sell it to the company")
        else:
            require_deliverable(books, asset, source, target)
            bucket = movement.target_spot.bucket
            if bucket not in (*_UNENCUMBERED, Bucket.SETTLING) and movement.operation not in _RESERVING:
                raise restricted(asset, f"cannot be {bucket.name.lower().replace('_', ' ')}")

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.cause is Cause.ARRIVAL:
            raise restricted(movement.asset, "no other register")
        if movement.target is not None and is_segregated(books, block, movement.target):
            deliverer = movement.source or require_asset(books, movement.asset).issuer
            if not same_party(books, deliverer, movement.target):
                raise restricted(movement.asset, "no program of another party")
        if movement.source is None:
            row = require_restriction(books, movement.asset)
            is_exercise = movement.operation == ExerciseOptions.code
            if not is_exercise or circulating(books, movement.asset) + movement.amount > row.funded:
                require_no_takeover(books, row)  # Its buyer has paid in for the present shares and options only.
            _require_issuable(books, row, movement)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        row = require_restriction(books, movement.asset)
        if row.terms.issuable and (used := _delivered_by(books, row, movement)):
            put_restriction(books, replace(row, delivered=min(max(0, row.delivered + used), row.terms.issuable)))


def _require_issuable(books: Books, row: RestrictionRow, movement: Movement) -> None:
    if row.terms.issuable and row.delivered + _delivered_by(books, row, movement) > row.terms.issuable:
        raise restricted(movement.asset, "above the issuable shares")


def _delivered_by(books: Books, row: RestrictionRow, movement: Movement) -> int:
    """Return the units that a movement takes out of the company's treasury.

    The result is negative if units that the company had encumbered return to its treasury.
    """

    def is_company(account: bytes | None) -> bool:
        return account is None or holder_of(books, account) == row.company

    def is_in_treasury(account: bytes | None, spot: Spot) -> bool:
        return is_company(account) and spot.bucket in _UNENCUMBERED

    if movement.cause is Cause.ORDER or not is_company(movement.source):
        return 0
    before = is_in_treasury(movement.source, movement.source_spot)
    return movement.amount * (before - is_in_treasury(movement.target, movement.target_spot))
