"""Keeps the keyword ``place=`` of the market's released functions, whose parameter is now called ``block``."""

from collections.abc import Callable
from functools import wraps
from types import ModuleType
from typing import Any, Final

TOOK_PLACE: Final = {
    "agenda": "run_due",
    "conditions.claims": "claim_of country_of judge",
    "conditions.corporate_actions": (
        "MaturityGuard.entering MaturityGuard.leaving MaturityGuard.moved RecordGuard.entering RecordGuard.leaving"
        " RecordGuard.moved is_record_date_overdue"
    ),
    "conditions.held": "holds_on",
    "conditions.holders": "HolderGuard.entering HolderGuard.leaving HolderGuard.moved judge",
    "conditions.instruments": (
        "InstrumentGuard.entering InstrumentGuard.leaving InstrumentGuard.moved IssueGuard.judge is_accredited"
        " registers_of require_issuable used_issue_size"
    ),
    "conditions.limits": "TrustGuard.entering TrustGuard.leaving TrustGuard.moved",
    "conditions.lookalikes": "require_unlike_founders",
    "conditions.money": (
        "MoneyGuard.entering MoneyGuard.leaving MoneyGuard.moved MoneySupplyGuard.judge note_paid_out"
    ),
    "conditions.omnibus": (
        "OmnibusGuard.entering OmnibusGuard.leaving OmnibusGuard.moved credit_customer require_unordered"
    ),
    "conditions.order_guard": "OrderGuard.entering OrderGuard.leaving OrderGuard.moved",
    "conditions.orders": "attachments_of change_over end_order takes_of",
    "conditions.permissions": (
        "PermissionGuard.entering PermissionGuard.leaving PermissionGuard.moved drop_permission explain"
        " put_permission require"
    ),
    "features.contracts.execution": "begin execute_contract",
    "features.contracts.forfeiture": "close_out",
    "features.contracts.margin": "call_margin",
    "features.contracts.rows": (
        "ContractRow.contract ContractRow.in_present_units ContractRow.is_outturn ContractRow.known_progress"
        " ContractRow.owing Owed.of end"
    ),
    "features.contracts.terms": "faults_of_terms",
    "features.corporate_actions.bonds": "service_bond",
    "features.corporate_actions.record_dates": "end_record_days",
    "features.corporate_actions.redemption": "next_round_ms redeem_next",
    "features.corporate_actions.servicing": "pay_holders record_holders withdraw_drawn",
    "features.drafts.rules": "expire_draft",
    "features.escrow.rules": "EscrowRow.ended expire_escrow",
    "features.governance.activation": "ActivateRulesRule.apply ActivateRulesRule.execute activation_bounds",
    "features.governance.changes": "make_changes questions_of try_changes",
    "features.governance.parameters": "change_parameters",
    "features.governance.progress": "advance_proposals count_votes require_powers wake",
    "features.governance.seats": "Seats.__init__ voters_of",
    "features.netting.admission": "is_nettable",
    "features.netting.closing": "close_cycle close_out_member pay_out_before_record_days settle_or_net",
    "features.netting.cover": "Prices.at end_membership order_on_cover share_cover",
    "features.netting.cycles": "Cycle.__init__ available",
    "features.netting.defaults": "advance_default close_out",
    "features.offers.rules": "end_offer expire_offer withdraw_for_order",
    "features.orders.rules": "expire_order",
    "features.orders.seizure": "seize take_free",
    "features.payments.rules": "cancel_for_order retry_payment",
    "features.recovery.rules": "change_guardians complete_recovery hand_over",
    "features.repo.checks": "require_day require_eligible require_unordered require_unordered_side",
    "features.repo.cover": "Prices.__init__",
    "features.repo.deadlines": "delayed retry_ms",
    "features.repo.delivery": "Delivery.attempt Delivery.make",
    "features.repo.income": "caught_up collect_debt current_repos is_held_back",
    "features.repo.legs": "settle_repo step",
    "features.repo.margin": "value_agreement",
    "features.repo.rows": "Delay.after_outage RepoRow.amount_due put_repo",
    "features.settlement.agreement": "expire_instruction match_if_all_agree match_instruction",
    "features.settlement.closures": "has_more_time is_postponed",
    "features.settlement.credit.commitments": (
        "CommitmentRow.is_consent Position.give_back Position.set_aside end_for_order open_position return_due"
        " return_unused"
    ),
    "features.settlement.credit.usage": "draw_commitments use_commitments",
    "features.settlement.entry.legs": "take_legs",
    "features.settlement.fails.collection": "collect_penalties note_debt",
    "features.settlement.fails.parts": "greatest_part",
    "features.settlement.fails.penalties": "assess_penalties note_fail note_part",
    "features.settlement.market_claims": "note_claims pay_claims",
    "features.settlement.settling": (
        "fail_after_part judge_instruction mark_failing mark_settled settle_due settle_part"
    ),
    "features.validators.elastic": "AttestLatencyRule.execute attestations count_block",
    "features.validators.seats": "ReportRule.execute SetValidatorsRule.apply SetValidatorsRule.execute",
    "features.validators.staking": "PayRule.execute StakeRule.execute UnstakeRule.execute",
    "move": "move",
    "overview.views": "view",
    "reading.access": "Reading.__init__",
}
"""Module below ``p2pledger.market`` -> its functions and methods that a release exported with that parameter."""


def accept_place(module: ModuleType) -> None:
    """Wrap the functions of a module that ``TOOK_PLACE`` lists."""
    for path in TOOK_PLACE.get(module.__name__.removeprefix("p2pledger.market."), "").split():
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name) if class_name else module
        member = vars(owner)[name]
        if isinstance(member, classmethod | staticmethod):
            setattr(owner, name, type(member)(_accepting_place(member.__func__)))
        else:
            setattr(owner, name, _accepting_place(member))


def _accepting_place(function: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(function)
    def call(*arguments: object, **options: object) -> object:
        if "place" in options:
            return function(*arguments, block=options.pop("place"), **options)
        return function(*arguments, **options)

    vars(call)["released_parameters"] = {"block": "place"}
    return call
