"""Every kind of row with a number in it either has a ``Follower``, or says here why a reorganisation may pass it by."""

from collections import Counter
from dataclasses import dataclass, fields, is_dataclass
from typing import get_args, get_type_hints

from p2pledger.market.catalogue import CATALOGUE, FEATURES
from p2pledger.market.feature import Follower

REASONS = {
    "it is a position, or a sum that follows each position as it converts": {
        "accounts": "Holding Lock Asset",
        "parties": "Beneficiary",
        "instruments": "HolderSum",
        "orders": "BucketSum",
        "links": "Flow",
        "obligations": "Payable",
    },
    "the follower of its record rewrites, cancels or retries it": {
        "settlement": "InstructionRow Statement UseRow LimitUsage Waiting WaitByRank HoldingQueue"
        " StoppedDelivery Obstacle CoverCheck CutOffBalance",
        "exchange": "OpenOrder Level Ticker Uncrossing Interest",
        "orders": "OrderRow Restated",
        "offerings": "BidLevel",
        "cap_table": "GrantRow PoolRow",
        "restrictions": "SaleRow Participant",
        "cross_ledger": "Usage",
    },
    "it counts the units of a past time, and its readers convert them": {
        "settlement": "FormerLeg LateLeg KeyedInstruction",
        "orders": "DeferredOrder",
        "offerings": "OfferingRow CampaignRow Subscription",
        "corporate actions": "Reorganised",
        "cap_table": "RecordRow",
    },
    "it counts the units of its own date; announced interest and principal follow by their OpenAction": {
        "corporate actions": "ActionRow Entitled",
        "ballots": "VoteRow Tally Ballot",
    },
    "it is history": {
        "settlement": "Pieces Penalty",
        "exchange": "FinishedOrder",
        "offers": "EndedOffer",
        "links": "Crossing RetiredCrossings",
        "instruments": "Statement",
        "cap_table": "CertificateRow",
    },
    "a reorganisation of its security waits until it has ended": {
        "netting": "Net Entry",
        "orders": "Seizing",
        "corporate actions": "Reorganisation Election PendingBonus",
        "offerings": "Electing",
    },
    "a reorganisation of its security is refused": {"confidential": "Pool Income NoteRow"},
    "its amount applies to a class of assets, or only the program knows its units": {
        "parties": "Permission",
        "programs": "ProgramRow",
    },
    "its amounts are money": {
        "validators": "Native Issued Stake Staked WithdrawnStake StakeTotal",
        "settlement": "Mandate",
        "bookings": "UnpairedBooking",
        "payments": "Money Attestation Payment Waiting",
        "netting": "Member Debt WrittenOff DeferredCharges",
        "rscoin": "Scheme NoteEntry RedeemedNote",
    },
    "its numbers are counts, ratios, days or settings": {
        "accounts": "Account FinalityRow",
        "validators": "ParameterRow ValidatorsRow EvidenceRow RulesRow Period DecisionRow ReplacedKeyRow",
        "parties": "Party Lookalike",
        "governance": "VotingRuleRow ProposalRow NumberRow SettingRow",
        "recovery": "GuardiansRow GuardiansChange RecoveryRow RecoveredRow",
        "instruments": "HolderRules",
        "calendars": "CalendarRow",
        "approvals": "ApprovalRow ApprovalUsage UniqueStep StepBusiness",
        "drafts": "OpenDrafts",
        "settlement": "Search FailRulesRow",
        "netting": "MarketRow CycleRow CoverOutturn DefaultRow",
        "corporate actions": "ClaimDays ClosedActions",
        "retention": "Sweep Sighting RetiredRoot Remnant Survey",
        "indexes": "IndexCount LastTradeNumber",
        "offerings": "Subscriber",
        "cap_table": "CompanyRow",
        "programs": "Quota WakeUp",
        "applications": "ApplicationRow LastEvent LastWakeUp UpgradeRow",
        "cross_ledger": "ForeignSet ForeignHeaders",
        "channels": "ChannelRow",
        "idempotency": "UsedKey KeyPeriod",
    },
}


def has_numbers(kind):
    """Whether a type holds an integer other than a time, a date or a height."""
    if not is_dataclass(kind):
        return kind is int or any(map(has_numbers, get_args(kind)))
    hints, names = get_type_hints(kind), (each.name for each in fields(kind))
    return any(has_numbers(hints[name]) for name in names if not name.endswith(("_ms", "day", "height")))


def undeclared(rows):
    followed = {each.row for each in CATALOGUE.reorganisation if isinstance(each, Follower)}
    return [row for row in rows if has_numbers(row) and row not in followed and row not in listed()]


def listed():
    rows = {feature.name: {row.__name__: row for row in feature.rows} for feature in FEATURES}
    names = ((feature, names.split()) for kinds in REASONS.values() for feature, names in kinds.items())
    return Counter(rows[feature][name] for feature, own in names for name in own)


def test_every_row_with_a_number_follows_or_has_a_reason():
    found = {feature.name: [row.__name__ for row in undeclared(feature.rows)] for feature in FEATURES}
    assert {name: rows for name, rows in found.items() if rows} == {}, "declare a Follower, or list it in REASONS"


def test_no_reason_is_repeated_or_needless():
    assert [row for row, count in listed().items() if count > 1 or not has_numbers(row)] == []


def test_a_new_row_with_a_quantity_is_found():
    @dataclass
    class Lot:
        units: int

    @dataclass
    class Plan:
        lots: tuple[Lot, ...]

    @dataclass
    class Reminder:
        due_ms: int

    assert undeclared([Plan, Reminder]) == [Plan]
