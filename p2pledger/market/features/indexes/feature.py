"""The declaration of the feature indexes."""

from __future__ import annotations

from functools import partial
from typing import Final

from p2pledger.engine.ledger.trade_records import LastTradeNumber
from p2pledger.market.feature import Catalogue, Feature, NotApplicable
from p2pledger.market.features.indexes.maintenance import check_indexes, request_block
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.indexes import IndexCount, IndexPage, IndexProgress, IndexRequest

_DERIVED: Final = NotApplicable("an index only repeats the rows of other features")


def declare_indexes(catalogue: Catalogue) -> Feature:
    """Declare the feature. Its invariant needs the catalogue to check the indexes of every feature."""
    return Feature(
        name="indexes",
        rows=(IndexPage, IndexCount, IndexProgress, IndexRequest, LastTradeNumber),
        rules={},
        scheduled_tasks={DueKind.INDEX_ROWS: request_block},
        views=(),
        indexes=(),
        invariants=(partial(check_indexes, catalogue),),
        encumbrancers=_DERIVED,
        tasks=_DERIVED,
        statement=_DERIVED,
        exposure=_DERIVED,
        cash_ladder=_DERIVED,
        retention=NotApplicable("an entry leaves with its row"),
        reorganisation=NotApplicable("an index follows the rows that it lists"),
        runs_in_stop=(DueKind.INDEX_ROWS,),
    )
