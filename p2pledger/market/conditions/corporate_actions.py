"""Corporate actions: an instrument's payments, and its holders of record.

The register at the end of the record date determines entitlements. Holders are recorded in batches over several blocks
while the asset keeps moving, so the guard records a holder's balance before the holder's units move. From the first
block after the record date until all holders are recorded, the asset has the flag RECORDED and its movements leave the
bulk path.

All units of a holding count, whether locked, settling, in escrow or held by an order. Their income goes to the
account's free money (``holdings/buckets.py``). Customers' shares in an omnibus account are recorded likewise, and their
income becomes their share of that account's money.

Income that belongs to the other side of a trade gives rise to a *market claim*
(``features/settlement/actions/market_claims.py``):

                   on a trade that settles            belongs to the buyer if
    interest       after the record date has ended    the trade was due to settle by the record date
    a dividend     at any time                        the trade was made before the ex-date

An asset with an open corporate action has the flag CLAIMS, and a row gives the dates of unaffected trades. The core
settles these trades and leaves the others to the Python rules. A trade can settle at any later time, so from rules
version 5 an action that has paid income leaves the flag and its dates in place when it closes.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Holding, PartRow, Table
from p2pledger.market.conditions.bonus_issues import pending_bonus
from p2pledger.market.conditions.custody import Beneficiary, allocated, beneficiary_key
from p2pledger.market.conditions.needed import Need
from p2pledger.market.conditions.retired import missing
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, Rounding
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since
from p2pledger.primitives.text.rates import BILLION, NO_RATE


class ActionStatus(IntEnum):
    """A corporate action's status. The numbers are stored in rows."""

    ANNOUNCED = 0
    RECORDING = 1
    """The action's record date has ended, and the holders are being recorded."""
    RECORDED = 2
    """Every holder's entitlement is known. The action waits for its payment date, or for the issuer's money."""
    PAYING = 3
    PAID = 4
    WITHDRAWN = 5


@dataclass(frozen=True, slots=True)
class ActionRow(PartRow):
    """A corporate action and its progress, by identifier. The row stays after the action has ended.

    ``record_ms`` is the first moment after the record date, ``pay_ms`` the payment time, and ``ex_ms`` the first moment
    of the ex date. ``holders`` counts the holders that are recorded and not paid yet, and ``due`` is the total of all
    entitlements. ``ended_ms`` is 0 until it is paid or withdrawn.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 1

    terms: AnnounceAction
    record_ms: int
    pay_ms: int
    ex_ms: int
    status: ActionStatus = ActionStatus.ANNOUNCED
    recorded_to: bytes = b""
    """A cursor: the last account whose holding has been recorded; 32 bytes of 0xff once all have been."""
    holders: int = 0
    due: int = 0
    paid_in: int = 0
    paid: int = 0
    ended_ms: int = 0
    paid_to: bytes = b""
    """A cursor: the last account that has been paid.

    Within an omnibus account, this cursor and ``recorded_to`` also include the last customer.
    """
    is_drawn: Annotated[bool, since(4)] = False
    """Whether the ledger draws missing funding from the issuer's free money."""
    total: Annotated[bytes, since(5)] = b""
    """The sum of all entitlements (big-endian) if the action pays pro rata; otherwise empty."""
    served: Annotated[bytes, since(5)] = b""
    """The sum of the entitlements that have been paid pro rata so far (big-endian)."""

    @property
    def is_for_vote(self) -> bool:
        """Whether the action only records the holders for a vote (``VoteRecord``), and so has no payment time."""
        return not self.pay_ms

    @property
    def total_due(self) -> int:
        return int.from_bytes(self.total, "big")

    def unpaid_part(self, income: int) -> int:
        """Return the part of ``income`` that went unpaid because the issuer funded the action only in part."""
        return income - income * self.paid_in // self.total_due if self.total else 0

    def is_recorded_by(self, time_ms: int) -> bool:
        """Return whether the action's record date had ended at this time."""
        return self.status is not ActionStatus.ANNOUNCED and time_ms >= self.record_ms

    @property
    def missing(self) -> int:
        """The amount that the issuer has yet to pay in, as far as it is known."""
        return max(0, self.due - self.paid_in)


