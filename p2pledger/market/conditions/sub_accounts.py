"""Sub-accounts, in which an omnibus account's customers trade (rules version 7).

A share of an omnibus account covers only free units. A sub-account is an account, so its units and proceeds stay the
customer's in every bucket, and settlement, netting and corporate actions need no rules of their own for it. It has no
keys: its broker signs, and pays the fees. Its identifier does not reveal the customer (``parties.py`` has the rows).

A customer that has a sub-account keeps all its units there (``features/parties/sub_accounts.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import wind_down_reason
from p2pledger.market.conditions.parties import customer_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, operation_name

CUSTOMER_OPERATIONS: Final = frozenset(
    {
        "transfer", "lock", "release", "cross", "place_offer", "take_offer", "withdraw_offer",
        "instruct", "add_legs", "affirm", "set_hold", "cancel", "lock_instruction", "settle", "allow_partial",
        "set_priority", "keep_instruction",
        "settle_part", "allocate_block", "authorise_penalties", "authorise_venue", "correct_instruction",
        "enter_trading_order", "cancel_trading_order", "set_limit", "end_limit", "commit_units", "release_units",
        "elect", "cast_ballot", "pay_obligation", "set_off_obligations", "retry_task", "cancel_task",
    }
)  # fmt: skip
"""The operations that a broker signs for a sub-account. The core executes no others but calls and entries."""


def require_customer_business(
    books: Books, block: BlockContext, account: bytes, operation: Operation | None, transaction: Sequence[Operation]
) -> None:
    """Refuse unless a sub-account's broker may sign this operation for it, or without an operation pay its fee.

    It may only wind down if it or the customer is expelled, or its omnibus account is frozen in all assets. That bears
    a surcharge. Plain transactions can bear none, so the core refuses them too (``check_broker`` in ``execute.c``).
    """
    if operation is not None and (name := operation_name(type(operation))) not in CUSTOMER_OPERATIONS:
        raise Refused(Reason.BAD_CUSTODY, f"a sub-account cannot sign {name}")
    if (reason := wind_down_reason(books, account)) is not None:
        block.effort.note(SlowPath.WIND_DOWN)
        is_plain = all(isinstance(each, Transfer | Lock | Release | StampDraft) for each in transaction)
        if is_plain or (operation is not None and not operation.is_allowed_for_expelled(account)):
            raise Refused(reason)


def require_no_sub_account(books: Books, account: bytes) -> None:
    """Refuse with ``bad_custody`` to give a sub-account keys or another custodian."""
    if customer_of(books, account):
        raise Refused(Reason.BAD_CUSTODY, "a sub-account has its broker's keys")
