"""The interface through which a node learns how much history its disk keeps (docs/operating/storage.md)."""

from __future__ import annotations

from p2pledger.engine.node.archive import Archive


class Retention:
    """The default retention: every block, but no snapshots or validator-set proofs. The server's archive extends it."""

    keeps_validator_proofs = False

    @property
    def first_height(self) -> int:
        """The height of the oldest block that is kept."""
        return 1

    @property
    def joined_height(self) -> int:
        """The height below which the node may not know every batch, after state sync or damage; otherwise 0."""
        return 0

    @property
    def proved_epoch(self) -> int:
        """The last epoch up to which no validator-set proof is missing."""
        return 1

    def is_pruned(self, digest: bytes) -> bool:
        """Return whether this batch belonged to a block that has been pruned."""
        return False

    def validator_proof(self, epoch: int) -> bytes | None:
        """Return the encoded validator-set proof of an epoch, or None."""
        return None

    def epoch_closing_proof(self, height: int) -> tuple[list[bytes], bytes] | None:
        """Return the closing blocks and the finalisation that ended an earlier epoch at this height, or None.

        Those of epoch 0 are kept only for a while, because no validator-set proof contains them.
        """
        return None

    def request_validator_proofs(self) -> None:
        """Note that a peer needs missing validator-set proofs, so that old blocks are replayed to rebuild them."""

    def snapshots(self) -> list[tuple[int, int]]:
        """Return (height, size in bytes) of each snapshot, newest first."""
        return []

    def snapshot_chunk(self, height: int, cursor: int, skip: int = 0) -> tuple[bytes, int] | None:
        """Return the chunk ``skip`` chunks after a cursor, and the next cursor, or None. It is thread-safe."""
        return None


def retention_of(archive: Archive) -> Retention:
    return archive if isinstance(archive, Retention) else Retention()
