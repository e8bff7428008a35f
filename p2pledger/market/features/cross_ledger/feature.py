"""The declaration of the feature cross_ledger."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions import cross_ledger as rows
from p2pledger.market.feature import Encumbrancer, Feature, MovementCauses, View
from p2pledger.market.features.cross_ledger import relaying, reports, units, views, voting
from p2pledger.market.features.cross_ledger.indexes import TRADES_BY_ASSET
from p2pledger.market.features.cross_ledger.invariants import check_cross_ledger
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import PAGE
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market import cross_ledger as operations
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import Account, Blob, Digest, Reference
from p2pledger.primitives.schema.schemas import ListOf

CROSS_LEDGER: Final = Feature(
    name="cross_ledger",
    rows=(
        rows.VoteRow,
        rows.Checkpoint,
        rows.LedgerLink,
        rows.ForeignSet,
        rows.ForeignHeaders,
        rows.CrossTradeRow,
        rows.Awaiting,
        rows.OpenTradeOf,
        rows.Usage,
        rows.Refusal,
    ),
    rules={
        operations.Earmark: voting.EarmarkRule(),
        operations.RefuseTrade: voting.RefuseTradeRule(),
        operations.RelayVotes: relaying.RelayVotesRule(),
        operations.RelayValidators: relaying.RelayValidatorsRule(),
        operations.ReportFork: relaying.ReportForkRule(),
        operations.CheckpointLink: relaying.CheckpointLinkRule(),
    },
    scheduled_tasks={DueKind.FINISH_CROSS_TRADE: units.finish_trade, DueKind.FORGET_REFUSAL: voting.forget_refusal},
    views=(
        View("ledger_links", views.ledger_links, (), Visibility.PUBLIC),
        View(
            "awaited_votes",
            views.awaited_votes,
            (Digest("ledger"), Blob("after", 0, views.CURSOR_BYTES)),
            Visibility.PUBLIC,
        ),
        View("trade_votes", views.trade_votes, (ListOf("trades", Reference("trade"), 0, PAGE),), Visibility.NAMED),
        View("cross_trade", views.cross_trade, (Reference("trade"),), Visibility.OWN),
        View(
            "cross_trades", views.cross_trades, (Account("party", optional=True), Blob("after", 0, 32)), Visibility.OWN
        ),
    ),
    indexes=(TRADES_BY_ASSET,),
    invariants=(check_cross_ledger,),
    encumbrancers=(Encumbrancer("earmark", Bucket.PLEDGED, Table.LEDGER_LINKS, key=rows.trade_key),),
    tasks=reports.tasks,
    statement=(MovementCauses(reports.explain),),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=voting.RETENTIONS,
    reorganisation=units.FOLLOWERS,
    runs_in_stop=(DueKind.FORGET_REFUSAL,),
)
