"""A client's queries about the final state (docs/reference/protocol/queries.md)."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Generic, TypeVar, cast

from p2pledger.engine.rpc.arguments import checked
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.primitives.chain.capacity import Capacity
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.ballots import Ballots, HoldersVote, Votes
from p2pledger.primitives.responses.board import Postings
from p2pledger.primitives.responses.credit import MOST_CHECKS, ChecksAnswer, Limits
from p2pledger.primitives.responses.escrow import HashLock
from p2pledger.primitives.responses.evidence import EvidenceList
from p2pledger.primitives.responses.fails import FailRules, Penalties
from p2pledger.primitives.responses.faults import ParkedTasks
from p2pledger.primitives.responses.governance import Proposals, ProposalStatement, Rulebook
from p2pledger.primitives.responses.identifiers import Identifiers
from p2pledger.primitives.responses.keys import DraftLine, DraftList, Recovery
from p2pledger.primitives.responses.netting import CycleLegs, CycleNets, Losses, NettingMarket
from p2pledger.primitives.responses.obligations import Obligations
from p2pledger.primitives.responses.offerings import Campaign, Draw, OfferingLine, Offerings, Subscriptions
from p2pledger.primitives.responses.pages import (
    ActionsPage,
    BeneficiariesPage,
    BreaksPage,
    ContractsPage,
    IncomePage,
    InvestorPage,
    LossesPage,
    PositionsPage,
    TasksPage,
    joined,
)
from p2pledger.primitives.responses.queries import (
    ViewAnswer,
)
from p2pledger.primitives.responses.reorganisations import Outturns, ReorganisationStatus
from p2pledger.primitives.responses.repos import Repos
from p2pledger.primitives.responses.restrictions import Restrictions, SaleLine, Sales
from p2pledger.primitives.responses.trading import (
    BookDepth,
    BookList,
    Traders,
    TradingOrderLine,
    TradingOrders,
    VenueStanding,
)
from p2pledger.primitives.responses.views import (
    Actions,
    Beneficiaries,
    Breaks,
    Contracts,
    Decision,
    Directory,
    Forecast,
    Income,
    InstructionList,
    InstructionReasons,
    InstructionStatement,
    Investor,
    MoneySupply,
    OrderList,
    OrderRecords,
    Positions,
    Readers,
    ReasonList,
    Settled,
    Shortages,
    Signers,
    Tasks,
    VenueReport,
    unpack,
)
from p2pledger.primitives.schema.field_types import Account, AssetName, Digest, Reference
from p2pledger.primitives.text.display import html_of

__all__ = ["Questions", "Viewed"]

_T = TypeVar("_T")
_CUT_LISTS: Final = ("actions", "breaks", "contracts", "income")
"""The released views that end after ``_CUT_LINES`` lines."""
_CUT_LINES: Final = 1_000


@dataclass(frozen=True, slots=True)
class Viewed(Generic[_T]):
    """A view's response for the state after the block of ``height``, with that state's root.

    ``time_ms`` is the block's time if an earlier state was requested.
    """

    height: int
    state_root: bytes
    statement: _T
    time_ms: int = 0

    def _repr_html_(self) -> str:
        return f"{html_of(self.statement)}<p>at height {self.height:,}</p>"


class Questions(NodeQueries):
    """The queries of a client: those of any node, and the views of the market."""

    async def check_trades(
        self, venue: Account, accounts: Sequence[Account], assets: Sequence[AssetName], amounts: Sequence[int]
    ) -> ChecksAnswer:
        """Pre-trade checks: whether each account can deliver this amount at a venue. Nothing is reserved.

        The three columns have the same length, 1 to 256. Amounts are in smallest units. The checks are independent.
        """
        try:
            count = len(accounts)
            columns = b"".join(accounts), b"".join(assets), struct.pack(f">{count}Q", *amounts)
            fits = {len(venue), *map(len, accounts)} == {32} and set(map(len, assets)) == {16} and len(assets) == count
        except (TypeError, struct.error):
            fits = False
        if not fits or count > MOST_CHECKS:
            raise RequestFailed(
                "check_trades cannot use these arguments",
                why=f"it takes a venue and three columns of the same length, 1 to {MOST_CHECKS}",
                hint="Accounts have 32 bytes and assets 16; amounts are integers from 0 to 2^64 - 1",
                code="bad_arguments",
            )
        answer = await self._reply(ChecksAnswer, "check", venue, *columns)
        if (len(answer.verdicts), len(answer.amounts)) != (count, 8 * count):
            raise self._broken(f"{count} checks were answered with columns of another length")
        return answer

    # --- views of the market, each one consistent read ----------------------------------------------------------------

    @checked
    async def view(self, kind: type[_T], name: str, *arguments: Value) -> Viewed[_T]:
        """Return the response of the view ``name``, decoded as ``kind``. Raises RequestFailed with the node's code.

        A node computes one view at a time for each client, so concurrent calls wait for each other.
        """
        self.check_loop()
        async with self._viewing:
            answer = await self._reply(ViewAnswer, "view", name, arguments)
        return Viewed(answer.height, answer.state_root, unpack(kind, answer.statement))

    async def _joined(self, kind: type[_T], page: type[Any], name: str, *arguments: Value) -> Viewed[_T]:
        """Return one reply if it holds the whole list, else all pages, with the height of the last one."""
        first: Viewed[Any] | None = None
        try:
            ask = self._contracts(name, *arguments) if kind is Contracts else self.view(kind, name, *arguments)
            first = cast("Viewed[Any]", await ask)
            if name not in _CUT_LISTS or len(first.statement.lines) < _CUT_LINES:
                return first
        except RequestFailed as refusal:
            if refusal.code != "too_large":
                raise
        try:
            answer = await self.view(page, f"{name}_page", *arguments, b"")
        except RequestFailed as refusal:
            if refusal.code != "unknown_view" or first is None:
                raise
            return first  # Nodes of earlier releases have no pages.
        pages, after = [answer.statement], b""
        while answer.statement.next:
            if answer.statement.next <= after:
                raise PeerFault(f"the cursor of the view {name}_page does not advance", code="malformed")
            after = answer.statement.next
            answer = await self.view(page, f"{name}_page", *arguments, after)
            pages.append(answer.statement)
        return replace(answer, statement=joined(kind, pages))

    async def capacity(self) -> Viewed[Capacity]:
        """The block limits, the parameters that a vote may change, and the state of elastic capacity."""
        return await self.view(Capacity, "capacity")

    @checked
    async def positions(self, subject: Account) -> Viewed[Positions]:
        """The holdings of an account, or of all of a party's, by bucket, with the regulatory orders on them."""
        return await self._joined(Positions, PositionsPage, "positions", subject)

    @checked
    async def investor(self, reader: Account, party: Account) -> Viewed[Investor]:
        """An investor's holdings in all registers. ``reader`` is an entitled account of this client."""
        return await self._joined(Investor, InvestorPage, "investor", reader, party)

    @checked
    async def beneficiaries(self, reader: Account, account: Account, asset: AssetName) -> Viewed[Beneficiaries]:
        """The beneficiaries of an omnibus holding, for entitled readers."""
        return await self._joined(Beneficiaries, BeneficiariesPage, "look_through", reader, account, asset)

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

    @checked
    async def tasks(self, party: Account) -> Viewed[Tasks]:
        """A party's pending affirmations, holds and payments, with their deadlines."""
        return await self._joined(Tasks, TasksPage, "tasks", party)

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
    async def proposals(self, *, after: int = 0) -> Viewed[Proposals]:
        """Proposals and decrees after this number: a page of up to 1,000."""
        return await self.view(Proposals, "proposals", after)

    @checked
    async def proposal(self, number: int = 0, *, identifier: bytes = b"") -> Viewed[ProposalStatement]:
        """One proposal with its options and votes, by its number or by its identifier."""
        return await self.view(ProposalStatement, "proposal", number, identifier)

    async def rulebook(self) -> Viewed[Rulebook]:
        """All rules in force."""
        return await self.view(Rulebook, "rulebook")

    @checked
    async def limits(self, party: Account = b"", *, after: bytes = b"") -> Viewed[Limits]:
        """Limits and committed positions that a party has or has granted, or all: a page of up to 1,000."""
        return await self.view(Limits, "limits", party, after)

    @checked
    async def breaks(self, asset: AssetName = b"", *, with_closed: bool = False) -> Viewed[Breaks]:
        """Mirrors (one or all) that disagree with their external registers; ``with_closed`` adds resolved breaks."""
        return await self._joined(Breaks, BreaksPage, "breaks", asset, with_closed)

    @checked
    async def evidence(self, *, after: bytes = b"") -> Viewed[EvidenceList]:
        """The validators that were reported for signing twice: a page of up to 1,000."""
        return await self.view(EvidenceList, "evidence", after)

    @checked
    async def actions(self, asset: AssetName) -> Viewed[Actions]:
        """An asset's corporate actions, with their payments, dates and next step."""
        return await self._joined(Actions, ActionsPage, "actions", asset)

    @checked
    async def reorganisation(self, action: Reference) -> Viewed[ReorganisationStatus]:
        """A split, merger, tender or other reorganisation: its options, elections, funding and progress."""
        return await self.view(ReorganisationStatus, "reorganisation", action)

    @checked
    async def outturns(self, party: Account, *, after: bytes = b"") -> Viewed[Outturns]:
        """A party's elections, and what announced reorganisations would bring it, in pages of up to 1,000."""
        return await self.view(Outturns, "outturns", party, after)

    @checked
    async def income(self, party: Account) -> Viewed[Income]:
        """A party's entitlements from corporate actions that are announced but not yet paid."""
        return await self._joined(Income, IncomePage, "income", party)

    @checked
    async def netting(self, market: str) -> Viewed[NettingMarket]:
        """The netting terms of a market, its newest 200 cycles, and its members with their caps and cover."""
        return await self.view(NettingMarket, "netting", market)

    @checked
    async def cycle_nets(
        self, market: str, cycle: int = 0, *, party: bytes = b"", after: bytes = b""
    ) -> Viewed[CycleNets]:
        """Gross and net of a cycle by asset and account, a page of up to 5,000. Cycle 0 is the newest."""
        return await self.view(CycleNets, "cycle_nets", market, cycle, party, after)

    @checked
    async def cycle_legs(
        self, market: str, cycle: int = 0, *, removed: bool = False, after: bytes = b"", party: bytes = b""
    ) -> Viewed[CycleLegs]:
        """The legs of a cycle, or only those that it removed, of all or of one party: a page of about 1,000."""
        if party:
            return await self.view(CycleLegs, "party_legs", party, market, cycle, int(removed), after)
        return await self.view(CycleLegs, "cycle_legs", market, cycle, int(removed), after)

    @checked
    async def losses(self, market: str, member: Account) -> Viewed[Losses]:
        """The claims on a defaulted member, and the amounts that its cover paid."""
        return await self._joined(Losses, LossesPage, "losses", market, member)

    @checked
    async def repos(self, party: Account, *, after: bytes = b"") -> Viewed[Repos]:
        """A page of a party's master agreements with their open repos; ``after`` is ``more`` of the page before."""
        return await self.view(Repos, "repos", party, after)

    @checked
    async def repo(self, repo: Reference) -> Viewed[Repos]:
        """One repo or pledge, ended or not, with its master agreement."""
        return await self.view(Repos, "repo", repo)

    @checked
    async def contracts(self, party: Account) -> Viewed[Contracts]:
        """The contracts of a party's accounts that have not ended, the next to be due first."""
        return await self._joined(Contracts, ContractsPage, "contracts", party)

    @checked
    async def contract(self, contract: Reference) -> Viewed[Contracts]:
        """One contract, ended or not."""
        return await self._contracts("contract", contract)

    async def _contracts(self, name: str, *arguments: Value) -> Viewed[Contracts]:
        try:
            return await self.view(Contracts, f"{name}_with_progress", *arguments)
        except RequestFailed as refusal:
            if refusal.code != "unknown_view":
                raise
        return await self.view(Contracts, name, *arguments)  # Nodes of earlier releases have only this view.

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
    async def board(self, security: AssetName = b"", *, after: bytes = b"") -> Viewed[Postings]:
        """The indications and requests that everybody may answer, or those of one security, in pages of up to 250."""
        return await self.view(Postings, "board", security, after)

    @checked
    async def negotiations(self, party: Account, *, after: bytes = b"") -> Viewed[Postings]:
        """The open indications, requests and quotes by a party or to it, in pages of up to 250."""
        return await self.view(Postings, "negotiations", party, after)

    @checked
    async def offerings(self, security: AssetName = b"", *, after: bytes = b"") -> Viewed[Offerings]:
        """The offerings and campaigns, or those of one security, in pages of up to 250."""
        return await self.view(Offerings, "offerings", security, after)

    @checked
    async def offering(self, offering: Reference) -> Viewed[OfferingLine]:
        """The terms and results of an offering or a campaign."""
        return await self.view(OfferingLine, "offering", offering)

    @checked
    async def campaign(self, campaign: Reference) -> Viewed[Campaign]:
        """A campaign with its money, milestones and votes."""
        return await self.view(Campaign, "campaign", campaign)

    @checked
    async def subscriptions(
        self, offering: Reference = b"", party: Account = b"", *, after: bytes = b""
    ) -> Viewed[Subscriptions]:
        """An offering's subscriptions; or a party's, to that offering or to all running ones. Pages have up to 250."""
        return await self.view(Subscriptions, "subscriptions", offering, party, after)

    @checked
    async def lottery(self, offering: Reference, *, after: bytes = b"") -> Viewed[Draw]:
        """The secrets of a finished lottery, and its entries and winners in pages of up to 5,000."""
        return await self.view(Draw, "draw", offering, after)

    @checked
    async def vote(self, vote: Reference) -> Viewed[HoldersVote]:
        """A holders' vote with its terms, its count and its result."""
        return await self.view(HoldersVote, "vote", vote)

    @checked
    async def votes(self, asset: AssetName, *, after: bytes = b"") -> Viewed[Votes]:
        """The holders' votes in which an asset is a class, in pages of up to 20."""
        return await self.view(Votes, "votes", asset, after)

    @checked
    async def ballots(self, vote: Reference, *, after: bytes = b"") -> Viewed[Ballots]:
        """Who voted how, in pages of about 200."""
        return await self.view(Ballots, "ballots", vote, after)

    @checked
    async def voting_rights(self, vote: Reference, party: Account, *, after: bytes = b"") -> Viewed[Ballots]:
        """The votes that a party has as a holder, a customer or a proxy, with their ballots, in pages of about 200."""
        return await self.view(Ballots, "voting_rights", vote, party, after)

    @checked
    async def hash_lock(self, escrow: Reference) -> Viewed[HashLock]:
        """The status of a hash-locked escrow, and its secret once that is revealed."""
        return await self.view(HashLock, "hash_lock", escrow)

    @checked
    async def restrictions(self, asset: AssetName) -> Viewed[Restrictions]:
        """The transfer restrictions of a share."""
        return await self.view(Restrictions, "restrictions", asset)

    @checked
    async def sale(self, sale: Reference) -> Viewed[SaleLine]:
        """A sale of restricted shares, or a drag-along."""
        return await self.view(SaleLine, "sale", sale)

    @checked
    async def sales(self, party: Account, *, after: bytes = b"") -> Viewed[Sales]:
        """The open sales by a party, to it, or on which it may have a right, in pages of up to 250."""
        return await self.view(Sales, "sales", party, after)

    @checked
    async def books(
        self, *, venue: Account = b"", security: AssetName = b"", symbol: str = "", after: bytes = b""
    ) -> Viewed[BookList]:
        """The order books with their terms and tickers, in pages of up to 250. The filters combine."""
        return await self.view(BookList, "books", venue, security, symbol, after)

    @checked
    async def book(self, book: Reference, *, levels: int = 10) -> Viewed[BookDepth]:
        """An order book with up to 1,000 levels of each side, and the indicative price of its next auction."""
        return await self.view(BookDepth, "book", book, levels)

    @checked
    async def trading_order(self, order: Reference) -> Viewed[TradingOrderLine]:
        """A trading order. One that ended before yesterday (UTC) comes from an index."""
        return await self.view(TradingOrderLine, "trading_order", order)

    @checked
    async def trading_orders(
        self, party: Account, *, book: Reference = b"", after: bytes = b""
    ) -> Viewed[TradingOrders]:
        """The open trading orders of a party or an account, or those in one book, in pages of up to 1,000."""
        return await self.view(TradingOrders, "trading_orders", party, book, after)

    @checked
    async def book_orders(self, book: Reference, *, after: bytes = b"") -> Viewed[TradingOrders]:
        """The open trading orders in a venue's book, bids first and by priority, in pages of up to 1,000."""
        return await self.view(TradingOrders, "book_orders", book, after)

    @checked
    async def traders(self, venue: Account, *, after: bytes = b"") -> Viewed[Traders]:
        """The parties that a venue has admitted to its books for members, in pages of up to 1,000."""
        return await self.view(Traders, "traders", venue, after)

    @checked
    async def venue_standing(self, venue: Account, accounts: Sequence[Account] = ()) -> Viewed[VenueStanding]:
        """Whether a venue is expelled, and which of up to 256 accounts have authorised it."""
        return await self.view(VenueStanding, "venue_standing", venue, tuple(accounts))

    @checked
    async def posted_draft(self, draft: Digest) -> Viewed[DraftLine]:
        """A posted draft, with its present and missing signatures."""
        return await self.view(DraftLine, "posted_draft", draft)

    @checked
    async def posted_drafts(self, party: Account, *, after: bytes = b"") -> Viewed[DraftList]:
        """A page of the drafts that a party has posted or is asked to sign."""
        return await self.view(DraftList, "posted_drafts", party, after)

    @checked
    async def recovery(self, account: Account) -> Viewed[Recovery]:
        """The keys of an account, its guardians, and its latest recovery."""
        return await self.view(Recovery, "recovery", account)

    @checked
    async def shortages(self, operations: Sequence[bytes]) -> Viewed[Shortages]:
        """The shortfalls that these operations (canonical arrays) would meet in one transaction now."""
        return await self.view(Shortages, "shortages", tuple(operations))

    @checked
    async def explain(self, who: Account, operation: int, asset: AssetName = b"", amount: int = 0) -> Viewed[Decision]:
        """Whether an account's party may do an operation (its code), and which rule says so."""
        return await self.view(Decision, "explain", who, operation, asset, amount)

    @checked
    async def identifiers(self, kind: str, digits: str) -> Viewed[Identifiers]:
        """Return up to 10 records of a kind, such as ``repo``, whose identifiers begin with 4 or more digits."""
        return await self.view(Identifiers, "identifiers", kind, digits)

    @checked
    async def directory(self, *, after: bytes = b"") -> Viewed[Directory]:
        """Parties and their accounts, a page of them."""
        return await self.view(Directory, "directory", after)

    async def readers(self) -> Viewed[Readers]:
        """Whether the network is open or closed, and each register keeper's decision."""
        return await self.view(Readers, "readers")

    @checked
    async def signers(self, operations: Sequence[bytes]) -> Viewed[Signers]:
        """The accounts that must sign these operations (canonical arrays) in the current state."""
        return await self.view(Signers, "signers", tuple(operations))
