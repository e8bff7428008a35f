"""Sales, drag-alongs and their participants.

A sale has two sides. The *principals* are its seller and its named buyer. Investors who tag along join the sellers; the
company and investors who exercise a first refusal join the buyers. Each participant reserves its shares or money in an
escrowed spot of its own. A drag-along is a sale without a seller, whose consenting holders are the sellers' side.

The rows ``Queued`` order each side: the company, then investors by their demand for each share that they hold, then the
principal. Allotment and delivery both follow that order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.retired import missing
from p2pledger.market.conditions.trades import UNKNOWN_COUNTERPARTY, Funding, TradeDescription, check_trade, sale_legs
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset, require_no_overflow
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.restrictions import AcceptSale
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since
from p2pledger.primitives.text.prices import PRICE_DECIMALS

_RANK_BYTES: Final = 15
FIRST: Final = bytes(_RANK_BYTES)
LAST: Final = b"\xff" * _RANK_BYTES


class Phase(IntEnum):
    """The state of a sale or a drag-along. The numbers are stored."""

    OFFERED = 0
    COMPANY_DECIDES = 1
    INVESTORS_DECIDE = 2
    HOLDERS_CONSENT = 3
    ALLOTTING = 4
    DELIVERING = 5
    RELEASING = 6
    ENDED = 7


class Outcome(IntEnum):
    """How a sale or a drag-along ends. The numbers are stored."""

    OPEN = 0
    COMPLETED = 1
    FAILED = 2
    """A guard stopped all or some of the deliveries."""
    CANCELLED = 3
    REJECTED = 4
    EXPIRED = 5
    AGREED = 6
    """The majority has consented to a drag-along."""


@dataclass(frozen=True, slots=True)
class SaleRow(PartRow):
    """A sale or a drag-along, keyed by its identifier.

    ``holder`` is the party that proposed it. ``due_ms`` is the first moment after its phase, or the time of its end.
    The rights and the seller's holding are copied at acceptance. ``note`` explains an outcome, ``action`` carries out a
    drag-along, and ``done`` counts the shares sold. ``extended`` is the last phase that got another day after an
    outage. The last fields are the state of the allotment (``closing.py``); in a drag-along ``sellers_weight`` counts
    the consents.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 42

    holder: bytes
    seller: bytes
    buyer: bytes
    company: bytes
    asset: bytes
    money: bytes
    quantity: int
    price: int
    phase: Phase
    due_ms: int
    is_by_founder: bool = False
    needs_approval: bool = False
    company_refusal: bool = False
    investor_refusal: bool = False
    tag_along: bool = False
    investor_days: int = 0
    extended: Phase = Phase.OFFERED
    seller_shares: int = 0
    outcome: Outcome = Outcome.OPEN
    note: str = ""
    action: bytes = b""
    done: int = 0
    buyers_weight: int = 0
    sellers_weight: int = 0
    cursor: bytes = b""
    pool: int = 0
    served_weight: int = 0
    priced_ms: Annotated[int, since(8)] = 0
    """When the buyer accepted."""

    @property
    def is_drag(self) -> bool:
        return not self.seller

    def weight_of(self, side: Side) -> int:
        return self.buyers_weight if side is Side.BUY else self.sellers_weight

    def with_weight(self, side: Side, weight: int) -> SaleRow:
        return replace(self, buyers_weight=weight) if side is Side.BUY else replace(self, sellers_weight=weight)


@dataclass(frozen=True, slots=True)
class Participant(PartRow):
    """One holder's part in a sale, keyed by the reference of its spot.

    ``quantity`` is the most that it buys or sells: at first its demand, then the rest of its allotment. ``weight`` is
    its shareholding, which sets its proportion in the allotment.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 43

    sale: bytes
    account: bytes
    side: Side
    rank: bytes
    quantity: int
    weight: int = 0

    def queue_key(self, reference: bytes) -> bytes:
        return Queued.key(self.sale, bytes((self.side,)), self.rank, reference)


@dataclass(frozen=True, slots=True)
class Queued(PartRow):
    """A participant's place in the order of allotment, keyed by sale, side, rank and participant."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 44


@dataclass(frozen=True, slots=True)
class OpenSale(PartRow):
    """The index of open sales, by share and phase."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 45


@dataclass(frozen=True, slots=True)
class SaleBy(PartRow):
    """A holder's only open sale or drag-along of a share, keyed by holder and share.

    Allowing only one keeps a founder from flooding the investors with many small sales.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 46

    sale: bytes


