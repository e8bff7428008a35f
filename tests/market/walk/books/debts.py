"""No debt vanishes: each decrease is a payment, a set-off or a write-off that the creditor signed.

A debt may also be replaced by one of equal value: a debt in a redeemed bond becomes one in money, an issuer's debt
passes to the party entitled to the income, and a clearing debt becomes a claim on a defaulter's cover. An
investor that a campaign repays gives up its claim to the unpaid redemption of the bonds that it is repaid for.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil, floor

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.debts import Payable
from p2pledger.market.conditions.published import PublishedValue
from p2pledger.market.conditions.reorganisations import outturn_since
from p2pledger.market.features.netting.cover import Debt
from p2pledger.market.features.netting.defaults import DefaultRow, waits_until_ms
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.features.offerings.rows import OfferingRow, Subscription, campaign_of
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.netting import DeclareDefault
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.names import asset_text, object_id
from tests.market.walk.books.records import Block, Task, name, redemption

_MAX_BLOCKS = 30
"""A clearing claim becomes an obligation within so many blocks without a backlog, unless its default waits."""


@dataclass
class Debts:
    """``open`` has the obligations after the last task or block, and ``claims`` the age of each clearing claim."""

    open: dict[bytes, Obligation]
    claims: Counter[bytes] = field(default_factory=Counter)

    def task(self, task: Task) -> Iterator[str]:
        if task.kind is DueKind.REORGANISE:  # ``claims.py`` checks the debts that it converts.
            return
        fallen, paid = Counter(), Counter()
        for row, change in task.debts:
            if change < 0 and -change > _may_give_up(task, row) and not _is_replaced(task, row, -change):
                fallen[row.debtor, row.creditor, row.asset] -= change
        if task.kind is DueKind.COLLECT_DEBTS:
            for each in task.movements:
                if each.cause is Cause.OWNER:
                    paid[each.source, each.target, each.asset] += each.amount
        for pair in fallen | paid:
            if fallen[pair] != paid[pair]:
                debtor, creditor = map(name, pair[:2])
                yield f"the debts of {debtor} to {creditor} fell by {fallen[pair]}, and {paid[pair]} was paid"

    def block(self, block: Block) -> Iterator[str]:
        if block.operations or any(block.changed(Obligation)):
            yield from self._transactions(block)
        yield from self._clearing(block)
        yield from _penalties(block)
        yield from _unreserved_returns(block)

    def _transactions(self, block: Block) -> Iterator[str]:
        left, unpaid = Counter({key: row.amount for key, row in self.open.items()}), Counter()
        for act in block.operations:
            if not isinstance(act, PayObligation | WriteOffObligation | SetOffObligations):
                continue
            row = self.open[key := Obligation.key(act.obligation)]
            if isinstance(act, SetOffObligations):
                other = self.open[against := Obligation.key(act.against)]
                if (row.debtor, row.creditor, row.asset) != (other.creditor, other.debtor, other.asset):
                    yield "debts that are not mutual were set off"
                left.subtract(dict.fromkeys((key, against), min(left[key], left[against])))
                continue
            left[key] -= act.amount
            if isinstance(act, PayObligation):
                unpaid[act.source, row.creditor, row.asset] += act.amount
            elif act.creditor != row.creditor:
                yield f"{name(act.creditor)} wrote off a claim of {name(row.creditor)}"
        for each in block.movements:
            if each.operation == PayObligation.code and each.cause is Cause.OWNER:
                unpaid[each.source, each.target, each.asset] -= each.amount
        if any(unpaid.values()):
            yield "the payment of an obligation did not reach its creditor"
        was, self.open = self.open, dict(block.after.rows(Obligation))
        passed_on = Counter()  # An issuer's debt may change its creditor, but not its sum.
        for key, row in {**was, **self.open}.items():
            if row.cause is DebtCause.INCOME:
                passed_on[row.reference] += (self.open[key].amount if key in self.open else 0) - left[key]
        for key, row in was.items():
            if row.cause is DebtCause.INCOME and not passed_on[row.reference]:
                continue
            amount = self.open[key].amount if key in self.open else 0
            if 0 < left[key] - amount <= _may_give_up(block, row):
                continue
            # A close-out by transaction may add to a debt, and so may a payment that is held (``segregation.py``).
            # ``charges.py`` accounts for the debts of charges.
            may_grow = row.cause in (DebtCause.REPO, DebtCause.CLEARING, DebtCause.HELD, DebtCause.CHARGE)
            if amount < left[key] or (amount > left[key] and not may_grow):
                yield f"{name(row.debtor)} owes {name(row.creditor)} {amount} instead of {left[key]}"

    def _clearing(self, block: Block) -> Iterator[str]:
        """A claim on a member is recovered from its cover, or becomes an obligation."""
        for key, old, new in block.changed(Debt):
            member, creditor, was, now = key[17:49], key[49:], old or Debt(), new or Debt()
            has_cover_passed = any(
                (each.source, each.target, each.source_spot.bucket) == (member, creditor, Bucket.PLEDGED)
                for each in block.movements
            )
            if now.owed < was.owed or (now.recovered > was.recovered and not has_cover_passed):
                yield f"a clearing claim of {name(creditor)} on {name(member)} fell without a payment"
            if _uncarried(now) <= 0:
                del self.claims[key]
            elif _uncarried(was) <= 0 and block.rules_version >= 5:
                self.claims[key] = 0
        for key in list(self.claims):
            self.claims[key] += not (block.has_backlog or _waits_for_a_price(block, key[1:17], key[17:49]))
            if self.claims[key] > _MAX_BLOCKS:
                del self.claims[key]
                yield f"nobody collects the clearing claim of {name(key[49:])} on {name(key[17:49])}"


def _waits_for_a_price(block: Block, market: bytes, member: bytes) -> bool:
    """A defaulter's cover is shared only when all claims on it are known, but it waits at most 20 business days."""
    default = block.after.row(DefaultRow, DefaultRow.key(object_id(DeclareDefault.code, member, market)))
    return default is not None and bool(default.awaited) and block.time_ms <= waits_until_ms(block.after, default, 1)


