"""Determines a running node's health (``rpc/health.py`` explains the states)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Final

import trio

from p2pledger import __version__
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.network.read_only import ReadOnlyPeer
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.rpc.health import (
    HEALTHY_STATES,
    SIGNER_UNAVAILABLE,
    Health,
    PeerHealth,
    PeerPerformance,
    StageLatency,
)
from p2pledger.engine.server.observability.heartbeat import Heartbeat, SilentPeers
from p2pledger.engine.server.observability.monitoring import Status
from p2pledger.engine.server.observability.readiness import QUORUM_ENGINES, has_enough_peers
from p2pledger.primitives.chain.pace import SUSTAINED_INTERVAL_MS
from p2pledger.primitives.chain.retired_rules import upgrade_notice
from p2pledger.primitives.chain.versions import NEWEST_RULES

_NOT_ADMITTED_CODES: Final = ("stranger", "not_a_validator", "not_entitled", "expelled")
_NOT_READY_STATES: Final = ("waiting", "connecting", "catching_up", "stalled")
"""The states in which a node is not ready. In the others it gives current answers, even if it needs its operator."""
_REFUSAL_TTL_S: Final = 15.0
_STALLED_S: Final = 30.0
_POLL_INTERVAL_S: Final = 2.0
_SLACK_BLOCKS: Final = 8
"""The lag in blocks that is tolerated once a node has caught up. Under load some peer is always a block ahead."""
_SLACK_MS: Final = 160
"""So is a lag of the blocks that a fast network makes in this time, which a distant node always has."""


def node_status(health: Health) -> Status:
    return Status(
        health.state, health.sentence, health.state not in _NOT_READY_STATES, health.is_healthy, asdict(health)
    )


class Monitor:
    """Reports one node's health on request. ``least_height`` is a height that the network is known to have reached."""

    def __init__(
        self,
        peer: ReadOnlyPeer,
        config: ServerConfig,
        *,
        may_vote: bool,
        least_height: int,
        knows_votes: bool = False,
        damage: Callable[[], Sequence[object]] = tuple,
        latencies: Callable[[], tuple[StageLatency, ...]] = tuple,
    ) -> None:
        """Start monitoring a peer. ``damage`` returns the findings of the store's background integrity check."""
        self._peer = peer
        self._damage = damage
        self._latencies = latencies
        self.heartbeat = Heartbeat(peer)
        self._config = config
        self._may_vote = may_vote
        self._has_complete_vote_log = knows_votes
        self._min_height = least_height
        self._refused_s = float("-inf")
        self._has_caught_up = False
        self._stalled_since: tuple[int, float] | None = None
        """The height and the time at which the node was first seen with unfinished work."""
        self.log_counts = Counter[str]()
        """The number of log lines, by level."""

    def on_log_event(self, level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
        """Count a log line, for the metrics."""
        self.log_counts[level] += 1

    def note_refusal(self, code: str) -> None:
        """Record that another node has refused this one in a handshake."""
        if code in _NOT_ADMITTED_CODES:
            self._refused_s = trio.current_time()

    def health(self) -> Health:
        peer, node = self._peer, self._peer.node
        silence = self.heartbeat.silent_peers()
        heard = {key for key, session in peer.nodes.items() if session.has_spoken} - silence.hung
        present = heard | {node.keypair.public_key}
        if peer.is_relaying and silence.keys is not None and peer.genesis.engine in QUORUM_ENGINES:
            present |= {seat.key for seat in node.validators.members} - silence.keys  # Heard through neighbours.
        unheard = tuple(sorted(seat.name for seat in node.validators.members if seat.key not in present))
        network_height = max(node.final_height, peer.credible_height, self._min_height)
        state, sentence = self._determine_state(heard, unheard, network_height, silence)
        if state in HEALTHY_STATES and (damage := self._damage()):
            state, sentence = "damaged", f"{damage[0]}{f' (and {len(damage) - 1} more)' if len(damage) > 1 else ''}"
        signer = "" if not node.keypair.is_external else "away" if node.keypair.signer_fault else "available"
        if node.keypair.signer_fault:
            away = f"{SIGNER_UNAVAILABLE} ({node.keypair.signer_fault})"
            state, sentence = ("observing", away) if state == "voting" else (state, f"{sentence}; {away}")
        skew_ms, ahead_ms = peer.reports.skew_ms(), self._ledger_ahead_ms()
        clock_problem = _clock_problem(skew_ms or 0, ahead_ms, node.parameters.max_drift_ms)
        seat_notice = self._seat_notice()
        return Health(
            state,
            "; ".join(filter(None, (sentence, seat_notice, clock_problem))),
            height=node.final_height,
            network_height=network_height,
            state_root=node.final_outcome.state_root.hex(),
            epoch=node.validators.epoch,
            validators=len(node.validators),
            unheard=unheard,
            takes_submissions=node.accepts_submissions,
            signer=signer,
            release=__version__,
            rules=NEWEST_RULES,
            clock_skew_ms=skew_ms,
            ledger_ahead_ms=ahead_ms,
            clock_problem=clock_problem,
            connected=self._connected_peers(),
            latencies=self._latencies(),
            performance=self._peer_performance(state),
            seat_notice=seat_notice,
            rules_notice=upgrade_notice(node.next_rules_version),
        )

    def _seat_notice(self) -> str:
        node, epochs = self._peer.node, Epochs(self._peer.genesis)
        key, present = node.keypair.public_key, node.validators
        if present.signer_index(key) is None:
            return ""
        if (later := epochs.first_set_without(node.final_version, present.epoch, key)) is None:
            return ""
        notice = f"its seat ends after height {epochs.last_height(later.epoch - 1):,}"
        name = next(seat.name for seat in present.members if seat.key == key)
        successor = next((seat.key for seat in later.members if seat.name == name), None)
        return notice if successor is None else f"{notice}, and passes to the node key {successor.hex()}"

    def _ledger_ahead_ms(self) -> int:
        return max(0, self._peer.node.final_block.header.time_ms - self._peer.unix_ms)

    def _connected_peers(self) -> tuple[PeerHealth, ...]:
        """Return the connected nodes by name. A seat's name takes precedence over the name that a peer reports."""
        peer, names = self._peer, {seat.key: seat.name for seat in self._peer.node.validators.members}
        lines = [
            PeerHealth(
                names.get(key, each.identity.name),
                key.hex(),
                reported.version,
                reported.rules,
                peer.reports.clock_offset_ms(each),
                reported.python,
                tuple(digest.hex() for digest in reported.applications),
            )
            for key, each in peer.nodes.items()
            if (reported := each.release) is not None
        ]
        return tuple(sorted(lines, key=lambda line: (line.name, line.key)))

    def _peer_performance(self, state: str) -> tuple[PeerPerformance, ...]:
        """Return the validators, this node included, and the other connected nodes. Only validators report heights."""
        peer, leaders, lines = self._peer, self._peer.node.leader_reports, []
        seats = {seat.key: seat.name for seat in peer.node.validators.members}
        is_probed = peer.genesis.engine in QUORUM_ENGINES
        for key, name in ({key: each.identity.name for key, each in peer.nodes.items()} | seats).items():
            report = peer.reports.round_trip_and_lag(peer.nodes[key]) if key in peer.nodes else None
            lag_blocks = report[1] if report and is_probed and key in seats else None
            turns = (leaders[key].missed_turns, leaders[key].reason) if key in leaders else (None, "")
            if turns[1] and self._is_catching_up(key, turns[1], state):  # Late or missing votes are only the symptom.
                turns = leaders[key].missed_turns, "lagging"
            lines.append(PeerPerformance(name, key.hex(), 1_000 * report[0] if report else None, lag_blocks, *turns))
        return tuple(sorted(lines, key=lambda line: (line.name, line.key)))

    def _is_catching_up(self, key: bytes, reason: str, own_state: str) -> bool:
        if key == self._peer.node.keypair.public_key:
            return own_state == "catching_up"
        session = self._peer.nodes.get(key)
        return session is not None and self._peer.reports.is_catching_up(session, is_voting=reason != "not_voting")

    def _determine_state(
        self, heard: set[bytes], unheard: tuple[str, ...], network_height: int, silence: SilentPeers
    ) -> tuple[str, str]:
        genesis, node = self._peer.genesis, self._peer.node
        key, height = node.keypair.public_key, node.final_height
        has_seat = node.validators.signer_index(key) is not None
        stuck_s = self._stalled_for_s()
        if heard:
            self._refused_s = float("-inf")
        if trio.current_time() - self._refused_s < _REFUSAL_TTL_S:
            return "waiting", "the validators do not admit this node until it is voted in"
        slack = max(_SLACK_BLOCKS, _SLACK_MS // max(node.parameters.block_interval_ms, SUSTAINED_INTERVAL_MS))
        obstacle, is_near = node.obstacles.current, network_height - height <= slack
        if obstacle and (is_near or obstacle.code == "application_missing"):  # Other ones pass while it catches up.
            return "waiting", f"it cannot execute the next block: {obstacle.what}. {obstacle.hint}"
        if heard and network_height - height > (slack if self._has_caught_up else 0):
            return "catching_up", f"height {height:,} of {network_height:,} ({100 * height // network_height} %)"
        is_alone = has_seat and len(node.validators) == 1
        is_enough = has_enough_peers(genesis.engine, node.validators, key, heard, self._config.degree)
        if genesis.engine not in QUORUM_ENGINES or self._config.degree:  # Its neighbours do not stand for a quorum.
            is_enough = is_enough and silence.reason in ("", "behind")
        if not is_alone and not (heard and is_enough):
            return (
                "connecting",
                f"it hears from too few validators; missing: {', '.join(unheard) or 'recent producers'}",
            )
        if height < node.trusted_height:
            return "catching_up", f"height {height:,} is below the pinned block {node.trusted_height:,}"
        self._has_caught_up = True
        parameters = node.parameters
        usual_ms = parameters.view_timeout_cap_ms
        if genesis.engine != "simplex":
            usual_ms = 4 * parameters.finality_depth * parameters.slot_ms
        if stuck_s > max(_STALLED_S, 2 * usual_ms / 1_000):
            return "stalled", f"work is waiting, and no block has become final since height {height:,}"
        if silence.reason == "behind" and not silence.has_new_session:
            return "catching_up", f"a quorum knows of blocks above height {height:,} that are not final here"
        if not is_alone and self.heartbeat.is_unconfirmed_after_pause:
            return "catching_up", "its process was paused, and no quorum has confirmed its height since"
        if self._config.read_only:
            return "following", "it checks every block, accepts no submissions and never votes"
        if genesis.engine in QUORUM_ENGINES and not has_seat:
            before = node.validators_of(max(0, node.validators.epoch - 1))
            if before is not None and before.signer_index(key) is not None:
                return "waiting", "its seat has ended; only a new vote gives it one"
            if node.is_validator(key):
                return "waiting", "it was admitted; its seat begins with a later epoch"
            return "waiting", "it has no seat until it is voted in"
        if genesis.engine in ("pos", "dpos") and node.final_version.get(Table.STAKED, key) is None:
            return "following", "it produces no blocks, since nothing is staked on its key"
        if not self._may_vote and self._has_complete_vote_log:
            return "observing", "it started below its pruned votes; restart it, and it votes again"
        if not self._may_vote or self._peer.is_vote_log_incomplete:
            remedy = "recover" if genesis.engine == "simplex" else "rekey"
            return "observing", f"its vote log was lost; stop it, and give it a new key with: p2pledger node {remedy}"
        return "voting", "it takes part in consensus"

    async def watch_for_stalls(self) -> None:
        """Notice when work begins to wait, so that the first query after a stall reports it."""
        while True:
            self._stalled_for_s()
            await trio.sleep(_POLL_INTERVAL_S)

    def _stalled_for_s(self) -> float:
        if self._peer.at_rest:
            self._stalled_since = None
            return 0.0
        if self._stalled_since is None or self._stalled_since[0] != self._peer.final_height:
            self._stalled_since = self._peer.final_height, trio.current_time()
        return trio.current_time() - self._stalled_since[1]


def _clock_problem(skew_ms: int, ledger_ahead_ms: int, max_drift_ms: int) -> str:
    """Describe a clock problem. The text has no measured figure, since each change of it is logged."""
    limit = f"more than {max_drift_ms / 1_000:g} s"
    if abs(skew_ms) > max_drift_ms:
        return f"its clock is {limit} {'ahead of' if skew_ms > 0 else 'behind'} those of its peers"
    return f"the ledger's time is {limit} ahead of its clock" if ledger_ahead_ms > max_drift_ms else ""
