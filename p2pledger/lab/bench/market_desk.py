"""The workload *market* on a cluster: opens it, signs its flow (``load/market_flow.py``), and recounts it.

Three tasks run beside the load, so that settlement costs its time within the window. The venue closes a netting cycle
every second. Brokers settle their customers' matched instructions, which would else wait for the next day. And once a
cycle has found a seller short, its broker supplies the units, and the ledger tries again.

Afterwards the operations that succeeded are read from the blocks and entered into independent books. So the recount is
right even if overload has left out one side of an instruction.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Final

import trio

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import fetch_rows
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import carry_out, issuers_of
from p2pledger.lab.bench.netting import NettingDesk
from p2pledger.lab.bench.order_desk import NO_TRADE, OrderFlowDesk, Send
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.venue import CALENDAR, VENUE, VENUE_ACCOUNT, WITHIN_S
from p2pledger.lab.load.books import Books
from p2pledger.lab.load.cluster_queries import all_rows
from p2pledger.lab.load.generator import Ended
from p2pledger.lab.load.market_flow import (
    COLLATERAL_PRICE,
    DEPOSITORY,
    GROSS_CALENDAR,
    INVESTOR_MONEY,
    INVESTOR_UNITS,
    MIX,
    TRANSACTIONS_PER_ROUND,
    TWO_SIDED,
    MarketFlow,
    Population,
)
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import World
from p2pledger.market.features.repo.rows import RepoRow, RepoStatus
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement
from p2pledger.primitives.chain.transactions import Issue, Transfer, decode_scanned
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market import orders as regulatory
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.fails import SetFailRules
from p2pledger.primitives.market.instructions import Instruct, Origin, Settle
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, RegisterParty, RoleNumber, Tier
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo
from p2pledger.primitives.names import asset_text, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate

REGULATORS: Final = (MemberPlan("REGULATOR", ("regulator",)), MemberPlan("COURT", ("regulator",)))
MAX_TRANSACTIONS: Final = 120 * 256 * TRANSACTIONS_PER_ROUND // MIX["repos"]
"""The most transactions in a run: each of the 120 pairs of brokers can have 256 open repos."""
_DEPOSITORY: Final = genesis_account_id(DEPOSITORY)
_INVESTORS_AT_ONCE: Final = 500
"""The number of investors registered at once, which takes well under a view's timeout."""
_MAX_OPERATIONS: Final = 128
_MAX_OPERATION_BYTES: Final = 200
_SETTLED_AT_ONCE: Final = 16
_POLL_INTERVAL_S: Final = 0.25
_Group = tuple[Sequence[str], list[Operation]]
"""The names of some signers, and the operations that they sign."""


