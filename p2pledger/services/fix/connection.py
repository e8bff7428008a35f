"""Moves bytes between a Trio stream and a session, in either role."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from typing import Final

import trio

from p2pledger.services.fix.codec import Framer
from p2pledger.services.fix.session import Session, State

WRITE_TIMEOUT_S: Final = 30.0
"""The time in which a counterparty must accept one chunk, or be disconnected. Its messages stay in the store."""
STREAM_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)
_BATCH: Final = 64
_READ_BYTES: Final = 65_536
_LINGER_S: Final = 1.0


async def run_connection(
    session: Session, stream: trio.abc.Stream, framer: Framer, write_timeout_s: float = WRITE_TIMEOUT_S
) -> None:
    """Run a session over a stream until the connection ends.

    Call ``accept`` or ``initiate`` on the session first. Raises StorageFailed.
    """
    woken = trio.Event()
    reason = "the connection was lost"

    def wake() -> None:
        woken.set()

    async def read() -> None:
        with suppress(*STREAM_ERRORS):
            while True:
                while frames := list(islice(iter(framer.next, None), _BATCH)):
                    if session.is_logged_on and any(isinstance(frame, bytes) for frame in frames):
                        with session.paused():
                            await session.application.ready(session)
                    with session.store.transaction():
                        for frame in frames:
                            session.receive(frame)
                    await trio.lowlevel.checkpoint()
                if not (data := await stream.receive_some(_READ_BYTES)):
                    break
                if session.state is not State.CLOSING:
                    framer.feed(data)
        session.close("the counterparty closed the connection")
        nursery.cancel_scope.deadline = trio.current_time() + _LINGER_S

    session.wake = wake
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            with suppress(*STREAM_ERRORS):
                while True:
                    woken = trio.Event()
                    session.tick()
                    if data := session.data_to_send():
                        await session.store.sync()
                        with trio.move_on_after(write_timeout_s) as writing:
                            await stream.send_all(data)
                        if writing.cancelled_caught:
                            reason = "the counterparty is not reading its messages"
                            break
                    elif session.state is State.CLOSING:
                        break
                    else:
                        with trio.move_on_after(session.timeout_s()):
                            await woken.wait()
            nursery.cancel_scope.cancel()
    finally:
        session.wake = lambda: None
        session.disconnected(reason)


async def close_stream(stream: trio.abc.Stream) -> None:
    """Close a stream so that the last messages still arrive. Closing a socket with unread bytes would discard them."""
    try:
        is_plain = isinstance(stream, trio.abc.HalfCloseableStream)
        with trio.move_on_after(_LINGER_S if is_plain else _LINGER_S / 10), suppress(*STREAM_ERRORS):
            if isinstance(stream, trio.abc.HalfCloseableStream):
                await stream.send_eof()
            while await stream.receive_some(_READ_BYTES):
                pass
    finally:
        with trio.move_on_after(_LINGER_S), suppress(*STREAM_ERRORS):
            await stream.aclose()
