"""Market claims on a contract's late delivery: the receiver gets the income of the record dates since it was due.

As for a trade, the claims arise with the delivery, whoever or whatever has delayed it. Each claim counts the owed units
as of its record date, after any reorganisations up to then.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from hashlib import sha256

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.close_out_values import Entitlement, funded_income, income_actions
from p2pledger.market.conditions.reorganisations import outturn_since, timed_changes
from p2pledger.market.conditions.valuation import owed_since
from p2pledger.market.features.contracts.rows import ContractRow, Owed
from p2pledger.market.features.settlement.actions.market_claims import note_held_claims
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


def _is_security(books: Books, asset: bytes) -> bool:
    return require_asset(books, asset).kind is not AssetKind.MONEY


def with_deliveries(books: Books, block: BlockContext, row: ContractRow, amounts: Mapping[bytes, int]) -> ContractRow:
    """Return the row with ``deliveries`` set to the securities among ``amounts``, in the units that the terms count."""
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return row
    securities = {asset: amount for asset, amount in amounts.items() if _is_security(books, asset)}
    return replace(row, deliveries=row.owing(block, securities).owed)


def deliveries_of(books: Books, block: BlockContext, row: ContractRow) -> list[Owed]:
    """Return the securities among the open payments.

    A row written under rules version 5 has no ``deliveries``. Its field ``owed`` is read instead, unless a
    reorganisation may have converted those amounts.
    """
    if row.deliveries or row.basis_ms or not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return list(row.deliveries)
    return [each for each in row.owed if _is_security(books, each.asset)]


def _periods(books: Books, row: ContractRow, owed: Owed, from_ms: int) -> Iterator[tuple[bytes, int, int, int]]:
    """Yield (asset, units, from_ms, until_ms): the securities owed in each period between reorganisations."""
    while from_ms < U64_MAX:
        units = outturn_since(books, owed.asset, owed.total, row.basis_ms, from_ms)
        until_ms = min((at_ms for asset in units for at_ms, _ in timed_changes(books, asset, from_ms)), default=U64_MAX)
        yield from ((asset, units[asset], from_ms, until_ms) for asset in units if _is_security(books, asset))
        from_ms = until_ms


def note_late_income(books: Books, block: BlockContext, row: ContractRow, due_ms: int) -> None:
    """Note the market claims of the open payments, which have just been made."""
    payment, number = sha256(row.terms.id + row.state).digest(), 0
    for owed in deliveries_of(books, block, row):
        for asset, units, from_ms, until_ms in _periods(books, row, owed, due_ms):
            leg = owed.payer, row.other(owed.payer), asset, min(units, U64_MAX)
            note_held_claims(books, block, payment, number, *leg, from_ms, until_ms)
            number += 1


def late_income(books: Books, block: BlockContext, row: ContractRow, due_ms: int) -> Counter[bytes]:
    """Return the income of the record dates that the open deliveries have missed, signed as in ``owed_to_by``."""
    amounts = Counter[bytes]()
    for owed in deliveries_of(books, block, row) if row.owed else ():
        receiver = row.other(owed.payer)
        for asset, units, from_ms, until_ms in _periods(books, row, owed, due_ms):
            missed = Entitlement(from_ms, min(until_ms, block.time_ms))
            for action in filter(missed.covers, income_actions(books, asset, missed.first_day)):
                income = action.terms.money, int(units * funded_income(action)), action.record_ms, receiver
                for each, amount in owed_since(books, block, *income).items():
                    amounts[each] += amount if receiver == row.terms.by else -amount
    return amounts
