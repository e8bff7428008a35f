"""Faults on real processes under client load: ``python -m tests.cluster.bad_day --seconds 1800 --seed 1``.

While clients transfer and read, five validators are killed, paused, cut off, given full disks, unseated and seated.
The seed fixes the faults and the orders, but not their timing. The clients keep books of their own, and ``validate``
compares every answer with them afterwards.

A slow machine cannot cause a finding. A read is timed before it is sent and a final height after it was heard, so
delays only make an answer look fresher. Only the limit on waiting for progress, ``TIMEOUT_S``, is a duration.
"""

from __future__ import annotations

import argparse
import resource
import sys
from bisect import bisect_right
from collections import Counter, defaultdict
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import accumulate, count
from pathlib import Path
from random import Random

import trio

from p2pledger import Reason, StaleAnswer, allow_stale, asset_id
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.proposal import Proposal
from p2pledger.cluster.validator_sets import sets_of
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from tests.polling import await_until

MAX_AGE_S = 5.0
"""The documented guarantee. It is repeated here so that a change of the product's constant is noticed."""
TIMEOUT_S = 180.0
ASSET = "CND100000017@CSDC"
OPENING = 10**6
BROKERS = ("broker-1", "broker-2", "broker-3")
FAULTS = ("seats", "kill", "pause", "full disk", "partition", "idle partition")


@dataclass(frozen=True)
class Movement:
    height: int
    source: str
    target: str
    amount: int


@dataclass(frozen=True)
class Read:
    """``floor``: the greatest height that this client had seen when it asked."""

    client: str
    asked_s: float
    floor: int
    account: str
    height: int
    free: int
    is_marked: bool


@dataclass
class Books:
    """What the clients were told. ``finals``: when a height was heard to be final, in the order of time."""

    movements: list[Movement] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    finals: list[tuple[float, int]] = field(default_factory=list)
    events: list[Movement] = field(default_factory=list)
    """Those of the first broker."""
    findings: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)

    def of(self, account: str) -> list[Movement]:
        return sorted((one for one in self.movements if account in (one.source, one.target)), key=_order)


def _order(one: Movement) -> tuple[int, str, str, int]:
    return one.height, one.source, one.target, one.amount


def validate(books: Books) -> list[str]:
    """Return everything that a client was told wrongly."""
    findings = list(books.findings)
    times, finals = [at for at, _ in books.finals], [0, *accumulate((height for _, height in books.finals), max)]
    heights, balances = {}, {}
    for account in BROKERS:
        movements = books.of(account)
        heights[account] = [one.height for one in movements]
        changes = (one.amount if one.target == account else -one.amount for one in movements)
        balances[account] = list(accumulate(changes, initial=OPENING))
    for read in books.reads:
        if read.free != (expected := balances[read.account][bisect_right(heights[read.account], read.height)]):
            findings.append(f"wrong balance, expected {expected}: {read}")
        if not read.is_marked and read.height < (final := finals[bisect_right(times, read.asked_s - MAX_AGE_S)]):
            findings.append(f"unmarked stale answer, height {final} had been final for {MAX_AGE_S} s: {read}")
        if not read.is_marked and read.height < read.floor:
            findings.append(f"went back: {read}")
    in_order = [one.height for one in books.events] == heights[BROKERS[0]]
    if not in_order or sorted(books.events, key=_order) != books.of(BROKERS[0]):
        findings.append(f"the {len(books.events)} events are not the {len(heights[BROKERS[0]])} movements")
    return findings


