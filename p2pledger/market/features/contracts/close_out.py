"""Close-out: a contract ends early, and its debts are paid from collateral or become obligations.

The *balance* is the late payments and everything outstanding: principal that was paid out, accrued interest and fees,
and an exercise amount that is fixed. Under a margin agreement with a mark, the mark replaces it.

    1. Pledged units of the owed asset pay first.
    2. A defaulter's other collateral pays at its published price; change for the last unit is owed back.
    3. If a debt remains, the defaulter's collateral without a price passes whole. It reduces nothing, and the creditor
       owes it back once the debt has ended.
    4. The rest is an obligation, whichever side owes it.

An exchange that fails, such as a forward, lent nothing, and collecting one leg would expose the other side's principal.
Its defaulter owes the other side's loss at the published price. Without a price it only forfeits collateral.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from fractions import Fraction
from math import ceil

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.contracts.decimals import ONE, times
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Contract, State
from p2pledger.market.features.contracts.proceeds import with_proceeds
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    ContractStatus,
    MarginRow,
    end,
    hand_over,
    is_pledged_outturn,
    pledges_of,
)
from p2pledger.market.features.contracts.terms import (
    LOANS,
    calendar_of,
    unit_of,
)
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.names import AssetKind, asset_id, asset_text


def _loans_of(contract: Contract, state: State) -> list[tuple[Contract, State, int]]:
    """Return the loans in a contract, each with its state and its sign for the side ``by``."""
    if contract.terms.contractType == "SWAPS":
        return list(zip(contract.parts, state.legs, (contract.sign, -contract.sign), strict=True))
    return [(contract, state, contract.sign)] if contract.terms.contractType in LOANS else []


def _has_begun(row: ContractRow, contract: Contract, state: State) -> bool:
    """Return whether the first exchange of a loan and its purchase price were paid."""
    first = min((loan.terms.initialExchangeDate for loan, _, _ in _loans_of(contract, state)), default=0)
    start = max(first, contract.terms.purchaseDate or 0) if first else 0
    return start != state.time or not row.owed or row.is_continued


def _outstanding(
    books: Books, place: BlockContext, row: ContractRow, contract: Contract, today: int, rate_day: int
) -> Counter[bytes]:
    """Return a contract's amounts that are owed but not yet due, by asset: positive if the side ``by`` receives."""
    state, exact = State.decode(row.state), Counter[str]()
    if state.time < (contract.terms.purchaseDate or 0):
        return Counter()
    if contract.terms.contractType in ("OPTNS", "FUTUR"):
        exact[contract.terms.currency] = contract.sign * state.exercise_amount
    for loan, part, sign in _loans_of(contract, state):
        lender = row.terms.by if sign > 0 else row.terms.other
        # The principal includes a tranche that the lender is late with, and that earns nothing.
        if part.notional and loan.agenda and all(each.payer != lender for each in row.owed):
            last = loan.agenda[-1]
            loan.family.accrue(loan, part, max(part.tick, min(loan.tick(min(today * DAY, last.time)), last.tick)))
        interest = times(part.accrued, part.interest_factor) + part.exercise_amount
        amount = times(part.notional, part.notional_factor) + interest + part.fees
        exact[loan.terms.currency] += sign * amount
    found = Counter[bytes]()
    for currency, amount in sorted(exact.items()):
        paid_in, size = contract.terms.settlementCurrency or currency, abs(amount)
        if size and paid_in != currency:
            size = times(size, contract.observed.value(f"{currency}/{paid_in}", rate_day * DAY, "settlementCurrency"))
        if size:
            found[asset_id(paid_in)] += size // unit_of(books, asset_id(paid_in)) * (1 if amount > 0 else -1)
    return row.in_present_units(books, found, place)


