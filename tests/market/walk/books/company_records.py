"""The records of a cap table, kept from the operations and the splits. They move no asset, and leave when they end."""

from dataclasses import dataclass, replace
from fractions import Fraction

from p2pledger.market.features.cap_table import records
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market.cap_table import AddRecord, EndRecord, RecordLeaver, VestRecord
from tests.market.market_world import DAY_MS
from tests.market.walk.books.cap_table import Grant

_MOVING_NOTHING = AddRecord, VestRecord, EndRecord, RecordLeaver


@dataclass
class _Record:
    """``ratio``: today's shares for one of its own day. ``accelerated`` is in today's shares."""

    terms: AddRecord
    day: int
    ratio: Fraction = Fraction(1)
    accelerated: Fraction = Fraction(0)

    def shares(self, day):
        """Return the quantity and its vested part. The walk's records vest by months, and never stop."""
        quantity = int(self.terms.quantity * self.ratio)
        grant = Grant(replace(self.terms, quantity=quantity), self.day, 0, int(self.accelerated), quantity)
        return quantity, grant.vested(day)


class CompanyRecords:
    def __init__(self, counts):
        self._counts, self._open = counts, {}

    def block(self, block):
        day = block.time_ms // DAY_MS
        for split in (each for each in block.converted if each.ratio):
            for record in (each for each in self._open.values() if each.terms.asset == split.terms.asset):
                record.ratio, record.accelerated = record.ratio * split.ratio, record.accelerated * split.ratio
                self._counts["records that followed a split"] += 1
        for act in block.operations:
            if isinstance(act, AddRecord):
                self._open[act.company, act.label] = _Record(act, day)
            elif isinstance(act, VestRecord):
                self._open[act.company, act.label].accelerated += act.accelerated
            elif isinstance(act, EndRecord):
                self._open.pop((act.company, act.label), None)
        if block.operations and all(isinstance(act, _MOVING_NOTHING) for act in block.operations):
            if block.movements[block.task_movements :]:
                yield "a record or a leaver has moved an asset"
        yield from self._compare(block, day)

    def _compare(self, block, day):
        rows = {(row.terms.company, row.terms.label): row for _, row in block.after.rows(records.RecordRow)}
        yield from (f"record {label} has ended, and keeps its row" for _, label in rows.keys() - self._open.keys())
        for key, record in list(self._open.items()):
            terms, row = record.terms, rows.get(key)
            if 0 < terms.expiry_day < day:
                if row is None:
                    del self._open[key]
                elif not block.has_backlog:
                    yield f"record {terms.label} has expired, and keeps its row"
            elif row is None:
                yield f"record {terms.label} has vanished"
            elif terms.asset and not block.after.asset(terms.asset).flags & AssetFlag.CLOSED:
                shown = records.as_grant(block.after, row).quantity, records.vested(block.after, row, day)
                if shown != record.shares(day):
                    yield f"record {terms.label} has {shown} shares and vested shares, not {record.shares(day)}"
