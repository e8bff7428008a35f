"""Lets the instructions of several messages share one submission, and so one signature.

Each message has a task. At first all run together, so that the client joins their reads into few requests. A task runs
until it ends or needs a transaction. Once none can run, their transactions are sent together, in the order of the
messages. The waiting tasks then resume one at a time in that order, so that each sees what the earlier ones recorded.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.engine.rpc.arguments import require_valid_operations
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.schema.schemas import Operation

type Transact = Callable[[Sequence[Operation], bytes, Sequence[Keypair]], Awaitable[Outcome]]
_TIMEOUT_S: Final = 60.0


async def run_in_turns(
    client: Client,
    works: Sequence[Callable[[Transact], Awaitable[None]]],
    before_sending: Callable[[], None],
    meanwhile: Callable[[], Awaitable[None]],
) -> None:
    """Run each work with a replacement for ``Client.transact``. The first error cancels the others, and is raised.

    ``meanwhile`` starts with each submission, to use the time until its block is final.
    """
    waiting: dict[int, tuple[TransactionIntent, trio.Event]] = {}
    turn_ended = trio.Semaphore(0)

    async def transact(
        position: int, operations: Sequence[Operation], payer: bytes, keypairs: Sequence[Keypair]
    ) -> Outcome:
        require_valid_operations(operations)
        intent, resumed = waiting[position] = TransactionIntent(tuple(operations), payer, keypairs), trio.Event()
        turn_ended.release()
        await resumed.wait()
        assert intent.outcome is not None
        return intent.outcome

    async def run(position: int) -> None:
        await works[position](partial(transact, position))
        turn_ended.release()

    try:
        async with trio.open_nursery() as nursery:
            for position in range(len(works)):
                nursery.start_soon(run, position)
            for _ in works:
                await turn_ended.acquire()
            while waiting:
                sent = [waiting.pop(position) for position in sorted(waiting)]
                before_sending()
                nursery.start_soon(meanwhile)
                await client.execute_intents([intent for intent, _ in sent], _TIMEOUT_S)
                for _, resumed in sent:
                    resumed.set()
                    await turn_ended.acquire()
    except BaseExceptionGroup as group:  # A lost session fails all tasks alike.
        raise group.exceptions[0] from group.exceptions[0].__cause__
