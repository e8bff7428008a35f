"""Close-out: a contract ends early, and its debts are paid from collateral or become obligations.

The *balance* is the late payments and everything outstanding: principal that was paid out, accrued interest and fees,
and an exercise amount that is fixed. Under a margin agreement with a mark, the mark replaces it.
Late securities and collateral count with their income (``conditions/close_out_values.py``).

    1. Pledged units of the owed asset pay first.
    2. A defaulter's other collateral pays at its published price; change for the last unit is owed back.
    3. If a debt remains, the defaulter's collateral without a price passes whole. It reduces nothing, and the creditor
       owes it back once the debt has ended.
    4. The rest is an obligation, whichever side owes it.

An exchange that fails, such as a forward, lent nothing, and collecting one leg would expose the other side's principal.
Its defaulter owes the other side's loss at the published price. Without a price both legs stay owed, and the other
side's falls due only after the defaulter's has ended. Before rules version 7 the defaulter only forfeits collateral.

A derivative's defaulter also owes the other side's loss of the remaining payments. These are projected at today's
published values and not discounted, so the sum is what performing would cost if prices stayed as they are.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import field
from fractions import Fraction
from math import ceil

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.close_out_values import CloseOutValues, Entitlement
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.contracts.decimals import ONE, times
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.observed import NOTHING, Observed, UnnamedValue
from p2pledger.market.contracts.running import Contract, State
from p2pledger.market.features.contracts.income import late_income
from p2pledger.market.features.contracts.lateness import GraceTerms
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
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible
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
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, today: int, rate_day: int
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
    return row.in_present_units(books, found, block)


def _unpaid_by_lender(
    books: Books, block: BlockContext, row: ContractRow, sign: int, asset: bytes, grace: Mapping[bytes, GraceTerms]
) -> int:
    """Return a lender's late payment with its penalty, in 10^-18 of the units that the terms count.

    ``row`` has the penalties added, and ``sign`` is 1 if its side ``by`` lends. The result is not positive if the
    borrower is late.
    """
    if block.has(Gate.ARREARS_IN_AGREED_UNITS) and row.deliveries:
        # The open payments may be outturns in several assets, from which the agreed units cannot be recovered.
        lender = row.terms.by if sign > 0 else row.terms.other
        units = sum(each.total for each in row.deliveries if each.payer == lender)
        return grace[lender].with_penalty(units) * unit_of(books, asset)
    unpaid = -sign * row.owed_to_by()[asset] * unit_of(books, asset)
    for change in changes_since(books, asset, row.basis_ms) if row.basis_ms else ():
        unpaid = unpaid // change.kept if change.kept else 0
    return unpaid if len(row.owed) == 1 else 0


def set_off(
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, grace: Mapping[bytes, GraceTerms]
) -> State | None:
    """Return a loan's state after deducting the lender's overdue payment from the principal and the next instalments.

    This replaces a close-out, with which a lender could force early repayment just by not paying out a tranche. Return
    None if the late side is not the lender, or if no principal would remain.
    """
    terms, state = contract.terms, State.decode(row.state)
    if terms.contractType not in LOANS or not _has_begun(row, contract, state) or contract.due_after(state) is None:
        return None
    paid_in = terms.settlementCurrency or terms.currency
    unpaid = _unpaid_by_lender(books, block, row, contract.sign, asset_id(paid_in), grace)
    if unpaid <= 0:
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


def valuation_of(
    books: Books,
    block: BlockContext,
    contract: Contract,
    money: bytes,
    today: int,
    received: Collection[Eligible] = (),
    *,
    is_only_money: bool = True,
) -> Valuation:
    """Return the valuation of a contract's collateral and debts. Bare prices cannot serve several monies."""
    needs_currency = contract.has(Gate.PRICES_HAVE_CURRENCIES) or not is_only_money
    prices = books, contract.observed, money, today, received
    return Valuation(*prices, rules_version=block.rules_version, needs_currency=needs_currency)


