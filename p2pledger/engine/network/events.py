"""The events that a peer receives from its shell, and the identity of a session. ``effects.py`` has its answers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any, Final

from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.deferred import dataclass

VALIDATOR, OBSERVER, CLIENT = 0, 1, 2
"""Roles in ``hello``."""

WIRE_VERSIONS: Final = (6, 5)
"""The wire versions of this release and of the previous one."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The identity of a session's other end, as proved by its handshake."""

    node_key: bytes
    role: int
    name: str
    wire_version: int = field(default=WIRE_VERSIONS[0], compare=False)
    """The newest version of the protocol that both ends speak."""


@dataclass(frozen=True, slots=True)
class Event:
    """Base class of a peer's events."""


@dataclass(frozen=True, slots=True)
class Started(Event):
    """The first event, sent once."""


@dataclass(frozen=True, slots=True)
class SessionOpened(Event):
    """A handshake has completed. The shell chooses the number ``session``, and never reuses it.

    ``is_dialled`` is true for an outbound session, and ``called`` is then the address from the ``Dial``. ``host`` and
    ``port`` are the numeric remote address, and empty if the transport has none.
    """

    session: int
    identity: Identity
    is_dialled: bool = False
    host: str = ""
    port: int = 0
    called: tuple[str, int] | None = None


@dataclass(frozen=True, slots=True)
class SessionClosed(Event):
    session: int


@dataclass(frozen=True, slots=True)
class DialFailed(Event):
    """A ``Dial`` failed. ``key`` is the other end's node key if it was proved before the failure, else empty."""

    host: str
    port: int
    code: str
    key: bytes = b""


@dataclass(frozen=True, slots=True)
class Received(Event):
    """The payload of one frame."""

    session: int
    payload: bytes


@dataclass(frozen=True, slots=True)
class TimedReceived(Received):
    """``Received`` from a tracing shell, with the arrival times of the frame's first and last bytes."""

    begun_us: int
    came_us: int


@dataclass(frozen=True, slots=True)
class TimerFired(Event):
    """The time of the newest ``SetTimer`` has come. Firing early or twice does no harm."""


@dataclass(frozen=True, slots=True)
class ClockSet(Event):
    """The machine's Unix time is ``now_ms + offset_ms`` from now on (``node/ledger_clock.py``). Simplex only."""

    offset_ms: int


@dataclass(frozen=True, slots=True)
class Computed(Event):
    """The result of a ``Compute`` effect, by its number."""

    job: int
    result: Any


@dataclass(frozen=True, slots=True)
class RulesRead(Event):
    """The node's rules file names the next rules version (``server/rules_file.py``)."""

    signed: ActivateRules


@dataclass(frozen=True, slots=True)
class IndexListens(Event):
    """The node's history index listens on ``port``. A port of 0 means that the index is still starting."""

    port: int


@dataclass(frozen=True, slots=True)
class ProbeWanted(Event):
    """Ask the peers once whether this node is current (``freshness.py``)."""


@dataclass(frozen=True, slots=True)
class SignerAvailable(Event):
    """The node's external signer answers again, so the node may resume signing."""


# --- settings -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class OperatorSettings:
    """The operator's limits, and the shell's services. The peer also begins to ask others for their releases.

    ``is_introduced`` and ``queries`` become ``Peer.is_introduced`` and ``Peer.shell_queries``.
    ``installed_applications`` returns the hashes that the query ``release`` reports.
    """

    is_read_only: bool
    mempool_bytes: int
    is_introduced: Callable[[bytes], bool]
    queries: Mapping[str, Callable[[Query], Answer]]
    installed_applications: Callable[[], tuple[bytes, ...]] = tuple


@dataclass(frozen=True, slots=True)
class PortBound:
    """The node listens on this port, which discovery announces to others."""

    port: int


SHARED_CORE_INLINE_US: Final = 60_000
"""The inline budget of a node without a core of its own, where a thread would only add hand-overs.

With it, a node checks its clients' transactions and makes a batch once for each view (``Intake.is_holding``).
"""


@dataclass(frozen=True, slots=True)
class InlineBudgetSet:
    """The node may spend this long on small jobs in one poll, instead of returning them as ``Compute``."""

    budget_us: int


@dataclass(frozen=True, slots=True)
class QueryGateSet:
    """The functions with which long queries pause and time themselves, which become attributes of the ``Node``."""

    give_way: Callable[[], None]
    thread_cpu_s: Callable[[], float] = lambda: 0.0


@dataclass(frozen=True, slots=True)
class SpareCoresSet:
    """The node has this many cores to itself (``server/loop/spare_cores.py``). Until it is told, it assumes none."""

    count: int


@dataclass(frozen=True, slots=True)
class TimeSkipped:
    """The clock jumps over this period, whose scheduled tasks still run at their due times. ``TimerFired`` follows."""

    start_ms: int
    end_ms: int


@dataclass(frozen=True, slots=True)
class MetersSet:
    """The shell's instruments, which become ``Node.observe_finality`` and ``Node.time_execution``."""

    observe_finality: Callable[[float], None]
    time_execution: Callable[[Callable[[], object]], Callable[[], object]]


Setting = MetersSet | OperatorSettings | PortBound | InlineBudgetSet | QueryGateSet | SpareCoresSet | TimeSkipped
"""An event for ``Peer.configure``. It has no effects, so it need not wait in a queue, and may precede ``Started``."""
