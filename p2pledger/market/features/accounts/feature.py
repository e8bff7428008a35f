"""The declaration of the feature accounts."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Account, Asset, FinalityRow, Holding, Lock, Register, Table
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    NotApplicable,
    View,
)
from p2pledger.market.features.accounts.causes import CAUSES
from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.market.features.accounts.former_keys import FormerKeysRow
from p2pledger.market.features.accounts.key_names import KeyNamesRow, key_names
from p2pledger.market.features.accounts.markers import MarkerRow
from p2pledger.market.features.accounts.rules import RULES
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema import fields

_IMMEDIATE: Final = NotApplicable("its operations take effect at once, and leave nothing owed")


def _may_read_account(read: Reading, account: bytes, row: Account) -> object:
    is_listed = read.name(account) and not read.scope.is_guest and read.scope.lists(account)
    return is_listed or read.scope.may_read(account)


ACCOUNTS: Final = Feature(
    name="accounts",
    rows=(Account, Asset, Holding, Lock, Encumbrance, Register, FinalityRow, KeyNamesRow, MarkerRow, FormerKeysRow),
    rules=RULES,
    scheduled_tasks={},
    views=(View("key_names", key_names, (fields.Account("account"),), Visibility.OWN),),
    indexes=(),
    invariants=(check_conservation,),
    encumbrancers=(Encumbrancer("controller", Bucket.LOCKED, Table.ACCOUNTS),),
    tasks=_IMMEDIATE,
    statement=(CAUSES,),
    exposure=_IMMEDIATE,
    cash_ladder=_IMMEDIATE,
    retention=NotApplicable("accounts and assets are standing data, and empty holdings are deleted"),
    reorganisation=NotApplicable("holdings, locks and encumbrances are the positions that it converts"),
    identifiers=(Identified("account", Account, lambda row: (), _may_read_account, is_open_by_name=True),),
)
