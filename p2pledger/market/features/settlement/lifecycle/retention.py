"""When penalties and the other rows of late trades are finished, and which old records late trades may still read.

A penalty is finished when it is paid and its instruction is no longer open: until then it keeps its day from being
charged twice, and tells who may buy in.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import MarketClaim, needs_of_action
from p2pledger.market.conditions.exemptions import PastExemption
from p2pledger.market.conditions.needed import EVERY_SUBJECT, Need, needed
from p2pledger.market.conditions.published import name_digest
from p2pledger.market.feature import LONG_AGO_MS, Retention
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.legs.former_legs import former_legs
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import Allocator, PartialConsent
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS

_MAX_LEGS: Final = 256
"""The most legs of an instruction that the retention survey reads.

For a larger instruction, the old records of every asset are retained.
"""
_PRICED: Final = (PenaltyStatus.CHARGED, PenaltyStatus.LAPSED)


def _is_open(books: Books, instruction: bytes) -> bool:
    row = books.row(InstructionRow, instruction)
    return row is not None and row.is_open


def _penalty_finished_ms(books: Books, key: bytes, row: Penalty) -> int | None:
    return 0 if row.status in _PRICED and row.paid == row.amount and not _is_open(books, key[1:33]) else None


def _consent_finished_ms(books: Books, key: bytes, row: PartialConsent) -> int | None:
    """Return when a consent is finished: at once if its instruction has ended.

    A consent for a security or for all, whose scope has at most 16 bytes, is standing data and never finished.
    """
    return LONG_AGO_MS if any(key[49:65]) and not _is_open(books, key[33:65]) else None


def _allocator_finished_ms(books: Books, key: bytes, row: Allocator) -> int | None:
    return None if _is_open(books, key[1:33]) else LONG_AGO_MS


def _exemption_finished_ms(books: Books, key: bytes, row: PastExemption) -> int | None:
    """Return when an exemption changed, once the next day's tasks have run. They assess every earlier cut-off."""
    due_ms = next_due_ms(books.state)
    return row.until_ms if due_ms is None or due_ms > row.until_ms + DAY_MS else None


def _delete(books: Books, block: BlockContext, key: bytes, row: PartRow) -> int:
    books.write(Table.FAILS, key, None)
    return 1


def needs_of_penalty(books: Books, block: BlockContext, key: bytes, row: Penalty) -> Iterator[Need]:
    """Yield the need to retain the price of an unpriced penalty's day, from whichever publishers the market has by
    then.
    """
    if row.status not in _PRICED:
        yield Need(name_digest(asset_text(row.asset)), row.day)
        if block.has(Gate.PRICES_HAVE_CURRENCIES):
            yield Need(name_digest(f"{asset_text(row.asset)}/{asset_text(row.money)}"), row.day)


def needs_of_instruction(books: Books, block: BlockContext, key: bytes, row: InstructionRow) -> Iterator[Need]:
    """Yield the need to retain the records since an unsettled instruction's dates.

    A cancelled instruction counts too. The allocations or novated sides that replaced it have the same dates, and the
    retention survey may have missed them, because they can be created while it runs.
    """
    day = min(row.trade_day, row.settle_day)
    if day >= needed(books).limit_day or row.settlement is Settlement.SETTLED or not row.is_principal:
        return
    if row.legs_there > _MAX_LEGS or (row.legs_there < row.leg_count and row.is_open):
        yield Need(EVERY_SUBJECT, day)
    else:
        legs = [*legs_of(books, key), *(each.leg for each in former_legs(books, key, row))]
        yield from (Need(leg.asset, day) for leg in legs)


def needs_of_late_leg(books: Books, block: BlockContext, key: bytes, row: LateLeg) -> Iterator[Need]:
    """Yield the need to retain the records since a late leg's dates.

    A leg of a trade across ledgers has no dates, so the start of its period (``from_ms``) is used.
    """
    yield Need(row.asset, min(row.trade_day, row.settle_day) or max(0, row.from_ms // DAY_MS - 2))


def needs_of_claim(books: Books, block: BlockContext, key: bytes, row: MarketClaim) -> Iterator[Need]:
    return needs_of_action(books, key[37:69])


RETENTIONS: Final = (
    Retention(Penalty, _penalty_finished_ms, _delete),
    Retention(PartialConsent, _consent_finished_ms, _delete),
    Retention(PastExemption, _exemption_finished_ms, _delete, gate=Gate.PENALTIES_BY_DATE),
    Retention(Allocator, _allocator_finished_ms, _delete, gate=Gate.RECORDED_OBSTACLES),
)
