"""Independent books of when trades settle.

No trade settles while it is on hold, or before its date. In an open real-time market, a due trade that nothing hinders
settles within a few blocks. In any other gross market, a trade that matches in business hours is tried that day.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, legs_of
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market.instructions import Origin, SetHold
from tests.market.walk.books.charges import needed_units
from tests.market.walk.books.records import Block, may_lack, name


class RealTime:
    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._unhindered: dict[bytes, list[int]] = {}
        """For each open real-time trade, the times of the latest blocks after which it could have settled."""

    def block(self, block: Block) -> Iterator[str]:
        for key, was, row in block.changed(InstructionRow) if block.rules_version >= 7 else ():
            if row is None or not row.is_principal or not row.is_agreed:
                continue
            calendar = require_calendar(block.after, row.calendar)
            today = calendar.day_of(block.time_ms)
            if key in self._unhindered and row.settlement is Settlement.SETTLED:
                self._counts[f"real time: settled when {was.settlement.name.lower()} {was.reason}"] += 1
                if today < row.settle_day or (was.holds and SetHold not in map(type, block.operations)):
                    yield f"a trade of {name(row.by)} has settled early or on hold"
            elif row.is_open and not (was and was.is_agreed) and row.calendar_version == calendar.version:
                if calendar.real_time:
                    self._unhindered[key] = []
                elif _is_due(block, row) and not row.holds and not market_of(block.after, row.calendar):
                    if row.due_ms > calendar.cut_off_ms(today):
                        yield f"a trade of {name(row.by)} is not tried on its date"
        for key, times in list(self._unhindered.items()):
            row = block.after.row(InstructionRow, key)
            if row is None or not row.is_open:
                del self._unhindered[key]
            elif block.has_backlog or not _is_due(block, row) or _may_be_hindered(block.after, key, row):
                times.clear()
            elif not times or block.time_ms >= times[-1] + 100:
                times.append(block.time_ms)
                if len(times) > 2 + len(self._unhindered) // 4:
                    yield f"a covered trade of {name(row.by)} waits in a real-time market"


def _is_due(block: Block, row: InstructionRow) -> bool:
    calendar = require_calendar(block.after, row.calendar)
    today = calendar.day_of(block.time_ms)
    is_open = calendar.opening_ms(today) <= block.time_ms <= calendar.cut_off_ms(today)
    return is_open and calendar.is_business_day(today) and row.effective_day <= today


def _may_be_hindered(books: Books, key: bytes, row: InstructionRow) -> bool:
    if row.holds or row.origin is Origin.VENUE or not books.is_empty(Table.PERMISSIONS):
        return True
    if row.calendar_version != require_calendar(books, row.calendar).version:  # It keeps its scheduled attempt.
        return True
    needed = needed_units(legs_of(books, key))
    for leg in legs_of(books, key):
        is_ruled = books.account(leg.giver).flags or books.account(leg.taker).flags
        if is_ruled or books.asset(leg.asset).flags & ~AssetFlag.CLAIMS.value:
            return True
    return any(may_lack(books, *holding, amount) for holding, amount in needed.items())
