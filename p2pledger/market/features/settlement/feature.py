"""The declaration of the feature settlement."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table
from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.conditions.exemptions import PastExemption
from p2pledger.market.conditions.limits import LimitRow, LimitUsage
from p2pledger.market.conditions.parties import KeyedAccount, Rekeying
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    StatusEvents,
    View,
)
from p2pledger.market.features.settlement import indexes
from p2pledger.market.features.settlement.actions.market_claims import LateLeg, pay_claims
from p2pledger.market.features.settlement.credit import views as credit_views
from p2pledger.market.features.settlement.credit.commitments import (
    CommitmentRow,
    Position,
    end_for_order,
    return_due,
)
from p2pledger.market.features.settlement.credit.indexes import CREDIT_BY_ASSET, GRANTED
from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance, check_cover_checks, close_day
from p2pledger.market.features.settlement.fails.corrections import collect_restated, restate_page
from p2pledger.market.features.settlement.fails.penalties import assess_penalties
from p2pledger.market.features.settlement.fails.penalty_rows import (
    Debt,
    IndebtedCustomer,
    Mandate,
    Penalty,
    UnpaidPenalties,
)
from p2pledger.market.features.settlement.fails.totals import check_totals
from p2pledger.market.features.settlement.legacy.retries import retry_funded
from p2pledger.market.features.settlement.legacy.reviews import Review, review_fails
from p2pledger.market.features.settlement.legacy.unmatched_review import UnmatchedReview, review_unmatched
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.features.settlement.lifecycle.expiry import (
    expire_instruction,
    time_out_unaffirmed,
    time_out_unmatched,
)
from p2pledger.market.features.settlement.lifecycle.invariants import check_settlement
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection, expire_rejection
from p2pledger.market.features.settlement.lifecycle.reorganisation import FOLLOWERS
from p2pledger.market.features.settlement.lifecycle.retention import RETENTIONS
from p2pledger.market.features.settlement.matching.held_reports import HeldReport
from p2pledger.market.features.settlement.matching.near_matches import AffirmedSides, forget_affirmed
from p2pledger.market.features.settlement.matching.rekeying import place_again
from p2pledger.market.features.settlement.queue.rows import QUEUE_ROWS
from p2pledger.market.features.settlement.queue.serving import serve_queue
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    MatchingUpgrade,
    receivers_of,
)
from p2pledger.market.features.settlement.search.match_index import Search
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.settling.invariants import check_queue
from p2pledger.market.features.settlement.settling.waking import requeue_blocked_page, requeue_page
from p2pledger.market.features.settlement.timing.outages import Outages, Watch
from p2pledger.market.features.settlement.timing.settings import CategoryRow, FailRulesRow
from p2pledger.market.features.settlement.trade.obstacles import Obstacle
from p2pledger.market.features.settlement.trade.parts import Allocator, PartialConsent, Pieces
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.market.features.settlement.upgrades.retry_lists import Blocked, Waiting
from p2pledger.market.features.settlement.versions import REKEY_INSTRUCTIONS, RULES, search_or_reindex
from p2pledger.market.features.settlement.views import breaks, reports
from p2pledger.market.features.settlement.views import instruction_views as views
from p2pledger.market.features.settlement.views import penalties as fail_views
from p2pledger.market.features.settlement.views.answers import SIDES, side_answers
from p2pledger.market.features.settlement.views.causes import CAUSES
from p2pledger.market.features.settlement.views.entries import instruction_entries
from p2pledger.market.features.settlement.views.firm_trade import firm_trade_view
from p2pledger.market.features.settlement.views.own_references import own_sides
from p2pledger.market.features.settlement.views.places import place_of_trade, venue_names
from p2pledger.market.features.settlement.views.sides import side_status
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.pacing import Pass
from p2pledger.market.reading.access import PAGE
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import (
    Account,
    AssetName,
    Blob,
    Number,
    Reference,
    Text,
)

_INSTRUCTION: Final = (Reference("instruction"),)
_PARTY: Final = Account("party", optional=True)
_ACCOUNT: Final = Account("account", optional=True)
_PAGE: Final = (Reference("after", optional=True), Number("limit", 0, PAGE))
_BOOKING: Final = (Account("account"), Text("own_reference", 0, 35))
_AFTER_KEY: Final = Blob("after", 0, PART_KEY_WIDTH)

SETTLEMENT: Final = Feature(
    name="settlement",
    rows=(
        *(InstructionRow, LegRow, AffirmationRow, Statement, Search, MarketClaim, LateLeg, FormerLeg, UnmatchedReview),
        *(AffirmedSides, HeldReport, KeyedAccount, KeyedInstruction, MatchingUpgrade, Rejection, Rekeying),
        indexes.NewSide,
        *(LimitRow, LimitUsage, CommitmentRow, Position, UseRow),
        *(FailRulesRow, CategoryRow, PartialConsent, Pieces, Penalty, Mandate, Debt, Waiting, Outages, Watch),
        *(Blocked, Review, Pass, Obstacle, Allocator, *QUEUE_ROWS),
        *(CoverCheck, CutOffBalance, IndebtedCustomer, PastExemption, UnpaidPenalties),
    ),
    rules=RULES,
    # SETTLE, RECYCLE, RETRY_QUEUED and REQUEUE_CAPPED belong to netting,
    # which passes gross trades on to ``settling/in_turn.py``.
    scheduled_tasks={
        DueKind.INSTRUCTION_EXPIRY: expire_instruction,
        DueKind.FORGET_AFFIRMED: forget_affirmed,
        DueKind.PAY_CLAIMS: pay_claims,
        DueKind.RETURN_COMMITTED: return_due,
        DueKind.ASSESS_PENALTIES: assess_penalties,
        DueKind.COLLECT_PENALTIES: collect_restated,
        DueKind.RESTATE_PENALTIES: restate_page,
        DueKind.SERVE_QUEUE: serve_queue,
        DueKind.REQUEUE_BLOCKED: requeue_blocked_page,
        DueKind.REQUEUE_ALL: requeue_page,
        DueKind.RETRY_FUNDED: retry_funded,
        DueKind.REVIEW_FAILS: review_fails,
        DueKind.WATCH_CUT_OFF: close_day,
        DueKind.REINDEX_UNMATCHED: search_or_reindex,
        DueKind.UNAFFIRMED_TIMEOUT: time_out_unaffirmed,
        DueKind.UNMATCHED_TIMEOUT: time_out_unmatched,
        DueKind.REKEY_INSTRUCTIONS: REKEY_INSTRUCTIONS,
        DueKind.PLACE_AGAIN: place_again,
        DueKind.REJECTION_EXPIRY: expire_rejection,
        DueKind.REVIEW_UNMATCHED: review_unmatched,
    },
    views=(
        View("instruction", views.instruction, _INSTRUCTION, Visibility.OWN),
        View("instruction_reasons", views.instruction_reasons, _INSTRUCTION, Visibility.OWN),
        View("instruction_charges", views.instruction_charges, _INSTRUCTION, Visibility.OWN),
        View("instruction_terms", breaks.instruction_terms, _INSTRUCTION, Visibility.OWN),
        View("firm_trade", firm_trade_view, (*_INSTRUCTION, _ACCOUNT, Number("skip")), Visibility.OWN),
        View("side_status", side_status, _INSTRUCTION, Visibility.OWN),
        View("side_answers", side_answers, (SIDES,), Visibility.OWN),
        View("instruction_entries", instruction_entries, (SIDES,), Visibility.OWN),
        View("place_of_trade", place_of_trade, _INSTRUCTION, Visibility.OWN),
        View("venue_names", venue_names, (AssetName("asset"),), Visibility.PUBLIC),
        View("own_sides", own_sides, _BOOKING, Visibility.OWN),
        View(
            "trade_breaks", breaks.trade_breaks, (Account("party"), Reference("after", optional=True)), Visibility.OWN
        ),
        View("rivals", breaks.rivals, (breaks.INSTRUCTIONS,), Visibility.OWN),
        View("default_calendar", breaks.default_calendar, (AssetName("asset"),), Visibility.PUBLIC),
        View("forecast", views.forecast, _INSTRUCTION, Visibility.OWN),
        View("instructions", views.instructions, (_PARTY, *_PAGE), Visibility.OWN),
        View(
            "instruction_list",
            views.instruction_list,
            (_PARTY, Account("by", optional=True), Text("reference", 0, 35), *_PAGE),
            Visibility.OWN,
        ),
        View("venue_report", views.venue_report, (Account("venue"), *_PAGE), Visibility.OWN),
        View("limits", credit_views.limits, (_PARTY, _AFTER_KEY), Visibility.OWN),
        View("fail_rules", fail_views.fail_rules, (Text("calendar", 1, 16),), Visibility.PUBLIC),
        View("penalties", fail_views.penalties, (Account("party"), _AFTER_KEY), Visibility.OWN),
        View("penalty_details", fail_views.penalty_details, (Account("party"), _AFTER_KEY), Visibility.OWN),
    ),
    indexes=(
        indexes.PARTICIPATIONS,
        indexes.OPEN_INSTRUCTIONS,
        indexes.REFERENCES,
        indexes.SETTLED_INSTRUCTIONS,
        indexes.OUTCOME_COUNTS,
        indexes.PENALTIES,
        indexes.UNPAID_PENALTIES,
        indexes.UNPRICED_PENALTIES,
        indexes.MANDATES,
        indexes.MARKET_CLAIMS,
        *GRANTED,
        indexes.INSTRUCTIONS_BY_ASSET,
        indexes.CLAIMS_BY_ASSET,
        indexes.CONSENTS_BY_ASSET,
        *CREDIT_BY_ASSET,
    ),
    invariants=(check_settlement, check_queue, check_cover_checks, check_totals),
    encumbrancers=(
        Encumbrancer("instruction", Bucket.SETTLING, Table.INSTRUCTIONS, takers=receivers_of),
        Encumbrancer("venue", Bucket.COMMITTED, Table.CREDIT, withdraw=end_for_order, key=Position.key),
    ),
    tasks=reports.tasks,
    statement=(
        CAUSES,
        StatusEvents(InstructionRow, reports.status, reports.accounts_concerned),
    ),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
    identifiers=(Identified("instruction", InstructionRow, lambda row: (row.by,), views.concerns),),
)
