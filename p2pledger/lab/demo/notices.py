"""Records the status updates that clients get for their trades, and checks their consistency.

Until a trade is final, its client may get *pending* and *reverted* any number of times. Then each session that sent the
trade gets *settled* exactly once, with the same outcome, and nothing after that.
"""

from __future__ import annotations

from typing import Final

from p2pledger.client.api.outcomes import ProgressUpdate
from p2pledger.primitives.chain.messages import ProgressStatus

_FINDINGS: Final = 10
"""The most violations that are kept."""


class Notices:
    """The status updates of all sessions. ``findings`` has the first ten violations."""

    def __init__(self) -> None:
        self.reverted: set[bytes] = set()
        """The trades that were reported *pending*, and then dropped out of some node's chain at least once."""
        self.findings: list[str] = []
        self._settled: dict[bytes, tuple[int, int]] = {}
        self._by_session: set[tuple[int, bytes]] = set()

    def heard(self, session: int, news: ProgressUpdate) -> None:
        """Record a status update that a session got for one of its trades."""
        outcome = news.outcome
        if news.status is None:
            self.settled(session, outcome.id, outcome.height, outcome.code)
        else:
            self.progress(session, news.status, outcome.id)

    def progress(self, session: int, status: ProgressStatus, identifier: bytes) -> None:
        """Record a provisional status."""
        if (session, identifier) in self._by_session:
            self._found(f"{identifier.hex()} was told {status.name.lower()} after it was settled")
        elif status is ProgressStatus.REVERTED:
            self.reverted.add(identifier)

    def settled(self, session: int, identifier: bytes, height: int, code: int) -> None:
        """Record a final status."""
        if (session, identifier) in self._by_session:
            self._found(f"{identifier.hex()} was settled twice in one session")
        self._by_session.add((session, identifier))
        before = self._settled.setdefault(identifier, (height, code))
        if before != (height, code):
            self._found(
                f"{identifier.hex()} was settled with code {before[1]} at height {before[0]}, and with code {code} at "
                f"height {height}"
            )

    def applied_again(self) -> int:
        """Return the number of reverted trades that settled in the end."""
        return sum(1 for identifier in self.reverted if identifier in self._settled)

    def _found(self, sentence: str) -> None:
        if len(self.findings) < _FINDINGS:
            self.findings.append(sentence)
