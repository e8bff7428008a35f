"""The single entry point for moving units between accounts or buckets, and the order of the guards.

``move`` checks that a movement is possible (amount, bucket, overflow), has the guards validate it, writes it, and
notifies the guards. Every rule that moves units calls ``move``; nothing else writes rows of HOLDINGS, LOCKS and
ENCUMBRANCES.

A guard validates a movement when one of its flags is set on the asset or on either account. Plain rows have no flags
and meet no guard. Guards are defined in ``conditions/`` and listed here. A *supply guard* validates every creation and
destruction regardless of flags: these never take the bulk path.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache, reduce
from operator import or_
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Flow
from p2pledger.market.conditions.certificates import AuthorisedGuard, CertificateGuard
from p2pledger.market.conditions.concerns import BY_ASSET, is_concerned
from p2pledger.market.conditions.corporate_actions import MaturityGuard, RecordGuard
from p2pledger.market.conditions.debts import DebtGuard
from p2pledger.market.conditions.holders import HolderGuard
from p2pledger.market.conditions.instruments import InstrumentGuard, IssueGuard
from p2pledger.market.conditions.limits import TrustGuard
from p2pledger.market.conditions.money import MONEY_GUARD, MONEY_SUPPLY_GUARD
from p2pledger.market.conditions.omnibus import OmnibusGuard
from p2pledger.market.conditions.order_guard import ORDER_GUARD, require_no_waiting_order, require_not_frozen_for_all
from p2pledger.market.conditions.permissions import PLAIN, PermissionGuard, presumed_flags
from p2pledger.market.conditions.pools import PoolGuard
from p2pledger.market.conditions.programs import ProgramGuard
from p2pledger.market.conditions.reorganisations import converting_assets, register_closed
from p2pledger.market.conditions.restrictions import RestrictionGuard
from p2pledger.market.holdings.buckets import Spot, put_into, require_in, take_from
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Guard, Movement, SupplyGuard
from p2pledger.market.holdings.prior_rights import note_change
from p2pledger.market.rule import (
    BlockContext,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

GUARDS: Final[tuple[Guard, ...]] = (
    RecordGuard(),
    CertificateGuard(),
    ProgramGuard(),
    PoolGuard(),
    InstrumentGuard(),
    MaturityGuard(),
    PermissionGuard(),
    OmnibusGuard(),
    RestrictionGuard(),
    HolderGuard(),
    TrustGuard(),
    MONEY_GUARD,
    ORDER_GUARD,
    DebtGuard(),
)
"""The guards, in the order in which they are called.

The record-date and certificate guards are first: they must see a movement before other guards cause more. The omnibus
guard precedes the holder guard, because it reallocates to the house the units that an order takes. The order guard may
move incoming units on, so it follows all guards that count them. The debt guard reserves the units that orders leave.
"""

_COUNTING_GUARDS: Final = tuple(guard for guard in GUARDS if isinstance(guard, HolderGuard))
_CHANGING_SUPPLY: Final = frozenset({Cause.CREATION, Cause.DESTRUCTION})
_AGREED_EARLIER: Final = frozenset({Cause.SETTLEMENT, Cause.RETURN, Cause.REDEMPTION})
_CLOSED: Final = int(AssetFlag.CLOSED)

SUPPLY_GUARDS: Final[tuple[SupplyGuard, ...]] = (IssueGuard(), MONEY_SUPPLY_GUARD, AuthorisedGuard())

GUARD_GATES: Final[Mapping[type, Gate]] = {RestrictionGuard: Gate.RESTRICTED_SHARES}
"""Maps each guard that a later rules version added to its version gate.

