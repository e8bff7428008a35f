"""The declaration of the feature governance."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.membership import MemberRow, ReaderRow, SuccessorRow
from p2pledger.market.conditions.rulebook import ArticleRow
from p2pledger.market.feature import (
    Feature,
    Identified,
    NotApplicable,
    View,
    is_public,
)
from p2pledger.market.features.governance import node_keys, rows, views
from p2pledger.market.features.governance.key_replacement import ReplaceNodeKeyRule
from p2pledger.market.features.governance.progress import wake
from p2pledger.market.features.governance.retention import RETENTIONS
from p2pledger.market.features.governance.rulebook_view import rulebook
from p2pledger.market.features.governance.rules import RULES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.schema.fields import (
    Number,
    Reference,
)

_NO_UNITS: Final = NotApplicable("a vote moves no units")

GOVERNANCE: Final = Feature(
    name="governance",
    rows=(
        MemberRow,
        ReaderRow,
        SuccessorRow,
        ArticleRow,
        rows.VotingRuleRow,
        rows.OperatorRow,
        rows.BylawRow,
        rows.ProposalRow,
        rows.OptionsRow,
        rows.NumberRow,
        rows.PendingRow,
        rows.TimerRow,
        rows.HeightRow,
        rows.LastReplacementRow,
        rows.SettingRow,
    ),
    rules={**RULES, **node_keys.RULES, ReplaceNodeKey: ReplaceNodeKeyRule()},
    scheduled_tasks={DueKind.PROPOSAL: wake},
    views=(
        View("proposals", views.proposals, (Number("after"),), Visibility.PUBLIC),
        View("proposal", views.proposal, (Number("number"), Reference("id", optional=True)), Visibility.PUBLIC),
        View("rulebook", rulebook, (), Visibility.PUBLIC),
    ),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=views.vote_tasks,
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=RETENTIONS,
    reorganisation=NotApplicable("no proposal states a quantity of a security"),
    identifiers=(Identified("proposal", rows.NumberRow, lambda row: (), is_public),),
    runs_in_stop=(DueKind.PROPOSAL,),
)