def _unreserved_returns(block: Block) -> Iterator[str]:
    """A debtor that has got units back is never free to use them before its debts are covered."""
    returned = {(each.target, each.asset) for each in block.movements if each.cause is Cause.RETURN}
    for who, asset in returned if block.rules_version >= 6 and not block.converted else ():
        row = block.after.row(Payable, Payable.key(who, asset))
        if row and row.reserved < min(block.after.holding(asset, who).free, int.from_bytes(row.total)):
            yield f"{name(who)} could pass on units that have returned to it, ahead of its creditors"


def _uncarried(claim: Debt) -> int:
    return claim.owed - claim.recovered - claim.carried - claim.owes + claim.carried_gain


def _carried(books: Books, row: Obligation) -> int:
    return sum(claim.carried for key, claim in books.rows(Debt) if key[17:] == row.debtor + row.creditor)


def _is_replaced(task: Task, row: Obligation, amount: int) -> bool:
    """Return whether the task turned this amount of a debt into another debt of equal value."""
    terms = redemption(task.before, row.asset) if task.kind is DueKind.COLLECT_DEBTS else None
    if row.cause is DebtCause.INCOME and terms is None:
        related = (row.debtor, row.cause, row.reference)
        return not sum(change for each, change in task.debts if (each.debtor, each.cause, each.reference) == related)
    if task.kind is DueKind.DEFAULT and row.cause is DebtCause.CLEARING:
        return _carried(task.before, row) - _carried(task.after, row) == amount
    if terms is not None:
        wanted = (row.creditor, row.customer, terms.money, row.reference)
        owed = sum(
            change
            for each, change in task.debts
            if (each.creditor, each.customer, each.asset, each.reference) == wanted
        )
        return owed == amount * terms.amount // terms.per
    return False


def _may_give_up(record: Task | Block, debt: Obligation) -> int:
    """Return the unpaid redemption money of the bonds for which campaigns have just repaid a debt's creditor."""
    action = record.after.row(ActionRow, ActionRow.key(debt.reference)) if debt.cause is DebtCause.INCOME else None
    if action is None or action.terms.kind is not ActionKind.REDEMPTION or debt.customer:
        return 0
    total, terms = 0, action.terms
    for key, was, now in record.changed(Subscription):
        if was and now and now.account == debt.creditor and now.repaid > was.repaid and was.paid:
            row = record.before.row(OfferingRow, OfferingRow.key(key[1:33]))
            campaign = campaign_of(record.before, key[1:33])
            share = Fraction(was.awarded * campaign.rest(row), campaign.stakes(row))
            units = (was.unreturned if was.withheld else floor(share + Fraction(1, 2))) - now.unreturned
            bonds = outturn_since(record.after, row.terms.security, units, row.opened_ms, round_calls=ceil)
            proceeds = ceil(Fraction(bonds[terms.asset] * terms.amount, terms.per))
            total += ceil(proceeds * (1 - Fraction(action.paid_in, action.total_due)))
    return total


def _is_kept(block: Block, was: Penalty, now: Penalty) -> bool:
    """An unpaid penalty changes only after a correction of its asset's price, and never falls below its paid part."""
    prices = (row for _, row in block.before.rows(PublishedValue) if row.name.startswith(asset_text(was.asset)))
    return now.amount == was.amount or (
        now.amount >= was.paid and any(x.superseded and x.day <= was.day for x in prices)
    )


def _penalties(block: Block) -> Iterator[str]:
    unpaid = Counter()
    for _, was, now in block.changed(Penalty):
        if now is not None and now.status is PenaltyStatus.LAPSED:
            yield f"a penalty of {name(now.debtor)} lapsed"
        if was is not None and was.amount > was.paid and (now is None or not _is_kept(block, was, now)):
            yield f"an unpaid penalty of {name(was.debtor)} changed"
        if now is not None:
            unpaid[now.debtor, now.creditor, now.money] += now.paid - (was.paid if was else 0)
    for each in block.movements:
        unpaid[each.source, each.target, each.asset] -= each.amount
    if +unpaid:
        yield "a penalty counts as paid, and its creditor did not get the money"
