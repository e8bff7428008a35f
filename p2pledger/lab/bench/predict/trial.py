"""Offers the trades of ``bench finality`` to a simulated network, and counts what they cost."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, field
from functools import partial
from math import ceil, inf
from typing import Final

from p2pledger.client.access.consortium import BANK, Consortium
from p2pledger.client.access.development import development_parameters
from p2pledger.cluster.opening import AssetPlan, define_transactions, issue_transactions
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.predict.placement import in_regions, names_of, placed
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.workloads import BROKERS, workload
from p2pledger.lab.load.generator import percentile
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.lab.sim.timed import Costs, TimedNetwork, Usage
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.garbage import pause_collector
from p2pledger.primitives.names import AssetKind

LIMIT_S: Final = 10.0
"""The seconds for which unfinished trades are followed after the measurement window."""
_OPEN_WITHIN_S: Final = 60.0
_STRIDE_US: Final = 20_000
_ENDLESS: Final = 2**62


@dataclass(frozen=True, slots=True)
class Setup:
    """A Simplex network. ``parameters`` override the defaults; ``topology`` is applied by ``placed``."""

    validators: int
    topology: Topology = field(default_factory=in_regions)
    parameters: Mapping[str, int] = field(default_factory=dict)
    seed: int = 1

    def links(self) -> Topology:
        return placed(self.topology, names_of(self.validators))

    def network_parameters(self) -> Parameters:
        return development_parameters("consortium", "simplex", self.validators).with_overrides(self.parameters)


@dataclass(frozen=True, slots=True)
class Sample:
    """The outcome of one offered rate. Totals run from the first trade to the last outcome."""

    rate: float
    latencies_ms: Sequence[float]
    """The latencies of the trades after the warm-up, ascending; infinite for a trade that did not settle."""
    settled_per_s: float
    """The settlement rate between the warm-up and the end of the window."""
    elapsed_s: float
    trades: int
    trade_bytes: float
    blocks: int
    usage: Usage
    """The usage of the mean validator."""

    def percentile_ms(self, share: float) -> float:
        return percentile(self.latencies_ms, share)


class Silent:
    """A progress receiver that discards everything."""

    def echo(self, sentence: str, /) -> None:
        pass

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        pass


class Trial:
    """A simulated network with an opened ledger. Raise P2PLedgerError if it makes no progress."""

    def __init__(
        self,
        setup: Setup,
        costs: Costs,
        progress: Progress,
        *,
        shared_cores: int = 0,
        meter_ns: Callable[[], int] = time.thread_time_ns,
        on_commit: Callable[[Sequence[Record]], None] = lambda records: None,
    ) -> None:
        """Open the network.

        ``on_commit`` gets the commits of the first validator. For the other keywords see ``TimedNetwork``.
        """
        consortium = Consortium.make(
            names_of(setup.validators), seed=setup.seed, brokers=len(BROKERS), parameters=setup.network_parameters()
        )
        self.network = TimedNetwork(
            consortium.genesis,
            consortium.node_keys,
            (consortium.keypair(BROKERS[0]).public_key, BROKERS[0]),
            setup.links(),
            costs,
            seed=setup.seed,
            shared_cores=shared_cores,
            meter_ns=meter_ns,
        )
        self.network.validators[0].on_commit = on_commit
        self._progress = progress
        self._desk = OrderDesk(consortium, setup.seed)
        source = workload("dvp", _ENDLESS, setup.seed, money_register=BANK)
        self._trades, world = source.trades, source.world
        plans = [AssetPlan(asset, AssetKind.MONEY, decimals, name) for asset, decimals, name in world.moneys]
        plans += [
            AssetPlan(item.asset(register), AssetKind.SECURITY, 0, item.name)
            for item in world.instruments
            for register in item.registers
        ]
        holdings = {(asset, broker): units for asset, units in world.opening.items() for broker in world.brokers}
        self._carry_out(define_transactions(consortium, plans, valid_until=self._valid_until))
        self._carry_out(issue_transactions(consortium, holdings, valid_until=self._valid_until))

    @property
    def _height(self) -> int:
        return self.network.validators[0].peer.final_height

    @property
    def _valid_until(self) -> int:
        return self._height + self.network.genesis.parameters.replay_window * 9 // 10

    def _carry_out(self, transactions: Sequence[bytes]) -> None:
        network = self.network
        network.settled_us.clear()
        network.clients[0].submit(transactions)
        self._run(len(transactions), _OPEN_WITHIN_S, lambda elapsed_s: None)
        if len(network.settled_us) < len(transactions):
            raise P2PLedgerError(
                f"the simulated network settled nothing within {_OPEN_WITHIN_S:g} s",
                hint="Look for cut links, narrow uplinks and a view timeout below the round trip",
                code="prediction_failed",
            )

    def _run(self, count: int, within_s: float, show: Callable[[float], None]) -> None:
        network, began_us = self.network, self.network.now_us
        with pause_collector():
            while len(network.settled_us) < count and network.now_us - began_us < 1e6 * within_s:
                network.run_until(network.now_us + _STRIDE_US)
                show((network.now_us - began_us) / 1e6)

    def offer(
        self,
        rate: float,
        seconds: float,
        warmup_s: float,
        *,
        slot_us: int = 1,
        limit_s: float = LIMIT_S,
        origins: int | None = None,
    ) -> Sample:
        """Offer trades at fixed intervals to the first ``origins`` validators, or to all, in round robin.

        Each client sends its due trades once in ``slot_us``. The latency of a trade runs from its due time.
        """
        network, clients, valid_until = self.network, self.network.clients[:origins], self._valid_until
        began_us, height, before = network.now_us, self._height, self._usage()
        due_us: dict[bytes, int] = {}
        messages: dict[tuple[int, int], list[bytes]] = {}
        size_bytes = 0
        for number in range(ceil(rate * seconds)):
            order, client = self._desk.sign(next(self._trades), valid_until), number % len(clients)
            time_us = due_us[order.id] = began_us + round(1e6 * number / rate)
            phase_us = client * slot_us // len(clients)
            messages.setdefault((time_us + (phase_us - time_us) % slot_us, client), []).append(order.data)
            size_bytes += len(order.data)
        for (time_us, client), transactions in messages.items():
            network.at(time_us, partial(clients[client].submit, transactions))
        settled_us = network.settled_us
        settled_us.clear()
        self._run(len(due_us), seconds + limit_s, lambda now_s: self._progress.show(now_s, seconds, len(settled_us)))
        first_us, last_us = began_us + 1e6 * warmup_s, began_us + 1e6 * seconds
        latencies_ms = [(settled_us.get(name, inf) - at) / 1_000 for name, at in due_us.items() if at >= first_us]
        used = ((now - then) / len(network.validators) for now, then in zip(self._usage(), before, strict=True))
        return Sample(
            rate=rate,
            latencies_ms=sorted(latencies_ms),
            settled_per_s=sum(first_us <= at < last_us for at in settled_us.values()) / (seconds - warmup_s),
            elapsed_s=(network.now_us - began_us) / 1e6,
            trades=len(due_us),
            trade_bytes=size_bytes / len(due_us),
            blocks=self._height - height,
            usage=Usage(*used),
        )

    def _usage(self) -> list[float]:
        return [sum(column) for column in zip(*(astuple(each.usage) for each in self.network.validators), strict=True)]