Such guards keep their positions in ``GUARDS``, and earlier versions skip them. A guard whose behaviour only changes
between versions checks ``block.has`` itself. The core's bulk path calls no guards, so a new guard needs a flag that
keeps its accounts or assets off that path.
"""


def move(books: Books, block: BlockContext, movement: Movement) -> None:
    """Move units, or refuse.

    The checks run in this order: ``zero_amount``; ``unknown_account`` (of the target), ``unknown_asset``;
    ``insufficient_free``, ``insufficient_locked`` or ``insufficient_encumbered``; ``overflow`` of the asset's sums and
    of the target's holding; then the guards of supply, of the source and of the target. A refusal does not undo earlier
    writes: it relies on a failed transaction being discarded as a whole.
    """
    _move(books, block, movement, GUARDS, True)


def force(books: Books, block: BlockContext, movement: Movement) -> None:
    """Make a movement that a reorganisation prescribes. The guards are notified, but cannot refuse it."""
    _move(books, block, movement, GUARDS, False)


def restate(books: Books, block: BlockContext, movement: Movement) -> None:
    """Create or destroy units because a reorganisation, such as a split, has changed the size of the unit.

    Only the holder guard is notified. The reorganisation updates the other guards' rows afterwards.
    """
    _move(books, block, movement, _COUNTING_GUARDS, False)


def _move(books: Books, block: BlockContext, movement: Movement, known: tuple[Guard, ...], may_refuse: bool) -> None:
    asset, source, target, amount = movement.asset, movement.source, movement.target, movement.amount
    changes_hands = source != target
    require_amount(amount)
    account_flags = 0 if target is None else require_account(books, target).flags
    row = require_asset(books, asset)
    if row.flags & _CLOSED and not books.is_reorganising and asset in converting_assets(books):
        raise register_closed(books, block, asset)
    if source is not None and changes_hands:
        owner = books.account(source)
        account_flags |= 0 if owner is None else owner.flags
    asset_flags = row.flags | presumed_flags(books) if movement.operation in PLAIN else row.flags
    flagged = _flagged(known, asset_flags, account_flags) if asset_flags or account_flags else ()
    guards = [guard for guard in flagged if _exists(guard, block)] if flagged else []

    # Impossible movements are refused before forbidden ones.
    if source is not None:
        require_in(books, asset, source, movement.source_spot, amount)
    sums = _sums_after(books, movement, row) if source is None or target is None else None
    if target is not None and changes_hands:
        require_no_overflow(books.holding(asset, target).total, amount)

    # The guards see the books as they were before the movement.
    if may_refuse and movement.cause in _CHANGING_SUPPLY:
        for supply_guard in SUPPLY_GUARDS:
            if _exists(supply_guard, block):
                supply_guard.validate(books, block, movement)
    requested = _asked(guards, movement.cause) if may_refuse and guards else []
    if source is not None:
        for guard in requested:
            guard.leaving(books, block, movement)
    if target is not None and changes_hands:
        for guard in requested:
            guard.entering(books, block, movement)

    if source is not None:
        take_from(books, asset, source, movement.source_spot, amount)
        note_change(books, asset, source, movement.source_spot, -amount)
    if target is not None:
        put_into(books, asset, target, movement.target_spot, amount)
        note_change(books, asset, target, movement.target_spot, amount)
    if isinstance(sums, Asset):
        books.put_asset(asset, sums)
    elif sums is not None:
        books.put(Flow, asset, sums)
    books.report_entries.append(movement)

    for guard in guards:
        for consequence in guard.moved(books, block, movement) or ():
            move(books, block, consequence)


@lru_cache(maxsize=1_024)
def _flagged(known: tuple[Guard, ...], asset_flags: int, account_flags: int) -> tuple[Guard, ...]:
    """Return the guards that have one of these flags."""
    return tuple([guard for guard in known if guard.asset_flags & asset_flags or guard.account_flags & account_flags])


def validate_with_guards(books: Books, block: BlockContext, movement: Movement, account: bytes) -> None:
    """Have the guards validate one account's side of a voluntary movement, without making it."""
    asset_flags, account_flags = require_asset(books, movement.asset).flags, require_account(books, account).flags
    for guard in _flagged(GUARDS, asset_flags, account_flags):
        if _exists(guard, block):
            (guard.leaving if account == movement.source else guard.entering)(books, block, movement)