@dataclass(frozen=True, slots=True)
class ActionOf(PartRow):
    """The index of corporate actions by asset. The row has no fields: the key has the asset and the action."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 2


@dataclass(frozen=True, slots=True)
class RecordDay(PartRow):
    """The timer of a future record date. The row has no fields.

    The key is the time at which the record date ends (8 bytes), then the corporate action's identifier.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 3


@dataclass(frozen=True, slots=True)
class OpenAction(PartRow):
    """The index of open corporate actions by asset.

    An action is open until it is withdrawn, or until 20 business days after its payment, so an asset has few.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 4


@dataclass(frozen=True, slots=True)
class Entitled(PartRow):
    """A holder's entitlement in a corporate action, keyed by action and account.

    ``units`` starts as the holding at the end of the record date, and ``got`` is the income received. Market claims
    transfer both figures between holders.

    If the key also has the first 16 bytes of a ``customer``, the row has that customer's share. ``for_customers`` is
    the total for all customers of an account. It is capped at 64 bits; ``wide_for_customers`` then gets the exact sum,
    in big-endian bytes, before the payment.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 5

    units: int = 0
    got: int = 0
    customer: Annotated[bytes, since(4)] = b""
    for_customers: Annotated[int, since(4)] = 0
    wide_for_customers: Annotated[bytes, since(5)] = b""


@dataclass(frozen=True, slots=True)
class ClaimDays(PartRow):
    """The ranges of dates in which a trade in an asset may cause a market claim if it settles now, keyed by asset.

    These are the trades due before ``due_before``, made before ``made_before``, or made from ``made_from`` on. The core
    reads this row (``native/market/settlement.c``).
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 6

    due_before: int = 0
    made_before: int = 0
    made_from: int = U64_MAX


@dataclass(frozen=True, slots=True)
class MarketClaim(PartRow):
    """A market claim: a debtor must pass the income of some units on to a creditor.

    The key is a settled instruction, its leg's number (4 bytes) and a corporate action. A claim on owed units has the
    obligation in place of the instruction. The row is deleted when the claim is paid or lapses.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 7

    debtor: bytes
    creditor: bytes
    units: int
    rounds: Annotated[int, since(5)] = 0


@dataclass(frozen=True, slots=True)
class ClosedActions(PartRow):
    """A summary of an asset's closed corporate actions, keyed by asset.

    It has their contribution to the asset's ``ClaimDays``, and the identifier of its redemption, if that has closed.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 17

    due_before: int = 0
    made_before: int = 0
    redemption: bytes = b""
    ex_ms: Annotated[int, since(8)] = 0
    """The start of their latest ex-date."""


@dataclass(frozen=True, slots=True)
class Resumed(PartRow):
    """The progress of migrating corporate actions from earlier rules versions: one row, with the cursor ``after``.

    The migration gives underfunded actions the task that ends their grace period, and adds closed actions to
    ``ClosedActions``.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 18

    after: bytes = b""


@dataclass(frozen=True, slots=True)
class VoteRecord(PartRow):
    """Marks an ``ActionRow`` that records an asset's holders for a vote, from the end of the record date on.

    Such an action has no ``OpenAction`` and no ``ActionOf``, so claims, repo income and views never see it. Its
    identifier is 16 bytes of the vote's, then the asset. ``features/ballots/lifecycle.py`` creates and deletes it.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 110


@dataclass(frozen=True, slots=True)
class PendingVote(PartRow):
    """The index of the holders' votes that have been called or are open, keyed by instrument and vote."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 117


def actions_of(books: Books, asset: bytes) -> list[bytes]:
    """Return the identifiers of all corporate actions of an asset, including closed ones."""
    return [key[17:49] for key, _ in books.rows(ActionOf, ActionOf.prefix(asset))]


def open_actions_of(books: Books, asset: bytes) -> list[bytes]:
    """Return the identifiers of an asset's open corporate actions (see ``OpenAction``)."""
    return [key[17:49] for key, _ in books.rows(OpenAction, OpenAction.prefix(asset))]


def outdates_prices(books: Books, block: BlockContext, terms: AnnounceAction) -> bool:
    """Return whether the asset's prices include an action's income until its ``ex_ms``.

    No accrued interest is ever added to a price, so a security's price includes its coupon until the record date ends.
    Money is always worth its face value.
    """
    if terms.kind.has_ex_date:
        return True
    is_coupon = terms.kind.pays_income and block.has(Gate.COUPONS_OUTDATE_PRICES)
    return is_coupon and require_asset(books, terms.asset).kind is not AssetKind.MONEY


