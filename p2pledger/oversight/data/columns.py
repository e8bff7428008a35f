"""The columns of all tables. A name has the same type and meaning in every table."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

SCHEMA_VERSION: Final = 1
"""The version of the exported tables' schema. It rises whenever a table gains, loses or changes a column."""

type Row = tuple[Any, ...]
"""A table row: one value, or None, for each column.

Amounts are decimal strings, times are milliseconds since 1970, and dates are days since 1970.
"""


class Kind(Enum):
    """The types of the exported columns. Each value is the type's name in SQL."""

    INTEGER = "BIGINT"
    TEXT = "VARCHAR"
    AMOUNT = "DECIMAL(38,18)"
    """A decimal type that holds every amount: up to 2^64 smallest units, with up to 18 decimals."""
    TIME = "TIMESTAMPTZ"
    DAY = "DATE"
    FLAG = "BOOLEAN"


@dataclass(frozen=True, slots=True)
class Column:
    name: str
    kind: Kind
    meaning: str = ""


_MEANINGS: Final = {
    Kind.INTEGER: {
        "height": "of the block that the row is about",
        "transaction_index": "the position in the block, from 0; null for a scheduled task",
        "trade_index": "the number of the trade within its instruction or transaction, from 1",
        "leg_index": "the position of the leg in its instruction, from 0",
        "transaction_count": "transactions in the block",
        "refused_count": "those of them that were refused",
        "leg_count": "legs of the instruction",
        "decimals": "of the asset's amounts",
        "gas_used": "by the run",
        "slots": "the storage slots that are reserved for the program",
        "used_slots": "those of them that hold a value",
        "epoch": "of the validators",
        "rules_version": "by which the block was executed",
        "schema_version": "of these tables",
    },
    Kind.TEXT: {
        "network_id": "of the network",
        "block_id": "the hash of the block",
        "parent_id": "the hash of the block below",
        "parent_state_root": "the state root after the block below",
        "proposer": "the node key of the validator that made the block",
        "record": "genesis, batch, block or finalisation",
        "data": "the bytes of the record, in hexadecimal",
        "transaction_id": "the hash of the transaction",
        "operations": "the names of its operations, each once, with commas between",
        "signers": "the public keys that signed it, with commas between",
        "outcome": "ok, or why it was refused",
        "rule": "the rule that refused it",
        "asset": "INSTRUMENT@REGISTER",
        "account": "64 hexadecimal digits",
        "party": "the name of the party that owned the account at this height",
        "from_account": "the deliverer; null where units are issued or arrive from another register",
        "from_party": "the name of its owner",
        "from_bucket": "that the units leave",
        "from_held_for": "the controller, instruction, offer or the like that they were set aside for",
        "to_account": "the receiver; null where units are redeemed or leave for another register",
        "to_party": "the name of its owner",
        "to_bucket": "that the units enter",
        "to_held_for": "the controller, instruction, offer or the like that they are set aside for",
        "bucket": "that holds the units",
        "held_for": "the controller, instruction, offer or the like that they are set aside for",
        "cause": "why the units moved",
        "operation": "that moved them; null for a scheduled task",
        "instruction_id": "the identifier of the instruction",
        "pair_id": "the instruction that it was matched with, or linked to",
        "reference": "the instructing party's own text",
        "origin": "the kind of party that instructed",
        "counterparty_account": "the other side",
        "counterparty": "the name of its owner",
        "processing": "the processing status",
        "matching": "the matching status",
        "settlement": "the settlement status",
        "reason": "the ISO 20022 reason code, as the ledger stores it; OTHR while a matched one awaits an affirmation",
        "asset_kind": "security or money",
        "asset_name": "as the issuer gave it",
        "roles": "of the party, with commas between",
        "lei": "the party's legal entity identifier",
        "country": "of the party",
        "customer_account": "the own account of an omnibus account's customer",
        "customer": "that customer's name",
        "omnibus_account": "to which the sub-account belongs",
        "tier": "the account's level in the custody chain: investor, broker or depository",
        "account_kind": "on whose behalf the account holds units, such as own, omnibus or segregated",
        "market": "named like its calendar",
        "netting_mode": "gross, cash or both",
        "central_counterparty_account": "of the market; null if it has none",
        "to_asset": "the same instrument in the receiving register",
        "order_id": "the identifier of the regulatory order",
        "power": "the kind of order",
        "order_status": "whether it is in force, or how it ended",
        "authority": "the party that made the order",
        "approver": "the party that approved it",
        "obligation_id": "the identifier of the obligation",
        "debtor_account": "the account that owes",
        "debtor": "the name of its owner",
        "creditor_account": "the account that is owed",
        "creditor": "the name of its owner",
        "amount_text": "the exact amount, also beyond 2^64 smallest units, where amount is null",
        "debt_cause": "market_claim, income, contract, repo, clearing, penalty, collateral or held",
        "penalty_cause": "fail or late_matching",
        "penalty_status": "pending, unpriced, lapsed, owed or paid",
        "cause_id": "the corporate action, contract or other object that caused the debt or movement",
        "business_cause": "why the units moved, in business terms, such as trade_purchase or coupon",
        "own_reference": "the reference that this account's side gave, or else the common one",
        "cause_detail": "a transfer's reference, the instrument and record date, the netting cycle or the like",
        "trade_id": "the identifier of the instruction, of the transaction, or of a trade in an order book",
        "method": "instruction, transfer, offer, book, sale or allotment",
        "venue": "the venue that instructed or reported the trade, or runs the order book",
        "execution_id": "unique in the network: the height, E, and the number in the block",
        "execution_kind": "accepted, replaced, fill, cancelled or expired",
        "symbol": "of the order book",
        "trading_order_id": "the identifier of the trading order",
        "side": "buy or sell",
        "time_in_force": "day, gtc, ioc or fok",
        "liquidity": "the order's part in a fill: resting, incoming or auction",
        "replaced_order_id": "the trading order that it replaced",
        "cancelled_by": "owner, venue or ledger",
        "cancel_reason": "why the ledger cancelled the trading order",
        "cross_trade_id": "the identifier of the trade, which is the same on all its ledgers",
        "other_ledgers": "the names of their links, with commas between",
        "earmark_status": "earmarked, settling, returning, settled or returned",
        "program_id": "the identifier of the program, which is also its account",
        "program_name": "as the deployer gave it",
        "source_hash": "the SHA-256 that the deployer stated for the source",
        "heir_account": "the account that collects a finished program's units; null while it is active",
        "run_id": "the height, a dot, and the number of the run in its block",
        "run_kind": "deploy, call or wake_up",
        "run_status": "returned, undone if its transaction failed afterwards, or a failure such as reverted",
        "failure": "the revert reason or the like, of the run or of the last wake-up",
        "call_data": "the selector and arguments, in hexadecimal",
        "topics": "of the event, in hexadecimal, with commas between",
        "event_data": "in hexadecimal",
        "seller_account": "the account that delivers",
        "seller": "the name of its owner",
        "buyer_account": "the account that receives",
        "buyer": "the name of its owner",
        "currency": "the money that pays, as CURRENCY@BANK",
        "seller_reference": "the reference that the seller's side gave, or else the common one",
        "buyer_reference": "the reference that the buyer's side gave, or else the common one",
        "status": "pending, failing or partly_settled while open; then settled, cancelled or partly_cancelled; "
        "open_unknown or finished_unknown if it depends on a side that retired before the index begins",
    },
    Kind.AMOUNT: {
        "amount": "of the asset",
        "agreed_quantity": "the units of the asset that were traded",
        "settled_quantity": "those of them that have been delivered; null if unknown",
        "agreed_amount": "the payment in the currency, without fees",
        "settled_amount": "the part of it that has been paid; null if unknown",
        "price": "the payment for one unit, to 8 decimals; null in a basket",
        "limit_price": "the limit or cap of the trading order, as its book quotes prices",
        "order_quantity": "of the trading order",
        "filled_quantity": "of the trading order so far, including the orders that it replaced",
        "filled_amount": "the money for it",
        "open_quantity": "of the trading order after this event",
        "fill_quantity": "of this fill",
        "fill_price": "of this fill, as its book quotes prices",
        "fill_amount": "the money for this fill",
        "late_quantity": "the units of the asset that bear the penalty",
        "penalty_amount": "in the currency; null until it is charged",
        "paid_amount": "the part of the penalty that has been paid",
        "free": "the units in the free bucket, including those of the table frozen_units",
        "frozen": "the free units that regulatory orders hold",
        "available": "free less frozen",
        "encumbered": "the units in all other buckets",
        "total": "free and encumbered together",
        "change": "of the total holding, by this block or movement",
        "link_limit": "the most units that may have crossed, net",
        "issued": "in this register, since the beginning",
        "redeemed": "in this register, since the beginning",
        "outstanding": "issued less redeemed, including transfers between registers",
    },
    Kind.TIME: {
        "time": "of that block, UTC",
        "entered_time": "when it was entered",
        "irrevocable_time": "when it was locked",
        "settled_time": "when it became final",
        "wake_up_time": "when the ledger next wakes the program",
        "ended_time": "when it ended",
    },
    Kind.DAY: {
        "trade_day": "as instructed",
        "settlement_day": "as instructed",
        "penalty_date": "the business day for which the penalty is charged",
        "trade_date": "as instructed; the day of the block for all other trades",
        "settlement_date": "the intended one; time is the end of a finished trade",
    },
    Kind.FLAG: {
        "has_penalties": "whether the market has rules for settlement fails",
        "is_high_priority": "whether the account has given the trade high priority",
        "is_open": "whether the link has neither ended nor expired",
        "is_otc": "whether the trade is declared to be made at no venue",
        "is_forced": "whether governance has stood in for another ledger's vote",
        "is_principal": "false for one half of a pair, and for a linked side; the table trades counts a trade once",
    },
}
COLUMNS: Final[Mapping[str, Column]] = {
    name: Column(name, kind, meaning) for kind, meanings in _MEANINGS.items() for name, meaning in meanings.items()
}
