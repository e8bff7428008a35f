"""Peer discovery: keeps enough sessions for relaying, and enough of them outbound.

A node without a configured list of peers starts from some *seeds*, and asks the peers that it dials for more addresses
(messages 46 and 47). It stores them in the address book (``addressbook.py``), which resists flooding.

The node dials until it has ``degree`` sessions. Two thirds of them (the *quota*) must be outbound, so a flood of
inbound connections cannot isolate it. On the internet, no two outbound sessions go to the same network group. It first
dials its peers from before the restart (*anchors*), and uses seeds only when the book offers no address. It disconnects
from a seed (``introduced``) once the quota is met without it.

With the quota met, it tests one new address every two minutes, and disconnects again (``tested``). An entry of the
table *tried* is dialled before it may be evicted.

The node requests addresses when an outbound session opens. While it lacks sessions, it repeats the request after 2 s, 4
s and so on, up to ten minutes. It refuses unrequested addresses, and answers a peer once a second at most.

An address is removed and banned for an hour if it belongs to another network or to this node, or, in a public network,
if its node misbehaves.

The module does no I/O: it takes ``now_ms``, and returns dials and messages.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from p2pledger.engine.network.addressbook import AddressBook, Endpoint, Entry
from p2pledger.engine.network.effects import Dial
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import MAX_ADDRESSES, Addresses, WantAddresses
from p2pledger.primitives.errors import PeerFault

_POLL_BACKOFF_MS: Final = Backoff(1_000, 30_000)
_TEST_DIAL_INTERVAL_MS: Final = 120_000
_REQUEST_BACKOFF_MS: Final = Backoff(2_000, 600_000)
_MIN_ANSWER_INTERVAL_MS: Final = 1_000
_ANSWER_TIMEOUT_MS: Final = 60_000
_SEED_BACKOFF_MS: Final = Backoff(5_000, 300_000)
_BAN_DURATION_MS: Final = 3_600_000
_MAX_BANNED: Final = 1_024
_MAX_CONCURRENT_DIALS: Final = 8
_INVALID_PEER_CODES: Final = frozenset(
    {"own_key", "wrong_network", "wrong_genesis", "unknown_wire_version", "malformed", "tls_failed"}
)
"""The codes of dials that found no valid peer of this network."""

Address = tuple[str, int]
"""The host and port to dial."""


class _DialPurpose(Enum):
    """The purpose of a dial."""

    SESSION = 1
    TEST = 2
    SEED = 3


@dataclass(slots=True)
class DiscoverySession:
    """The discovery state of one session."""

    endpoint: Endpoint | None
    """The other end's listening address, if known."""
    is_dialled: bool
    is_seed: bool
    remote: Endpoint | None
    """The connection's remote address. For an inbound session its port is meaningless."""
    ask_at_ms: int
    asked_ms: int = -1
    ask_after_ms: int = _REQUEST_BACKOFF_MS.first
    answered_ms: int | None = None


