"""The units of a holding that regulatory orders hold, and their permitted movements.

Holds are not stored but computed on demand from the order rows (``orders.py``). Orders are served in sequence: smaller
base first, orders without a base last; then orders over an account before orders over a party, which can reach its
other accounts; then by age. Each takes its quantity from the units that earlier orders left, in the bucket order that
it names. Therefore:

* quantities add up: two freezes of 100 hold 200, because each secures its own claim; a freeze of everything overlaps
  all others;
* lifting an order leaves the others as if it had never existed, and the next order moves up to its units;
* the result does not depend on the sequence in which orders with the same buckets are made or lifted.

The table in ``powers.py`` decides, by bucket, whether a held unit may leave its spot.

A holder can have any number of locks and encumbrances. From rules version 5 on, one evaluation reads ``MAX_SPOTS`` of
them and the spot in question. The unread units are interchangeable: the paid-in and pledged ones count as one last spot
of their bucket (``holdings/prior_rights.py``), and the others as one last lock. A spot can therefore leave only while
other units cover the order at least as well. If an order names encumbered buckets, or the sums are not complete yet,
the bucket of the unread units is unknown: then no order counts them, and each holds more elsewhere, never less.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice, product
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.order_effects import EVERY_ASSET, EVERYTHING, OrderOver, rows_over
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import (
    beneficial_party_of,
    live_accounts_of,
    sub_accounts_of,
)
from p2pledger.market.conditions.powers import TABLE, Outcome
from p2pledger.market.conditions.programs import partition_program_accounts
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in, encumbrances_of, locked_by
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.prior_rights import SUMMED_BUCKETS, are_summed, bucket_sum
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.reasons import Reason

MAX_SPOTS: Final = 256
UNREAD_SPOT: Final = Spot(Bucket.LOCKED, NOBODY)
"""A placeholder for a holder's locks and encumbrances beyond the first ``MAX_SPOTS``, which are not read.

It excludes paid-in and pledged units, which have their own sums.
"""


@dataclass(frozen=True, slots=True)
class Held:
    """The units in one spot (free, or a lock or encumbrance) that a regulatory order holds, and its effect on them."""

    order: bytes
    spot: Spot
    amount: int
    outcome: Outcome

    @property
    def stay(self) -> bool:
        """Whether the order blocks the units now. They may then leave their spot only to become free units."""
        return self.outcome is Outcome.EFFECTIVE_NOW


@dataclass(frozen=True, slots=True)
class _Hold:
    """A quantity that a regulatory order must hold across these accounts."""

    identifier: bytes
    order: OrderRow
    accounts: tuple[bytes, ...]
    is_wide: bool
    quantity: int
    base: int

    @property
    def turn(self) -> tuple[int, bool, int, bytes]:
        return self.base, self.is_wide, self.order.entered_height, self.identifier


class _Spots:
    """The free, locked and encumbered parts (spots) of an asset's holdings, read on demand.

    Locks and encumbrances are read only when an order needs more than the free units, which is rare.
    """

    def __init__(self, books: Books, asset: bytes, limit: int | None, requested: tuple[bytes, Spot] | None) -> None:
        self._books, self._asset, self._limit, self._asked = books, asset, limit, requested
        self._read: dict[bytes, dict[Bucket, list[tuple[Spot, int]]]] = {}
        self.unread: dict[bytes, dict[Spot, int]] = {}
        """For each account, the encumbered units beyond the read limit, grouped in placeholder spots."""

    def reached(self, account: bytes, bucket: Bucket, *, counts_unread: bool) -> list[tuple[Spot, int]]:
        """Return (spot, amount) for each of an account's spots in a bucket, sorted by reference."""
        if bucket is Bucket.FREE:
            free = self._books.holding(self._asset, account).free
            return [(FREE_SPOT, free)] if free else []
        if account not in self._read:
            self._read[account] = self._look(account)
        spots = self._read[account].get(bucket, [])
        if counts_unread and account in self.unread:
            return [*spots, *(each for each in self.unread[account].items() if each[0].bucket is bucket)]
        return spots

    def _look(self, account: bytes) -> dict[Bucket, list[tuple[Spot, int]]]:
        books, asset = self._books, self._asset
        if not (locked := books.holding(asset, account).locked):
            return {}
        every = chain(locked_by(books, asset, account), encumbrances_of(books, asset, account))
        spots = dict(islice(every, self._limit))
        if self._limit is not None:
            self._limit -= len(spots)
        if self._asked is not None and self._asked[0] == account and self._asked[1] != FREE_SPOT:
            spots.setdefault(self._asked[1], amount_in(books, asset, account, self._asked[1]))
        by_bucket: dict[Bucket, list[tuple[Spot, int]]] = {}
        for spot, amount in spots.items():
            by_bucket.setdefault(spot.bucket, []).append((spot, amount))
        if rest := locked - sum(spots.values()):
            summed = {
                Spot(bucket, NOBODY): bucket_sum(books, asset, account, bucket)
                - sum(amount for _, amount in by_bucket.get(bucket, ()))
                for bucket in (SUMMED_BUCKETS if are_summed(books) else ())
            }
            self.unread[account] = {UNREAD_SPOT: rest - sum(summed.values()), **summed}
        return by_bucket


