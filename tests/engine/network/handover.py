"""A real chain whose four founders have handed over to four other validators, and the means to forge parts of it."""

from copy import copy
from dataclasses import replace
from functools import cache
from types import SimpleNamespace

from p2pledger import core
from p2pledger.cluster.restart_choice import restart_after
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.finality import build_validator_proof
from p2pledger.engine.ledger.proofs import prove
from p2pledger.engine.ledger.snapshot import export_chunks
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.engine.network.effects import Disconnect
from p2pledger.engine.network.events import VALIDATOR, Identity, Received, SessionOpened, Started
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.storage.store import Store
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.parameters import Parameters, limits_of
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    FinalRecord,
    ValidatorProofRecord,
)
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.votes import Certificate, VoteKind, vote_message
from p2pledger.primitives.market.channels import OpenChannel
from tests.engine.network.changing_network import EPOCH_BLOCKS, ChangingNetwork
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, START_MS, MemoryDisk, genesis_of

GENESIS = replace(genesis_of(4, Parameters(epoch_blocks=EPOCH_BLOCKS)), rules=6).check()
FOUNDERS = GENESIS.validator_set
SUCCESSORS = Validators.of(2, [Validator(NODE_KEYS[at].public_key, 1, f"v{at}") for at in range(4, 8)])
HEIGHT = 4 * EPOCH_BLOCKS + 4
NOW_MS = START_MS + 60_000
_KEYS = {key.public_key: key for key in NODE_KEYS}


def certify(header, validators=None, signers=range(3)):
    """Return a finalisation, by default of the validators that the header names."""
    validators = validators or (FOUNDERS if header.validators_hash == FOUNDERS.hash else SUCCESSORS)
    subject = header.epoch, header.view, VoteKind.FINALISE, header.id
    message = vote_message(header.network_id, *subject)
    return Certificate(*subject, tuple((at, _KEYS[validators.members[at].key].sign(message)) for at in signers))


class History:
    """Executed blocks by height, with their certificates. ``later`` are the validators from epoch 2 on."""

    def __init__(self, first_blocks=(), batches=(), later=FOUNDERS):
        self.blocks, self.states, self.codes = [GENESIS.block], [genesis_state(GENESIS)], [b""]
        self.batches, self.certificates = dict(batches), {}
        roots = self.states[0].root(), core.merkle_root([])
        for height in range(1, HEIGHT + 1):
            block = first_blocks[height - 1] if height <= len(first_blocks) else self._empty_block(roots, later)
            limits = limits_of(GENESIS.parameters)
            columns = [core.scan_batch(self.batches[each], GENESIS.network_id, limits) for each in block.digests]
            outcome = execute_block(self.states[-1], columns, header=block.header, spec=Chainspec.of(GENESIS))
            roots = outcome.roots
            self.blocks.append(block)
            self.states.append(outcome.version)
            self.codes.append(outcome.codes)
            self.certificates[height] = certify(block.header)
        self.proofs = {epoch + 1: self.proof_at(epoch * EPOCH_BLOCKS + 1) for epoch in range(1, 5)}

    def _empty_block(self, roots, later):
        parent = self.blocks[-1].header
        epoch = parent.height // EPOCH_BLOCKS
        validators = FOUNDERS if epoch < 2 else later
        header = replace(
            parent,
            epoch=epoch,
            view=parent.view + 1,
            height=parent.height + 1,
            parent=parent.id,
            time_ms=parent.time_ms + 1,
            proposer=validators.members[validators.leader(parent.view + 1)].key,
            batches_root=core.merkle_root([]),
            parent_state_root=roots[0],
            parent_receipts_root=roots[1],
            validators_hash=validators.hash,
        )
        return Block(header, ())

    def copy(self):
        other = copy(self)
        other.blocks, other.certificates, other.proofs = list(self.blocks), dict(self.certificates), dict(self.proofs)
        return other

    def header(self, height):
        return self.blocks[height].header

    def proof_at(self, height):
        return build_validator_proof(self.states[height - 1], [self.header(height)], self.certificates[height])

    def records(self, last, first=1):
        records = []
        for height, block in enumerate(self.blocks[first : last + 1], first):
            records += [BatchRecord(digest, bytes(32), 0, self.batches[digest]) for digest in block.digests]
            records.append(BlockRecord(block.id, height, block.header.view, block.header.parent, block.encode()))
            if one := self.certificates.get(height):
                records.append(CertificateRecord(one.kind, one.epoch, one.view, block.id, one.encode()))
            records.append(FinalRecord(height, block.id))
        return records

    def proof_records(self, epochs):
        return [ValidatorProofRecord(epoch, self.proofs[epoch].encode()) for epoch in epochs]

    def answer(self, kind, *arguments):
        """Answer a query as a node with this history would."""
        match kind, arguments:
            case "current", ():
                return len(self.blocks) - 1, True
            case "block", (height,) if height < len(self.blocks):
                certificate = self.certificates.get(height)
                return self.blocks[height].encode(), certificate.encode() if certificate else b"", self.codes[height]
            case "turns", (first, _):
                return (tuple(proof.encode() for epoch, proof in self.proofs.items() if epoch >= first),)
            case "proofs", (rows,):
                height = len(self.blocks) - 2
                proofs = tuple(prove(self.states[height], *row) for row in rows)
                return height, proofs, self.blocks[-1].encode(), self.certificates[height + 1].encode()
            case "storage", ():
                return 1, len(self.blocks) - 1, ()
            case "snapshot", (height, cursor, skip):
                return b"".join(list(export_chunks(self.states[height]))[cursor + skip :][:1]), cursor + skip + 1
        raise RequestFailed(f"no answer to {kind}", code="unknown_height")


