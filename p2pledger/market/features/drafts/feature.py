"""The declaration of the feature drafts."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain
from typing import Final

from p2pledger.market.feature import (
    Catalogue,
    Feature,
    Identified,
    NotApplicable,
    View,
)
from p2pledger.market.features.drafts import rules, views
from p2pledger.market.features.drafts.indexes import OPEN_DRAFTS
from p2pledger.market.features.drafts.reorganisation import FOLLOWERS
from p2pledger.market.features.drafts.stamps import SettledDraft
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.fields import (
    Account,
    Reference,
)

_NO_UNITS: Final = NotApplicable("a draft binds nobody until it is executed")


def declare_drafts(
    catalogue: Catalogue, observer: rules.DraftObserver, tasks: Callable[[Reading, set[bytes]], Iterator[TaskLine]]
) -> Feature:
    """Declare the feature. It needs the catalogue to find the signers of any operation in a draft.

    ``tasks`` yields those of ``views.draft_tasks``, with what a later feature knows about their operations.
    """
    return Feature(
        name="drafts",
        rows=(rules.DraftRow, rules.AccountDraft, rules.OpenDrafts, SettledDraft),
        rules=rules.rules(catalogue.must_sign, observer),
        scheduled_tasks={DueKind.DRAFT_EXPIRY: rules.expire_draft},
        views=(
            View("posted_draft", views.posted_draft, (Reference("draft"),), Visibility.OWN),
            View(
                "posted_drafts",
                views.posted_drafts,
                (Account("party"), Reference("after", optional=True)),
                Visibility.OWN,
            ),
        ),
        indexes=(OPEN_DRAFTS,),
        invariants=(),
        encumbrancers=_NO_UNITS,
        tasks=lambda read, accounts: chain(tasks(read, accounts), views.failed_draft_tasks(read, accounts)),
        statement=_NO_UNITS,
        exposure=_NO_UNITS,
        cash_ladder=_NO_UNITS,
        retention=NotApplicable("a draft deletes itself a week after its deadline"),
        reorganisation=FOLLOWERS,
        identifiers=(
            Identified(
                "draft",
                rules.DraftRow,
                lambda row: (row.by,),
                lambda read, _, row: read.scope.may_read_any(row.concerned),
            ),
        ),
        runs_in_stop=(DueKind.DRAFT_EXPIRY,),
    )
