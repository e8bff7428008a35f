"""The interface of a peer: the events that it receives from the shell, and the effects that it returns.

``Peer.step(event, now_ms) -> effects``. Pass ``more`` for events that arrive together. Effects that depend only on the
state are then returned once, by the last step or by ``Peer.poll(now_ms)``. Two shells exist: ``engine.server``
(Trio, sockets, disk) and ``lab.sim`` (a seeded world); both execute the effects **in order**. In particular an own vote
in a ``Persist``, and every record before it, must be durable before any later ``Send`` leaves (``chain/records.py``);
writing earlier than asked is always allowed, so a shell may put the records of many steps into one durable group.

Settings go to ``Peer.configure`` (``events.py``). Otherwise a shell only reads the peer (``read_only.py``), and asks
``Peer.admit`` during a handshake. A ``Log`` is for people: a shell writes it, and never acts on it.
"""

from __future__ import annotations

from p2pledger.engine.node.effects import Effect
from p2pledger.primitives.deferred import dataclass

# --- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Send(Effect):
    """One frame to one session.

    ``bulk`` frames (batches) may be dropped, and counted, when the session's queue is full: the receiver requests them
    again. Other frames are kept in order, and end the session if they overflow the queue.

    ``overtakes`` marks a frame that implies no vote and no finality, and so need not wait for a disk commit.
    """

    session: int
    payload: bytes
    bulk: bool = False
    overtakes: bool = False


@dataclass(frozen=True, slots=True)
class Dial(Effect):
    """Dial an address once. The shell answers with ``SessionOpened`` or ``DialFailed``."""

    host: str
    port: int


@dataclass(frozen=True, slots=True)
class Disconnect(Effect):
    """End a session; the shell logs ``code`` and ``sentence`` with the peer's name."""

    session: int
    code: str
    sentence: str


@dataclass(frozen=True, slots=True)
class SetTimer(Effect):
    """Send ``TimerFired`` at this time (milliseconds of the same clock as ``now_ms``); replaces the one before."""

    at_ms: int | None
