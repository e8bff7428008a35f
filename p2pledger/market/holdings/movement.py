"""Movements, and the interface of guards.

A *movement* gives the asset and amount, the source and target (account and spot), and the cause. Rules create
movements; ``market/move.py`` consults the guards and applies them.

The *cause* selects the guards:

    cause         meaning                                             validated by          sums
    OWNER         a new, voluntary use                                every guard           -
    SETTLEMENT    a delivery under an irrevocable instruction         order guards only     -
    RETURN        back to the owner's free units                      order guards only     -
    ORDER         by a regulatory order                               none                  -
    CREATION      units are created (no source)                       every guard, supply   issued grows
    DESTRUCTION   units are destroyed (no target)                     every guard, supply   redeemed grows
    REDEMPTION    a bond is repaid (no target)                        order guards only     redeemed grows
    ARRIVAL       units come from another register (no source)        every guard           FLOWS in grows
    DEPARTURE     units go to another register (no target)            every guard           FLOWS out grows

Every guard whose flags match is notified of every movement, whatever its cause. ``leaving`` is called for the source,
and ``entering`` for the target if it is a different account.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field
from enum import Enum
from struct import Struct
from typing import Any, Final, NamedTuple, Protocol

from p2pledger.engine.ledger.books import Books
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket


class Cause(Enum):
    """Why units move."""

    OWNER = "owner"
    SETTLEMENT = "settlement"
    RETURN = "return"
    ORDER = "order"
    CREATION = "creation"
    DESTRUCTION = "destruction"
    ARRIVAL = "arrival"
    DEPARTURE = "departure"
    REDEMPTION = "redemption"

    __hash__ = object.__hash__  # That of ``Enum`` is a Python function, and every movement needs it.


class Purpose(NamedTuple):
    """The business record on whose behalf units move, for account statements (``market/history/causes.py``).

    No rule or guard reads it.
    """

    record: Any
    identifier: bytes = b""


class Note(NamedTuple):
    """Extra information about a record, for explaining movements, that the state does not store.

    A rule appends it to ``Books.report_entries`` before it moves the units.
    """

    identifier: bytes
    value: Any


@dataclass(frozen=True, slots=True)
class Movement:
    """A movement of units.

    ``source`` is None if they are created or arrive from another register. ``target`` is None if they are destroyed or
    leave for another register.

    ``operation`` is the code of the operation that moves them; 0 where the ledger does so by itself (a scheduled task).
    ``is_owed`` is set when the ledger performs a repo or a contract, or collects a debt. ``is_outturn`` marks the
    delivery of the assets that have replaced the units of an earlier claim (``conditions/holders.py``). ``is_backed``
    means that this claim stems from units which had really changed hands, such as a repo's collateral.
    ``is_for_customer`` marks units that become a customer's share of the target, so that no order catches them there.
    ``payment_reference`` is a transfer's text for its receiver.
    """

    asset: bytes
    source: bytes | None
    source_spot: Spot
    target: bytes | None
    target_spot: Spot
    amount: int
    cause: Cause
    operation: int
    purpose: Purpose | None = field(default=None, compare=False, repr=False)
    is_owed: bool = field(default=False, compare=False, repr=False)
    is_outturn: bool = field(default=False, compare=False, repr=False)
    is_backed: bool = field(default=False, compare=False, repr=False)
    is_for_customer: bool = field(default=False, compare=False, repr=False)
    payment_reference: str = field(default="", repr=False)

    @property
    def spot(self) -> Spot:
        """The encumbered spot that the units enter or leave, else the free one."""
        return self.target_spot if self.target_spot.reference else self.source_spot

    def __post_init__(self) -> None:
        assert (self.source is None) == (self.cause in _WITHOUT_SOURCE), "only newly created units have no source"
        assert (self.target is None) == (self.cause in _WITHOUT_TARGET), "only destroyed units have no target"
        assert self.source != self.target or self.source_spot != self.target_spot, "from a spot to itself"
        if self.cause is Cause.RETURN:
            assert self.target == self.source, "a return goes to the owner"
            assert self.target_spot == FREE_SPOT, "a return goes to the free units"


_WITHOUT_SOURCE: Final = frozenset({Cause.CREATION, Cause.ARRIVAL})
_WITHOUT_TARGET: Final = frozenset({Cause.DESTRUCTION, Cause.DEPARTURE, Cause.REDEMPTION})


@dataclass(frozen=True, slots=True)
class MovedInBulk:
    """The packed movements of the settlements that the core has run (``Branch.settle_due``). They are decoded on
    demand.
    """

    data: bytes

    def __iter__(self) -> Iterator[Movement]:
        return (movement for _, movement in moved_in_bulk(self.data))

    def count(self) -> int:
        """Return the number of trades."""
        return len({fields[4] for fields in _MOVED.iter_unpack(self.data)})


_MOVED: Final = Struct(">IBBB32s16s32s32sQ")
_CAUSES: Final = {Bucket.SETTLING: Cause.SETTLEMENT, Bucket.COMMITTED: Cause.RETURN}


def moved_in_bulk(data: bytes) -> Iterator[tuple[int, Movement]]:
    """Decode the core's packed movements (``Branch.dealings_moved``). Yield each with its transaction's index."""
    for index, operation, left, came, reference, asset, deliverer, receiver, amount in _MOVED.iter_unpack(data):
        source, target = (Spot(Bucket(bucket), reference) if bucket else FREE_SPOT for bucket in (left, came))
        is_release = source.bucket is Bucket.ESCROWED and deliverer == receiver
        cause = Cause.RETURN if is_release else _CAUSES.get(source.bucket, Cause.OWNER)
        yield index, Movement(asset, deliverer, source, receiver, target, amount, cause, operation)


class Guard(Protocol):
    """Validates movements whose asset has one of ``asset_flags``, or whose source or target has one of
    ``account_flags``.

    ``leaving`` and ``entering`` see the books before the movement, and raise Refused with the name of the rule.
    ``moved`` is called after the movement, and must not refuse. It updates counters and yields follow-up movements,
    each of which is made before it continues.
    """

    def __hash__(self) -> int: ...

    @property
    def asset_flags(self) -> int: ...

    @property
    def account_flags(self) -> int: ...

    def leaving(self, books: Books, block: BlockContext, movement: Movement, /) -> None: ...

    def entering(self, books: Books, block: BlockContext, movement: Movement, /) -> None: ...

    def moved(self, books: Books, block: BlockContext, movement: Movement, /) -> Iterable[Movement] | None: ...


class SupplyGuard(Protocol):
    """Validates every creation and destruction of units. It raises Refused with the name of the rule."""

    def validate(self, books: Books, block: BlockContext, movement: Movement, /) -> None: ...
