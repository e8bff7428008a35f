"""Tests a venue's connection step by step. The steps on the ledger only read; those of FIX are in ``fix_steps.py``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import connect_index
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    SetBook,
    SetBookPhase,
)
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.services.fix.gateway.config import ALL, TenantConfig
from p2pledger.services.importing.market import PartialMarket
from p2pledger.services.venues.checklist import Check, Checklist, Failed, Skipped
from p2pledger.services.venues.file import Problem, VenueEntry, VenueFile, read_venue_file
from p2pledger.services.venues.fix_steps import FixOptions, FixSteps
from p2pledger.services.venues.plan import Plan
from p2pledger.services.venues.steps import Kind, Status, Step

_MAX_NAMED: Final = 5


async def check_venue(
    path: str | Path,
    venue: str,
    directory: str | Path,
    *,
    fix: FixOptions | None = None,
    node: str = "",
    timeout_s: float = 20.0,
) -> list[Check]:
    """Return the result of every step for a venue of a file. ``timeout_s`` is for each step.

    Raises InvalidInput if the file cannot be read, or lacks the venue.
    """
    file = read_venue_file(Path(path))
    entry = file.venue(venue)
    async with trio.open_nursery() as nursery:
        gateway, first, second = FixSteps(file, entry, fix or FixOptions()), Checklist(timeout_s), Checklist(timeout_s)
        await second.run("fix_configuration", gateway.configuration, essential=True)
        ledger = _LedgerSteps(file, _with_accounts(entry, gateway.tenant), Path(directory), node, nursery)
        await ledger.run(first)
        await gateway.run(second, ledger.book)
        nursery.cancel_scope.cancel()
    return first.checks + second.checks


def _with_accounts(entry: VenueEntry, tenant: TenantConfig | None) -> VenueEntry:
    """Add the accounts for which FIX sessions trade to a venue's entry, since they must authorise the venue too."""
    trading = (each for each in (tenant.sessions if tenant else ()) if each.signs)
    named = [name for each in trading for name in each.accounts.values() if name not in (ALL, entry.name)]
    return replace(entry, accounts=(*entry.accounts, *named))


def _listed(items: Sequence[object]) -> str:
    return "; ".join(map(str, items[:_MAX_NAMED])) + f"; and {len(items) - _MAX_NAMED:,} more" * (
        len(items) > _MAX_NAMED
    )


