"""Obligations in the walks: the debts that a stage begins with, what is drawn, and the ways on which debts are paid."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations
from typing import TYPE_CHECKING

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import actions_of, payable, require_action
from p2pledger.market.conditions.debts import collection_id
from p2pledger.market.features.obligations.rows import DebtCause, Obligation, obligation_id, owe
from p2pledger.market.holdings.due import DueItem
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BASE_CASH, account

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Ways


def with_debts(version: core.Version, block: BlockContext) -> core.Version:
    """Mutual debts in a money that the debtors lack. Few walks would get two such debts to set off by chance.

    A debtor leaves the bulk path, so these debtors are parties that do not trade.
    """
    parties = map(account, ("ccdc", "court", "operator", "regulator"))
    with version.branch() as branch:
        books = Books(branch)
        for number, (debtor, creditor) in enumerate(permutations(parties, 2)):
            owe(books, block, debtor, creditor, BASE_CASH, 900 + number, DebtCause.CONTRACT, bytes(32))
        books.post(branch)
        return branch.commit()


def draw(room: Room, kind: type[Operation]) -> list[Operation]:
    """A transaction that ends with an operation of this kind, mostly on an open obligation."""
    debts = [(key[1:33], row) for key, row in room.books.rows(Obligation)]
    if not debts or room.one_in(8):
        return [SetOffObligations(account("alice"), bytes(32), bytes(32))]
    identifier, row = room.pick(debts)
    amount = min(room.pick((1, 1, 50, row.amount, row.amount + 1)), 10**12)
    drawn: list[Operation]
    if kind is PayObligation:
        drawn = [Transfer(account("auditor"), row.debtor, BASE_CASH, amount)] if row.asset == BASE_CASH else []
        drawn.append(PayObligation(row.debtor, identifier, row.asset, amount))
    elif kind is WriteOffObligation:
        drawn = [WriteOffObligation(row.creditor, identifier, row.asset, amount, row.customer)]
    else:
        mutual = [each for each, other in debts if (other.debtor, other.creditor) == (row.creditor, row.debtor)]
        against = room.pick(mutual) if mutual and not room.one_in(4) else identifier
        drawn = [SetOffObligations(room.pick((row.debtor, row.creditor)), identifier, against)]
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def obstructed(room: Room, payment: Operation, money: bytes) -> list[Operation]:
    """Return a payment out of segregated assets, now and then while nobody may receive its money."""
    return obstruct(room, payment, money) if room.one_in(3) else [payment]


def obstruct(room: Room, payment: Operation, money: bytes) -> list[Operation]:
    """Return a payment between two changes of the holder rules, so that nobody may receive its money."""
    issuer = room.books.asset(money).issuer
    return [SetHolderRules(issuer, money, required=("unheard of",)), payment, SetHolderRules(issuer, money)]


def may_hold(ways: Ways, payer: bytes, beneficiary: bytes, money: bytes, amount: int, reference: bytes) -> None:
    """Allow a payment out of segregated assets to be set aside for its beneficiary."""
    identifier = obligation_id(payer, beneficiary, money, DebtCause.HELD, reference)
    ways.enter(money, payer, Bucket.PAID_IN, amount, identifier)


def add_ways(ways: Ways, before: Books, after: Books, acts: Sequence[Operation], due: Sequence[DueItem]) -> None:
    """From debtor to creditor, at most the debt. A debt that arises in the block is accounted for by its cause."""
    debts = dict(before.rows(Obligation))
    queues = {item.reference for item in due}
    for key, row in debts.items():
        now = after.row(Obligation, key)
        if row.cause is DebtCause.HELD:  # It is paid, or written off, only from its own money.
            ways.leave(row.asset, row.debtor, Bucket.PAID_IN, row.amount, key[1:33])
            ways.gains |= {(row.asset, row.creditor)} if due else set()
            continue
        if due and (now != row or collection_id(row.debtor, row.asset) in queues):
            ways.leave(row.asset, row.debtor, Bucket.FREE, row.amount)
            ways.gains.add((row.asset, row.creditor))
            for action in actions_of(before, row.asset):  # The income of owed units, or their redemption money.
                terms = require_action(before, action).terms
                ways.leave(terms.money, row.debtor, Bucket.FREE, payable(terms, row.amount))
                ways.gains.add((terms.money, row.creditor))
    for key, row in after.rows(Obligation):
        if due and key not in debts:  # It may have been collected in part.
            ways.gains.add((row.asset, row.creditor))
    for act in acts:
        if isinstance(act, PayObligation):
            ways.leave(act.asset, act.source, Bucket.FREE, act.amount)
            ways.gains.add((act.asset, debts[Obligation.key(act.obligation)].creditor))
