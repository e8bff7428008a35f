"""The rule of a call, and the results that it keeps for the caller."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import is_member
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.features.applications.context import move_payment
from p2pledger.market.features.applications.rows import CallResultRow, KeyedResultRow
from p2pledger.market.features.applications.running import CALL_STEPS, bind_call, code_in_force, run
from p2pledger.market.features.idempotency.rules import lifetime_ms
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, MAX_RESULT_BYTES, CallApplication
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

_RESULT_LIFETIME_MS: Final = 300_000
_MAX_FORGOTTEN_BLOCKS: Final = 64


class CallApplicationRule:
    """Runs a transaction method of the network's application.

    who may     a member, with any of its accounts (any party before rules version 10);
                any key if the genesis says so
    signed by   by
    needs       an application in the genesis; no other call in the transaction; arguments of the method's types; at
                most one payment in each asset; a method that returns, and has accepted all payments
    changes     the payments move to the application's account; whatever the method does; its result is kept
    refuses     not_permitted, no_application, unknown_party, bad_call, application_rejected, application_failed,
                application_migrating, block_full, and whatever refuses a transfer
    """

    def must_sign(self, books: Books, operation: CallApplication) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CallApplication, block: BlockContext) -> None:
        by, signed, entry = operation.by, books.signed, block.spec.application
        permissions.require(books, block, by, operation.code)
        # A view that tries operations has no transaction, and must not run user code.
        if entry is None or signed is None:
            raise Refused(Reason.NO_APPLICATION)
        if (party := party_of(books, by)) is None and not entry.is_open:
            raise Refused(Reason.UNKNOWN_PARTY)
        if party and not entry.is_open and block.has(Gate.ONLY_MEMBERS_CALL) and not is_member(books, block, party):
            raise Refused(Reason.NOT_PERMITTED, "only members may call this application")
        if not block.steps.admit(party or by):
            raise Refused(Reason.BLOCK_FULL)
        calls = [each for each in signed.transaction.operations if type(each) is CallApplication]
        if len(calls) != 1 or calls[0] is not operation:  # Its result and its work belong to the transaction.
            raise Refused(Reason.BAD_CALL, "a transaction has at most one call")
        code = code_in_force(books, block)
        method, arguments = bind_call(code, "transaction", operation.method, operation.arguments)
        payments = {each.asset: each.amount for each in operation.payments}
        if len(payments) < len(operation.payments):
            raise Refused(Reason.BAD_CALL, "two payments are in the same asset")
        for asset, units in payments.items():
            move_payment(books, block, operation.method, by, APPLICATION_ACCOUNT, asset, units)
        meter = Meter(CALL_STEPS)
        try:
            value = run(books, block, code, method, arguments, meter, MAX_RESULT_BYTES, by, payments)
        finally:
            if block.has(Gate.METERED_APPLICATIONS):
                block.steps.charge(party or by, meter.spent)
        if value:
            if signed.transaction.once:
                key = KeyedResultRow.key(block.height.to_bytes(8), signed.id)
                books.put(KeyedResultRow, key, KeyedResultRow(block.time_ms, value))
            else:
                key = CallResultRow.key(block.height.to_bytes(8), signed.id)
                books.put(CallResultRow, key, CallResultRow(block.time_ms, value))


def open_caller_account(books: Books, signed: SignedTransaction) -> None:
    """Where anyone may call, give a new key its account. Like all writes, it stays only if the call succeeds."""
    payer, operations = signed.transaction.fee_payer, signed.transaction.operations
    if len(operations) == 1 and type(operations[0]) is CallApplication and books.account(payer) is None:
        for key in signed.signers:
            if account_of_key(key) == payer:
                books.put_account(payer, Account(Policy.of(key)))


def result_lifetime_ms(books: Books, block: BlockContext, *, is_keyed: bool) -> int:
    """Return how long a call's result is kept. One with an idempotency key outlasts every repeat of its call."""
    return 2 * lifetime_ms(books, block) + DAY_MS if is_keyed else _RESULT_LIFETIME_MS


def forget_results(branch: core.Branch, block: BlockContext, limit: int) -> None:
    """Delete up to ``limit`` expired results of each kind, the oldest first."""
    for kind in CallResultRow, KeyedResultRow:
        expired_ms = block.time_ms - result_lifetime_ms(Books(branch), block, is_keyed=kind is KeyedResultRow)
        left = limit
        for _ in range(_MAX_FORGOTTEN_BLOCKS):
            oldest = branch.scan(Table.PROGRAMS, kind.prefix(), limit=1)
            if not (left and oldest and kind.decode(oldest[0][1]).time_ms < expired_ms):
                break
            left -= branch.delete_prefix(Table.PROGRAMS, oldest[0][0][:9], left)