def ex_dated_actions(books: Books, block: BlockContext, asset: bytes) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield (identifier, row) for an asset's open actions that outdate prices, and its pending bonus issue."""
    for identifier in open_actions_of(books, asset):
        if outdates_prices(books, block, (row := require_action(books, identifier)).terms):
            yield identifier, row
    if (bonus := pending_bonus(books, asset)) is not None:
        yield bonus.terms.id, require_action(books, bonus.terms.id)


def vote_records_of(books: Books, asset: bytes) -> list[bytes]:
    return [key[17:49] for key, _ in books.rows(VoteRecord, VoteRecord.prefix(asset))]


def recordings_of(books: Books, asset: bytes) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield (identifier, row) for each action, including those for votes, that is recording an asset's holders."""
    for identifier in open_actions_of(books, asset) + vote_records_of(books, asset):
        if (row := require_action(books, identifier, or_for_vote=True)).status is ActionStatus.RECORDING:
            yield identifier, row


def require_action(books: Books, identifier: bytes, *, or_for_vote: bool = False) -> ActionRow:
    """Return a corporate action, or refuse with ``unknown_action``."""
    row = books.row(ActionRow, ActionRow.key(identifier))
    if row is None or (row.is_for_vote and not or_for_vote):
        raise missing(books, identifier, Reason.UNKNOWN_ACTION)
    return row


def needs_of_action(books: Books, identifier: bytes) -> Iterator[Need]:
    """Yield the asset and record date of a corporate action as a ``Need``, so that the action is not retired.

    Yield nothing if no action has this identifier.
    """
    if (row := books.row(ActionRow, ActionRow.key(identifier))) is not None:
        yield Need(row.terms.asset, row.terms.record_day)


def put_action(books: Books, identifier: bytes, row: ActionRow) -> None:
    books.put(ActionRow, ActionRow.key(identifier), row)


def redeeming_action(books: Books, asset: bytes) -> ActionRow | None:
    """Return the action by which a bond is being redeemed or was redeemed, or None."""
    row = books.asset(asset)
    if row is None or not row.flags & AssetFlag.MATURED.value:
        return None
    closed = books.row(ClosedActions, ClosedActions.key(asset))
    if closed is not None and closed.redemption:
        return require_action(books, closed.redemption)
    action = _redemption_among(books, open_actions_of(books, asset))
    if action is None:  # Only in the blocks after an upgrade, until ``resume_actions`` has reached the bond.
        action = _redemption_among(books, actions_of(books, asset))
    return action if action is not None and action.status in (ActionStatus.PAYING, ActionStatus.PAID) else None


def _redemption_among(books: Books, identifiers: list[bytes]) -> ActionRow | None:
    for action in (require_action(books, each) for each in identifiers):
        if action.terms.kind is ActionKind.REDEMPTION and action.status is not ActionStatus.WITHDRAWN:
            return action
    return None


def redemption_of(books: Books, asset: bytes) -> AnnounceAction | None:
    """Return the terms of the action that redeems or has redeemed a bond, or None."""
    action = redeeming_action(books, asset)
    return None if action is None else action.terms


def payment_for(terms: AnnounceAction, units: int) -> int:
    """Return the entitlement of ``units`` as ``payable`` does, but capped at the largest 64-bit amount."""
    return min(payable(terms, units), U64_MAX)


def income_per_unit(terms: AnnounceAction) -> tuple[int, int]:
    """Return the numerator and the denominator of one unit's entitlement. It is never negative."""
    if not terms.year_days:
        return terms.amount, terms.per
    return max(0, terms.amount * (terms.rate - NO_RATE) * terms.days), terms.per * BILLION * terms.year_days


def payable(terms: AnnounceAction, units: int) -> int:
    """Return the entitlement of ``units``, in the money's smallest unit. It is never negative."""
    above, below = income_per_unit(terms)
    if units * above <= 0:
        return 0
    whole, rest = divmod(units * above, below)
    if terms.rounding is not Rounding.DOWN and 2 * rest >= below:
        whole += 2 * rest > below or terms.rounding is Rounding.HALF_UP or whole % 2
    return whole


