"""The workload *credit*: trades of a venue that use limits and committed positions, and free them by settling.

Every broker has a credit line of the bank in money, a committed position in each security, and a venue limit in every
asset. An order is one transaction in which the venue instructs a trade and settles it. It changes four counters twice.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import cached_property

from p2pledger.client.access.consortium import BANK
from p2pledger.lab.bench.venue import CALENDAR, VENUE, VENUE_ACCOUNT, VenueDesk
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.names import asset_id, genesis_account_id


class CreditDesk(VenueDesk):
    """Runs the workload *credit*: sets credit limits, signs trades, and checks that settling freed the limits."""

    @cached_property
    def _given(self) -> Counter[tuple[str, str]]:
        return Counter()

    async def prepare(self) -> None:
        """Set the limits. Raises P2PLedgerError if the ledger refuses an operation."""
        world, money = self._world, self._world.moneys[0][0]
        await self._open_market()
        limits = []
        for text, units in world.opening.items():
            asset = asset_id(text)
            for name in world.brokers:
                broker = genesis_account_id(name)
                credit = SetLimit(genesis_account_id(BANK), broker, LimitKind.CREDIT, asset, units)
                cover = credit if text == money else CommitUnits(broker, VENUE_ACCOUNT, asset, units, CALENDAR)
                at_venue = SetLimit(VENUE_ACCOUNT, broker, LimitKind.VENUE, asset, units)
                limits.append(self._signed([cover, at_venue], name, BANK, VENUE.name))
        await self._send(limits, "the limits were not set")

    def sign(self, trade: Trade) -> Order:
        made = self._instruction(trade)
        identifier, data = self._signed([made, Settle(made.id, VENUE_ACCOUNT)], VENUE.name)
        return Order(trade, identifier, self._valid_until, data)

    def count(self, trade: Trade) -> None:
        """Record a settled trade, for the final check in ``faults``."""
        self._given[trade.seller, trade.source] += trade.quantity
        self._given[trade.buyer, trade.money] += trade.price

    async def faults(self, settled: Iterable[Trade]) -> tuple[str, ...]:
        """Return a message if any credit limit or committed position is wrong after the run.

        Each must be unused, and must have freed exactly the amount that its broker delivered.
        """
        given = Counter(
            {(genesis_account_id(name), asset_id(text)): units for (name, text), units in self._given.items()}
        )
        for trade in settled:
            given[genesis_account_id(trade.seller), asset_id(trade.source)] += trade.quantity
            given[genesis_account_id(trade.buyer), asset_id(trade.money)] += trade.price
        wrong = 2 * len(self._world.brokers) * len(self._world.opening)
        async with self._cluster.connect() as client:
            for name in self._world.brokers:
                lines = (await client.limits(genesis_account_id(name))).statement.lines
                wrong -= sum((line.used, line.freed) == (0, given[line.account, line.asset]) for line in lines)
        return (f"{wrong} credit limits were not released after their trades",) if wrong else ()
