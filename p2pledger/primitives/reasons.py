"""Reason codes: why a transaction was refused. One table for Python, C and the documentation.

Codes 100 to 199 come from a node, before the transaction reaches the ledger. All others appear in receipts and are
part of the protocol (docs/reference/protocol/transactions.md): they never change their meaning.
"""

from __future__ import annotations

from enum import IntEnum, unique
from typing import Final, Self

WHOLE_TRANSACTION: Final = 65535
"""The operation index of a receipt whose reason concerns the whole transaction."""

ALREADY_BOOKED_HINT: Final = (
    "If it is in a draft, sign or decline that draft. If it is a side, the new draft's author imports its file again, "
    "or enters its own side. If it is entered, nothing is left to do. Declare a further deal with --separate"
)
NEEDED_EARLIER: Final = "earlier trades need the units; their deliverer must agree"
"""The rule that a refused lock names under rules version 9."""
MAY_BE_NEEDED_EARLIER: Final = "the deliverer must agree: earlier trades may need the units"
"""The rule that a refused lock names. It does not show whether the deliverer is short, or has many instructions."""
NEEDED_EARLIER_HINT: Final = "Ask the deliverer to lock the trade, or to sign your lock: name it with --agreed-by"
MAX_RULE_BYTES: Final = 64
"""The maximum length in UTF-8 bytes of the name of the refusing rule, which is stored with a receipt."""


