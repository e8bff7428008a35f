"""The declaration of the feature contracts."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.published import PublishedValue
from p2pledger.market.conditions.quotes import PublishedPairs
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    View,
)
from p2pledger.market.features.contracts import indexes, legacy_margin, margin, reports, rules, views
from p2pledger.market.features.contracts.causes import CAUSES
from p2pledger.market.features.contracts.execution import execute_contract
from p2pledger.market.features.contracts.invariants import check_contracts
from p2pledger.market.features.contracts.publishing import published_values
from p2pledger.market.features.contracts.reorganisation import FOLLOWERS
from p2pledger.market.features.contracts.retention import RETENTIONS
from p2pledger.market.features.contracts.rows import (
    ContractOf,
    ContractRow,
    LateReceipt,
    MarginRow,
    Pledged,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.versioned import by_version
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import (
    Account,
    Reference,
    Text,
)

CONTRACTS: Final = Feature(
    name="contracts",
    rows=(ContractRow, ContractOf, LateReceipt, Pledged, PublishedValue, MarginRow, PublishedPairs),
    rules={**rules.RULES, **margin.RULES},
    scheduled_tasks={
        DueKind.CONTRACT: execute_contract,
        DueKind.MARGIN: by_version(margin.call_margin, before={Gate.MARGIN_CALLS: legacy_margin.call_margin}),
    },
    views=(
        View("contracts", views.contracts, (Account("party"),), Visibility.OWN),
        View("contracts_page", views.contracts_page, (Account("party"), CURSOR), Visibility.OWN),
        View("contract", views.contract, (Reference("contract"),), Visibility.OWN),
        View("contracts_with_progress", views.contracts, (Account("party"),), Visibility.OWN),
        View("contract_with_progress", views.contract, (Reference("contract"),), Visibility.OWN),
        View("contract_texts", views.contract_texts, (Reference("contract"),), Visibility.OWN),
        View("published_values", published_values, (Account("publisher"), Text("name", 0, 64), CURSOR), Visibility.OWN),
    ),
    indexes=(indexes.OPEN_CONTRACTS, indexes.WAITING_MARGINS, *indexes.BY_ASSET),
    invariants=(check_contracts,),
    encumbrancers=(Encumbrancer("contract", Bucket.PLEDGED, Table.CONTRACTS, key=ContractRow.key),),
    tasks=reports.tasks,
    statement=(CAUSES,),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
    identifiers=(Identified("contract", ContractRow, lambda row: (row.terms.by, row.terms.other)),),
)
