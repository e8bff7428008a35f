"""The declaration of the feature restrictions."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.restrictions import RestrictedShare, RestrictionRow
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Encumbrancer, Feature, Identified, Retention, View
from p2pledger.market.features.restrictions import drags, reports, sales, terms, views
from p2pledger.market.features.restrictions.closing import advance_sale, withdraw_participant
from p2pledger.market.features.restrictions.explorer import EXPLORER
from p2pledger.market.features.restrictions.following import FOLLOWERS
from p2pledger.market.features.restrictions.invariants import check_restrictions
from p2pledger.market.features.restrictions.rows import (
    OpenSale,
    Participant,
    Phase,
    Queued,
    SaleBy,
    SaleRow,
    SaleTo,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market import restrictions as operations
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import Account, AssetName, Blob, Reference
from p2pledger.primitives.text.dates import DAY_MS


def _finished_ms(books: Books, key: bytes, row: SaleRow) -> int | None:
    return row.due_ms if row.phase is Phase.ENDED else None


def _retire(books: Books, block: BlockContext, key: bytes, row: SaleRow) -> int:
    books.put(SaleRow, key, None)
    remember(books, block, key[1:33], row.due_ms // DAY_MS + operations.MAX_PERIOD_DAYS)  # Then it has expired.
    return 1


RESTRICTIONS: Final = Feature(
    name="restrictions",
    rows=(RestrictionRow, RestrictedShare, SaleRow, Participant, Queued, OpenSale, SaleBy, SaleTo),
    rules={
        operations.RestrictTransfers: terms.RestrictTransfersRule(),
        operations.LiftRestrictions: terms.LiftRestrictionsRule(),
        operations.OfferSale: sales.OfferSaleRule(),
        operations.AcceptSale: sales.AcceptSaleRule(),
        operations.ApproveSale: sales.ApproveSaleRule(),
        operations.CancelSale: sales.CancelSaleRule(),
        operations.ExerciseFirstRefusal: sales.ExerciseFirstRefusalRule(),
        operations.TagAlong: sales.TagAlongRule(),
        operations.ProposeDrag: drags.ProposeDragRule(),
        operations.ConsentToDrag: drags.ConsentToDragRule(),
    },
    scheduled_tasks={DueKind.SALE: advance_sale},
    views=(
        View("restrictions", views.restrictions, (AssetName("asset"),), Visibility.PUBLIC),
        View("sale", views.sale, (Reference("sale"),), Visibility.OWN, facts=views.sale_facts),
        View("sales", views.sales, (Account("party"), Blob("after", 0, 32)), Visibility.OWN),
    ),
    indexes=(),
    invariants=(check_restrictions,),
    encumbrancers=(
        Encumbrancer("sale", Bucket.ESCROWED, Participant.table, withdraw=withdraw_participant, key=Participant.key),
    ),
    tasks=views.tasks,
    statement=(reports.CAUSES,),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=(Retention(SaleRow, _finished_ms, _retire),),
    reorganisation=FOLLOWERS,
    identifiers=(
        Identified(
            "sale", SaleRow, lambda row: (row.seller, row.buyer), lambda read, _, row: views.may_read_sale(read, row)
        ),
    ),
    explorer=EXPLORER,
)
