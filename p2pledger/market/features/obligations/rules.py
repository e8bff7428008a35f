"""The rules that end an obligation at the request of one of its parties.

Identifiers of obligations can be guessed. A signer that is no party to an obligation is therefore told that it does
not exist, and ``must_sign`` reads no row.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import orders, permissions
from p2pledger.market.conditions.markets import note_write_off
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.features.obligations.collection import pay
from p2pledger.market.features.obligations.rows import (
    DebtCause,
    Obligation,
    claim_income,
    obligation,
    reduce,
    release_retained,
)
from p2pledger.market.features.obligations.segregated import release_held
from p2pledger.market.rule import BlockContext, Refused, Rule, require_amount
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


def _require_part(row: Obligation, asset: bytes, amount: int) -> None:
    if asset != row.asset:
        raise Refused(Reason.BAD_OBLIGATION, rule=f"it is owed in {asset_text(row.asset)}")
    require_amount(amount)
    if amount > row.amount:
        raise Refused(Reason.BAD_OBLIGATION, rule="the amount is more than is owed")


def _require_own_debt(row: Obligation) -> None:
    if row.cause is DebtCause.HELD:
        raise Refused(Reason.BAD_OBLIGATION, rule="its money is held for the creditor")


def _require_unordered(books: Books, block: BlockContext, row: Obligation) -> None:
    """Refuse to waive a claim while a regulatory order covers its creditor in that asset: it may take the proceeds."""
    for account in filter(None, (row.creditor, row.customer)):
        for identifier in orders.orders_over(books, row.asset, account):
            order = books.row(orders.OrderRow, identifier)
            if order is not None and order.stands_at(block.time_ms):
                raise Refused(Reason.ORDER_STOPS, rule=orders.name_over(books, account, identifier))


class PayObligationRule:
    """Pays an obligation without waiting for its collection.

    who may     the debtor, or another account of its party
    signed by   source
    needs       the obligation's asset; at most the outstanding amount; enough free units in the source, which must not
                be the creditor; no money that is held for the creditor
    changes     the amount moves to the creditor; the obligation shrinks or ends
    refuses     not_permitted, unknown_obligation, bad_obligation, zero_amount, same_account, insufficient_free, the
                guards
    """

    def must_sign(self, books: Books, operation: PayObligation) -> Iterator[bytes]:
        yield operation.source

    def execute(self, books: Books, operation: PayObligation, block: BlockContext) -> None:
        source, amount = operation.source, operation.amount
        permissions.require(books, block, source, operation.code, asset=operation.asset, amount=amount)
        row = obligation(books, operation.obligation)
        if row is None or not same_party(books, source, row.debtor):
            raise Refused(Reason.UNKNOWN_OBLIGATION)
        _require_part(row, operation.asset, amount)
        _require_own_debt(row)
        if source == row.creditor:
            raise Refused(Reason.SAME_ACCOUNT)
        pay(books, block, operation.obligation, source, amount, operation.code)


class SetOffObligationsRule:
    """Sets off two mutual obligations.

    who may     either of their two accounts
    signed by   by
    needs       two obligations in one asset, the debtor of each being the creditor of the other; neither owed to an
                omnibus customer, or for money that is held for its creditor; no regulatory order over either account in
                that asset
    changes     both shrink by the smaller amount, so at least one ends
    refuses     unknown_obligation, not_permitted, bad_obligation, order_stops
    """

    def must_sign(self, books: Books, operation: SetOffObligations) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetOffObligations, block: BlockContext) -> None:
        one, other = (self._own(books, operation.by, each) for each in (operation.obligation, operation.against))
        amount = min(one.amount, other.amount)
        permissions.require(books, block, operation.by, operation.code, asset=one.asset, amount=amount)
        if (one.debtor, one.creditor, one.asset) != (other.creditor, other.debtor, other.asset):
            raise Refused(Reason.BAD_OBLIGATION, rule="they are not mutual debts in one asset")
        if one.customer or other.customer:
            raise Refused(Reason.BAD_OBLIGATION, rule="a customer's claim cannot be set off")
        for identifier, row in ((operation.obligation, one), (operation.against, other)):
            _require_own_debt(row)
            _require_unordered(books, block, row)
            reduce(books, identifier, claim_income(books, block, identifier, row), amount)
            release_retained(books, block, row)

    def _own(self, books: Books, account: bytes, identifier: bytes) -> Obligation:
        row = obligation(books, identifier)
        if row is None or account not in (row.debtor, row.creditor):
            raise Refused(Reason.UNKNOWN_OBLIGATION)
        return row


class WriteOffObligationRule:
    """Forgives an obligation, or a part of it.

    who may     the creditor; with the customer, if the debt is for a customer of an omnibus account
    signed by   creditor, then the customer
    needs       the obligation's asset and customer; at most the open amount; no regulatory order over the creditor or
                the customer in that asset
    changes     the obligation shrinks or ends; money that was held for it returns to the debtor
    refuses     not_permitted, unknown_obligation, bad_obligation, zero_amount, order_stops
    """

    def must_sign(self, books: Books, operation: WriteOffObligation) -> Iterator[bytes]:
        yield from filter(None, (operation.creditor, operation.customer))

    def execute(self, books: Books, operation: WriteOffObligation, block: BlockContext) -> None:
        amount = operation.amount
        permissions.require(books, block, operation.creditor, operation.code, asset=operation.asset, amount=amount)
        row = obligation(books, operation.obligation)
        if row is None or row.creditor != operation.creditor:
            raise Refused(Reason.UNKNOWN_OBLIGATION)
        _require_part(row, operation.asset, amount)
        if row.customer != operation.customer:
            raise Refused(Reason.BAD_OBLIGATION, rule="the customer is not its beneficiary")
        _require_unordered(books, block, row)
        reduce(books, operation.obligation, claim_income(books, block, operation.obligation, row), amount)
        release_retained(books, block, row)
        if row.cause is DebtCause.CLEARING:
            note_write_off(books, block, operation.obligation, amount)
        elif row.cause is DebtCause.HELD:
            release_held(books, block, operation.obligation, row, amount)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        PayObligation: PayObligationRule(),
        SetOffObligations: SetOffObligationsRule(),
        WriteOffObligation: WriteOffObligationRule(),
    }
)
