"""Reason codes: why a transaction was refused. One table for Python, C and the documentation.

Codes 100 to 199 are answers at the edge, given before anything reached the ledger. All others stand in receipts and are
part of the protocol (docs/reference/protocol/transactions.md): they never change their meaning.
"""

from __future__ import annotations

from enum import IntEnum, unique
from typing import Final, Self

__all__ = ["MOST_RULE_BYTES", "REASONS", "WHOLE_TRANSACTION", "Reason", "rule_named", "sentence_of"]

WHOLE_TRANSACTION: Final = 65535
"""The operation index of a receipt whose reason concerns the whole transaction."""

MOST_RULE_BYTES: Final = 64
"""The longest name of a rule that goes with a receipt, in UTF-8."""


@unique
class Reason(IntEnum):
    """The codes by name, each with its sentence."""

    sentence: str

    def __new__(cls, code: int, sentence: str = "") -> Self:
        reason = int.__new__(cls, code)
        reason._value_ = code
        reason.sentence = sentence
        return reason

    OK = 0, "All operations were executed."
    EXPIRED = 1, "The height up to which the transaction was valid has passed."
    TOO_FAR_AHEAD = 2, "The transaction is valid for longer than the replay window allows."
    DUPLICATE = 3, "The same transaction was executed before."
    FEE_TOO_LOW = 4, "The fee exceeds the largest fee that the payer allows."
    UNAUTHORISED = 5, "The signatures do not satisfy the policy of an account that must sign."
    UNKNOWN_ACCOUNT = 6, "An account that is named does not exist."
    UNKNOWN_ASSET = 7, "An asset that is named does not exist."
    INSUFFICIENT_FREE = 8, "The free holding is smaller than the amount."
    INSUFFICIENT_LOCKED = 9, "The amount locked under this controller is smaller than the amount to release."
    ZERO_AMOUNT = 10, "An amount of zero moves nothing."
    SAME_ACCOUNT = 11, "Both sides are the same account."
    OVERFLOW = 12, "A balance or the supply would exceed 64 bits."
    ASSET_EXISTS = 13, "An asset of this name exists."
    BAD_ISIN = 14, "The instrument is not a valid ISIN (ISO 6166 characters and check digit)."
    BAD_CURRENCY = 15, "The instrument is not a three-letter currency code."
    UNKNOWN_REGISTER = 16, "The register does not exist."
    ACCOUNT_EXISTS = 17, "An account of this identifier exists."
    BAD_POLICY_VERSION = 18, "The policy does not carry the next version."
    RESTRICTED = 19, "An account or asset is under a restriction that this operation does not allow."
    CANNOT_PAY_FEE = 20, "The native money of the fee payer is smaller than the fee."
    INSUFFICIENT_NATIVE = 21, "The native money of the account is smaller than the amount."
    UNKNOWN_STAKE = 22, "The account has no such stake."
    STAKE_EXISTS = 23, "A stake of this identifier exists."
    BAD_EVIDENCE = 24, "The two statements do not show that one key contradicted itself."
    ALREADY_REPORTED = 25, "This key was reported for this epoch before."
    BAD_EPOCH = 26, "Validators are set for the epoch after the next, and only once."
    TOO_FEW_APPROVALS = 27, "The valid approvals of the present validators do not reach the quorum."
    BAD_SEATS = 28, "A key among the new validators was found to contradict itself."
    WRONG_ENGINE = 29, "The engine of this network has no use for this operation."
    INSUFFICIENT_ENCUMBERED = 30, "What this object holds of the holding is smaller than the amount."
    BAD_ACTIVATION = 31, "Rules are activated version by version, from the epoch after the next one on or later."
    NOT_PERMITTED = 34, "A rule of the network or a permission does not allow this to who asks for it."
    UNKNOWN_PARTY = 35, "A party that is named does not exist, or an account belongs to none."
    BAD_PARTY = 36, "The LEI, the country, the roles or the name of a party are not valid."
    BAD_CUSTODY = 37, "The tier, the kind, the custodian or the upper account do not fit each other."
    ALREADY_REGISTERED = 38, "Somebody else has registered this, or the account has an owner."
    INSUFFICIENT_ALLOCATION = 39, "The share in the omnibus account is smaller than the amount."
    BAD_PERMISSION = 40, "No permission can name this operation or scope, or there are too many."
    UNKNOWN_RECORD = 41, "There is no such permission, claim or description."
    BAD_DESCRIPTION = 42, "The description is not valid, or is fixed while the instrument is active."
    LOOKS_ALIKE = 43, "The name would be taken for another one."
    INACTIVE = 44, "The instrument is not active."
    ABOVE_ISSUE_SIZE = 45, "More would be issued than the issue size of the instrument."
    NOT_ACCREDITED = 46, "The issuer is not accredited at this time."
    INELIGIBLE = 47, "A condition for holding this asset is not met."
    HOLDER_LIMIT = 48, "There would be too many holders of the asset, or one with too large a share."
    VENUE_OFF = 49, "The venue is switched off for this asset."
    UNKNOWN_INSTRUCTION = 50, "An instruction that is named does not exist."
    IDENTIFIER_USED = 51, "An object of this maker and salt exists."
    UNKNOWN_CALENDAR = 52, "A calendar that is named does not exist."
    BAD_CALENDAR = 53, "Settlement is not between opening and cut-off, a day does not fit, or the name is not plain."
    BAD_VALUE_DATE = 54, "The settlement day is before the trade or today, or no business day of the calendar."
    LATE = 55, "The cut-off of the settlement day has passed."
    TOO_EARLY = 56, "The settlement day has not come, or the market has not opened."
    SELF_TRADE = 57, "Both sides of a trade are the same account, party or asset."
    BAD_LEGS = 58, "The legs are not the next ones, are not all there, or are others than those affirmed."
    NOT_A_PARTICIPANT = 59, "The account has no part in this instruction."
    NOT_MATCHED = 60, "The instruction is not matched, or somebody who gives has not affirmed it."
    ON_HOLD = 61, "A participant holds the instruction back."
    IRREVOCABLE = 62, "The instruction is locked: only an order of authority can stop it."
    INSTRUCTION_CLOSED = 63, "The instruction is settled, cancelled or rejected."
    UNKNOWN_OFFER = 64, "The offer does not exist, or was taken, withdrawn, or has expired."
    UNKNOWN_MONEY = 65, "The asset is not authorised as money."
    WRONG_MONEY = 66, "The asset is not the kind of money, or of the currency, precision or bank, that is needed here."
    STALE_ATTESTATION = 67, "There is no attestation of the bank's deposits that is young enough."
    ABOVE_ATTESTATION = 68, "The bank's money in circulation would exceed its attested deposits."
    WRONG_TIME = 69, "The moment or day that is named has passed, lies ahead, or was spoken of before."
    QUARANTINED = 70, "The money of this bank is under quarantine: nobody may begin a new use of it."
    UNAPPROVED_MONEY = 71, "In this currency only authorised money may be paid with."
    UNKNOWN_PAYMENT = 72, "The account has no such payment."
    PAYMENT_OVER = 73, "The payment waits no more: it was made, cancelled or returned."
    SHORT_RESERVES = 74, "The reserves of the payer's bank do not cover the payment and those that waited before it."
    NO_LINK = 75, "No standing link lets units of this instrument move between these registers."
    ABOVE_LINK_LIMIT = 76, "More units would stand in the other register than the link allows."
    IS_MIRROR = 77, "A mirror carries no title: its units stay in their register."
    NOT_A_MIRROR = 78, "The asset is no mirror: its register is the one that counts."
    ORDER_STOPS = 80, "An order of authority reaches these units: they stay where they are."
    SECOND_APPROVER = 81, "An order needs two approvers who are regulators and different parties."
    BAD_ORDER = 82, "The scope, the quantity or the terms of the order do not fit its power."
    UNKNOWN_ORDER = 83, "An order that is named does not exist."
    ORDER_ENDED = 84, "The order has ended: there is nothing left of it."
    ORDER_EXPIRED = 85, "The order would have expired before this block."
    BAD_APPEAL = 86, "The order does not concern this party, was appealed against, or the time for it has passed."
    ORDER_SHORT = 87, "Fewer units are in reach than the order takes, and it does not catch later ones."
    OUT_OF_REACH = 88, "The order would have to take units from a bucket in which its power takes none."
    ORDER_TOO_WIDE = 89, "The order reaches too many accounts or holdings at once."
    UNKNOWN_ESCROW = 90, "An escrow that is named does not exist."
    BAD_ESCROW = 91, "The conditions of the escrow are none, or cannot be met."
    ESCROW_ENDED = 92, "The escrow was fulfilled or returned, or its time has passed."
    CONDITIONS_UNMET = 93, "A condition of the escrow is not met."
    UNKNOWN_ACTION = 94, "A corporate action that is named does not exist."
    BAD_ACTION = 95, "The days or terms of the corporate action do not fit each other."
    ACTION_CLOSED = 96, "The record day has ended, or the corporate action was paid or withdrawn."
    UNKNOWN_CONTRACT = 97, "A contract that is named does not exist."
    BAD_CONTRACT = 98, "The ledger cannot execute the terms of the contract."
    CONTRACT_ENDED = 99, "The contract has ended."
    MALFORMED = 100, "The bytes are not a canonical, well-formed transaction."
    WRONG_NETWORK = 101, "The transaction was made for another network."
    TOO_LARGE = 102, "The transaction exceeds a limit of the network."
    BAD_SIGNATURE = 103, "A signature is not valid."
    BUSY = 104, "The node holds as much as it may; try again after the time it names."
    ALREADY_PENDING = 105, "The same transaction is already waiting at this node."
    NOT_READY = 106, "The node is starting or catching up."
    NOT_IN_FORCE = 107, "The transaction has an operation of a rules version that is not in force yet."
    BAD_NETTING = 200, "The netting terms do not fit each other, or the market or the membership does not allow this."
    CAP_WITHOUT_COVER = 201, "The member's cover would be worth less than its cap."
    CYCLE_CLOSED = 202, "The netting cycle has closed, or is closing."
    UNKNOWN_REPO = 210, "A repo or a master agreement that is named does not exist."
    BAD_REPO = 211, "The terms or the state of the repo do not allow this."
    STALE_PRICE = 212, "No publisher of the agreement has given a price that is recent enough."
    MARGIN_SHORT = 213, "The collateral would not cover what is owed."
    OVER_LIMIT = 220, "The amount exceeds what is left of a credit line, a limit or a committed position."
    UNKNOWN_LIMIT = 221, "There is no such limit or committed position, or it has ended."
    BAD_PART = 230, "The trade cannot be settled in part, or allocated, in this way."
    BAD_FAIL_RULES = 231, "The market's rules for late trades are missing or do not fit."
    UNKNOWN_DRAFT = 232, "There is no such draft, or it does not concern this account."
    BAD_DRAFT = 233, "The operations or the deadline do not fit a draft, or there are too many drafts."
    DRAFT_ENDED = 234, "The draft was executed or declined, or its deadline has passed."
    LAST_SIGNATURE = 235, "All others have signed the draft: the last account executes it."
    BAD_RECOVERY = 236, "The recovery policy is not possible, or does not allow this."
    NO_RECOVERY = 237, "The account has no pending recovery of this number."
    BAD_PROPOSAL = 240, "The proposal, one of its changes, or the ranking of a vote is not possible."
    LOCKS_OUT = 241, "The change could halt the chain, lock everybody out, or leave the network without a regulator."
    UNKNOWN_PROPOSAL = 242, "This network has no such proposal."
    PROPOSAL_CLOSED = 243, "The proposal is decided, or its deadline has passed."
    NOT_A_VOTER = 244, "The account has no validator's seat, or had none when the proposal was made."
    VOTED_TWICE = 245, "The member has already voted on this proposal."
    BEYOND_POWERS = 246, "Only the designated operator decrees, within its powers and its term."
    EXPELLED = 247, "The member is expelled: it does not vote, and begins no new business."
    BAD_PARAMETER = 248, "The parameter is unknown or fixed, or its value could halt the chain or lock everybody out."
    BLOCK_FULL = 249, "The block had no work left for the transaction. The same bytes may be handed in again."
    INTERNAL_FAULT = (
        250,
        "A rule failed unexpectedly, and no operation was executed. The nodes have logged it.",
    )
    UNKNOWN_TASK = 251, "No such task is parked."
    UNKNOWN_OBLIGATION = 255, "The account has no such open obligation."
    BAD_OBLIGATION = 256, "The payment, set-off or write-off does not fit the obligation."
    RETIRED = 260, "The record is finished and has left the state. A node with an index still has it."
    BEFORE_WINDOW = 261, "The date lies before the duplicate window, so the record could repeat a retired one."

    @property
    def is_of_receipts(self) -> bool:
        """Whether the ledger gives it, and not the node before it."""
        return not 100 <= self < 200

    @property
    def title(self) -> str:
        """The stable name as it stands in receipts, logs and reports."""
        return self.name.lower()


