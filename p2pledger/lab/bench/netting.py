"""The workload *netting*: a venue enters trades in a market that nets both legs, and closes a cycle every second.

An order is the transaction that enters a trade, so its latency ends there. The closes run in the same blocks. After the
window a last cycle closes, and the correctness check requires every trade to be settled and every holding to be right.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.cluster.opening import carry_out
from p2pledger.lab.bench.venue import CALENDAR, VENUE, VENUE_ACCOUNT, WITHIN_S, VenueDesk
from p2pledger.lab.load.cluster_queries import final_row
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade
from p2pledger.market.conditions.calendars import calendar_key
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.netting.cycles import CycleRow, cycle_id
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.netting import CloseCycle, NettingMode, SetNetting

_OPEN_S: Final = 1.0
_POLL_S: Final = 0.1


class NettingDesk(VenueDesk):
    """Signs the trades, closes the cycles, and counts what they settled."""

    _entered = _settled = 0

    async def prepare(self) -> None:
        """Set up the market. Raises P2PLedgerError if the ledger refuses an operation."""
        await self._open_market()
        terms = SetNetting(VENUE_ACCOUNT, CALENDAR, NettingMode.BOTH)
        await self._send([self._signed([terms], VENUE.name)], "the netting terms were not set")

    def sign(self, trade: Trade) -> Order:
        identifier, data = self._signed([self._instruction(trade)], VENUE.name)
        return Order(trade, identifier, self._valid_until, data)

    async def close_cycles(self, ended: trio.Event) -> None:
        """Close one netting cycle after another, and a last one after ``ended`` is set."""
        async with self._cluster.connect(VENUE.name) as client:
            for number in count(1):
                with trio.move_on_after(_OPEN_S):
                    await ended.wait()
                is_last, failure = ended.is_set(), f"cycle {number} did not close"
                _, data = self._signed([CloseCycle(CALENDAR, number)], VENUE.name)
                await carry_out(client, [data], failure, timeout_s=WITHIN_S)
                deadline_s = trio.current_time() + WITHIN_S
                while (market := await _read_market(client)).cycle == number:
                    if trio.current_time() > deadline_s:
                        raise P2PLedgerError(failure, code="run_failed")
                    await trio.sleep(_POLL_S)
                key = CycleRow.key(cycle_id(market, number))
                cycle = CycleRow.decode(await final_row(client, CycleRow.table, key) or b"")
                self._settled += cycle.entered - cycle.removed
                if is_last:
                    return

    def count(self, trade: Trade) -> None:
        """Record an entered trade, for the final check in ``faults``."""
        self._entered += 1

    async def faults(self, entered: Iterable[Trade]) -> tuple[str, ...]:
        """Return a message unless the netting cycles have settled exactly the trades that were entered."""
        wanted = self._entered + sum(1 for _ in entered)
        return (f"cycles settled {self._settled:,} of {wanted:,} trades",) if self._settled != wanted else ()


async def _read_market(client: Client) -> MarketRow:
    """Read one row. The view ``netting`` lists up to 200 cycles, so polling it would cost more as a run goes on."""
    return MarketRow.decode(await final_row(client, MarketRow.table, MarketRow.key(calendar_key(CALENDAR))) or b"")
