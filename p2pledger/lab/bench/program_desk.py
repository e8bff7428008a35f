"""The workload *programs*: brokers pay each other through a program.

Each call takes the money from the caller, pays it to the payee, adds it to the payee's total in storage, and emits an
event. Afterwards the totals must be those of the recount.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import cached_property
from typing import Final

from p2pledger.client.access.consortium import BANK
from p2pledger.lab.bench.assembler import assemble
from p2pledger.lab.bench.slow_programs import creation_code, system_call
from p2pledger.lab.bench.venue import VenueDesk
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade
from p2pledger.market.features.programs.rows import Slot
from p2pledger.primitives.market.programs import Allowance, CallProgram, DeployProgram, address_of
from p2pledger.primitives.names import asset_id, genesis_account_id

_CALL_GAS: Final = 200_000
_ASSET, _PAYEE, _AMOUNT = "0 CALLDATALOAD", "32 CALLDATALOAD", "64 CALLDATALOAD"
_SOURCE: Final = f"""
    {system_call("take(bytes16,uint256)", _ASSET, _AMOUNT)}
    {system_call("pay(bytes16,address,uint256)", _ASSET, _PAYEE, _AMOUNT)}
    AND @paid JUMPI 0 0 REVERT
    paid: {_PAYEE} SLOAD {_AMOUNT} ADD {_PAYEE} SSTORE
    {_AMOUNT} 0 MSTORE {_PAYEE} CALLER 32 0 LOG2
"""


def _word_of(name: str) -> bytes:
    return address_of(genesis_account_id(name)).rjust(32, b"\0")


class ProgramDesk(VenueDesk):
    """Deploys the program in a world that is open already, signs the calls, and recounts its storage."""

    @cached_property
    def _deployment(self) -> DeployProgram:
        return DeployProgram(genesis_account_id(BANK), bytes(16), "Payments", creation_code(assemble(_SOURCE)))

    @cached_property
    def _received(self) -> Counter[str]:
        return Counter()

    async def prepare(self) -> None:
        """Deploy the program. Raises P2PLedgerError if the ledger refuses it."""
        await self._send([self._signed([self._deployment], BANK)], "the program was not deployed")

    def sign(self, trade: Trade) -> Order:
        asset = asset_id(trade.source)
        data = asset.ljust(32, b"\0") + _word_of(trade.buyer) + trade.quantity.to_bytes(32, "big")
        allowance = Allowance(asset, trade.quantity)
        call = CallProgram(genesis_account_id(trade.seller), self._deployment.id, data, _CALL_GAS, (allowance,))
        identifier, signed = self._signed([call], trade.seller)
        return Order(trade, identifier, self._valid_until, signed)

    def count(self, trade: Trade) -> None:
        """Record a final payment, for the check in ``faults``."""
        self._received[trade.buyer] += trade.quantity

    async def faults(self, settled: Iterable[Trade]) -> tuple[str, ...]:
        """Return the payees whose stored total differs from their payments."""
        for trade in settled:
            self.count(trade)
        faults = []
        async with self._cluster.connect() as client:
            for name in self._world.brokers:
                row = (await client.row(Slot.table, Slot.key(self._deployment.id, _word_of(name)))).value
                stored = int.from_bytes(Slot.decode(row).value, "big") if row else 0
                if stored != self._received[name]:
                    faults.append(
                        f"the program stores {stored} for {name}, but the recount gives {self._received[name]}"
                    )
        return tuple(faults)
