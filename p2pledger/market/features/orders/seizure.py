"""Seizure: applies a clawback or forced transfer bucket by bucket, following ``conditions/powers.py``.

``seize`` visits the buckets in the sequence that the order names, and every spot in each. The outcomes are:

    effective now                      the owner's own pending action (a queued payment) is cancelled; the units go to
                                       the target
    effective when encumbrance ends    the order attaches: units that return from the spot go to the target
                                       (``conditions/order_guard.py``); units that the prior right takes are lost
    attaches to proceeds               likewise, and the order holds the same share, rounded up, of the holder's
                                       receipts in that settlement, in any account of the same party
    transfers subject to prior right   title passes to the target; the controller, or the escrow and its conditions,
                                       remain
    refused                            the whole order is refused

An encumbrance that gives no one a right, such as a standing offer, is withdrawn whatever its bucket's outcome. Each
feature declares its encumbrances and how they yield (``market/feature.py``).

Two orders never attach to the same encumbered units. An order over a party skips the accounts that it holds for others
(``conditions/segregation.py``), and its customers' shares.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, product
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.conditions.late_seizures import (
    CLOSED_RULE,
    MAX_NOTES,
    is_record_date_held,
    note_seized,
    seizures_in,
)
from p2pledger.market.conditions.omnibus import in_proportion, require_no_seizure
from p2pledger.market.conditions.order_effects import EVERY_ASSET, EVERYTHING, Attachment, OrderOver
from p2pledger.market.conditions.order_guard import catchable
from p2pledger.market.conditions.orders import (
    Effect,
    OrderRow,
    OrderStatus,
    accounts_under,
    attached_to,
    change_over,
    end_order,
    over_key,
    taking,
)
from p2pledger.market.conditions.parties import beneficial_owner_of, finished_programs_of
from p2pledger.market.conditions.powers import TABLE, Outcome
from p2pledger.market.conditions.programs import partition_program_accounts
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.feature import Catalogue, Encumbrancer
from p2pledger.market.features.orders.limits import OrderLimits
from p2pledger.market.features.orders.shares import begin_seizing
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.reasons import Reason

_MAX_LOOKS: Final = 65_536
"""The limit on holdings that one order examines: accounts times assets."""
_MAX_EFFECTS: Final = 512
"""The limit on spots from which one order takes units."""


def subject_of(order: OrderRow) -> tuple[bytes, bool]:
    """Return the account or party that an order names, and whether it covers all accounts of that party."""
    return (order.account, False) if order.account else (order.party, True)


def holdings_in(books: Books, order: OrderRow, left_out: bytes = b"") -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield (asset, the accounts that hold it) for the scope of an order over a party or an account.

    Refuse with ``order_too_wide`` if that would examine more holdings than one operation may.
    """
    subject, all_accounts = subject_of(order)
    accounts = [subject]
    if all_accounts:
        accounts = [*accounts_under(books, subject), *finished_programs_of(books, subject, _MAX_LOOKS + 1)]
    assets = [order.asset] if order.asset else [asset for asset, _ in islice(books.rows(Asset), _MAX_LOOKS + 1)]
    if len(accounts) * len(assets) > _MAX_LOOKS:
        raise Refused(Reason.ORDER_TOO_WIDE)
    for asset in assets:
        if asset != left_out and (holding := [each for each in accounts if books.holding(asset, each).total]):
            yield asset, holding


