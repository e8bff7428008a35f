"""Elections: a holder sets units aside for an option of a reorganisation, and may change that until the deadline."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.conditions.trades import UNKNOWN_COUNTERPARTY, TradeDescription, TradeLeg, check_trade
from p2pledger.market.features.corporate_actions.event_order import elections_end_ms
from p2pledger.market.features.corporate_actions.positions import Booking, Position, pay_credits
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    election_id,
    election_spot,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.orders.reorganisation import follow_election, holds_on_election
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import force, move, require_movable
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect, ReorganisationKind
from p2pledger.primitives.reasons import Reason


class ElectRule:
    """Makes, changes or withdraws an election.

    who may     the holder of the units
    signed by   by
    needs       a reorganisation of this asset that offers the option, before its record date or grace period ends;
                enough free units, and free money for the subscription price; an outturn for these units, which the
                account may hold
                and use. Unless the action is mandatory or the election shrinks, no regulatory order over its funding
    changes     the units and the money are set aside, in place of the account's earlier election of the option
    refuses     not_permitted, unknown_action, action_closed, bad_election (naming the reason), insufficient_free,
                ineligible, holder_limit, order_stops, the guards
    """

    def must_sign(self, books: Books, operation: Elect) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Elect, block: BlockContext) -> None:
        account, asset, units, option = operation.by, operation.asset, operation.units, operation.option
        permissions.require(books, block, account, operation.code, asset=asset, amount=units)
        action = require_action(books, operation.action)
        terms = require_reorganisation(books, operation.action).terms
        if action.status > ActionStatus.RECORDED or block.time_ms >= elections_end_ms(books, action):
            raise Refused(Reason.ACTION_CLOSED, "the time for elections has ended")
        _require(asset == terms.asset, "the action concerns another asset")
        _require(terms.is_elective and option <= terms.options, "the action has no such option")
        require_asset(books, asset)
        earlier = books.row(Election, Election.key(election_id(terms.id, account, option)))
        _require(bool(units) or earlier is not None, "there is no election to withdraw")
        if earlier is not None:
            return_election(books, block, earlier, operation.code)
        if units:
            has_prior_right = terms.is_mandatory or (earlier is not None and units <= earlier.units)
            _elect(books, block, Change(books, terms, 0, option), operation, has_prior_right=has_prior_right)


def _require(is_met: bool, reason: str) -> None:
    if not is_met:
        raise Refused(Reason.BAD_ELECTION, reason)


def _elect(books: Books, block: BlockContext, change: Change, operation: Elect, *, has_prior_right: bool) -> None:
    account, terms, units = operation.by, change.terms, operation.units
    outturn = change.outturn(units)
    _require(bool(outturn), "so few units bring nothing")
    paid = _subscription(change, units)
    if max(paid, *outturn.values()) > U64_MAX:
        raise Refused(Reason.OVERFLOW)
    for asset, amount in outturn.items():
        if block.has(Gate.ONE_COMMIT_POINT):
            credit = Movement(
                asset, terms.by, Spot(Bucket.PAID_IN, terms.id), account, FREE_SPOT, amount, Cause.OWNER, 0
            )
            require_movable(books, block, credit, has_prior_right=has_prior_right)
        else:
            holders.validate(
                books, block, asset, beneficial_owner_of(books, account), amount, holder_of(books, terms.by)
            )
        holders.promise(books, asset, account, amount)  # Later elections and transfers must leave room for it.
    row = Election(terms.id, account, operation.option, units, paid)
    legs = [TradeLeg(account, UNKNOWN_COUNTERPARTY, *each) for each in _deposits(terms, row)]
    legs += [TradeLeg(UNKNOWN_COUNTERPARTY, account, *each) for each in outturn.items()]
    check_trade(books, block, TradeDescription(legs, {account: operation.code}))
    spot = election_spot(row)
    for asset, amount in _deposits(terms, row):
        route, purpose = (account, FREE_SPOT, account, spot), Purpose(row, terms.id)
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code, purpose))
    if paid and block.has(Gate.ONE_COMMIT_POINT):
        payment = Movement(terms.money, account, spot, terms.by, FREE_SPOT, paid, Cause.OWNER, 0)
        require_movable(books, block, payment, has_prior_right=True)  # A freeze of the holder voids the election later.
    books.put(Election, Election.key(spot.reference), row)
    _count(books, row, units)


def _subscription(change: Change, units: int) -> int:
    return ceil(change.credits(units)[1].amount * change.price)


def _deposits(terms: AnnounceReorganisation, row: Election) -> list[tuple[bytes, int]]:
    return [(terms.asset, row.units), *([(terms.money, row.paid)] if row.paid else [])]


def _count(books: Books, election: Election, units: int) -> None:
    row = require_reorganisation(books, election.action)
    elected = (each + units * (option == election.option) for option, each in enumerate(row.elected, 1))
    put_reorganisation(books, replace(row, elected=tuple(elected)))


def _withdraw_promises(books: Books, change: Change, row: Election) -> None:
    for asset, amount in change.outturn(row.units).items():
        holders.withdraw(books, asset, row.account, amount)


def return_election(books: Books, block: BlockContext, row: Election, operation: int = 0, kept: int = 0) -> None:
    """Delete an election, or reduce it to ``kept`` units, and free the other units and their money."""
    spot, account, terms = election_spot(row), row.account, require_reorganisation(books, row.action).terms
    change = Change(books, terms, 0, row.option)
    rest = replace(row, units=kept, paid=_subscription(change, kept))
    books.put(Election, Election.key(spot.reference), rest if kept else None)
    _count(books, row, kept - row.units)
    _withdraw_promises(books, change, row)
    for asset, amount in change.outturn(kept).items():
        holders.promise(books, asset, account, amount)
    for asset, amount in _deposits(terms, replace(row, units=row.units - kept, paid=row.paid - rest.paid)):
        purpose = Purpose(row, row.action)
        move(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, operation, purpose))


def withdraw_for_order(books: Books, block: BlockContext, reference: bytes) -> None:
    """End an election from which a regulatory order takes units."""
    row = books.row(Election, Election.key(reference))
    assert row is not None, "units are set aside for an election that has ended"
    require_asset(books, require_reorganisation(books, row.action).terms.asset)
    return_election(books, block, row, Order.code)


def reduce_for_order(books: Books, block: BlockContext, reference: bytes, asset: bytes, amount: int) -> bool:
    """Reduce an election by the units that a regulatory order takes. Return False if it must be withdrawn whole
    instead.

    After the record date the holder may be unable to elect again, so the rest of the election stays.
    """
    row = books.row(Election, Election.key(reference))
    assert row is not None, "units are set aside for an election that has ended"
    if not block.has(Gate.EVENTS_IN_DATE_ORDER) or block.time_ms < require_action(books, row.action).record_ms:
        return False
    change = Change(books, require_reorganisation(books, row.action).terms, 0, row.option)
    if asset == change.asset:
        kept = row.units - amount
    else:  # The most units whose outturn the remaining money buys.
        kept = ceil(((row.paid - amount) // change.price + 1) / change.parts[0].ratio) - 1
    return_election(books, block, row, Order.code, kept if change.outturn(kept) else 0)
    return True


def is_frozen(books: Books, block: BlockContext, terms: AnnounceReorganisation, row: Election) -> bool:
    """Return whether a regulatory order holds any of an election's units or money.

    From rules version 6 on, an order that came after the record date follows the outturns instead, as it would have if
    the reorganisation had been on time.
    """
    spot, is_ordered = election_spot(row), block.has(Gate.EVENTS_IN_DATE_ORDER)
    held = (each for asset, _ in _deposits(terms, row) for each in holds_on(books, block, asset, row.account, spot))
    orders = (books.row(OrderRow, each.order) for each in held)
    return any(x and not (is_ordered and x.entered_ms >= require_action(books, terms.id).record_ms) for x in orders)


def settle_election(books: Books, block: BlockContext, change: Change, row: Election, accepted: int) -> None:
    """Exchange the accepted units of an election for their outturns, and return the rest."""
    terms, spot, account = change.terms, election_spot(row), row.account
    books.put(Election, Election.key(spot.reference), None)
    _withdraw_promises(books, change, row)
    purpose = Purpose(Booking(terms, accepted, 0), change.id)
    held = holds_on_election(books, block, terms.asset, account, spot) if block.has(Gate.EVENTS_IN_DATE_ORDER) else {}
    is_sold = terms.kind is ReorganisationKind.TENDER
    for asset, target, amount, cause in (
        (terms.asset, terms.by if is_sold else None, accepted, Cause.SETTLEMENT if is_sold else Cause.REDEMPTION),
        (terms.money, terms.by, row.paid, Cause.SETTLEMENT),
        (terms.asset, account, row.units - accepted, Cause.RETURN),
    ):
        if amount:
            why = Purpose(row, change.id) if cause is Cause.RETURN else purpose
            force(books, block, Movement(asset, account, spot, target, FREE_SPOT, amount, cause, 0, why))
    credits = change.credits(accepted)
    pay_credits(books, block, change, Position(account, FREE_SPOT, accepted), credits)
    follow_election(books, block, account, held, row.units, accepted, credits)
