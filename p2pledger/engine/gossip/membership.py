"""Finds peers from a seed, and keeps a bounded number of links to them. No I/O.

It follows HyParView (Leitao, Pereira and Rodrigues, 2007): a few links, and a larger random sample of addresses from
which failed links are replaced. Each node dials four others, which makes a connected random graph. A full node accepts
a newcomer and evicts an older link, so a seed never turns anybody away.

After a partition both sides have enough links, and would stay apart. A node therefore keeps dialling the peers that it
has *lost*, for about an hour, and visits its seeds once a minute.

A node that stops is not lost: it says goodbye, and an unrelated node may get its address. The goodbye is flooded, since
nodes that are not its peers hold that address too. It is unsigned, so it ends no link and spares peers' addresses.

The ledger's discovery (``network/discovery.py``) resists an attacker on the internet, at the price of reacting within
minutes. This one must heal within the window of ``streams.py``, and leaves attackers to ``admit``. It shares the
ledger's addresses, and the rule that a peer may report none of a narrower scope than its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import inf
from typing import Final

from p2pledger.engine.gossip.control import MAX_LINK_BYTES, Evict, Goodbye, Introduce
from p2pledger.engine.gossip.dialling import FAILURES_BEFORE_WARNING, Address, describe_failure
from p2pledger.engine.gossip.links import LEFT, Links
from p2pledger.engine.network.addressbook import Endpoint
from p2pledger.engine.network.effects import Dial
from p2pledger.engine.network.events import DialFailed, SessionOpened
from p2pledger.engine.node.effects import Effect
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import Addresses, Message

MAX_LINKS: Final = 12
OUTBOUND_LINKS: Final = 4
_MAX_CANDIDATES: Final = 256
_SAMPLE_SIZE: Final = 16
_SILENT_TICKS: Final = 50
"""A link that has been silent this long is replaced, although it stays open while there is room."""
_POLL_MS: Final = 1_000
_EVICTED_PAUSE_MS: Final = 10_000
_RETRY_MS: Final = Backoff(500, 10_000)
_ALONE_SEED_MS: Final = Backoff(100, 3_000)
_SEARCH_MS: Final = Backoff(500, 60_000)
_MAX_FAILURES: Final = 3
_MAX_LOST_FAILURES: Final = 360
_MAX_GOODBYES: Final = 4_096
_VACANT_MS: Final = 60_000
"""How long after a goodbye the address is ignored in other nodes' samples."""


@dataclass(frozen=True, slots=True)
class Resolve(Effect):
    """Look up the addresses of a seed's name, and pass them to ``Membership.on_resolved``."""

    seed: Address


@dataclass(slots=True)
class _Candidate:
    """A possible peer. ``link`` is empty until this node has met it, and only then is it passed on."""

    endpoint: Endpoint
    scope: int
    link: bytes = b""
    failures: int = 0
    due_ms: float = -inf
    is_lost: bool = False


@dataclass(slots=True)
class _Seed:
    """A configured address, and the node that answered there last. A balancer leads to another one each time."""

    link: bytes = b""
    dials: int = 0
    failures: int = 0
    dialled_ms: float = -inf
    has_left: bool = False


@dataclass(slots=True)
class _Member:
    """An open link. ``address`` is where the peer listens, once it has introduced itself."""

    remote: Endpoint | None
    is_dialled: bool
    address: Address | None = None
    is_evictable: bool = False
    owes_addresses: bool = False


