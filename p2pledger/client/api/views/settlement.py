"""The views of instructions, fails, money and regulatory orders."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checked
from p2pledger.primitives.responses.escrow import HashLock
from p2pledger.primitives.responses.fails import FailRules, Penalties
from p2pledger.primitives.responses.faults import ParkedTasks
from p2pledger.primitives.responses.obligations import Obligations
from p2pledger.primitives.responses.views import (
    Decision,
    Forecast,
    InstructionList,
    InstructionReasons,
    InstructionStatement,
    MoneySupply,
    OrderList,
    OrderRecords,
    ReasonList,
    Settled,
    Shortages,
    VenueReport,
)
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference


class SettlementViews(Views):
    @checked
    async def instruction(self, identifier: Reference) -> Viewed[InstructionStatement]:
        """One instruction with its statuses, codes, times and legs."""
        return await self.view(InstructionStatement, "instruction", identifier)

    @checked
    async def instructions(
        self, party: Account = b"", *, after: bytes = b"", limit: int = 100
    ) -> Viewed[InstructionList]:
        """The instructions of a party (32 bytes), or all, ordered by identifier."""
        return await self.view(InstructionList, "instructions", party, after, limit)

    @checked
    async def instruction_reasons(self, identifier: Reference) -> Viewed[InstructionReasons]:
        """One instruction, with each side's reason for its status and any shortfalls."""
        return await self.view(InstructionReasons, "instruction_reasons", identifier)

    @checked
    async def instruction_list(
        self, party: Account = b"", *, by: Account = b"", reference: str = "", after: bytes = b"", limit: int = 100
    ) -> Viewed[ReasonList]:
        """Instructions with the reasons for their status, optionally filtered by party, author and reference."""
        return await self.view(ReasonList, "instruction_list", party, by, reference, after, limit)

    @checked
    async def forecast(self, identifier: Reference) -> Viewed[Forecast]:
        """The result of settling an instruction when due. For a locked one, only a regulatory order can change it."""
        return await self.view(Forecast, "forecast", identifier)

    async def money_supply(self) -> Viewed[MoneySupply]:
        """The issued, attested and circulating money. Mirrors are listed but not counted."""
        return await self.view(MoneySupply, "money_supply")

    @checked
    async def venue_report(self, venue: Account, *, after: bytes = b"", limit: int = 100) -> Viewed[VenueReport]:
        """The outcomes of a venue's instructions: totals and one page of lines."""
        return await self.view(VenueReport, "venue_report", venue, after, limit)

    @checked
    async def orders(self, *, after: bytes = b"") -> Viewed[OrderList]:
        """Regulatory orders by identifier, in pages of up to 1,000."""
        return await self.view(OrderList, "orders", after)

    @checked
    async def order_records(self, *, after: bytes = b"", party: bytes = b"") -> Viewed[OrderRecords]:
        """A page of regulatory orders with their releases: all, or those that name a party or apply to everybody."""
        if party:
            return await self.view(OrderRecords, "party_orders", party, after)
        return await self.view(OrderRecords, "order_records", after)

    @checked
    async def settled(self, height: int, *, skip: int = 0) -> Viewed[Settled]:
        """A block's movements by instructions, escrows, payments and crossings, in pages of up to 1,000."""
        return await self.view(Settled, "settled", height, skip)

    @checked
    async def fail_rules(self, calendar: str) -> Viewed[FailRules]:
        """A market's rules for settlement fails: penalties, retries and buy-ins."""
        return await self.view(FailRules, "fail_rules", calendar)

    @checked
    async def penalties(self, party: Account, *, after: bytes = b"") -> Viewed[Penalties]:
        """The penalties that a party pays or gets, and those on trades that it instructed, a page of up to 1,000."""
        return await self.view(Penalties, "penalties", party, after)

    @checked
    async def parked_tasks(self, party: Account, *, after: bytes = b"") -> Viewed[ParkedTasks]:
        """A page of the party's scheduled tasks that are parked after a fault. An operator gets all of them."""
        return await self.view(ParkedTasks, "parked_tasks", party, after)

    @checked
    async def obligations(self, party: Account, *, after: bytes = b"") -> Viewed[Obligations]:
        """The open debts of a party, then the debts to it, in pages of up to 1,000."""
        return await self.view(Obligations, "obligations", party, after)

    @checked
    async def hash_lock(self, escrow: Reference) -> Viewed[HashLock]:
        """The status of a hash-locked escrow, and its secret once that is revealed."""
        return await self.view(HashLock, "hash_lock", escrow)

    @checked
    async def shortages(self, operations: Sequence[bytes]) -> Viewed[Shortages]:
        """The shortfalls that these operations (canonical arrays) would meet in one transaction now."""
        return await self.view(Shortages, "shortages", tuple(operations))

    @checked
    async def explain(self, who: Account, operation: int, asset: AssetName = b"", amount: int = 0) -> Viewed[Decision]:
        """Whether an account's party may do an operation (its code), and which rule says so."""
        return await self.view(Decision, "explain", who, operation, asset, amount)
