"""Decides which operations are accepted while an asset's register is closed (``conditions/reorganisations.py``)."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import (
    converting_assets,
    grace_period_of,
    register_closed,
    require_none_closed,
)
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import FundAction
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.confidential import FreezeNotes, ReleaseNotes
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.primitives.market.orders import Appeal, Order
from p2pledger.primitives.schema.schemas import Operation
lazy from p2pledger.market.features.corporate_actions.register_closure import (
    require_no_paged_seizure,
    require_room_for_freeze,
)

_ALWAYS_ALLOWED: Final = Appeal, FreezeNotes, ReleaseNotes, StampDraft


def require_registers_open(
    books: Books, block: BlockContext, operation: Operation, *, is_protective: bool = False
) -> None:
    """Refuse an operation with ``register_closed``, if it has read an asset whose register is closed to it."""
    if not block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        require_none_closed(books, block)
    elif isinstance(operation, Order) and operation.asset and not (operation.party or operation.account):
        require_room_for_freeze(books, operation.asset)
    elif isinstance(operation, Order):
        for asset in books.assets_read(AssetFlag.CLOSED) if operation.target else ():
            require_no_paged_seizure(books, block, asset)
    elif not isinstance(operation, _ALWAYS_ALLOWED):
        for asset in books.assets_read(AssetFlag.CLOSED):
            if asset in converting_assets(books) or not _is_open_while_waiting(
                books, block, operation, asset, is_protective
            ):
                raise register_closed(books, block, asset)


def _is_open_while_waiting(
    books: Books, block: BlockContext, operation: Operation, asset: bytes, is_protective: bool
) -> bool:
    if isinstance(operation, ExerciseOptions):
        return grace_period_of(books, block, asset) is not None
    movements = (each for each in books.report_entries if isinstance(each, Movement) and each.asset == asset)
    changes_hands = any(each.source != each.target and each.cause is not Cause.ORDER for each in movements)
    is_allowed = is_protective or operation.is_allowed_in_market_stop() or isinstance(operation, FundAction)
    return is_allowed and not changes_hands
