"""Default and valuation up to rules version 4: collateral is forfeited, and any remaining debt lapses.

Later versions use ``close_out.py``.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.contracts.decimals import times
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Contract, State
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    ContractStatus,
    Owed,
    end,
    hand_over,
    pledges_of,
)
from p2pledger.market.features.contracts.terms import (
    LOANS,
    calendar_of,
    unit_of,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.names import asset_id


def _lent(books: Books, row: ContractRow, contract: Contract, moment: int) -> tuple[bytes, int]:
    """Return the payment currency of a loan, and the amount lent with its interest."""
    state, terms = State.decode(row.state), contract.terms
    lender = row.terms.by if contract.sign > 0 else row.terms.other
    is_paid_out = state.notional and all(each.payer != lender for each in row.owed)
    if is_paid_out and contract.tick(moment) > state.tick:
        contract.family.accrue(contract, state, contract.tick(moment))
    lent, paid_in = max(0, state.notional + state.accrued), terms.settlementCurrency or terms.currency
    if paid_in != terms.currency:
        rate = contract.observed.value(f"{terms.currency}/{paid_in}", moment, "settlementCurrency")
        lent = times(lent, rate)
    money = asset_id(paid_in)
    return money, lent // unit_of(books, money)


def default(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: ContractRow,
    contract: Contract,
    owed: tuple[Owed, ...],
    payer: bytes,
) -> None:
    """End a contract by default. The other side gets the payer's collateral up to the debt: money first, then any
    asset.
    """
    claims = {each.asset: each.amount for each in owed if each.payer == payer}
    borrower = row.terms.other if contract.sign > 0 else row.terms.by
    if contract.terms.contractType in LOANS:
        money, lent = _lent(books, row, contract, row.owed_at)
        if payer == borrower:
            claims[money] = claims.get(money, 0) + lent
        elif lent:  # The loan will not be repaid, so the defaulting lender need not pay it out.
            claims.clear()
    pledged = {asset: amount for account, asset, amount in pledges_of(books, identifier) if account == payer}
    taken = {asset: min(amount, claims.get(asset, 0)) for asset, amount in pledged.items()}
    if any(taken.get(asset, 0) < claim for asset, claim in claims.items()):
        taken |= {asset: amount for asset, amount in pledged.items() if asset not in claims}
    for asset, amount in taken.items():
        hand_over(books, block, row, asset, payer, amount)
    end(books, block, identifier, row, ContractStatus.DEFAULTED, 0)


def exposure_of(books: Books, row: ContractRow, margin: AgreeMargin, contract: Contract, day: int) -> int:
    """Return a contract's value to its side ``by``, in smallest units of the margin's money.

    A published mark-to-market value is taken to include late payments. Without a mark, the value is the amount lent
    plus late payments, so a loan that was never paid out is worth nothing. If nothing but a final payment in that money
    is outstanding, that payment is the value, and the mark is ignored.
    """
    late = sum(each.amount if each.payer == row.terms.other else -each.amount for each in row.owed)
    if [each.asset for each in row.owed] == [margin.money] and contract.due_after(State.decode(row.state)) is None:
        return late
    if margin.mark:
        value = contract.observed.value(margin.mark, day * DAY, "mark")
        return abs(value) // unit_of(books, margin.money) * (1 if value > 0 else -1)
    return contract.sign * _lent(books, row, contract, day * DAY)[1] + late


def close_out(
    books: Books, block: BlockContext, row: ContractRow, margin: AgreeMargin, contract: Contract, debtor: bytes
) -> None:
    """End a margined contract by default.

    The other side gets the contract's value: money first, then eligible assets at their price without haircut. If these
    are not enough, it also gets all other collateral.
    """
    identifier, today = margin.contract, calendar_of(books, contract.terms).day_of(block.time_ms)
    valuation = Valuation(books, contract.observed, margin.money, today, rules_version=block.rules_version)
    claim = exposure_of(books, row, margin, contract, today) * (1 if debtor == row.terms.other else -1)
    pledged = {asset: amount for account, asset, amount in pledges_of(books, identifier) if account == debtor}
    for asset in (margin.money, *(each.asset for each in margin.eligible)):
        units = valuation.units_for(asset, claim, pledged.pop(asset, 0))
        claim -= valuation.worth(asset, units)
        hand_over(books, block, row, asset, debtor, units)
    for asset, amount in pledged.items() if claim > 0 else ():
        hand_over(books, block, row, asset, debtor, amount)
    end(books, block, identifier, row, ContractStatus.DEFAULTED, 0)
