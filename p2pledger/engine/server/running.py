"""The handle of a running node, with which its owner controls, queries and stops it."""

from __future__ import annotations

import resource
from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

import trio

from p2pledger import core
from p2pledger.engine.network.events import (
    Event,
    Identity,
    ProbeWanted,
    TimeSkipped,
)
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.network.read_only import ConfigurablePeer
from p2pledger.engine.network.topology import LinkFaults
from p2pledger.engine.network.transport.opening import Address
from p2pledger.engine.network.transport.session import Counters
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.rpc.health import Health
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.loop.driver import Driver
from p2pledger.engine.server.observability.monitoring import resident_mib
from p2pledger.engine.server.shaper import Shaper
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.keys import Keypair


class _StatusInterface(Protocol):
    @property
    def final_block(self) -> bytes: ...
    @property
    def catching_up(self) -> bool: ...


class PeerInterface(Protocol):
    """The interface that a server needs of a peer."""

    @property
    def final_height(self) -> int: ...
    @property
    def at_rest(self) -> bool: ...
    @property
    def final_version(self) -> core.Version: ...
    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]: ...
    def poll(self, now_ms: int) -> list[Effect]: ...

    def admit(self, identity: Identity) -> tuple[str, str] | None: ...
    def status(self) -> _StatusInterface: ...
    def skip_time(self, start_ms: int, end_ms: int) -> None: ...


MakePeer = Callable[[Genesis, Keypair, str, Archive, Recovery], PeerInterface]


def as_standard_peer(peer: PeerInterface) -> ConfigurablePeer | None:
    """Return the peer with its settings and properties; None if ``make_peer`` has supplied another implementation."""
    return peer if isinstance(peer, Peer) else None


@dataclass(frozen=True, slots=True)
class Stats:
    """This process's resource usage, traffic and work so far."""

    height: int
    sessions: int
    cpu_s: float
    rss_mib: float
    bytes_in: int
    bytes_out: int
    frames_in: int
    frames_out: int
    dropped_frames: int
    dropped_bytes: int
    steps: int
    commits: int
    votes: bool


@dataclass(frozen=True, slots=True)
class ChainStatus:
    """The newest final block of a node, by its height and hash in hexadecimal.

    ``at_rest`` means that all known transactions are final, and no block is needed now.
    """

    height: int
    block: str
    at_rest: bool


class RunningServer:
    """A node that listens. ``port`` is the bound port; ``wait_ready`` returns when it is connected and caught up.

    ``votes`` is true if the genesis lets it take part in consensus and its vote log is intact. A node that lost its
    vote log only observes. ``may_vote`` is true if it votes whenever it is a validator, even if it becomes one later.
    """

    health: Callable[[], Health]
    """Returns the node's health. ``OperatorServices.start`` sets it (``operator_services.py``)."""

    def __init__(
        self,
        port: int,
        votes: bool,
        peer: PeerInterface,
        sessions: Sessions,
        driver: Driver,
        ready: trio.Event,
        clock: Clock,
        shaper: Shaper,
    ) -> None:
        self.port = port
        self.peer_addresses: Mapping[bytes, Address] = {}
        """The addresses last passed to ``set_peers``."""
        self.votes = self.may_vote = votes
        self.on_epoch: Callable[[], None] = lambda: None
        """Called when a new epoch has begun, which may have other ``validators``."""
        self.on_peers: Callable[[Mapping[bytes, Address]], None] = lambda addresses: None
        """Called with the addresses that are passed to ``set_peers``."""
        self._clock = clock
        self._shaper = shaper
        self._peer = peer
        self._standard_peer = as_standard_peer(peer)
        self._sessions = sessions
        self._driver = driver
        self._ready = ready

    def set_peers(self, addresses: Mapping[bytes, Address]) -> None:
        """Replace the other nodes' addresses, by node key."""
        self.peer_addresses = addresses
        self.on_peers(addresses)
        self._sessions.set_peers(addresses)

    def set_banned(self, keys: Iterable[bytes]) -> None:
        """Refuse sessions with these node keys until the next call. The manifest's cut links stay cut."""
        self._sessions.set_banned({*keys, *self._shaper.cut_off_keys})

    def set_link_faults(self, fault: LinkFaults) -> None:
        """Replace the injected link faults."""
        self._shaper.set_link_faults(fault)
        self._sessions.shape_links(self._shaper.link_of)

    def set_clock_skew(self, skew_ms: float) -> None:
        """Offset the node's clock from the machine's time; negative means behind."""
        self._driver.recheck_timer()
        self._clock.set_skew(skew_ms)

    def skip_time(self, start_ms: int, end_ms: int) -> None:
        """Announce a jump of the clock, so that the tasks of this period run at their due times."""
        if self._standard_peer is None:
            self._peer.skip_time(start_ms, end_ms)
        else:
            self._standard_peer.configure(TimeSkipped(start_ms, end_ms))
        self._driver.fire_timer()

    def set_before_frames_hook(self, call: Callable[[], None]) -> None:
        """Register a function to be called whenever frames have arrived, before the node handles them."""
        self._driver.before_frames = call

    def watch_refusals(self, call: Callable[[str], None]) -> None:
        """Register a function to be called with the code whenever another node refuses this one in a handshake."""
        self._sessions.on_refusal = call

    async def probe_freshness(self) -> None:
        """Ask the peers once whether this node is current."""
        await self._driver.deliver([ProbeWanted()])

    def now_ms(self) -> int:
        """Return the Unix time by the node's clock, in milliseconds."""
        return self._clock.unix_ms()

    def steady_ms(self) -> int:
        """Return the node's monotonic time in milliseconds, which ``Peer.step`` gets as ``now_ms``."""
        return self._clock.now_ms()

    async def wait_ready(self) -> int:
        """Wait until the node is connected to a quorum and has caught up, and return its final height."""
        await self._ready.wait()
        return self._peer.final_height

    def stop(self) -> None:
        """Stop cleanly: store the pending records, send the queued frames and disconnect. ``serve`` then returns."""
        self._driver.stop()

    def chain_status(self) -> ChainStatus:
        return ChainStatus(self._peer.final_height, self._peer.status().final_block.hex(), self._peer.at_rest)

    def validators(self) -> Validators | None:
        """Return the validators in force; None for a peer that ``make_peer`` has replaced."""
        return None if self._standard_peer is None else self._standard_peer.node.validators

    def connected_nodes(self) -> dict[bytes, str]:
        """Return the names of the nodes that have a session with this one, by key."""
        sessions = {} if self._standard_peer is None else self._standard_peer.nodes
        return {key: session.identity.name for key, session in sessions.items()}

    def stats(self) -> Stats:
        counters: Counters = self._sessions.counters
        usage = resource.getrusage(resource.RUSAGE_SELF)
        return Stats(
            height=self._peer.final_height,
            sessions=self._sessions.open_count,
            cpu_s=round(usage.ru_utime + usage.ru_stime, 3),
            rss_mib=round(resident_mib(), 1),
            bytes_in=counters.bytes_in,
            bytes_out=counters.bytes_out,
            frames_in=counters.frames_in,
            frames_out=counters.frames_out,
            dropped_frames=counters.dropped_frames,
            dropped_bytes=counters.dropped_bytes,
            steps=self._driver.steps,
            commits=self._driver.commits,
            votes=self.votes,
        )
