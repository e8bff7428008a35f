"""The pool of held batches: checked and waiting for a final block, or recently final.

A batch is validated against its bytes and the network's constants alone (``check_batches``), so all nodes reach the
same verdict. Each maker has a *lane* with a bounded number of bytes that are not yet final; further batches are
dropped, unless a certified block names them. In a public network, where anybody may be a maker, the makers outside the
genesis share four lanes. Final batches stay in memory for some heights, for peers that are a little behind; older ones
are read from the archive.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from typing import Final

from p2pledger import core
from p2pledger.primitives.chain.parameters import Parameters, limits_of
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import BATCH_SIGN_TAG
from p2pledger.primitives.keys import Keypair

_NON_GENESIS_LANES: Final = 4
"""The number of lanes that all makers outside the genesis share."""
_RECENT_HEIGHTS: Final = 64
_RECENT_BYTES: Final = 64 * 1024 * 1024
_SIGNATURE_HEAD: Final = b"\xc4\x40"
_SIGNATURE_TAIL_BYTES: Final = 66
"""A signed batch ends with its signature: 2 bytes of MessagePack head and 64 of signature."""

Sender = bytes | int
"""The owner of one fair share of a node's queues: a member with all its sessions, or else a single client."""


@dataclass(frozen=True, slots=True)
class ClientSegment:
    """The range ``start .. end`` of one of this node's batches, and the client that submitted those transactions."""

    client: int
    start: int
    end: int
    sender: Sender = field(default=b"", compare=False)
    is_urgent: bool = field(default=False, compare=False)
    """Whether the transactions skipped the mempool. They then fill the whole batch."""


