"""Lists the positions in an asset, and replaces the units of one by their outturns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Holding, Lock, Table
from p2pledger.market.conditions.custody import Beneficiary, allocated
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.late_seizures import LateSeizures, Seized, is_spun_off_by, note_seized
from p2pledger.market.conditions.omnibus import credit_customer, reallocate
from p2pledger.market.conditions.reorganisations import Change, Credit
from p2pledger.market.features.corporate_actions.reorganisation_rules import pay_in
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.orders.reorganisation import follow_position
from p2pledger.market.holdings.buckets import FREE_SPOT, Encumbrance, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import force, restate
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind

_FREE: Final = b"\0" + NOBODY
_CUSTOMER, _LOCK, _ENCUMBRANCE = b"\1", b"\2", b"\3"
_MERGING: Final = (Bucket.FREE, Bucket.ESCROWED, Bucket.COMMITTED, Bucket.PAID_IN)
"""The buckets whose units merge into one position when a reorganisation cancels open business, including FREE."""


class Position(NamedTuple):
    """Units that are converted together: those of an account in one spot, or a customer's share of its free units.

    ``mark`` is the position's sort key.
    """

    mark: bytes
    spot: Spot
    units: int
    customer: bytes = b""

    @property
    def account(self) -> bytes:
        return self.mark[:32]


class Booking(NamedTuple):
    """Describes a reorganisation's movement for statements: ``old`` units became ``new`` units, or earned
    ``credit``.
    """

    terms: AnnounceReorganisation
    old: int
    new: int
    credit: Credit | None = None


def positions_after(books: Books, asset: bytes, mark: bytes) -> Iterator[Position]:
    """Yield the positions in an asset after the sort key ``mark``, or all of them. Each holding has at least one."""
    has_shares = not books.is_empty(Table.BENEFICIARIES)
    if mark:
        yield from _beside_free(books, asset, mark[:32], mark[32:])
    for key, holding in books.rows(Holding, asset, asset + mark[:32] if mark else None):
        account = key[16:]
        shares = allocated(books, account, asset) if has_shares else 0
        if holding.free > shares:
            yield free_position(account, holding.free - shares)
        if shares or holding.locked:
            yield from _beside_free(books, asset, account, _FREE)


def positions_of(books: Books, asset: bytes, account: bytes) -> Iterator[Position]:
    """Yield the positions of one account."""
    if (free := books.holding(asset, account).free - allocated(books, account, asset)) > 0:
        yield free_position(account, free)
    yield from _beside_free(books, asset, account, _FREE)


def _beside_free(books: Books, asset: bytes, account: bytes, after: bytes) -> Iterator[Position]:
    tag, last = after[:1], after[1:]
    if tag <= _CUSTOMER:
        for key, share in books.rows(Beneficiary, account + asset, account + asset + last):
            yield Position(account + _CUSTOMER + key[48:], FREE_SPOT, share.amount, key[48:])
    holding = asset + account
    if tag <= _LOCK:
        for key, lock in books.rows(Lock, holding, holding + last if tag == _LOCK else None):
            yield Position(account + _LOCK + key[48:], Spot(Bucket.LOCKED, key[48:]), lock.amount)
    for key, row in books.rows(Encumbrance, holding, holding + last if tag == _ENCUMBRANCE else None):
        yield Position(account + _ENCUMBRANCE + key[48:], Spot(row.bucket, key[48:]), row.amount)


def is_last_of_account(books: Books, asset: bytes, mark: bytes) -> bool:
    """Return whether no position of the same account follows the one with this mark."""
    return not mark or next(_beside_free(books, asset, mark[:32], mark[32:]), None) is None


def free_position(account: bytes, units: int) -> Position:
    return Position(account + _FREE, FREE_SPOT, units)


class Margin:
    """Computes the extra funding that a reorganisation may need after it cancels open business. Add positions in order.

    Cancelling merges an account's reserved units with its free ones, so that fractions add up to whole units. A
    committed position may also split, because the units of its open trades stay. In a partial call, any of this shifts
    the called units among all positions of the account. ``merged`` has the units of ``account`` that may merge so far.
    """

    def __init__(self, change: Change, account: bytes = b"", merged: int = 0) -> None:
        self._change, self._account, self.merged = change, account, merged

    def add(self, position: Position, called: int) -> list[Credit]:
        change, bucket = self._change, position.spot.bucket
        before = self.merged if position.account == self._account else 0
        is_call = change.terms.kind is ReorganisationKind.PARTIAL_CALL
        units = called if is_call or (bucket in _MERGING and not position.customer) else 0
        self._account, self.merged = position.account, before + units
        margin = []
        if before and units:
            joint, *parts = (change.outturn(each, each) for each in (self.merged, before, units))
            for asset in change.others:
                margin.append(Credit(asset, max(0, joint.get(asset, 0) - sum(each.get(asset, 0) for each in parts))))
        for part in change.parts if bucket is Bucket.COMMITTED else ():
            if part.fraction_price and part.ratio.denominator > 1:
                margin.append(Credit(change.terms.money, ceil(part.fraction_price)))
        return margin


def convert(books: Books, block: BlockContext, change: Change, position: Position, credits: Sequence[Credit]) -> None:
    """Replace a position's units by its outturns (``credits``), which stay in the same spot."""
    asset, account, customer = change.asset, position.account, position.customer
    old, new = position.units, credits[0].amount
    if customer and new < old:
        reallocate(books, account, asset, customer, b"", old - new)
    if new != old:
        restate(books, block, restatement(change, position, new))
    if customer and new > old:
        reallocate(books, account, asset, b"", customer, new - old)
    pay_credits(books, block, change, position, credits)
    follow_position(books, block, change, account, position.spot, customer, old, credits)