class Membership:
    """Chooses the addresses that a node dials. ``is_fixed`` tells the links that the application has asked for."""

    def __init__(
        self,
        links: Links,
        address: Address,
        seeds: Iterable[Address],
        is_fixed: Callable[[bytes], bool],
        warn: Callable[[str, str], None],
    ) -> None:
        own = Endpoint.of(*address)
        self._links = links
        self._ip, self._port = b"" if own is None else own.ip, address[1]
        self._is_fixed = is_fixed
        self._warn = warn
        self._candidates: dict[Address, _Candidate] = {}
        self._members: dict[bytes, _Member] = {}
        self._dialled_ms: dict[Address, int] = {}
        self._departed_links: BoundedMap[bytes, int] = BoundedMap(limit=_MAX_GOODBYES)
        """When each link's goodbye arrived."""
        self._vacant_until_ms: BoundedMap[bytes, int] = BoundedMap(limit=_MAX_GOODBYES)
        self._to_visit: list[Address] = []
        self._poll_ms = self._retry_ms = self._search_ms = -inf
        self._searches = 0
        self._is_short = True
        self.seeds = {seed: _Seed() for seed in seeds}

    def is_discovered(self, link: bytes) -> bool:
        """Return whether the peer finds links of its own."""
        return link in self._members and self._members[link].is_evictable

    def on_dialled(self, address: Address, link: bytes) -> bool:
        """Record a successful dial, and return whether the link is wanted."""
        if self._dialled_ms.pop(address, None) is None:
            return False
        candidate, seed = self._candidates.get(address), self.seeds.get(address)
        if candidate is None and seed is None:  # It was forgotten during the dial.
            return False
        # A seed that is known to discover, and has not been lost, has links of its own.
        is_settled = any(each.link == link and not each.is_lost for each in self._candidates.values())
        is_wanted = seed is None or seed.link != link or self._is_short or not is_settled
        if seed is not None:
            seed.link, seed.failures, seed.has_left = link, 0, False
        if candidate is not None:
            candidate.link, candidate.is_lost = link, False
        return is_wanted

    def on_resolved(self, seed: Address, hosts: Iterable[str]) -> None:
        """Take all addresses of a seed's name as candidates, since dialling the name may always reach the same one."""
        endpoints = [each for host in hosts if (each := Endpoint.of(host, seed[1]))]
        if seed not in self.seeds or len(endpoints) < 2:
            return
        for endpoint in self._links.shuffle(endpoints)[: _MAX_CANDIDATES // 2]:
            if (endpoint.ip, endpoint.port) != (self._ip, self._port):
                candidate = self._add(endpoint.encode(), endpoint.scope)
                if candidate is not None and not candidate.link:
                    # Even a node with enough links visits one, which may belong to a separate group.
                    self._to_visit = [(endpoint.host, endpoint.port)]

    def on_opened(self, link: bytes, event: SessionOpened) -> None:
        self._members[link] = _Member(Endpoint.of(event.host, event.port), event.is_dialled)
        self._introduce(link)

    def on_closed(self, link: bytes) -> None:
        member = self._members.pop(link, None)
        if member is not None:
            self._poll_ms, self._search_ms, self._searches = -inf, -inf, 0
            if member.address in self._candidates:
                self._candidates[member.address].is_lost = True
            for seed in self.seeds.values():
                if seed.link == link:
                    seed.dials = 0

    def on_dial_failed(self, event: DialFailed, now_ms: int) -> None:
        address, is_linked = (event.host, event.port), event.key in self._links.sessions
        if self._dialled_ms.pop(address, None) is None:
            return
        self._poll_ms = -inf
        if (seed := self.seeds.get(address)) is not None:
            seed.link, seed.failures = (event.key, 0) if is_linked else (b"", seed.failures + 1)
            if seed.failures >= _MAX_LOST_FAILURES or (is_linked and event.key not in self._departed_links):
                seed.has_left = False
            if seed.failures == FAILURES_BEFORE_WARNING and not self._members:
                self._warn("", describe_failure(event))
        if (candidate := self._candidates.get(address)) is not None:
            if is_linked:
                candidate.link, candidate.is_lost = event.key, False
                return
            # Two nodes that dial each other at once both fail, and must not retry in step.
            candidate.due_ms = now_ms + _RETRY_MS.nth(candidate.failures) + self._links.random_below(_POLL_MS)
            candidate.failures += 1
            if candidate.failures >= (_MAX_LOST_FAILURES if candidate.is_lost else _MAX_FAILURES):
                del self._candidates[address]

    def receive(self, link: bytes, message: Message, now_ms: int) -> None:
        """Handle a control message. Raises PeerFault for a malformed address."""
        member = self._members.get(link)
        if member is None or member.remote is None:
            return
        match message:
            case Introduce(ip, port, is_fixed):
                scope = member.remote.scope
                if candidate := self._add((ip or member.remote.ip) + port.to_bytes(2, "big"), scope):
                    candidate.link, candidate.failures, candidate.is_lost = link, 0, False
                    member.address = candidate.endpoint.host, port
                met = [
                    each.endpoint.encode()
                    for each in self._candidates.values()
                    if each.link not in (b"", link) and not each.failures and each.scope >= scope
                ]
                self._links.send(link, Addresses(tuple(self._links.shuffle(met)[:_SAMPLE_SIZE])))
                member.is_evictable = not is_fixed
                self._evict_surplus(link, now_ms)
            case Addresses(addresses) if member.owes_addresses:
                member.owes_addresses, self._poll_ms, scope = False, -inf, member.remote.scope
                for encoded in addresses[:_SAMPLE_SIZE]:
                    if now_ms >= self._vacant_until_ms.get(encoded, now_ms):
                        self._add(encoded, scope)
            case Evict():
                self._pause(member, now_ms)
            case Goodbye(b""):
                self._on_own_goodbye(link, member, now_ms)
            case Goodbye(departed, encoded) if departed not in self._members:
                endpoint = Endpoint.decode(encoded)
                if endpoint is not None and endpoint.scope >= member.remote.scope:
                    self._forget(departed, endpoint, now_ms)

    def poll(self, now_ms: int) -> list[Effect]:
        """Return the addresses to dial now, and the names to resolve."""
        if now_ms < self._poll_ms:
            return []
        live = [link for link in self._members if not self._is_silent(link)]
        self._poll_ms = now_ms + (_POLL_MS if live else _ALONE_SEED_MS.first)
        wanted = OUTBOUND_LINKS - sum(self._members[link].is_dialled for link in live)
        self._is_short = wanted > 0
        wanted -= sum(now_ms - at_ms < _POLL_MS for at_ms in self._dialled_ms.values())
        due = self._links.shuffle(
            address
            for address, each in self._candidates.items()
            if (wanted > 0 or each.is_lost or address in self._to_visit) and each.due_ms <= now_ms
            if each.link not in self._members and address not in self._dialled_ms
        )
        due.sort(key=lambda address: self._candidates[address].failures)
        chosen = due[: max(wanted, 0)]
        if now_ms >= self._retry_ms:
            self._retry_ms = now_ms + _POLL_MS
            chosen += [address for address in due[len(chosen) :] if self._candidates[address].is_lost][:1]
        chosen += [address for address in self._to_visit if address in due]
        self._to_visit = []
        lacks_addresses = wanted > sum(not self._candidates[address].failures for address in due)
        for address in chosen:
            self._candidates[address].due_ms = now_ms + _RETRY_MS.first
        if lacks_addresses and live and now_ms >= self._search_ms:
            self._search_ms, self._searches = now_ms + _SEARCH_MS.nth(self._searches), self._searches + 1
            self._introduce(self._links.shuffle(live)[0])
        seeds = self._due_seeds(bool(live), lacks_addresses, now_ms)
        dialled_ms = dict.fromkeys(chosen + seeds, now_ms)
        self._dialled_ms.update(dialled_ms)
        names = [Resolve(seed) for seed in seeds if Endpoint.of(*seed) is None]
        return [*(Dial(*address) for address in dialled_ms), *names]

    def _due_seeds(self, has_peer: bool, lacks_addresses: bool, now_ms: int) -> list[Address]:
        """Return the seed that has waited longest, if one is due."""
        for address, seed in sorted(self._links.shuffle(self.seeds.items()), key=lambda item: item[1].dialled_ms):
            pause_ms = _SEARCH_MS.nth(seed.dials) if lacks_addresses else _SEARCH_MS.limit
            if seed.has_left:  # After a restart it may know of no other node.
                pause_ms = _RETRY_MS.nth(seed.failures)
            if not has_peer:
                pause_ms = _ALONE_SEED_MS.nth(seed.dials)
            if now_ms >= seed.dialled_ms + pause_ms and address not in self._dialled_ms:
                seed.dialled_ms, seed.dials = now_ms, seed.dials + 1
                return [address]
        return []

    def _on_own_goodbye(self, link: bytes, member: _Member, now_ms: int) -> None:
        address, member.address = member.address, None
        if address is not None and (endpoint := Endpoint.of(*address)) is not None:
            self._departed_links.pop(link, None)  # An earlier report was false.
            self._forget(link, endpoint, now_ms)

    def _forget(self, link: bytes, endpoint: Endpoint, now_ms: int) -> None:
        """Forget the address of a node that has stopped, and tell the peers once."""
        address = endpoint.host, endpoint.port
        if link in self._departed_links or any(member.address == address for member in self._members.values()):
            return
        self._vacant_until_ms.put_newest(endpoint.encode(), now_ms + _VACANT_MS)
        self._candidates.pop(address, None)
        for seed_address, seed in self.seeds.items():
            seed.has_left |= seed.link == link or seed_address == address
        # If it displaced a recent goodbye, that one's echo would count as new, and so on without end.
        if len(self._departed_links) < _MAX_GOODBYES or self._departed_links.oldest_value() < now_ms - _VACANT_MS:
            self._departed_links.put(link, now_ms)
            self._links.send_to_all(Goodbye(link[:MAX_LINK_BYTES], endpoint.encode()))

    def _introduce(self, link: bytes) -> None:
        self._members[link].owes_addresses = True
        self._links.send(link, Introduce(self._ip, self._port, self._is_fixed(link)))

    def _add(self, encoded: bytes, source_scope: int) -> _Candidate | None:
        endpoint, candidates = Endpoint.decode(encoded), self._candidates
        if endpoint is None or (scope := endpoint.scope) < source_scope:
            return None
        address = endpoint.host, endpoint.port
        if address not in candidates and len(candidates) >= _MAX_CANDIDATES:
            spare = [each for each, it in candidates.items() if not it.is_lost and it.link not in self._members]
            if len(spare) < _MAX_CANDIDATES // 2:
                spare = [max(candidates, key=lambda each: candidates[each].failures)]
            del candidates[spare[self._links.random_below(len(spare))]]
        return candidates.setdefault(address, _Candidate(endpoint, scope))

    def _is_silent(self, link: bytes) -> bool:
        return self._links.silent_ticks.get(link, 0) > _SILENT_TICKS

    def _evict_surplus(self, newcomer: bytes, now_ms: int) -> None:
        """Close a silent link, or else the oldest of the direction that has too many."""
        members = self._members
        found = [link for link, member in members.items() if member.is_evictable and not self._is_fixed(link)]
        if len(found) > MAX_LINKS:
            is_dialled = sum(members[link].is_dialled for link in found) > OUTBOUND_LINKS
            link = max(
                found,
                key=lambda each: (each != newcomer, self._is_silent(each), members[each].is_dialled == is_dialled),
            )
            if not self._is_silent(link):  # A silent one may be beyond a partition, and counts as lost.
                self._pause(members[link], now_ms)
                self._links.send(link, Evict())
            self._links.disconnect(link, LEFT, "this node has enough other peers")

    def _pause(self, member: _Member, now_ms: int) -> None:
        """Keep an evicted link from counting as lost, or being dialled again at once."""
        if member.address in self._candidates:
            self._candidates[member.address].due_ms = now_ms + _EVICTED_PAUSE_MS
        member.address = None
