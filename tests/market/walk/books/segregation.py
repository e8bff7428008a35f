"""Assets that are held for others leave only for their beneficiaries, whatever their holder owes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.pools import PoolFreeze
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.conditions.restrictions import is_restricted
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.market.confidential import PayPoolIncome, SeizeNote, pool_account
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.market.rscoin import RedeemRscoin
from tests.market.walk.books.records import Block, name


def segregation(block: Block, counts: Counter[str]) -> Iterator[str]:
    if block.rules_version < 6:
        return
    for each in block.movements:
        order = each.purpose.record if each.purpose and each.operation == Order.code else None
        if _is_program(block, each.source) and getattr(order, "account", each.source) != each.source:
            yield f"an order over its deployer took units from program {name(each.source)}"
    for act in block.operations:
        if isinstance(act, SeizeNote) and act.spared and _has_frozen_notes(block, act):
            yield f"a clawback freed frozen notes of {name(act.account)}"
        if isinstance(act, RestrictTransfers) and not is_restricted(block.before, act.asset):
            moved = {end for each in block.movements if each.asset == act.asset for end in (each.source, each.target)}
            holders = {key[16:] for key, _ in block.before.rows(Holding, act.asset)}
            if any(_is_program(block, each) for each in holders - moved):
                yield "restrictions strand the shares of a program"
    yield from _paid_or_owed(block, counts)


def _is_program(block: Block, account: bytes | None) -> bool:
    """Return whether a program holds its units for others. What it has left to its deployer's party is that party's."""
    row = block.after.row(ProgramRow, ProgramRow.key(account)) if account else None
    return row is not None and not (row.heir and holder_of(block.after, row.heir) == row.party)


def _has_frozen_notes(block: Block, seizure: SeizeNote) -> bool:
    """Return whether a freeze covered the owner's notes throughout the block."""
    rows = block.before.rows(PoolFreeze, PoolFreeze.prefix(seizure.account))
    covering = [key for key, row in rows if row.asset in (seizure.asset, b"") and block.after.row(PoolFreeze, key)]
    return bool(covering) and not block.has_backlog


def _paid_or_owed(block: Block, counts: Counter[str]) -> Iterator[str]:
    """Income and redemption money reach their beneficiary, or are set aside under an obligation to it."""
    due = Counter()
    for act in block.operations:
        if isinstance(act, PayPoolIncome) and act.target != pool_account(act.asset):
            due[act.money, act.target] += act.amount
        elif isinstance(act, RedeemRscoin):
            due[act.asset, act.account] += act.amount
    for each in block.movements:
        if each.operation in (PayPoolIncome.code, RedeemRscoin.code) and each.cause is not Cause.ORDER:
            due[each.asset, _beneficiary(block, each)] -= each.amount
            counts["segregation: payments that were held"] += bool(each.target_spot.reference)
    if any(due.values()):
        yield "money that is held for others was neither paid nor owed to them"


def _beneficiary(block: Block, movement: Movement) -> bytes | None:
    if not movement.target_spot.reference:
        return movement.target
    debt = block.after.row(Obligation, Obligation.key(movement.target_spot.reference))
    return debt.creditor if debt is not None and debt.cause is DebtCause.HELD else None
