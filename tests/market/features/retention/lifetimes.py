"""How long each kind of row lives. A kind that a feature gives a ``Retention`` needs no entry here."""

from p2pledger.engine.ledger.tables import PartRow
from p2pledger.market.catalogue import CATALOGUE, FEATURES
from p2pledger.market.conditions.retired import Horizon
from p2pledger.market.features.settlement.trade.parts import Pieces

STANDING = {
    "accounts": "Account Asset Holding Lock Register FinalityRow KeyNamesRow MarkerRow FormerKeysRow",
    # Validator sets prove old blocks to light clients, and evidence bars a key for good.
    "validators": "ParameterRow ValidatorsRow EvidenceRow RulesRow Native Issued Stake Staked Period Attested "
    "ReplacedKeyRow DecisionRow Ranked Ranking StakeTotal",
    "orders": "BucketSum Summed MarketStop",
    "parties": "Party Owner PartyAccount SubAccount SubAccountByCustomer SubAccountByOmnibus "
    "Lookalike Beneficiary Permission Claim Trusted",
    "governance": "ArticleRow MemberRow ReaderRow SuccessorRow VotingRuleRow OperatorRow BylawRow LastReplacementRow "
    "SettingRow",
    "recovery": "GuardiansRow RecoveryRow RecoveredRow",
    "instruments": "InstrumentRow FaceValueRow Accreditation Venue HolderRules HolderSum",
    "restrictions": "RestrictionRow RestrictedShare",
    "calendars": "CalendarRow FormerCalendar",
    "settlement": "LimitRow CommitmentRow Position FailRulesRow CategoryRow Mandate Outages UnmatchedReview"
    " MatchingUpgrade KeyedAccount",
    "payments": "Money Attestation",
    "exchange": "BookRow Ticker Trader BookOfSecurity BookOfSymbol BookOfVenue",
    "links": "Link Flow RetiredCrossings",
    "netting": "MarketRow Member Debt DefaultRow WrittenOff CoverOutturn",
    "corporate actions": "ClaimDays ClosedActions Resumed BondRow Reorganised EarlierChange",
    "cap_table": "CompanyRow ClassRow HolderRow PoolRow SplitRatio",
    "programs": "ProgramRow Deployment",
    "applications": "ApplicationRow ApplicationVersion LastEvent LastWakeUp PythonRow UpgradeRow",
    "confidential": "Pool",
    "cross_ledger": "LedgerLink ForeignSet ForeignHeaders Checkpoint",
    "rscoin": "Scheme",
    "contracts": "PublishedPairs",
    "repo": "AgreementRow AgreementOf",
    "retention": "Horizon Sweep Bookmark RetiredRoot Needed FirstKept Survey",
    # An invariant holds their entries equal to the rows in the state.
    "indexes": "IndexPage IndexCount IndexProgress IndexRequest LastTradeNumber",
}
"""Their number follows the parties, assets and agreements of a network, and not the time for which it has run."""

DELETED_WHEN_FINISHED = {
    "accounts": "Encumbrance",
    "validators": "WithdrawnStake",
    "parties": "Flagging Merging",
    "instruments": "Counting",
    "governance": "PendingRow TimerRow HeightRow",
    "recovery": "GuardiansChange",
    "approvals": "ApprovalRow ApprovalStep AccountApproval ApprovalUsage UniqueStep ExecutedUniqueStep StepBusiness",
    "bookings": "UnpairedBooking TradeList",
    "drafts": "DraftRow AccountDraft OpenDrafts SettledDraft",
    "obligations": "Obligation OwedBy OwedTo Collection Payable Claimable",
    "settlement": "Statement AffirmedSides Search MarketClaim LateLeg FormerLeg UseRow LimitUsage Debt Waiting Watch"
    " Pass QueuedTrade WaitByRank WaitBySize ExpectedReceipt WaitForRule HoldingQueue QueueTurn"
    " StoppedDelivery StoppedTotal UnpaidPenalties DeferredAttempt Obstacle WaitForRoom"
    " CoverCheck CutOffBalance IndebtedCustomer Blocked Review NewSide Rejection Rekeying KeyedInstruction"
    " HeldReport",
    "offers": "OfferRow EndedOffer",
    "exchange": "FinishedOrder OpenOrder Queued Level Uncrossing Interest Immediate BidSweep",
    "board": "PostingRow Listed PostingOf Negotiation",
    "restrictions": "Participant Queued OpenSale SaleBy SaleTo",
    "ballots": "VoteRecord Proxy VotesFor PendingVote",
    "offerings": "Participant BidLevel QueueEntry OfferingOf LeadAsset Allotting Electing",
    "payments": "Waiting",
    "orders": "OrderOver Seizing Restated DeferredOrder LateSeizures NativeFreeze",
    "netting": "Short Gives Brings DeferredCharges Guarantee GuaranteeSum",
    "contracts": "LateReceipt Pledged MarginRow",
    "corporate actions": "RecordDay OpenAction Entitled Closure Converting Involved Followed Election Postponed"
    " FollowedIn PostponedFor PendingBonus",
    "repo": "DebtRow RepoUnder ShortRepo",
    "cap_table": "GrantOfClass GrantOfHolder RecordRow",
    "programs": "FileRow Slot Quota WakeUp Failing Waiting LastAdmitted",
    "applications": "StoreRow ScheduledCall ApplicationEvent CallResultRow KeyedResultRow SavedValue QueuedWakeUp",
    "confidential": "NoteRow Income PoolFreeze",
    "cross_ledger": "Awaiting OpenTradeOf Usage Refusal",
    "channels": "ChannelRow",
    "idempotency": "UsedKey KeyPeriod UsedContent HeldKey",
    "faults": "Parked ParkedFor Backlog",
}
"""Their rules delete them, with or without retention."""

DEPENDANTS = {
    "governance": "OptionsRow NumberRow",
    "settlement": "LegRow AffirmationRow Pieces",
    "netting": "Net Entry",
    "contracts": "ContractOf",
    "corporate actions": "ActionOf Reorganisation",
    "ballots": "Tally Ballot VoteOf",
    "retention": "PieceOf PrivateInstructionId",
    "cross_ledger": "VoteRow",
    "rscoin": "RedeemedNote",
    "offerings": "CampaignRow Subscription Subscriber",
}
"""They retire with their record."""

RETIRING = {each.row for each in CATALOGUE.retentions} - {Horizon, Pieces}  # Their passes survey and mark other rows.
_KINDS = {(row.table, row.kind if issubclass(row, PartRow) else None): row for each in FEATURES for row in each.rows}


def listed(lifetime):
    """Return the kinds of rows that one of the tables above names."""
    rows = {feature.name: {row.__name__: row for row in feature.rows} for feature in FEATURES}
    return [rows[feature][name] for feature, names in lifetime.items() for name in names.split()]


def kind_of(table, key):
    """Return the kind of a row of the state; None for the queue of tasks, and for recent transactions."""
    return _KINDS.get((table, key[0])) or _KINDS.get((table, None))
