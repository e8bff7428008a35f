"""The seeded simulated world: an event heap, machines that run peers, and the sessions between them.

Time is an integer of microseconds, and jumps from one event to the next. Simultaneous events run in the order of their
scheduling. All randomness comes from named streams (``lab.sim.random_streams``), and there is no thread, real clock or
``hash()``. So the scenario determines the whole run.
"""

from __future__ import annotations

from collections import deque

from p2pledger.engine.network.events import Identity
from p2pledger.engine.network.tracing import Timelines
from p2pledger.engine.network.tracing import Trace as Moments
from p2pledger.lab.sim.evidence import Evidence
from p2pledger.lab.sim.links import QUEUE_BYTES, Cut, Weather
from p2pledger.lab.sim.machine import Builder, Connection, Machine, Place
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.schedule import Schedule
from p2pledger.lab.sim.trace import Trace
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query

_MAX_REDIAL_US = 2_000_000
_CALLS = [bytes([kind.type]) for kind in (Query, Answer, MarkedAnswer)]
"""The frame types of queries and answers. Links never duplicate them, since a second answer would be a violation."""


class World(Schedule):
    """The simulated clock, event heap, link conditions, machines and sessions."""

    def __init__(
        self, seed: int, genesis: Genesis, weather: Weather, *, build: Builder, trace: Trace | None = None
    ) -> None:
        super().__init__()
        self.seed = seed
        self.genesis = genesis
        self.weather = weather
        self.build = build
        self.trace = trace if trace is not None else Trace()
        self.evidence = Evidence(seed, genesis.encode())
        self.machines: dict[str, Machine] = {}
        self.unseated: set[str] = set()
        """The nodes that have no seat for a while, and may then be refused."""
        self.frames = 0
        self.timers = 0
        self._sessions = 0
        self._connections: dict[tuple[str, str] | Place, Connection] = {}
        """The sessions, keyed by the names of two machines, or by the client."""
        self._dialling: set[tuple[str, str]] = set()
        self._chance = stream(seed, "sessions")
        self.queue_bytes = QUEUE_BYTES

    def timelines(self) -> Timelines:
        """Return the trace marks of the tracing peers, in simulated microseconds."""
        machines = self.machines.values()
        return Timelines(Moments(each.name, each.keypair.public_key, tuple(each.moments)) for each in machines)

    # Sessions

    def add_machine(self, machine: Machine) -> None:
        self.machines[machine.name] = machine

    def connect_all(self) -> None:
        """Connect every pair of machines, and redial whenever a session is lost."""
        names = list(self.machines)
        for index, one in enumerate(names):
            for other in names[index + 1 :]:
                # Two machines with one key do not talk to each other: each takes the other for itself.
                if self.machines[one].keypair.public_key != self.machines[other].keypair.public_key:
                    self._keep_dialling((one, other), self._chance.randrange(5_000))

    def _keep_dialling(self, pair: tuple[str, str], delay_us: int) -> None:
        if pair in self._dialling:
            return
        self._dialling.add(pair)
        waited_us = 100_000

        def dial() -> None:
            nonlocal waited_us
            one, other = (self.machines[name] for name in pair)
            if one.has_halted or other.has_halted:
                self._dialling.discard(pair)
            elif one.is_up and other.is_up and not self.weather.is_apart(*pair):
                incarnations = one.incarnation, other.incarnation
                self.after(3 * self.weather.latency(*pair), lambda: establish(incarnations))
            else:
                waited_us = min(2 * waited_us, _MAX_REDIAL_US)
                self.after(waited_us // 2 + self._chance.randrange(waited_us), dial)

        def establish(incarnations: tuple[int, int]) -> None:
            self._dialling.discard(pair)
            one, other = (self.machines[name] for name in pair)
            still_there = one.is_up and other.is_up and incarnations == (one.incarnation, other.incarnation)
            if still_there and not self.weather.is_apart(*pair):
                connection = self._open(one, one.identity, other, other.identity)
                if connection is not None:
                    self._connections[pair] = connection
                    return
            self._keep_dialling(pair, 100_000 + self._chance.randrange(200_000))

        self.after(delay_us, dial)

    def dial(self, client: Place, identity: Identity, machine: Machine) -> None:
        """Open a session for a client. It gets ``session_opened``, or ``session_closed`` with number 0."""

        def establish() -> None:
            reachable = machine.is_up and not self.weather.is_apart(client.name, machine.name)
            if not reachable or self._open(client, identity, machine, machine.identity) is None:
                client.session_closed(0)

        self.after(3 * self.weather.latency(client.name, machine.name), establish)

    def _open(self, one: Place, one_identity: Identity, other: Place, other_identity: Identity) -> Connection | None:
        for place, stranger in ((one, other_identity), (other, one_identity)):
            if isinstance(place, Machine):
                refusal = place.refusal_of(stranger)
                if refusal is not None:
                    # A node with a damaged state stops next, and that stop has its own check.
                    is_excused = refusal[0] == "state_damaged" or self.lacks_seat(stranger.name, refusal[0])
                    if place.is_honest and not self._is_byzantine(stranger) and not is_excused:
                        self.evidence.breaches.append(
                            ("admission", place.name, f"refused {stranger.name}: {refusal[0]}, {refusal[1]}")
                        )
                    return None
        self._sessions += 2
        numbers = self._sessions - 1, self._sessions
        lanes = self.weather.lane(one.name, other.name), self.weather.lane(other.name, one.name)
        connection = Connection((one, other), numbers, lanes)
        for place, number in zip(connection.ends, numbers, strict=True):
            if isinstance(place, Machine):
                place.connections[number] = connection
        # The accepting side is done with the handshake first; what it sends waits at the other end until that one is.
        latency_us = self.weather.latency(one.name, other.name)
        connection.lanes[1].arrival_us = self.now_us + latency_us

        def opened() -> None:
            if connection.is_open:
                one.session_opened(numbers[0], other_identity)

        self.after(latency_us, opened)
        other.session_opened(numbers[1], one_identity)
        if isinstance(one, Machine):
            return connection
        self.attach(one, connection)
        return connection

    def lacks_seat(self, name: str, code: str) -> bool:
        """Return whether this error code is a legitimate refusal of a node that currently has no validator seat."""
        return code in ("not_a_validator", "stranger") and name in self.unseated

    def _is_byzantine(self, identity: Identity) -> bool:
        """Return whether a node is Byzantine, and so may be shut out: equivocators lose their seats, and public
        networks ban repeat offenders.
        """
        byzantine = (machine for machine in self.machines.values() if not machine.is_honest)
        return any(machine.keypair.public_key == identity.node_key for machine in byzantine)

    def attach(self, client: Place, connection: Connection) -> None:
        """Remember the session of a client."""
        self._connections[client] = connection

    def connection_of(self, client: Place) -> Connection | None:
        connection = self._connections.get(client)
        return connection if connection is not None and connection.is_open else None

    def send(self, connection: Connection, sender: Place, payload: bytes, *, bulk: bool) -> None:
        """Send a frame."""
        if not connection.is_open:
            return
        side = connection.side_of(sender)
        target, lane = connection.ends[1 - side], connection.lanes[side]
        size_bytes = len(payload) + 4
        if not lane.has_room(self.now_us, size_bytes, self.queue_bytes):
            if bulk:
                lane.dropped += 1
            else:
                self.close(connection)
            return
        self.frames += 1
        self.evidence.queue_peak(f"session {sender.name} to {target.name}", lane.queued_bytes, self.queue_bytes)
        if self.weather.resets():
            self.close(connection)
            return
        arrival_us = self.weather.arrival_us(lane, sender.name, target.name, self.now_us, size_bytes)
        self.at(arrival_us, lambda: self._arrive(connection, side, payload))
        if self.weather.duplicates_per_million and isinstance(sender, Machine) and isinstance(target, Machine):
            if self.weather.duplicates() and payload[1:2] not in _CALLS:
                again_us = arrival_us + self.weather.travel_us(sender.name, target.name)
                self.at(again_us, lambda: self._arrive(connection, side, payload))

    def _arrive(self, connection: Connection, side: int, payload: bytes) -> None:
        if not connection.is_open:
            return
        source, target = connection.ends[side], connection.ends[1 - side]
        held = connection.lanes[side].held
        if held or self.weather.is_cut(source.name, target.name):
            held.append(payload)
        else:
            target.frame_arrived(connection.numbers[1 - side], payload)

    def close(self, connection: Connection) -> None:
        """End a session: what is in flight is lost, both ends are told."""
        if not connection.is_open:
            return
        connection.is_open = False
        one, other = connection.ends
        latency_us = self.weather.latency(one.name, other.name)
        for place, number in zip(connection.ends, connection.numbers, strict=True):
            if isinstance(place, Machine):
                place.connections.pop(number, None)
            self.after(latency_us, lambda place=place, number=number: place.session_closed(number))  # type: ignore[misc]
        if isinstance(one, Machine) and isinstance(other, Machine):
            self._keep_dialling((one.name, other.name), latency_us + 50_000 + self._chance.randrange(200_000))

    # Weather

    def cut(self, number: int, cut: Cut, *, reset: bool) -> None:
        """Begin a partition. Sessions across it are reset, or their frames are held back."""
        self.weather.cuts[number] = cut
        if reset:
            for connection in list(self._connections.values()):
                one, other = connection.ends
                if self.weather.is_across(cut, one.name, other.name):
                    self.close(connection)

    def heal(self, number: int) -> None:
        """End a partition. Frames that were held back arrive after a delay, in order."""
        cut = self.weather.cuts.pop(number, None)
        if cut is None:
            return
        for connection in list(self._connections.values()):
            one, other = connection.ends
            if connection.is_open and self.weather.is_across(cut, one.name, other.name):
                self.after(self.weather.latency(one.name, other.name), lambda c=connection: self._release(c))  # type: ignore[misc]

    def _release(self, connection: Connection) -> None:
        for side, lane in enumerate(connection.lanes):
            if self.weather.is_cut(connection.ends[side].name, connection.ends[1 - side].name):
                continue
            held, lane.held = lane.held, deque()
            for payload in held:
                if connection.is_open:
                    connection.ends[1 - side].frame_arrived(connection.numbers[1 - side], payload)

    def reset(self, one: str, other: str) -> None:
        """Reset the session of two machines, if there is one."""
        connection = self._connections.get((one, other)) or self._connections.get((other, one))
        if connection is not None:
            self.close(connection)