def set_off(books: Books, row: ContractRow, contract: Contract) -> State | None:
    """Return a loan's state after deducting the lender's overdue payment from the principal and the next instalments.

    This replaces a close-out, with which a lender could force early repayment just by not paying out a tranche. Return
    None if the late side is not the lender, or if no principal would remain.
    """
    terms, state = contract.terms, State.decode(row.state)
    if terms.contractType not in LOANS or not _has_begun(row, contract, state) or contract.due_after(state) is None:
        return None
    paid_in = terms.settlementCurrency or terms.currency
    unpaid = -contract.sign * row.owed_to_by()[asset_id(paid_in)] * unit_of(books, asset_id(paid_in))
    for change in changes_since(books, asset_id(paid_in), row.basis_ms) if row.basis_ms else ():
        unpaid = unpaid // change.kept if change.kept else 0  # The principal is in the units of the terms.
    if unpaid <= 0 or len(row.owed) > 1:
        return None
    factor = state.notional_factor
    if paid_in != terms.currency:
        factor = times(factor, contract.observed.value(f"{terms.currency}/{paid_in}", state.time, "settlementCurrency"))
    if factor <= 0 or (principal := state.notional - unpaid * ONE // factor) <= 0:
        return None
    if state.base == state.notional:
        state.base = principal
    state.accrued2 += state.notional - principal
    state.notional = principal
    return state


def value_of(
    books: Books, place: BlockContext, row: ContractRow, margin: AgreeMargin, contract: Contract, today: int
) -> int:
    """Return the value of a margined contract to its side ``by``, in smallest units of the margin's money.

    A published mark-to-market value is taken to include late payments. If nothing but a final payment in that money is
    outstanding, that payment is the value, and the mark is ignored.
    """
    state, late = State.decode(row.state), row.owed_to_by()
    if not _has_begun(row, contract, state) and not margin.mark:
        return 0
    if list(late) == [margin.money] and contract.due_after(state) is None:
        return late[margin.money]
    if margin.mark:
        value = contract.observed.value(margin.mark, today * DAY, "mark")
        return abs(value) // unit_of(books, margin.money) * (1 if value > 0 else -1)
    return _outstanding(books, place, row, contract, today, today)[margin.money] + late[margin.money]


def wind_up(books: Books, place: BlockContext, row: ContractRow, contract: Contract, defaulter: bytes) -> str:
    """End a contract by the default of a side, or dissolve it if ``defaulter`` is empty, and return "".

    If collateral may not pass to the creditor, change nothing and return why. Raise InvalidInput ``not_observed`` if a
    mark, an exchange rate or the price of an eligible asset is missing; the caller then undoes all changes.
    """
    identifier, today = row.terms.id, calendar_of(books, contract.terms).day_of(place.time_ms)
    mark, margin = books.savepoint(), books.row(MarginRow, MarginRow.key(identifier))
    balance, is_forfeit = _balance(books, place, row, contract, margin, defaulter, today)
    balance, _, _ = with_proceeds(books, place, row, balance)
    pledged = Counter({(account, asset): amount for account, asset, amount in pledges_of(books, identifier)})
    taken, debts = Counter[tuple[bytes, bytes]](), Counter[tuple[bytes, bytes]]()
    for each in row.owing(place, balance).owed:
        key = each.payer, each.asset
        taken[key] = min(each.total, pledged[key])
        debts[key] = each.total - taken[key]
    left = {asset: amount for (account, asset), amount in (pledged - taken).items() if account == defaulter}
    if money := margin.terms.money if margin else _money_among(books, balance):
        valuation = Valuation(books, contract.observed, money, today, margin.received if margin else ())
        eligible = [each.asset for each in margin.eligible] if margin else []
        for asset in (*(each for each in eligible if each in left), *(each for each in left if each not in eligible)):
            if (debt := debts[defaulter, money]) <= 0:
                break
            if price := valuation.price(asset) if asset in eligible else _price(valuation, asset):
                units = min(left.pop(asset), ceil(debt / price))
                taken[defaulter, asset] += units
                debts[defaulter, money] -= int(units * price)
    unpaid = tuple([asset for (debtor, asset), amount in debts.items() if debtor == defaulter and amount > 0])
    if unpaid:
        taken.update({(defaulter, asset): amount for asset, amount in left.items()})
    outturns = {asset for account, asset in pledged if is_pledged_outturn(books, identifier, account, asset)}
    for (account, asset), amount in taken.items():
        try:
            hand_over(books, place, row, asset, account, amount)
        except Refused as refusal:
            books.roll_back_to(mark)
            return f"{asset_text(asset)}: {refusal.reason.title}"
    status = ContractStatus.DEFAULTED if defaulter else ContractStatus.DISSOLVED
    end(books, place, identifier, replace(row, blocked=""), status, 0)
    for (debtor, asset), amount in debts.items():
        if amount < 0:
            owe(books, place, row.other(debtor), debtor, asset, -amount, DebtCause.CONTRACT, identifier)
        elif not is_forfeit:
            claim = debtor, row.other(debtor), asset, amount, DebtCause.CONTRACT, identifier
            owe(books, place, *claim, is_outturn=row.is_outturn(books, place, asset))
    for asset, amount in left.items() if unpaid and not is_forfeit else ():
        claim = row.other(defaulter), defaulter, asset, amount, DebtCause.COLLATERAL, identifier
        owe(books, place, *claim, secures=unpaid, is_outturn=asset in outturns)
    return ""


def _balance(
    books: Books,
    place: BlockContext,
    row: ContractRow,
    contract: Contract,
    margin: MarginRow | None,
    defaulter: bytes,
    today: int,
) -> tuple[Mapping[bytes, int], bool]:
    """Return the balance by asset, signed for the side ``by``, and whether it is a claim to collateral only."""
    if margin is not None:
        return {margin.terms.money: value_of(books, place, row, margin.terms, contract, today)}, False
    state, balance = State.decode(row.state), row.owed_to_by()
    if not _has_begun(row, contract, state):
        return {}, False
    outstanding = _outstanding(books, place, row, contract, today, state.time // DAY)
    if len({each.payer for each in row.owed}) < 2 or _loans_of(contract, state):
        balance.update(outstanding)
        return balance, False
    if not defaulter:
        return {}, False
    sign = 1 if defaulter == row.terms.other else -1
    if money := _money_among(books, balance):
        valuation = Valuation(books, contract.observed, money, today)
        prices = {asset: price for asset in balance if (price := _price(valuation, asset)) is not None}
        if len(prices) == len(balance):
            loss = sign * int(sum(amount * prices[asset] for asset, amount in balance.items()))
            return {money: sign * max(0, loss)}, False
    return {asset: amount for asset, amount in balance.items() if sign * amount > 0}, True


def _money_among(books: Books, balance: Mapping[bytes, int]) -> bytes:
    """Return the money asset in which a close-out reads prices: the only money among the assets of ``balance``.

    Return b"" if the balance has no money, or several.
    """
    monies = [asset for asset in balance if require_asset(books, asset).kind is AssetKind.MONEY]
    return monies[0] if len(monies) == 1 else b""


def _price(valuation: Valuation, asset: bytes) -> Fraction | None:
    """Return the published price; else par for another bank's money in the same currency; else None."""
    try:
        return valuation.price(asset)
    except InvalidInput:
        books, money = valuation.books, valuation.money
        is_same_currency = asset[:12] == money[:12] and require_asset(books, asset).kind is AssetKind.MONEY
        return Fraction(unit_of(books, asset), unit_of(books, money)) if is_same_currency else None
