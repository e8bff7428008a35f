"""The guard that keeps a debtor from passing on its receipts, and the rows that it shares with obligations.

Collection is a scheduled task (``features/obligations/``), so other transactions and tasks can run between the arrival
of units and their collection. Until then the units are *reserved*: the debtor may use only those above its debts.

Units that return from the debtor's own encumbrance are reserved when that operation or task ends (before rules version
6, at the next collection). Within it they may serve a prior right: settlement frees committed units for an instant, and
a repo its collateral. Escrowed units are reserved at once, or a replaced trading order could pass them on.

An account has the flag INDEBTED while it has a ``Payable`` row. Its other assets stay on the bulk path.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.custody import is_omnibus
from p2pledger.market.conditions.held import disposable
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since

DOMAIN: Final = 132
"""The domain separator for the identifiers of debts.

It is the code of an operation that creates no objects, so these identifiers collide with no others.
"""


@dataclass(frozen=True, slots=True)
class Collection(PartRow):
    """The queue of one debtor's obligations in one asset, keyed by ``collection_id``. An empty queue has no row.

    ``due_ms`` is the time of its task. ``rounds`` counts the passes over the queue since it was last woken, and
    ``after`` is the last key that an unfinished pass has read. ``income`` is the sum of its debts with the cause
    INCOME. ``distribution`` has the available money, the total owed and the part served so far in this pass's pro-rata
    payment of those debts. The next partial payment waits until ``share_from_ms``. Sums are big-endian. ``held`` counts
    its obligations with the cause HELD, which need no free units.
    """

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 4

    debtor: bytes
    asset: bytes
    count: int = 0
    next_number: int = 0
    due_ms: int = 0
    rounds: int = 0
    after: bytes = b""
    income: bytes = b""
    distribution: tuple[bytes, ...] = ()
    share_from_ms: int = 0
    held: Annotated[int, since(6)] = 0


@dataclass(frozen=True, slots=True)
class Payable(PartRow):
    """The sum (big-endian) of a debtor's due debts to other parties in one asset, keyed by debtor and asset.

    ``reserved`` is the number of its free units that these debts may claim, including those that a regulatory order
    holds.
    """

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 5

    total: bytes = b""
    reserved: int = 0


def collection_id(debtor: bytes, asset: bytes) -> bytes:
    return object_id(DOMAIN, debtor, asset)


def wake(books: Books, block: BlockContext, debtor: bytes, asset: bytes) -> None:
    """Schedule the collection of an account's debts in an asset now, if it has any.

    A task that is already overdue keeps its position.
    """
    reference = collection_id(debtor, asset)
    queue = books.row(Collection, Collection.key(reference))
    if queue is not None:
        collect_at(books, reference, replace(queue, rounds=0), min(queue.due_ms, block.time_ms))


def collect_at(books: Books, reference: bytes, queue: Collection, time_ms: int) -> None:
    """Store a debtor's queue of obligations, and reschedule its collection for ``time_ms``."""
    unschedule(books, queue.due_ms, DueKind.COLLECT_DEBTS, reference)
    books.put(Collection, Collection.key(reference), replace(queue, due_ms=time_ms))
    schedule(books, time_ms, DueKind.COLLECT_DEBTS, reference)


def reserved_for_debts(books: Books, block: BlockContext, account: bytes, asset: bytes) -> int:
    """Return the number of an account's disposable units that are reserved for its debts.

    The result is 0 for an omnibus account, so that its debts do not block its customers' units.
    """
    row = books.row(Payable, Payable.key(account, asset))
    if row is None or not row.reserved or is_omnibus(books, account):
        return 0
    held = books.holding(asset, account).free - disposable(books, block, asset, account)
    return min(max(0, row.reserved - held), int.from_bytes(row.total, "big"))


def unreserved(books: Books, block: BlockContext, account: bytes, asset: bytes) -> int:
    """Return an account's free units, less those that its debts reserve."""
    return books.holding(asset, account).free - reserved_for_debts(books, block, account, asset)


def reserve(books: Books, account: bytes, asset: bytes, change: int | None = None, *, exempt: int = 0) -> None:
    """Add ``change`` to the units reserved for a debtor's debts, up to its free units less ``exempt``.

    Without ``change``, reserve that maximum.
    """
    key = Payable.key(account, asset)
    if (row := books.row(Payable, key)) is not None:
        units = books.holding(asset, account).free - exempt
        units = max(0, units if change is None else min(units, row.reserved + change))
        if units != row.reserved:
            books.put(Payable, key, replace(row, reserved=units))


def reserve_returned(books: Books, block: BlockContext, reported: Iterable[object]) -> None:
    """Reserve for a debtor's debts the units that an operation or task has freed in its account and left unused.

    Call this when the operation or task ends. ``reported`` has its movements.
    """
    if block.has(Gate.RETURNED_FUNDING_PAYS_DEBTS):
        for item in reported:
            if isinstance(item, Movement) and item.target and item.target == item.source:
                reserve(books, item.target, item.asset)


class DebtGuard:
    """Reserves the units that a debtor receives, so that they can be collected.

    asks        when free units leave an account that has an open obligation in that asset
    refuses     insufficient_free
    """

    asset_flags = 0
    account_flags = int(AccountFlag.INDEBTED)

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        source, asset = movement.source, movement.asset
        if source is None or movement.source_spot != FREE_SPOT:
            return
        reserved = reserved_for_debts(books, block, source, asset)
        if reserved and disposable(books, block, asset, source) - movement.amount < reserved:
            raise Refused(Reason.INSUFFICIENT_FREE, rule="reserved for obligations")

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        source, target, asset = movement.source, movement.target, movement.asset
        if source is not None and movement.source_spot == FREE_SPOT:
            reserve(books, source, asset, 0)
        if target is None or movement.target_spot != FREE_SPOT:
            return
        if target == source and movement.source_spot.bucket is not Bucket.ESCROWED:
            reserve(books, target, asset, 0, exempt=movement.amount)
        else:
            reserve(books, target, asset, movement.amount)
        if not _may_circle(books, movement):
            wake(books, block, target, asset)


def _may_circle(books: Books, movement: Movement) -> bool:
    """Return whether a debt collection may have caused this movement.

    Such a movement must not trigger the receiver's collection, or one unit could go round a cycle of debtors endlessly.
    """
    if movement.cause is not Cause.OWNER or movement.operation or movement.source is None:
        return movement.cause is Cause.ORDER
    return books.row(Collection, Collection.key(collection_id(movement.source, movement.asset))) is not None