@unique
class Reason(IntEnum):
    """The reason codes of a transaction's outcome. Each has an explanatory ``sentence``."""

    sentence: str

    def __new__(cls, code: int, sentence: str = "") -> Self:
        reason = int.__new__(cls, code)
        reason._value_ = code
        reason.sentence = sentence
        return reason

    OK = 0, "All operations were executed."
    EXPIRED = 1, "The transaction's last valid time or height has passed."
    TOO_FAR_AHEAD = 2, "The transaction's last valid time or height is too far ahead."
    DUPLICATE = 3, "The same transaction was executed before."
    FEE_TOO_LOW = 4, "The fee exceeds the payer's maximum fee."
    UNAUTHORISED = 5, "The signatures do not satisfy the policy of an account that must sign."
    UNKNOWN_ACCOUNT = 6, "The account does not exist."
    UNKNOWN_ASSET = 7, "The asset does not exist."
    INSUFFICIENT_FREE = 8, "The free holding is smaller than the amount."
    INSUFFICIENT_LOCKED = 9, "The amount locked under this controller is smaller than the amount to release."
    ZERO_AMOUNT = 10, "The amount must be greater than zero."
    SAME_ACCOUNT = 11, "Both sides are the same account."
    OVERFLOW = 12, "A balance or the supply would exceed 64 bits."
    ASSET_EXISTS = 13, "An asset with this name already exists."
    BAD_ISIN = 14, "The instrument is not a valid ISIN (ISO 6166 characters and check digit)."
    BAD_CURRENCY = 15, "The instrument is not a three-letter currency code."
    UNKNOWN_REGISTER = 16, "The register does not exist."
    ACCOUNT_EXISTS = 17, "An account with this identifier already exists."
    BAD_POLICY_VERSION = 18, "The policy does not have the next version number."
    RESTRICTED = 19, "A restriction on the account or asset forbids this operation."
    CANNOT_PAY_FEE = 20, "The fee payer has too little native money for the fee."
    INSUFFICIENT_NATIVE = 21, "The account has too little native money."
    UNKNOWN_STAKE = 22, "The account has no such stake."
    STAKE_EXISTS = 23, "A stake with this identifier exists, or recently existed with a different amount."
    BAD_EVIDENCE = 24, "The two signed messages do not prove equivocation (contradictory messages by one key)."
    ALREADY_REPORTED = 25, "This key has already been reported for this epoch."
    BAD_EPOCH = 26, "Validators can be set only for the epoch after the next, and only once."
    TOO_FEW_APPROVALS = 27, "The valid approvals are not a quorum of the current validators."
    BAD_SEATS = 28, "This change of validators is not allowed."
    WRONG_ENGINE = 29, "This network's consensus engine does not support the operation."
    INSUFFICIENT_ENCUMBERED = 30, "Fewer units than the amount are set aside under this pledge, offer or commitment."
    BAD_ACTIVATION = 31, "Rules versions must be activated in order, for the epoch after the next or a later one."
    NOT_PERMITTED = 34, "A network rule or a permission forbids this operation for the signer."
    UNKNOWN_PARTY = 35, "The party does not exist, or the account belongs to no party."
    BAD_PARTY = 36, "The party's LEI, country, roles or name are not valid."
    BAD_CUSTODY = 37, "The account's tier, kind, custodian and upper account are inconsistent."
    ALREADY_REGISTERED = (
        38,
        "Another party has already registered this name or record, or the account already has an owner.",
    )
    INSUFFICIENT_ALLOCATION = 39, "The share in the omnibus account is smaller than the amount."
    BAD_PERMISSION = 40, "Permissions cannot cover this operation or scope, or there are too many permissions."
    UNKNOWN_RECORD = 41, "There is no such permission, claim or description."
    BAD_DESCRIPTION = 42, "The description is not valid, or cannot change while the instrument is active."
    LOOKS_ALIKE = 43, "The name could be confused with an existing one."
    INACTIVE = 44, "The instrument is not active."
    ABOVE_ISSUE_SIZE = 45, "The outstanding units would exceed the instrument's issue size."
    NOT_ACCREDITED = 46, "The issuer is not accredited at this time."
    INELIGIBLE = 47, "A condition for holding this asset is not met."
    HOLDER_LIMIT = 48, "The asset would have too many holders, or one holder's share would be too large."
    VENUE_OFF = 49, "The venue is not enabled for this asset."
    UNKNOWN_INSTRUCTION = 50, "The instruction does not exist."
    IDENTIFIER_USED = 51, "An object with this identifier already exists; its salt or own reference may have been used."
    UNKNOWN_CALENDAR = 52, "The calendar does not exist."
    BAD_CALENDAR = 53, "The calendar's name, one of its days, or the order of its times is not valid."
    BAD_VALUE_DATE = 54, "The settlement date is before the trade date, too far in the past, or not a business day."
    LATE = 55, "The cut-off of the settlement date has passed, or an offer or a price is out of date."
    TOO_EARLY = 56, "The settlement date has not been reached, or the market has not opened yet."
    SELF_TRADE = 57, "Both sides of a trade are the same account, party or asset."
    BAD_LEGS = 58, "The legs are out of sequence, incomplete, or different from the affirmed ones."
    NOT_A_PARTICIPANT = 59, "The account is not a participant in this instruction."
    NOT_MATCHED = 60, "The instruction is not matched, or a deliverer has not affirmed it."
    ON_HOLD = 61, "A participant has put the instruction on hold."
    IRREVOCABLE = 62, "The instruction is locked: only a regulatory order can stop it."
    INSTRUCTION_CLOSED = 63, "The instruction is settled, cancelled or rejected."
    UNKNOWN_OFFER = 64, "The offer does not exist, or was taken or withdrawn, or has expired."
    UNKNOWN_MONEY = 65, "The asset is not authorised as money."
    WRONG_MONEY = 66, "The asset is the wrong kind of money, or has the wrong currency, precision or bank."
    STALE_ATTESTATION = 67, "There is no sufficiently recent attestation of the bank's deposits."
    ABOVE_ATTESTATION = 68, "The bank's money in circulation would exceed its attested deposits."
    WRONG_TIME = 69, "The time or date is too early, too late, or has already been processed."
    QUARANTINED = 70, "This bank's money is under quarantine, and cannot be used for new business."
    UNAPPROVED_MONEY = 71, "Payments in this currency must use authorised money."
    UNKNOWN_PAYMENT = 72, "The account has no such payment."
    PAYMENT_OVER = 73, "The payment is no longer queued: it was settled, cancelled or returned."
    SHORT_RESERVES = 74, "The reserves of the payer's bank do not cover this payment and those queued before it."
    NO_LINK = 75, "There is no active link for this instrument between these registers."
    ABOVE_LINK_LIMIT = 76, "The units in the other register would exceed the link's limit."
    IS_MIRROR = (
        77,
        "The asset only mirrors an external register: it carries no title, and its units cannot leave their register.",
    )
    NOT_A_MIRROR = 78, "The asset is not a mirror of an external register."
    ORDER_STOPS = 80, "A regulatory order blocks these units."
    SECOND_APPROVER = 81, "A regulatory order needs the approval of two regulators of different parties."
    BAD_ORDER = 82, "The regulatory order's scope, quantity or terms are not valid for the power that it uses."
    UNKNOWN_ORDER = 83, "The regulatory order does not exist."
    ORDER_ENDED = 84, "The regulatory order has already ended."
    ORDER_EXPIRED = 85, "The order's expiry time has already passed."
    BAD_APPEAL = 86, "The order does not concern this party, has already been appealed, or its appeal period has ended."
    ORDER_SHORT = (
        87,
        "Fewer units are available than the regulatory order takes, and the order does not cover units received later.",
    )
    OUT_OF_REACH = 88, "The regulatory order would take units from a part of the holding that its power does not cover."
    ORDER_TOO_WIDE = 89, "The order covers too many accounts or holdings."
    UNKNOWN_ESCROW = 90, "The escrow does not exist."
    BAD_ESCROW = 91, "The escrow has no conditions, or they cannot be met."
    ESCROW_ENDED = 92, "The escrow was fulfilled or returned, or has expired."
    CONDITIONS_UNMET = 93, "A condition of the escrow is not met."
    UNKNOWN_ACTION = 94, "The corporate action does not exist."
    BAD_ACTION = 95, "The dates or terms of the corporate action are inconsistent."
    ACTION_CLOSED = 96, "The record date has ended, or the corporate action was paid or withdrawn."
    UNKNOWN_CONTRACT = 97, "The contract does not exist."
    BAD_CONTRACT = 98, "The ledger cannot execute the terms of the contract."
    CONTRACT_ENDED = 99, "The contract has ended."
    MALFORMED = 100, "The bytes are not a canonical, well-formed transaction."
    WRONG_NETWORK = 101, "The transaction was made for another network."
    TOO_LARGE = 102, "The transaction exceeds a limit of the network."
    BAD_SIGNATURE = 103, "A signature is not valid."
    BUSY = 104, "The node is at capacity; retry after the time that it states."
    ALREADY_PENDING = 105, "The same transaction is already pending at this node."
    NOT_READY = (
        106,
        "The node accepts no transactions: it is read-only, is not a validator, or has not caught up with a restart.",
    )
    NOT_IN_FORCE = 107, "The transaction has an operation of a rules version that is not in force yet."
    BAD_NETTING = 200, "The netting terms are inconsistent, or the market or the membership does not allow this."
    CAP_WITHOUT_COVER = 201, "The member's collateral (cover) would be worth less than its net debit cap."
    CYCLE_CLOSED = 202, "The netting cycle has closed, or is closing."
    UNKNOWN_REPO = 210, "The repo or master agreement does not exist."
    BAD_REPO = 211, "The terms or the state of the repo do not allow this."
    STALE_PRICE = 212, "None of the agreement's publishers has published a sufficiently recent price."
    MARGIN_SHORT = 213, "The collateral would not cover the debt."
    OVER_LIMIT = 220, "The amount exceeds the unused part of a credit line, limit or committed position."
    UNKNOWN_LIMIT = 221, "There is no such limit or committed position, or it has ended."
    BAD_PART = 230, "The trade cannot be settled in part, or allocated, in this way."
    BAD_FAIL_RULES = 231, "The market's rules for settlement fails are missing or not valid."
    UNKNOWN_DRAFT = 232, "There is no such draft, or it does not concern this account."
    BAD_DRAFT = 233, "The draft's operations or deadline are not valid, or there are too many drafts."
    DRAFT_ENDED = 234, "The draft has ended or is void, so this transaction did nothing."
    LAST_SIGNATURE = (
        235,
        "All other accounts have signed the draft: the last account must execute it instead of signing.",
    )
    BAD_RECOVERY = 236, "The recovery policy is not valid, or does not allow this."
    NO_RECOVERY = 237, "The account has no pending recovery with this number."
    BAD_KEY_NAME = 238, "The name of a key is not valid."
    BAD_PROPOSAL = 240, "The proposal, one of its changes, or the vote's ranking is not valid."
    LOCKS_OUT = 241, "The change could halt the chain, lock everybody out, or leave the network without a regulator."
    UNKNOWN_PROPOSAL = 242, "This network has no such proposal."
    PROPOSAL_CLOSED = 243, "The proposal is decided, or its deadline has passed."
    NOT_A_VOTER = 244, "The account does not hold a validator seat, or held none when the proposal was made."
    VOTED_TWICE = 245, "The member has already voted on this proposal."
    BEYOND_POWERS = 246, "Only the designated operator may issue a decree, within its powers and its term."
    EXPELLED = 247, "The member is expelled, and can neither vote nor start new business."
    BAD_PARAMETER = 248, "The parameter is unknown or fixed, or its value could halt the chain or lock everybody out."
    BLOCK_FULL = 249, "The block had no capacity left for the transaction. It may be submitted again unchanged."
    INTERNAL_FAULT = (
        250,
        "A rule failed unexpectedly, and no operation was executed. The nodes have logged it.",
    )
    UNKNOWN_TASK = 251, "There is no such parked (suspended) scheduled task."
    UNKNOWN_OBLIGATION = 255, "The account has no such open obligation."
    BAD_OBLIGATION = 256, "The payment, set-off or write-off does not match the obligation."
    RETIRED = 260, "The record is finished and was retired from the state. A node with an index still has it."
    BEFORE_WINDOW = (
        261,
        "The date is older than the window for detecting duplicates, so the record could repeat a retired one.",
    )
    UNKNOWN_BOOK = 330, "There is no such order book."
    BAD_BOOK = 331, "The terms of the order book are not valid, or cannot change."
    BOOK_CLOSED = 332, "The order book is closed or halted, or does not allow this in its present phase."
    BAD_TRADING_ORDER = 333, "The trading order's quantity, price or time in force does not fit the book."
    OFF_LIMITS = 334, "The price is outside the book's price limits."
    NOT_FILLED = 335, "The book does not have enough quantity within the limit to fill the order at once."
    UNKNOWN_TRADING_ORDER = 336, "There is no such trading order, or it ended before yesterday."
    TRADING_ORDER_ENDED = 337, "The trading order is filled, cancelled, expired or replaced."
    REGISTER_CLOSED = 338, "The asset's register is closed for a reorganisation. Check the new units, then send again."
    BAD_ELECTION = 339, "The holder's election is not valid for this reorganisation."
    UNKNOWN_POSTING = 345, "The indication, request or quote does not exist, or has ended."
    BAD_POSTING = (
        346,
        "The assets, side, price or quantity are not valid, or do not match the posting being answered.",
    )
    NOT_ADDRESSED = 347, "The request or quote is not addressed to this account."
    TOO_MANY_QUOTES = 348, "The indication or request has reached its limit of negotiations."
    TERMS_DIFFER = 360, "The terms in force differ from those that the signer saw. Read them, then sign again."
    UNKNOWN_OFFERING = 361, "There is no such offering or campaign."
    BAD_OFFERING = 362, "The terms of the offering or campaign are inconsistent."
    OFFERING_CLOSED = 363, "The offering has closed, or the campaign is not in a phase that allows this."
    BAD_SUBSCRIPTION = 364, "The subscription's quantity, price or rate does not fit the offering."
    OFFERING_FULL = 365, "The offering has too few lots left for this subscription."
    NOT_SUBSCRIBED = 366, "The account has no subscription or stake in this offering."
    SUBSCRIPTION_BINDING = 367, "The subscription can no longer be withdrawn."
    RELATED_PARTY = 368, "The issuer and its insiders can neither subscribe, vote nor witness."
    WRONG_SECRET = 369, "The secret does not have the hash that the offering states."
    BAD_MILESTONE = 370, "The report or vote is not valid for the campaign's current milestone."
    TRANSFER_RESTRICTED = 373, "The share is restricted: it changes hands only by a sale or a drag-along."
    NOT_RESTRICTED = 374, "The asset has no transfer restrictions."
    BAD_RESTRICTION = (
        375,
        "The transfer restrictions are inconsistent, do not replace the current version, or cannot begin now.",
    )
    CONSENT_MISSING = 376, "Too few of the investors' representatives have approved the change of the restrictions."
    LOCKED_UP = 377, "The lock-up of these shares has not ended."
    BELOW_FLOOR = 378, "Holders would be forced out below the floor price."
    UNKNOWN_SALE = 379, "There is no such sale or drag-along."
    BAD_SALE = 380, "The sale, or this holder's participation in it, is not valid."
    WRONG_SALE_PHASE = 381, "The sale's current phase does not allow this decision."
    NO_SUCH_RIGHT = (
        382,
        "The transfer restrictions do not give the holder this right, or the holder has already used it.",
    )
    NO_SHARE_CLASS = 385, "The asset is not a share class of this company."
    BAD_CAP_TABLE_TERMS = 386, "The terms of the share class, option pool or grant are not valid."
    ABOVE_AUTHORISED = 387, "The shares and options would exceed the authorised shares, or the option pool."
    UNKNOWN_GRANT = 388, "The grant does not exist in this class, or has no options left."
    BAD_VESTING = 389, "The vesting terms or the vesting event are not valid."
    NOT_EXERCISABLE = 390, "The grant does not have that many vested, unexpired options."
    OPTIONS_VESTED = 391, "Vested options cannot be taken away without their holder's consent."
    BAD_HISTORY = 392, "The imported history does not add up, or does not fit the company's journal."
    UNKNOWN_VOTE = 393, "There is no such vote of holders."
    BAD_VOTE_TERMS = 394, "The classes, dates, thresholds or candidates of the vote are not valid."
    VOTE_NOT_OPEN = 395, "The vote has not opened yet, or has ended."
    NO_VOTES = 396, "The holder had no voting shares at the record date. The issuer's own shares do not vote."
    BAD_BALLOT = 397, "The ballot names an unknown choice, or spends more votes than the holder has."
    BALLOT_STANDS = (
        398,
        "A proxy cannot replace the holder's ballot, and a custodian cannot replace the holder's or the proxy's.",
    )
    UNKNOWN_PROGRAM = 410, "There is no such program."
    BAD_PROGRAM = 411, "The operation is not valid for this program, or the program's system call is malformed."
    PROGRAM_REVERTED = 412, "The program refused the call."
    OUT_OF_GAS = 413, "The program used up its gas limit."
    PROGRAM_FAULT = 414, "The program executed an invalid instruction."
    PROGRAM_LIMIT = 415, "A limit on the gas, code, storage or events of programs is exceeded."
    PROGRAM_FINISHED = 416, "The program has finished."
    PROGRAM_ACCOUNT = 417, "The account belongs to a program, and only the program's code controls it."
    ALLOWANCE_EXCEEDED = 418, "The program tried to take more units than the caller allowed."

    UNKNOWN_LEDGER = 425, "There is no link to this ledger."
    LINK_NOT_LIVE = 426, "The link to the other ledger is frozen or closed, or its trust period has passed."
    LINK_FULL = 427, "The earmark would exceed a cap of the link to the other ledger."
    BAD_TRADE = 428, "The terms of the trade across ledgers are not valid."
    ALREADY_VOTED = 429, "This ledger has earmarked or refused the trade already."
    DEADLINE_PASSED = 430, "The deadline of the trade across ledgers has passed."
    FORGED_PROOF = 431, "The other ledger's header, certificate or row proof is not valid."
    STALE_PROOF = 432, "The other ledger's header is too old. Prove the same facts under a newer one."
    REPLAYED_PROOF = 433, "This ledger has already accepted everything that the proof shows."
    WRONG_LEDGER = 434, "The proof or the terms belong to another ledger."
    UNKNOWN_EPOCH = 435, "The other ledger's header belongs to an epoch whose validators have not been relayed yet."
    UNKNOWN_TRADE = 436, "This ledger has no such earmark with the other ledger."
    CONFLICTING_PROOF = 437, "The proof contradicts a header or a vote that was accepted before. Report the fork."
    NO_FORK = 438, "The evidence does not show two different final blocks at the same height."
    TOO_MANY_REFUSALS = (
        439,
        "The party has used up its quota for refusing cross-ledger trades. Add a proof of the other ledger's earmark.",
    )
    NO_RSCOIN = 450, "This money has no open RSCoin period."
    BAD_PERIOD = 451, "The number, mintettes or entries of the RSCoin period are not valid."
    UNBACKED_NOTES = 452, "The sum of the notes differs from the money that is locked for them."
    UNPROVEN_NOTE = 453, "The current RSCoin period has no such note for redemption."
    NOTE_REDEEMED = 454, "The note has been redeemed already."
    RSCOIN_ENDING = (
        455,
        "The central bank has given notice that it is withdrawing its RSCoin notes, and issues no more.",
    )
    NOTES_OUTSTANDING = (
        456,
        "RSCoin notes are still outstanding, and the notice period for their withdrawal has not ended.",
    )
    UNKNOWN_POOL = 465, "The asset has no confidential pool."
    POOL_CLOSED = 466, "The confidential pool is closing or closed."
    BAD_POOL = 467, "The asset, the keys or the state of the confidential pool do not allow this."
    UNKNOWN_NOTE = 468, "The pool has no such note, or it is spent."
    BAD_LEG = 469, "The confidential leg spends no note, or describes a note incorrectly."
    STALE_POOL_KEY = 470, "The confidential leg was made for keys other than the pool's current ones."
    INVALID_PROOF = 471, "A zero-knowledge proof is invalid."
    UNBALANCED_LEG = 472, "The notes and public units of the leg do not balance."
    BAD_OPENING = 473, "The ticket, amount or blinding factor does not match the confidential note."
    POOL_ACCOUNT = 474, "The account belongs to a confidential pool, and only the pool's rules can use it."
    ASSET_IS_POOLED = (
        475,
        "The operation needs to know every holder, but the asset has a confidential pool that hides some.",
    )
    UNKNOWN_INCOME = 476, "The pool has no undistributed income of this corporate action."
    LEG_EXPIRED = 477, "The leg has expired."
    MARKET_STOPPED = (
        490,
        "Regulators have stopped the whole market. Send the transaction again when the stop has ended.",
    )
    STAKE_NEEDED = 491, "The chain could stall without this stake."
    UNKNOWN_CHANNEL = 500, "The channel does not exist, or the author is not one of its writers."
    BAD_CHANNEL = 501, "The channel's name is not valid, or a limit on channels or entries is exceeded."
    ALREADY_DONE = 510, "An earlier transaction with this idempotency key or draft has succeeded; this one did nothing."
    KEY_REUSED = 511, "The idempotency key was already used: for other terms, or by another route."
    AMBIGUOUS_AFFIRMATION = 570, "The account may have instructed this trade too, so it could settle twice."
    ALREADY_MATCHED = 571, "The instruction is matched, so only both sides together can cancel and replace it."
    PRICE_UNCLEAR = 572, "A money leg could be the price or a charge. Mark each money leg as one of them."
    ALREADY_BOOKED = 580, "A deal of the two firms with the same terms is already booked."
    UNKNOWN_BOOKING = 581, "The other firm has no such booking, or it is paired, or its draft is still open."
    UNKNOWN_APPROVAL = 585, "This account has no such approval request."
    BAD_APPROVAL = 586, "The steps do not match the approval request, one is a repeat, or the party's queue is full."
    APPROVAL_ENDED = 587, "The approval request or its step was executed or rejected, or its deadline has passed."
    NOT_APPROVED = 588, "Too few of the account's current keys have signed the approval request."
    NO_APPLICATION = 620, "The network's genesis names no application."
    BAD_CALL = 621, "The application has no such method, or the arguments do not fit it."
    APPLICATION_REJECTED = 622, "The application rejected the call."
    APPLICATION_FAILED = 623, "The application raised an exception, or exceeded a limit."
    APPLICATION_MIGRATING = 624, "The application is migrating its store; repeat the call when the upgrade has ended."

    @property
    def is_receipt_code(self) -> bool:
        """Whether the code appears in receipts, rather than in a node's refusal of a submission."""
        return not 100 <= self < 200

    @property
    def title(self) -> str:
        """The stable name as it appears in receipts, logs and reports."""
        return self.name.lower()


