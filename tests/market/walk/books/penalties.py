"""Only a party at fault pays a settlement penalty.

The books watch each pending penalty's debtor until the cut-off. It is excused if, in the last two blocks, it had its
units and permissions and no hold was set, or a principal asset was in quarantine. The second block allows for a retry.
It is also excused if the network made no block around the cut-off. Where both legs are netted, the cycle's blame
(``cycles.py``) stands unless all sides come to have their units.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.netting import NettingMode
from tests.market.walk.books.barred import barred_sides
from tests.market.walk.books.charges import needed_units
from tests.market.walk.books.records import Block, is_quarantined, may_lack, name

_OUTAGE_MS = 31 * 60_000
_UNDECIDED = PenaltyStatus.PENDING, PenaltyStatus.LATE


@dataclass
class Penalties:
    counts: Counter[str]
    watched: dict[bytes, list[tuple[int, str]]] = field(default_factory=dict)
    """By the key of a penalty: the time of each block since it arose, and the debtor's excuse after that block."""
    agreed_ms: dict[bytes, int] = field(default_factory=dict)

    def _late_match_faults(self, block: Block, trade: bytes, penalty: Penalty) -> Iterator[str]:
        row = block.after.row(InstructionRow, trade)
        calendars = [books.row(CalendarRow, calendar_key(row.calendar)) for books in (block.before, block.after)]
        cut_off_ms = min(each.cut_off_ms(penalty.day) for each in calendars if each)
        if penalty.day < row.settle_day or self.agreed_ms[trade] <= cut_off_ms:
            yield f"{name(penalty.debtor)} was fined for late matching on a day that it had not cost"

    def block(self, block: Block, place: BlockContext) -> Iterator[str]:
        for key, _, row in block.changed(InstructionRow):
            if row is not None and row.is_agreed:
                self.agreed_ms.setdefault(key, block.time_ms)
        for key, was, now in block.changed(Penalty):
            if was is None and now.matched_ms:
                self.counts["penalties for late matching"] += 1
                yield from self._late_match_faults(block, key[1:33], now)
            elif was is None and now.status in _UNDECIDED and block.rules_version >= 5:
                self.watched[key] = []
        for key, seen in list(self.watched.items()):
            penalty = block.after.row(Penalty, key)
            if penalty is not None and penalty.status in _UNDECIDED:
                seen.append((block.time_ms, _excuse(block, place, key[1:33], penalty.debtor)))
                continue
            del self.watched[key]
            if penalty is not None:
                self.counts["penalties whose debtor was at fault"] += 1
                calendar = calendar_key(block.after.row(InstructionRow, key[1:33]).calendar)
                cut_off_ms = block.before.row(CalendarRow, calendar).cut_off_ms(penalty.day)
                if excuse := _excuse_at(cut_off_ms, seen, block.time_ms):
                    yield f"{name(penalty.debtor)} was fined although {excuse}"


def _excuse(block: Block, place: BlockContext, trade: bytes, debtor: bytes) -> str:
    books = block.after
    row = books.row(InstructionRow, trade)
    market = market_of(books, row.calendar)
    is_netted = market is not None and market.mode is NettingMode.BOTH
    legs = [leg for _, leg in books.rows(LegRow, trade)]
    if any(is_quarantined(books, leg.asset) and not leg.is_charge for leg in legs):
        return "an asset was in quarantine"
    if block.rules_version >= 9 and debtor in barred_sides(books, place, trade):
        return ""
    needed = {holding: units for holding, units in needed_units(legs).items() if holding[0] == debtor or is_netted}
    is_short = any(may_lack(books, who, asset, amount) for (who, asset), amount in needed.items())
    return "" if is_short or block.has_backlog or row.holds else "it could deliver"


def _excuse_at(cut_off_ms: int, seen: list[tuple[int, str]], now_ms: int) -> str:
    before = [each for each in seen if each[0] <= cut_off_ms]
    next_ms = next((time_ms for time_ms, _ in seen if time_ms > cut_off_ms), now_ms)
    if before and next_ms - before[-1][0] > _OUTAGE_MS:
        return "the network was down"
    return before[-1][1] if len(before) > 1 and before[-1][1] == before[-2][1] else ""
