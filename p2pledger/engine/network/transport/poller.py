"""One level-triggered selector (epoll or kqueue) for many sockets, so that one task can read them all in one step.

Trio gives each socket a task of its own and re-arms the socket after every read. Here a socket is registered once, and
Trio waits only for the selector. A socket that is not read stays ready, so the owner applies back-pressure by
not calling ``poll``.

A socket may be *deferrable*. Such sockets have a second selector inside the first, so that one call mutes them all.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from p2pledger.engine import system

_MAX_READY: Final = 64
"""The most sockets that one poll serves."""


class Poller:
    """Watches many sockets through one selector.

    One task waits and polls, and any thread may call ``wake``. Close the poller after its last use.
    """

    def __init__(self) -> None:
        self._selector = system.ReadSelector(_MAX_READY)
        self._readers: dict[int, Callable[[], None]] = {}
        self._wakeup = system.Wakeup()
        self.watch(self._wakeup.fd, self._reset_wake)
        self._deferrable_selector = system.ReadSelector(_MAX_READY)
        self.watch(self._deferrable_selector.fd, self._poll_deferrable)
        self.deferrable: set[int] = set()
        self.is_deferring = False

    def close(self) -> None:
        self._wakeup.close()
        self._selector.close()
        self._deferrable_selector.close()

    def watch(self, fd: int, read: Callable[[], None]) -> None:
        """Call ``read`` from ``poll`` whenever the descriptor is readable or broken."""
        self._selector.register(fd)
        self._readers[fd] = read

    def unwatch(self, fd: int) -> None:
        """Stop watching a descriptor, before it is closed."""
        del self._readers[fd]
        self._selector_of(fd).unregister(fd)
        self.deferrable.discard(fd)

    def _selector_of(self, fd: int) -> system.ReadSelector:
        return self._deferrable_selector if fd in self.deferrable else self._selector

    def set_deferrable(self, fd: int, *, is_deferrable: bool) -> None:
        """Set whether ``set_deferring`` applies to a watched descriptor."""
        if is_deferrable != (fd in self.deferrable):
            self._selector_of(fd).unregister(fd)
            self.deferrable ^= {fd}
            self._selector_of(fd).register(fd)

    def set_deferring(self, *, is_deferring: bool) -> None:
        """Set whether ``poll`` and ``wait`` ignore the deferrable descriptors."""
        if is_deferring != self.is_deferring:
            self.is_deferring = is_deferring
            change = self._selector.unregister if is_deferring else self._selector.register
            change(self._deferrable_selector.fd)

    def _poll_deferrable(self) -> None:
        for fd, _ in self._deferrable_selector.poll():
            if (read := self._readers.get(fd)) is not None:
                read()

    def poll(self) -> bool:
        """Call the reader of each ready descriptor once, without waiting. False if none was ready."""
        ready = self._selector.poll()
        for fd, _ in ready:
            if (read := self._readers.get(fd)) is not None:  # An earlier reader may have ended this session.
                read()
        return bool(ready)

    async def wait(self) -> None:
        """Wait until a descriptor is ready or ``wake`` is called."""
        await trio.lowlevel.wait_readable(self._selector.fd)

    def wake(self) -> None:
        """Wake the waiting task. If none waits, the next wait returns at once, unless ``poll`` runs first."""
        self._wakeup.set()

    async def wait_for_wake(self) -> None:
        """Wait until ``wake`` is called, ignoring sockets that become readable."""
        await trio.lowlevel.wait_readable(self._wakeup.fd)
        self._reset_wake()

    def _reset_wake(self) -> None:
        with suppress(BlockingIOError):
            self._wakeup.clear()