def require_movable(books: Books, block: BlockContext, movement: Movement, *, has_prior_right: bool = False) -> None:
    """Refuse unless a movement would be allowed. Call this before an irreversible step relies on the movement.

    The check writes nothing, and does not require the units to be there yet.

    Every guard is asked, as for a voluntary movement. If the receiver is not known yet, name the source as the target.
    The asset must not be frozen for all holders. Encumbered units that a regulatory order waits for serve only a claim
    that is older than the order (``has_prior_right``).
    """
    if movement.cause in _CHANGING_SUPPLY:
        for supply_guard in SUPPLY_GUARDS:
            if _exists(supply_guard, block):
                supply_guard.validate(books, block, movement)
    for account in dict.fromkeys((movement.source, movement.target)):
        if account is not None:
            validate_with_guards(books, block, movement, account)
    require_not_frozen_for_all(books, block, movement.asset)
    if movement.source is not None and movement.source_spot.reference and not has_prior_right:
        require_no_waiting_order(books, block, movement.asset, movement.source, movement.source_spot)


def is_unguarded(books: Books, asset: bytes, *accounts: bytes) -> bool:
    """Return whether a scheduled task can move an asset without any guard applying.

    The answer covers movements among ``accounts`` and any other accounts that have no flags.
    """
    if require_asset(books, asset).flags & ~(AssetFlag.PERMISSIONED | AssetFlag.CLAIMS).value:
        return False
    flags = reduce(or_, (require_account(books, account).flags for account in accounts), 0)
    return not flags & ~BY_ASSET and not is_concerned(books, flags, asset, *accounts)


def is_counted(books: Books, asset: bytes) -> bool:
    """Return whether an asset's holders are counted, so that a guard must see each change of a holding in a split."""
    flags = require_asset(books, asset).flags
    return any(guard.asset_flags & flags for guard in _COUNTING_GUARDS)


def debit_for_run(books: Books, asset: bytes, account: bytes, spot: Spot, amount: int) -> None:
    """Debit a spot by the total that the compiled core has credited to holders in bulk (``holdings/bulk_tasks.py``)."""
    take_from(books, asset, account, spot, amount)
    note_change(books, asset, account, spot, -amount)


def restate_for_run(books: Books, asset: bytes, change: int) -> None:
    """Adjust an asset's supply by the units that the compiled core has created (or destroyed, if negative) in bulk."""
    row = require_asset(books, asset)
    if change > 0:
        flow = books.row(Flow, asset) or Flow()
        require_no_overflow(max(row.issued, row.circulating + flow.arrived - flow.departed), change)
    books.put_asset(asset, replace(row, issued=row.issued + max(change, 0), redeemed=row.redeemed - min(change, 0)))


def _exists(guard: Guard | SupplyGuard, block: BlockContext) -> bool:
    gate = GUARD_GATES.get(type(guard))
    return gate is None or block.has(gate)


def _asked(guards: list[Guard], cause: Cause) -> list[Guard]:
    """Return the notified guards that may also refuse a movement with this cause (see ``holdings/movement.py``)."""
    if cause is Cause.ORDER:
        return []
    if cause in _AGREED_EARLIER:
        return [
            guard
            for guard in guards
            if guard.asset_flags & AssetFlag.ORDERED or guard.account_flags & AccountFlag.ORDERED
        ]
    return guards


def _sums_after(books: Books, movement: Movement, row: Asset) -> Asset | Flow:
    """Return the asset's or the flow's row with its new totals, after units enter or leave the register."""
    amount, flow = movement.amount, books.row(Flow, movement.asset) or Flow()
    if movement.source is None:
        # A register's total of an asset stays below 2^64. So no sum of holdings overflows, and reserved units always
        # fit into their receiver's holding at settlement.
        require_no_overflow(row.circulating + flow.arrived - flow.departed, amount)
    if movement.cause is Cause.CREATION:
        require_no_overflow(row.issued, amount)
        return replace(row, issued=row.issued + amount)
    if movement.cause is Cause.DESTRUCTION or movement.cause is Cause.REDEMPTION:
        require_no_overflow(row.redeemed, amount)
        return replace(row, redeemed=row.redeemed + amount)
    if movement.cause is Cause.ARRIVAL:
        require_no_overflow(flow.arrived, amount)
        return replace(flow, arrived=flow.arrived + amount)
    require_no_overflow(flow.departed, amount)
    return replace(flow, departed=flow.departed + amount)
