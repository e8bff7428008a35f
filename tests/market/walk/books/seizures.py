"""Units that an order has taken count for their former holder on a record date before the order."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.reorganisations import Closure, Reorganised
from p2pledger.market.holdings.movement import Cause, Movement
from tests.market.walk.books.outturns import Outturns
from tests.market.walk.books.records import Block, Task


class _Taken(NamedTuple):
    """``source`` and ``target`` are accounts. A customer's share is the account and the customer, and has no target."""

    order_ms: int
    asset: bytes
    units: int
    source: bytes
    target: bytes = b""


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

    def task(self, task: Task) -> None:
        self._taken += _taken_by(task.movements)
        for _, _, done in task.changed(Reorganised):
            outturns, asset = Outturns.of(done.terms, task.after, done.circulating), done.terms.asset
            old = [each for each in self._taken if each.asset == asset]
            self._taken = [each for each in self._taken if each.asset != asset]
            self._taken += [
                x._replace(asset=new, units=n) for x in old for new, n in outturns.replacing(x.units).items()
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
    return [_Taken(x.purpose.record.entered_ms, x.asset, x.amount, x.source, x.target) for x in ordered]
