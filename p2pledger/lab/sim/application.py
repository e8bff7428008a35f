"""Runs a user's application in the simulator: its workload replaces the market's orders.

The reference ledger does not know the application's rules. So after the run the final chain is executed again, here and
in a second process, and the application's own invariants are checked after each block.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine.directory.applications import genesis_entry
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.lab.application_calls import draw_calls, funds_for
from p2pledger.lab.determinism import Nondeterministic, Twin
from p2pledger.lab.sim.evidence import Evidence
from p2pledger.lab.sim.market import Market, Order
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.scenario import Scenario
from p2pledger.lab.sim.timekeeper import Business
from p2pledger.lab.sim.world import World
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.applications.invariants import broken_invariants
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.code import ApplicationCode, allow_code
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis, Register
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import AssetKind, asset_id

_CALLS_PER_ORDER: Final = 4
_JUMPS: Final = 3
"""How often in a run the clocks jump to the next wake-up."""


def for_application(scenario: Scenario) -> Scenario:
    """Return a scenario with the same faults, and with calls in place of the market's orders. Raises InvalidInput."""
    rules = scenario.rules or NEWEST_RULES
    if scenario.engine != "simplex" or scenario.business or scenario.beyond or not Gate.APPLICATIONS.applies(rules):
        what = "an application is simulated under simplex and the newest rules, without --business and --beyond"
        raise InvalidInput(what, code="usage")
    return replace(scenario, orders=_CALLS_PER_ORDER * scenario.orders, offers=0, idle_s=0, rules=rules)


class ApplicationMarket(Market):
    """A market whose genesis names an application, and whose orders are the calls of its workload."""

    def __init__(self, scenario: Scenario, code: ApplicationCode) -> None:
        chance = stream(scenario.seed, "market")
        super().__init__(
            scenario.seed, scenario.validators, chance, profile=scenario.profile, rules=scenario.rules_version
        )
        calls = list(draw_calls(code, scenario.seed, scenario.orders))
        self._calls, self._funds = iter(calls), funds_for(calls)
        codes = sorted({asset.partition("@")[2] for asset in self._funds})
        registers = tuple(Register(each, "bank", each) for each in codes)
        self.genesis = replace(self.genesis, registers=registers, application=genesis_entry(code)).check()
        allow_code(self.genesis.network_id, code)

    @property
    def order_ids(self) -> set[bytes]:
        """The ids of all orders so far."""
        return {order.id for order in self._made}

    def openings(self) -> list[Order]:
        bank, orders = self._accounts["bank"], []
        for asset, units in self._funds.items():
            instrument = asset.partition("@")[0]
            kind = AssetKind.MONEY if len(instrument) == 3 else AssetKind.SECURITY
            define = Define(asset_id(asset), int(kind), 0, bank, instrument)
            issues = [Issue(asset_id(asset), self._accounts[name], units) for name in self.brokers]
            orders.append(self._order("bank", ["bank"], [define], stage=0, kind="define"))
            orders.append(self._order("bank", ["bank"], issues, stage=1, kind="issue"))
        return orders

    def order(self) -> Order:
        """Return the workload's next call, or now and then an earlier transaction again."""
        if self._made and not self._chance.randrange(20):
            return self._chance.choice(self._made)
        name, call = self._chance.choice(self.brokers), next(self._calls)
        return self._order(name, [name], [call.by(self._accounts[name])], stage=2, kind=call.method)


class WakeUps(Business):
    """Moves all clocks to the application's next wake-up a few times, so that a run of seconds has some."""

    def __init__(self, world: World, scenario: Scenario, market: ApplicationMarket) -> None:
        super().__init__(world)
        self._market, self._jumps_left, self._pause_us = market, _JUMPS, scenario.duration_us // (_JUMPS + 1)
        world.evidence.is_modelled, world.evidence.genesis_root = False, self.state.root()

    def step(self) -> None:
        self.world.evidence.business |= self._market.order_ids
        self.follow()
        if self._jumps_left < _JUMPS and (due_ms := next_task_ms(self.state)) is not None:
            self.move_clocks(due_ms - self.now_ms)
            self.world.evidence.reached["application: wake-up"] += 1
        self.is_done = not self._jumps_left
        if self._jumps_left:
            self._jumps_left -= 1
            self.world.after(self._pause_us, self.step)

    def ended(self, code: int) -> None:
        """Ignore an outcome: the workload does not depend on any."""


def check_application(genesis: Genesis, code: ApplicationCode, evidence: Evidence) -> Iterator[tuple[str, str]]:
    """Yield (checker, sentence) for the first final block that is not deterministic, or breaks an invariant."""
    spec, limits, state = Chainspec.of(genesis), limits_of(genesis.parameters), genesis_state(genesis)
    chain = {claim.height: claim.block for claim in reversed(evidence.finals)}
    twin = Twin()
    try:
        twin.begin(genesis, code, state)
        for height in range(1, len(chain) + 1):
            data = evidence.blocks.get(chain.get(height, b""))
            block = None if data is None else Block.decode(data)
            if block is None or not all(name in evidence.batches for name in block.digests):
                return
            header, batches = block.header, [evidence.batches[name] for name in block.digests]
            columns = [core.scan_batch(each, genesis.network_id, limits) for each in batches]
            outcome = execute_block(state, columns, header=header, spec=spec)
            twin.check(state, header, batches, outcome)
            state = outcome.version
            place = BlockContext(height, header.time_ms, spec, header.protocol_version)
            if (batches or outcome.due.has_changed_state) and (broken := list(broken_invariants(state, place))):
                yield from (("invariant", f"after block {height}, {sentence}") for sentence in broken)
                return
    except Nondeterministic as error:
        yield "determinism", f"{error.what}: {error.why}"
