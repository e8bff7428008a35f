"""Lets the instructions of several messages share one submission, and so one signature.

Each message has a task, but only one runs at a time, in the order of the messages. It runs until it ends or needs a
transaction. Once none can run, their transactions are sent together, and the waiting tasks take their turns again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final, TypeAlias

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.engine.rpc.arguments import require_valid_operations
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.schema.schemas import Operation

Transact: TypeAlias = Callable[[Sequence[Operation], bytes, Sequence[Keypair]], Awaitable[Outcome]]
_TIMEOUT_S: Final = 60.0


async def run_in_turns(client: Client, works: Iterable[Callable[[Transact], Awaitable[None]]]) -> None:
    """Run each work with a replacement for ``Client.transact``. The first error cancels the others, and is raised."""
    waiting: list[tuple[TransactionIntent, trio.Event]] = []
    turn_ended = trio.Semaphore(0)

    async def transact(operations: Sequence[Operation], payer: bytes, keypairs: Sequence[Keypair]) -> Outcome:
        require_valid_operations(operations)
        intent, resumed = TransactionIntent(tuple(operations), payer, keypairs), trio.Event()
        waiting.append((intent, resumed))
        turn_ended.release()
        await resumed.wait()
        assert intent.outcome is not None
        return intent.outcome

    async def run(work: Callable[[Transact], Awaitable[None]]) -> None:
        await work(transact)
        turn_ended.release()

    try:
        async with trio.open_nursery() as nursery:
            for work in works:
                nursery.start_soon(run, work)
                await turn_ended.acquire()
            while waiting:
                sent, waiting[:] = waiting[:], []
                await client.execute_intents([intent for intent, _ in sent], _TIMEOUT_S)
                for _, resumed in sent:
                    resumed.set()
                    await turn_ended.acquire()
    except BaseExceptionGroup as group:  # Only one task runs at a time.
        raise group.exceptions[0] from group.exceptions[0].__cause__
