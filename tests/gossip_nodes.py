"""Gossip nodes over real sockets, under Trio and asyncio."""

import inspect
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import pairwise

import anyio
import pytest

from p2pledger import gossip

MIB = 1_048_576


def on_both_loops(test):
    """Turn an async test into one for each event loop."""

    async def limited(arguments):
        with anyio.fail_after(90):
            await test(**arguments)

    def run(backend, **arguments):
        anyio.run(limited, arguments, backend=backend)

    backend = inspect.Parameter("backend", inspect.Parameter.POSITIONAL_OR_KEYWORD)
    run.__signature__ = inspect.Signature([backend, *inspect.signature(test).parameters.values()])
    return pytest.mark.parametrize("backend", ["trio", "asyncio"])(run)


@asynccontextmanager
async def chain(count, **options):
    """Nodes of which each has joined the one before."""
    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(gossip.listen(**options)) for _ in range(count)]
        for one, other in pairwise(nodes):
            assert await other.join(one.address) == one.key
        yield nodes


async def take(subscription, count):
    return [await subscription.receive() for _ in range(count)]
