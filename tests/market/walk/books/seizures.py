"""Units that an order has taken count for their former holder on a record date before the order."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.reorganisations import Closure, Reorganised
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.walk.books.outturns import Outturns
from tests.market.walk.books.records import Block, Task


class _Taken(NamedTuple):
    """``source`` and ``target`` are accounts. A customer's share is the account and the customer, and has no target."""

    order_ms: int
    asset: bytes
    units: int
    source: bytes
    target: bytes = b""
    takes_all: bool = False


class Seizures:
    def __init__(self) -> None:
        self._taken: list[_Taken] = []

    def undone(self, row: ActionRow) -> Counter[bytes]:
        """Return what each account or customer had more on a record date than it has now."""
        more = Counter()
        for each in self._taken:
            if each.asset == row.terms.asset and each.order_ms >= row.record_ms:
                more[each.source] += each.units
                more.subtract({each.target: each.units} if each.target else {})
        return more

    def passed_back(self, task: Task, terms: AnnounceReorganisation, record_ms: int) -> bool:
        """Return whether a task of a spin-off only returns its outturns from the targets of later orders."""
        later = {(x.target, x.source) for x in self._taken if x.asset == terms.asset and x.order_ms >= record_ms}
        routes = {(x.source, x.target) for x in task.movements if x.cause is not Cause.ORDER}
        routes |= {(now.debtor, now.creditor) for _, _, now in task.changed(Obligation) if now}
        return terms.kind is Kind.SPIN_OFF and bool(routes) and routes <= later

    def task(self, task: Task) -> None:
        self._taken += _taken_by(task.movements)
        for key, _, done in task.changed(Reorganised):
            spun_off_ms = int.from_bytes(key[17:25], "big") if done.terms.kind is Kind.SPIN_OFF else inf
            outturns, asset = Outturns.of(done.terms, task.after, done.circulating), done.terms.asset
            old = [each for each in self._taken if each.asset == asset]
            self._taken = [each for each in self._taken if each.asset != asset]
            self._taken += [
                x._replace(asset=new, units=n)
                for x in old
                for new, n in outturns.replacing(x.units).items()
                if new == asset or x.takes_all or x.order_ms < spun_off_ms
            ]

    def block(self, block: Block) -> None:
        taken = _taken_by(block.movements[block.task_movements :])
        for key, was, now in block.changed(Beneficiary):
            if key[48:] != NOBODY and any(each.source + each.asset == key[:48] for each in taken):
                lost = (was.amount if was else 0) - (now.amount if now else 0)
                self._taken.append(_Taken(block.time_ms, key[32:48], lost, key[:32] + key[48:]))
        self._taken = self._taken + taken if any(block.after.rows(Closure)) or block.has_backlog else []


def _taken_by(movements: Iterable[Movement]) -> list[_Taken]:
    ordered = (x for x in movements if x.cause is Cause.ORDER and x.purpose and isinstance(x.purpose.record, OrderRow))
    return [
        _Taken(x.purpose.record.entered_ms, x.asset, x.amount, x.source, x.target, not x.purpose.record.asset)
        for x in ordered
    ]
