"""Trades between two clusters while relayers, parties and validators are killed.

The trades come in rounds. During each round one process is killed with SIGKILL and started again. After a third of the
rounds the securities ledger votes a validator out. After two thirds the cash ledger loses its quorum while trades are
open, and the clocks of both advance by a day. Some trades are refused, unfunded or abandoned by a party.

In the end every trade must be settled on both ledgers or on neither, no trade may have settled against a party's will,
and all balances must equal books that are kept here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from datetime import timedelta
from itertools import cycle
from pathlib import Path
from random import Random
from typing import Final

import trio

from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.engine.rpc.staleness import StaleAnswer
from p2pledger.lab.bench.two_ledgers.sales import balances, discrepancies, sale
from p2pledger.lab.bench.two_ledgers.worker import EARMARK, NOTHING, REFUSE, RELAY, Order, Worker, write_orders
from p2pledger.oversight.verification.stores import audit_directory
from p2pledger.primitives.chain.parameters import RETENTION_PARAMETERS
from p2pledger.primitives.market.changes import UnseatValidator
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.names import genesis_account_id
from p2pledger.services.relay.clusters import CASH, SECURITIES, LinkedClusters, linked_clusters
from p2pledger.services.relay.views import votes_on

VALIDATORS: Final = 5
"""The validators of each network. With five, one may be down both before and after another is voted out."""
_EPOCH_BLOCKS: Final = 16
_ROUND_TRADES: Final = 40
_MIN_ROUNDS: Final = 6
_TIMEOUT_S: Final = 180.0
_PLANS: Final = {
    "honest": (EARMARK, EARMARK),
    "unfunded": (EARMARK, EARMARK),
    "seller refuses": (REFUSE, EARMARK),
    "buyer refuses": (EARMARK, REFUSE),
    "seller vanishes": (NOTHING, EARMARK),
    "buyer vanishes": (EARMARK, NOTHING),
}
_WEIGHTS: Final = (20, 1, 1, 1, 1, 1)


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a fault run.

    ``returned`` counts the unsettled trades that had an earmark. ``held_over_halt`` counts the earmarks that were open
    on the securities ledger before and after the halt.
    """

    trades: int
    settled_on_both: int
    settled_on_neither: int
    returned: int
    kills: dict[str, int]
    epochs_relayed: int
    held_over_halt: int
    findings: tuple[str, ...]


async def run_faults(
    trades: int,
    *,
    seed: int,
    processes: bool = True,
    report: Callable[[str], None],
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[str], None] = lambda text: None,
) -> Report:
    """Run the trades under faults.

    ``processes`` is passed to ``Cluster``; relayers and parties always have their own processes. ``keep`` gets a
    summary of the faults so far, even if the run is interrupted.
    """
    report(f"starting two networks of {VALIDATORS} validators, two relayers and two parties")
    # The final check reads each trade's record a day later, so none may retire.
    overrides = {**(overrides or {}), **dict.fromkeys(RETENTION_PARAMETERS, 0), "epoch_blocks": _EPOCH_BLOCKS}
    opening = linked_clusters(
        seed=seed, relay=False, validators=VALIDATORS, processes=processes, overrides=overrides, network=network
    )
    async with opening as pair, AsyncExitStack() as stack:
        workers = [Worker(pair.directory, role) for role in (RELAY, SECURITIES, CASH, RELAY)]
        for worker in workers:
            await worker.start()
            stack.push_async_callback(worker.kill)
        campaign = _Campaign(pair, workers, Random(seed), report)
        stack.callback(lambda: keep(campaign.summary()))
        return await campaign.run(trades)


