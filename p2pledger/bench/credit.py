"""The workload *credit*: trades of a venue that use limits and committed positions, and free them by settling.

Every broker has a credit line of the bank in money, a committed position in each security, and a venue limit in every
asset. An order is one transaction in which the venue instructs a trade and settles it. It changes four counters twice.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import count
from typing import Final

from p2pledger.cluster.consortium import BANK, MemberPlan
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import carry_out, keeper_of
from p2pledger.load.orders import Order
from p2pledger.load.trades import Trade, World
from p2pledger.primitives.market.calendars import NO_OFFSET, Lateness, SetCalendar
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin, Settle
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.names import account_named, asset_id
from p2pledger.primitives.transactions import Operation, Transaction

__all__ = ["VENUE", "CreditDesk"]

VENUE: Final = MemberPlan("EXCHANGE", ("venue",))
"""The member that the workload adds to its cluster."""
_VENUE: Final = account_named(VENUE.name)
_CALENDAR: Final = "CREDIT"
_WITHIN_S: Final = 300.0


class CreditDesk:
    """Sets the limits in a world that is open already, signs the trades, and counts again what they freed."""

    def __init__(self, cluster: Cluster, world: World, valid_until: int) -> None:
        self._cluster, self._world, self._valid_until = cluster, world, valid_until
        self._salts = count()
        self._day, self._hour = divmod(int(time.time()) // 3_600, 24)

    async def prepare(self) -> None:
        """P2PLedgerError where the ledger refuses something."""
        world, money = self._world, self._world.moneys[0][0]
        # It is noon in this market whenever it is measured, so no run meets the end of the day.
        offset = NO_OFFSET + (12 - self._hour) * 60
        calendar = SetCalendar(_VENUE, _CALENDAR, offset, (), (), 0, 1_440, 0, Lateness.REFUSE)
        market = [self._signed([calendar], VENUE.name)]
        limits = [self._signed([AuthoriseVenue(account_named(name), _VENUE, True)], name) for name in world.brokers]
        for text, units in world.opening.items():
            asset, keeper = asset_id(text), keeper_of(self._cluster.consortium, text)
            if text != money:
                market.append(self._signed([SetVenue(account_named(keeper), asset, _VENUE, True)], keeper))
            for name in world.brokers:
                broker = account_named(name)
                credit = SetLimit(account_named(BANK), broker, LimitKind.CREDIT, asset, units)
                cover = credit if text == money else CommitUnits(broker, _VENUE, asset, units, _CALENDAR)
                at_venue = SetLimit(_VENUE, broker, LimitKind.VENUE, asset, units)
                limits.append(self._signed([cover, at_venue], name, BANK, VENUE.name))
        async with self._cluster.connect() as client:
            for step in (market, limits):
                await carry_out(client, [data for _, data in step], "the limits were not set", timeout_s=_WITHIN_S)

    def sign(self, trade: Trade) -> Order:
        seller, buyer = account_named(trade.seller), account_named(trade.buyer)
        legs = (
            Leg(seller, buyer, asset_id(trade.source), trade.quantity),
            Leg(buyer, seller, asset_id(trade.money), trade.price),
        )
        salt = trade.number.to_bytes(16, "big")
        made = Instruct(_VENUE, salt, Origin.VENUE, b"", "", self._day, self._day, _CALENDAR, 0, 2, legs)
        identifier, data = self._signed([made, Settle(made.id, _VENUE)], VENUE.name)
        return Order(trade, identifier, self._valid_until, data)

    async def faults(self, settled: Iterable[Trade]) -> tuple[str, ...]:
        """What is wrong unless each limit and position has freed exactly what its broker gave, and none is in use."""
        given: Counter[tuple[bytes, bytes]] = Counter()
        for trade in settled:
            given[account_named(trade.seller), asset_id(trade.source)] += trade.quantity
            given[account_named(trade.buyer), asset_id(trade.money)] += trade.price
        wrong = 2 * len(self._world.brokers) * len(self._world.opening)
        async with self._cluster.connect() as client:
            for name in self._world.brokers:
                lines = (await client.limits(account_named(name))).statement.lines
                wrong -= sum((line.used, line.freed) == (0, given[line.account, line.asset]) for line in lines)
        return (f"{wrong} limits have not freed what the trades used",) if wrong else ()

    def _signed(self, operations: Sequence[Operation], *signers: str) -> tuple[bytes, bytes]:
        """The id of a transaction, and its bytes."""
        genesis, salt = self._cluster.genesis, next(self._salts).to_bytes(16, "big")
        payer, fee = account_named(signers[0]), genesis.parameters.least_fee * len(operations)
        transaction = Transaction(genesis.network_id, self._valid_until, salt, payer, tuple(operations), fee)
        return transaction.id, transaction.sign(self._cluster.consortium.member_keys[name] for name in signers)
