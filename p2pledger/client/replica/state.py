"""The state of a replica: the user's machine, and all that must advance with it. It does no I/O.

One snapshot holds the machine's state together with its cursor, so a restored state reflects each entry once.

Replicas mark their entries by the first byte of the header (docs/reference/protocol/channels.md). An entry with any
other header, or with transfers, always reaches the machine.

Digests and snapshots carry the machine's version, and only digests of one version are compared. Version 0 has the
formats of release 0.4.0, whose replicas ignore the other versions' digests because of their length.
"""

from __future__ import annotations

import logging
import threading
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import astuple, dataclass, field
from hashlib import sha256
from typing import Any, Final, NamedTuple, Protocol

from p2pledger.client.replica.entries import Cursor, Diverged, Entry, MachineFailed
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.market.channels import IDEMPOTENT_COMMAND_TAG

COMMAND_TAG: Final = b"\xf1"
BARRIER_TAG: Final = b"\xf3"
DIGEST_TAG: Final = b"\xf4"
MAX_KEYS_PER_AUTHOR: Final = 10_000
"""The number of idempotency keys remembered per author, so that no author can evict another's."""
_MAX_CHECKPOINTS: Final = 64
_DIGESTED_BYTES_PER_ENTRY: Final = 256
"""The bytes of state that a replay may digest for each entry."""
_DIGEST_DELAY_ENTRIES: Final = 256
"""An allowance for the entries between a checkpoint and the witnesses' digests of it."""
_MAX_DISAGREEMENTS: Final = 256
_UNVERSIONED_FORMAT: Final = 1
_VERSIONED_FORMAT: Final = 2
MAX_VERSION: Final = 2**64 - 1

type Migrations = Mapping[int, Callable[[bytes], bytes]]


class StateMachine(Protocol):
    """A deterministic state machine. Its methods must not read a clock, draw random numbers or do I/O."""

    def apply(self, entry: Entry, /) -> bytes:
        """Apply an entry, and return its result. Answer invalid data with a result: an exception stops the replica."""

    def snapshot(self) -> bytes:
        """Return the whole state. Equal states must give equal bytes, in every process."""

    def restore(self, snapshot: bytes, /) -> None:
        """Replace the state by that of a snapshot."""


@dataclass(frozen=True, slots=True)
class Disagreement:
    """A report that the account ``author`` published a different state digest for ``position`` than this replica."""

    position: int
    author: bytes


class Result(NamedTuple):
    """The result of a command. ``fingerprint`` tells whether a repeat is the same command."""

    fingerprint: bytes
    value: bytes


@dataclass(slots=True)
class Checkpoint:
    """This replica's state digest after ``position``.

    ``published`` has each author's first digest for that position.
    """

    position: int
    digest: bytes
    published: dict[bytes, bytes] = field(default_factory=dict)
    version: int = 0

    @property
    def announcement(self) -> bytes:
        return self.position.to_bytes(8) + self.digest + (self.version.to_bytes(8) if self.version else b"")


def _split_announcement(data: bytes) -> tuple[int, bytes, int]:
    """Return the position, the digest and the version."""
    return int.from_bytes(data[:8]), data[8:40], int.from_bytes(data[40:])


def fingerprint_of(data: bytes, transfers: Sequence[Transfer]) -> bytes:
    return sha256(encode((data, [each.values() for each in transfers]))).digest()[:16]