class _Campaign:
    def __init__(
        self, pair: LinkedClusters, workers: list[Worker], random: Random, report: Callable[[str], None]
    ) -> None:
        self._pair, self._linked, self._workers = pair, pair.ledgers, workers
        self._random, self._report = random, report
        self._orders: list[tuple[str, Order]] = []
        self._kills: Counter[str] = Counter()
        self._findings: list[str] = []
        self._returned = 0

    def summary(self) -> str:
        kills = ", ".join(f"{kind} {count} times" for kind, count in self._kills.items())
        lines = f"{len(self._orders):,} trades ordered", f"killed: {kills or 'nothing'}"
        return "\n".join((*lines, *(f"FINDING  {each}" for each in self._findings)))

    async def run(self, trades: int) -> Report:
        opening, rounds = await balances(self._linked), max(_MIN_ROUNDS, trades // _ROUND_TRADES)
        kinds, held = cycle(("relayer", "party", "validator")), 0
        for number in range(rounds):
            count = trades * (number + 1) // rounds - len(self._orders)
            if number == rounds * 2 // 3:
                held = await self._halt(count)
                continue
            await self._order(count)
            if number == rounds // 3:
                await self._unseat()
            await trio.sleep(self._random.uniform(0, 0.3))
            await self._kill(next(kinds))
        await self._until("all trades are finished", self._is_drained)
        await self._until("the link has the new validators", self._has_new_validators)
        outcomes = [await self._is_settled(plan, order) for plan, order in self._orders]
        settled = [order.terms for (_, order), is_settled in zip(self._orders, outcomes, strict=True) if is_settled]
        self._findings += await self._asked(lambda: discrepancies(self._linked, opening, settled))
        for on, cluster in self._pair.clusters.items():
            *_, stored = await trio.to_thread.run_sync(audit_directory, cluster.directory, cluster.nodes[0])
            self._findings += [f"{on}: {finding}" for finding in stored]
        [link], neither = await self._asked(lambda: self._linked.links(CASH)), outcomes.count(False)
        counts = trades, len(settled), neither, self._returned
        return Report(*counts, dict(self._kills), link.epoch, held, tuple(self._findings))

    async def _order(self, count: int, plan: str = "") -> None:
        """Write orders for ``count`` new trades, for the party processes to carry out.

        Only those that cannot settle get a near deadline, so a slow machine changes no outcome.
        """
        now_ms, first = await self._linked[CASH].clock_ms(), len(self._orders)
        for each in [plan] * count if plan else self._random.choices(list(_PLANS), _WEIGHTS, k=count):
            deadline_ms = now_ms + (7 * 86_400_000 if each == "honest" else 2_000 + 250 * count)
            terms = sale(self._random, self._linked, deadline_ms, is_funded=each != "unfunded")
            self._orders.append((each, Order(terms, dict(zip((SECURITIES, CASH), _PLANS[each], strict=True)))))
        write_orders(self._pair.directory, first, [order for _, order in self._orders[first:]])

    async def _kill(self, kind: str) -> None:
        self._kills[kind] += 1
        if kind == "validator":
            on = self._random.choice((SECURITIES, CASH))
            cluster = self._pair.clusters[on]
            # Clients begin at the first nodes. The last one is voted out.
            name = self._random.choice(cluster.nodes[:3])
            self._report(f"{len(self._orders):>6} trades: killing validator {name} of {on}")
            await cluster.kill(name)
            await trio.sleep(self._random.uniform(0, 1))
            await cluster.restart(name)
            return
        worker = self._random.choice([each for each in self._workers if (each.role == RELAY) == (kind == "relayer")])
        self._report(f"{len(self._orders):>6} trades: killing a {kind}")
        self._require_alive()
        await worker.kill()
        await worker.start()

    async def _unseat(self) -> None:
        ledger, nodes = self._linked[SECURITIES], self._pair.clusters[SECURITIES].nodes
        self._report(f"{len(self._orders):>6} trades: {SECURITIES} votes validator {nodes[-1]} out")
        options = (Option("yes", (UnseatValidator(nodes[-1]).encode(),)),)
        proposal = Propose(genesis_account_id(nodes[0]), bytes(16), "One validator less", options)
        for operation in (proposal, *(CastVote(genesis_account_id(name), proposal.id, (1,)) for name in nodes[:-1])):
            (await ledger.client.transact([operation], *await ledger.signing([operation]))).check()

    async def _halt(self, count: int) -> int:
        securities, cash = self._pair.clusters[SECURITIES], self._pair.clusters[CASH]
        await self._order(count // 2)
        await trio.sleep(self._random.uniform(0, 0.1))
        self._report(f"{len(self._orders):>6} trades: {CASH} halts for a day")
        for name in cash.nodes[:2]:
            await cash.kill(name)
        await self._order(count - count // 2, "honest")
        waiting = {order.terms.id for _, order in self._orders[count // 2 - count :]}

        async def are_held() -> bool:
            return waiting <= {line.trade for line in await self._linked.trades(SECURITIES)}

        await self._until("the sellers have earmarked", are_held)
        for cluster in (cash, securities):
            cluster.advance(timedelta(days=1))
        later_ms = await self._linked[SECURITIES].clock_ms()

        async def has_day_passed() -> bool:
            return (await self._make_block()).time_ms >= later_ms

        await self._until(f"a day has passed on {SECURITIES}", has_day_passed)
        if not await self._asked(are_held):
            self._findings.append("an earmark was released while the other ledger was halted")
        for name in cash.nodes[:2]:
            await cash.restart(name)
        return len(waiting)

    async def _is_drained(self) -> bool:
        honest = [order.terms.id for plan, order in self._orders if plan == "honest"]
        now_ms = await self._linked[CASH].clock_ms()
        if any(plan != "honest" and order.terms.deadline_ms >= now_ms for plan, order in self._orders):
            return False
        votes = [all(await votes_on(ledger.client, honest)) for ledger in self._linked.ledgers.values()]
        return all(votes) and not any([await self._linked.trades(on) for on in self._linked.ledgers])

    async def _has_new_validators(self) -> bool:
        [link] = await self._linked.links(CASH)
        if len(link.validators) < VALIDATORS:
            return True
        for _ in range(_EPOCH_BLOCKS // 2):  # The change takes effect two epochs later, and an idle ledger has none.
            await self._make_block()
        return False

    async def _make_block(self) -> Outcome:
        return (await self._linked[SECURITIES].transfer("broker-8", "CCDC", "CNY@ICBC", 1)).check()

    async def _is_settled(self, plan: str, order: Order) -> bool | None:
        """Return whether a trade settled; None if it settled on one ledger only."""
        status = await self._asked(lambda: self._linked.status(order.terms))
        settled = [part.status == "settled" for part in status.parts]
        self._returned += any(part.status == "returned" for part in status.parts)
        if settled != [plan == "honest"] * 2:
            found = " and ".join(f"{part.status} on {part.ledger}" for part in status.parts)
            self._findings.append(f"trade {status.trade} ({plan}) is {found}")
        return settled[0] if settled[0] == settled[1] else None

    def _require_alive(self) -> None:
        for worker in self._workers:
            if worker.process.returncode is not None:
                why = worker.last_line()
                raise TimedOut(f"the process {worker.role} ended unexpectedly", why=why, code="worker_failed")

    async def _asked[T](self, query: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await query()
            except ConnectionLost, StaleAnswer:
                for ledger in self._linked.ledgers.values():
                    await ledger.client.reconnect()

    async def _until(self, what: str, holds: Callable[[], Awaitable[bool]]) -> None:
        with trio.move_on_after(_TIMEOUT_S):
            while not await self._asked(holds):
                self._require_alive()
                await trio.sleep(0.2)
            return
        why = self._workers[0].last_line()
        raise TimedOut(f"timed out after {_TIMEOUT_S:g} s of waiting until {what}", why=why)
