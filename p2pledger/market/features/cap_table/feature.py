"""The declaration of the feature cap_table."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.certificates import (
    CertificateRow,
    ClassRow,
    CompanyRow,
    EntryRow,
    GrantOfClass,
    HolderRow,
)
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Feature, NotApplicable, Retention, View
from p2pledger.market.features.cap_table import classes, grants, history, leavers, records, views
from p2pledger.market.features.cap_table.explorer import EXPLORER
from p2pledger.market.features.cap_table.invariants import check_cap_tables
from p2pledger.market.features.cap_table.reorganisation import FOLLOWERS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market import cap_table as operations
from p2pledger.primitives.schema.fields import Account, Blob, Day, Number, Text

_COMPANY: Final = Account("company")
_LABEL: Final = Text("label", 1, 48)
_AFTER: Final = Blob("after", 0, views.CURSOR_BYTES)
_DAY: Final = Day("day", "today")
_A_RIGHT: Final = NotApplicable("an option is a right, and nothing is owed before its exercise, which settles at once")


def _retire(books: Books, block: BlockContext, key: bytes, row: CertificateRow | EntryRow | GrantRow) -> int:
    books.put(type(row), key, None)
    if isinstance(row, GrantRow):
        remember(books, block, row.id)
    return 1


def _expire(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: expires the warrant record or the option grant that the reference names."""
    records.delete_expired(books, block, reference)
    return grants.expire_options(books, block, reference)


CAP_TABLE: Final = Feature(
    name="cap_table",
    rows=(
        CompanyRow,
        ClassRow,
        HolderRow,
        CertificateRow,
        EntryRow,
        classes.PoolRow,
        GrantRow,
        GrantOfClass,
        grants.GrantOfHolder,
        records.RecordRow,
        records.SplitRatio,
    ),
    rules={
        operations.SetShareClass: classes.SetShareClassRule(),
        operations.SetOptionPool: classes.SetOptionPoolRule(),
        operations.GrantOptions: grants.GrantOptionsRule(),
        operations.RecordVesting: grants.RecordVestingRule(),
        operations.ExerciseOptions: grants.ExerciseOptionsRule(),
        operations.CancelOptions: grants.CancelOptionsRule(),
        operations.ImportHistory: history.ImportHistoryRule(),
        operations.IssueImported: history.IssueImportedRule(),
        operations.RecordLeaver: leavers.RecordLeaverRule(),
        operations.AddRecord: records.AddRecordRule(),
        operations.VestRecord: records.VestRecordRule(),
        operations.EndRecord: records.EndRecordRule(),
    },
    scheduled_tasks={DueKind.CERTIFY_HOLDERS: classes.certify_holders, DueKind.OPTION_EXPIRY: _expire},
    views=(
        View("cap_table", views.cap_table, (_COMPANY, _AFTER), Visibility.OWN),
        View("cap_table_journal", views.cap_table_journal, (_COMPANY, Number("first")), Visibility.OWN),
        View("share_certificate", views.certificate, (_COMPANY, _LABEL), Visibility.OWN),
        View("option_grants", views.option_grants, (_COMPANY, _DAY, _AFTER), Visibility.OWN),
        View("grant_vesting", views.grant_vesting, (_COMPANY, _LABEL, _DAY), Visibility.OWN),
        View("cap_table_records", views.cap_table_records, (_COMPANY, _DAY, Blob("after", 0, 32)), Visibility.OWN),
    ),
    indexes=(),
    invariants=(check_cap_tables,),
    encumbrancers=NotApplicable("an exercise creates its shares, so no units are set aside"),
    tasks=views.tasks,
    statement=(views.CAUSES,),
    exposure=_A_RIGHT,
    cash_ladder=_A_RIGHT,
    retention=(
        Retention(EntryRow, lambda books, key, row: row.time_ms, _retire),
        Retention(CertificateRow, lambda books, key, row: row.ended_ms or None, _retire),
        Retention(GrantRow, lambda books, key, row: row.ended_ms or None, _retire),
    ),
    reorganisation=FOLLOWERS,
    explorer=EXPLORER,
)
