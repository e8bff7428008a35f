"""Joins the consecutive submissions of one session, so that the node handles them as one.

A client that sends each transaction when it is ready causes many small messages. Admission costs about the same for
one transaction as for a hundred, so a busy node pays it once for each read of the socket. Each request still gets its
own response.
"""

from __future__ import annotations

from itertools import chain
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.effects import ReportAdmission
from p2pledger.primitives.chain.messages import Submit, Submitted
from p2pledger.primitives.reasons import Reason

_MAX_RUN_BYTES: Final = 32_768
"""The most bytes of messages in a run. A busy node refuses a run as a whole, so it must fit any sender's share."""
_MAX_RUN_MESSAGES: Final = 128


class SubmissionRuns:
    """The open run of one peer. The peer calls ``close`` before any event that must not overtake it."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.session: PeerSession | None = None
        """The session of the open run; None if there is none."""
        self._messages: list[Submit] = []
        self._size_bytes = 0
        self._last_number = 0
        self._unanswered: dict[int, list[Submit]] = {}
        """The runs that the node has yet to answer, by request number. Unlike a client's, these are negative."""

    def add(self, session: PeerSession, message: Submit, size_bytes: int) -> None:
        if (
            session is not self.session
            or self._size_bytes + size_bytes > _MAX_RUN_BYTES
            or len(self._messages) == _MAX_RUN_MESSAGES
        ):
            self.close()
            self.session = session
        self._messages.append(message)
        self._size_bytes += size_bytes

    def close(self) -> None:
        """Give the open run to the node."""
        host, session, messages = self._host, self.session, self._messages
        if session is None:
            return
        self.session, self._messages, self._size_bytes = None, [], 0
        if len(messages) > 1:
            parts = [message.transactions for message in messages]
            if not host.node.may_skip_queues(parts):
                self._last_number -= 1
                self._unanswered[self._last_number] = messages
                messages = [Submit(self._last_number, tuple(chain.from_iterable(parts)))]
        for message in messages:
            host.apply_effects(
                host.node.submit(session.number, message.request, message.transactions, host.now_ms, session.sender)
            )

    def build_responses(self, report: ReportAdmission) -> list[Send]:
        """Return the response to each request that the node has answered with this report."""
        client, codes = report.client, report.codes
        overtakes = not any(codes)  # A refusal may rest on the final state, so it keeps its place.
        if report.request >= 0:
            return [Send(client, Submitted(report.request, codes, report.retry_after_ms).encode(), overtakes=overtakes)]
        responses, end = [], 0
        for message in self._unanswered.pop(report.request):
            start, end = end, end + len(message.transactions)
            part = codes[start:end]
            retry_after_ms = report.retry_after_ms if report.retry_after_ms and Reason.BUSY in part else 0
            payload = Submitted(message.request, part, retry_after_ms).encode()
            responses.append(Send(client, payload, overtakes=overtakes))
        return responses