def value_of(
    books: Books, block: BlockContext, row: ContractRow, margin: AgreeMargin, contract: Contract, today: int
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
    return _outstanding(books, block, row, contract, today, today)[margin.money] + late[margin.money]


def wind_up(books: Books, block: BlockContext, row: ContractRow, contract: Contract, defaulter: bytes) -> str:
    """End a contract by the default of a side, or dissolve it if ``defaulter`` is empty, and return "".

    If collateral may not pass to the creditor, change nothing and return why. Raise InvalidInput ``not_observed`` if a
    mark or an exchange rate is missing; the caller then undoes all changes.
    """
    identifier, today = row.terms.id, calendar_of(books, contract.terms).day_of(block.time_ms)
    mark, margin = books.savepoint(), books.row(MarginRow, MarginRow.key(identifier))
    with_income, is_accrued = row, block.has(Gate.CLOSE_OUT_VALUES)
    if is_accrued and margin is None:
        with_income = _with_late_income(books, block, row, contract, today)
    balance, is_forfeit = _balance(books, block, with_income, contract, margin, defaulter, today)
    balance, _, _ = with_proceeds(books, block, row, balance)
    pledged = Counter({(account, asset): amount for account, asset, amount in pledges_of(books, identifier)})
    taken, debts = Counter[tuple[bytes, bytes]](), Counter[tuple[bytes, bytes]]()
    owed, counts_all = row.owing(block, balance).owed, block.has(Gate.DEFAULT_BRINGS_NO_GAIN)
    # If debts in both directions remain, the other side pays second.
    second = row.other(defaulter) if counts_all and any(each.payer == defaulter for each in owed) else b""
    for each in owed:
        key = each.payer, each.asset
        taken[key] = 0 if each.payer == second else min(each.total, pledged[key])
        debts[key] = each.total - taken[key]
    left = {asset: amount for (account, asset), amount in (pledged - taken).items() if account == defaulter}
    monies, received = ([margin.terms.money], margin.received) if margin else (_monies_among(books, block, balance), ())
    for money in monies:
        valuation = valuation_of(books, block, contract, money, today, received, is_only_money=len(monies) == 1)
        eligible = [each.asset for each in margin.eligible] if margin else []
        for asset in (*(each for each in eligible if each in left), *(each for each in left if each not in eligible)):
            if (debt := debts[defaulter, money]) <= 0:
                break
            is_required = asset in eligible and not is_accrued
            if price := valuation.price(asset) if is_required else _unit_value(valuation, block, asset):
                units = min(left[asset], ceil(debt / price))
                left[asset] = left[asset] - units if counts_all else 0  # The rest may cover another debt.
                taken[defaulter, asset] += units
                debts[defaulter, money] -= int(units * price)
    left = {asset: amount for asset, amount in left.items() if amount}
    unpaid = tuple([asset for (debtor, asset), amount in debts.items() if debtor == defaulter and amount > 0])
    if unpaid:
        taken.update({(defaulter, asset): amount for asset, amount in left.items()})
    outturns = {asset for account, asset in pledged if is_pledged_outturn(books, identifier, account, asset)}
    for (account, asset), amount in taken.items():
        try:
            hand_over(books, block, row, asset, account, amount)
        except Refused as refusal:
            books.roll_back_to(mark)
            return f"{asset_text(asset)}: {refusal.reason.title}"
    status = ContractStatus.DEFAULTED if defaulter else ContractStatus.DISSOLVED
    end(books, block, identifier, replace(row, blocked=""), status, 0)
    for (debtor, asset), amount in debts.items():
        if amount < 0:
            owe(books, block, row.other(debtor), debtor, asset, -amount, DebtCause.CONTRACT, identifier)
        elif not is_forfeit:
            claim = debtor, row.other(debtor), asset, amount, DebtCause.CONTRACT, identifier
            awaited = unpaid if debtor == second else ()
            owe(books, block, *claim, secures=awaited, is_outturn=row.is_outturn(books, block, asset))
    for asset, amount in left.items() if unpaid and not is_forfeit else ():
        claim = row.other(defaulter), defaulter, asset, amount, DebtCause.COLLATERAL, identifier
        owe(books, block, *claim, secures=unpaid, is_outturn=asset in outturns)
    return ""


def _with_late_income(
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, today: int
) -> ContractRow:
    """Add the income that late deliveries have missed to the open payments, unless it lacks a price that they have."""
    due_ms, late = calendar_of(books, contract.terms).settlement_ms(row.owed_at // DAY), row.owed_to_by()
    income = late_income(books, block, row, due_ms)
    is_netted = bool(income) and _is_exchange(late) and _net(books, block, row, contract, late, today) is not None
    for asset, amount in sorted(income.items()):
        if not is_netted or _net(books, block, row, contract, {**late, asset: amount}, today) is not None:
            late[asset] += amount
    return row.owing(block, late)


def _unit_value(valuation: Valuation, block: BlockContext, asset: bytes, *, has_income: bool = True) -> Fraction | None:
    """Return the value of a unit that changes hands now, or of a later delivery, which brings no income."""
    if not has_income or not block.has(Gate.CLOSE_OUT_VALUES):
        return valuation.price_or_par(asset)
    values = CloseOutValues(valuation.books, valuation.money, valuation.dated_price_or_par)
    return values.unit_value(asset, Entitlement(block.time_ms))


def _balance(
    books: Books,
    block: BlockContext,
    row: ContractRow,
    contract: Contract,
    margin: MarginRow | None,
    defaulter: bytes,
    today: int,
) -> tuple[Mapping[bytes, int], bool]:
    """Return the balance by asset, signed for the side ``by``, and whether it is a claim to collateral only."""
    if margin is not None:
        return {margin.terms.money: value_of(books, block, row, margin.terms, contract, today)}, False
    if block.has(Gate.DEFAULT_BRINGS_NO_GAIN) and contract.terms.contractType not in LOANS:
        return _derivative_balance(books, block, row, contract, defaulter, today), False
    state, balance = State.decode(row.state), row.owed_to_by()
    if not _has_begun(row, contract, state):
        return {}, False
    outstanding = _outstanding(books, block, row, contract, today, state.time // DAY)
    if len({each.payer for each in row.owed}) < 2 or _loans_of(contract, state):
        balance.update(outstanding)
        return balance, False
    if not defaulter:
        return {}, False
    sign = 1 if defaulter == row.terms.other else -1
    if (net := _net(books, block, row, contract, balance, today)) is not None:
        return {money: sign * max(0, sign * amount) for money, amount in net.items()}, False
    return {asset: amount for asset, amount in balance.items() if sign * amount > 0}, True


def _derivative_balance(
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, defaulter: bytes, today: int
) -> Mapping[bytes, int]:
    """Return what has accrued, plus the rest of the contract unless that is worth something to the defaulter."""

    def net(amounts: Mapping[bytes, int]) -> Mapping[bytes, int]:
        amounts = {asset: amount for asset, amount in sorted(amounts.items()) if amount}
        return (_net(books, block, row, contract, amounts, today) if _is_exchange(amounts) else None) or amounts

    state, accrued, rest = State.decode(row.state), Counter[bytes](), row.owed_to_by()
    outstanding = _outstanding(books, block, row, contract, today, state.time // DAY)
    if _has_begun(row, contract, state) and (_loans_of(contract, state) or not _is_exchange(rest)):
        accrued.update(rest)
        accrued.update(outstanding)
    remaining = _remaining(books, block, row, contract, defaulter, today)
    rest.update(outstanding if remaining is None else remaining)
    rest.subtract(accrued)
    loss, sign = net(rest), 1 if defaulter == row.terms.other else -1
    # If both sides have failed, neither has to perform first, so only a net amount can be owed.
    if any(sign * amount > 0 for amount in loss.values()) if defaulter else not _is_exchange(loss):
        accrued.update(loss)
    return net(accrued) if defaulter else accrued


def _is_exchange(amounts: Mapping[bytes, int]) -> bool:
    return min(amounts.values(), default=0) < 0 < max(amounts.values(), default=0)


@dataclass(frozen=True, slots=True)
class _Flat(Observed):
    """Observed values that stay as they are on ``today``."""

    source: Observed = NOTHING
    today: int = 0
    known: dict[tuple[str, int, str], int] = field(default_factory=dict)

    def value(self, code: str, moment: int, term: str) -> int:
        key = code, min(moment // DAY, self.today) * DAY, term
        if key not in self.known:
            self.known[key] = self.source.value(*key)
        return self.known[key]


def _remaining(
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, defaulter: bytes, today: int
) -> Counter[bytes] | None:
    """Return the sum of the future payments at today's values, signed for the side ``by``.

    Return None if they cannot be computed, or can only favour the defaulter: no price is awaited for those.
    """
    terms, exact = contract.terms, Counter[bytes]()
    buyer = row.terms.by if contract.sign > 0 else row.terms.other
    if terms.contractType in ("OPTNS", "CAPFL") and defaulter == buyer and terms.terminationDate is None:
        return None
    try:
        for event in contract.observing(_Flat(source=contract.observed, today=today)).project(State.decode(row.state)):
            if event.payoff:
                exact[asset_id(event.currency)] += event.payoff
    except InvalidInput as error:
        if error.code == "not_observed" and not isinstance(error, UnnamedValue):
            raise
        return None
    amounts = {asset: round(Fraction(amount, unit_of(books, asset))) for asset, amount in sorted(exact.items())}
    return row.in_present_units(books, amounts, block)


def _net(
    books: Books, block: BlockContext, row: ContractRow, contract: Contract, amounts: Mapping[bytes, int], today: int
) -> dict[bytes, int] | None:
    """Return the net value of these amounts in the first of their monies in which all have a price; else None."""
    monies, late = _monies_among(books, block, amounts), {each.asset for each in row.owed}
    for money in monies:
        valuation = valuation_of(books, block, contract, money, today, is_only_money=len(monies) == 1)
        values = {asset: _unit_value(valuation, block, asset, has_income=asset in late) for asset in amounts}
        prices = {asset: value for asset, value in values.items() if value is not None}
        if len(prices) == len(amounts):
            return {money: int(sum(amount * prices[asset] for asset, amount in amounts.items()))}
    return None


def _monies_among(books: Books, block: BlockContext, balance: Mapping[bytes, int]) -> list[bytes]:
    """Return the monies of a balance in which a close-out reads prices. Prices without a currency allow only one."""
    monies = [asset for asset in balance if require_asset(books, asset).kind is AssetKind.MONEY]
    return sorted(monies) if len(monies) == 1 or block.has(Gate.PRICES_HAVE_CURRENCIES) else []
