"""What the peer has asked to be stored it can read back at once, and the same from the disk afterwards."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from p2pledger import core
from p2pledger.engine.server.store.archive import StoreArchive, load_recovery
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    DeletionRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
)
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.hashing import ZERO_HASH

NETWORK, KEY = bytes(8), bytes(32)


def block_at(height: int, parent: bytes) -> Block:
    header = Header(
        network_id=NETWORK,
        epoch=0,
        view=height,
        height=height,
        parent=parent,
        time_ms=height,
        proposer=KEY,
        batches_root=core.merkle_root([]),
        parent_state_root=ZERO_HASH,
        parent_receipts_root=ZERO_HASH,
        validators_hash=ZERO_HASH,
        protocol_version=FIRST_RULES,
    )
    return Block(header, ())


FIRST = block_at(1, bytes(32))
SECOND = block_at(2, FIRST.id)
RECORDS: tuple[Record, ...] = (
    BlockRecord(FIRST.id, 1, 1, FIRST.header.parent, FIRST.encode()),
    FinalRecord(1, FIRST.id),
    ReceiptsRecord(1, FIRST.id, b"code"),
    CertificateRecord(int(VoteKind.NOTARISE), 0, 1, FIRST.id, b"a notarisation"),
    CertificateRecord(int(VoteKind.FINALISE), 0, 1, FIRST.id, b"a finalisation"),
    BlockRecord(SECOND.id, 2, 2, FIRST.id, SECOND.encode()),
)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    with Store.open(tmp_path, network_id=NETWORK, node_key=KEY, name="test", fresh=True) as store:
        yield store


def everything(archive: StoreArchive) -> list[object]:
    return [
        archive.block(FIRST.id),
        archive.block(SECOND.id),
        archive.final_block(1),
        archive.final_block(2),
        archive.finalisation(1),
        archive.finalisation(2),
        archive.receipts(1),
        archive.batch(bytes(32)),
    ]


def test_records_can_be_read_before_during_and_after_their_commit(store: Store) -> None:
    archive = StoreArchive(store)
    assert everything(archive) == [None] * 8
    archive.add_pending(RECORDS)
    held = everything(archive)
    assert held == [FIRST.encode(), SECOND.encode(), FIRST.encode(), None, b"a finalisation", None, b"code", None]
    store.commit(RECORDS)
    assert everything(archive) == held
    archive.mark_durable(RECORDS)
    assert everything(archive) == held
    store.commit([ReceiptsRecord(1, FIRST.id, b"more")])
    assert archive.receipts(1) == b"more", "nothing is held back any longer"


def test_a_finalisation_that_came_after_its_block_was_stored_is_found(store: Store) -> None:
    archive = StoreArchive(store)
    store.commit(RECORDS[:3])
    assert archive.finalisation(1) is None
    archive.add_pending(RECORDS[4:5])
    assert archive.finalisation(1) == b"a finalisation"


def test_a_record_that_was_handed_over_again_stays_until_its_own_commit(store: Store) -> None:
    archive = StoreArchive(store)
    again = ReceiptsRecord(1, FIRST.id, b"more")
    archive.add_pending(RECORDS[2:3])
    archive.add_pending([again])
    archive.mark_durable(RECORDS[2:3])
    assert archive.receipts(1) == b"more"
    archive.mark_durable([again])
    assert archive.receipts(1) is None


def test_deleted_records_are_hidden_at_once(store: Store) -> None:
    """A node that has dropped a batch must not take it for one that was ordered long ago when a block names it."""
    archive, digest = StoreArchive(store), bytes(32)
    held, forgotten = BatchRecord(digest, KEY, 1, b"a batch"), DeletionRecord((digest,), 0)
    archive.add_pending([held])
    store.commit([held])
    archive.mark_durable([held])
    assert archive.batch(digest) == b"a batch"
    archive.add_pending([forgotten])
    assert archive.batch(digest) is None
    archive.add_pending([held])
    assert archive.batch(digest) == b"a batch", "it came again"
    store.commit([forgotten, held])
    archive.mark_durable([forgotten])
    archive.mark_durable([held])
    assert archive.batch(digest) == b"a batch"


def test_recovery_comes_from_the_store(store: Store) -> None:
    store.commit(RECORDS)
    recovery = load_recovery(store)
    assert (recovery.final_height, recovery.final_block) == (1, FIRST.id)
    assert recovery.blocks == (SECOND.encode(),)
    assert b"a finalisation" in recovery.certificates
    assert recovery.may_vote
    assert recovery.state is None
