"""Who owes whom: independent books of a run's market business, written from docs/market and the protocol's row formats.

An account's *position* in an asset is its holding, plus the debts to it, less its own debts. Paying, collecting or
setting off a debt changes no position, so these books need not know when the ledger does that. They compute each
position from the events that do change it:

    issue, redemption, write-off   by the signed amount
    a trade that settles           by its legs
    a fill of a trading order      by the quantity and the money that the order's row shows, within its limit
    a penalty                      by its amount, if the debtor was at fault
    a record date                  by the income of the holders, and of trades that settle after it
    a split                        by its ratio, rounded down, and by the cash for the fraction
    a loan                         by the next events of its schedule; at a default, by its balance

A debt that vanishes, income that goes astray and an instalment that is paid twice all leave a position wrong.

The books cover what ``sim/business.py`` does: calendars in UTC, one price, and loans with daily instalments in a money
of their own. They leave out an asset under a regulatory order.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from fractions import Fraction
from itertools import product
from math import floor
from typing import Any, Final

from p2pledger.lab.sim.checkers.books import History, digest, unpack
from p2pledger.lab.sim.evidence import BlockChanges, Evidence

_HOLDINGS, _INSTRUCTIONS, _ACTIONS, _CONTRACTS, _FAILS, _OBLIGATIONS = 3, 30, 47, 48, 52, 62
_ORDER_BOOKS: Final = 57
_MARKET_CLAIM, _INCOME, _CONTRACT = 0, 1, 2
_PAID: Final = 4
_LATE, _ENDED, _DEFAULTED = 2, 3, 5
_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 1_440 * _MINUTE_MS
_RETRY_MS: Final = 10 * _MINUTE_MS
"""The time allowed for the ledger to retry a settlement.

