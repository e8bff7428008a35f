"""Submits the generator's orders over a client's session, without a task or a timer for each message.

A submission is written to the socket by the task that makes it. Answers and outcomes reach the generator as calls from
the task that reads the socket. The generator shares processors with the nodes, so each task switch would be measured.
Between two submissions, ``read_for`` can even serve the sockets without Trio, whose loop costs more than a message.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from select import select
from time import perf_counter
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.sending.submissions import split_into_messages
from p2pledger.engine.rpc.connection import intercept_messages, session_end_error
from p2pledger.engine.rpc.failover import SILENCE_TIMEOUT_S
from p2pledger.primitives.chain.messages import Message, Settled, Submit, Submitted

_FD_SETSIZE: Final = 1_024
"""The limit on descriptors of ``select``, the one portable wait with a timeout in microseconds."""
_MAX_QUEUED_BYTES: Final = 4 * 1_048_576
"""The queue size above which messages are held back, so that a slow node does not overflow the session."""


class DirectSession:
    """Takes over the submissions of a client, which can then only run queries. ``on_sent`` sees each submission."""

    def __init__(self, client: Client, on_sent: Callable[[Sequence[bytes]], None] | None = None) -> None:
        self._client = client
        self._on_sent = on_sent
        self._session, self.read_nowait, self._ended = intercept_messages(client, self._receive)
        self.fd = self._session.fileno()
        self._last_request = 0
        self._held_back: deque[Submit] = deque()
        self._unanswered: dict[int, Sequence[int]] = {}
        """The order numbers of each request, oldest first."""
        self.on_answer: Callable[[Sequence[int], Sequence[int], int], None] = lambda numbers, codes, pause_ms: None
        """Called with order numbers, their admission codes, and the milliseconds to wait before retrying busy ones."""
        self.on_settled: Callable[[Settled], None] = lambda message: None

    def needs_trio(self) -> bool:
        """Return whether ``read_for`` cannot serve this session now."""
        return self._session.queued_bytes > 0 or self._session.close_reason is not None or self.fd >= _FD_SETSIZE

    def submit_nowait(self, numbers: Sequence[int], transactions: Sequence[bytes]) -> None:
        """Submit the transactions of these orders. Only ``watch`` reports a lost session."""
        if self._on_sent is not None:
            self._on_sent(transactions)
        for group in split_into_messages(transactions):
            self._last_request += 1
            self._unanswered[self._last_request] = numbers[: len(group)]
            numbers = numbers[len(group) :]
            self._held_back.append(Submit(self._last_request, group))
        self._send_held_back()

    def _send_held_back(self) -> None:
        while self._held_back and self._session.queued_bytes < _MAX_QUEUED_BYTES:
            self._session.send(self._held_back.popleft().encode())

    def _receive(self, message: Message) -> bool:
        if type(message) is Settled:
            self.on_settled(message)
            return True
        if type(message) is not Submitted:
            return False
        numbers = self._unanswered.pop(message.request, None)
        if numbers is None or len(numbers) != len(message.codes):
            self._session.end("malformed", "the node replied to a submission with an unexpected message")
            return True
        self.on_answer(numbers, message.codes, message.retry_after_ms)
        if self._held_back:  # A full queue holds unanswered requests, so an answer always follows its shrinking.
            self._send_held_back()
        return True

    async def watch(self) -> None:
        """Raise ConnectionLost when the session ends. Like any client, leave a node that has stopped answering."""
        oldest, since_s = 0, 0.0
        while not self._ended.is_set():
            if oldest not in self._unanswered:
                oldest, since_s = next(iter(self._unanswered), 0), trio.current_time()
            elif trio.current_time() - since_s >= SILENCE_TIMEOUT_S:
                await self._client.fail_over_if_needed()
                since_s = trio.current_time()
            with trio.move_on_after(SILENCE_TIMEOUT_S / 10):
                await self._ended.wait()
        raise session_end_error(self._session)


def read_for(sessions: Mapping[int, DirectSession], seconds: float) -> bool:
    """Block this thread and read the sessions, given by descriptor. Return False as soon as one of them needs Trio."""
    if any(map(DirectSession.needs_trio, sessions.values())):
        return False
    ends_s, descriptors = perf_counter() + seconds, list(sessions)
    while ready := select(descriptors, (), (), max(0.0, seconds))[0]:
        for session in map(sessions.__getitem__, ready):
            session.read_nowait()
            if session.needs_trio():
                return False
        if (seconds := ends_s - perf_counter()) <= 0:
            break
    return True