@cache
def _histories():
    network = ChangingNetwork(GENESIS)
    network.seat(4, 5, 6, 7)
    network.submit(0, network.transaction(OpenChannel(ACCOUNTS["A"], "orders")))
    while network.peers[0].node.final_height < 4:
        network.run(10)
    blocks = [Block.decode(network.disks[0].final_block(height)) for height in range(1, 5)]
    return History(blocks, network.disks[0].batches, SUCCESSORS), History()


def true_history():
    return _histories()[0].copy()


def forged_history():
    """Return a valid chain from the same genesis, in which the founders have never left."""
    return _histories()[1].copy()


def changed(header, **changes):
    header = replace(header, **changes)
    return header, certify(header)


CERTIFICATES = {
    "valid": changed,
    "retired signers": lambda header: (header, certify(header, FOUNDERS)),
    "retired set": lambda header: changed(header, validators_hash=FOUNDERS.hash),
    "retired epoch": lambda header: changed(header, epoch=1, validators_hash=FOUNDERS.hash),
    "validators hash": lambda header: changed(header, validators_hash=bytes(32)),
    "other epoch": lambda header: changed(header, epoch=header.epoch - 1),
    "other network": lambda header: changed(header, network_id=b"another!"),
    "other height": lambda header: (header, true_history().certificates[HEIGHT - 2]),
    "height gap": lambda header: changed(header, height=header.height + 1),
    "other parent": lambda header: changed(header, parent=bytes(32)),
    "too little weight": lambda header: (header, certify(header, signers=(0, 1))),
}


def offered(history):
    return tuple(block.header.encode() for block in history.blocks[-2:]), history.certificates[HEIGHT].encode()


def with_certificate(kind):
    """Return the true history, whose last two blocks rest on one of ``CERTIFICATES``."""
    history = true_history()
    header, history.certificates[HEIGHT] = CERTIFICATES[kind](history.header(HEIGHT))
    history.blocks[HEIGHT] = Block(header, ())
    del history.certificates[HEIGHT - 1]
    return history


def restarted_genesis(height, path=()):
    """Return the genesis with a restart after this block of the true history. It seats three of the successors."""
    history = true_history()
    above = history.header(height + 1)
    outcome = SimpleNamespace(
        version=history.states[height], state_root=above.parent_state_root, receipts_root=above.parent_receipts_root
    )
    return GENESIS.restarted(
        restart_after(GENESIS, path, history.header(height), outcome, SUCCESSORS.members[:3], bytes(32))
    )


def restarted_history(genesis):
    """Return the true history up to the restart of a genesis, and one block of its validators."""
    history, [restart] = true_history(), genesis.restarts
    header = restart.header
    with history.states[header.height - 1].branch() as branch:
        branch.put(Table.VALIDATORS, validators_key(header.epoch), ValidatorsRow(restart.validators.members).encode())
        state = branch.commit()
    child = replace(
        header, height=header.height + 1, view=header.view + 1, parent=header.id, parent_state_root=state.root()
    )
    history.states = [*history.states[: header.height], state]
    history.blocks[header.height :] = restart.blocks[-1], Block(child, ())
    del history.certificates[header.height]
    history.certificates[child.height] = certify(child, restart.validators)
    return history


class Source(NodeQueries):
    """A client whose node answers from a history."""

    genesis, trusted_header, times_restored, seen_height = GENESIS, None, 0, 0
    node = SimpleNamespace(name="source", node_key=b"source")

    def __init__(self, history):
        self.history, self.asked = history, []

    async def query(self, kind, *arguments):
        self.asked.append(kind)
        return self.history.answer(kind, *arguments)


class Sources:
    """The peers of a repair."""

    def __init__(self, **histories):
        self.histories, self.liars = histories, []

    def names(self):
        return list(self.histories)

    def query(self, name, kind, *arguments):
        return self.histories[name].answer(kind, *arguments)

    def report_invalid_answer(self, name, fault):
        self.liars.append(name)


def open_store(directory):
    return Store.open(directory, network_id=GENESIS.network_id, node_key=bytes(32), name="test", fresh=True)


def observer(history, height, genesis=GENESIS):
    """Return a started node that has executed a history up to a height, and has one peer."""
    disk = MemoryDisk()
    disk.write(history.records(height))
    peer = Peer(genesis, NODE_KEYS[9], name="observer", archive=disk, recovery=disk.recovery())
    peer.step(Started(), NOW_MS)
    peer.step(SessionOpened(1, Identity(peer.node.validators.members[0].key, VALIDATOR, "peer", 2)), NOW_MS)
    return peer


def receive(peer, message):
    return peer.step(Received(1, message.encode()), NOW_MS)


def disconnections(effects):
    return [effect.code for effect in effects if isinstance(effect, Disconnect)]
