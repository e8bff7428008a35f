"""The closed vocabulary of business causes: why units moved, from the side of one account.

The values appear in statements, events and exports, so they never change their meaning. docs/reference/tables.md
defines each.
"""

from __future__ import annotations

from enum import StrEnum, auto


class BusinessCause(StrEnum):
    """The business cause of a movement. Both legs of a trade are a purchase for the buyer and a sale for the seller."""

    TRADE_PURCHASE = auto()
    TRADE_SALE = auto()
    EXCHANGE = auto()
    FREE_DELIVERY = auto()
    FREE_RECEIPT = auto()
    CASH_TRANSFER = auto()
    INTERNAL_TRANSFER = auto()
    FEE = auto()
    MARKET_CLAIM = auto()
    PENALTY = auto()

    SETTLEMENT_RESERVATION = auto()
    SETTLEMENT_RELEASE = auto()
    OFFER_RESERVATION = auto()
    OFFER_RELEASE = auto()
    TRADING_RESERVATION = auto()
    TRADING_RELEASE = auto()
    VENUE_RESERVATION = auto()
    VENUE_RELEASE = auto()
    CONTROLLER_LOCK = auto()
    CONTROLLER_RELEASE = auto()
    ESCROW_DEPOSIT = auto()
    ESCROW_PAYOUT = auto()
    ESCROW_RETURN = auto()
    SALE_RESERVATION = auto()
    SALE_RELEASE = auto()

    ISSUE = auto()
    CANCELLATION = auto()
    OPTION_EXERCISE = auto()
    REGISTER_TRANSFER = auto()
    ALLOCATION = auto()
    ACCOUNT_PORTING = auto()
    REGULATORY_ORDER = auto()

    INTERBANK_PAYMENT = auto()
    INTERBANK_RESERVES = auto()
    PAYMENT_RESERVATION = auto()
    PAYMENT_RELEASE = auto()

    COUPON = auto()
    DIVIDEND = auto()
    AMORTISATION = auto()
    REDEMPTION = auto()
    INCOME_FUNDING = auto()
    INCOME_REFUND = auto()
    RIGHTS = auto()

    SPLIT = auto()
    STOCK_DIVIDEND = auto()
    SPIN_OFF = auto()
    MERGER = auto()
    PARTIAL_CALL = auto()
    TENDER = auto()
    CONVERSION = auto()
    EXERCISE = auto()
    CASH_IN_LIEU = auto()
    ELECTION_RESERVATION = auto()
    ELECTION_RELEASE = auto()

    NET_PAY_IN = auto()
    NET_SETTLEMENT = auto()
    NET_REFUND = auto()
    COVER_DEPOSIT = auto()
    COVER_RETURN = auto()
    COVER_ENFORCEMENT = auto()

    REPO_OPENING = auto()
    REPO_INTEREST = auto()
    REPO_CLOSING = auto()
    REPO_NET_SETTLEMENT = auto()
    REPO_MARGIN = auto()
    REPO_REPRICING = auto()
    REPO_SUBSTITUTION = auto()
    REPO_INCOME = auto()
    REPO_CLOSE_OUT = auto()

    CONTRACT_PRINCIPAL = auto()
    CONTRACT_INTEREST = auto()
    CONTRACT_PRINCIPAL_AND_INTEREST = auto()
    CONTRACT_FEE = auto()
    CONTRACT_PRICE = auto()
    CONTRACT_SETTLEMENT = auto()
    CONTRACT_ARREARS = auto()
    CONTRACT_COLLATERAL = auto()
    CONTRACT_CLOSE_OUT = auto()

    OBLIGATION_PAYMENT = auto()

    OFFERING_RESERVATION = auto()
    OFFERING_RELEASE = auto()
    ALLOTMENT = auto()
    CAMPAIGN_PAYOUT = auto()
    CAMPAIGN_REPAYMENT = auto()

    PROGRAM_PAYMENT = auto()
    PROGRAM_PAYOUT = auto()

    POOL_ENTRY = auto()
    POOL_EXIT = auto()
    POOL_INCOME = auto()

    EARMARK_RESERVATION = auto()
    EARMARK_RELEASE = auto()
    CROSS_LEDGER_TRADE = auto()

    RSCOIN_ISSUE = auto()
    RSCOIN_REDEMPTION = auto()
