"""The declaration of the feature board."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.postings import Listed, Negotiation, PostingOf, PostingRow
from p2pledger.market.feature import Feature, Identified, NotApplicable, View
from p2pledger.market.features.board import views
from p2pledger.market.features.board.indexes import POSTINGS_BY_ASSET
from p2pledger.market.features.board.invariants import check_board
from p2pledger.market.features.board.reorganisation import FOLLOWERS
from p2pledger.market.features.board.rules import RULES, expire_posting
from p2pledger.market.features.offers.causes import CAUSES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.schema.fields import Account, AssetName, Blob

_UNTIL_ACCEPTED: Final = NotApplicable("nothing is owed until a quote is accepted, and then it settles at once")
_AFTER: Final = Blob("after", 0, views.CURSOR_BYTES)


def _may_read_posting(read: Reading, identifier: bytes, row: PostingRow) -> bool:
    return not row.addressees or read.scope.may_read_any((row.by, *row.addressees))


BOARD: Final = Feature(
    name="board",
    rows=(PostingRow, Listed, PostingOf, Negotiation),
    rules=RULES,
    scheduled_tasks={DueKind.POSTING_EXPIRY: expire_posting},
    views=(
        View("board", views.board, (AssetName("security", optional=True), _AFTER), Visibility.PUBLIC),
        View("negotiations", views.negotiations, (Account("party"), _AFTER), Visibility.OWN),
    ),
    indexes=(POSTINGS_BY_ASSET,),
    invariants=(check_board,),
    encumbrancers=NotApplicable("the units of a quote are set aside by its standing offer"),
    tasks=views.tasks,
    statement=(CAUSES,),
    exposure=_UNTIL_ACCEPTED,
    cash_ladder=_UNTIL_ACCEPTED,
    retention=NotApplicable("a posting is deleted when it is filled, declined, withdrawn or expired"),
    reorganisation=FOLLOWERS,
    identifiers=(Identified("posting", PostingRow, lambda row: (row.by,), _may_read_posting),),
)
