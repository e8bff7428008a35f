"""One level-triggered epoll descriptor for many sockets, so that one task can read them all in one step.

Trio gives each socket a task of its own and re-arms the socket after every read. Here a socket is registered once, and
Trio waits only for the epoll descriptor. A socket that is not read stays ready, so the owner applies back-pressure by
not calling ``poll``. Linux only.
"""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

_MAX_READY: Final = 64
"""The most sockets that one poll serves. The kernel rotates its list, so the others come first in the next poll."""


class Poller:
    """Watches many sockets through one epoll descriptor.

    One task waits and polls, and any thread may call ``wake``. Close the poller after its last use.
    """

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._readers: dict[int, Callable[[], None]] = {}
        self._wake_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.watch(self._wake_fd, self._reset_wake)

    def close(self) -> None:
        os.close(self._wake_fd)
        self._epoll.close()

    def watch(self, fd: int, read: Callable[[], None]) -> None:
        """Call ``read`` from ``poll`` whenever the descriptor is readable or broken."""
        self._epoll.register(fd, select.EPOLLIN)
        self._readers[fd] = read

    def forget(self, fd: int) -> None:
        """Stop watching a descriptor, before it is closed."""
        del self._readers[fd]
        self._epoll.unregister(fd)

    def poll(self) -> bool:
        """Call the reader of each ready descriptor once, without waiting. False if none was ready."""
        ready = self._epoll.poll(0, _MAX_READY)
        for fd, _ in ready:
            if (read := self._readers.get(fd)) is not None:  # An earlier reader may have ended this session.
                read()
        return bool(ready)

    async def wait(self) -> None:
        """Wait until a descriptor is ready or ``wake`` is called."""
        await trio.lowlevel.wait_readable(self._epoll.fileno())

    def wake(self) -> None:
        """Wake the waiting task. If none waits, the next wait returns at once, unless ``poll`` runs first."""
        os.eventfd_write(self._wake_fd, 1)

    async def wait_for_wake(self) -> None:
        """Wait until ``wake`` is called, ignoring sockets that become readable."""
        await trio.lowlevel.wait_readable(self._wake_fd)
        self._reset_wake()

    def _reset_wake(self) -> None:
        with suppress(BlockingIOError):
            os.eventfd_read(self._wake_fd)
