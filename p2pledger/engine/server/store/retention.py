"""The server's archive as pruning and state sync need it: its first height, validator-set proofs and snapshots."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import IO, Final

import trio

from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.snapshot import MAX_CHUNK_BYTES
from p2pledger.engine.node.archive import Damaged
from p2pledger.engine.node.retention import Retention
from p2pledger.engine.server.store.archive import StoreArchive
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.snapshots import Snapshots, chunk_at
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.codec import decode_trusted

_MAX_OPEN_SNAPSHOTS: Final = 2
_IDLE_S: Final = 30.0


class RetainingArchive(StoreArchive, Retention):
    """The server's archive, with retention. A snapshot stays open during a download, so replacing its file does no
    harm.

    ``report_damage`` gets the kind of any damage and its height, epoch or digest. A damaged read raises ``Damaged`` if
    None would be a wrong answer, and otherwise returns None.
    """

    keeps_validator_proofs = True

    def __init__(self, store: Store, snapshots: Snapshots) -> None:
        super().__init__(store)
        self._snapshots = snapshots
        self._read_lock = threading.Lock()
        self._open_snapshots: BoundedMap[int, tuple[IO[bytes], float]] = BoundedMap(limit=_MAX_OPEN_SNAPSHOTS)
        self.validator_proofs_requested = trio.Event()
        self.report_damage: Callable[[str, int | bytes], None] = lambda kind, item: None

    def _read[T](self, read: Callable[[], T], kind: str, item: int | bytes) -> T:
        try:
            return read()
        except (DamagedStore, StorageFailed) as error:
            raise self._on_damage(kind, item) from error

    def _on_damage(self, kind: str, item: int | bytes) -> Damaged:
        self.report_damage(kind, item)
        name = f"{kind} {item.hex() if isinstance(item, bytes) else item}"
        hint = "The node fetches a good copy from its peers: ask again, or ask another node"
        return Damaged(f"{name} is damaged on this node's disk", hint=hint)

    def _read_retained(self, read: Callable[[int], bytes | None], height: int) -> bytes | None:
        """Read a part that every kept block has."""
        data = self._read(partial(read, height), "block", height)
        if data is None and self._read(partial(self._store.retains_height, height), "block", height):
            raise self._on_damage("block", height)
        return data

    def _read_or_none[T](self, read: Callable[[], T], kind: str, item: int | bytes) -> T | None:
        with suppress(Damaged):
            return self._read(read, kind, item)
        return None

    def batch(self, digest: bytes) -> bytes | None:
        try:
            return super().batch(digest)
        except (DamagedStore, StorageFailed) as error:
            raise self._on_damage("batch", digest) from error

    def final_block(self, height: int) -> bytes | None:
        return self._read_retained(super().final_block, height)

    def receipts(self, height: int) -> bytes | None:
        return self._read_retained(super().receipts, height)

    def block(self, block_id: bytes) -> bytes | None:
        return self._read_or_none(partial(super().block, block_id), "block", block_id)

    def finalisation(self, height: int) -> bytes | None:
        return self._read_or_none(partial(super().finalisation, height), "block", height)

    @property
    def first_height(self) -> int:
        return self._store.first_height

    @property
    def joined_height(self) -> int:
        return self._store.joined_height

    @property
    def proved_epoch(self) -> int:
        return self._store.proved_epoch()

    def is_pruned(self, digest: bytes) -> bool:
        if not self._store.anchor_height:
            return False
        return bool(self._read_or_none(partial(self._store.is_pruned, digest), "batch", digest))

    def validator_proof(self, epoch: int) -> bytes | None:
        return self._get_pending("turn", epoch) or self._read_or_none(
            partial(self._store.validator_proof, epoch), "turn", epoch
        )

    def epoch_closing_proof(self, height: int) -> tuple[list[bytes], bytes] | None:
        return self._read_or_none(partial(self._read_closing_proof, height), "block", height)

    def _read_closing_proof(self, height: int) -> tuple[list[bytes], bytes] | None:
        last = self._store.block_at(height)
        if last is None:
            return None
        header = Block.decode(last.data).header
        certificate = self._store.finalisation_after(header.epoch, header.view)
        if certificate is None:
            return self._rebuild_closing_proof(header)
        blocks, wanted = list[bytes](), certificate.block
        while (stored := self._store.block(wanted)) is not None and stored.height > height:
            blocks.append(stored.data)
            wanted = Block.decode(stored.data).header.parent
        return (blocks[::-1], certificate.data) if wanted == last.id else self._rebuild_closing_proof(header)

    def _rebuild_closing_proof(self, last: Header) -> tuple[list[bytes], bytes] | None:
        """Rebuild an epoch's closing blocks from the headers in its validator-set proof.

        The blocks themselves have been deleted, but they had no batches, so their headers are enough.
        """
        data = self.validator_proof(last.epoch + 1)
        if data is None:
            return None
        turn = ValidatorSetProof.decode(data)
        headers = [Header.of(decode_trusted(one, what="header")) for one in turn.headers]
        blocks = [Block(header, ()).encode() for header in headers if header.height > last.height]
        return (blocks, turn.certificate) if blocks else None

    def request_validator_proofs(self) -> None:
        self.validator_proofs_requested.set()

    def snapshots(self) -> list[tuple[int, int]]:
        found = []
        for height in self._snapshots.heights():
            with suppress(OSError):  # A newer one has just replaced it.
                found.append((height, self._snapshots.path_of(height).stat().st_size))
        return found

    def snapshot_chunk(self, height: int, cursor: int, skip: int = 0) -> tuple[bytes, int] | None:
        path = self._snapshots.path_of(height)
        with self._read_lock, suppress(OSError, DamagedStore):  # Not reported: the cursor may be wrong.
            file = self._open_snapshots.pop(height)[0] if height in self._open_snapshots else path.open("rb")
            if evicted := self._open_snapshots.put(height, (file, monotonic())):
                _, (oldest_file, _) = evicted
                oldest_file.close()
            return chunk_at(file, path, cursor, most_bytes=MAX_CHUNK_BYTES, skip=skip)
        return None

    def close_snapshots(self, idle_s: float = _IDLE_S) -> None:
        """Close the snapshots that have not been read for ``idle_s``."""
        with self._read_lock:
            for height, (_, read_s) in list(self._open_snapshots.items()):
                if monotonic() - read_s >= idle_s:
                    self._open_snapshots.pop(height)[0].close()
