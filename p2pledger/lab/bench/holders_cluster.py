"""Dividends and splits for many holders on real validators: the latency of other trades, or a restart in the middle.

The holders' accounts are opened and filled by transactions. Before each action the clocks jump to shortly before the
end of its record date, so that the action begins by itself while the validators run in real time. Afterwards every
validator is asked for all holdings, and these are recounted (``register.py``).
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from itertools import count, islice
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import BANK
from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import AssetPlan, carry_out
from p2pledger.engine.ledger.tables import PartRow
from p2pledger.lab.bench.register import CASH_PER_HOLDER, MONEY, SHARE, Action, Register
from p2pledger.lab.bench.workloads import BROKERS, workload
from p2pledger.lab.load.cluster_queries import LOOKUPS_AT_ONCE, open_world
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Load, State, percentile
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.primitives.chain.transactions import Lock, Open, Transaction, Transfer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import AssetKind, asset_text, genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

_ISSUER: Final = "CSDC"
_REPLAY_WINDOW: Final = 10_000_000
_TRANSACTIONS_AT_ONCE: Final = 8
"""The number of full set-up transactions to send at once. It keeps a block well within a view's timeout."""
_TIMEOUT_S: Final = 1_800.0
"""The longest that an action, or a restart with its replay, may take."""
_WARM_UP_S: Final = 3.0
_SIGNED_AHEAD_S: Final = 90.0
_POLL_S: Final = 0.1


@dataclass(frozen=True, slots=True)
class Latency:
    """The time to finality of the trades that fell due in a period."""

    trades: int
    p50_ms: float
    p99_ms: float


@dataclass(frozen=True, slots=True)
class ActionRun:
    """The result of one corporate action whose holdings were verified. ``seconds`` is its duration on the ledger.

    A run with other trades has their latency ``before`` and ``during`` the action, and one validator's processor time.
    A run with a restart has the number of holders that were done when the validators were killed (``killed_after``),
    and the time until the validators were back.
    """

    action: str
    holders: int
    seconds: float
    before: Latency | None = None
    during: Latency | None = None
    validator_cpu_s: float | None = None
    killed_after: int | None = None
    restart_s: float | None = None


async def measure(
    holders: int,
    actions: Sequence[Action],
    echo: Callable[[str], None],
    *,
    validators: int,
    rate: float,
    seconds: float,
    restarts: bool = False,
    has_index: bool = False,
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[ActionRun], None] = lambda run: None,
) -> list[ActionRun]:
    """Run the actions on a new cluster, each under ``rate`` trades a second that begin ``seconds`` before it.

    With ``restarts`` there are no trades, and all validators are killed in the middle of each action.
    """
    echo(f"starting {validators} validator{'s' * (validators != 1)}")
    async with Cluster(
        validators, seed=1, brokers=len(BROKERS), opening=False, index=has_index, ready_within_s=_TIMEOUT_S,
        overrides={"replay_window": _REPLAY_WINDOW, **(overrides or {})}, network=network,
    ) as cluster:  # fmt: skip
        market, runs = _Market(cluster), []
        echo(f"opening {holders:,} accounts")
        register = await market.open(holders)
        for action in actions:
            echo(action.value)
            day = market.now_ms() // DAY_MS + 2
            day += (4 - day) % 7  # A Monday, so that the next day is a business day.
            terms, operations = register.announce(action, market.issuer, day)
            for operation in operations:
                await market.send([operation])
            if restarts:
                runs.append(await market.interrupted(action, holders, terms.id))
            else:
                runs.append(await market.under_load(action, holders, terms.id, rate, seconds))
            echo("recounting")
            await market.recount(register, terms.id)
            keep(runs[-1])
    return runs


