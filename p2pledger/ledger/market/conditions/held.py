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
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.custody import allocated
from p2pledger.ledger.market.conditions.orders import EVERYTHING, OrderOver, OrderRow, rows_over
from p2pledger.ledger.market.conditions.parties import accounts_of, party_of
from p2pledger.ledger.market.conditions.powers import TABLE, Outcome
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in, encumbrances_of, locked_by
from p2pledger.ledger.rule import BlockContext, require_account, require_asset
from p2pledger.ledger.tables import AccountFlag, AssetFlag
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power

__all__ = ["Held", "holds_on"]


@dataclass(frozen=True, slots=True)
class Held:
    """Units in a spot that an order holds, and what the table says of them there."""

    order: bytes
    spot: Spot
    amount: int
    outcome: Outcome

    @property
    def stay(self) -> bool:
        """Whether they cannot leave the spot but to the owner's free units."""
        return self.outcome is Outcome.EFFECTIVE_NOW


@dataclass(frozen=True, slots=True)
class _Hold:
    """A quantity that an order wants held, over these accounts."""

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
    """The spots of a holding, each bucket read when it is first looked at: most orders end in the free units.

    Somebody may have many thousands of locks and escrows, and who is under an order may go on making them.
    """

    def __init__(self, books: Books, asset: bytes, account: bytes) -> None:
        self._books, self._asset, self._account = books, asset, account
        self._others: dict[Bucket, list[tuple[Spot, int]]] | None = None
        self._read: dict[Bucket, list[tuple[Spot, int]]] = {}

    def in_bucket(self, bucket: Bucket) -> list[tuple[Spot, int]]:
        """As ``spots_of``, for one bucket."""
        if bucket not in self._read:
            self._read[bucket] = self._look(bucket)
        return self._read[bucket]

    def _look(self, bucket: Bucket) -> list[tuple[Spot, int]]:
        books, asset, account = self._books, self._asset, self._account
        if bucket is Bucket.FREE:
            free = books.holding(asset, account).free
            return [(FREE_SPOT, free)] if free else []
        if bucket is Bucket.LOCKED:
            return list(locked_by(books, asset, account))
        if self._others is None:
            self._others = {}
            for spot, amount in encumbrances_of(books, asset, account):
                self._others.setdefault(spot.bucket, []).append((spot, amount))
        return self._others.get(bucket, [])


def holds_on(books: Books, place: BlockContext, asset: bytes, account: bytes, only: Spot | None = None) -> list[Held]:
    """The units of a holding that orders hold at this time, spot by spot in the order in which orders were served.

    With ``only`` those in this spot; then no more is looked at than that needs.
    """
    over = list(rows_over(books, asset, account))
    if not any(row.holds or row.all_hold for _, _, _, row in over):
        return []
    accounts = [account]
    if any(0 < row.all_hold < EVERYTHING for _, _, _, row in over):
        # A quantity over a party is one over all of its accounts together: they are looked at together.
        party = party_of(books, account)
        assert party is not None, "the state is broken: an order over a party reaches an account of nobody"
        accounts = list(accounts_of(books, party))
        known = {(order, subject, named) for order, subject, named, _ in over}
        for other in accounts:
            if other != account:
                more = rows_over(books, asset, other)
                over += [item for item in more if item[:3] not in known and item[1] == other]
    spots = {each: _Spots(books, asset, each) for each in accounts}
    taken: dict[tuple[bytes, Spot], int] = {}
    held_of = dict.fromkeys(accounts, 0)
    left_only = None if only is None else amount_in(books, asset, account, only)
    exhausted: set[tuple[bytes, Bucket]] = set()
    result: list[Held] = []

    def hold_in(hold: _Hold, each: bytes, spot: Spot, amount: int, wanted: int, outcome: Outcome) -> int:
        nonlocal left_only
        part = min(wanted, amount - taken.get((each, spot), 0))
        if part:
            taken[each, spot] = taken.get((each, spot), 0) + part
            held_of[each] += part
            if each == account and only in (None, spot):
                result.append(Held(hold.identifier, spot, part, outcome))
                left_only = None if left_only is None else left_only - part
        return part

    for hold in sorted(_holds(books, place, over, tuple(accounts)), key=lambda hold: hold.turn):
        if left_only == 0:
            break
        wanted = hold.quantity
        if hold.base < EVERYTHING:
            wanted = min(wanted, max(0, hold.base - sum(held_of[each] for each in hold.accounts)))
        # Of an order that takes, only proceeds are held, and they are where they came in.
        buckets = (Bucket.FREE,) if hold.order.takes else hold.order.buckets
        power = Power.PARTIAL_FREEZE if hold.order.takes else hold.order.power
        buckets = tuple(bucket for bucket in buckets if TABLE[bucket, power] is not Outcome.REFUSED)
        if only is not None and wanted == EVERYTHING:
            # It holds all that is left in its buckets, however much that is. Those behind it have no base, so that
            # they need not know how much.
            if only.bucket in buckets and account in hold.accounts:
                there = amount_in(books, asset, account, only)
                hold_in(hold, account, only, there, wanted, TABLE[only.bucket, power])
            exhausted.update((each, bucket) for each in hold.accounts for bucket in buckets)
            continue
        for bucket in buckets:
            for each in hold.accounts:
                if not wanted or left_only == 0:
                    break
                if (each, bucket) in exhausted:
                    continue
                for spot, amount in spots[each].in_bucket(bucket):
                    wanted -= hold_in(hold, each, spot, amount, wanted, TABLE[bucket, power])
                    if not wanted or left_only == 0:
                        break
    return result


def disposable(books: Books, place: BlockContext, asset: bytes, account: bytes) -> int:
    """Return the free units that no order holds, and in which no customer has a share."""
    free, flags = books.holding(asset, account).free, require_account(books, account).flags
    if flags & AccountFlag.OMNIBUS.value:
        free -= allocated(books, account, asset)
    if flags & AccountFlag.ORDERED.value or require_asset(books, asset).flags & AssetFlag.ORDERED.value:
        free -= sum(held.amount for held in holds_on(books, place, asset, account, FREE_SPOT) if held.stay)
    return max(0, free)


def _holds(
    books: Books,
    place: BlockContext,
    over: Iterable[tuple[bytes, bytes, bytes, OrderOver]],
    accounts: tuple[bytes, ...],
) -> Iterator[_Hold]:
    for identifier, subject, _, row in over:
        if not (row.holds or row.all_hold):
            continue
        order = books.row(OrderRow, identifier)
        assert order is not None, "the state is broken: what lies over a holding is no order"
        if not order.stands_at(place.time_ms):
            continue
        if row.holds and subject in accounts:
            yield _Hold(identifier, order, (subject,), False, row.holds, row.base)
        if row.all_hold:
            yield _Hold(identifier, order, accounts, True, row.all_hold, EVERYTHING)