REASONS: Final[tuple[tuple[int, str, str], ...]] = tuple(
    [(int(reason), reason.title, reason.sentence) for reason in Reason]
)
"""All reason codes, as (code, name, sentence)."""
_CODES: Final = frozenset(Reason)
TRIAL_REASONS: Final = (Reason.BAD_CALL, Reason.APPLICATION_REJECTED, Reason.APPLICATION_FAILED)
"""The receipt codes with which a node also refuses a submission, after it has tried the call."""


def reason_message(code: int) -> str:
    """Return the human-readable explanation of a reason code."""
    return Reason(code).sentence if code in _CODES else f"Unknown reason code {code}."


_TRANSACTION_RULE_NAMES: Final = {
    Reason.EXPIRED: "validity of transactions",
    Reason.TOO_FAR_AHEAD: "validity of transactions",
    Reason.DUPLICATE: "replay of transactions",
    Reason.KEY_REUSED: "idempotency keys",
    Reason.BLOCK_FULL: "capacity of blocks",
    Reason.INTERNAL_FAULT: "containment of faults",
    Reason.FEE_TOO_LOW: "fees of transactions",
    Reason.CANNOT_PAY_FEE: "fees of transactions",
}


def refusing_rule_name(code: int, rule: str, operation: str = "") -> str:
    """Return the name of the rule that refused a transaction, or an empty string for success.

    ``rule`` is the name stored with the receipt. The rules that apply to every transaction
    (docs/reference/protocol/transactions.md), to its signers and to the ``operation`` itself are not stored, because
    they follow from the code and the operation.
    """
    if code == Reason.OK or rule:
        return rule
    if code in _TRANSACTION_RULE_NAMES:
        return _TRANSACTION_RULE_NAMES[Reason(code)]
    if code == Reason.UNAUTHORISED:
        return f"who signs {operation}" if operation else "who signs for the payer of the fee"
    return operation or "form of transactions"