def part_for(terms: AnnounceAction, share: int) -> int:
    """Return a customer's part of an omnibus account's income, rounded down so that the money suffices for all."""
    return payment_for(replace(terms, rounding=Rounding.DOWN), share)


def holders_behind(books: Books, asset: bytes, mark: bytes) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield (account, customer, units) for an asset's holders after the cursor ``mark``, in key order.

    Each holding is yielded with an empty customer, followed by its customers' shares if it is an omnibus account.
    ``mark`` is the account and customer of the last item seen; empty at the start.
    """
    has_shares = not books.is_empty(Table.BENEFICIARIES)

    def customers(account: bytes, after: bytes) -> Iterator[tuple[bytes, bytes, int]]:
        for key, share in books.rows(Beneficiary, account + asset, beneficiary_key(account, asset, after)):
            yield account, key[48:], share.amount

    if mark:
        yield from customers(mark[:32], mark[32:] or NOBODY)
    for key, holding in books.rows(Holding, asset, asset + mark[:32] if mark else None):
        account = key[16:]
        yield account, b"", holding.total
        if has_shares and allocated(books, account, asset):
            yield from customers(account, NOBODY)


def is_record_date_overdue(books: Books, block: BlockContext) -> bool:
    """Return whether a record date has passed that the ledger has not processed yet."""
    first = None if books.is_empty(RecordDay.table, RecordDay.prefix()) else next(books.rows(RecordDay), None)
    return first is not None and int.from_bytes(first[0][1:9], "big") <= block.time_ms


def brings_claim(row: ActionRow, made_day: int, due_day: int, time_ms: int) -> bool:
    """Return whether a trade that settles at this time gives rise to a market claim on the action.

    If the trade settles before the record date has ended, the buyer becomes the holder of record and owes the claim. If
    it settles later, the seller owes the claim.
    """
    terms, is_over = row.terms, row.is_recorded_by(time_ms)
    if not terms.kind.pays_income:  # The units themselves carry the claim.
        return False
    if terms.kind in (ActionKind.INTEREST, ActionKind.AMORTISATION):
        return is_over and due_day <= terms.record_day
    is_without = made_day >= terms.first_ex_day
    return not is_without if is_over else is_without and time_ms >= row.ex_ms


def set_claim_days(books: Books, asset: bytes) -> None:
    """Recompute an asset's ``ClaimDays`` and its flag CLAIMS, after one of its actions has changed."""
    past = books.row(ClosedActions, ClosedActions.key(asset))
    days = ClaimDays() if past is None else ClaimDays(past.due_before, past.made_before)
    identifiers = open_actions_of(books, asset)
    for row in [require_action(books, identifier) for identifier in identifiers]:
        terms, is_over = row.terms, row.status is not ActionStatus.ANNOUNCED
        if terms.kind is ActionKind.REDEMPTION:
            continue
        if terms.kind in (ActionKind.INTEREST, ActionKind.AMORTISATION):
            if is_over:
                days = replace(days, due_before=max(days.due_before, terms.record_day + 1))
        elif is_over:
            days = replace(days, made_before=max(days.made_before, terms.first_ex_day))
        else:
            days = replace(days, made_from=min(days.made_from, terms.first_ex_day))
    if (bonus := pending_bonus(books, asset)) is not None:
        days = replace(days, made_from=min(days.made_from, bonus.terms.ex_day))
    has_claims = bool(identifiers) or days != ClaimDays()
    books.put(ClaimDays, ClaimDays.key(asset), days if has_claims else None)
    set_asset_flag(books, asset, AssetFlag.CLAIMS, has_claims)


def watch_ex_dates(books: Books, block: BlockContext, security: bytes) -> None:
    """Have resting bids cancelled at each coming ex-date of a security (``exchange/old_bids.py``).

    A coupon has no ex-date: the end of its record date calls ``sweep_bids_after_coupon``.
    """
    if block.has(Gate.PRICES_KEEP_THEIR_DATE) and not books.is_empty(Table.ORDER_BOOKS):
        for _, action in ex_dated_actions(books, block, security):
            if action.ex_ms > block.time_ms and not _is_coupon(action.terms):
                _schedule_bid_sweep(books, security, action.ex_ms)


