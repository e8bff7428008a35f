"""Reads the final blocks of a node from another process, while the node writes them.

Each read is a short transaction of its own, so it delays neither commits nor checkpoints of the write-ahead log.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from p2pledger.engine.storage.batch_files import read_batch
from p2pledger.engine.storage.damage_reports import report_damage
from p2pledger.engine.storage.database import CHAIN, Connection
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.pruning import read_meta_number
from p2pledger.engine.storage.record_log import untransferred_entries
from p2pledger.engine.storage.tables import BLOCKS, CERTIFICATES, FINALS, validator_proof_key
from p2pledger.primitives.responses.storage import Pruned


class FinalBlockReader:
    """Reads the ``chain.db`` of a running node. Raises DamagedStore or StorageFailed if it is unreadable."""

    def __init__(self, directory: Path, network_id: bytes, node_key: bytes | None) -> None:
        self._directory = directory
        self._chain = Connection(directory, CHAIN, read_only=True)
        self._chain.check_owner(network_id, node_key)

    def close(self) -> None:
        self._chain.close()

    def newest_height(self) -> int:
        """Return the height of the newest final block; 0 if there is only the genesis."""
        row = self._chain.row("SELECT max(height) FROM finals")
        return 0 if row is None else row[0] or 0

    def newest_durable_height(self) -> int:
        """Like ``newest_height``, but including the record log, whose blocks are readable after the node's next
        transfer.
        """
        logged = max((entry.final_height for entry in untransferred_entries(self._directory, self._chain)), default=0)
        return max(logged, self.newest_height())

    def first_height(self) -> int:
        """Return the height of the oldest block that is kept."""
        return read_meta_number(self._chain, "base") or 1

    def anchor_height(self) -> int:
        """Return the height of the snapshot that replaces the pruned blocks; 0 in an archive."""
        return read_meta_number(self._chain, "anchor")

    def validator_proofs(self) -> list[bytes]:
        """Return the encoded validator-set proofs from epoch 2 on, up to the first that is missing."""
        found: list[bytes] = []
        while turn := self._chain.meta(validator_proof_key(len(found) + 2)):
            found.append(turn)
        return found

    def block_id(self, height: int) -> bytes | None:
        """Return the id of the final block at a height; None if that block is pruned or not final yet."""
        with self._report_damage_on_error(height):
            newest, row = self.newest_height(), self._chain.row(FINALS.select + "WHERE height = ?", (height,))
            if row is None and self.first_height() <= height <= newest:
                raise StorageFailed(f"final block {height} is not in the block log")
            return None if row is None else FINALS.verify_row(row)[1]

    def height_of(self, block: bytes) -> int | None:
        """Return the height of the final block with this id, or None."""
        row = self._chain.row(FINALS.select + "WHERE block = ?", (block,))
        return None if row is None else FINALS.verify_row(row)[0]

    def blocks_in_id_range(self, first: bytes, last: bytes, *, limit: int) -> list[tuple[int, bytes]]:
        """Return (height, identifier) of the final blocks whose identifiers lie in a closed range."""
        rows = self._chain.rows(FINALS.select + "WHERE block BETWEEN ? AND ? LIMIT ?", (first, last, limit))
        return [(height, block) for height, block, _ in map(FINALS.verify_row, rows)]

    def certificate(self, kind: int, block: bytes) -> bytes | None:
        """Return a block's certificate of this kind (a ``VoteKind``); None if none is stored."""
        row = self._chain.row(CERTIFICATES.select + "WHERE block = ? AND kind = ? LIMIT 1", (block, int(kind)))
        if row is not None and not CERTIFICATES.is_intact(row):
            report_damage(self._directory, self.height_of(block) or 0)
        return None if row is None else CERTIFICATES.verify_row(row)[4]

    def block(self, height: int) -> bytes:
        """Return the bytes of the final block at a height. Raises Pruned or StorageFailed if it is missing."""
        with self._report_damage_on_error(height):
            row = self._chain.row(BLOCKS.select + "WHERE id = (SELECT block FROM finals WHERE height = ?)", (height,))
            if row is None:
                if 0 < height < self.first_height():
                    raise Pruned(f"block {height}", self.first_height())
                raise StorageFailed(f"final block {height} is not in the block log")
            data: bytes = BLOCKS.verify_row(row)[4]
            return data

    def batch(self, digest: bytes) -> bytes:
        """Return a final block's signed batch by its digest. Raises Pruned or StorageFailed if it is missing."""
        with self._report_damage_on_error(digest):
            if (batch := read_batch(self._chain, digest)) is None:
                if self.anchor_height() and self._chain.row("SELECT 1 FROM pruned_batches WHERE digest = ?", (digest,)):
                    raise Pruned(f"batch {digest.hex()}", self.first_height())
                raise StorageFailed(f"batch {digest.hex()} of a final block is not in the block log")
            return batch.data

    @contextmanager
    def _report_damage_on_error(self, item: int | bytes) -> Iterator[None]:
        """Ask the node for a repair if the ``with`` block fails to read this height or batch."""
        try:
            yield
        except DamagedStore, StorageFailed:
            report_damage(self._directory, item)
            raise