@dataclass(slots=True)
class HeldBatch:
    """A checked batch. ``segments`` is empty for batches of other makers."""

    data: bytes
    columns: core.Columns
    received_ms: int
    received_height: int
    segments: tuple[ClientSegment, ...] = ()
    digest: bytes = field(init=False, repr=False, compare=False)
    size_bytes: int = field(init=False, repr=False, compare=False)
    _work: tuple[int, int] = field(default=(0, 0), init=False, repr=False, compare=False)
    _bytes_by_sender: Counter[Sender] | None = field(default=None, init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        self.digest, self.size_bytes = self.columns.digest, len(self.data)

    def bytes_by_sender(self) -> Counter[Sender]:
        """Return the bytes that each sender has in one of this node's batches. Do not modify the result."""
        if self._bytes_by_sender is None:
            self._bytes_by_sender, span = Counter(), self.columns.span
            for each in self.segments:
                self._bytes_by_sender[each.sender] += span(each.end - 1)[1] - span(each.start)[0]
        return self._bytes_by_sender

    @property
    def work(self) -> int:
        """The batch's work under the newest rules version."""
        return self.work_for_version(NEWEST_RULES)

    def work_for_version(self, rules_version: int) -> int:
        """Return the batch's work under a rules version. The last result is cached."""
        if self._work[0] != rules_version:
            self._work = rules_version, sum(self.columns.work(cost_tables(rules_version)))
        return self._work[1]


@dataclass(frozen=True, slots=True)
class BadBatch:
    """The reason why a whole batch is rejected: a stable code and a message."""

    code: str
    sentence: str
    epoch: int = 0
    """The epoch whose validators the verdict depends on; 0 if it depends on none."""


def peek_digest(data: bytes) -> bytes | None:
    """Return the digest of a signed batch without decoding it; None if its outer framing is malformed.

    This is enough to recognise a batch that is already held, but does not validate it. It hashes all of ``data``, so
    callers pass the result on.
    """
    if len(data) <= _SIGNATURE_TAIL_BYTES or data[:1] != b"\x92" or data[-_SIGNATURE_TAIL_BYTES:-64] != _SIGNATURE_HEAD:
        return None
    return core.batch_digest(memoryview(data)[1:-_SIGNATURE_TAIL_BYTES])


def scan_signed_batch(data: bytes, network_id: bytes, parameters: Parameters) -> core.Columns | None:
    """Scan a batch and verify its maker's signature; None if it is malformed or unsigned.

    That is enough to assign blame. Checking its transactions is a separate and costlier step.
    """
    if len(data) > parameters.max_batch_bytes:
        return None
    try:
        columns = core.scan_batch(data, network_id, limits_of(parameters))
    except core.MalformedBytes:
        return None
    message = BATCH_SIGN_TAG + columns.digest
    is_signed = core.verify_batch(columns.maker, columns.maker_signature, [message]) == b"\x01"
    return columns if is_signed else None


def make_batch(
    transactions: Sequence[bytes], network_id: bytes, parameters: Parameters, maker: Keypair, epoch: int, sequence: int
) -> core.Columns:
    """Return the columns of a new signed batch of checked transactions. Its bytes are hashed once."""
    batch = core.encode_batch(network_id, maker.public_key, epoch, sequence, transactions)
    digest = core.batch_digest(batch)
    data = b"".join((b"\x92", batch, _SIGNATURE_HEAD, maker.sign(BATCH_SIGN_TAG + digest)))
    return core.scan_batch(data, network_id, limits_of(parameters), digest)


def check_batches(
    datas: Sequence[bytes],
    network_id: bytes,
    parameters: Parameters,
    may_make: Callable[[bytes, int], bool],
    digests: Sequence[bytes | None] = (),
) -> list[core.Columns | BadBatch]:
    """Check the encoding, limits, network, maker and every signature of several batches, without side effects.

    All signatures are checked at once, since that is cheaper per signature. ``may_make`` says whether a key may make
    batches in an epoch. ``digests`` holds the ``peek_digest`` of each batch, if the caller has computed them.
    """
    return verify_batches(scan_batches(datas, network_id, parameters, may_make, digests))


def scan_batches(
    datas: Sequence[bytes],
    network_id: bytes,
    parameters: Parameters,
    may_make: Callable[[bytes, int], bool],
    digests: Sequence[bytes | None] = (),
) -> list[core.Columns | BadBatch]:
    """Check everything in these batches except their signatures. This is the first stage of ``check_batches``."""
    known = zip(datas, digests or [None] * len(datas), strict=True)
    return [_scan_batch(data, digest, network_id, parameters, may_make) for data, digest in known]


def verify_batches(results: Sequence[core.Columns | BadBatch]) -> list[core.Columns | BadBatch]:
    """Verify the signatures of the batches that passed ``scan_batches``, as the second stage of ``check_batches``."""
    verdicts = iter(core.verify_all([result for result in results if not isinstance(result, BadBatch)]))
    return [
        result if isinstance(result, BadBatch) else _apply_signature_verdict(result, next(verdicts))
        for result in results
    ]


def check_batch(
    data: bytes, network_id: bytes, parameters: Parameters, may_make: Callable[[bytes, int], bool]
) -> core.Columns | BadBatch:
    """Like ``check_batches``, for one batch."""
    return check_batches((data,), network_id, parameters, may_make)[0]


def _scan_batch(
    data: bytes, digest: bytes | None, network_id: bytes, parameters: Parameters, may_make: Callable[[bytes, int], bool]
) -> core.Columns | BadBatch:
    if len(data) > parameters.max_batch_bytes:
        return BadBatch("too_large", f"a batch of {len(data)} bytes exceeds the limit of {parameters.max_batch_bytes}")
    try:
        columns = core.scan_batch(data, network_id, limits_of(parameters), digest)
    except core.MalformedBytes as error:
        return BadBatch(error.code, f"a batch is malformed at byte {error.offset}: {error.code}")
    if not may_make(columns.maker, columns.epoch):
        sentence = f"key {columns.maker.hex()[:16]} is not allowed to make batches in epoch {columns.epoch}"
        return BadBatch("unknown_maker", sentence, columns.epoch)
    return columns


def _apply_signature_verdict(columns: core.Columns, verdict: core.Verdict) -> core.Columns | BadBatch:
    if verdict.valid:
        return columns
    bad = verdict.signature_flags.find(0)
    what = f"transaction signature {bad}" if verdict.maker else "the maker's signature"
    return BadBatch("bad_signature", f"{what} in a batch made by {columns.maker.hex()[:16]} is not valid")


@dataclass(slots=True)
class BatchPool:
    """The batches in memory: *open* (held, not final), in order of arrival, and *recent* (final)."""

    parameters: Parameters
    is_stranger: Callable[[bytes], bool] = lambda key: False
    """Whether a maker is outside the genesis. The lanes of such makers also have a joint limit."""
    strangers_bytes: int = 0
    open: dict[bytes, HeldBatch] = field(default_factory=dict)
    recent: dict[bytes, bytes] = field(default_factory=dict)
    open_bytes: int = 0
    _recent_bytes: int = 0
    _lanes: dict[bytes, int] = field(default_factory=dict)
    _recent_by_height: deque[tuple[int, tuple[bytes, ...]]] = field(default_factory=deque)
    later: set[bytes] = field(default_factory=set)
    """The digests of the open batches that contain an operation added after rules version 1."""
    doubtful: set[bytes] = field(default_factory=set)
    """The digests of open batches that a final block has ordered, or may have ordered before this node's snapshot.

    The node does not propose these batches.
    """

    def lane_bytes(self, maker: bytes) -> int:
        """Return the total size of this maker's batches that are held and not yet final."""
        return self._lanes.get(maker, 0)

    def has_room(self, maker: bytes, size_bytes: int, *, beyond_bytes: int = 0) -> bool:
        """Return whether a maker's lane has room for a batch. ``beyond_bytes`` raises the lane's limit."""
        most = self.parameters.lane_bytes + beyond_bytes
        if self._lanes.get(maker, 0) + size_bytes > most:
            return False
        return self.strangers_bytes + size_bytes <= _NON_GENESIS_LANES * most or not self.is_stranger(maker)

    def add(self, batch: HeldBatch) -> None:
        assert batch.digest not in self.open
        self.open[batch.digest] = batch
        self.open_bytes += batch.size_bytes
        if batch.columns.rules_version > FIRST_RULES:
            self.later.add(batch.digest)
        maker = batch.columns.maker
        self._lanes[maker] = self.lane_bytes(maker) + batch.size_bytes
        if self.is_stranger(maker):
            self.strangers_bytes += batch.size_bytes

    def batch_bytes(self, digest: bytes) -> bytes | None:
        """Return the signed bytes of an open or recently final batch; None if it is not in memory."""
        held = self.open.get(digest)
        return held.data if held is not None else self.recent.get(digest)

    def finalise(self, height: int, digests: tuple[bytes, ...]) -> list[HeldBatch]:
        """Remove the batches of a final, executed block from their lanes."""
        batches = [self._remove(digest) for digest in digests]
        new = {batch.digest: batch.data for batch in batches if batch.digest not in self.recent}
        self.recent |= new
        self._recent_bytes += sum(map(len, new.values()))
        self._recent_by_height.append((height, tuple(new)))
        while self._recent_by_height[0][0] + _RECENT_HEIGHTS < height or self._recent_bytes > _RECENT_BYTES:
            for digest in self._recent_by_height.popleft()[1]:
                self._recent_bytes -= len(self.recent.pop(digest))
            if not self._recent_by_height:
                break
        return batches

    def stale_digests(self, height: int, now_ms: int) -> Iterator[bytes]:
        """Yield the batches that have been unordered for long enough to be dropped, oldest first."""
        for digest, batch in self.open.items():
            if (
                batch.received_height + self.parameters.drop_after_heights > height
                or batch.received_ms + self.parameters.drop_after_ms > now_ms
            ):
                return
            yield digest

    def drop(self, digest: bytes) -> HeldBatch:
        return self._remove(digest)

    def _remove(self, digest: bytes) -> HeldBatch:
        batch = self.open.pop(digest)
        self.open_bytes -= batch.size_bytes
        self.later.discard(digest)
        self.doubtful.discard(digest)
        maker = batch.columns.maker
        self._lanes[maker] -= batch.size_bytes
        if not self._lanes[maker]:
            del self._lanes[maker]
        if self.is_stranger(maker):
            self.strangers_bytes -= batch.size_bytes
        return batch
