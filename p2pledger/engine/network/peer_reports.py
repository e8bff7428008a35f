"""Nodes tell each other their release and their time, with the query ``release``.

A node asks when a session opens, and again with each heartbeat. The reports are claims for operators to read: consensus
and the ledger never use them.

The exchange also measures the round trip. A freshness probe goes just before it, and reports a validator's height.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.responses.releases import RELEASE_QUERY, NodeRelease

REQUEST_ID: Final = REQUEST_NUMBERS[RELEASE_QUERY].start
_OVERDUE_MS: Final = 4_000
_RECOVERY_MS: Final = 5_000
_CATCHING_UP_BLOCKS: Final = 32
"""The lag from which a peer counts as catching up. A slow disk alone keeps it some blocks behind."""


class PeerReports(PeerProtocol):
    """Answers the query ``release``, and sends it to peers once the shell has set ``sends_queries``."""

    is_idle = True

    def __init__(self, host: Host) -> None:
        self._host = host
        self.sends_queries = False
        self.installed_applications: Callable[[], tuple[bytes, ...]] = tuple

    def answer(self, query: Query) -> Answer:
        time_ms = self._host.now_ms + self._host.node.clock.offset_ms
        return Answer(query.request, "", NodeRelease.of_this_node(time_ms, self.installed_applications()).values())

    def on_connect(self, session: PeerSession) -> None:
        self.query_release(session)

    def query_release(self, session: PeerSession) -> None:
        if self.sends_queries and REQUEST_ID not in session.questions:
            session.questions.add(REQUEST_ID)
            session.release_asked_ms, session.release_asked_height = self._host.now_ms, self._host.node.final_height
            self._host.send(session, Query(REQUEST_ID, RELEASE_QUERY, ()))

    def try_handle_answer(self, session: PeerSession, answer: Answer) -> bool:
        """Record a peer's answer to ``release``, or return False for any other answer.

        Raises PeerFault if it is malformed.
        """
        if answer.request != REQUEST_ID or REQUEST_ID not in session.questions:
            return False
        height = self._host.node.final_height if self._is_overdue(session) else session.release_asked_height
        session.questions.remove(REQUEST_ID)
        if answer.code:
            return True
        reported = NodeRelease.decode(answer.result)
        session.release = reported
        if reported.time_ms is not None:
            session.clock_offsets_ms = reported.time_ms - self._host.now_ms, reported.time_ms - session.release_asked_ms
            lag_blocks = max(0, height - session.final_height)
            if session.last_report and session.last_report[1] >= _CATCHING_UP_BLOCKS:
                session.lagging_until_ms = self._host.now_ms + _RECOVERY_MS
            session.last_report = self._host.now_ms - session.release_asked_ms, lag_blocks
        return True

    def round_trip_and_lag(self, session: PeerSession) -> tuple[int, int] | None:
        """Return a peer's round trip in milliseconds and its lag in blocks. Both grow while its answer is overdue."""
        waited_ms = self._host.now_ms - session.release_asked_ms
        if self._is_overdue(session):
            return waited_ms, max(0, self._host.node.final_height - session.final_height)
        return session.last_report

    def is_catching_up(self, session: PeerSession, *, is_voting: bool) -> bool:
        """Return whether a validator lacks many final blocks, or just did, and still answers or votes."""
        if self._is_overdue(session) and not is_voting:
            return False
        _, lag_blocks = self.round_trip_and_lag(session) or (0, 0)
        return lag_blocks >= _CATCHING_UP_BLOCKS or self._host.now_ms < session.lagging_until_ms

    def _is_overdue(self, session: PeerSession) -> bool:
        return REQUEST_ID in session.questions and self._host.now_ms - session.release_asked_ms > _OVERDUE_MS

    def clock_offset_ms(self, session: PeerSession) -> int | None:
        """Return by how much a peer's clock is certainly ahead of this machine's; negative if it is behind.

        The peer read its clock at some time during the round trip, so a slow link or peer shows no false offset.
        """
        if session.clock_offsets_ms is None:
            return None
        lowest_ms, highest_ms = (each - self._host.node.clock.offset_ms for each in session.clock_offsets_ms)
        return max(lowest_ms, min(0, highest_ms))

    def skew_ms(self) -> int | None:
        """Return by how much this machine's clock is ahead of the median of the validators, or else of all peers.

        Of two middle values the one nearer to zero counts, so that one wrong clock of three is not blamed on the rest.
        """
        known = {
            key: ms for key, session in self._host.nodes.items() if (ms := self.clock_offset_ms(session)) is not None
        }
        seated = [ms for key, ms in known.items() if self._host.node.validators.signer_index(key) is not None]
        if not (offsets := sorted(seated or known.values())):
            return None
        return -max(offsets[(len(offsets) - 1) // 2], min(0, offsets[len(offsets) // 2]))
