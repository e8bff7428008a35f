"""A customer of an omnibus account gets its income, and its share changes for no other reason than the documented ones.

Those are an allocation, a redemption, a payment for the customer, porting, and a regulatory order over the account.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.parties import SubAccount
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, Rounding
from p2pledger.primitives.market.governance import PortAccount, PortHolding
from p2pledger.primitives.market.obligations import PayObligation
from p2pledger.primitives.market.parties import Allocate
from tests.market.walk.books.income import income_of
from tests.market.walk.books.records import Block, Task, name, redemption
from tests.market.walk.books.seizures import Seizures

Share = tuple[bytes, bytes, bytes]
"""Account, asset, customer."""


@dataclass
class Customers:
    counts: Counter[str]
    seizures: Seizures
    announced: dict[bytes, ActionRow] = field(default_factory=dict)
    lacking: dict[bytes, Counter[Share]] = field(default_factory=dict)
    """By corporate action, from its record date until it is paid: the money that each customer has yet to get."""
    excused: dict[bytes, set[bytes]] = field(default_factory=dict)
    """By corporate action: the accounts that were paid under a regulatory order, whose customers may get less."""
    expected: Counter[Share] = field(default_factory=Counter)
    """The changes of shares that the tasks of this block explain."""

    def take_registers(self, books: Books, has_ended: Callable[[ActionRow], bool]) -> None:
        """Note the customers' entitlements for each record date that has ended."""
        for identifier in [each for each, row in self.announced.items() if has_ended(row)]:
            action = self.announced.pop(identifier)
            terms, shares = action.terms, self.seizures.undone(action)
            shares.update(
                {x[:32] + x[48:]: row.amount for x, row in books.rows(Beneficiary) if x[32:48] == terms.asset}
            )
            self.lacking[identifier] = Counter(
                {(x[:32], terms.money, x[32:]): _income(terms, n) for x, n in shares.items() if any(x[32:])}
            )

    def task(self, task: Task) -> Iterator[str]:
        got, owed = _changes(task.changed(Beneficiary)), Counter()
        got.update(_into_sub_accounts(task.after, task.movements))
        for row, change in task.debts:
            owed[row.creditor, row.asset, row.customer] += change if row.customer else 0
            if row.customer and change < 0 and (terms := redemption(task.before, row.asset)):  # It is owed in money.
                owed[row.creditor, row.asset, row.customer] -= change
                owed[row.creditor, terms.money, row.customer] -= _income(terms, -change)
        self.expected.update(got)
        if task.kind is DueKind.REORGANISE:  # It has books of its own. It may restate a bond's announced payments.
            self.announced |= {key[1:33]: x for key, _, x in task.changed(ActionRow) if key[1:33] in self.announced}
            return
        got.update(owed)
        if task.kind is DueKind.PAY_HOLDERS:
            row = task.after.row(ActionRow, ActionRow.key(task.reference))
            if row.terms.kind is ActionKind.REDEMPTION:
                for (at, asset, who), change in list(got.items()):
                    if asset == row.terms.asset:
                        self.counts["payments to customers of omnibus accounts"] += 1
                        got[at, asset, who] = 0
                        got[at, row.terms.money, who] -= _income(row.terms, -change)
            elif (lacking := self.lacking.get(task.reference)) is not None:
                lacking.subtract(got)
                got.clear()
                moved = {account for each in task.movements for account in (each.source, each.target)}
                excused = self.excused.setdefault(task.reference, set())
                excused.update(
                    at for at, _, _ in lacking if at in moved and _is_ordered(task.before, at, task.movements)
                )
                if row.status is ActionStatus.PAID:
                    self.counts["payments to customers of omnibus accounts"] += len(lacking)
                    got.subtract({share: n for share, n in lacking.items() if n < 0 or share[0] not in excused})
                    del self.lacking[task.reference], self.excused[task.reference]
            else:
                return
        yield from _findings(got, task.before, task.movements)

    def block(self, block: Block) -> Iterator[str]:
        for key, _, row in block.changed(ActionRow):
            if row and (row.is_for_vote or row.terms.kind is ActionKind.REORGANISATION):
                continue
            if row and row.status is ActionStatus.ANNOUNCED and row.terms.kind is not ActionKind.REDEMPTION:
                self.announced[key[1:33]] = row
            else:
                self.announced.pop(key[1:33], None)
        unexplained = _changes(block.changed(Beneficiary))
        unexplained.update(_into_sub_accounts(block.after, block.movements))
        unexplained.subtract(self.expected)
        self.expected.clear()
        for act in block.operations:
            if isinstance(act, Allocate):
                unexplained[act.account, act.asset, act.source] += act.amount if act.source else 0
                unexplained[act.account, act.asset, act.target] -= act.amount if act.target else 0
            elif isinstance(act, PayObligation):
                key = Obligation.key(act.obligation)
                row = block.before.row(Obligation, key)
                unexplained[row.creditor, row.asset, row.customer] -= act.amount if row.customer else 0
            elif isinstance(act, PortAccount | PortHolding):
                unexplained = Counter({share: n for share, n in unexplained.items() if share[0] != act.account})
                if any(isinstance(each, Allocate | PayObligation) for each in block.operations):
                    return
        yield from _findings(unexplained, block.before, block.movements)


def _into_sub_accounts(books: Books, movements) -> Counter[Share]:
    """Return the units that allocations have moved into each sub-account. They are still the customer's."""
    moved = Counter()
    for each in movements:
        for account, sign in ((each.source, -1), (each.target, 1)) if each.operation == Allocate.code else ():
            if row := books.row(SubAccount, SubAccount.key(account)):
                moved[row.omnibus, each.asset, row.customer] += sign * each.amount
    return moved


def _share(key: bytes) -> Share:
    return key[:32], key[32:48], key[48:]


def _income(terms: AnnounceAction, units: int) -> int:
    return income_of(replace(terms, rounding=Rounding.DOWN), units)


def _changes(rows) -> Counter[Share]:
    changes = {_share(key): (now.amount if now else 0) - (was.amount if was else 0) for key, was, now in rows}
    return Counter({share: change for share, change in changes.items() if share[2] != NOBODY})


def _is_ordered(books: Books, account: bytes, movements) -> bool:
    """Return whether an order took units from the account, or may have caught its money."""
    return any(each.source == account and each.cause is Cause.ORDER for each in movements) or bool(
        books.account(account).flags & AccountFlag.ORDERED
    )


def _findings(surplus: Counter[Share], books: Books, movements) -> Iterator[str]:
    for (account, _, who), amount in surplus.items():
        if amount > 0 or (amount < 0 and not _is_ordered(books, account, movements)):
            yield f"{name(who)} {'gains' if amount > 0 else 'lacks'} {abs(amount)} as a customer of {name(account)}"