def _names_encumbrances(order: OrderRow) -> bool:
    """Return whether an order is a freeze that explicitly names a bucket other than the free one."""
    return not order.takes and any(bucket is not Bucket.FREE for bucket in order.consumes)


def _spot_limit(block: BlockContext) -> int | None:
    return MAX_SPOTS if block.has(Gate.BOUNDED_ORDERS) else None


def holds_on(books: Books, block: BlockContext, asset: bytes, account: bytes, only: Spot | None = None) -> list[Held]:
    """Return the units of a holding that orders hold now, spot by spot in the sequence in which orders are served.

    ``only`` limits the answer to one spot. Without it every spot may be read, so that is for views, not for rules.
    """
    requested = None if only is None else (account, only)
    is_unlimited = only is None and _has_only_full_freezes(books, block, asset, account)
    spots = _Spots(books, asset, None if is_unlimited else _spot_limit(block), requested)
    return [held for each, held in _serve(books, block, asset, [account], spots, requested) if each == account]


def _has_only_full_freezes(books: Books, block: BlockContext, asset: bytes, account: bytes) -> bool:
    """Return whether every order over a holding freezes all units of its buckets.

    The result of ``holds_on`` is then the same however many spots are read.
    """
    total, holds = (
        books.holding(asset, account).total,
        _holds(books, block, rows_over(books, asset, account), (account,)),
    )
    return all(hold.quantity == EVERYTHING and hold.base >= total for hold in holds)


def parts_to_hold(
    books: Books, block: BlockContext, order: OrderRow, asset: bytes, accounts: list[bytes]
) -> dict[bytes, int]:
    """Split a new order's quantity among accounts, and return each account's part.

    Units that no other order holds are assigned first, bucket by bucket. Units that are already held follow, since the
    earlier order may be lifted.
    """
    spots, held = _Spots(books, asset, _spot_limit(block), None), Counter[tuple[bytes, Spot]]()
    for account, item in _serve(books, block, asset, accounts, spots, None):
        held[account, item.spot] += item.amount
    parts, left = dict.fromkeys(accounts, 0), order.quantity
    for counts_held, (bucket, account) in product((False, True), _in_turn(books, order.buckets, accounts)):
        for spot, amount in spots.reached(account, bucket, counts_unread=not order.consumes) if left else ():
            part = min(left, held[account, spot] if counts_held else amount - held[account, spot])
            if part and spot == UNREAD_SPOT and len(accounts) > 1 and not are_summed(books):
                # They may be pledged, and the split is final: the other accounts would keep units that it can stop.
                raise Refused(Reason.ORDER_TOO_WIDE, rule=f"over {MAX_SPOTS} locks and encumbrances: name an account")
            parts[account] += part
            left -= part
    if left and _names_encumbrances(order) and spots.unread.keys() & parts.keys():
        raise Refused(Reason.ORDER_TOO_WIDE, rule=f"over {MAX_SPOTS} locks and encumbrances: name no buckets")
    return {account: part for account, part in parts.items() if part}


def _in_turn(books: Books, buckets: Sequence[Bucket], accounts: Sequence[bytes]) -> Iterator[tuple[Bucket, bytes]]:
    """Yield the buckets of accounts in the sequence in which an order reaches them."""
    for group in partition_program_accounts(books, accounts) if len(accounts) > 1 else (accounts,):
        yield from product(buckets, group)


