"""Independent books of who may stake and issue. They check conditions that held both before and after a block."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.parameters_in_force import parameters_by_name
from p2pledger.market.conditions.instruments import InstrumentRow
from p2pledger.market.conditions.parties import party_of
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.chain.transactions import Pay, Stake, Unstake
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.names import AssetKind
from tests.market.walk.books.records import Block


class StakeAmounts:
    """Under pos, a stake withdrawn under rules version 5 comes back only with its amount. No leg outlasts that."""

    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._amounts: dict[bytes, int] = {}
        self._withdrawn: set[bytes] = set()

    def block(self, block: Block) -> Iterator[str]:
        for each in block.operations:
            if isinstance(each, Unstake) and block.rules_version >= 5:
                self._withdrawn.add(each.stake)
            elif isinstance(each, Stake):
                if each.id in self._withdrawn:
                    self._counts["stakes made again"] += 1
                    if self._amounts.get(each.id, each.amount) != each.amount:
                        yield f"a withdrawn stake came back with another amount: {each}"
                self._amounts[each.id] = each.amount


class FrozenStakes:
    """Remembers the freezes of everything that were made under rules version 5."""

    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._freezes: dict[bytes, Order] = {}

    def block(self, block: Block) -> Iterator[str]:
        for each in block.operations if block.rules_version >= 5 else ():
            if isinstance(each, Order) and each.power is Power.RELEASE:
                self._freezes.pop(each.lifts, None)
            elif isinstance(each, Order) and each.power is Power.FREEZE and not each.asset:
                if not each.consumes or Bucket.FREE in each.consumes:
                    self._freezes[each.id] = each
            elif isinstance(each, Pay | Stake):
                self._counts["stakes and native payments"] += 1
                account = each.source if isinstance(each, Pay) else each.account
                if any(_reaches(block, order, account) for order in self._freezes.values()):
                    yield f"frozen native money moved: {each}"


def _reaches(block: Block, order: Order, account: bytes) -> bool:
    if 0 < order.expires_ms < block.time_ms:
        return False
    if order.account:
        return order.account == account
    return all(party_of(books, account) == order.party for books in (block.before, block.after))


def undescribed_issues(block: Block, counts: Counter[str]) -> Iterator[str]:
    states = block.before, block.after
    if not all(parameters_by_name(books).get("accredited_issuers") for books in states):
        return
    counts["blocks under accredited_issuers"] += 1
    for each in block.movements:
        if each.cause is Cause.CREATION and each.operation and block.after.asset(each.asset).kind is AssetKind.SECURITY:
            if block.after.row(InstrumentRow, each.asset) is None:
                yield f"a security without a description was issued: {each}"
