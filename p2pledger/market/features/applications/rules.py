"""The rule of a call."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import is_member
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.features.applications.context import move_payment
from p2pledger.market.features.applications.results import keep_result
from p2pledger.market.features.applications.running import CALL_STEPS, MethodFailed, bind_call, code_in_force, run
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, MAX_CALLS, MAX_RESULT_BYTES, CallApplication
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason

_SHARED_STEPS: Final = "the calls of a transaction share one call's steps"


class CallApplicationRule:
    """Runs a transaction method of the network's application.

    who may     a member, with any of its accounts (any party before rules version 10);
                any key if the genesis says so
    signed by   by
    needs       an application in the genesis; at most 64 calls in the transaction (one before rules version 10);
                arguments of the method's types; at most one payment in each asset; a method that returns, and has
                accepted all payments
    changes     the payments move to the application's account; whatever the method does; its result is kept
    refuses     not_permitted, no_application, unknown_party, bad_call, application_rejected, application_failed,
                application_migrating, block_full, and whatever refuses a transfer
    """

    def must_sign(self, books: Books, operation: CallApplication) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CallApplication, block: BlockContext) -> None:
        by, signed = operation.by, books.signed
        permissions.require(books, block, by, operation.code)
        # A view that tries operations has no transaction, and must not run user code.
        if block.spec.application is None or signed is None:
            raise Refused(Reason.NO_APPLICATION)
        party = require_caller(books, block, by)
        if not books.call_steps:
            _admit_calls(books, block, signed, operation, party)
        code, charge = code_in_force(books, block), partial(block.steps.charge, party)
        method, arguments = bind_call(code, "transaction", operation.method, operation.arguments, charge)
        payments = {each.asset: each.amount for each in operation.payments}
        if len(payments) < len(operation.payments):
            raise Refused(Reason.BAD_CALL, "two payments are in the same asset")
        for asset, units in payments.items():
            move_payment(books, block, operation.method, by, APPLICATION_ACCOUNT, asset, units)
        # A version that is not metered has half of each limit.
        meter = Meter(CALL_STEPS - sum(books.call_steps) * (2 if code.sealed is None else 1))
        try:
            value = run(books, block, code, method, arguments, meter, MAX_RESULT_BYTES, by, payments)
        except MethodFailed:
            if meter.left < 0 and books.call_steps:
                raise Refused(Reason.APPLICATION_FAILED, _SHARED_STEPS) from None
            raise
        finally:
            if block.has(Gate.METERED_APPLICATIONS):
                charge(meter.spent)
        keep_result(books, block, signed, by, value)
        books.call_steps += (meter.spent,)


def require_caller(books: Books, block: BlockContext, account: bytes) -> bytes:
    """Return the party of an account that may call the application, or the account itself if it has none."""
    is_open, party = block.spec.anyone_may_call, party_of(books, account)
    if party is None and not is_open:
        raise Refused(Reason.UNKNOWN_PARTY)
    if party and not is_open and block.has(Gate.ONLY_MEMBERS_CALL) and not is_member(books, block, party):
        raise Refused(Reason.NOT_PERMITTED, "only members may call this application")
    return party or account


def _admit_calls(
    books: Books, block: BlockContext, signed: SignedTransaction, first: CallApplication, party: bytes
) -> None:
    """Admit all calls of a transaction to the block at once. One by one, its own steps could defer it for ever."""
    if not block.steps.admit(party):
        raise Refused(Reason.BLOCK_FULL)
    if len(operations := signed.transaction.operations) == 1 and operations[0] is first:
        return
    calls = [each for each in operations if type(each) is CallApplication]
    others = [each.by for each in calls[1:]]
    if not calls or calls[0] is not first or (others and not block.has(Gate.COMPOSED_CALLS)):
        raise Refused(Reason.BAD_CALL, "a transaction has at most one call")
    if len(others) >= MAX_CALLS:
        raise Refused(Reason.BAD_CALL, f"a transaction has at most {MAX_CALLS} calls")
    if not all(block.steps.admit(party_of(books, each) or each) for each in others):
        raise Refused(Reason.BLOCK_FULL)


def open_caller_account(books: Books, signed: SignedTransaction, block: BlockContext) -> None:
    """Where anyone may call, give a new key its account. Like all writes, it stays only if the calls succeed."""
    payer, (first, *others) = signed.transaction.fee_payer, signed.transaction.operations
    allowed = (CallApplication, StampDraft) if block.has(Gate.COMPOSED_CALLS) else ()
    if type(first) is CallApplication and all(type(each) in allowed for each in others) and not books.account(payer):
        for key in signed.signers:
            if account_of_key(key) == payer:
                books.put_account(payer, Account(Policy.of(key)))
