"""Replays a node's store: validates and executes every final block, from the genesis on.

Each block must have the previous block as its only parent and come from an eligible producer. Its batches must be
present, match their digests and carry only valid signatures. The roots after execution must equal those in the next
header. Under simplex, the validators of an epoch are read from the state, and a quorum of them must have signed each
finalisation. Under the chain engines, the engine's rule validates producer, proof and seal.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.finality import check_segment
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.node.batch_makers import BatchMakers
from p2pledger.engine.node.batches import BadBatch, HeldBatch, check_batch
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.node.proposals import find_batches_fault
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.store.anchor import check_blocks, final_block, load_verified_state
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.oversight.verification.headers import BadHeader, check_header
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.errors import P2PLedgerError, PeerFault

_SIGNED_BY_VOTES = "simplex"


@dataclass(frozen=True, slots=True)
class Step:
    """A validated final block, with its parent's outcome and its own."""

    block: Block
    before: Outcome
    after: Outcome
    certificate: Certificate | None
    """The block's own finality certificate, if one is stored. Only Simplex has such certificates."""


def genesis_step(genesis: Genesis, states: StateStore | None = None) -> Step:
    """Return the step of the genesis block. Without ``states``, its state and all later ones stay in memory."""
    version = genesis_state(genesis) if states is None else states.adopt(genesis_state(genesis))
    outcome = Outcome.of_genesis(version)
    return Step(genesis.block, outcome, outcome, None)


def _anchor_step(genesis: Genesis, store: Store) -> Step:
    """Return the step of the snapshot at which a pruned store begins. Earlier blocks are checked by their hashes."""
    height = store.anchor_height
    if height == store.final_height:
        hint = "Let the node run until it has fetched the next block"
        raise PeerFault(f"no stored block certifies snapshot {height} yet", hint=hint, code="no_certificate")
    snapshots = Snapshots(store.directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
    validators = ValidatorChain(genesis) if genesis.engine == _SIGNED_BY_VOTES else None
    version = load_verified_state(store, snapshots, height, validators)
    check_blocks(genesis, store, store.first_height, height)
    above = final_block(store, height + 1).header
    outcome = Outcome(version, b"", b"", above.parent_state_root, above.parent_receipts_root)
    return Step(final_block(store, height), outcome, outcome, None)


def walk(genesis: Genesis, store: Store) -> Iterator[Step]:
    """Yield all final blocks from height 1, or from above a pruned store's anchor.

    Raises PeerFault for an invalid one.
    """
    if store.anchor_height:
        step = _anchor_step(genesis, store)
    else:
        step = genesis_step(genesis, StateStore.temporary(store.directory))
    makers, spec = BatchMakers(genesis, Epochs(genesis)), Chainspec.of(genesis)
    for stored in store.blocks(step.block.height + 1, store.load().height):
        where = f"block {stored.id.hex()} at height {stored.height}"
        parent, outcome = step.block, step.after
        try:
            block = Block.decode(stored.data)
            if block.id != stored.id or block.height != stored.height:
                raise PeerFault("the data stored for it has a different block identifier or height", code="bad_block")
            validators = check_header(genesis, spec, parent, outcome, block)
            columns = []
            for digest in block.digests:
                data = store.batch(digest)
                if data is None:
                    raise PeerFault(f"its batch {digest.hex()} is missing", code="missing_batch")
                checked = check_batch(
                    data, genesis.network_id, genesis.parameters, makers.make_authoriser(outcome.version, validators)
                )
                if isinstance(checked, BadBatch):
                    raise PeerFault(f"its batch {digest.hex()} is not valid: {checked.sentence}", code="bad_batch")
                if checked.digest != digest:
                    raise PeerFault(f"a different batch is stored under {digest.hex()}", code="bad_batch")
                columns.append(checked)
            why = find_batches_fault(block, outcome.version, [HeldBatch(each.data, each, 0, 0) for each in columns])
            if why == "rules_not_in_force":
                raise PeerFault("one of its batches uses a rules version that is not in force", code="bad_batch")
            if why:
                raise PeerFault(f"it exceeds the capacity in force: {why}", code="bad_block")
            certificate = None
            if stored.certificate is not None:
                certificate = Certificate.decode(stored.certificate.data)
                _check_finalisation(genesis, [block], certificate, validators)
        except P2PLedgerError as error:
            code = "bad_block" if isinstance(error, BadHeader) else error.code
            raise PeerFault(f"{where}: {error}", code=code) from None
        after = execute_block(outcome.version, columns, header=block.header, spec=spec)
        receipts = store.receipts(block.height)
        if receipts is not None and receipts.codes != after.codes:
            raise PeerFault(
                f"{where}: the stored receipts differ from the results of executing the block", code="bad_receipts"
            )
        step = Step(block, outcome, after, certificate)
        yield step


def closing_of(genesis: Genesis, store: Store, last: Step) -> tuple[tuple[Block, ...], Certificate] | None:
    """Return the closing blocks and the finality certificate that prove an epoch's last block.

    They are needed if that block has no certificate of its own. Returns None if none is stored. Raises PeerFault if a
    quorum has not signed the certificate.
    """
    epochs = Epochs(genesis)
    epoch = last.block.header.epoch
    if genesis.engine != _SIGNED_BY_VOTES or last.block.height != epochs.last_height(epoch):
        return None
    for record in store.load().certificates:
        if record.kind != VoteKind.FINALISE or record.epoch != epoch or record.view <= last.block.header.view:
            continue
        path: list[Block] = []
        stored = store.block(record.block)
        while stored is not None and stored.height > last.block.height:
            path.append(Block.decode(stored.data))
            stored = store.block(path[-1].header.parent)
        if path and path[-1].header.parent == last.block.id:
            certificate = Certificate.decode(record.data)
            _check_finalisation(
                genesis, [last.block, *reversed(path)], certificate, epochs.validators(last.before.version, epoch)
            )
            return tuple(reversed(path)), certificate
    return None


def _check_finalisation(
    genesis: Genesis, blocks: list[Block], certificate: Certificate, validators: Validators
) -> None:
    """Verify the certificate of blocks that are all of the validators' epoch."""
    try:
        sets = ValidatorChain(genesis, [validators], validators.epoch)
        check_segment([block.header for block in blocks], certificate, genesis, sets)
    except P2PLedgerError as error:
        raise PeerFault(
            "its finality certificate is not signed by a quorum for this block", why=error.what, code="bad_certificate"
        ) from None
