"""Proves that a store needs no block below a snapshot, its *anchor*. Pruning and ``verify`` both rest on this.

    the genesis  ->  validator-set proofs  ->  a finalisation  ->  the header above the anchor  ->  the snapshot's root

Every failure is a PeerFault or DamagedStore that says which link is broken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, pairwise

from p2pledger import core
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.snapshot import verified_chunks
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.server.loop.pacing import iterate_with_pauses
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.snapshots import Snapshot, Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.records import CertificateRecord
from p2pledger.primitives.errors import PeerFault


def scan_stored_batch(genesis: Genesis, digest: bytes, data: bytes | None) -> core.Columns:
    """Scan a stored batch and check its digest. Raises PeerFault if it is missing, malformed or another batch."""
    try:
        columns = core.scan_batch(data or b"", genesis.network_id, limits_of(genesis.parameters))
    except core.MalformedBytes:
        raise PeerFault(f"batch {digest.hex()} is missing or malformed", code="bad_batch") from None
    if columns.digest != digest:
        raise PeerFault(f"a different batch is stored under {digest.hex()}", code="bad_batch")
    return columns


def check_receipts(batches: Sequence[core.Columns], codes: bytes, above: Header) -> None:
    """Verify the receipts against the root in the next header."""
    ids = b"".join(batch.ids for batch in batches)
    if 8 * len(codes) != len(ids) or core.receipts_root(ids, codes) != above.parent_receipts_root:
        raise PeerFault(
            f"the receipts of block {above.height - 1} do not match the certified header", code="bad_receipts"
        )


def final_block(store: Store, height: int) -> Block:
    data = store.final_block(height)
    if data is None:
        raise PeerFault(f"final block {height} is not stored", code="missing_block")
    return Block.decode(data)


def max_start_height(store: Store) -> int:
    """Return the greatest height from whose snapshot the node can start.

    The newest block qualifies only with its receipts.
    """
    height = store.final_height
    with suppress(DamagedStore):
        if not height or store.receipts(height) is not None:
            return height
    return height - 1


def check_blocks(
    genesis: Genesis, store: Store, first: int, last: int, pause: Callable[[], None] = lambda: None
) -> None:
    """Verify that the blocks from ``first`` to ``last`` are linked, and have their batches and certified receipts."""
    blocks = (final_block(store, height) for height in range(first, min(last + 1, store.final_height) + 1))
    for block, above in pairwise(chain(blocks, [None])):
        if block is None or block.height > last:
            break
        batches = [scan_stored_batch(genesis, digest, store.batch(digest)) for digest in block.digests]
        if above is not None:
            if above.header.parent != block.id:
                raise PeerFault(f"block {above.height} is not a child of the previous block", code="broken_chain")
            receipts = store.receipts(block.height)
            check_receipts(batches, b"" if receipts is None else receipts.codes, above.header)
        pause()


def stored_validator_proofs(store: Store, first: int, last: int) -> Iterator[ValidatorSetProof]:
    """Return the stored validator-set proofs of the epochs from ``first`` to ``last``."""
    for epoch in range(first, last + 1):
        data = store.validator_proof(epoch)
        if data is None:
            raise PeerFault(f"the proof of the validators of epoch {epoch} is not stored", code="no_turns")
        yield ValidatorSetProof.decode(data)


def headers_to_certificate(store: Store, height: int) -> tuple[tuple[bytes, ...], CertificateRecord]:
    """Return the headers from a height up to the first block with a finalisation, and that finalisation."""
    headers = []
    for stored in store.blocks(height, store.final_height):
        headers.append(Block.decode(stored.data).header.encode())
        if stored.certificate is not None:
            return tuple(headers), stored.certificate
    raise PeerFault(f"no finality certificate is stored for height {height} or above", code="no_certificate")


def _check_snapshot_header(
    store: Store, snapshots: Snapshots, height: int, validators: ValidatorChain | None, pause: Callable[[], None]
) -> Snapshot:
    """Return the snapshot at a height, after checking that it is intact and claims the root in the
    next, proved header.
    """
    above = final_block(store, height + 1).header
    if validators is not None:
        headers, certificate = headers_to_certificate(store, height + 1)
        for turn in iterate_with_pauses(stored_validator_proofs(store, validators.epoch + 1, certificate.epoch), pause):
            validators.add_proof(turn)
        validators.check_finality(headers, certificate.data)
    try:
        snapshot = snapshots.check(snapshots.path_of(height), pause)
    except DamagedStore as error:
        raise PeerFault(error.what, why=error.why, code="bad_snapshot") from None
    if (snapshot.block_id, snapshot.state_root) != (above.parent, above.parent_state_root):
        raise PeerFault(f"snapshot {height} does not match the state root in block {above.height}", code="wrong_root")
    return snapshot


def load_verified_state(
    store: Store, snapshots: Snapshots, height: int, validators: ValidatorChain | None
) -> core.Version:
    """Load and verify the snapshot at a height, and return its state.

    ``validators`` is None for engines without certificates.
    """
    snapshot = _check_snapshot_header(store, snapshots, height, validators, lambda: None)
    return StateStore.temporary(store.directory).load_snapshot(snapshot)


def verify_snapshot(
    store: Store, snapshots: Snapshots, height: int, validators: ValidatorChain | None, pause: Callable[[], None]
) -> None:
    """Verify a snapshot like ``load_verified_state``, without keeping its rows.

    ``pause`` is called between small steps.
    """
    snapshot = _check_snapshot_header(store, snapshots, height, validators, pause)
    for _ in verified_chunks(snapshot.rows(), root=snapshot.state_root):
        pause()
