"""Who may get restricted shares, and for how much money, kept from the operations that succeeded."""

from collections import Counter
from dataclasses import dataclass, field
from fractions import Fraction

from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.restrictions import RestrictionRow
from p2pledger.market.features.restrictions.rows import Outcome, Participant, Phase, SaleRow
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.restrictions import (
    AcceptSale,
    ExerciseFirstRefusal,
    LiftRestrictions,
    OfferSale,
    TagAlong,
)
from p2pledger.primitives.market.trading import Side
from tests.market.walk.books.records import scale


@dataclass
class _Sale:
    """``demands`` has the most that each account sells (negative) or buys."""

    terms: OfferSale
    demands: dict[bytes, int]
    weights: dict[bytes, int] = field(default_factory=dict)
    shares: Counter[bytes] = field(default_factory=Counter)
    money: Counter[bytes] = field(default_factory=Counter)
    is_disturbed: bool = False


class Restrictions:
    def __init__(self, counts):
        self._counts, self._open = counts, {}

    def block(self, block):
        for act in block.operations:
            self._enter(act)
        companies = {row.terms.asset: row.company for _, row in block.before.rows(RestrictionRow)}
        for act in block.operations:
            if isinstance(act, LiftRestrictions):
                companies.pop(act.asset, None)
        ended = {asset for asset in companies if block.after.row(RestrictionRow, RestrictionRow.key(asset)) is None}
        self._counts["takeovers"] += len(ended)
        for at, each in enumerate(block.movements):
            if each.source is None or each.target is None or each.source == each.target:
                continue
            if each.purpose and (sale := self._open.get(each.purpose.identifier)):
                moved = sale.shares if each.asset == sale.terms.asset else sale.money
                moved.update({each.source: -each.amount, each.target: each.amount})
            elif each.asset in companies and (at < block.task_movements or each.asset not in ended):
                source, target = (holder_of(block.after, account) for account in (each.source, each.target))
                is_exempt = each.cause is Cause.ORDER or each.operation == PortHolding.code
                if source not in (target, companies[each.asset]) and not is_exempt:
                    yield f"restricted shares changed hands outside a sale: {each}"
        for _, each in block.after.rows(Participant) if self._open else ():
            if each.sale in self._open and each.side is Side.SELL and each.weight:
                self._open[each.sale].weights[each.account] = each.weight
        for identifier, sale in list(self._open.items()):
            row = block.after.row(SaleRow, SaleRow.key(identifier))
            sale.is_disturbed |= any(each.operation == Order.code for each in block.movements)
            if row.phase is Phase.ENDED:
                del self._open[identifier]
                yield from self._check(block.after, sale, row)

    def _enter(self, act):
        match act:
            case OfferSale():
                self._open[act.id] = _Sale(act, {act.by: -act.quantity})
            case AcceptSale() | ExerciseFirstRefusal() | TagAlong():
                sale = self._open[act.sale]
                quantity = getattr(act, "quantity", 0) or sale.terms.quantity
                sale.demands[act.by] = -quantity if isinstance(act, TagAlong) else quantity

    def _check(self, books, sale, row):
        terms, sold = sale.terms, sum((+sale.shares).values())
        price = Fraction(terms.price, 10**8) * scale(books, terms.asset, row.money)
        if (row.quantity, row.price) != (terms.quantity, terms.price):
            return  # It has followed a split.
        if sold > terms.quantity or (sold == terms.quantity) != (row.outcome is Outcome.COMPLETED):
            yield f"a sale of {terms.quantity} shares has delivered {sold}, and is {row.outcome.name}"
        for account in {*sale.shares, *sale.money}:
            shares, demand = sale.shares[account], sale.demands.get(account, 0)
            if not min(0, demand) <= shares <= max(0, demand):
                yield f"an account that asked for {demand} shares got {shares}"
            if abs(sale.money[account] + shares * price) >= 1:
                yield f"{shares} shares at {price} brought {sale.money[account]}"
        self._counts["completed sales"] += sold == terms.quantity
        if sale.weights and sold == terms.quantity and not (sale.is_disturbed or row.note):
            self._counts["sales with a tag-along"] += 1
            total = row.seller_shares + sum(sale.weights.values())
            for account, weight in sale.weights.items():
                is_free = books.holding(terms.asset, account).locked == 0
                if is_free and -sale.shares[account] < min(-sale.demands[account], sold * weight // total):
                    yield "an investor who tagged along sold less than its proportion"