@dataclass(frozen=True, slots=True)
class SaleTo(PartRow):
    """The index of open sales by the buyer's account."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 47


def sale_of(books: Books, identifier: bytes) -> SaleRow | None:
    return books.row(SaleRow, SaleRow.key(identifier))


def require_sale(books: Books, identifier: bytes, *phases: Phase) -> SaleRow:
    """Return a sale, or refuse if there is none or it is in none of the given phases."""
    if (row := sale_of(books, identifier)) is None:
        raise missing(books, identifier, Reason.UNKNOWN_SALE)
    if phases and row.phase not in phases:
        raise Refused(Reason.WRONG_SALE_PHASE, f"status: {status_of(row).replace('_', ' ')}")
    return row


def status_of(row: SaleRow) -> str:
    return (row.outcome if row.outcome else row.phase).name.lower()


def look_ups(identifier: bytes, row: SaleRow) -> Iterator[tuple[bytes, PartRow]]:
    """Yield (key, row) for the index rows of an open sale."""
    if row.phase is not Phase.ENDED:
        yield OpenSale.key(row.asset, bytes((row.phase,)), identifier), OpenSale()
        yield SaleBy.key(row.holder, row.asset), SaleBy(identifier)
        yield SaleTo.key(row.buyer, identifier), SaleTo()


def put_sale(books: Books, identifier: bytes, row: SaleRow) -> None:
    """Write a sale with its index rows and its scheduled task."""
    if (before := sale_of(books, identifier)) is not None:
        unschedule(books, before.due_ms, DueKind.SALE, identifier)
        for key, each in look_ups(identifier, before):
            books.put(type(each), key, None)
    books.put(SaleRow, SaleRow.key(identifier), row)
    for key, each in look_ups(identifier, row):
        books.put(type(each), key, each)
    if row.phase is not Phase.ENDED:
        schedule(books, row.due_ms, DueKind.SALE, identifier)


def participant_id(identifier: bytes, row: SaleRow, holder: bytes, side: Side) -> bytes:
    """Return a participant's identifier. A holder takes part once, except that a drag-along's buyer may be on both
    sides.
    """
    return object_id(AcceptSale.code, identifier, holder + bytes((side,)) * row.is_drag)


def participant_of(books: Books, reference: bytes) -> Participant | None:
    return books.row(Participant, Participant.key(reference))


def participants(
    books: Books, sale: bytes, side: Side | None = None, after: bytes = b""
) -> Iterator[tuple[bytes, Participant]]:
    """Yield the participants of a sale or of one side with their references, in order, after a key of ``Queued``."""
    for key, _ in books.rows(Queued, Queued.prefix(sale, b"" if side is None else bytes((side,))), after or None):
        row = participant_of(books, key[-32:])
        assert row is not None, "the state is broken: a queued participant has no row"
        yield key[-32:], row


def rank_of(quantity: int, weight: int) -> bytes:
    """Return an investor's sort key in the allotment: its demand per share held. It lies between ``FIRST`` and
    ``LAST``.
    """
    return (1 + (quantity << 55) // weight).to_bytes(_RANK_BYTES, "big")


def value_of(books: Books, row: SaleRow, quantity: int, *, rounds_up: bool = False) -> int:
    """Return the price of a quantity of the share, both in smallest units."""
    scale: int = 10 ** (PRICE_DECIMALS + require_asset(books, row.asset).decimals)
    exact: int = quantity * row.price * 10 ** require_asset(books, row.money).decimals
    return (exact + (scale - 1) * rounds_up) // scale


def spot_of(reference: bytes) -> Spot:
    return Spot(Bucket.ESCROWED, reference)


def join(books: Books, block: BlockContext, row: SaleRow, participant: Participant, operation: int) -> SaleRow:
    """Add a participant, and reserve its shares or money.

    Return the sale with the participant's weight added, for the caller to write.
    """
    account, side = participant.account, participant.side
    reference = participant_id(participant.sale, row, holder_of(books, account), side)
    if participant_of(books, reference) is not None:
        raise Refused(Reason.NO_SUCH_RIGHT, "the holder already takes part")
    asset, amount = row.asset, participant.quantity
    price = value_of(books, row, amount, rounds_up=True)
    sides = (UNKNOWN_COUNTERPARTY, account) if side is Side.BUY else (account, UNKNOWN_COUNTERPARTY)
    legs = sale_legs(*sides, asset, amount, row.money, price)
    check_trade(books, block, TradeDescription(legs, {account: operation}, Funding.PREFUNDED))
    if side is Side.BUY:
        asset, amount = row.money, price
        require_no_overflow(0, amount)
    if amount:
        route, purpose = (account, FREE_SPOT, account, spot_of(reference)), Purpose(row, participant.sale)
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation, purpose))
    books.put(Participant, Participant.key(reference), participant)
    books.put(Queued, participant.queue_key(reference), Queued())
    require_no_overflow(row.weight_of(side), participant.weight)
    return row.with_weight(side, row.weight_of(side) + participant.weight)


def release(books: Books, block: BlockContext, row: SaleRow, reference: bytes, participant: Participant) -> None:
    """Delete a participant, and free the rest of its reserve."""
    books.put(Participant, Participant.key(reference), None)
    books.put(Queued, participant.queue_key(reference), None)
    free_reserve(books, block, reference, participant, (row.asset, row.money))


def free_reserve(
    books: Books, block: BlockContext, reference: bytes, participant: Participant, assets: Iterable[bytes]
) -> None:
    account, spot = participant.account, spot_of(reference)
    purpose = Purpose(require_sale(books, participant.sale), participant.sale)
    for asset in assets:
        if amount := amount_in(books, asset, account, spot):
            move(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, 0, purpose))


def ending(row: SaleRow, block: BlockContext, outcome: Outcome, note: str = "") -> SaleRow:
    """Return a sale in the phase RELEASING with this outcome, so that its next task releases all reserves."""
    return replace(row, phase=Phase.RELEASING, due_ms=block.time_ms, outcome=outcome, note=note or row.note)