def seize(
    catalogue: Catalogue,
    books: Books,
    block: BlockContext,
    identifier: bytes,
    order: OrderRow,
    limits: OrderLimits | None = None,
    left_out: bytes = b"",
) -> tuple[Effect, ...]:
    """Seize the units in reach, attach the order to those that it must wait for, and return the effects.

    Refuse with ``out_of_reach``, naming bucket and power, if the table of powers forbids a spot. Refuse with
    ``order_short`` if less than its quantity is in reach and it does not catch later credits, or with
    ``order_too_wide``.
    """
    effects: list[Effect] = []
    waits: dict[tuple[bytes, bytes], list[Attachment]] = {}
    left, limits = order.quantity or EVERYTHING, limits or OrderLimits(books, block)
    # Without this, more units can be attached than a spot holds, and the negative rest cannot be stored.
    is_exact = block.has(Gate.EXPIRED_ORDERS_YIELD) or block.is_rerun
    named, skipped = _named_spots(books, order), b""
    for asset, holders in list(holdings_in(books, order, left_out)):
        require_asset(books, asset)  # It may be converting.
        if len(seizures_in(books, asset)) >= MAX_NOTES:
            raise Refused(Reason.ORDER_TOO_WIDE, rule=CLOSED_RULE)
        accounts = [each for each in holders if order.account or not is_segregated(books, block, each)]
        skipped = min({*holders} - {*accounts}, default=skipped)
        for account in accounts if is_exact else ():
            _end_expired(books, block, asset, account)
        attached = {account: attached_to(books, asset, account) for account in accounts}
        for group, bucket in product(partition_program_accounts(books, accounts), order.buckets):
            for account in group:
                spots = _amounts(books, order, named, bucket) if named else limits.spots(asset, account, bucket)
                for spot, reserved in spots if left else ():
                    part = min(left, reserved - attached[account].get(spot, 0))
                    if not part or (part < 0 and is_exact):
                        continue
                    part, prior = _reach(catalogue, books, block, identifier, order, asset, account, spot, part, limits)
                    if prior is not None:
                        for receiver in _receivers(books, order, account, asset, spot, prior):
                            waits.setdefault(receiver, []).append(Attachment(spot, part, reserved))
                    left -= part if order.quantity else 0
                    if part:
                        effects.append(Effect(account, asset, bucket, TABLE[bucket, order.power], part))
                    if len(effects) > _MAX_EFFECTS:
                        raise Refused(Reason.ORDER_TOO_WIDE)
                    if not left and is_exact:
                        break
    for (account, asset), attachments in waits.items():
        change_over(books, block, identifier, account, asset, OrderOver(attached=tuple(attachments)))
    if order.catches_later and left:
        _catch(books, block, identifier, order, left)
    elif (order.quantity and left) or not effects:
        raise Refused(Reason.ORDER_SHORT, rule=f"program {skipped[:8].hex()} is not named" if skipped else "")
    return tuple(effects)


def _named_spots(books: Books, order: OrderRow) -> list[Spot]:
    """Return the spots that an order names, in its sequence. Refuse with ``order_short`` if a reference has no spot in
    the order's buckets.
    """
    named = []
    for reference in order.only:
        spots = [Spot(bucket, reference) for bucket in order.buckets if bucket is not Bucket.FREE]
        if not (found := [spot for spot in spots if amount_in(books, order.asset, order.account, spot)]):
            raise Refused(Reason.ORDER_SHORT, rule=f"no units under {reference.hex()[:16]}")
        named += found
    return named


def _amounts(books: Books, order: OrderRow, named: list[Spot], bucket: Bucket) -> Iterator[tuple[Spot, int]]:
    """Yield the named spots of a bucket with their present amounts."""
    for spot in named:
        if spot.bucket is bucket:
            yield spot, amount_in(books, order.asset, order.account, spot)


def _end_expired(books: Books, block: BlockContext, asset: bytes, account: bytes) -> None:
    """End the expired orders that are attached to a holding, whose expiry tasks still wait in the queue."""
    for key, over in list(books.rows(OrderOver, account + asset)):
        order = books.row(OrderRow, key[48:]) if over.attached else None
        if order is not None and not order.stands_at(block.time_ms):
            end_order(books, block, key[48:], order, OrderStatus.EXPIRED)