A party that held enough units for this long before the cut-off must not be fined.
"""
_OUTAGE_MS: Final = 31 * _MINUTE_MS
"""The gap between blocks above which the network counts as down. Nobody may be fined for a cut-off in such a gap."""
_SECURITY_RATE: Final = Fraction(5, 100_000)
"""The daily penalty rate for securities: half a basis point, as for the category ``other``."""

_Holder = tuple[bytes, bytes]
"""The key of a position: (asset, account)."""


@dataclass(slots=True)
class _Loan:
    """A loan. ``events`` are the unpaid ones: (day, amount to the lender, principal before it)."""

    lender: bytes
    borrower: bytes
    money: bytes
    daily_rate: Fraction
    events: list[tuple[int, int, int]]
    early_days: int
    """By how many days a calendar can bring a payment forward."""

    @classmethod
    def agreed(cls, lender: bytes, borrower: bytes, terms: dict[str, str]) -> _Loan:
        first, last = (
            (date.fromisoformat(terms[name][:10]) - date(1970, 1, 1)).days
            for name in ("initialExchangeDate", "maturityDate")
        )
        principal, rate = int(terms["notionalPrincipal"]), Fraction(terms["nominalInterestRate"]) / 365
        events = [(first, -principal, 0)]
        for day in range(first + 1, last + 1):
            repaid = principal if day == last else int(terms["nextPrincipalRedemptionPayment"])
            events.append((day, repaid + round(principal * rate), principal))
            principal -= repaid
        currency, register = terms["currency"].encode().split(b"@")
        early_days = terms.get("businessDayConvention") == "CSP"
        return cls(lender, borrower, currency.ljust(12, b"\0") + register, rate, events, early_days)

    def due(self, today: int) -> list[int]:
        return [amount for day, amount, _ in self.events if day <= today + self.early_days]

    def outcomes(self, status: int, today: int) -> list[tuple[int, int]]:
        """Return each possible (events paid, lender's gain) of a block that leaves the loan in this status."""
        count, due = len(self.events), self.due(today)
        if status == _DEFAULTED:
            day, _, principal = self.events[0]
            least, most = (round(principal * (1 + self.daily_rate * days)) for days in (1, max(1, today - day + 1)))
            return [(count, balance) for balance in range(least, most + 1)]
        return [(done, sum(due[:done])) for done in range(len(due) + 1) if (done == count) == (status == _ENDED)]


class MarketBooks:
    """The independent books.

    ``enter`` takes the final blocks in order and yields their faults. ``counts`` says how much was checked.
    """

    def __init__(self, names: dict[bytes, str]) -> None:
        self.counts: Counter[str] = Counter()
        self._names = names
        self._rows: defaultdict[int, dict[bytes, Any]] = defaultdict(dict)
        self._assets: set[bytes] = set()
        self._expected: Counter[_Holder] = Counter()
        self._may_owe: set[tuple[int, bytes, bytes]] = set()
        """The debts that may legitimately exist, as (cause, debtor, creditor)."""
        self._past: list[tuple[int, Counter[_Holder], set[int]]] = [(0, Counter(), set())]
        """The history, with one entry per block: its time, the free units after it, and the days without business."""
        self._holidays: set[int] = set()
        self._closed: set[int] = set()
        self._cut_off_minute, self._price, self._cash_rate = 0, Fraction(0), Fraction(0)
        self._instructions: dict[bytes, Any] = {}
        self._announced: list[Any] = []
        self._recorded: list[Any] = []
        self._loans: dict[bytes, _Loan] = {}
        self._splits: dict[bytes, Any] = {}
        self._listed = b"", b""
        self._filled: dict[bytes, tuple[int, int]] = {}

    def enter(self, block: BlockChanges, operations: list[Any]) -> Iterator[str]:
        for action in [each for each in self._announced if block.time_ms // _DAY_MS > each[8]]:
            self._announced.remove(action)
            self._recorded.append(action)
            for (asset, holder), units in list(self._expected.items()):
                if asset == action[4]:
                    self._owe(_INCOME, action[1], holder, action[6], units * action[7] // action[5])
        changed: list[tuple[int, bytes, Any, Any]] = []
        for table, key, value in block.rows:
            old = self._rows[table].pop(key, None)
            if value is not None:
                self._rows[table][key] = unpack(value)
            changed.append((table, key, old, self._rows[table].get(key)))
        debtors = {key[1:33]: (old or new)[1] for table, key, old, new in changed if (table, key[0]) == (62, 1)}
        for operation in operations:
            self._operate(operation, debtors)
        free = Counter({(key[:16], key[16:]): row[1] for key, row in self._rows[_HOLDINGS].items()})
        self._past.append((block.time_ms, free, self._holidays | self._closed))
        statuses: dict[bytes, tuple[int, int]] = {}
        for table, key, old, new in changed:
            if table == _INSTRUCTIONS and new and new[22] and new[14] == 2 and not (old and old[14] == 2):
                self._settle(self._instructions[key])
            elif (table, key[0]) == (_FAILS, 5) and new and new[13] and not (old and old[13]):
                yield from self._fine(self._instructions[key[1:33]], new)
            elif (table, key[0]) == (_CONTRACTS, 1) and old and key[1:33] in self._loans:
                statuses[key[1:33]] = old[3], new[3]
            elif (table, key[0]) == (_ACTIONS, 1) and key[1:33] in self._splits and new[5] == _PAID:
                self._split(self._splits.pop(key[1:33]))
            elif table == _ORDER_BOOKS and key[0] in (0, 1) and new:
                yield from self._fill(new[1], key[1:33] if key[0] else key[5:37])
        yield from self._service_loans(statuses, block.time_ms // _DAY_MS)
        # Between the record date and the last market claim, the ledger shows income neither as paid nor as owed.
        is_paying = any(
            key[0] in (7, 19) or (key[0] == 1 and row[5] < _PAID) for key, row in self._rows[_ACTIONS].items()
        )
        unsettled = {action[6] for action in self._recorded if is_paying}
        for split in self._splits.values():
            unsettled |= {split[4], split[9]} if block.time_ms // _DAY_MS > split[5] else set()
        yield from self._compare(self._assets - unsettled)
        for _, debtor, creditor, _, cause, *_ in self._of_kind(_OBLIGATIONS, 1):
            # An issuer's debt passes to whoever is entitled to the income.
            if not any(
                each[:2] == (cause, debtor) and (cause == _INCOME or each[2] == creditor) for each in self._may_owe
            ):
                yield f"{self._names[debtor]} owes {self._names[creditor]} without a cause"

    def close(self) -> Iterator[str]:
        """Yield the faults that remain at the end, when everybody has had the money and the time to pay."""
        yield from self._compare(self._assets)
        for asset, debtor, creditor, amount in self._debts():
            yield f"nobody collects {amount} {_text(asset)} that {self._names[debtor]} owes {self._names[creditor]}"
        for loan in self._loans.values():
            yield f"the loan to {self._names[loan.borrower]} has not ended"
        if 2 * self.counts["trades"] != len(self._instructions):
            yield "a funded trade has not settled"
        if self._splits:
            yield "a funded split has not taken effect"
        if self._rows[_ORDER_BOOKS]:
            yield "a delisted book has left rows in the state"

    def _operate(self, operation: Any, debtors: dict[bytes, bytes]) -> None:
        match operation:
            case (4 | 5 as code, asset, account, amount):
                self._expected[asset, account] += amount if code == 4 else -amount
            case (6, asset, *_):
                self._assets.add(asset)
            case (50 as code, by, salt, *_):
                self._instructions[digest(b"p2pl.ob1", bytes([code]), by, salt)] = operation
            case (60, *_):
                self._holidays, self._cut_off_minute = set(operation[5]), operation[7]
            case (62, _, _, day, _):
                self._closed.add(day)
            case (63, _, _, day):
                self._closed.discard(day)
            case (80, *_):
                self._assets.discard(operation[7])
            case (85, *_):
                self._announced.append(operation)
            case (88 as code, by, other, salt, terms, *_):
                identifier = digest(b"p2pl.ob1", bytes([code]), by, salt)
                self._loans[identifier] = _Loan.agreed(by, other, dict(unpack(terms)[1]))
            case (93, _, _, _, value):
                self._price = Fraction(value)
            case (123, *_):
                self._cash_rate = Fraction(operation[7] - 10**10, 10**9) / 360
            case (132 | 133 as code, *_):
                self.counts["payments" if code == 132 else "set-offs"] += 1
            case (134, creditor, obligation, asset, amount, *_):
                self.counts["write-offs"] += 1
                self._move(creditor, debtors[obligation], asset, amount)
            case (161, _, _, security, money, *_):
                self._listed = security, money
            case (167, by, salt, *_):
                self._splits[digest(b"p2pl.ob1", bytes([85]), by, salt)] = operation

    def _split(self, terms: Any) -> None:
        self.counts["splits"] += 1
        _, issuer, _, _, security, _, ((_, new, old, price, *_),), _, _, money, *_ = terms
        for (asset, holder), units in list(self._expected.items()):
            if asset == security:
                self._expected[asset, holder], rest = divmod(units * new, old * 10**8)
                self._move(issuer, holder, money, rest * price // (old * 10**16))

    def _fill(self, order: Any, identifier: bytes) -> Iterator[str]:
        _, account, is_ask, limit, _, filled, value, *_ = order
        (security, money), (had_filled, had_value) = self._listed, self._filled.get(identifier, (0, 0))
        sign, self._filled[identifier] = -1 if is_ask else 1, (filled, value)
        self.counts["fills"] += filled > had_filled
        self._expected[security, account] += sign * (filled - had_filled)
        self._expected[money, account] -= sign * (value - had_value)
        if sign * (value * 10**8 - filled * limit) > 0:
            yield f"an order of {self._names[account]} filled beyond its limit"

    def _move(self, source: bytes, target: bytes, asset: bytes, amount: int) -> None:
        self._expected[asset, source] -= amount
        self._expected[asset, target] += amount

    def _owe(self, cause: int, debtor: bytes, creditor: bytes, asset: bytes, amount: int) -> None:
        self._may_owe.add((cause, debtor, creditor))
        self._move(debtor, creditor, asset, amount)

    def _settle(self, instruction: Any) -> None:
        self.counts["trades"] += 1
        trade_day, settle_day, *_, legs = instruction[6:]
        for deliverer, receiver, asset, units in legs:
            self._move(deliverer, receiver, asset, units)
            for _, _, _, kind, security, per, money, amount, record_day, *_ in self._recorded:
                if security == asset and (trade_day if kind == 1 else settle_day) <= record_day:
                    self.counts["market claims"] += 1
                    self._owe(_MARKET_CLAIM, deliverer, receiver, money, units * amount // per)

    def _fine(self, instruction: Any, penalty: Any) -> Iterator[str]:
        self.counts["penalties"] += 1
        day, _, debtor, creditor, *_, money, _, _, amount, _ = penalty[1:15]
        self._move(debtor, creditor, money, amount)
        legs, name = instruction[11], self._names[debtor]
        _, receiver, asset, units = next(leg for leg in legs if leg[0] == debtor)
        value = next(leg[3] for leg in legs if leg[2] != money) * self._price
        due = floor(value * (self._cash_rate if asset == money else _SECURITY_RATE) + Fraction(1, 2))
        if (creditor, amount) != (receiver, due):
            yield f"{name} owes a penalty of {amount} to {self._names[creditor]}, not {due} to {self._names[receiver]}"
        cut_off_ms = day * _DAY_MS + self._cut_off_minute * _MINUTE_MS + 999
        first, last = (
            sum(each[0] <= time_ms for each in self._past) for time_ms in (cut_off_ms - _RETRY_MS, cut_off_ms)
        )
        if last == len(self._past):
            yield f"{name} was fined before the cut-off"
        elif self._past[last][0] - self._past[last - 1][0] > _OUTAGE_MS:
            yield f"{name} was fined although the network was down"
        elif day < instruction[7] or day in self._past[last - 1][2]:
            yield f"{name} was fined although nothing was due that day"
        elif all(free[asset, debtor] >= units for _, free, _ in self._past[first - 1 : last]):
            yield f"{name} was fined although it could deliver"

    def _service_loans(self, statuses: dict[bytes, tuple[int, int]], today: int) -> Iterator[str]:
        """Work out which scheduled loan payments a block made, book them, and yield any faults.

        ``statuses`` has the status before and after the block for each loan whose row changed.
        """
        loans = {key: self._loans[key] for key in statuses}
        for key, loan in loans.items():
            if statuses[key][1] == _DEFAULTED:
                self.counts["defaults"] += 1
                payer = loan.borrower if loan.events[0][1] > 0 else loan.lender
                self._may_owe.add((_CONTRACT, loan.borrower, loan.lender))
                if statuses[key][0] != _LATE or self._past[-2][1][loan.money, payer] >= sum(map(abs, loan.due(today))):
                    yield f"{self._names[payer]} was put in default although it had not been late"
        errors, lenders = self._errors(), {(loan.money, loan.lender) for loan in loans.values()}
        for outcomes in product(*(loan.outcomes(statuses[key][1], today) for key, loan in loans.items())):
            gains: Counter[_Holder] = Counter()
            for loan, (_, gain) in zip(loans.values(), outcomes, strict=True):
                gains.update({(loan.money, loan.lender): gain, (loan.money, loan.borrower): -gain})
            if all(gains[lender] == errors[lender] for lender in lenders):
                self._expected.update(gains)
                for (key, loan), (done, _) in zip(loans.items(), outcomes, strict=True):
                    del loan.events[:done]
                    if not loan.events:
                        del self._loans[key]
                return
        what = (
            "a loan vanished"
            if _DEFAULTED in (new for _, new in statuses.values())
            else "an event was repeated or skipped"
        )
        yield f"{what}: the unpaid events are {[[amount for _, amount, _ in loan.events] for loan in loans.values()]}"

    def _of_kind(self, table: int, kind: int) -> list[Any]:
        return [row for key, row in self._rows[table].items() if key[0] == kind]

    def _debts(self) -> list[tuple[bytes, bytes, bytes, int]]:
        """Return (asset, debtor, creditor, amount) of the ledger's obligations and unpaid penalties."""
        debts = [(row[3], row[1], row[2], int.from_bytes(row[9], "big")) for row in self._of_kind(_OBLIGATIONS, 1)]
        penalties = [(row[10], row[3], row[4], row[13] - row[14]) for row in self._of_kind(_FAILS, 5)]
        return debts + [each for each in penalties if each[3]]

    def _errors(self) -> Counter[_Holder]:
        """Return by how much each position in the ledger exceeds the one in these books."""
        errors = Counter({(key[:16], key[16:]): row[1] + row[2] for key, row in self._rows[_HOLDINGS].items()})
        for asset, debtor, creditor, amount in self._debts():
            errors.update({(asset, debtor): -amount, (asset, creditor): amount})
        errors.subtract(self._expected)
        return errors

    def _compare(self, assets: set[bytes]) -> Iterator[str]:
        wrong = [
            f"{self._names[account]} {'keeps' if error > 0 else 'lacks'} {abs(error)} {_text(asset)}"
            for (asset, account), error in sorted(self._errors().items())
            if error and asset in assets
        ]
        if wrong:
            yield f"an amount is neither paid nor owed: {', '.join(wrong)}"


def _text(asset: bytes) -> str:
    return asset[:12].rstrip(b"\0").decode()


def audit(evidence: Evidence, history: History) -> tuple[list[str], Counter[str]]:
    """Return the faults of the first block that has any, and how much business the books checked."""
    books = MarketBooks({account: name for account, (name, _) in history.books.parties.items()})
    for block in evidence.changes:
        if block.height not in history.pages:
            return [], books.counts  # The validity checker says why.
        faults = [f"at height {block.height} {each}" for each in books.enter(block, history.business[block.height])]
        if faults:
            return faults, books.counts
    return list(books.close()) if evidence.is_business_over else [], books.counts


def check_debts(evidence: Evidence, history: History) -> list[str]:
    return audit(evidence, history)[0] if evidence.business and evidence.is_modelled else []
