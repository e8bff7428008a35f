"""Holds back a block for which the node lacks the code, the Python or a library of the user's application.

The node stays connected and answers from its last state. It notarises no later block, since that needs the
executed parent. It looks again each second, so an installed version takes effect without a restart.
"""

from __future__ import annotations

from typing import Any, Final

from p2pledger import core
from p2pledger.engine.application import Application
from p2pledger.engine.node.outbox import Outbox
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import NodeStopped

_RETRY_MS: Final = 1_000


class Obstacles:
    """``current`` is the reason why a block waits, and ``retry_ms`` the time of the next look."""

    def __init__(self, genesis: Genesis, application: Application[Any], out: Outbox) -> None:
        self._genesis, self._application, self._out = genesis, application, out
        self.current: NodeStopped | None = None
        self.retry_ms: int | None = None
        self._held: tuple[int, bool] | None = None
        """The generation of the state that was last examined in vain, and whether its next block was certified."""
        self._logged = ""

    def must_wait(self, parent: core.Version, *, is_certified: bool) -> bool:
        """Return whether the block after a state must wait. ``is_certified``: a final block has its roots."""
        if not self._genesis.application:
            return False
        is_repeat = self._held == (parent.generation, is_certified)
        if is_repeat and self.retry_ms is not None:
            return True
        self.current = self._application.find_obstacle(parent, self._genesis, is_certified=is_certified)
        if self.current is None:
            self._held = self.retry_ms = None
            return False
        self._held, self.retry_ms = (parent.generation, is_certified), self._out.now_ms + _RETRY_MS
        if is_repeat and str(self.current) != self._logged:  # A node that catches up waits briefly after each piece.
            self._logged = str(self.current)
            self._out.log("warning", "execution_waits", ("code", self.current.code), ("sentence", self._logged))
        return True

    def tick(self) -> None:
        if self.retry_ms is not None and self._out.now_ms >= self.retry_ms:
            self.retry_ms = None