class ReplicaState:
    """A state machine with its cursor, results and checkpoints.

    ``identity`` names the network and the channel. A digest is taken every ``checkpoint_every`` positions.
    """

    def __init__(
        self,
        machine: StateMachine,
        identity: bytes,
        checkpoint_every: int,
        version: int = 0,
        migrations: Migrations | None = None,
    ) -> None:
        self._machine, self._identity, self._checkpoint_every = machine, identity, checkpoint_every
        self.version, self.migrations = version, dict(migrations or {})
        self.witness_versions: dict[bytes, int] = {}
        self.cursor = Cursor()
        self.is_consistent = True
        """False after a fault or a divergence: such a state must never be saved."""
        self.checkpoints: deque[Checkpoint] = deque(maxlen=_MAX_CHECKPOINTS)
        self.disagreements: deque[Disagreement] = deque(maxlen=_MAX_DISAGREEMENTS)
        self._next_replay_checkpoint = 0
        """The position at which a replay has made up for the cost of the last checkpoint."""
        self._witnessed_positions: set[int] = set()
        """The checkpoints of the backlog that a replay may not skip."""
        self._last_applied = 0
        """The position of the last entry that reached the machine."""
        self._results: dict[bytes, BoundedMap[bytes, Result]] = {}
        """The remembered results, by author and header, the oldest first."""

    def result_of(self, author: bytes, header: bytes) -> Result | None:
        return self._results[author].get(header) if author in self._results else None

    def disagreeing_authors(self) -> list[bytes]:
        """Return the authors whose newest digest differs. It iterates over copies, so any thread may call it."""
        differs = {
            author: digest != own.digest
            for own in self.checkpoints.copy()
            for author, digest in own.published.copy().items()
        }
        return sorted(author for author in differs if differs[author])

    def plan_checkpoints(self, backlog: Iterable[Entry], witnesses: Collection[bytes]) -> None:
        """Keep the replay from skipping each witness's last digest, and the last position that most have digested."""
        newest: dict[bytes, int] = {}
        authors: BoundedMap[int, set[bytes]] = BoundedMap(limit=_MAX_CHECKPOINTS)
        shared = 0
        for entry in backlog:
            if entry.header == DIGEST_TAG and entry.author in witnesses:
                position, _, version = _split_announcement(entry.data)
                if version == self.version:
                    newest[entry.author] = position
                    authors.put(position, {entry.author, *authors.get(position, ())})
                    if 2 * len(authors[position]) > len(witnesses):
                        shared = position
        self._witnessed_positions = {shared, *newest.values()}

    def advance(self, entry: Entry, cursor: Cursor, witnesses: Collection[bytes], end_position: int = 0) -> Result:
        """Apply the next entry, unless it is a repeat or the replicas' own. Raises MachineFailed or Diverged.

        ``end_position`` is the end of the backlog to which the entry belongs.
        """
        self.is_consistent, self.cursor = False, cursor
        kind, result = entry.header[:1], self.result_of(entry.author, entry.header)
        if entry.transfers or (result is None and kind not in (BARRIER_TAG, DIGEST_TAG)):
            result = self._apply(entry, end_position)
        elif kind == DIGEST_TAG:
            self._compare_digest(entry, witnesses)
        self.is_consistent = True
        return result or Result(b"", b"")

    def _apply(self, entry: Entry, end_position: int) -> Result:
        result = Result(fingerprint_of(entry.data, entry.transfers), self._call_machine("apply", entry))
        if entry.header[:1] == IDEMPOTENT_COMMAND_TAG:
            if entry.author not in self._results:
                self._results[entry.author] = BoundedMap(limit=MAX_KEYS_PER_AUTHOR)
            if entry.header not in self._results[entry.author]:
                self._results[entry.author].put(entry.header, result)
        # The ledger confirms positions. A count of commands could be false in a snapshot, and shift all checkpoints.
        before, self._last_applied = self._last_applied, entry.position
        is_due = before // self._checkpoint_every != entry.position // self._checkpoint_every
        # A digest covers the whole state, so taking each one would make the replay of a growing state quadratic.
        is_recent = end_position - entry.position < 2 * self._checkpoint_every + _DIGEST_DELAY_ENTRIES
        is_witnessed = entry.position in self._witnessed_positions
        if is_due and (is_recent or is_witnessed or entry.position >= self._next_replay_checkpoint):
            self._take_checkpoint(entry.position, result)
        return result

    def _take_checkpoint(self, position: int, result: Result) -> None:
        state = self._replicated_state(with_values=not self.version)
        # A migrated replica remembers the results of another version. The last one is always of this version.
        encoded = encode((state, result.value) if self.version else state)
        self.checkpoints.append(Checkpoint(position, sha256(encoded).digest(), {}, self.version))
        self._next_replay_checkpoint = position + len(encoded) // _DIGESTED_BYTES_PER_ENTRY

    def _call_machine(self, name: str, *arguments: object) -> bytes:
        return self._call(name, getattr(self._machine, name), *arguments)

    def _call(self, name: str, method: Callable[..., Any], *arguments: object) -> bytes:
        try:
            value = method(*arguments)
            if name != "restore" and not isinstance(value, bytes):
                raise TypeError(f"it returned {type(value).__name__}, not bytes")
        except (Exception, SystemExit) as error:
            if isinstance(error, SystemExit) and threading.current_thread() is threading.main_thread():
                raise  # It may come from a signal handler.
            self.is_consistent = False
            raise MachineFailed(
                f"the state machine's {name} failed at position {self.cursor.position:,}",
                why=f"{type(error).__name__}: {error}",
                hint="Fix it and start the replica again. It continues from its last saved state",
            ) from error
        return bytes(value) if name != "restore" else b""

    def _compare_digest(self, entry: Entry, witnesses: Collection[bytes]) -> None:
        if len(data := entry.data) not in (40, 48):
            return
        position, digest, version = _split_announcement(data)
        versions = self.witness_versions | {entry.author: version}
        self.witness_versions = {author: each for author, each in versions.items() if author in witnesses}
        own = next((each for each in reversed(self.checkpoints) if each.position == position), None)
        if own is None or version != self.version:
            return
        own.published.setdefault(entry.author, digest)
        if digest == own.digest:
            return
        if (disagreement := Disagreement(position, entry.author)) not in self.disagreements:
            self.disagreements.append(disagreement)
            sentence = "account %s has published another state at position %d than this replica's"
            logging.getLogger("p2pledger").warning(sentence, entry.author.hex(), position)
        votes = Counter(each for author, each in own.published.items() if author in witnesses)[digest]
        if 2 * votes > len(witnesses):
            raise Diverged(
                f"this replica's state at position {position:,} differs from that of the others",
                why=f"{votes} of {len(witnesses)} witnesses agree on a different state",
                hint="If the state machine has changed, pass a new version. Otherwise make it deterministic",
            )

    def _replicated_state(self, *, with_values: bool = True) -> Value:
        """Return the part of the state that is equal in all replicas."""
        results = [
            (author, *((header, each.fingerprint, each.value if with_values else b"") for header, each in own.items()))
            for author, own in self._results.items()
        ]
        return astuple(self.cursor), self._last_applied, results, self._call_machine("snapshot")

    def export(self) -> bytes:
        checkpoints = [(each.position, each.digest, [*each.published.items()]) for each in self.checkpoints]
        head = (_VERSIONED_FORMAT, self.version) if self.version else (_UNVERSIONED_FORMAT,)
        body = encode((*head, self._identity, checkpoints, self._replicated_state()))
        return body + sha256(body).digest()

    def snapshot_position(self, exported: bytes) -> int:
        """Return the position of an exported snapshot.

        Raises PeerFault for damaged bytes, and BadConfiguration for those of another channel, release or version.
        """
        return int(self._decode_snapshot(exported)[1][0][1])

    def restore(self, exported: bytes) -> None:
        checkpoints, (cursor, self._last_applied, results, snapshot), version = self._decode_snapshot(exported)
        self.cursor = Cursor(*cursor)
        self._results = {
            author: BoundedMap(((header, Result(*each)) for header, *each in own), limit=MAX_KEYS_PER_AUTHOR)
            for author, *own in results
        }
        if version == self.version:
            self.checkpoints.extend(Checkpoint(at, digest, dict(pairs), version) for at, digest, pairs in checkpoints)
        else:
            snapshot = self._call(f"migration from version {version}", self.migrations[version], snapshot)
        self._call_machine("restore", snapshot)

    def _decode_snapshot(self, exported: bytes) -> tuple[Any, Any, int]:
        body = exported[:-32]
        if sha256(body).digest() != exported[-32:]:
            raise PeerFault("it is damaged, or is not a replica's snapshot", code="bad_snapshot")
        try:
            values = decode(body, limit_bytes=len(body), what="snapshot")
            if isinstance(values, tuple) and values[:1] == (_UNVERSIONED_FORMAT,):
                values = (_VERSIONED_FORMAT, 0, *values[1:])
            fields = Fields(values, what="snapshot", count=5, version=_VERSIONED_FORMAT)
            version = fields.integer("version")
            if fields.binary("identity") != self._identity:
                raise PeerFault("it belongs to another channel or network")
        except PeerFault as fault:
            raise BadConfiguration("the snapshot cannot be used", why=str(fault), code="bad_snapshot") from None
        if version != self.version and version not in self.migrations:
            raise BadConfiguration(
                f"the snapshot is from version {version} of the state machine, and this is version {self.version}",
                hint=f"Use a snapshot of this version, or pass migrations={{{version}: function}}",
                code="other_version",
            )
        return fields.value(), fields.value(), version
