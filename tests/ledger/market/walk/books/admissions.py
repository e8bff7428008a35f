"""Independent books of who may stake and issue. They check conditions that held both before and after a block."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.instruments import InstrumentRow
from p2pledger.ledger.market.conditions.orders import OrderRow
from p2pledger.ledger.market.holdings.movement import Cause
from p2pledger.ledger.parameters_in_force import settings
from p2pledger.primitives.chain.transactions import Pay, Stake
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind
from tests.ledger.market.walk.books.records import Block


def frozen_stakes(block: Block, counts: Counter[str]) -> Iterator[str]:
    for each in block.operations:
        if isinstance(each, Pay | Stake):
            counts["stakes and native payments"] += 1
            account = each.source if isinstance(each, Pay) else each.account
            if _freezes(block.before, account, block.time_ms) & _freezes(block.after, account, block.time_ms):
                yield f"frozen native money moved: {each}"


def _freezes(books: Books, account: bytes, time_ms: int) -> set[bytes]:
    return {
        key
        for key, row in books.rows(OrderRow)
        if row.power is Power.FREEZE and not row.asset and not row.consumes and row.stands_at(time_ms)
        if any(subject == account for subject, _ in row.over)
    }


def undescribed_issues(block: Block, counts: Counter[str]) -> Iterator[str]:
    states = block.before, block.after
    if not all(settings(books).get("accredited_issuers") for books in states):
        return
    counts["blocks under accredited_issuers"] += 1
    for each in block.movements:
        if each.cause is Cause.CREATION and each.operation and block.after.asset(each.asset).kind is AssetKind.SECURITY:
            if block.after.row(InstrumentRow, each.asset) is None:
                yield f"a security without a description was issued: {each}"