class Day:
    def __init__(self, cluster: Cluster, seed: int, rate: float, is_verbose: bool) -> None:
        self.cluster, self.seed, self.rate, self.is_verbose = cluster, seed, rate, is_verbose
        self.books = Books()
        self.began_s = trio.current_time()
        self.unseated = ""
        self.is_idle = self.is_over = False
        self.floors: dict[object, int] = defaultdict(int)
        self.marks: Counter[str] = Counter()
        """By the node to which the reader is tied."""

    def say(self, words: str) -> None:
        if self.is_verbose:
            print(f"{trio.current_time() - self.began_s:7.1f} s  {words}", file=sys.stderr, flush=True)

    def saw(self, client: object, height: int) -> None:
        self.floors[client] = max(self.floors[client], height)
        self.books.finals.append((trio.current_time(), height))

    # --- clients --------------------------------------------------------------------------------------------------

    async def trade(self, ledger, source: str) -> None:
        """Transfer, now and then more than anybody has, and read after each outcome."""
        random = Random(f"{self.seed} {source}")
        for number in count():
            await trio.sleep(random.expovariate(self.rate / len(BROKERS)))
            if self.is_over:
                return
            if self.is_idle:
                continue
            target = random.choice([name for name in BROKERS if name != source])
            amount = 10 * OPENING if random.random() < 0.1 else random.randint(1, 20)
            outcome = await self.transfer(ledger, source, target, amount, f"T-{number}")
            self.saw(ledger.client, outcome.height)
            self.books.counts[f"outcome {outcome.reason.title}"] += 1
            if outcome.reason not in (Reason.INSUFFICIENT_FREE if amount > OPENING else Reason.OK, Reason.EXPIRED):
                self.books.findings.append(f"wrong outcome of {amount} from {source}: {outcome}")
            if outcome.ok:
                self.books.movements.append(Movement(outcome.height, source, target, amount))
            await self.read(ledger.client, source, source, may_be_stale=False)

    async def transfer(self, ledger, source: str, target: str, amount: int, name: str):
        with trio.fail_after(TIMEOUT_S):
            while True:
                try:
                    return await ledger.transfer(source, target, ASSET, amount, once=name, timeout_s=20)
                except TimedOut:
                    self.books.counts["transfers asked for again"] += 1

    async def read(self, client, name: str, account: str, *, may_be_stale: bool) -> Read | None:
        asked_s, floor = trio.current_time(), self.floors[client]
        try:
            with allow_stale() if may_be_stale else nullcontext([]) as marks:
                answer = await client.holdings(self.cluster.consortium.account(account))
        except StaleAnswer:
            self.books.counts["reads refused as stale"] += 1
            return None
        except ConnectionLost:
            await client.reconnect()
            return None
        [free] = [line.free for line in answer.lines if line.asset == asset_id(ASSET)]
        self.books.reads.append(read := Read(name, asked_s, floor, account, answer.height, free, bool(marks)))
        self.books.counts["reads marked" if marks else "reads current"] += 1
        self.saw(client, answer.height)
        return read

    async def watch(self, client, node: str) -> None:
        """Read from one node only. The long pauses let its confirmation run out."""
        random = Random(f"{self.seed} {node}")
        while True:
            read = await self.read(client, f"tied to {node}", random.choice(BROKERS), may_be_stale=True)
            self.marks[node] += read is not None and read.is_marked
            await trio.sleep(35 if random.random() < 0.002 and self.marks.total() else random.uniform(0, 0.5))

    async def follow(self, ledger, *, task_status=trio.TASK_STATUS_IGNORED) -> None:
        events = ledger.events(BROKERS[0], asset=ASSET)
        await anext(events)  # The opening balance.
        task_status.started()
        async for event in events:
            self.books.events.append(Movement(event.height, event.source, event.target, int(event.amount)))

    # --- faults ---------------------------------------------------------------------------------------------------

    async def disturb(self, seconds: float) -> None:
        """Begin with a partition that outlasts the guarantee. Then each fault comes once in every round."""
        random, cluster = Random(self.seed), self.cluster
        kinds = ["long partition"]
        while trio.current_time() - self.began_s < seconds:
            kinds = kinds or random.sample(FAULTS, len(FAULTS))
            kind, duration_s = kinds.pop(), random.choice((0.3, 1, 3, 7, 10)) * min(1, seconds / 100)
            # A cluster waits until a restarted node hears a quorum, which one without a seat never does.
            names = [name for name in cluster.nodes if name != self.unseated or kind not in ("kill", "full disk")]
            victims = random.sample(names, 1 if kind in ("seats", "long partition") else random.choice((1, 1, 2)))
            self.say(f"{kind}: {self.unseated if kind == 'seats' and self.unseated else ', '.join(victims)}")
            await self.strike(kind, victims, duration_s)
            self.books.counts[f"fault {kind}"] += 1
            await trio.sleep(random.uniform(0, 3) * min(1, seconds / 100))

    async def strike(self, kind: str, victims: list[str], duration_s: float) -> None:
        cluster = self.cluster
        if kind == "seats":
            await self.change_seats("" if self.unseated else victims[0])
            return
        self.is_idle = kind == "idle partition"
        if kind.endswith("partition"):
            cluster.cut(victims)
        for name in victims:
            if kind == "kill":
                await cluster.kill(name)
            elif kind == "pause":
                cluster.pause(name)
            elif kind == "full disk":  # No file may grow.
                resource.prlimit(cluster.node(name).identity.pid, resource.RLIMIT_FSIZE, (0, 0))
        if kind == "long partition":
            await await_until(lambda: self.marks[victims[0]], timeout_s=TIMEOUT_S, interval_s=0.05)
        await trio.sleep(duration_s)
        if self.is_idle:  # The others move on just before the partition ends.
            self.is_idle = False
            await trio.sleep(duration_s / 2)
        cluster.heal()
        if kind in ("kill", "full disk"):
            for name in victims:
                await cluster.kill(name)
            for name in victims:
                await cluster.restart(name)

    async def change_seats(self, unseated: str) -> None:
        """Seat all nodes but this one, and wait until that is in force."""
        cluster, consortium = self.cluster, self.cluster.consortium
        seats = tuple(seat for seat in cluster.genesis.validator_set.members if seat.name != unseated)
        payer = next(iter(consortium.member_keys))
        with trio.fail_after(TIMEOUT_S):
            while True:
                try:
                    _, epoch, sets, _ = await sets_of(self.governor, cluster.genesis)
                    if sets[0][1].members == seats:
                        break
                    if sets[-1][1].members != seats:
                        proposal = Proposal(cluster.genesis.network_id, epoch + 2, seats)
                        for keypair in consortium.node_keys.values():
                            proposal = proposal.approved_by(keypair)
                        keys = [consortium.keypair(payer)]
                        await self.governor.transact([proposal.operation()], consortium.account(payer), keys)
                except StaleAnswer, TimedOut, ConnectionLost:
                    await self.governor.reconnect()
                await trio.sleep(0.2)
        self.unseated = unseated

    # --- the whole run --------------------------------------------------------------------------------------------

    async def run(self, seconds: float) -> None:
        cluster = self.cluster
        self.governor = await cluster.client()
        tied = {name: await cluster.client(BROKERS[0], name) for name in cluster.nodes}
        ledgers = {name: await cluster.ledger(name) for name in BROKERS}
        async with trio.open_nursery() as readers:
            await readers.start(self.follow, await cluster.ledger(BROKERS[0]))
            for name, client in tied.items():
                readers.start_soon(self.watch, client, name)
            self.began_s = trio.current_time()
            async with trio.open_nursery() as traders:
                for name, ledger in ledgers.items():
                    traders.start_soon(self.trade, ledger, name)
                await self.disturb(seconds)
                self.is_over = True
            await self.change_seats("")  # The node with the index may be the one without a seat.
            self.say("the faults are over")
            await await_until(
                lambda: len(self.books.events),
                lambda count: count >= len(self.books.of(BROKERS[0])),
                timeout_s=TIMEOUT_S,
                interval_s=0.05,
            )
            readers.cancel_scope.cancel()
        last = max(height for _, height in self.books.finals)
        for name in cluster.nodes:
            for account in BROKERS:
                with trio.fail_after(TIMEOUT_S):
                    while True:
                        read = await self.read(tied[name], name, account, may_be_stale=False)
                        if read is not None and read.height >= last:
                            break
                        await trio.sleep(0.1)
        self.books.counts["final height"] = last


async def run(
    seconds: float, seed: int, *, rate: float = 10.0, directory: Path | None = None, is_verbose: bool = False
) -> Books:
    """``rate``: transfers a second, at most."""
    async with Cluster(
        5, seed=seed, directory=directory, index=True, overrides={"epoch_blocks": 32}, ready_within_s=TIMEOUT_S
    ) as cluster:
        day = Day(cluster, seed, rate, is_verbose)
        await day.run(seconds)
    return day.books


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rate", type=float, default=10, help="transfers a second, at most")
    parser.add_argument("--directory", type=Path, help="a new directory that keeps the nodes' files and logs")
    given = parser.parse_args()
    books = trio.run(
        lambda: run(given.seconds, given.seed, rate=given.rate, directory=given.directory, is_verbose=True)
    )
    for name, number in sorted(books.counts.items()):
        print(f"{number:9,}  {name}")
    findings = validate(books)
    print("\n".join(findings[:20]) or "no wrong outcome and no unmarked stale answer")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
