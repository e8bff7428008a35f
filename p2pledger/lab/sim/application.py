"""Runs a user's application in the simulator: its workload replaces the market's orders.

The reference ledger does not know the application's rules. So after the run the final chain is executed again, here and
in a second process, and the application's own invariants are checked after each block.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from p2pledger import core
from p2pledger.engine.directory.applications import genesis_entry
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.lab.application_calls import DrawnCall, Workload, outcome_text, refusal_in_trial
from p2pledger.lab.determinism import Nondeterministic, Twin
from p2pledger.lab.sim.clients import Client
from p2pledger.lab.sim.evidence import Evidence
from p2pledger.lab.sim.market import Market, Order
from p2pledger.lab.sim.random_streams import secret_of, stream
from p2pledger.lab.sim.scenario import Scenario
from p2pledger.lab.sim.timekeeper import POLL_US, Business
from p2pledger.lab.sim.world import World
from p2pledger.lab.workload_chain import WorkloadChain, opening_of, result_in_block
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.applications.invariants import broken_invariants
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.code import ApplicationCode, allow_code
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters, limits_of
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason

type CallCounts = tuple[tuple[str, str, int], ...]
"""The number of calls as (method, outcome, count). An outcome is ``ok``, or the code and the reason of a refusal."""
_CALLS_PER_ORDER: Final = 4
_JUMPS: Final = 3
"""How often in a run the clocks jump to the next wake-up."""
_MAX_FLOW_CALLS: Final = 20
"""The calls of a run for each flow that it starts. Longer flows are cut off."""
_SETUP_RETRIES: Final = 20
_QUIET_US: Final = 1_000_000
_RETRY_US: Final = 200_000
_HOPS_PER_ROUND: Final = 10
_WAIT_PER_ROUND_US: Final = 60_000


def for_application(scenario: Scenario, code: ApplicationCode) -> Scenario:
    """Return a scenario with the same faults, which begin after the workload's set-up. Raises InvalidInput."""
    rules = scenario.rules or NEWEST_RULES
    if scenario.engine != "simplex" or scenario.business or scenario.beyond or not Gate.APPLICATIONS.applies(rules):
        what = "an application is simulated under simplex and the newest rules, without --business and --beyond"
        raise InvalidInput(what, code="usage")
    flows = _CALLS_PER_ORDER * scenario.orders
    rounds = WorkloadChain(workload := Workload(code, scenario.seed, flows), Parameters()).setup_rounds
    workload.take()
    later_us = rounds * (_HOPS_PER_ROUND * scenario.latency_us + _WAIT_PER_ROUND_US)
    faults = [
        replace(each, begin_us=each.begin_us + later_us, end_us=each.end_us + later_us) for each in scenario.faults
    ]
    duration_us = scenario.duration_us + later_us * 3 // 2  # Faults end within two thirds of it.
    return replace(
        scenario, orders=flows, offers=0, idle_s=0, rules=rules, faults=tuple(faults), duration_us=duration_us
    )


class ApplicationMarket(Market):
    """A market whose genesis names an application, and has the members and the assets of its workload."""

    def __init__(self, scenario: Scenario, workload: Workload) -> None:
        seed, self._workload = scenario.seed, workload
        super().__init__(
            seed, scenario.validators, stream(seed, "market"), profile=scenario.profile, rules=scenario.rules_version
        )
        genesis, new = self.genesis, [name for name in workload.members if name not in self.keys]
        self.keys |= {name: Keypair.from_seed(secret_of(seed, f"member {name}")) for name in new}
        self._accounts |= {name: genesis_account_id(name) for name in new}
        roles = {member.name: member.roles for member in genesis.members} | workload.members
        roles["bank"] = tuple(dict.fromkeys((*roles["bank"], "bank")))
        codes = sorted({asset.partition("@")[2] for asset in workload.assets})
        self.genesis = replace(
            genesis,
            members=tuple(Member(name, Policy.of(self.keys[name].public_key), roles[name]) for name in roles),
            registers=tuple(Register(each, "bank", each) for each in codes),
            money=(
                *genesis.money,
                *(replace(one, account=self._accounts[n]) for one in genesis.money[:1] for n in new),
            ),
            application=genesis_entry(workload.code),
        ).check()
        allow_code(self.genesis.network_id, workload.code)

    @property
    def order_ids(self) -> set[bytes]:
        """The ids of all orders so far."""
        return {order.id for order in self._made}

    def openings(self) -> list[Order]:
        bank, orders, (plans, holdings) = self._accounts["bank"], [], opening_of(self._workload)
        for plan in plans:
            asset = asset_id(plan.asset)
            define = Define(asset, int(plan.kind), plan.decimals, bank, plan.name)
            issues = [Issue(asset, self._accounts[name], holdings[plan.asset, name]) for name in self._workload.members]
            orders.append(self._order("bank", ["bank"], [define], stage=0, kind="define"))
            orders.append(self._order("bank", ["bank"], issues, stage=1, kind="issue"))
        return orders

    def sign(self, call: DrawnCall) -> Order:
        return self._order(call.signer, [call.signer], [call.operation], stage=3, kind=call.operation.method)