def _reach(
    catalogue: Catalogue,
    books: Books,
    block: BlockContext,
    identifier: bytes,
    order: OrderRow,
    asset: bytes,
    account: bytes,
    spot: Spot,
    amount: int,
    limits: OrderLimits,
) -> tuple[int, Encumbrancer | None]:
    """Apply a seizure to one spot, as the table of powers prescribes.

    Return the units reached, and the prior right that the order must wait for, if any.
    """
    outcome = TABLE[spot.bucket, order.power]
    if outcome is Outcome.REFUSED:
        raise Refused(Reason.OUT_OF_REACH, rule=f"{spot.bucket.name.lower()} x {order.power.name.lower()}")
    if spot == FREE_SPOT:
        if not order.account and block.has(Gate.CUSTOMERS_ARE_OWNERS):
            amount = min(amount, catchable(books, block, asset, account))
        loss = amount - catchable(books, block, asset, account)
        if loss > 0 and block.has(Gate.PAGED_SEIZURES):  # The house's units do not suffice.
            require_no_seizure(books, account, asset)
            is_closed = block.has(Gate.EVENTS_IN_DATE_ORDER) and require_asset(books, asset).flags & AssetFlag.CLOSED
            if not limits.admits_customers(asset, account):
                if is_closed and is_record_date_held(books, order.entered_ms):
                    raise Refused(Reason.ORDER_TOO_WIDE, rule=CLOSED_RULE)
                take_free(books, block, order, asset, account, amount - loss, identifier)
                begin_seizing(books, account, asset, order.target, loss)
                return amount, None
            losses = in_proportion(dict(beneficiaries_of(books, account, asset)), loss) if is_closed else {}
            notes = (order.seized(account, account, units, who) for who, units in losses.items())
            note_seized(books, block, asset, notes)
        take_free(books, block, order, asset, account, amount, identifier)
        return amount, None
    keeper = catalogue.encumbrancer_of(books, spot)
    assert keeper is not None, "units are encumbered, and nothing keeps them"
    if keeper.withdraw is not None:
        if keeper.reduce is None or not keeper.reduce(books, block, spot.reference, asset, amount):
            keeper.withdraw(books, block, spot.reference)
        # Orders that catch freed units come first, so fewer may be left.
        amount = min(amount, catchable(books, block, asset, account))
        take_free(books, block, order, asset, account, amount, identifier)
        return amount, None
    if outcome is Outcome.TRANSFERS_SUBJECT_TO_PRIOR_RIGHT:
        if keeper.pass_title is not None:
            keeper.pass_title(books, spot.reference, account, order.target, amount, asset)
        # The encumbrance stays on the units, unless the target is their controller, which gets them free.
        kept = FREE_SPOT if spot.reference == order.target else spot
        note_seized(books, block, asset, [order.seized(account, order.target, amount)])
        purpose = Purpose(order, identifier)
        move(books, block, Movement(asset, account, spot, order.target, kept, amount, Cause.ORDER, Order.code, purpose))
        return amount, None
    return amount, keeper


def _receivers(
    books: Books, order: OrderRow, account: bytes, asset: bytes, spot: Spot, prior: Encumbrancer
) -> Iterator[tuple[bytes, bytes]]:
    """Yield each (account, asset) in which an order waits for the units of a spot.

    The first is their own holding. If the order attaches to proceeds, each other account of the same holder that
    receives something in the settlement follows, for any asset.
    """
    yield account, asset
    if TABLE[spot.bucket, order.power] is Outcome.ATTACHES_TO_PROCEEDS and prior.takers is not None:
        holder = beneficial_owner_of(books, account)
        for receiver in sorted({*prior.takers(books, spot.reference)} - {account}):
            if beneficial_owner_of(books, receiver) == holder:
                yield receiver, EVERY_ASSET


def take_free(
    books: Books,
    block: BlockContext,
    order: OrderRow,
    asset: bytes,
    account: bytes,
    amount: int,
    identifier: bytes = b"",
) -> None:
    """Move free units to the target. ``identifier`` names the order in statements."""
    for movement in taking(books, block, identifier, order, asset, account, amount):
        move(books, block, movement)


def _catch(books: Books, block: BlockContext, identifier: bytes, order: OrderRow, left: int) -> None:
    """Make an order seize the remaining quantity from later credits."""
    subject, all_accounts = subject_of(order)
    asset = order.asset or EVERY_ASSET
    over = books.row(OrderOver, over_key(subject, asset, identifier)) or OrderOver()
    more = replace(over, all_take=left) if all_accounts else replace(over, takes=left)
    change_over(books, block, identifier, subject, asset, more)