class _LedgerSteps:
    _remote: RemoteNetwork
    _client: Client
    _market: PartialMarket
    _plan: Plan

    def __init__(self, file: VenueFile, entry: VenueEntry, directory: Path, node: str, nursery: trio.Nursery) -> None:
        self._file, self._entry, self._directory, self._node, self._nursery = file, entry, directory, node, nursery
        self._venue = b""
        self._wrong_network: P2PLedgerError | None = None
        self._apply = f"'p2pledger market venue apply {file.path}'"

    async def run(self, steps: Checklist) -> None:
        await steps.run("node", self._reach, "Check the directory, and 'p2pledger node status'", essential=True)
        await steps.run("network", self._network, "Join with the network's present file", essential=True)
        await steps.run("rules", self._rules, essential=True)
        await steps.run("party", self._party, essential=True)
        await steps.run("role", self._role, essential=True)
        await steps.run("key", self._key, essential=True)
        await steps.run("session", self._session, "Have the venue voted in as a member", essential=True)
        await steps.run("standing", self._standing)
        await steps.run("file", self._entries)
        await steps.run("securities", lambda: self._present(Kind.SECURITY, "enabled"))
        await steps.run("permissions", self._permissions)
        await steps.run("calendar", lambda: self._present(Kind.CALENDAR, "as in the file"))
        await steps.run("books", self._books)
        await steps.run("members", lambda: self._present(Kind.MEMBER, "admitted"))
        await steps.run("authorities", lambda: self._present(Kind.AUTHORITY, "given"))
        await steps.run("index", self._index, "Run a node with the setting index = true: executions come from it")

    async def book(self, symbol: str) -> tuple[BookLine, int]:
        """Return a book of the venue, and the ledger's time."""
        if not self._venue:
            raise Skipped("it needs the step 'party' to pass first")
        if not (lines := (await self._client.books(venue=self._venue, symbol=symbol[:16])).statement.lines):
            raise Failed(f"the venue has no book {symbol}", f"Add it to the file, and run {self._apply}")
        return lines[0], self._market.now_ms

    async def _hold(self, member: str, *, task_status: trio.TaskStatus[Client]) -> None:
        """Keep a session open beyond the step that opens it, and so beyond that step's timeout."""
        async with self._remote.connect(member, self._node) as client:
            task_status.started(client)
            await trio.sleep_forever()

    async def _reach(self) -> str:
        self._remote = RemoteNetwork(self._directory)
        try:
            self._client = await self._nursery.start(self._hold, "")
        except P2PLedgerError as error:
            if error.code not in ("wrong_network", "wrong_genesis"):
                raise
            self._wrong_network = error
            return "it answers"
        return f"{self._client.node.name} is current, at height {await self._client.final_height():,}"

    async def _network(self) -> str:
        if self._wrong_network is not None:
            raise self._wrong_network
        return f"the node has this directory's genesis, {self._client.genesis.hash.hex()[:16]}"

    async def _rules(self) -> str:
        self._market = PartialMarket(self._remote, self._client)
        await self._market.load()
        await self._market.look_up([self._entry.name])
        return f"version {self._market.rules_version}"

    async def _party(self) -> str:
        name = self._entry.name
        if (account := self._market.find_party(name)) is None:
            sponsor = self._entry.sponsor or "its sponsor"
            raise Failed(f"{name} is not a registered party", f"{sponsor} and then the venue must run {self._apply}")
        self._venue = await self._market.read_policy(account)
        return f"account {account.hex()[:16]}"

    async def _role(self) -> str:
        if "venue" not in (roles := self._market.parties[self._venue].roles):
            raise Failed(
                f"it has only the roles {', '.join(roles)}", "Its sponsor or a vote must give it the role venue"
            )
        return "venue"

    async def _key(self) -> str:
        if not self._market.keys_of(self._venue):
            keys = [key.hex()[:16] for key, _ in Policy.decode((await self._client.party(self._venue)).policy).keys]
            advice = f"Put the venue's key file into {self._directory / 'keys'}"
            raise Failed(f"the keys here do not sign for the party, whose keys are {_listed(keys)}", advice)
        return "the keys here sign for the party"

    async def _session(self) -> str:
        """Open the venue's own session. Only there does a closed network show it its members and authorisations."""
        self._market.client = self._client = await self._nursery.start(self._hold, self._entry.name)
        return "it can read and send"

    async def _standing(self) -> str:
        if (await self._client.venue_standing(self._venue)).statement.expelled == "yes":
            raise Failed("it is expelled", "Only a vote reinstates it (see 'p2pledger docs governance')")
        return "not expelled"

    async def _entries(self) -> str:
        self._plan = Plan(self._file, self._market)
        await self._plan.make([self._entry])
        own: list[Problem] = [each for each in self._plan.problems if each.venue in ("", self._entry.name)]
        if own:
            raise Failed(_listed(own), "Correct the file. The next steps leave these entries out")
        return "its entries are valid"

    def _steps(self, kind: Kind) -> list[Step]:
        return [step for step in self._plan.steps if step.line.kind is kind and step.line.status is not Status.EXTRA]

    async def _present(self, kind: Kind, found: str) -> str:
        steps = self._steps(kind)
        if lacking := [step for step in steps if step.line.status is Status.READY]:
            signers = list(dict.fromkeys(self._market.name(step.signers[0]) for step in lacking))
            advice = f"{_listed(signers)} must run {self._apply}"
            if kind is Kind.AUTHORITY:
                advice += " with the account in accounts, or 'p2pledger market venue authorise'"
            raise Failed("to do: " + _listed([f"{step.line.subject} ({step.line.change})" for step in lacking]), advice)
        if not steps or any(step.line.status is Status.HIDDEN for step in steps):
            raise Skipped("this closed network hides them" if steps else "the file names none")
        return f"{len(steps):,} {found}"

    async def _books(self) -> str:
        found = await self._present(Kind.BOOK, "as in the file")
        if halted := [
            line.symbol for line in await self._plan.listed(self._venue) if line.is_halted and line.phase != "delisted"
        ]:
            raise Failed(f"halted: {_listed(halted)}", "Resume trading with 'p2pledger book halt'")
        return found

    async def _permissions(self) -> str:
        assets = [step.operation.asset for step in self._steps(Kind.SECURITY) if isinstance(step.operation, SetVenue)]
        questions = [(self._venue, kind.code, b"") for kind in (AdmitTrader, CancelTradingOrder)]
        questions += [(self._venue, kind.code, asset) for kind in (SetBook, SetBookPhase, HaltBook) for asset in assets]
        accounts = [step.signers[0] for step in self._steps(Kind.AUTHORITY)]
        questions += [(account, EnterTradingOrder.code, asset) for account in accounts for asset in assets]
        denied = []
        for question in questions:
            try:
                decision = (await self._client.explain(*question)).statement
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                continue
            if not decision.is_allowed:
                denied.append(f"{decision.name} may not {decision.operation} ({decision.rule})")
        if denied:
            advice = "Ask whoever set the rule. 'p2pledger party permissions explain' shows it"
            raise Failed(_listed(list(dict.fromkeys(denied))), advice)
        return "no rule is in the way"

    async def _index(self) -> str:
        (await connect_index(self._client)).end_node_session()
        return "a current index serves executions"