def _serve(
    books: Books,
    block: BlockContext,
    asset: bytes,
    accounts: list[bytes],
    spots: _Spots,
    requested: tuple[bytes, Spot] | None,
) -> list[tuple[bytes, Held]]:
    """Apply the regulatory orders over one party's accounts in sequence, and return the holds with their accounts.

    With ``requested``, return only the holds on that account and spot.
    """
    over = list(rows_over(books, asset, accounts[0]))
    if len(accounts) == 1 and not any(row.holds or row.all_hold for _, _, _, row in over):
        return []
    if any(0 < row.all_hold < EVERYTHING for _, _, _, row in over):
        # An order's quantity over a party applies to all of its accounts together, so all are read.
        party = beneficial_party_of(books, accounts[0])
        assert party is not None, "the state is broken: an order over a party reaches an account of nobody"
        # A finished program that is listed apart holds whatever the live accounts leave uncovered.
        accounts = list(dict.fromkeys(chain(live_accounts_of(books, party), sub_accounts_of(books, party), accounts)))
    if len(accounts) > 1:
        listed = {item[:3] for item in over}
        for other, named in product(accounts, (asset, EVERY_ASSET)):
            more = ((key[48:], other, named, row) for key, row in books.rows(OrderOver, other + named))
            over += [item for item in more if item[:3] not in listed]
    taken: dict[tuple[bytes, Spot], int] = {}
    held_of = dict.fromkeys(accounts, 0)
    left_asked = None if requested is None else amount_in(books, asset, *requested)
    exhausted: set[tuple[bytes, Bucket]] = set()
    result: list[tuple[bytes, Held]] = []

    def hold_in(hold: _Hold, each: bytes, spot: Spot, amount: int, wanted: int, outcome: Outcome) -> int:
        nonlocal left_asked
        part = min(wanted, amount - taken.get((each, spot), 0))
        if part:
            taken[each, spot] = taken.get((each, spot), 0) + part
            held_of[each] += part
            if requested in (None, (each, spot)):
                result.append((each, Held(hold.identifier, spot, part, outcome)))
                left_asked = None if left_asked is None else left_asked - part
        return part

    def list_unread(hold: _Hold, each: bytes, bucket: Bucket, wanted: int, outcome: Outcome) -> None:
        """Report the units that an order may block in spots beyond the read limit, without using up its quantity."""
        first = next((found for found in hold.order.buckets if found is not Bucket.FREE), None)
        for spot, amount in spots.unread.get(each, {}).items():
            part = min(wanted, amount - taken.get((each, spot), 0))
            if part and bucket is (first if spot == UNREAD_SPOT else spot.bucket):
                taken[each, spot] = taken.get((each, spot), 0) + part
                result.append((each, Held(hold.identifier, spot, part, outcome)))

    holds = sorted(_holds(books, block, over, tuple(accounts)), key=lambda hold: hold.turn)
    counts_unread = are_summed(books) and not any(_names_encumbrances(hold.order) for hold in holds)
    for hold in holds:
        if left_asked == 0:
            break
        wanted = hold.quantity
        if hold.base < EVERYTHING:
            wanted = min(wanted, max(0, hold.base - sum(held_of[each] for each in hold.accounts)))
        # A seizing order holds only proceeds, which arrive as free units.
        buckets = (Bucket.FREE,) if hold.order.takes else hold.order.buckets
        power = Power.PARTIAL_FREEZE if hold.order.takes else hold.order.power
        buckets = tuple(bucket for bucket in buckets if TABLE[bucket, power] is not Outcome.REFUSED)
        if requested is not None and wanted == EVERYTHING:
            # This order holds all that is left in its buckets. Later orders have no base, so they need not know the
            # amount.
            account, spot = requested
            if spot.bucket in buckets and account in hold.accounts:
                hold_in(hold, account, spot, amount_in(books, asset, *requested), wanted, TABLE[spot.bucket, power])
            exhausted.update(product(hold.accounts, buckets))
            continue
        for bucket, each in _in_turn(books, buckets, hold.accounts):
            if not wanted or left_asked == 0:
                break
            if (each, bucket) in exhausted:
                continue
            for spot, amount in spots.reached(each, bucket, counts_unread=counts_unread):
                wanted -= hold_in(hold, each, spot, amount, wanted, TABLE[bucket, power])
                if not wanted or left_asked == 0:
                    break
            if requested is None and not counts_unread:
                list_unread(hold, each, bucket, wanted, TABLE[bucket, power])
    return result


def disposable(books: Books, block: BlockContext, asset: bytes, account: bytes) -> int:
    """Return the free units that no order holds, and in which no customer has a share."""
    free, flags = books.holding(asset, account).free, require_account(books, account).flags
    if flags & AccountFlag.OMNIBUS.value:
        free -= allocated(books, account, asset)
    if flags & AccountFlag.ORDERED.value or require_asset(books, asset).flags & AssetFlag.ORDERED.value:
        free -= sum(held.amount for held in holds_on(books, block, asset, account, FREE_SPOT) if held.stay)
    return max(0, free)


def _holds(
    books: Books,
    block: BlockContext,
    over: Iterable[tuple[bytes, bytes, bytes, OrderOver]],
    accounts: tuple[bytes, ...],
) -> Iterator[_Hold]:
    for identifier, subject, _, row in over:
        if not (row.holds or row.all_hold):
            continue
        order = books.row(OrderRow, identifier)
        assert order is not None, "the state is broken: what lies over a holding is no order"
        if not order.stands_at(block.time_ms):
            continue
        if row.holds and subject in accounts:
            yield _Hold(identifier, order, (subject,), False, row.holds, row.base)
        if row.all_hold:
            yield _Hold(identifier, order, accounts, True, row.all_hold, EVERYTHING)
