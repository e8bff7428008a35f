"""The addresses of other nodes, stored so that an attacker cannot fill the book with its own.

An attacker who controls all sessions of a node controls its view of the ledger (an *eclipse*). Keys and ports are free,
but addresses in many networks are expensive. So an address's network *group* (the first 16 bits of IPv4, or 32 of IPv6)
decides which entries it may evict. This follows the address manager of Bitcoin Core, after Heilman, Kendler, Zohar and
Goldberg, "Eclipse attacks on Bitcoin's peer-to-peer network" (2015).

The table *new* holds reported addresses, in 256 buckets of 64. The bucket depends on the address's group, the group of
the reporting peer (the *source*) and a secret. One source group can reach at most 32 buckets, and only one with the
addresses of one group. The table *tried* holds addresses that have completed a handshake, in 64 buckets of 64. The
addresses of one group are in at most 8 of them.

The position in a bucket also depends on the secret. In *new*, an occupant is evicted only if it has other positions or
is *worthless*: unreported for a month, or repeatedly unreachable. In *tried*, the newcomer waits (``collisions``) while
the occupant is dialled, and they swap only if the occupant does not answer. So an attacker must answer in many groups,
and reachable honest nodes stay.

A random choice picks a table, then a non-empty bucket, then an entry. An attacker's chance thus depends on its number
of buckets, not of entries. Addresses that failed recently are less likely, or excluded by their backoff.

Reporting an address makes others dial it. So a source may report only addresses of its own scope or a wider one: a peer
on the internet cannot report private or loopback addresses.

The module does no I/O. The caller passes the time, and randomness is a hash of the secret and a counter. The book holds
at most 16,384 new addresses and 4,096 tried ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from hashlib import sha256
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault

NEW_BUCKETS: Final = 256
NEW_BUCKETS_PER_SOURCE: Final = 32
TRIED_BUCKETS: Final = 64
TRIED_BUCKETS_PER_GROUP: Final = 8
BUCKET_SIZE: Final = 64
MAX_NEW: Final = NEW_BUCKETS * BUCKET_SIZE
MAX_TRIED: Final = TRIED_BUCKETS * BUCKET_SIZE
_MAX_BUCKETS_PER_ADDRESS: Final = 4
"""The maximum number of *new* buckets for one address. Each source group that reports it may add one."""
_MAX_COLLISIONS: Final = 16
_MAX_ANCHORS: Final = 2
_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 24 * 60 * _MINUTE_MS
_MAX_ADDRESS_AGE_MS: Final = 30 * _DAY_MS
_MAX_UNTRIED_FAILURES: Final = 3
_MAX_TRIED_FAILURES: Final = 10
_RECENT_SUCCESS_MS: Final = 7 * _DAY_MS
_BACKOFF_MS: Final = Backoff(10_000, 60 * _MINUTE_MS)
_MAX_DRAWS: Final = 64
"""The maximum number of random draws in search of a suitable address."""
_VERSION: Final = 1
_MAX_BYTES: Final = 8 * 1_048_576
_LOOPBACK, _PRIVATE, _GLOBAL = range(3)


@dataclass(frozen=True, slots=True, order=True)
class Endpoint:
    """The IP address (4 or 16 bytes) and port of a possible peer."""

    ip: bytes
    port: int

    @classmethod
    def of(cls, host: str, port: int) -> Endpoint | None:
        """Parse a numeric address. Return None for a host name, or an address that cannot be dialled."""
        try:
            address = ip_address(host)
        except ValueError:
            return None
        mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
        return cls((mapped or address).packed, port).dialable_or_none()

    @classmethod
    def decode(cls, data: bytes) -> Endpoint | None:
        """Decode ``ip || port (2)``; None if it cannot be dialled. Raises PeerFault for other lengths or port 0."""
        if len(data) not in (6, 18) or data[-2:] == b"\x00\x00":
            raise PeerFault("an address is not an IP address with a port", code="malformed")
        return cls(data[:-2], int.from_bytes(data[-2:], "big")).dialable_or_none()

    def encode(self) -> bytes:
        return self.ip + self.port.to_bytes(2, "big")

    def dialable_or_none(self) -> Endpoint | None:
        address = self._address
        if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
            return None  # it has a shorter form
        never = address.is_multicast or address.is_unspecified or address.is_link_local
        if never or (address.is_reserved and not address.is_loopback):
            return None
        return self if 0 < self.port < 65_536 else None

    @property
    def _address(self) -> IPv4Address | IPv6Address:
        return IPv4Address(self.ip) if len(self.ip) == 4 else IPv6Address(self.ip)

    @property
    def host(self) -> str:
        return str(self._address)

    @property
    def network_group(self) -> bytes:
        """The address's network group. An attacker controls few groups."""
        return b"\x04" + self.ip[:2] if len(self.ip) == 4 else b"\x06" + self.ip[:4]

    @property
    def scope(self) -> int:
        """The address's scope: 0 for this machine, 1 for a private network, 2 for the internet.

        Not private does not mean internet: providers share 100.64.0.0/10 among their customers (RFC 6598).
        """
        address = self._address
        if address.is_loopback:
            return _LOOPBACK
        is_site = isinstance(address, IPv6Address) and address.is_site_local
        return _GLOBAL if address.is_global and not is_site else _PRIVATE

    def __str__(self) -> str:
        return f"{self.host}:{self.port}" if len(self.ip) == 4 else f"[{self.host}]:{self.port}"