class MarketDesk(OrderFlowDesk):
    """Runs the workload.

    Call ``open``, then ``prepare``; send ``orders`` while ``run_beside`` runs; then ``recount``.
    """

    def __init__(self, cluster: Cluster, world: World, seed: int, investors: int) -> None:
        super().__init__(cluster, world, 0, seed)
        keys = cluster.consortium.member_keys
        self._people = Population(world, {name: Policy.of(keys[name].public_key) for name in world.brokers}, investors)
        self._market = MarketFlow(self._people, VENUE.name, CALENDAR, self._day, seed)
        self._flow = self._market.orders
        self._brokers |= {each.account: each.broker for each in self._people.investors}
        self._members = {genesis_account_id(name): name for name in keys}
        self._issues: list[Issue] = []
        self._shares: defaultdict[tuple[bytes, bytes], Counter[bytes]] = defaultdict(Counter)
        """The expected units of each customer, by omnibus account and asset."""
        self._unmatched: dict[str, Instruct] = {}
        self._matched: dict[str, list[Instruct]] = {kind: [] for kind in TWO_SIDED}
        """The matched pairs of instructions that a broker has yet to settle, by kind of business.

        The list has one instruction of each pair.
        """
        self._supplied: list[Instruct] = []
        self._supplied_sellers: set[bytes] = set()
        self._first_sides: set[str] = set()
        self._repos = 0

    @property
    def investor_names(self) -> dict[bytes, str]:
        return {each.account: each.name for each in self._people.investors}

    # --- the opening --------------------------------------------------------------------------------------------------

    async def open(self, progress: Progress) -> None:
        """Register the investors and set up the market. P2PLedgerError where the ledger refuses something."""
        async with self._cluster.connect() as client:
            await self._open_omnibus_accounts(client)
            investors = self._people.investors
            for at in range(0, len(investors), _INVESTORS_AT_ONCE):
                if at % (20 * _INVESTORS_AT_ONCE) == 0:
                    progress.echo(f"registering investors: {at:,} of {len(investors):,}")
                await self._register(client, at)
            await self._allocate(client)
            await self._freeze(client)
            await self._agree_terms(client)

    async def _do(self, client: Client, failure: str, groups: Iterable[_Group]) -> None:
        """Execute groups of operations, each with its signers, in as few transactions as hold them."""
        parameters = self._cluster.genesis.parameters
        # The opening takes many blocks, so the heights for which transactions are valid move with it.
        self._valid_until = await client.final_height() + parameters.replay_window * 9 // 10
        size = min(_MAX_OPERATIONS, parameters.max_transaction_bytes // _MAX_OPERATION_BYTES)
        await carry_out(client, self._packed(groups, size), failure, timeout_s=WITHIN_S)

    def _packed(self, groups: Iterable[_Group], size: int) -> list[bytes]:
        size = min(size, self._cluster.genesis.parameters.max_operations)
        return [
            self._signed(operations[at : at + size], *signers)[1]
            for signers, operations in groups
            for at in range(0, len(operations), size)
        ]

    def _issuing(self, issues: list[Issue]) -> list[_Group]:
        self._issues += issues
        issuers = issuers_of(self._cluster.consortium, self._world.opening)
        return _grouped(((issuers[asset_text(issue.asset)],), issue) for issue in issues)

    async def _open_omnibus_accounts(self, client: Client) -> None:
        accounts, failure = self._people.omnibus, "the omnibus accounts were not opened"
        await self._do(client, failure, [((DEPOSITORY,), [opening for _, opening in accounts.values()])])
        kind = Tier.BROKER, AccountKind.OMNIBUS
        registrations = _grouped(
            ((DEPOSITORY, broker), RegisterAccount(account, genesis_account_id(broker), _DEPOSITORY, *kind))
            for broker, (account, _) in accounts.items()
        )
        await self._do(client, failure, registrations)

    async def _register(self, client: Client, first: int) -> None:
        investors, failure = self._people.investors[first : first + _INVESTORS_AT_ONCE], "investors were not registered"
        await self._do(client, failure, [((DEPOSITORY,), [each.opening for each in investors])])
        roles = (RoleNumber.INVESTOR,)
        parties = _grouped(
            ((DEPOSITORY, each.broker), RegisterParty(_DEPOSITORY, each.account, each.name, "", "CN", roles))
            for each in investors
        )
        issues = [Issue(self._people.money, each.account, INVESTOR_MONEY) for each in investors]
        issues += [Issue(each.security, each.account, INVESTOR_UNITS) for each in investors]
        await self._do(client, failure, parties + self._issuing(issues))

    async def _allocate(self, client: Client) -> None:
        people, failure = self._people, "the omnibus customers got no shares"
        shares = [
            (each.broker, Allocate(people.omnibus[each.broker][0], b"", each.account, each.security, INVESTOR_UNITS))
            for each in people.customers
        ]
        held = Counter((share.account, share.asset) for _, share in shares)
        issues = [Issue(asset, account, customers * INVESTOR_UNITS) for (account, asset), customers in held.items()]
        issues += [Issue(people.money, account, 100 * INVESTOR_MONEY) for account, _ in people.omnibus.values()]
        await self._do(client, failure, self._issuing(issues))
        for at in range(0, len(shares), _INVESTORS_AT_ONCE):
            some = shares[at : at + _INVESTORS_AT_ONCE]
            await self._do(client, failure, _grouped(((broker,), share) for broker, share in some))
        for _, share in shares:
            self._enter_allocation(share)

    async def _freeze(self, client: Client) -> None:
        names = [each.name for each in REGULATORS]
        authority, approver = map(genesis_account_id, names)
        power = regulatory.Power.FREEZE
        freezes: list[Operation] = [
            regulatory.Order(authority, approver, each.opening.salt, power, b"", each.account, each.security)
            for each in self._people.frozen
        ]
        await self._do(client, "investors were not frozen", [(names, [freeze]) for freeze in freezes])

    async def _agree_terms(self, client: Client) -> None:
        """Set the gross market, the prices, and the master agreements for repos."""
        money, bonds = self._people.money, self._people.bonds
        market: list[Operation] = [replace(self._calendar(), by=_DEPOSITORY, name=GROSS_CALENDAR)]
        prices: list[Operation] = [
            PublishValue(_DEPOSITORY, asset_text(asset), self._day, str(COLLATERAL_PRICE))
            for asset in self._people.securities
        ]
        await self._do(client, "the gross market was not opened", [((DEPOSITORY,), market), ((DEPOSITORY,), prices)])
        terms = money, tuple(Eligible(bond, read_rate("2%")) for bond in bonds), (_DEPOSITORY,)
        agreements = _grouped(
            (
                (one, other),
                AgreeRepoTerms(genesis_account_id(one), genesis_account_id(other), *terms, calendar=GROSS_CALENDAR),
            )
            for one, other in combinations(self._world.brokers, 2)
        )
        await self._do(client, "the repo terms were not agreed", agreements)

    async def _open_market(self) -> None:
        self._netting = NettingDesk(self._cluster, self._world, self._valid_until)
        await self._netting.prepare()
        rules = SetFailRules(VENUE_ACCOUNT, CALENDAR, self._people.money, (_DEPOSITORY,))
        await self._send([self._signed([rules], VENUE.name)], "the rules for fails were not set")

    async def prepare(self, count: int, send: Send | None = None) -> None:
        """Open the books for a run of ``count`` transactions, after ``open``."""
        await super().prepare(count * MIX["orders"] // TRANSACTIONS_PER_ROUND + MIX["orders"], send)

    # --- the window ---------------------------------------------------------------------------------------------------

    def orders(self) -> Iterator[Order]:
        for message in self._market.messages():
            identifier, data = self._signed(message.operations, *message.signers)
            yield Order(NO_TRADE, identifier, self._valid_until, data, (), message.kind, message.expected)

    def ended(self, ended: Ended) -> None:
        """Take note of finished orders, and queue an instruction for settlement once both its sides are final."""
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            if not code and (matched := self._matched.get(flight.order.kind)) is not None:
                [side] = decode_scanned(flight.order.data, flight.order.id).transaction.operations
                assert isinstance(side, Instruct)
                if (first := self._unmatched.pop(side.reference, None)) is None:
                    self._unmatched[side.reference] = side
                else:
                    matched.append(first)

    async def run_beside(self, ended: trio.Event) -> None:
        """Settle instructions, fails and netted trades, until ``ended`` is set and none is left."""

        async def repeat(kind: str, step: Callable[[Client, list[Instruct]], Awaitable[None]]) -> None:
            async with self._cluster.connect() as client:
                while not ended.is_set() or self._matched[kind]:
                    await trio.sleep(_POLL_INTERVAL_S)
                    sides, self._matched[kind] = self._matched[kind], []
                    await step(client, sides)

        async with trio.open_nursery() as cycles:
            cycles.start_soon(self._netting.close_cycles, supplied := trio.Event())
            async with trio.open_nursery() as nursery:
                nursery.start_soon(repeat, "instructions", self._settle)
                nursery.start_soon(repeat, "fails", self._supply)
                await ended.wait()
                nursery.cancel_scope.deadline = trio.current_time() + WITHIN_S  # The recount reports the rest.
            supplied.set()

    async def _settle(self, client: Client, sides: list[Instruct]) -> None:
        groups = _grouped(((self._brokers[side.by],), Settle(side.id, side.by)) for side in sides)
        if signed := self._packed(groups, _SETTLED_AT_ONCE):
            await carry_out(client, signed, "matched instructions did not settle", timeout_s=WITHIN_S)

    async def _supply(self, client: Client, sides: list[Instruct]) -> None:
        """Give the sellers of failing instructions the units that they lack.

        Raise P2PLedgerError if such an instruction has settled although its seller lacked the units.
        """
        supplies = []
        for side, status in zip(sides, await _statuses(client, sides), strict=True):
            leg = side.legs[0]
            # With few investors, a seller may have two fails at once, and the units for one can settle the other.
            if status is Settlement.SETTLED and leg.giver not in self._supplied_sellers:
                raise P2PLedgerError(
                    f"instruction {side.reference} has settled although its seller lacked the units", code="run_failed"
                )
            if status is Settlement.PENDING:
                self._matched["fails"].append(side)
                continue
            broker = self._brokers[leg.giver]
            supplies.append(((broker,), Transfer(genesis_account_id(broker), leg.giver, leg.asset, leg.amount)))
            self._supplied.append(side)
            self._supplied_sellers.add(leg.giver)
        if signed := self._packed(_grouped(supplies), _SETTLED_AT_ONCE):
            await carry_out(client, signed, "failing sellers got no units", timeout_s=WITHIN_S)

    # --- the recount --------------------------------------------------------------------------------------------------

    def _holder(self, account: bytes) -> str:
        return self._members.get(account) or account.hex()

    def _enter_allocation(self, share: Allocate) -> None:
        for party, units in ((share.source, -share.amount), (share.target, share.amount)):
            if party:
                self._shares[share.account, share.asset][party] += units

    def _enter(self, operations: Sequence[Operation], books: Books) -> bool:
        def move(source: bytes, target: bytes, asset: bytes, units: int) -> None:
            books.transfer(asset_text(asset), self._holder(source), self._holder(target), units)

        for each in operations:
            match each:
                case Transfer():
                    move(each.source, each.target, each.asset, each.amount)
                case Cross():
                    books.cross(
                        asset_text(each.asset), asset_text(each.target), self._holder(each.account), each.amount
                    )
                case Allocate():
                    self._enter_allocation(each)
                case OpenRepo():  # The collateral is pledged, and stays the seller's.
                    move(each.buyer, each.seller, each.money, each.cash)
                    self._repos += 1
                case Instruct() if each.origin is Origin.PARTY and each.reference not in self._first_sides:
                    self._first_sides.add(each.reference)
                case Instruct():
                    self._first_sides.discard(each.reference)
                    for leg in each.legs:
                        move(leg.giver, leg.taker, leg.asset, leg.amount)
        first = operations[0]  # Brokers transfer from their own accounts only to supply failing sellers.
        is_supply = isinstance(first, Transfer) and first.source in self._members
        return isinstance(first, Transfer | Cross | Allocate | OpenRepo | Instruct) and not is_supply

    async def recount(self, client: Client, books: Books, heights: range, committed: int) -> list[str]:
        for issue in self._issues:
            books.issue(asset_text(issue.asset), self._holder(issue.target), issue.amount)
        faults = await super().recount(client, books, heights, committed)
        statuses = await _statuses(client, self._supplied)
        if unresolved := len(self._matched["fails"]) + sum(status is not Settlement.SETTLED for status in statuses):
            faults.append(f"{unresolved:,} fails were not resolved")
        faults += await self._share_faults()
        repos = [RepoRow.decode(row) async for key, row in all_rows(client, RepoRow.table) if key[0] == RepoRow.kind]
        if (running := sum(repo.status is RepoStatus.RUNNING for repo in repos)) != self._repos:
            faults.append(f"{running:,} of {self._repos:,} repos have started")
        return faults

    async def _share_faults(self) -> list[str]:
        """Return the errors in the customers' shares of the omnibus accounts, read as a regulator may read them."""
        regulator, wrong = REGULATORS[0].name, 0
        async with self._cluster.connect(regulator) as client:
            for (account, asset), expected in self._shares.items():
                lines = (await client.beneficiaries(genesis_account_id(regulator), account, asset)).statement.lines
                wrong += {line.party: line.amount for line in lines if line.party not in self._members} != +expected
        return [f"the customers' shares of {wrong:,} omnibus holdings differ from the recount"] if wrong else []


async def _statuses(client: Client, sides: Sequence[Instruct]) -> list[Settlement]:
    """Return the settlement status of each matched instruction, read from the principal row of the pair."""

    async def fetch(identifiers: list[bytes]) -> dict[bytes, InstructionRow]:
        stored = await fetch_rows(client, int(InstructionRow.table), identifiers)
        return {identifier: InstructionRow.decode(data) for identifier, data in stored.items()}

    identifiers = [side.id for side in sides]
    rows = await fetch(identifiers)
    principals = await fetch([row.pair for row in rows.values() if not row.is_principal])
    statuses = {key: principals.get(row.pair, row).settlement for key, row in rows.items()}
    return [statuses.get(identifier, Settlement.PENDING) for identifier in identifiers]


def _grouped(signed: Iterable[tuple[tuple[str, ...], Operation]]) -> list[_Group]:
    """Group operations by their signers."""
    groups: dict[Sequence[str], list[Operation]] = {}
    for signers, operation in signed:
        groups.setdefault(signers, []).append(operation)
    return list(groups.items())
