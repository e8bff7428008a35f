"""The declaration of the feature confidential."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.pools import Income, Pool, PoolFreeze
from p2pledger.market.feature import Feature, MovementCauses, NotApplicable, View
from p2pledger.market.features.confidential import legs, lifecycle, openings, orders, views
from p2pledger.market.features.confidential.invariants import check_pools
from p2pledger.market.features.confidential.rows import NoteRow
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market import confidential as operations
from p2pledger.primitives.schema.fields import Account, AssetName, Reference

_ASSET: Final = AssetName("asset")

CONFIDENTIAL: Final = Feature(
    name="confidential",
    rows=(Pool, NoteRow, Income, PoolFreeze),
    rules={
        operations.OpenPool: lifecycle.OpenPoolRule(),
        operations.ReplacePoolKey: lifecycle.ReplacePoolKeyRule(),
        operations.EnterPool: legs.EnterPoolRule(),
        operations.TransferNotes: legs.TransferNotesRule(),
        operations.LeavePool: legs.LeavePoolRule(),
        operations.WithdrawNote: openings.WithdrawNoteRule(),
        operations.FreezeNotes: orders.FreezeNotesRule(),
        operations.ReleaseNotes: orders.ReleaseNotesRule(),
        operations.SeizeNote: orders.SeizeNoteRule(),
        operations.PayPoolIncome: openings.PayPoolIncomeRule(),
        operations.RedeemNotes: openings.RedeemNotesRule(),
        operations.ClosePool: lifecycle.ClosePoolRule(),
    },
    scheduled_tasks={DueKind.CLEAR_POOL: lifecycle.clear_pool},
    views=(
        View("pool", views.pool, (_ASSET,), Visibility.PUBLIC),
        View("pools", views.pools, (AssetName("after", optional=True),), Visibility.PUBLIC),
        View("notes", views.notes, (_ASSET, Reference("after", optional=True)), Visibility.PUBLIC),
        View("note", views.note, (_ASSET, Reference("note")), Visibility.PUBLIC),
        View("note_withdrawal", views.note_withdrawal, (_ASSET, Account("account")), Visibility.OWN),
    ),
    indexes=(),
    invariants=(check_pools,),
    encumbrancers=NotApplicable("a pool's units are free units of its own account"),
    tasks=views.tasks,
    statement=(MovementCauses(views.explain),),
    exposure=views.exposure,
    cash_ladder=NotApplicable("the ledger does not know whose notes earn a pool's income"),
    retention=NotApplicable("a note is deleted when it is spent, and income when it is distributed"),
    reorganisation=NotApplicable("a pool and a reorganisation that converts its units refuse each other"),
)
