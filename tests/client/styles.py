"""Runs one scenario with each of the three libraries: the package itself for Trio, ``aio`` and ``sync``."""

import asyncio
from contextlib import asynccontextmanager
from functools import wraps
from inspect import isawaitable

import pytest
import trio

import p2pledger
from p2pledger import aio, sync


def in_each_style(scenario):
    """Make a test of a coroutine function with the parameter ``library``. Blocking calls just hold up its loop."""

    @wraps(scenario)
    def test(library, **fixtures):
        if library is p2pledger:
            trio.run(lambda: scenario(library=library, **fixtures))
        else:
            asyncio.run(scenario(library=library, **fixtures))

    return pytest.mark.parametrize("library", [p2pledger, aio, sync], ids=["trio", "aio", "sync"])(test)


async def result(call):
    return await call if isawaitable(call) else call


@asynccontextmanager
async def using(opening):
    manager = await result(opening)
    if hasattr(manager, "__aenter__"):
        async with manager as opened:
            yield opened
    else:
        with manager as opened:
            yield opened


async def close(opened):
    await result(opened.aclose() if hasattr(opened, "aclose") else opened.close())


async def first(stream):
    return await anext(stream) if hasattr(stream, "__anext__") else next(stream)


async def listed(stream):
    return [item async for item in stream] if hasattr(stream, "__anext__") else list(stream)


def linked_clusters(library, **options):
    return (library.linked_clusters if library is p2pledger else library.LinkedClusters)(**options)
