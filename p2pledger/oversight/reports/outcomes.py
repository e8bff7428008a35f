"""Finds when an instruction failed and ended, from the earlier versions of its row in the index."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.index.past import Past
from p2pledger.market.index.unsettled import is_failing


def may_have_failed(status: str) -> bool:
    """Return whether an open instruction with this status may ever have failed.

    Only its lock and its end take the status of a fail away.
    """
    return status.startswith(("failing", "locked"))


class Timeline:
    """The heights at which an instruction failed and ended, found from its row ``row`` at ``height``.

    A height of 0 means that the event has not happened. Unless it ``may_have_failed``, its past is not searched.
    """

    def __init__(
        self, past: Past, key: bytes, row: InstructionRow, height: int, *, may_have_failed: bool = True
    ) -> None:
        self._past, self._key, self._row = past, key, row
        self.ended = 0 if row.is_open else row.final.height or self._first(lambda then: not then.is_open, height)
        """The height of the block that settled, cancelled or rejected the instruction; 0 while it is open."""
        # Only its lock and its end take the status of a fail away.
        looks = sorted({self.ended - 1 if self.ended else height, row.irrevocable.height - 1}, reverse=True)
        is_known = may_have_failed and not 0 < self.ended <= past.index.base
        self.last_failing = next((at for at in looks if is_known and self._holds(is_failing, at)), 0)
        """The height of the last block after which the instruction was failing; 0 if it never was."""

    def first_failing(self) -> int:
        """Return the height of the first block after which the instruction was failing; 0 if it never was."""
        unlocked = self._row.irrevocable.height - 1
        until = unlocked if self._holds(is_failing, unlocked) else self.last_failing
        return until and self._first(is_failing, until)

    def _holds(self, test: Callable[[InstructionRow], bool], height: int) -> bool:
        if height < self._row.entry.height:
            return False
        data = self._past.index.row(InstructionRow.table, self._key, height)
        return data is not None and test(InstructionRow.decode(data))

    def _first(self, test: Callable[[InstructionRow], bool], until: int) -> int:
        """Return the first height at which a test holds.

        Events before the start of the index count at its base height, which is in no period.
        """
        lowest = max(self._row.entry.height, self._past.index.base)
        return bisect_left(range(until), True, lowest, key=lambda at: self._holds(test, at))
