"""The code that the workloads *credit* and *netting* share: a venue that instructs the trades of all brokers."""

from __future__ import annotations

import time
from collections.abc import Sequence
from itertools import count
from typing import Final

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import carry_out, keeper_of
from p2pledger.lab.load.trades import Trade, World
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import NO_OFFSET

VENUE: Final = MemberPlan("EXCHANGE", ("venue",))
"""The member that these workloads add to their cluster."""
VENUE_ACCOUNT: Final = genesis_account_id(VENUE.name)
CALENDAR: Final = "BENCH"
WITHIN_S: Final = 300.0


class VenueDesk:
    """Signs the venue's transactions, on a ledger whose assets and holdings are already set up."""

    def __init__(self, cluster: Cluster, world: World, valid_until: int) -> None:
        self._cluster, self._world, self._valid_until = cluster, world, valid_until
        self._salts = count()
        self._day, self._hour = divmod(int(time.time()) // 3_600, 24)

    def _calendar(self) -> SetCalendar:
        # It is noon in this market whenever it is measured, so no run meets the end of the day.
        offset = NO_OFFSET + (12 - self._hour) * 60
        return SetCalendar(VENUE_ACCOUNT, CALENDAR, offset, (), (), 0, 1_440, 0, Lateness.REFUSE)

    async def _open_market(self) -> None:
        world = self._world
        market = [self._signed([self._calendar()], VENUE.name)]
        market += [
            self._signed([AuthoriseVenue(genesis_account_id(name), VENUE_ACCOUNT, True)], name)
            for name in world.brokers
        ]
        for text in world.opening:
            keeper = keeper_of(self._cluster.consortium, text)
            if text != world.moneys[0][0]:
                market.append(
                    self._signed([SetVenue(genesis_account_id(keeper), asset_id(text), VENUE_ACCOUNT, True)], keeper)
                )
        await self._send(market, "the market was not opened")

    async def _send(self, signed: Sequence[tuple[bytes, bytes]], failure: str) -> None:
        async with self._cluster.connect() as client:
            await carry_out(client, [data for _, data in signed], failure, timeout_s=WITHIN_S)

    def _instruction(self, trade: Trade) -> Instruct:
        seller, buyer = genesis_account_id(trade.seller), genesis_account_id(trade.buyer)
        legs = (
            Leg(seller, buyer, asset_id(trade.source), trade.quantity),
            Leg(buyer, seller, asset_id(trade.money), trade.price),
        )
        salt = trade.number.to_bytes(16, "big")
        return Instruct(VENUE_ACCOUNT, salt, Origin.VENUE, b"", "", self._day, self._day, CALENDAR, 0, 2, legs)

    def _signed(self, operations: Sequence[Operation], *signers: str) -> tuple[bytes, bytes]:
        """Return the id of a transaction, and its bytes."""
        genesis, salt = self._cluster.genesis, next(self._salts).to_bytes(16, "big")
        payer, fee = genesis_account_id(signers[0]), genesis.parameters.least_fee * len(operations)
        transaction = Transaction(genesis.network_id, self._valid_until, salt, payer, tuple(operations), fee)
        return transaction.id, transaction.sign(self._cluster.consortium.member_keys[name] for name in signers)
