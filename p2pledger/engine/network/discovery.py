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
from p2pledger.primitives.chain.messages import MAX_ADDRESSES, Addresses, WantAddresses
from p2pledger.primitives.errors import PeerFault

__all__ = ["Discovery", "Known"]

_POLL_BACKOFF_MS: Final = Backoff(1_000, 30_000)
_TEST_EVERY_MS: Final = 120_000
_REQUEST_BACKOFF_MS: Final = Backoff(2_000, 600_000)
_ANSWER_EVERY_MS: Final = 1_000
_ANSWER_WITHIN_MS: Final = 60_000
_SEED_BACKOFF_MS: Final = Backoff(5_000, 300_000)
_BANNED_MS: Final = 3_600_000
_MOST_BANNED: Final = 1_024
_MOST_CALLS: Final = 8
_FOREIGN: Final = frozenset(
    {"own_key", "wrong_network", "wrong_genesis", "unknown_wire_version", "malformed", "tls_failed"}
)
"""The codes of dials that found no valid peer of this network."""

Address = tuple[str, int]
"""The host and port to dial."""


class _Call(Enum):
    """The purpose of a dial."""

    SESSION = 1
    TEST = 2
    SEED = 3


@dataclass(slots=True)
class Known:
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
        self._quota = -(-2 * degree // 3)
        self._bans = bans
        self._seeds: dict[Address, tuple[int, int]] = dict.fromkeys(seeds, (0, 0))
        """For each seed: when it may be dialled again, and its backoff after the next failure."""
        self._sessions: dict[bytes, Known] = {}
        self._calls: dict[Address, _Call] = {}
        """The dials in progress."""
        self._anchors = list(book.anchors)
        self._banned: dict[Endpoint, int] = {}
        self._look_at_ms = 0
        self._look_after_ms = _POLL_BACKOFF_MS.first
        self._test_at_ms = 0
        self.due_ms = 0
        """The time of the next call of ``look``."""
        self.changes = 0
        """The number of changes to the address book, so that its owner knows when to save it."""

    # --- what happens -----------------------------------------------------------------------------------------------

    def opened(self, key: bytes, remote: Address, called: Address | None, now_ms: int) -> str:
        """Register a session with a node. Return "" to keep it, or else the code with which to end it."""
        other_end = Endpoint.of(*remote)
        endpoint = None if called is None else other_end
        call = None if called is None else self._calls.pop(called, None)
        if called in self._seeds:
            self._seeds[called] = (0, 0)
        if endpoint is not None:
            self.book.met(endpoint, key, now_ms)
            self.changes += 1
        if call is _Call.TEST and not self._lacks:
            return "tested"
        self._sessions[key] = Known(endpoint, called is not None, call is _Call.SEED, other_end, now_ms)
        self._look_soon(now_ms)
        return ""

    def closed(self, key: bytes, now_ms: int) -> None:
        if self._sessions.pop(key, None) is not None:
            self._look_soon(now_ms)

    def failed(self, called: Address, code: str, key: bytes, now_ms: int) -> None:
        """Record a failed dial."""
        self._calls.pop(called, None)
        self.changes += 1
        if called in self._seeds:
            again_ms = self._seeds[called][1] or _SEED_BACKOFF_MS.first
            self._seeds[called] = (now_ms + again_ms, _SEED_BACKOFF_MS.after(again_ms))
        endpoint = Endpoint.of(*called)
        if endpoint is not None:
            if code in _FOREIGN:
                self._ban(endpoint, now_ms)
            elif code == "duplicate_session" and key in self._sessions:
                self.book.met(endpoint, key, now_ms)  # It is there, and is a neighbour by another call.
            else:
                self.book.failed(endpoint, now_ms)
        self._look_soon(now_ms)

    def offended(self, key: bytes, now_ms: int) -> None:
        """Record a protocol violation by a session's node."""
        known = self._sessions.get(key)
        if known is not None and known.endpoint is not None and self._bans:
            self._ban(known.endpoint, now_ms)

    def asked(self, key: bytes, port: int, now_ms: int) -> Addresses | None:
        """Answer a neighbour's request for addresses, and note its port. Return None if it asks too often."""
        known = self._sessions.get(key)
        if known is None or (known.answered_ms is not None and now_ms - known.answered_ms < _ANSWER_EVERY_MS):
            return None
        known.answered_ms = now_ms
        asker = known.remote
        told = self.book.sample(
            MAX_ADDRESSES, now_ms, lambda entry: asker is None or entry.endpoint.reach >= asker.reach
        )
        if port and asker is not None and not known.is_dialled:
            # It tells of itself: it counts as its own source, and is believed when somebody has met it there.
            endpoint = Endpoint(asker.ip, port)
            if known.endpoint != endpoint and not self._is_banned(endpoint, now_ms):
                known.endpoint = endpoint
                self.book.hear(endpoint, endpoint, now_ms)
                self.changes += 1
        return Addresses(tuple(endpoint.encode() for endpoint in told if endpoint != known.endpoint))

    def answered(self, key: bytes, message: Addresses, now_ms: int) -> None:
        """Store received addresses. Raises PeerFault ``unasked`` if none were requested, ``malformed`` if invalid."""
        known = self._sessions.get(key)
        if known is None:
            return
        if known.asked_ms < 0 or now_ms - known.asked_ms > _ANSWER_WITHIN_MS:
            raise PeerFault("the peer sent unrequested addresses", code="unasked")
        known.asked_ms = -1
        endpoints = [Endpoint.decode(data) for data in message.addresses]
        source = known.endpoint
        if source is None:
            return
        size = len(self.book)
        for endpoint in endpoints:
            if endpoint is not None and not self._is_banned(endpoint, now_ms):
                self.book.hear(endpoint, source, now_ms)
        self.changes += 1
        if len(self.book) > size:
            self._look_soon(now_ms)

    # --- what to do -------------------------------------------------------------------------------------------------

    def look(self, now_ms: int) -> tuple[list[Dial], list[tuple[bytes, WantAddresses]], list[bytes]]:
        """Return the peers to dial, to ask for addresses and to disconnect (``introduced``). Call it at ``due_ms``."""
        dials: list[Dial] = []
        asks: list[tuple[bytes, WantAddresses]] = []
        for key, known in self._sessions.items():
            if known.is_dialled and now_ms >= known.ask_at_ms:
                asks.append((key, WantAddresses(self.port)))
                known.asked_ms = now_ms
                known.ask_at_ms = now_ms + (known.ask_after_ms if self._lacks else _REQUEST_BACKOFF_MS.limit)
                known.ask_after_ms = _REQUEST_BACKOFF_MS.after(known.ask_after_ms)
        if now_ms >= self._look_at_ms:
            self._call(dials, now_ms)
            self._look_after_ms = _POLL_BACKOFF_MS.first if dials else _POLL_BACKOFF_MS.after(self._look_after_ms)
            if not self._lacks:
                self._look_after_ms = _TEST_EVERY_MS
            # Two that call each other in the same moment refuse each other: they must not do so in step.
            self._look_at_ms = now_ms + self._look_after_ms + self.book.chance(_POLL_BACKOFF_MS.first)
        if now_ms >= self._test_at_ms:
            if self._test_at_ms:
                self._test(dials, now_ms)
            self._test_at_ms = now_ms + _TEST_EVERY_MS
        anchors = [it.endpoint for it in self._sessions.values() if it.is_dialled and it.endpoint is not None]
        if anchors:
            self.book.keep_anchors(anchors)
        self._set_due()
        return dials, asks, self._introduced()

    def _set_due(self) -> None:
        asks = [known.ask_at_ms for known in self._sessions.values() if known.is_dialled]
        self.due_ms = min([self._look_at_ms, self._test_at_ms, *asks])

    @property
    def _lacks(self) -> int:
        """Return the number of sessions still to be dialled."""
        chosen = sum(it.is_dialled and not it.is_seed for it in self._sessions.values())
        return max(self._quota - chosen, self._degree - len(self._sessions), 0)

    def _look_soon(self, now_ms: int) -> None:
        self._look_after_ms = _POLL_BACKOFF_MS.first
        self._look_at_ms = min(self._look_at_ms, now_ms + self.book.chance(_POLL_BACKOFF_MS.first))
        self._set_due()

    def _call(self, dials: list[Dial], now_ms: int) -> None:
        """Dial the missing number of peers. A seed is used only if there is no other address."""
        wanted = min(self._lacks, _MOST_CALLS) - len(self._calls)
        while wanted > 0:
            endpoint = self._anchor() or self.book.choose(now_ms, self._is_fit)
            if endpoint is None:
                break
            self.book.called(endpoint, now_ms)
            self._dial((endpoint.host, endpoint.port), _Call.SESSION, dials)
            wanted -= 1
        if wanted > 0 and not self._calls:
            free = [place for place, (not_before_ms, _) in self._seeds.items() if not_before_ms <= now_ms]
            connected = {
                (it.endpoint.host, it.endpoint.port) for it in self._sessions.values() if it.endpoint is not None
            }
            has_seed = any(it.is_seed for it in self._sessions.values())
            free = [] if has_seed else [place for place in free if place not in connected]
            if free:
                self._dial(free[self.book.chance(len(free))], _Call.SEED, dials)

    def _anchor(self) -> Endpoint | None:
        while self._anchors:
            endpoint = self._anchors.pop(0)
            entry = self.book.entry(endpoint)
            if entry is not None and self._is_fit(entry):
                return endpoint
        return None

    def _is_fit(self, entry: Entry) -> bool:
        """Return whether the endpoint would be a new peer, in a network group of its own."""
        endpoint = entry.endpoint
        if entry.key in self._sessions or (endpoint.host, endpoint.port) in self._calls:
            return False
        for known in self._sessions.values():
            if known.endpoint == endpoint:
                return False
            if known.is_dialled and known.endpoint is not None and _is_near(known.endpoint, endpoint):
                return False
        return not any(_is_near(Endpoint.of(*place), endpoint) for place in self._calls)

    def _test(self, dials: list[Dial], now_ms: int) -> None:
        if self._lacks or len(self._calls) >= _MOST_CALLS:
            return
        endpoint = self.book.to_test(now_ms) or self.book.choose(now_ms, self._is_stranger, only_new=True)
        if endpoint is not None and (endpoint.host, endpoint.port) not in self._calls:
            self.book.called(endpoint, now_ms)
            self._dial((endpoint.host, endpoint.port), _Call.TEST, dials)

    def _is_stranger(self, entry: Entry) -> bool:
        return entry.key not in self._sessions and all(it.endpoint != entry.endpoint for it in self._sessions.values())

    def _dial(self, place: Address, call: _Call, dials: list[Dial]) -> None:
        self._calls[place] = call
        dials.append(Dial(*place))

    def _introduced(self) -> list[bytes]:
        """Return the seeds that are no longer needed, so that they are free to serve other nodes."""
        seeds = [key for key, known in self._sessions.items() if known.is_seed and known.is_dialled]
        if not seeds or self._lacks or len(self._sessions) - len(seeds) < self._degree:
            return []
        return seeds

    # --- who is not called ------------------------------------------------------------------------------------------

    def _ban(self, endpoint: Endpoint, now_ms: int) -> None:
        self.book.forget(endpoint)
        self.changes += 1
        if len(self._banned) >= _MOST_BANNED:
            del self._banned[next(iter(self._banned))]
        self._banned[endpoint] = now_ms + _BANNED_MS

    def _is_banned(self, endpoint: Endpoint, now_ms: int) -> bool:
        until_ms = self._banned.get(endpoint)
        if until_ms is not None and until_ms <= now_ms:
            del self._banned[endpoint]
            return False
        return until_ms is not None


def _is_near(one: Endpoint | None, other: Endpoint) -> bool:
    """Return whether two endpoints are in the same network group of the internet. Private networks have no groups."""
    return one is not None and one.group == other.group and one.reach == other.reach == 2