REASONS: Final[tuple[tuple[int, str, str], ...]] = tuple(
    [(int(reason), reason.title, reason.sentence) for reason in Reason]
)
"""(code, name, sentence) of each."""
_CODES: Final = frozenset(Reason)


def sentence_of(code: int) -> str:
    """The sentence of a reason code, for people."""
    return Reason(code).sentence if code in _CODES else f"Unknown reason code {code}."


_OF_TRANSACTIONS: Final = {
    Reason.EXPIRED: "validity of transactions",
    Reason.TOO_FAR_AHEAD: "validity of transactions",
    Reason.DUPLICATE: "replay of transactions",
    Reason.BLOCK_FULL: "capacity of blocks",
    Reason.INTERNAL_FAULT: "containment of faults",
    Reason.FEE_TOO_LOW: "fees of transactions",
    Reason.CANNOT_PAY_FEE: "fees of transactions",
}


def rule_named(code: int, rule: str, operation: str = "") -> str:
    """The name of the rule that refused, for people: the one that went with the receipt, which is stored with it.

    Rules that every transaction meets alike are not stored, since they follow from the code and the ``operation`` at
    which it was refused: the rules of transactions (docs/reference/protocol/transactions.md), who signs, the
    operation's own. Empty for success.
    """
    if code == Reason.OK or rule:
        return rule
    if code in _OF_TRANSACTIONS:
        return _OF_TRANSACTIONS[Reason(code)]
    if code == Reason.UNAUTHORISED:
        return f"who signs {operation}" if operation else "who signs for the payer of the fee"
    return operation or "form of transactions"
