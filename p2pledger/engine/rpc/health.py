"""A node's health, in one word and one sentence.

voting        the node is a validator, reaches a quorum and has caught up; or it produces blocks by work or stake
following     the node has caught up, and is not meant to vote
waiting       the network has not admitted the node, or has not made it a validator; or it cannot run the application
connecting    the node reaches too few validators: they are not connected, or have not answered for 15 s
catching_up   other nodes have final blocks that this node lacks
observing     the node is a validator, but does not vote: its signer is away, its vote log lost, or it needs a restart
stalled       work is pending, and no block has become final for 30 s or more (by default 32 s, chain engines 240 s)
damaged       the node works, but an old block or a snapshot on its disk is damaged
"""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

HEALTHY_STATES: Final = ("voting", "following")
SIGNER_UNAVAILABLE: Final = "its signer is away"
STATES: Final = (*HEALTHY_STATES, "waiting", "connecting", "catching_up", "observing", "stalled", "damaged")


@dataclass(frozen=True, slots=True)
class PeerHealth:
    """A connected node, as it describes itself. ``rules``: the newest rules version that it can run.

    ``clock_offset_ms``: its clock minus that of the reporting node; None until it is measured. If the network has
    an application, ``python`` is its minor version, and ``applications`` has the hashes that it has installed last.
    """

    name: str
    key: str
    release: str
    rules: int
    clock_offset_ms: int | None
    python: str = ""
    applications: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StageLatency:
    """Recent durations of ``finality``, ``disk_sync``, ``signing`` or ``execution``: up to 512, within five minutes."""

    stage: str
    samples: int
    median_us: int
    p99_us: int


@dataclass(frozen=True, slots=True)
class PeerPerformance:
    """A validator or a connected node, as the reporting node sees it. An unknown value is None.

    ``round_trip_us`` includes the time that the peer takes to answer. ``lag_blocks`` counts the final blocks it lacks.
    ``missed_turns`` counts its views without a block since the reporting node started. ``skipped_as`` is ``slow``,
    ``lagging`` or ``not_voting`` while its turns are skipped, and empty otherwise.
    """

    name: str
    key: str
    round_trip_us: int | None
    lag_blocks: int | None
    missed_turns: int | None
    skipped_as: str


@dataclass(frozen=True, slots=True)
class Health:
    """A node's health report. ``state`` is one of ``STATES``.

    ``unheard`` names the validators that are disconnected or silent. ``clock_skew_ms`` is the machine's clock minus the
    median of the other validators' clocks, if any is known. ``ledger_ahead_ms`` is how far the newest final block is
    ahead of the machine's clock. ``clock_problem`` is a message if either exceeds ``max_drift_ms``.
    """

    state: str
    sentence: str
    height: int
    network_height: int
    state_root: str
    epoch: int
    validators: int
    unheard: tuple[str, ...]
    takes_submissions: bool
    signer: str = ""
    """The state of the external signer that holds the node key, ``available`` or ``away``; empty if there is none."""
    release: str = ""
    rules: int = 0
    clock_skew_ms: int | None = None
    ledger_ahead_ms: int = 0
    clock_problem: str = ""
    connected: tuple[PeerHealth, ...] = ()
    latencies: tuple[StageLatency, ...] = ()
    performance: tuple[PeerPerformance, ...] = ()
    seat_notice: str = ""
    """A message if the ledger has fixed the end of this validator's seat."""
    rules_notice: str = ""
    """A message if the rules in force are not the newest."""

    @property
    def is_healthy(self) -> bool:
        return self.state in HEALTHY_STATES