class _Market:
    """Sends the issuer's transactions to the cluster. The issuer's key also signs for all holders."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._key, self._salts = cluster, cluster.consortium.keypair(_ISSUER), count()
        self.issuer = genesis_account_id(_ISSUER)

    def now_ms(self) -> int:
        return time.time_ns() // 10**6 + self._cluster.ahead_ms

    async def send(self, operations: Iterable[Operation]) -> None:
        genesis, rest = self._cluster.genesis, iter(operations)
        fee, valid_until = genesis.parameters.least_fee, genesis.parameters.replay_window
        parts = iter(lambda: tuple(islice(rest, genesis.parameters.max_operations)), ())
        bodies = (
            Transaction(genesis.network_id, valid_until, salt.to_bytes(16, "big"), self.issuer, part, fee * len(part))
            for part, salt in zip(parts, self._salts, strict=False)
        )
        async with self._cluster.connect(_ISSUER) as client:
            while signed := [each.sign([self._key]) for each in islice(bodies, _TRANSACTIONS_AT_ONCE)]:
                await carry_out(client, signed, "the benchmark could not be set up", timeout_s=_TIMEOUT_S)

    async def open(self, holders: int) -> Register:
        """Open the brokers' market, and the register of a share that they do not trade."""
        policy, issuer, bank = Policy.of(self._key.public_key), self.issuer, genesis_account_id(BANK)
        salts = [number.to_bytes(16, "big") for number in range(holders)]
        register = Register(opened_account_id(issuer, salt, policy.values()) for salt in salts)
        await open_world(self._cluster, workload("dvp", 0, 1, money_register=BANK).world, timeout_s=_TIMEOUT_S)
        share, money = asset_text(SHARE), asset_text(MONEY)
        plans = [AssetPlan(share, AssetKind.SECURITY, 0, "Share"), AssetPlan(money, AssetKind.MONEY, 2, "Dollar")]
        units = sum(free + locked for _, free, locked in register.holdings())
        issues = {(share, _ISSUER): units, (money, _ISSUER): holders * CASH_PER_HOLDER}
        await self._cluster.open_ledger(plans, issues, timeout_s=_TIMEOUT_S)
        await self.send(Open(issuer, salt, policy) for salt in salts)
        await self.send(Transfer(issuer, each, SHARE, free + locked) for each, free, locked in register.holdings())
        await self.send(Lock(each, SHARE, locked, bank) for each, _, locked in register.holdings() if locked)
        return register

    async def _approach(self, identifier: bytes, seconds: float) -> None:
        """Set the clocks to ``seconds`` before an action begins."""
        async with self._cluster.connect(oversees=True) as client:
            record_ms = (await _row(client, ActionRow, identifier)).record_ms
        await self._cluster.fast_forward(timedelta(milliseconds=record_ms - self.now_ms(), seconds=-seconds))

    async def _ended(self, identifier: bytes, node: str = "") -> ActionRow:
        """Wait until a validator has carried out an action."""
        with trio.move_on_after(_TIMEOUT_S):
            async with self._cluster.connect(node=node, oversees=True) as client:
                while (row := await _row(client, ActionRow, identifier)).status < ActionStatus.PAID:  # noqa: ASYNC110
                    await trio.sleep(_POLL_S)
                return row
        raise P2PLedgerError(f"the action did not end within {_TIMEOUT_S:g} s", code="timeout")

    async def under_load(
        self, action: Action, holders: int, identifier: bytes, rate: float, seconds: float
    ) -> ActionRun:
        cluster, node = self._cluster, self._cluster.node(self._cluster.nodes[0])

        @asynccontextmanager
        async def gateway(index: int) -> AsyncIterator[DirectSession]:
            async with cluster.connect(BROKERS[index % len(BROKERS)], cluster.nodes[index]) as client:
                yield DirectSession(client)

        moments = [number / rate for number in range(round(rate * (_WARM_UP_S + seconds + _TIMEOUT_S)))]
        desk, nodes = OrderDesk(cluster.consortium, next(self._salts)), len(cluster.nodes)
        trades = workload("dvp", len(moments), 1, money_register=BANK).trades
        load = Load(
            (desk.sign(trade, cluster.genesis.parameters.replay_window) for trade in trades), moments=moments,
            nodes=nodes, gateways=nodes, connect=gateway, max_wait_s=_TIMEOUT_S,
            signed_ahead=round(rate * (seconds + _SIGNED_AHEAD_S)),
        )  # fmt: skip
        await load.sign_ahead()
        await self._approach(identifier, _WARM_UP_S + seconds)
        async with trio.open_nursery() as nursery, cluster.connect(oversees=True) as client:
            nursery.start_soon(load.run)
            await load.opened.wait()
            opened_ms = self.now_ms() + 1_000 * (load.started_s - trio.current_time())
            begin_s = ((await _row(client, ActionRow, identifier)).record_ms - opened_ms) / 1_000
            await trio.sleep_until(load.started_s + begin_s)
            cpu_s = (await node.stats()).cpu_s
            row = await self._ended(identifier)
            cpu_s, end_s = (await node.stats()).cpu_s - cpu_s, (row.ended_ms - opened_ms) / 1_000
            while any(load.states[at] <= State.SENT for at in _due(rate, 0, end_s)):  # noqa: ASYNC110
                await trio.sleep(_POLL_S)
            nursery.cancel_scope.cancel()
        if failed := sum(load.states[at] != State.COMMITTED for at in _due(rate, 0, end_s)):
            raise P2PLedgerError(f"{failed:,} of the other trades did not settle", code="not_settled")
        periods = _due(rate, max(0, begin_s - seconds), begin_s), _due(rate, begin_s, end_s)
        before, during = (_latency(sorted(load.latencies_s[at] for at in each)) for each in periods)
        return ActionRun(action.value, holders, (row.ended_ms - row.record_ms) / 1_000, before, during, cpu_s)

    async def interrupted(self, action: Action, holders: int, identifier: bytes) -> ActionRun:
        cluster, done = self._cluster, 0
        await self._approach(identifier, 1.0)
        async with cluster.connect(oversees=True) as client:
            while 3 * done < holders:
                await trio.sleep(_POLL_S)
                row = await _row(client, ActionRow, identifier)
                if row.status >= ActionStatus.PAID:
                    break
                if action is not Action.DIVIDEND:
                    done = (await _row(client, Reorganisation, identifier)).positions
                elif row.status is ActionStatus.PAYING:
                    done = holders - row.holders
        for name in cluster.nodes:
            cluster.node(name).strike()
        killed_ms = self.now_ms()
        for name in cluster.nodes:
            await cluster.kill(name)
        for name in cluster.nodes:
            await cluster.restart(name)
        restart_s, row = (self.now_ms() - killed_ms) / 1_000, await self._ended(identifier)
        if row.ended_ms <= killed_ms:
            hint = "Raise --holders, or lower due_per_block with --set"
            raise InvalidInput(f"the {action.value} ended before the validators were killed", hint=hint, code="usage")
        seconds = (row.ended_ms - row.record_ms) / 1_000
        return ActionRun(action.value, holders, seconds, killed_after=done, restart_s=restart_s)

    async def recount(self, register: Register, identifier: bytes) -> None:
        """Raise P2PLedgerError unless the holdings are right, on all validators."""
        for name in self._cluster.nodes:
            await self._ended(identifier, name)
            async with self._cluster.connect(node=name, oversees=True) as client:
                for asset in (SHARE, MONEY):
                    found: dict[bytes, tuple[int, int]] = {}
                    after = b""
                    while lines := (await client.holders(asset, after=after, limit=LOOKUPS_AT_ONCE)).lines:
                        found.update((line.account, (line.free, line.locked)) for line in lines)
                        after = lines[-1].account
                    register.recount(asset, found, self.issuer)


async def _row[RowT: PartRow](client: Client, kind: type[RowT], identifier: bytes) -> RowT:
    key = kind.key(identifier)
    [(_, row)] = (await client.rows(kind.table, after=(int.from_bytes(key) - 1).to_bytes(len(key)), limit=1)).lines
    return kind.decode(row)


def _due(rate: float, start_s: float, end_s: float) -> range:
    """Return the numbers of the trades that fall due in a period."""
    return range(round(start_s * rate), round(end_s * rate))


def _latency(ordered_s: Sequence[float]) -> Latency:
    p50_ms, p99_ms = (round(1_000 * percentile(ordered_s, share), 1) for share in (0.5, 0.99))
    return Latency(len(ordered_s), p50_ms, p99_ms)