@dataclass(slots=True)
class Entry:
    """The record of one endpoint. ``key`` is the node key from its last handshake; empty if there was none."""

    endpoint: Endpoint
    source: Endpoint
    """The peer that first reported it."""
    heard_ms: int
    called_ms: int = 0
    met_ms: int = 0
    failures: int = 0
    """Failed dials since the last successful one."""
    key: bytes = b""
    is_tried: bool = False
    places: set[tuple[int, int]] = field(default_factory=set)
    """The endpoint's positions in the table *new*, as (bucket, index in the bucket)."""

    def is_evictable(self, now_ms: int) -> bool:
        if 0 <= now_ms - self.called_ms < _MINUTE_MS and self.called_ms:
            return False
        if now_ms - max(self.heard_ms, self.met_ms) > _MAX_ADDRESS_AGE_MS:
            return True
        if not self.met_ms:
            return self.failures >= _MAX_UNTRIED_FAILURES
        return self.failures >= _MAX_TRIED_FAILURES and now_ms - self.met_ms > _RECENT_SUCCESS_MS

    def may_dial(self, now_ms: int) -> bool:
        """Return whether the backoff has passed. It doubles with each failed dial, from ten seconds up to an hour."""
        if not self.failures:
            return True
        backoff_ms = _BACKOFF_MS.nth(self.failures - 1)
        return not 0 <= now_ms - self.called_ms < backoff_ms  # An earlier run may have stored a time in the future.


_Table = dict[int, dict[int, Endpoint]]
"""Bucket -> position -> endpoint. Empty buckets are omitted."""