class Callers(Business):
    """Plays a workload: its set-up, and then flows that start at random times.

    It executes the final chain for the calls' results, so no Byzantine node can falsify them. A few times it moves all
    clocks to the application's next wake-up, so that a run of seconds has some.
    """

    def __init__(
        self,
        world: World,
        scenario: Scenario,
        market: ApplicationMarket,
        workload: Workload,
        clients: Sequence[Client],
        submit: Callable[[Sequence[Order]], None],
    ) -> None:
        super().__init__(world)
        self._scenario, self._market, self._workload = scenario, market, workload
        self._clients, self._submit, self._chance = clients, submit, stream(scenario.seed, "callers")
        self._chain, self._state, self._executed = dict[int, bytes](), self.state, 0
        self._claims_read = self._busy_us = 0
        self._open: dict[bytes, tuple[DrawnCall, Order]] = {}
        self._sent: list[Order] = []
        self._outcomes: dict[bytes, str] = {}
        self._starts_us: list[int] | None = None
        """The times at which flows are yet to start, the last first. None during the set-up."""
        self._jumps_us: list[int] = []
        self._refusals, self._failure = Counter[bytes](), ""
        world.evidence.is_modelled, world.evidence.genesis_root = False, self.state.root()
        world.evidence.business |= market.order_ids
        workload.begin_setup()

    @property
    def counts(self) -> CallCounts:
        """The outcomes of the calls after the set-up."""
        found = Counter((order.kind, self._outcomes.get(order.id, "no outcome")) for order in self._sent)
        return tuple((*key, count) for key, count in sorted(found.items()))

    @property
    def _is_late(self) -> bool:
        """Whether flows must end, so that the run can come to rest within its bound."""
        return self.world.now_us > self._scenario.duration_us + self._scenario.bound_s * 1_000_000 // 4

    def step(self) -> None:
        try:
            self._read_results()
            self._send()
        except InvalidInput as error:
            self._failure, self.is_done = f"{error.what} ({error.where}): {error.why}", True
            return
        if self._jumps_us and self._jumps_us[-1] <= self.world.now_us:
            self._jumps_us.pop()
            if (due_ms := next_task_ms(self._state)) is not None:
                self.move_clocks(due_ms - self.now_ms)
                self.world.evidence.reached["application: wake-up"] += 1
        if not self._open or any(client.waiting for client in self._clients):
            self._busy_us = self.world.now_us
        elif self.world.now_us > self._busy_us + _QUIET_US and not self._is_late:
            self._submit([order for _, order in self._open.values()])  # A node has misled their clients.
        self.is_done = self._starts_us == [] and not self._jumps_us and (not self._open or self._is_late)
        if not self.is_done:
            self.world.after(POLL_US, self.step)

    def ended(self, code: int) -> None:
        """Ignore a node's word: results come from the final chain."""

    def findings(self) -> Iterable[str]:
        return [self._failure] if self._failure else []

    def _read_results(self) -> None:
        evidence = self.world.evidence
        for claim in evidence.finals[self._claims_read :]:
            self._chain.setdefault(claim.height, claim.block)
        self._claims_read = len(evidence.finals)
        while executed := _execute_final(
            self.world.genesis, self._state, self._chain.get(self._executed + 1), evidence
        ):
            header, _, outcome = executed
            self._state, self._executed = outcome.version, header.height
            for index, receipt in enumerate(outcome.receipts()):
                if receipt.code not in (Reason.BLOCK_FULL, Reason.DUPLICATE):
                    self._answer(receipt.id, result_in_block(outcome, header.height, index))
                elif receipt.code == Reason.BLOCK_FULL and receipt.id in self._open:
                    self._submit([self._open[receipt.id][1]])
        for client in self._clients:
            while client.trial_refusals:
                identifier, code, rule = client.trial_refusals.pop()
                if identifier not in self._open:
                    continue
                self._refusals[identifier] += 1
                # Its node may lack an earlier block of the set-up, which must not fail for that.
                if self._starts_us is None and self._refusals[identifier] <= _SETUP_RETRIES:
                    self.world.after(_RETRY_US, partial(self._submit, [self._open[identifier][1]]))
                else:
                    self._answer(identifier, refusal_in_trial(identifier, code, rule))

    def _answer(self, identifier: bytes, result: object) -> None:
        self._outcomes[identifier] = outcome_text(result)
        if identifier in self._open:
            self._workload.answer(self._open.pop(identifier)[0], result)

    def _send(self) -> None:
        scenario, now_us, calls = self._scenario, self.world.now_us, self._workload.take_ready()
        if self._starts_us is None and not calls and not self._open:
            span_us = max(1, scenario.duration_us - now_us)
            self._starts_us = sorted(
                (now_us + self._chance.randrange(span_us) for _ in range(scenario.orders)), reverse=True
            )
            self._jumps_us = [now_us + span_us * jump // (_JUMPS + 1) for jump in range(_JUMPS, 0, -1)]
        if self._starts_us is not None:
            calls = [] if self._is_late or len(self._sent) > _MAX_FLOW_CALLS * scenario.orders else calls
            # Every third flow starts in a burst with the one before.
            while self._starts_us and (self._starts_us[-1] <= now_us or (calls and not self._chance.randrange(3))):
                self._starts_us.pop()
                self._workload.start()
                calls += self._workload.take_ready()
        for call in calls:
            order = self._market.sign(call)
            self._open[order.id] = call, order
            self._submit([order])
            if self._starts_us is not None:
                self._sent.append(order)
                if not self._chance.randrange(20):
                    self._submit([self._chance.choice(self._sent)])


def _execute_final(
    genesis: Genesis, state: core.Version, name: bytes | None, evidence: Evidence
) -> tuple[Header, list[bytes], Outcome] | None:
    """Return the header, batches and outcome of the block of this id, or None if no honest node has stored them."""
    data = evidence.blocks.get(name or b"")
    block = None if data is None else Block.decode(data)
    if block is None or not all(digest in evidence.batches for digest in block.digests):
        return None
    batches, limits = [evidence.batches[digest] for digest in block.digests], limits_of(genesis.parameters)
    columns = [core.scan_batch(each, genesis.network_id, limits) for each in batches]
    return block.header, batches, execute_block(state, columns, header=block.header, spec=Chainspec.of(genesis))


def check_application(genesis: Genesis, code: ApplicationCode, evidence: Evidence) -> Iterator[tuple[str, str]]:
    """Yield (checker, sentence) for the first final block that is not deterministic, or breaks an invariant."""
    spec, state = Chainspec.of(genesis), genesis_state(genesis)
    chain = {claim.height: claim.block for claim in reversed(evidence.finals)}
    twin = Twin()
    try:
        twin.begin(genesis, code, state)
        for height in range(1, len(chain) + 1):
            if (executed := _execute_final(genesis, state, chain.get(height), evidence)) is None:
                return
            header, batches, outcome = executed
            twin.check(state, header, batches, outcome)
            state = outcome.version
            place = BlockContext(height, header.time_ms, spec, header.protocol_version)
            if (batches or outcome.due.has_changed_state) and (broken := list(broken_invariants(state, place))):
                yield from (("invariant", f"after block {height}, {sentence}") for sentence in broken)
                return
    except Nondeterministic as error:
        yield "determinism", f"{error.what}: {error.why}"
