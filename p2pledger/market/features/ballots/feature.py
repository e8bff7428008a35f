"""The declaration of the feature ballots."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.corporate_actions import PendingVote, VoteRecord
from p2pledger.market.feature import Feature, Identified, NotApplicable, View, is_public
from p2pledger.market.features.ballots import lifecycle, views
from p2pledger.market.features.ballots.explorer import EXPLORER
from p2pledger.market.features.ballots.invariants import check_votes
from p2pledger.market.features.ballots.rows import Ballot, Proxy, Tally, VoteOf, VoteRow, VotesFor
from p2pledger.market.features.ballots.rules import RULES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.schema.fields import Account, AssetName, Blob, Reference

_MOVES_NOTHING: Final = NotApplicable("a vote moves, reserves and promises no units")

BALLOTS: Final = Feature(
    name="ballots",
    rows=(VoteRecord, VoteRow, Tally, Ballot, Proxy, VotesFor, VoteOf, PendingVote),
    rules=RULES,
    scheduled_tasks={DueKind.COUNT_VOTERS: lifecycle.count_voters, DueKind.CLOSE_VOTE: lifecycle.close_vote},
    views=(
        View("vote", views.vote, (Reference("vote"),), Visibility.PUBLIC, facts=views.vote_facts),
        View("votes", views.votes, (AssetName("asset"), Blob("after", 0, 32)), Visibility.PUBLIC),
        View("ballots", views.ballots, (Reference("vote"), CURSOR), Visibility.OWN),
        View("voting_rights", views.voting_rights, (Reference("vote"), Account("party"), CURSOR), Visibility.OWN),
    ),
    indexes=(),
    invariants=(check_votes,),
    encumbrancers=_MOVES_NOTHING,
    tasks=views.tasks,
    statement=_MOVES_NOTHING,
    exposure=_MOVES_NOTHING,
    cash_ladder=_MOVES_NOTHING,
    retention=(lifecycle.RETENTION,),
    reorganisation=NotApplicable("votes are fixed at the record date, and a reorganisation waits for their recording"),
    identifiers=(Identified("vote", VoteRow, lambda row: (row.terms.by,), is_public),),
    runs_in_stop=(DueKind.COUNT_VOTERS, DueKind.CLOSE_VOTE),
    explorer=EXPLORER,
)