class AddressBook:
    """The known addresses. ``secret`` is 32 private bytes that stay the same for the life of the book."""

    def __init__(self, secret: bytes) -> None:
        if len(secret) != 32:
            raise InvalidInput("the secret of an address book must have 32 bytes", code="usage")
        self._secret = secret
        self._draw_count = 0
        self._entries: dict[Endpoint, Entry] = {}
        self._new: _Table = {}
        self._tried: _Table = {}
        self._collisions: dict[Endpoint, Endpoint] = {}
        self.anchors: tuple[Endpoint, ...] = ()
        """Recent peers. They are dialled first after a restart, so that a restart does not help an eclipse attack."""
        self.refused = 0
        """The number of reported addresses that were not stored."""

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, endpoint: Endpoint) -> bool:
        return endpoint in self._entries

    def __iter__(self) -> Iterator[Endpoint]:
        return iter(self._entries)

    def entry(self, endpoint: Endpoint) -> Entry | None:
        return self._entries.get(endpoint)

    @property
    def tried_count(self) -> int:
        return sum(len(bucket) for bucket in self._tried.values())

    # --- what is heard and met --------------------------------------------------------------------------------------

    def add_reported(self, endpoint: Endpoint, source: Endpoint, now_ms: int) -> bool:
        """Add an endpoint that a peer reported. Return whether it is in the book now."""
        if endpoint.scope < source.scope:
            self.refused += 1
            return False
        entry = self._entries.get(endpoint)
        if entry is not None:
            entry.heard_ms = now_ms
            # A further place is the less likely the more there are: being told of often must not be worth much.
            if (
                entry.is_tried
                or len(entry.places) >= _MAX_BUCKETS_PER_ADDRESS
                or self.random_below(1 << len(entry.places))
            ):
                return True
        place = self._new_table_position(endpoint, source)
        holder = self._new.get(place[0], {}).get(place[1])
        if holder == endpoint:
            return True
        if holder is not None:
            standing = self._entries[holder]
            gives_way = standing.is_evictable(now_ms) or (entry is None and len(standing.places) > 1)
            if not gives_way:
                self.refused += entry is None
                return entry is not None
            self._remove_from_new(standing, place)
        if entry is None:
            entry = self._entries[endpoint] = Entry(endpoint, source, now_ms)
        self._add_to_new(entry, place)
        return True

    def record_attempt(self, endpoint: Endpoint, now_ms: int) -> None:
        """Record a dial attempt."""
        entry = self._entries.get(endpoint)
        if entry is not None:
            entry.called_ms = now_ms

    def record_failure(self, endpoint: Endpoint, now_ms: int) -> None:
        """Record a failed dial. An endpoint in *tried* is evicted if another one is waiting for its position."""
        entry = self._entries.get(endpoint)
        if entry is None:
            return
        entry.failures += 1
        entry.called_ms = now_ms
        for newcomer, holder in list(self._collisions.items()):
            if holder == endpoint:
                del self._collisions[newcomer]
                waiting = self._entries.get(newcomer)
                if waiting is not None and entry.is_tried:
                    self._remove(self._tried, *self._tried_table_position(endpoint))
                    entry.is_tried = False
                    self._move_to_tried(waiting)
                    self._force_into_new(entry)

    def record_success(self, endpoint: Endpoint, key: bytes, now_ms: int) -> None:
        """Record a successful handshake. The endpoint moves to *tried*, or waits for a position there."""
        entry = self._entries.get(endpoint)
        if entry is None:
            # Seeds and those whose address was configured: nobody told of them but this node itself.
            entry = self._entries[endpoint] = Entry(endpoint, endpoint, now_ms)
        entry.key, entry.failures = key, 0
        entry.called_ms = entry.met_ms = entry.heard_ms = now_ms
        for newcomer, holder in list(self._collisions.items()):
            if holder == endpoint:
                del self._collisions[newcomer]  # it was tested, and stays
        if entry.is_tried:
            return
        bucket, place = self._tried_table_position(endpoint)
        standing = self._tried.get(bucket, {}).get(place)
        if standing is None:
            self._move_to_tried(entry)
            return
        if len(self._collisions) < _MAX_COLLISIONS:
            self._collisions[endpoint] = standing
        if not entry.places:
            self._force_into_new(entry)

    def forget(self, endpoint: Endpoint) -> None:
        """Remove an endpoint that is of another network, is this node itself, or has misbehaved."""
        entry = self._entries.get(endpoint)
        if entry is None:
            return
        if entry.is_tried:
            bucket, place = self._tried_table_position(endpoint)
            self._remove(self._tried, bucket, place)
        for bucket, place in entry.places:
            self._remove(self._new, bucket, place)
        del self._entries[endpoint]
        for newcomer, holder in list(self._collisions.items()):
            if endpoint in (newcomer, holder):
                del self._collisions[newcomer]
        self.anchors = tuple(anchor for anchor in self.anchors if anchor != endpoint)

    # --- choosing ---------------------------------------------------------------------------------------------------

    def choose(self, now_ms: int, is_fit: Callable[[Entry], bool], *, only_new: bool = False) -> Endpoint | None:
        """Return a random suitable endpoint that is not in backoff; None if several draws find none."""
        for _ in range(_MAX_DRAWS):
            tables = [table for table in ((self._new,) if only_new else (self._new, self._tried)) if table]
            if not tables:
                return None
            table = tables[self.random_below(len(tables))]
            bucket = table[sorted(table)[self.random_below(len(table))]]
            endpoint = bucket[sorted(bucket)[self.random_below(len(bucket))]]
            entry = self._entries[endpoint]
            if entry.may_dial(now_ms) and is_fit(entry):
                return endpoint
        return None

    def next_collision_to_test(self, now_ms: int) -> Endpoint | None:
        """Return a *tried* endpoint whose position is contested. It must be dialled before it can be evicted."""
        for holder in self._collisions.values():
            entry = self._entries[holder]
            if entry.may_dial(now_ms) and not 0 <= now_ms - entry.called_ms < _MINUTE_MS:
                return holder
        return None

    def sample(self, most: int, now_ms: int, is_fit: Callable[[Entry], bool]) -> tuple[Endpoint, ...]:
        """Return addresses to share with a peer: up to ``most``, and at most a quarter of a large book."""
        known = [
            endpoint for endpoint, entry in self._entries.items() if not entry.is_evictable(now_ms) and is_fit(entry)
        ]
        most = min(most, max(32, len(known) // 4))
        self._draw_count += 1
        salt = self._secret + b"sample" + self._draw_count.to_bytes(8, "big")
        return tuple(sorted(known, key=lambda endpoint: sha256(salt + endpoint.encode()).digest())[:most])

    def random_below(self, below: int) -> int:
        """Return a number from 0 to ``below - 1`` that peers cannot predict, and that is the same in every replay."""
        self._draw_count += 1
        digest = sha256(self._secret + b"choice" + self._draw_count.to_bytes(8, "big")).digest()
        return int.from_bytes(digest[:16], "big") % below

    # --- buckets ----------------------------------------------------------------------------------------------------

    def _hash(self, what: bytes, *parts: bytes) -> int:
        # Parts with their lengths: nobody moves a byte from one to the next.
        data = b"".join(len(part).to_bytes(1, "big") + part for part in (what, *parts))
        return int.from_bytes(sha256(self._secret + data).digest()[:8], "big")

    def _new_table_position(self, endpoint: Endpoint, source: Endpoint) -> tuple[int, int]:
        one = self._hash(b"new group", endpoint.network_group, source.network_group) % NEW_BUCKETS_PER_SOURCE
        bucket = self._hash(b"new", source.network_group, bytes((one,))) % NEW_BUCKETS
        return bucket, self._hash(b"new place", bucket.to_bytes(2, "big"), endpoint.encode()) % BUCKET_SIZE

    def _tried_table_position(self, endpoint: Endpoint) -> tuple[int, int]:
        one = self._hash(b"tried group", endpoint.encode()) % TRIED_BUCKETS_PER_GROUP
        bucket = self._hash(b"tried", endpoint.network_group, bytes((one,))) % TRIED_BUCKETS
        return bucket, self._hash(b"tried place", bucket.to_bytes(2, "big"), endpoint.encode()) % BUCKET_SIZE

    @staticmethod
    def _remove(table: _Table, bucket: int, position: int) -> None:
        del table[bucket][position]
        if not table[bucket]:
            del table[bucket]

    def _add_to_new(self, entry: Entry, at: tuple[int, int]) -> None:
        self._new.setdefault(at[0], {})[at[1]] = entry.endpoint
        entry.places.add(at)

    def _remove_from_new(self, entry: Entry, at: tuple[int, int]) -> None:
        """Remove an entry from one position in *new*, and forget it if that was its last."""
        if len(entry.places) == 1:
            self.forget(entry.endpoint)
            return
        entry.places.remove(at)
        self._remove(self._new, *at)

    def _move_to_tried(self, entry: Entry) -> None:
        for at in entry.places:
            self._remove(self._new, *at)
        entry.places.clear()
        bucket, place = self._tried_table_position(entry.endpoint)
        self._tried.setdefault(bucket, {})[place] = entry.endpoint
        entry.is_tried = True

    def _force_into_new(self, entry: Entry) -> None:
        """Put an endpoint that has completed a handshake into *new*, evicting the occupant of its position."""
        at = self._new_table_position(entry.endpoint, entry.source)
        holder = self._new.get(at[0], {}).get(at[1])
        if holder is not None:
            self._remove_from_new(self._entries[holder], at)
        self._add_to_new(entry, at)

    # --- bytes ------------------------------------------------------------------------------------------------------

    def keep_anchors(self, endpoints: Iterable[Endpoint]) -> None:
        """Keep the first two of these endpoints as anchors."""
        self.anchors = tuple(endpoints)[:_MAX_ANCHORS]

    def encode(self) -> bytes:
        """Encode the book as ``[1, secret, choices, [anchor, ...], [[endpoint, source, heard, called, met, failures,
        key, is_tried, [bucket x 64 + place, ...]], ...]]``, entries by endpoint."""
        rows: list[Value] = []
        for endpoint, entry in sorted(self._entries.items()):
            times = (entry.heard_ms, entry.called_ms, entry.met_ms, entry.failures)
            places = tuple(sorted(bucket * BUCKET_SIZE + place for bucket, place in entry.places))
            rows.append((endpoint.encode(), entry.source.encode(), *times, entry.key, entry.is_tried, places))
        anchors = tuple(anchor.encode() for anchor in self.anchors)
        return encode((_VERSION, self._secret, self._draw_count, anchors, tuple(rows)))

    @classmethod
    def decode(cls, data: bytes) -> AddressBook:
        """Decode the output of ``encode``. Raises PeerFault ``malformed`` otherwise, and the shell starts a new
        book.
        """
        values = decode(data, limit_bytes=_MAX_BYTES, what="address book")
        fields = Fields(values, what="address book", count=5, version=_VERSION)
        book = cls(fields.binary("secret", 32))
        book._draw_count = fields.integer("choices")
        anchors = fields.binaries("anchors", most=_MAX_ANCHORS)
        for row in fields.array("entries", most=MAX_NEW + MAX_TRIED):
            book._restore_entry(Fields(row, what="entry of an address book", count=9))
        book.anchors = tuple(_decode_endpoint(anchor) for anchor in anchors)
        if book.encode() != data:
            raise PeerFault("an address book is not canonically encoded", code="malformed")
        return book

    def _restore_entry(self, fields: Fields) -> None:
        endpoint, source = _decode_endpoint(fields.binary("endpoint")), _decode_endpoint(fields.binary("source"))
        heard_ms, called_ms, met_ms = (fields.integer(name) for name in ("heard", "called", "met"))
        entry = Entry(endpoint, source, heard_ms, called_ms, met_ms, fields.integer("failures"))
        entry.key = fields.binary("key", most=32)
        is_tried, places = fields.boolean("is_tried"), fields.array("places", most=_MAX_BUCKETS_PER_ADDRESS)
        if endpoint in self._entries or is_tried == bool(places):
            raise PeerFault(
                "an entry of an address book must be in either the tried table or the new table, not both or neither",
                code="malformed",
            )
        self._entries[endpoint] = entry
        if is_tried:
            bucket, place = self._tried_table_position(endpoint)
            if place in self._tried.get(bucket, {}):
                raise PeerFault("two entries of an address book share a slot", code="malformed")
            self._move_to_tried(entry)
        for number in places:
            if not isinstance(number, int) or isinstance(number, bool) or not 0 <= number < MAX_NEW:
                raise PeerFault("an entry of an address book names a slot that does not exist", code="malformed")
            at = divmod(number, BUCKET_SIZE)
            if at[1] in self._new.get(at[0], {}):
                raise PeerFault("two entries of an address book share a slot", code="malformed")
            self._add_to_new(entry, at)


def _decode_endpoint(data: bytes) -> Endpoint:
    endpoint = Endpoint.decode(data)
    if endpoint is None:
        raise PeerFault("an address book has an address that cannot be dialled", code="malformed")
    return endpoint
