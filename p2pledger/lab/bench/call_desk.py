"""Runs the set-up of an application's workload on a network, and signs its calls.

Single calls are signed in advance, like a script's requests. The calls of flows depend on results, so each is drawn
and signed just before it is due. The load stays open-loop: an arrival for which no flow is ready starts a new one.
"""

from __future__ import annotations

import os
from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from math import inf
from pathlib import Path
from struct import iter_unpack
from typing import Final

import trio

from p2pledger.client.api.code.application_results import refusal_of
from p2pledger.client.api.code.call_values import fetch_call_value
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.lab.application_calls import DrawnCall, Workload
from p2pledger.lab.bench.order_desk import NO_TRADE
from p2pledger.lab.bench.request_desk import RequestDesk
from p2pledger.lab.load.chain import UNREACHABLE
from p2pledger.lab.load.generator import Generator
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.workload import Request, Setup
from p2pledger.primitives.chain.messages import Settled
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason

MAX_OPEN_CALLS: Final = 100_000
"""The most calls of flows that wait for an answer. Beyond that, the oldest flow is abandoned."""
_FLOWS_AHEAD_S: Final = 0.02
_SETUP_AT_ONCE: Final = 1_000
_SETUP_TIMEOUT_S: Final = 120.0
_READERS: Final = 128


class CallDesk(RequestDesk):
    """Prepares and signs the calls of one run of an application's workload."""

    def __init__(self, name: str, workload: Workload, setup: Setup) -> None:
        super().__init__(name, self._single_calls, setup)
        self._workload = workload
        self._open = OrderedDict[bytes, DrawnCall]()
        self.max_ahead_s = _FLOWS_AHEAD_S if workload.has_flows else inf

    @asynccontextmanager
    async def orders(self, folder: Path, *, signed: int) -> AsyncIterator[Iterator[Order]]:
        for name in self._workload.members:
            await self._keys_of(genesis_account_id(name))
        await self._run_setup()
        if self._workload.has_flows:
            self._fee, self.height = await self._ledger.client.least_fee(), await self._ledger.client.final_height()
            yield (self._sign(self._workload.take()) for _ in range(self._setup.count))
        else:
            async with super().orders(folder, signed=signed) as orders:
                yield orders

    async def follow(self, load: Generator) -> None:
        if not self._workload.has_flows:
            return
        sender, receiver = trio.open_memory_channel[tuple[DrawnCall, Outcome]](MAX_OPEN_CALLS)

        def on_settled(message: Settled) -> None:
            rules, ids = dict(message.rules), iter_unpack("32s", message.ids)
            for index, ((identifier,), (code, _)) in enumerate(
                zip(ids, iter_unpack(">HH", message.codes), strict=True)
            ):
                if code != Reason.BLOCK_FULL and (call := self._open.pop(identifier, None)):
                    outcome = Outcome(identifier, message.height, message.time_ms, code, 0, rules.get(index, ""))
                    with suppress(trio.WouldBlock):
                        sender.send_nowait((call, outcome))

        async def answer_all() -> None:
            async for call, outcome in receiver:
                try:
                    result = await self._result_of(call, outcome)
                except UNREACHABLE:  # Its flow is abandoned, and the load goes on.
                    continue
                self._workload.answer(call, result)

        load.on_settled = on_settled
        async with trio.open_nursery() as nursery:
            for _ in range(_READERS):
                nursery.start_soon(answer_all)

    async def _single_calls(self, setup: Setup) -> AsyncGenerator[Request]:
        while True:
            call = self._workload.take()
            yield Request([call.operation], signed_by=[call.signer], kind=call.operation.method)

    def _sign(self, call: DrawnCall) -> Order:
        operation, valid_until = call.operation, self.height + self._valid_heights
        network_id = self._ledger.client.genesis.network_id
        transaction = Transaction(network_id, valid_until, os.urandom(16), operation.by, (operation,), self._fee)
        identifier, data = transaction.sign_with_id(self._keys[operation.by])
        self._open[identifier] = call
        if len(self._open) > MAX_OPEN_CALLS:
            self._open.popitem(last=False)
        return Order(NO_TRADE, identifier, valid_until, data, kind=operation.method)

    async def _run_setup(self) -> None:
        self._workload.begin_setup()
        if calls := self._workload.take_ready():
            self._setup.say(f"running {self._workload.code.name}.workload_setup")
        while calls:
            for first in range(0, len(calls), _SETUP_AT_ONCE):
                group = calls[first : first + _SETUP_AT_ONCE]
                operations = [call.operation for call in group]
                intents = [TransactionIntent([each], each.by, self._keys[each.by]) for each in operations]
                await self._ledger.client.execute_intents(intents, _SETUP_TIMEOUT_S)
                for call, intent in zip(group, intents, strict=True):
                    assert intent.outcome is not None
                    self._workload.answer(call, await self._result_of(call, intent.outcome))
            calls = self._workload.take_ready()

    async def _result_of(self, call: DrawnCall, outcome: Outcome) -> object:
        if not outcome.ok:
            return refusal_of(outcome)

        async def find_keys() -> list[Keypair]:
            return self._keys[call.operation.by]

        return await fetch_call_value(self._ledger.client, outcome, find_keys, is_keyed=False)
