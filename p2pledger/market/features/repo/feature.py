"""The declaration of the feature repo."""

from __future__ import annotations

from functools import partial
from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    View,
)
from p2pledger.market.features.repo import close_out, events, indexes, opening, reports, views
from p2pledger.market.features.repo.causes import CAUSES
from p2pledger.market.features.repo.income import collect_debt
from p2pledger.market.features.repo.invariants import check_repos
from p2pledger.market.features.repo.legacy_margin import replace_call
from p2pledger.market.features.repo.legs import settle_repo
from p2pledger.market.features.repo.margin import update_calls, value_agreement
from p2pledger.market.features.repo.reorganisation import FOLLOWERS
from p2pledger.market.features.repo.retention import RETENTIONS
from p2pledger.market.features.repo.rows import AgreementOf, AgreementRow, DebtRow, RepoRow, RepoUnder, ShortRepo
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.versioned import by_version
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import (
    Account,
    Reference,
)

_UPDATE_CALLS: Final = by_version(update_calls, before={Gate.MARGIN_CALLS: replace_call})

REPO: Final = Feature(
    name="repo",
    rows=(AgreementRow, RepoRow, DebtRow, AgreementOf, RepoUnder, ShortRepo),
    rules={**opening.RULES, **events.RULES, **close_out.RULES},
    scheduled_tasks={
        DueKind.REPO: settle_repo,
        DueKind.REPO_MARGIN: partial(value_agreement, _UPDATE_CALLS),
        DueKind.REPO_DEBT: collect_debt,
    },
    views=(
        View("repos", views.repos, (Account("party"), Reference("after", optional=True)), Visibility.OWN),
        View("repo", views.repo, (Reference("repo"),), Visibility.OWN),
    ),
    indexes=(indexes.LATE_REPOS, indexes.WAITING_AGREEMENTS, indexes.REPO_DEBTS, *indexes.BY_ASSET),
    invariants=(check_repos,),
    encumbrancers=(
        Encumbrancer("repo", Bucket.PLEDGED, Table.REPOS, key=RepoRow.key),
        Encumbrancer("repo margin", Bucket.PLEDGED, Table.REPOS, key=AgreementRow.key),
    ),
    tasks=reports.tasks,
    statement=(CAUSES,),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
    identifiers=(Identified("repo", RepoRow, lambda row: (row.seller, row.buyer)),),
)