def restatement(change: Change, position: Position, new: int) -> Movement:
    """Return the movement that creates or destroys units so that a position has ``new`` units."""
    asset, account, spot, old = change.asset, position.account, position.spot, position.units
    purpose = Purpose(Booking(change.terms, old, new), change.id)
    if new < old:
        return Movement(asset, account, spot, None, FREE_SPOT, old - new, Cause.REDEMPTION, 0, purpose)
    return Movement(asset, None, FREE_SPOT, account, spot, new - old, Cause.CREATION, 0, purpose)


def delivery(change: Change, position: Position, new: int, credit: Credit) -> Movement:
    """Return the movement that pays one outturn from the action's funding to a position.

    ``new`` is the position's units after the conversion, for statements.
    """
    purpose = Purpose(Booking(change.terms, position.units, new, credit), change.id)
    route = change.terms.by, Spot(Bucket.PAID_IN, change.id), position.account, position.spot
    return Movement(
        credit.asset, *route, credit.amount, Cause.SETTLEMENT, 0, purpose, is_for_customer=bool(position.customer)
    )


def pay_credits(
    books: Books, block: BlockContext, change: Change, position: Position, credits: Sequence[Credit]
) -> None:
    """Pay a position its outturns from the action's funding. The first credit is the asset itself, and is skipped."""
    for credit in credits[1:]:
        if credit.amount and block.has(Gate.ONE_COMMIT_POINT):
            credit = _funded_part(books, block, change, position, credit)
        if credit.amount:
            force(books, block, delivery(change, position, credits[0].amount, credit))
            if position.customer:
                credit_customer(books, position.account, credit.asset, position.customer, credit.amount, block)


def _funded_part(books: Books, block: BlockContext, change: Change, position: Position, credit: Credit) -> Credit:
    """Return the part of a credit that the funding covers. The announcing account adds the rest, or owes it.

    The funding can only be short by a rounding difference. That happens if a regulatory order or a central counterparty
    takes units that the step CANCEL has freed: they were counted in one account, and are converted in another.
    """
    payer, asset = change.terms.by, credit.asset
    if (lacking := credit.amount - amount_in(books, asset, payer, Spot(Bucket.PAID_IN, change.id))) > 0:
        mark = books.savepoint()
        try:
            pay_in(books, block, change.terms, asset, lacking, 0)
        except Refused:
            books.roll_back_to(mark)
            debt = payer, position.account, asset, lacking, DebtCause.INCOME, change.id, position.customer
            owe(books, block, *debt, is_outturn=True)
            return credit._replace(amount=credit.amount - lacking)
    return credit


def follow_seizures(books: Books, block: BlockContext, change: Change, key: bytes, row: LateSeizures) -> None:
    """Convert the quantities noted for seizures that were made while the register was closed.

    For a seizure dated after a spin-off, return the spin-off's outturns to the former holder.
    """
    books.put(LateSeizures, key, None)
    later = {x for x in row.notes if not x.takes_all and is_spun_off_by(books, change.terms, x.order_ms)}
    for asset in (change.asset, *change.others):
        followed = (each for each in row.notes if asset == change.asset or each not in later)
        note_seized(books, block, asset, (replace(x, units=change.outturn(x.units).get(asset, 0)) for x in followed))
    for each in reversed(row.notes):
        for credit in change.credits(each.units)[1:] if each in later else ():
            _pass_back(books, block, change, each, credit)


def _pass_back(books: Books, block: BlockContext, change: Change, seized: Seized, credit: Credit) -> None:
    """Return an outturn of seized units to their former holder.

    The target of the seizure pays it from free units, and owes any remainder.
    """
    asset, source, holder = credit.asset, seized.target, seized.account
    if seized.customer:
        credit_customer(books, holder, asset, seized.customer, credit.amount, block)
        return
    if paid := min(credit.amount, disposable(books, block, asset, source)):
        purpose = Purpose(Booking(change.terms, seized.units, seized.units, credit), change.id)
        force(books, block, Movement(asset, source, FREE_SPOT, holder, FREE_SPOT, paid, Cause.SETTLEMENT, 0, purpose))
    owe(books, block, source, holder, asset, credit.amount - paid, DebtCause.MARKET_CLAIM, change.id, is_outturn=True)
