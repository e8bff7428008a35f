"""A future or a European option pays on a price of its own expiry date, by the table in docs/market/prices.md.

The book keeps its own list of the prices that were stated. It accepts any that a correction has replaced, since a
fixing keeps the value that it was due with.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.contracts import AgreeContract, CorrectValue, PublishValue
from p2pledger.primitives.names import asset_id
from tests.market.walk.books.records import Block, Task

_MAX_CLOSED_DAYS = 14


@dataclass
class Fixings:
    """``prices`` has every value that was stated, by publisher, name and day."""

    counts: Counter[str]
    prices: dict[tuple[bytes, str, int], list[Fraction]] = field(default_factory=lambda: defaultdict(list))
    awaited: dict[bytes, tuple[AgreeContract, Terms]] = field(default_factory=dict)

    def enter(self, block: Block) -> None:
        for act in block.operations:
            if isinstance(act, PublishValue | CorrectValue):
                self.prices[act.by, act.name, act.day].append(Fraction(act.value))
            elif isinstance(act, AgreeContract) and block.rules_version >= 10:
                terms = Terms.decode(act.terms)
                if terms.contractType == "FUTUR" or (terms.contractType, terms.optionExerciseType) == ("OPTNS", "E"):
                    self.awaited[act.id] = act, terms

    def task(self, task: Task) -> Iterator[str]:
        if task.kind is not DueKind.CONTRACT or task.reference not in self.awaited:
            return
        (agreed, terms), row = (
            self.awaited[task.reference],
            task.after.row(ContractRow, ContractRow.key(task.reference)),
        )
        if not row.owed and row.status is not ContractStatus.ENDED:
            self.counts["fixings: attempts that waited"] += not row.ended_ms
            return
        del self.awaited[task.reference]
        money = asset_id(terms.currency)
        fixed = task.paid(agreed.other, agreed.by)[money] + row.owed_to_by().get(money, 0)
        scale = 10 ** task.before.asset(money).decimals
        payoffs = [_payoff(terms, price) * scale for price in self._usable_prices(task.before, agreed, terms)]
        self.counts["fixings: checked"] += 1
        if not payoffs:
            yield f"a contract was fixed without a price of its own day: {terms.given}"
        elif all(abs(fixed - payoff) > 1 for payoff in payoffs):
            yield f"a contract was fixed at {fixed}, and its own day's price gives {payoffs}: {terms.given}"

    def _usable_prices(self, books: Books, agreed: AgreeContract, terms: Terms) -> Iterator[Fraction]:
        name, expiry = terms.contractStructure[0].code, terms.maturityDate // DAY
        calendar = books.row(CalendarRow, calendar_key(terms.calendar))
        for publisher in agreed.publishers:
            is_passed_over = any(key[:2] == (publisher, name) and key[2] > expiry for key in self.prices)
            for day in range(expiry, expiry - _MAX_CLOSED_DAYS - 1, -1):
                if stated := self.prices.get((publisher, name, day)):
                    yield from stated
                is_weekend = (day + 3) % 7 >= 5
                if calendar.is_business_day(day) if calendar else not (is_weekend and is_passed_over):
                    break


def _payoff(terms: Terms, price: Fraction) -> Fraction:
    """Return what the side ``by`` gets, in whole units of money."""
    if terms.contractType == "FUTUR":
        gain = price - Fraction(terms.futuresPrice, ONE)
    else:
        gain = max(0, (price - Fraction(terms.optionStrike1, ONE)) * (1 if terms.optionType == "C" else -1))
    return gain * Fraction(terms.quantity, ONE) * (-1 if terms.contractRole == "SEL" else 1)
