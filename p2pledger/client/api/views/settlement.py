"""The views of instructions, fails, money and regulatory orders."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.charges import InstructionCharges
lazy from p2pledger.primitives.responses.escrow import HashLock
lazy from p2pledger.primitives.responses.fails import FailRules, Penalties, PenaltyDetails
lazy from p2pledger.primitives.responses.faults import ParkedTasks
lazy from p2pledger.primitives.responses.firm_trade import FirmTrade
lazy from p2pledger.primitives.responses.matching import InstructionTerms, PlaceOfTrade, SideAnswers, TradeBreaks
lazy from p2pledger.primitives.responses.obligations import Obligations
lazy from p2pledger.primitives.responses.views import (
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


class SettlementViews(Views):
    @checks_arguments
    async def instruction(self, identifier: Reference) -> Viewed[InstructionStatement]:
        """Return one instruction with its statuses, codes, times and legs."""
        return await self.view(InstructionStatement, "instruction", identifier)

    @checks_arguments
    async def instructions(
        self, party: Account = b"", *, after: bytes = b"", limit: int = 100
    ) -> Viewed[InstructionList]:
        """Return the instructions of a party (32 bytes), or all, ordered by identifier."""
        return await self.view(InstructionList, "instructions", party, after, limit)

    @checks_arguments
    async def instruction_reasons(self, identifier: Reference) -> Viewed[InstructionReasons]:
        """Return one instruction, with each side's reason for its status and any shortfalls."""
        return await self.view(InstructionReasons, "instruction_reasons", identifier)

    @checks_arguments
    async def instruction_charges(self, identifier: Reference) -> Viewed[InstructionCharges]:
        """Return which legs of an instruction are charges, and the own and added charges of its trade."""
        return await self.view(InstructionCharges, "instruction_charges", identifier)

    @checks_arguments
    async def firm_trade(self, identifier: Reference, account: Account = b"", *, skip: int = 0) -> Viewed[FirmTrade]:
        """Return a trade as an account's firm sees it: its reference, price, charges, quantities and status.

        ``identifier`` is any side, report, part, allocation or novated side. Without an account, the view is that of
        its sender, or of your own firm if you may not read the sender's. ``skip`` pages the trade's pieces.
        """
        return await self.view(FirmTrade, "firm_trade", identifier, account, skip)

    @checks_arguments
    async def instruction_list(
        self, party: Account = b"", *, by: Account = b"", reference: str = "", after: bytes = b"", limit: int = 100
    ) -> Viewed[ReasonList]:
        """Return instructions with the reasons for their status, optionally filtered by party, author and reference."""
        return await self.view(ReasonList, "instruction_list", party, by, reference, after, limit)

    @checks_arguments
    async def instruction_terms(self, identifier: Reference) -> Viewed[InstructionTerms]:
        """Return the terms of one instruction, with its sender's own reference."""
        return await self.view(InstructionTerms, "instruction_terms", identifier)

    @checks_arguments
    async def place_of_trade(self, identifier: Reference) -> Viewed[PlaceOfTrade]:
        """Return where an instruction's trade was made, and whether it waits for its venue or is in doubt."""
        return await self.view(PlaceOfTrade, "place_of_trade", identifier)

    @checks_arguments
    async def side_answers(self, operations: Sequence[bytes]) -> Viewed[SideAnswers]:
        """Return new, repeat, counterpart or conflict for up to 256 sides (canonical arrays), as if sent in order."""
        return await self.view(SideAnswers, "side_answers", tuple(operations))

    @checks_arguments
    async def trade_breaks(self, party: Account, *, after: bytes = b"") -> Viewed[TradeBreaks]:
        """Return a page of a party's unmatched instructions that nearly match, with both sides' values."""
        return await self.view(TradeBreaks, "trade_breaks", party, after)

    @checks_arguments
    async def forecast(self, identifier: Reference) -> Viewed[Forecast]:
        """Predict the result of settling an instruction when it is due.

        If the instruction is locked, only a regulatory order can change that result.
        """
        return await self.view(Forecast, "forecast", identifier)

    async def money_supply(self) -> Viewed[MoneySupply]:
        """Return the issued, attested and circulating money. Mirrors are listed but not counted."""
        return await self.view(MoneySupply, "money_supply")

    @checks_arguments
    async def venue_report(self, venue: Account, *, after: bytes = b"", limit: int = 100) -> Viewed[VenueReport]:
        """Return the outcomes of a venue's instructions: totals and one page of lines."""
        return await self.view(VenueReport, "venue_report", venue, after, limit)

    @checks_arguments
    async def orders(self, *, after: bytes = b"") -> Viewed[OrderList]:
        """Return regulatory orders by identifier, in pages of up to 1,000."""
        return await self.view(OrderList, "orders", after)

    @checks_arguments
    async def order_records(self, *, after: bytes = b"", party: bytes = b"") -> Viewed[OrderRecords]:
        """Return a page of regulatory orders with their releases.

        Given a party, only the orders that name it or apply to everybody are listed.
        """
        if party:
            return await self.view(OrderRecords, "party_orders", party, after)
        return await self.view(OrderRecords, "order_records", after)

    @checks_arguments
    async def settled(self, height: int, *, skip: int = 0) -> Viewed[Settled]:
        """Return a block's movements by instructions, escrows, payments and crossings, in pages of up to 1,000."""
        return await self.view(Settled, "settled", height, skip)

    @checks_arguments
    async def fail_rules(self, calendar: str) -> Viewed[FailRules]:
        """Return a market's rules for settlement fails: penalties, retries and buy-ins."""
        return await self.view(FailRules, "fail_rules", calendar)

    @checks_arguments
    async def penalties(self, party: Account, *, after: bytes = b"") -> Viewed[Penalties]:
        """Return a page of up to 1,000 penalties that a party pays or receives.

        Penalties on trades that the party instructed are included.
        """
        return await self.view(Penalties, "penalties", party, after)

    @checks_arguments
    async def penalty_details(self, party: Account, *, after: bytes = b"") -> Viewed[PenaltyDetails]:
        """Like ``penalties``, with each ``cause`` and the party's ``own_reference``."""
        return await self.view(PenaltyDetails, "penalty_details", party, after)

    @checks_arguments
    async def parked_tasks(self, party: Account, *, after: bytes = b"") -> Viewed[ParkedTasks]:
        """Return a page of the party's scheduled tasks that are parked after a fault. An operator gets all of them."""
        return await self.view(ParkedTasks, "parked_tasks", party, after)

    @checks_arguments
    async def obligations(self, party: Account, *, after: bytes = b"") -> Viewed[Obligations]:
        """Return the open debts of a party, then the debts to it, in pages of up to 1,000."""
        return await self.view(Obligations, "obligations", party, after)

    @checks_arguments
    async def hash_lock(self, escrow: Reference) -> Viewed[HashLock]:
        """Return the status of a hash-locked escrow, and its secret once that is revealed."""
        return await self.view(HashLock, "hash_lock", escrow)

    @checks_arguments
    async def shortages(self, operations: Sequence[bytes]) -> Viewed[Shortages]:
        """Return the shortfalls that these operations (canonical arrays) would meet in one transaction now."""
        return await self.view(Shortages, "shortages", tuple(operations))

    @checks_arguments
    async def explain(self, who: Account, operation: int, asset: AssetName = b"", amount: int = 0) -> Viewed[Decision]:
        """Return whether an account's party may perform the operation with this code, and the rule that decides it."""
        return await self.view(Decision, "explain", who, operation, asset, amount)
