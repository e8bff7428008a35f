"""The rules that set and drop permissions."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.permissions import (
    ASSET_PAGE,
    Flagging,
    drop_permission,
    is_permissioned,
    is_setter,
    put_permission,
    require,
    require_permission,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.market.parties import DropPermission, SetPermission
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


class SetPermissionRule:
    """Creates or replaces a permission.

    who may     an operator; the depository of the register that is the permission's scope
    signed by   by
    needs       an existing party and register, if named; operations that permissions can cover: transfer, lock, issue,
                redeem, and the market's operations except those that supervise or set permissions; fewer than 256 other
                permissions; a name that is unused or belongs to the same party; from rules version 10 on, a new name
                that is not the status of an instruction
    changes     the permission; the flag PERMISSIONED of the assets whose basic operations it covers or used to cover
    refuses     unknown_register, not_permitted, unknown_party, bad_permission, already_registered
    """

    def must_sign(self, books: Books, operation: SetPermission) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetPermission, block: BlockContext) -> None:
        if operation.register and books.register(operation.register) is None:
            raise Refused(Reason.UNKNOWN_REGISTER)
        require(books, block, operation.by, operation.code, register=operation.register or None)
        put_permission(books, block, operation)


class DropPermissionRule:
    """Removes a permission.

    who may     the party that set it; an operator, unless governance has set it
    signed by   by
    needs       a permission of this name
    changes     the permission is deleted; assets that no other permission covers lose the flag PERMISSIONED
    refuses     unknown_record, not_permitted, already_registered
    """

    def must_sign(self, books: Books, operation: DropPermission) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: DropPermission, block: BlockContext) -> None:
        present = require_permission(books, operation.name)
        require(books, block, operation.by, operation.code, register=present.register or None)
        if not is_setter(books, operation.by, present):
            raise Refused(Reason.ALREADY_REGISTERED, rule=operation.name)
        drop_permission(books, operation.name, block=block)


def flag_assets(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: updates the flag PERMISSIONED of the next assets. The cost is their number."""
    if (row := books.row(Flagging, Flagging.key())) is None:
        return 1
    assets = [asset for asset, _ in islice(books.rows(Asset, after=row.after or None), ASSET_PAGE)]
    for asset in assets:
        set_asset_flag(books, asset, AssetFlag.PERMISSIONED, is_permissioned(books, asset))
    following = (
        Flagging(assets[-1], row.is_stale) if len(assets) == ASSET_PAGE else Flagging() if row.is_stale else None
    )
    books.put(Flagging, Flagging.key(), following)
    if following is not None:
        schedule(books, block.time_ms, DueKind.FLAG_ASSETS, reference)
    return len(assets)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {SetPermission: SetPermissionRule(), DropPermission: DropPermissionRule()}
)
