"""The declaration of the feature parties."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.claims import Claim, Trusted
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.holders import Merging
from p2pledger.market.conditions.lookalikes import Lookalike
from p2pledger.market.conditions.parties import (
    Owner,
    PartyAccount,
    SubAccount,
    SubAccountByCustomer,
    SubAccountByOmnibus,
)
from p2pledger.market.conditions.permissions import Flagging, Permission
from p2pledger.market.feature import (
    Feature,
    MovementCauses,
    NotApplicable,
    View,
)
from p2pledger.market.features.parties import (
    claims,
    customers,
    indexes,
    omnibus,
    permissions,
    registration,
    reports,
    sub_accounts,
    views,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.causes import Explanation
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.parties import OpenSubAccount
from p2pledger.primitives.schema.fields import Account

_NO_UNITS: Final = NotApplicable("it records who parties are and what they may do, and promises no units")

PARTIES: Final = Feature(
    name="parties",
    rows=(
        *(Party, Owner, PartyAccount, Lookalike, Beneficiary, Permission, Claim, Trusted, Flagging, Merging),
        *(SubAccount, SubAccountByCustomer, SubAccountByOmnibus),
    ),
    rules={
        **registration.RULES,
        **omnibus.RULES,
        **permissions.RULES,
        **claims.RULES,
        OpenSubAccount: sub_accounts.OpenSubAccountRule(),
    },
    scheduled_tasks={
        DueKind.FLAG_ASSETS: permissions.flag_assets,
        DueKind.MERGE_HOLDER: registration.merge_holder,
        DueKind.SEGREGATE_SHARES: sub_accounts.segregate_shares,
    },
    views=(
        View("sub_accounts", views.sub_accounts, (Account("account"), Account("party")), Visibility.OWN),
        View("customer_holdings", customers.customer_holdings, (Account("party"), CURSOR), Visibility.OWN),
    ),
    indexes=(indexes.SHARES,),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=reports.tasks,
    statement=(MovementCauses(lambda *_: Explanation(BusinessCause.ALLOCATION)),),
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("parties, their accounts and their claims are standing data"),
    reorganisation=NotApplicable(
        "customers' shares are positions, and a permission's amount applies to a class of assets"
    ),
    runs_in_stop=(DueKind.FLAG_ASSETS,),
)