class Discovery:
    """Chooses the peers that one node dials.

    With ``bans`` it bans misbehaving peers. That is turned off in networks whose members are all known.
    """

    def __init__(
        self, book: AddressBook, *, seeds: Iterable[Address] = (), degree: int, port: int = 0, bans: bool = True
    ) -> None:
        """Start discovery.

        ``port`` is this node's listening port, which it sends with address requests; 0 keeps it private.
        """
        self.book = book
        self.port = port
        self._degree = degree
        self._outbound_quota = -(-2 * degree // 3)
        self._bans_offenders = bans
        self._seeds: dict[Address, tuple[int, int]] = dict.fromkeys(seeds, (0, 0))
        """For each seed: when it may be dialled again, and its backoff after the next failure."""
        self._sessions: dict[bytes, DiscoverySession] = {}
        self._pending_dials: dict[Address, _DialPurpose] = {}
        """The dials in progress."""
        self._anchors = list(book.anchors)
        self._banned: BoundedMap[Endpoint, int] = BoundedMap(limit=_MAX_BANNED)
        self._poll_at_ms = 0
        self._poll_interval_ms = _POLL_BACKOFF_MS.first
        self._test_at_ms = 0
        self.due_ms = 0
        """The time of the next call of ``poll``."""
        self.changes = 0
        """The number of changes to the address book, so that its owner knows when to save it."""

    # --- what happens -----------------------------------------------------------------------------------------------

    def on_connect(self, key: bytes, remote: Address, called: Address | None, now_ms: int) -> str:
        """Register a session with a node. Return "" to keep it, or else the code with which to end it."""
        other_end = Endpoint.of(*remote)
        endpoint = None if called is None else other_end
        call = None if called is None else self._pending_dials.pop(called, None)
        if called in self._seeds:
            self._seeds[called] = (0, 0)
        if endpoint is not None:
            self.book.record_success(endpoint, key, now_ms)
            self.changes += 1
        if call is _DialPurpose.TEST and not self._missing_sessions:
            return "tested"
        self._sessions[key] = DiscoverySession(
            endpoint, called is not None, call is _DialPurpose.SEED, other_end, now_ms
        )
        self._poll_soon(now_ms)
        return ""

    def on_disconnect(self, key: bytes, now_ms: int) -> None:
        if self._sessions.pop(key, None) is not None:
            self._poll_soon(now_ms)

    def on_dial_failed(self, called: Address, code: str, key: bytes, now_ms: int) -> None:
        """Record a failed dial."""
        self._pending_dials.pop(called, None)
        self.changes += 1
        if called in self._seeds:
            again_ms = self._seeds[called][1] or _SEED_BACKOFF_MS.first
            self._seeds[called] = (now_ms + again_ms, _SEED_BACKOFF_MS.after(again_ms))
        endpoint = Endpoint.of(*called)
        if endpoint is not None:
            if code in _INVALID_PEER_CODES:
                self._ban(endpoint, now_ms)
            elif code == "duplicate_session" and key in self._sessions:
                self.book.record_success(endpoint, key, now_ms)  # It is there, and is a neighbour by another call.
            else:
                self.book.record_failure(endpoint, now_ms)
        self._poll_soon(now_ms)

    def on_offence(self, key: bytes, now_ms: int) -> None:
        """Record a protocol violation by a session's node."""
        known = self._sessions.get(key)
        if known is not None and known.endpoint is not None and self._bans_offenders:
            self._ban(known.endpoint, now_ms)

    def on_address_request(self, key: bytes, port: int, now_ms: int) -> Addresses | None:
        """Answer a neighbour's request for addresses, and note its port. Return None if it asks too often."""
        known = self._sessions.get(key)
        if known is None or (known.answered_ms is not None and now_ms - known.answered_ms < _MIN_ANSWER_INTERVAL_MS):
            return None
        known.answered_ms = now_ms
        asker = known.remote
        reported = self.book.sample(
            MAX_ADDRESSES, now_ms, lambda entry: asker is None or entry.endpoint.scope >= asker.scope
        )
        if port and asker is not None and not known.is_dialled:
            # It tells of itself: it counts as its own source, and is believed when somebody has met it there.
            endpoint = Endpoint(asker.ip, port)
            if known.endpoint != endpoint and not self._is_banned(endpoint, now_ms):
                known.endpoint = endpoint
                self.book.add_reported(endpoint, endpoint, now_ms)
                self.changes += 1
        return Addresses(tuple(endpoint.encode() for endpoint in reported if endpoint != known.endpoint))

    def on_addresses(self, key: bytes, message: Addresses, now_ms: int) -> None:
        """Store received addresses. Raises PeerFault ``unasked`` if none were requested, ``malformed`` if invalid."""
        known = self._sessions.get(key)
        if known is None:
            return
        if known.asked_ms < 0 or now_ms - known.asked_ms > _ANSWER_TIMEOUT_MS:
            raise PeerFault("the peer sent unrequested addresses", code="unasked")
        known.asked_ms = -1
        endpoints = [Endpoint.decode(data) for data in message.addresses]
        source = known.endpoint
        if source is None:
            return
        size = len(self.book)
        for endpoint in endpoints:
            if endpoint is not None and not self._is_banned(endpoint, now_ms):
                self.book.add_reported(endpoint, source, now_ms)
        self.changes += 1
        if len(self.book) > size:
            self._poll_soon(now_ms)

    # --- what to do -------------------------------------------------------------------------------------------------

    def poll(self, now_ms: int) -> tuple[list[Dial], list[tuple[bytes, WantAddresses]], list[bytes]]:
        """Return the peers to dial, to ask for addresses and to disconnect (``introduced``). Call it at ``due_ms``."""
        dials: list[Dial] = []
        asks: list[tuple[bytes, WantAddresses]] = []
        for key, known in self._sessions.items():
            if known.is_dialled and now_ms >= known.ask_at_ms:
                asks.append((key, WantAddresses(self.port)))
                known.asked_ms = now_ms
                known.ask_at_ms = now_ms + (known.ask_after_ms if self._missing_sessions else _REQUEST_BACKOFF_MS.limit)
                known.ask_after_ms = _REQUEST_BACKOFF_MS.after(known.ask_after_ms)
        if now_ms >= self._poll_at_ms:
            self._dial_missing_peers(dials, now_ms)
            self._poll_interval_ms = _POLL_BACKOFF_MS.first if dials else _POLL_BACKOFF_MS.after(self._poll_interval_ms)
            if not self._missing_sessions:
                self._poll_interval_ms = _TEST_DIAL_INTERVAL_MS
            # Two that call each other in the same moment refuse each other: they must not do so in step.
            self._poll_at_ms = now_ms + self._poll_interval_ms + self.book.random_below(_POLL_BACKOFF_MS.first)
        if now_ms >= self._test_at_ms:
            if self._test_at_ms:
                self._start_test_dial(dials, now_ms)
            self._test_at_ms = now_ms + _TEST_DIAL_INTERVAL_MS
        anchors = [it.endpoint for it in self._sessions.values() if it.is_dialled and it.endpoint is not None]
        if anchors:
            self.book.keep_anchors(anchors)
        self._update_deadline()
        return dials, asks, self._unneeded_seeds()

    def _update_deadline(self) -> None:
        asks = [known.ask_at_ms for known in self._sessions.values() if known.is_dialled]
        self.due_ms = min([self._poll_at_ms, self._test_at_ms, *asks])

    @property
    def _missing_sessions(self) -> int:
        """Return the number of sessions still to be dialled."""
        chosen = sum(it.is_dialled and not it.is_seed for it in self._sessions.values())
        return max(self._outbound_quota - chosen, self._degree - len(self._sessions), 0)

    def _poll_soon(self, now_ms: int) -> None:
        self._poll_interval_ms = _POLL_BACKOFF_MS.first
        self._poll_at_ms = min(self._poll_at_ms, now_ms + self.book.random_below(_POLL_BACKOFF_MS.first))
        self._update_deadline()

    def _dial_missing_peers(self, dials: list[Dial], now_ms: int) -> None:
        """Dial the missing number of peers. A seed is used only if there is no other address."""
        wanted = min(self._missing_sessions, _MAX_CONCURRENT_DIALS) - len(self._pending_dials)
        while wanted > 0:
            endpoint = self._pop_anchor() or self.book.choose(now_ms, self._is_dial_candidate)
            if endpoint is None:
                break
            self.book.record_attempt(endpoint, now_ms)
            self._dial((endpoint.host, endpoint.port), _DialPurpose.SESSION, dials)
            wanted -= 1
        if wanted > 0 and not self._pending_dials:
            free = [place for place, (not_before_ms, _) in self._seeds.items() if not_before_ms <= now_ms]
            connected = {
                (it.endpoint.host, it.endpoint.port) for it in self._sessions.values() if it.endpoint is not None
            }
            has_seed = any(it.is_seed for it in self._sessions.values())
            free = [] if has_seed else [place for place in free if place not in connected]
            if free:
                self._dial(free[self.book.random_below(len(free))], _DialPurpose.SEED, dials)

    def _pop_anchor(self) -> Endpoint | None:
        while self._anchors:
            endpoint = self._anchors.pop(0)
            entry = self.book.entry(endpoint)
            if entry is not None and self._is_dial_candidate(entry):
                return endpoint
        return None

    def _is_dial_candidate(self, entry: Entry) -> bool:
        """Return whether the endpoint would be a new peer, in a network group of its own."""
        endpoint = entry.endpoint
        if entry.key in self._sessions or (endpoint.host, endpoint.port) in self._pending_dials:
            return False
        for known in self._sessions.values():
            if known.endpoint == endpoint:
                return False
            if known.is_dialled and known.endpoint is not None and _is_same_network_group(known.endpoint, endpoint):
                return False
        return not any(_is_same_network_group(Endpoint.of(*place), endpoint) for place in self._pending_dials)

    def _start_test_dial(self, dials: list[Dial], now_ms: int) -> None:
        if self._missing_sessions or len(self._pending_dials) >= _MAX_CONCURRENT_DIALS:
            return
        endpoint = self.book.next_collision_to_test(now_ms) or self.book.choose(
            now_ms, self._is_unconnected, only_new=True
        )
        if endpoint is not None and (endpoint.host, endpoint.port) not in self._pending_dials:
            self.book.record_attempt(endpoint, now_ms)
            self._dial((endpoint.host, endpoint.port), _DialPurpose.TEST, dials)

    def _is_unconnected(self, entry: Entry) -> bool:
        return entry.key not in self._sessions and all(it.endpoint != entry.endpoint for it in self._sessions.values())

    def _dial(self, address: Address, purpose: _DialPurpose, dials: list[Dial]) -> None:
        self._pending_dials[address] = purpose
        dials.append(Dial(*address))

    def _unneeded_seeds(self) -> list[bytes]:
        """Return the seeds that are no longer needed, so that they are free to serve other nodes."""
        seeds = [key for key, known in self._sessions.items() if known.is_seed and known.is_dialled]
        if not seeds or self._missing_sessions or len(self._sessions) - len(seeds) < self._degree:
            return []
        return seeds

    # --- who is not called ------------------------------------------------------------------------------------------

    def _ban(self, endpoint: Endpoint, now_ms: int) -> None:
        self.book.forget(endpoint)
        self.changes += 1
        self._banned.put(endpoint, now_ms + _BAN_DURATION_MS)

    def _is_banned(self, endpoint: Endpoint, now_ms: int) -> bool:
        until_ms = self._banned.get(endpoint)
        if until_ms is not None and until_ms <= now_ms:
            del self._banned[endpoint]
            return False
        return until_ms is not None


def _is_same_network_group(one: Endpoint | None, other: Endpoint) -> bool:
    """Return whether two endpoints are in the same network group of the internet. Private networks have no groups."""
    return one is not None and one.network_group == other.network_group and one.scope == other.scope == 2
