"""Tasks that run beside a block of code, and end with it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from p2pledger.primitives.errors import InvalidInput


def require_trio() -> None:
    """Raise InvalidInput ``wrong_loop`` unless the caller is a Trio task."""
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        hint = "Use p2pledger.aio for asyncio, and p2pledger.sync for threads"
        raise InvalidInput(
            "this call must be made inside a running Trio event loop", hint=hint, code="wrong_loop"
        ) from None


@asynccontextmanager
async def background_tasks() -> AsyncIterator[trio.Nursery]:
    """Yield a nursery that is cancelled when the block ends. The block's own error is not wrapped in a group."""
    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        try:
            yield nursery
        except Exception as error:  # Raised again below, outside of the nursery, which would wrap it.
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