def sweep_bids_after_coupon(books: Books, block: BlockContext, action: ActionRow) -> None:
    """Have resting bids cancelled if the record date that has just ended is a coupon's or an instalment's."""
    terms = action.terms
    if _is_coupon(terms) and outdates_prices(books, block, terms) and not books.is_empty(Table.ORDER_BOOKS):
        _schedule_bid_sweep(books, terms.asset, action.ex_ms)


def _is_coupon(terms: AnnounceAction) -> bool:
    return terms.kind.pays_income and not terms.kind.has_ex_date


def _schedule_bid_sweep(books: Books, security: bytes, ex_ms: int) -> None:
    schedule(books, ex_ms, DueKind.CANCEL_OLD_BIDS, security + ex_ms.to_bytes(16, "big"))


def note_closed(books: Books, terms: AnnounceAction, ex_ms: int = 0) -> None:
    """Add a paid action to its asset's ``ClosedActions``.

    This keeps the action's dates, or the identifier of a redemption, for trades that settle later and for unpaid debts.
    ``ex_ms`` is 0 if the action outdates no prices.
    """
    key = ClosedActions.key(terms.asset)
    row = books.row(ClosedActions, key) or ClosedActions()
    if terms.kind is ActionKind.REDEMPTION:
        row = replace(row, redemption=terms.id)
    elif terms.kind.has_ex_date:
        row = replace(row, made_before=max(row.made_before, terms.first_ex_day), ex_ms=max(row.ex_ms, ex_ms))
    else:
        row = replace(row, due_before=max(row.due_before, terms.record_day + 1), ex_ms=max(row.ex_ms, ex_ms))
    books.put(ClosedActions, key, row)


def write_down(
    books: Books, identifier: bytes, row: ActionRow, account: bytes, units: int, customer: bytes = b""
) -> ActionRow:
    """Record an account's units, or a customer's share, for an action, unless that was done before.

    Return the updated action, for the caller to store.
    """
    key = Entitled.key(identifier, account, customer[:16])
    if account + customer <= row.recorded_to or books.row(Entitled, key) is not None:
        return row
    if not customer:
        books.put(Entitled, key, Entitled(units))
        return replace(row, holders=row.holders + 1, due=min(row.due + payment_for(row.terms, units), U64_MAX))
    row = write_down(books, identifier, row, account, books.holding(row.terms.asset, account).total)
    whole = books.row(Entitled, Entitled.key(identifier, account))
    assert whole is not None, "an account was passed, and its customers were not"
    for_customers = min(whole.for_customers + part_for(row.terms, units), U64_MAX)
    books.put(Entitled, Entitled.key(identifier, account), replace(whole, for_customers=for_customers))
    books.put(Entitled, key, Entitled(units, customer=customer))
    return replace(row, holders=row.holders + 1)


def write_down_before(books: Books, asset: bytes, account: bytes, units: int, customer: bytes = b"") -> None:
    """Record a holder's units before they change, for each action of the asset whose holders are being recorded."""
    if not require_asset(books, asset).flags & AssetFlag.RECORDED.value:
        return
    for identifier, before in recordings_of(books, asset):
        row = write_down(books, identifier, before, account, units, customer)
        if row is not before:
            put_action(books, identifier, row)


class RecordGuard:
    """Records an account's holding before its first movement after a record date. It refuses nothing.

    asks        never; it only observes the movements of an asset whose record date has ended
    refuses     nothing
    """

    asset_flags = int(AssetFlag.RECORDED)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        asset, source, target = movement.asset, movement.source, movement.target
        if source == target:
            return
        if source is not None:
            write_down_before(books, asset, source, books.holding(asset, source).total + movement.amount)
        if target is not None:
            write_down_before(books, asset, target, books.holding(asset, target).total - movement.amount)


class MaturityGuard:
    """Keeps a matured bond's units in the register where their redemption is funded, and forbids new units.

    asks        when units of a matured bond are issued, or cross between registers
    refuses     inactive
    """

    asset_flags = int(AssetFlag.MATURED)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.source is None or movement.cause is Cause.DEPARTURE:
            raise Refused(Reason.INACTIVE, f"{asset_text(movement.asset)} has matured")

    entering = leaving

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass
