"""Repairs a store from its peers. Nothing that a peer sends is stored before it is verified against the own chain:

    part                    verified by
    block                   its identifier, which the entry of its height and that of its child both hold
    batch                   its digest in the block, and its maker's signature
    receipts, snapshot      their roots in the header above
    finalisation            the validators of its epoch
    validator-set proof     the validators of the epoch before, who may have retired; so also a stored block or snapshot

The functions here are synchronous, and read no clock. The query ``block_parts`` goes only to a peer that reports its
own copy as damaged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from p2pledger import core
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.finality import ValidatorSetProof, decode_header, is_closing
from p2pledger.engine.ledger.snapshot import verified_chunks
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.node.batches import scan_signed_batch
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.engine.server.store.anchor import check_receipts, max_start_height, scan_stored_batch
from p2pledger.engine.storage.damaged_rows import is_structural
from p2pledger.engine.storage.errors import DamagedStore, SnapshotFailed
from p2pledger.engine.storage.scratch import missing_mib
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
)
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError, PeerFault
from p2pledger.primitives.hashing import SEAL_TAG
from p2pledger.primitives.keys import verify
from p2pledger.primitives.responses.queries import BatchAnswer, BlockAnswer
from p2pledger.primitives.responses.storage import ChunkAnswer, StorageAnswer, TurnsAnswer

type _QueryPeer = Callable[..., tuple[Value, ...]]
_MAX_UNPROVED_BLOCKS: Final = 1_024
"""The most blocks of a peer that are searched for a finalisation."""
_MAX_CAUSES: Final = 8
_ALL_SNAPSHOTS: Final = 2**31


class Peers(Protocol):
    """The nodes that may have a good copy."""

    def names(self) -> list[str]:
        """Return the peers' names in the order in which to ask them."""
        ...

    def query(self, name: str, kind: str, *arguments: Value) -> tuple[Value, ...]:
        """Return the result of a query. Raises P2PLedgerError if none comes in time."""
        ...

    def report_invalid_answer(self, name: str, fault: PeerFault) -> None:
        """Record that a peer's answer failed verification."""
        ...


class NoGoodCopy(P2PLedgerError):
    """No peer has supplied a valid copy. ``why`` lists each peer's answer."""

    code = "no_good_copy"


def _read_if_intact[T](read: Callable[[], T]) -> T | None:
    """Return the read's result; None if its rows are damaged or contradict the chain.

    Damaged pages raise, since no row can be written there.
    """
    try:
        return read()
    except (DamagedStore, PeerFault) as error:
        if is_structural(error):
            raise
        return None


def _fetch_block(ask: _QueryPeer, height: int) -> BlockAnswer:
    """Fetch a block from a peer. The parts that the peer lacks are empty."""
    try:
        return decode_reply(BlockAnswer, "block", ask("block", height))
    except P2PLedgerError as error:
        if error.code != DamagedStore.code:
            raise
    return decode_reply(BlockAnswer, "block_parts", ask("block_parts", height))


def _require_part(part: bytes) -> bytes:
    if not part:
        raise P2PLedgerError("the peer has no undamaged copy")
    return part


def _block_record(block: Block) -> BlockRecord:
    return BlockRecord(block.id, block.height, block.header.view, block.header.parent, block.encode())


def _certificate_record(data: bytes) -> CertificateRecord:
    one = Certificate.decode(data)
    return CertificateRecord(one.kind, one.epoch, one.view, one.block, one.encode())


class Repairer:
    """Repairs one open store, from one thread. ``pause`` is called between the steps of long work, and may raise to end
    it.

    Each repair raises NoGoodCopy if a part stays damaged, and DamagedStore if the pages of ``chain.db`` are damaged.
    """

    def __init__(self, genesis: Genesis, store: Store, peers: Peers, pause: Callable[[], None] = lambda: None) -> None:
        self._genesis, self._store, self._peers, self._pause = genesis, store, peers, pause
        folder = store.directory / SNAPSHOTS_FOLDER
        self._snapshots = Snapshots(folder, network_id=genesis.network_id, keep=_ALL_SNAPSHOTS)
        self._validators: ValidatorChain | None = None
        self._start_height = 0
        """The height of the snapshot that a start will use, once it is verified."""
        self.changes = 0
        """The number of rows and files written or dropped."""

    def _fetch_from_any_peer[T](self, what: str, fetch: Callable[[_QueryPeer], T]) -> T:
        """Run ``fetch`` against each peer in turn, and return the first success. Raises NoGoodCopy if all fail."""
        causes = []
        for name in self._peers.names():
            try:
                return fetch(partial(self._peers.query, name))
            except NodeStopped, SnapshotFailed:
                raise  # The own disk has failed.
            except P2PLedgerError as error:
                if isinstance(error, PeerFault):
                    self._peers.report_invalid_answer(name, error)
                causes.append(f"{name}: {error.what[:200]}")
        why = "; ".join(causes[:_MAX_CAUSES]) or "this node knows no peer's address"
        raise NoGoodCopy(f"no peer has supplied {what}", why=why)

    def _replace(self, record: Record, height: int = 0) -> None:
        self._store.replace(record, height)
        self.changes += 1

    def repair(self, kind: str, item: int | bytes) -> None:
        """Repair a ``block`` by its height, a ``batch`` by its digest, or the ``turn`` of an epoch."""
        if isinstance(item, bytes):
            self._replace(self._fetch_batch(item)[0])
        elif kind == "turn":
            if (known := self._validators) is not None and known.epoch >= item:
                earlier = [each for each in known.changes[1:] if each.epoch < item]
                self._validators = ValidatorChain(self._genesis, earlier, item - 1)
            self.validators(item)
            if _read_if_intact(partial(self._stored_proof, item)) is None:
                raise NoGoodCopy(f"this node has no snapshot that could confirm the validators of epoch {item}")
        else:
            block = self._repair_block(item)
            try:
                self._repair_receipts(block, self._repair_batches(block))
            finally:
                self._repair_finalisation(block)

    # The parts of a block

    def _repair_block(self, height: int) -> Block:
        """Return a final block, repairing it if needed.

        If its entry is lost, its identifier comes from the later blocks.
        """
        store, top = self._store, height
        while store.final_id(top) is None and top < store.final_height:
            top += 1
        for each in range(top, height, -1):
            self._repair_block_by_id(each)
        return self._repair_block_by_id(height)

    def _repair_block_by_id(self, height: int) -> Block:
        store = self._store
        if (block_id := store.final_id(height)) is None:
            raise NoGoodCopy(f"the identifier of block {height} is lost")

        def verify_block(data: bytes) -> Block:
            block = self._verify_seal(data)
            if (block.id, block.height) != (block_id, height):
                raise PeerFault(f"the peer's block {height} is not the final block of that height", code="other_block")
            return block

        if block := _read_if_intact(lambda: verify_block(store.final_block(height) or b"")):
            return block
        block = _read_if_intact(lambda: verify_block(store.block_data(block_id) or b""))
        block = block or self._fetch_from_any_peer(
            f"block {height}", lambda ask: verify_block(_require_part(_fetch_block(ask, height).block))
        )
        self._replace(_block_record(block), height)
        return block

    def _verify_seal(self, data: bytes) -> Block:
        """Verify a block's seal, which its identifier does not cover."""
        block = Block.decode(data)
        if self._genesis.engine == "simplex":
            is_right = not block.seal
        else:
            is_right = bool(block.seal) and verify(block.header.proposer, block.seal, SEAL_TAG + block.id)
        if not is_right:
            raise PeerFault(f"the peer's block {block.height} has an invalid seal", code="bad_seal")
        return block

    def _repair_batches(self, block: Block) -> list[core.Columns]:
        batches, failure = [], None
        for digest in block.digests:
            try:
                if (columns := self._read_local_batch(digest)) is None:
                    record, columns = self._fetch_batch(digest)
                    self._replace(record, block.height)
                batches.append(columns)
            except NoGoodCopy as error:  # The others may have good copies.
                failure = error
            self._pause()
        if failure is not None:
            raise failure
        return batches

    def _read_local_batch(self, digest: bytes) -> core.Columns | None:
        return _read_if_intact(lambda: scan_stored_batch(self._genesis, digest, self._store.batch(digest)))

    def _fetch_batch(self, digest: bytes) -> tuple[BatchRecord, core.Columns]:
        def fetch(ask: _QueryPeer) -> tuple[BatchRecord, core.Columns]:
            data = decode_reply(BatchAnswer, "batch", ask("batch", digest)).batch
            columns = scan_signed_batch(data, self._genesis.network_id, self._genesis.parameters)
            if columns is None or columns.digest != digest:
                raise PeerFault(
                    f"the peer sent a different or unsigned batch for digest {digest.hex()}", code="bad_batch"
                )
            return BatchRecord(digest, columns.maker, columns.sequence, data), columns

        return self._fetch_from_any_peer(f"batch {digest.hex()}", fetch)

    def _repair_receipts(self, block: Block, batches: list[core.Columns]) -> None:
        """Repair a block's receipts. Those of the newest block can be verified only when the next one is final."""
        height, codes = block.height, b""
        stored = _read_if_intact(partial(self._store.receipts, height))
        if any(batch.count for batch in batches):
            if height >= self._store.final_height:
                return
            above = self._repair_block(height + 1).header

            def verify_receipts(data: bytes) -> bytes:
                check_receipts(batches, data, above)
                return data

            own = None if stored is None else _read_if_intact(partial(verify_receipts, stored.codes))
            what = f"the receipts of block {height}"
            codes = own or self._fetch_from_any_peer(
                what, lambda ask: verify_receipts(_require_part(_fetch_block(ask, height).codes))
            )
        if stored is None or stored.codes != codes:
            self._replace(ReceiptsRecord(height, block.id, codes), height)

    def _repair_finalisation(self, block: Block) -> None:
        """Repair a block's finalisation certificate, or delete it if no peer has a copy.

        Nodes keep the certificates of different blocks, and a later block's certificate also proves this one final.
        """
        store, header = self._store, block.header
        if _read_if_intact(lambda: [store.certificate(VoteKind.FINALISE, block=block.id)]):
            return
        validators, answers = self.validators(header.epoch), []

        def fetch(ask: _QueryPeer) -> bytes:
            answers.append(data := _fetch_block(ask, block.height).finalisation)
            validators.check_finality([header.encode()], _require_part(data))
            return data

        try:
            self._replace(
                _certificate_record(self._fetch_from_any_peer(f"the finalisation of {block.height}", fetch)),
                block.height,
            )
        except NoGoodCopy:
            if b"" not in answers or block.height >= store.final_height:
                raise
            store.drop_finalisation(block.id)
            self.changes += 1

    def validators(self, epoch: int) -> ValidatorChain:
        """Return the validators up to an epoch, by their proofs. Damaged and missing proofs are repaired."""
        chain = self._validators = self._validators or ValidatorChain(self._genesis)

        def add_stored_proof() -> bool:
            chain.add_proof(self._stored_proof(chain.epoch + 1))
            return True

        while chain.epoch < epoch:
            if not _read_if_intact(add_stored_proof):
                self._repair_validator_proofs(chain)
            self._pause()
        return chain

    def _repair_validator_proofs(self, chain: ValidatorChain) -> None:
        """Extend ``chain`` by a peer's proofs, and store them if all are confirmed.

        Without blocks or a snapshot, only the last set of a run is confirmed. That suffices to fetch a snapshot.
        """
        is_pruned = self._store.first_height > chain.epoch * self._genesis.parameters.epoch_blocks + 1
        snapshot_height = self._usable_snapshot_height() if is_pruned else 0
        what = f"the validator-set proof of epoch {chain.epoch + 1}"
        proofs = self._fetch_from_any_peer(what, partial(self._fetch_validator_proofs, chain, snapshot_height))
        for proof in proofs:
            chain.add_proof(proof)
            if snapshot_height or not is_pruned or len(proofs) == 1:
                self._replace(ValidatorProofRecord(chain.epoch, proof.encode()))

    def _stored_proof(self, epoch: int) -> ValidatorSetProof:
        return ValidatorSetProof.decode(self._store.validator_proof(epoch) or b"")

    def _fetch_validator_proofs(
        self, chain: ValidatorChain, snapshot_height: int, ask: _QueryPeer
    ) -> list[ValidatorSetProof]:
        """Fetch the proofs that follow ``chain``, up to the first that the store confirms."""
        trial, proofs = chain.copy(), list[ValidatorSetProof]()
        while not proofs or not self._is_confirmed(proofs[-1], trial):
            answer = decode_reply(TurnsAnswer, "turns", ask("turns", trial.epoch + 1, 0))
            proofs.append(ValidatorSetProof.decode(answer.turns[0]))
            trial.add_proof(proofs[-1])
            self._pause()
        if snapshot_height:
            snapshot = self._snapshots.check(self._snapshots.path_of(snapshot_height), self._pause)
            last_fixed_epoch = snapshot_height // self._genesis.parameters.epoch_blocks + 1
            epochs = range(chain.epoch + 1, min(trial.epoch, last_fixed_epoch) + 1)
            for _ in trial.confirm_by_snapshot(epochs, snapshot.rows(), snapshot_height):
                self._pause()
        return proofs

    def _is_confirmed(self, proof: ValidatorSetProof, chain: ValidatorChain) -> bool:
        """Return whether the store confirms the last proof of ``chain``. Raises PeerFault if it contradicts it."""
        store = self._store
        if not proof.headers:
            return True  # A restart in the genesis names these validators.
        header = decode_header(proof.headers[0])
        if header.height <= store.final_height and (own := store.final_id(header.height)):
            if own != header.id:
                raise PeerFault(f"a validator-set proof has a rival of block {header.height}", code="untrusted_chain")
            return True
        if store.final_height <= chain.epoch * self._genesis.parameters.epoch_blocks:
            return True  # The store has no block of later validators than the signers.
        if stored := _read_if_intact(partial(self._stored_header_of, chain.epoch)):
            chain.require_validators_of(stored)
        return stored is not None

    def _stored_header_of(self, epoch: int) -> Header | None:
        """Return the header of an epoch's first stored block, or else that in the next epoch's proof.

        A later block may have the validators of a restart.
        """
        epoch_blocks = self._genesis.parameters.epoch_blocks
        height = max(self._store.first_height, epoch * epoch_blocks + 1)
        if height <= (epoch + 1) * epoch_blocks:
            return self._repair_block(height).header
        return next(map(decode_header, self._stored_proof(epoch + 1).headers), None)

    # At the start

    def prepare_start(self) -> None:
        """Repair the data that a start reads: a snapshot, the later blocks and their batches, and the non-final rows.

        Where one of those blocks has no good copy, or no snapshot is left, a peer's snapshot is used instead.
        """
        store = self._store
        start = self._start_height = self._start_height or self._usable_snapshot_height()
        height = store.final_height
        try:
            if not start and store.first_height > 1:
                height = store.first_height
                raise NoGoodCopy("no usable snapshot is left")
            while height > max(0, min(start, store.final_height - 1)):
                self._repair_batches(self._repair_block(height))
                height -= 1
        except NoGoodCopy as lack:
            if self._genesis.engine != "simplex":
                raise
            try:
                self._fetch_from_any_peer(
                    f"a snapshot of height {height} or later", partial(self._fetch_snapshot, height)
                )
            except NoGoodCopy as other:
                raise NoGoodCopy(f"{lack}. Also, {other}") from None
            self._start_height = 0
            return self.prepare_start()
        if store.final_height:
            with suppress(NoGoodCopy):
                self.repair("block", store.final_height)
        self.changes += store.drop_damaged_tail()
        return None

    def _usable_snapshot_height(self) -> int:
        """Return the height of the newest snapshot that is whole and on this chain; 0 if there is none."""
        store, snapshots = self._store, self._snapshots
        for height in snapshots.heights():
            if store.first_height <= height <= max_start_height(store):
                try:
                    snapshot = snapshots.check(snapshots.path_of(height), self._pause)
                    for _ in verified_chunks(snapshot.rows(), root=snapshot.state_root):
                        self._pause()
                except DamagedStore, PeerFault:
                    continue
                if store.final_id(height) is None:
                    with suppress(NoGoodCopy):
                        self._repair_block(height + 1)
                if store.final_id(height) == snapshot.block_id:
                    return height
        return 0

    def _fetch_snapshot(self, min_height: int, ask: _QueryPeer) -> None:
        """Fetch a peer's snapshot, preferring the lowest, which needs the fewest further blocks."""
        offers = decode_reply(StorageAnswer, "storage", ask("storage")).snapshots
        height, size_bytes = min((offer for offer in offers if min_height <= offer[0] < 2**62), default=(0, 0))
        if not height:
            raise P2PLedgerError("the peer offers no suitable snapshot")
        if missing_mib(self._store.directory, 2 * size_bytes):
            raise P2PLedgerError(
                f"the peer's snapshot of {size_bytes:,} bytes needs more than half of this node's free disk space"
            )
        own_height = self._store.final_height
        while self._store.final_height <= height:
            self._extend_chain(ask)
        for added in range(own_height + 1, self._store.final_height):
            with suppress(NoGoodCopy):
                self.repair("block", added)
        above = self._repair_block(height + 1).header

        def chunks() -> Iterator[bytes]:
            cursor, got_bytes = 0, 0
            while (answer := decode_reply(ChunkAnswer, "snapshot", ask("snapshot", height, cursor))).chunk:
                cursor, got_bytes = answer.cursor, got_bytes + len(answer.chunk)
                if got_bytes > size_bytes:
                    raise PeerFault(
                        f"the peer's snapshot is longer than the {size_bytes} bytes it offered", code="too_large"
                    )
                yield answer.chunk

        root = above.parent_state_root
        self._snapshots.write(height, above.parent, root, verified_chunks(chunks(), root=root))
        self.changes += 1

    def _extend_chain(self, ask: _QueryPeer) -> None:
        """Store a peer's next final blocks, up to one with a finalisation, without their receipts."""
        store, blocks, finalisation = self._store, list[Block](), b""
        first = store.final_height + 1
        while not finalisation:
            if len(blocks) == _MAX_UNPROVED_BLOCKS:
                raise P2PLedgerError(f"the peer has no finality certificate above height {first}")
            answer = _fetch_block(ask, first + len(blocks))
            blocks.append(self._verify_seal(_require_part(answer.block)))
            finalisation = answer.finalisation
        if (blocks[0].header.parent, blocks[0].height) != (store.final_id(first - 1), first):
            raise PeerFault(f"the peer's block {first} is not a child of this node's newest block", code="broken_chain")
        epoch_blocks = self._genesis.parameters.epoch_blocks
        if any(is_closing(block.header, self._genesis) for block in blocks):
            raise PeerFault("the peer offers a closing block, which is not part of the chain", code="closing_block")
        epoch = min(blocks[-1].header.epoch, (first + len(blocks)) // epoch_blocks)
        self.validators(epoch).check_finality([block.header.encode() for block in blocks], finalisation)
        store.commit([_certificate_record(finalisation)])
        for block in blocks:
            batches = [self._fetch_batch(digest)[0] for digest in block.digests]
            store.commit([*batches, _block_record(block), FinalRecord(block.height, block.id)])
            self.changes += 1
