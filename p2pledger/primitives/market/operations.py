"""The list of the market's operations. Their schemas: docs/reference/operations.md."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.market.actions import ACTION_OPERATIONS
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS
from p2pledger.primitives.market.ballots import BALLOT_OPERATIONS
from p2pledger.primitives.market.board import BOARD_OPERATIONS
from p2pledger.primitives.market.bookings import BOOKING_OPERATIONS
from p2pledger.primitives.market.calendars import CALENDAR_OPERATIONS
from p2pledger.primitives.market.cap_table import CAP_TABLE_OPERATIONS
from p2pledger.primitives.market.channels import CHANNEL_OPERATIONS
from p2pledger.primitives.market.confidential import CONFIDENTIAL_OPERATIONS
from p2pledger.primitives.market.contracts import CONTRACT_OPERATIONS
from p2pledger.primitives.market.credit import CREDIT_OPERATIONS
from p2pledger.primitives.market.cross_ledger import CROSS_LEDGER_OPERATIONS
from p2pledger.primitives.market.drafts import DRAFT_OPERATIONS, StampDraft
from p2pledger.primitives.market.escrow import ESCROW_OPERATIONS
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.fails import FAIL_OPERATIONS
from p2pledger.primitives.market.faults import FAULT_OPERATIONS
from p2pledger.primitives.market.governance import GOVERNANCE_OPERATIONS
from p2pledger.primitives.market.instructions import INSTRUCTION_OPERATIONS
from p2pledger.primitives.market.instruments import INSTRUMENT_OPERATIONS
from p2pledger.primitives.market.links import LINK_OPERATIONS
from p2pledger.primitives.market.money import MONEY_OPERATIONS
from p2pledger.primitives.market.netting import NETTING_OPERATIONS
from p2pledger.primitives.market.obligations import OBLIGATION_OPERATIONS
from p2pledger.primitives.market.offerings import OFFERING_OPERATIONS
from p2pledger.primitives.market.offers import OFFER_OPERATIONS
from p2pledger.primitives.market.orders import ORDER_OPERATIONS, StopMarket
from p2pledger.primitives.market.parties import PARTY_OPERATIONS
from p2pledger.primitives.market.programs import PROGRAM_OPERATIONS
from p2pledger.primitives.market.recovery import RECOVERY_OPERATIONS
from p2pledger.primitives.market.reorganisations import REORGANISATION_OPERATIONS
from p2pledger.primitives.market.repos import REPO_OPERATIONS
from p2pledger.primitives.market.restrictions import RESTRICTION_OPERATIONS
from p2pledger.primitives.market.rscoin import RSCOIN_OPERATIONS
from p2pledger.primitives.market.trading import TRADING_OPERATIONS
from p2pledger.primitives.schema.schemas import Operation

MARKET_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    # Governance, from 18.
    *GOVERNANCE_OPERATIONS,
    # Key recovery, from 26.
    *RECOVERY_OPERATIONS,
    # Parties and instruments, from 32.
    *PARTY_OPERATIONS,
    *INSTRUMENT_OPERATIONS,
    # Posted drafts, from 45.
    *DRAFT_OPERATIONS,
    StampDraft,
    # Instructions, offers, calendars and venues, from 50.
    *INSTRUCTION_OPERATIONS,
    *OFFER_OPERATIONS,
    *CALENDAR_OPERATIONS,
    # Money, payments and links between registers, from 65.
    *MONEY_OPERATIONS,
    *LINK_OPERATIONS,
    # Regulatory orders, escrows, corporate actions and contracts, from 80.
    *ORDER_OPERATIONS,
    *ESCROW_OPERATIONS,
    *ACTION_OPERATIONS,
    *CONTRACT_OPERATIONS,
    # Netting, from 96.
    *NETTING_OPERATIONS,
    # Repos and pledges, from 104.
    *REPO_OPERATIONS,
    # Limits and committed positions, from 116.
    *CREDIT_OPERATIONS,
    # Late trades and block trades, from 123.
    *FAIL_OPERATIONS,
    # Parked tasks, from 128.
    *FAULT_OPERATIONS,
    # Obligations, from 132.
    *OBLIGATION_OPERATIONS,
    # Channels, from 140.
    *CHANNEL_OPERATIONS,
    # Bookings, from 143.
    *BOOKING_OPERATIONS,
    # Face values, from 159.
    SetFaceValue,
    # Order books, from 161.
    *TRADING_OPERATIONS,
    # Reorganisations, from 167.
    *REORGANISATION_OPERATIONS,
    # The over-the-counter board, from 170.
    *BOARD_OPERATIONS,
    # Offerings and campaigns, from 178.
    *OFFERING_OPERATIONS,
    # Transfer restrictions, from 190.
    *RESTRICTION_OPERATIONS,
    # Cap tables, from 200.
    *CAP_TABLE_OPERATIONS,
    # Holders' votes, from 212.
    *BALLOT_OPERATIONS,
    # Programs, from 217.
    *PROGRAM_OPERATIONS,
    # Applications, 223.
    CallApplication,
    # Trades across ledgers, from 225.
    *CROSS_LEDGER_OPERATIONS,
    # Approval requests, from 231.
    *APPROVAL_OPERATIONS,
    # RSCoin, from 235.
    *RSCOIN_OPERATIONS,
    # Confidential pools, from 241.
    *CONFIDENTIAL_OPERATIONS,
    # Supervision, from 253.
    StopMarket,
)
