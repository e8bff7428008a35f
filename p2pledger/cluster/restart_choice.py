"""The survivors' reports, and the choice of the last block before a restart.

``primitives/chain/restarts.py`` says why this choice loses no final block. Nothing here reads a file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from itertools import takewhile
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.finality import check_segment, check_signatures, initial_header, require_child
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.rules_in_force import rules_version_after
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.engine.node.epochs import Epochs
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.restarts import MAX_PATH_BLOCKS, VIEWS_PER_RESTART, Restart, restart_commitment
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.codec import Fields, Value, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import RESTART_REPORT_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair, verify

_MAX_ITEMS: Final = 65_536
_Position = tuple[int, int]
"""A block's position in consensus: (epoch, view).

The view alone gives no order, because the views of an epoch's closing blocks are used again in the next epoch.
"""


@dataclass(frozen=True, slots=True)
class Report:
    """A stopped node's signed report of the blocks that it has finalised or voted to finalise.

    ``position`` is the highest epoch and view among them, and ``voted`` the block at that position. ``blocks`` begin
    with the node's *base*, its newest block that has its own finality certificate. ``batches`` are sent only to the
    restart's proposer, since they hold trades.
    """

    genesis_hash: bytes
    key: bytes
    name: str
    knows_votes: bool
    final_height: int
    position: _Position
    voted: bytes
    blocks: tuple[Block, ...]
    certificates: tuple[Certificate, ...]
    digests: tuple[bytes, ...]
    signature: bytes = b""
    batches: Mapping[bytes, bytes] = field(default_factory=dict, compare=False)

    def values(self) -> tuple[Value, ...]:
        blocks, certificates = (tuple(each.encode() for each in items) for items in (self.blocks, self.certificates))
        who = self.genesis_hash, self.key, self.name, int(self.knows_votes)
        return *who, self.final_height, *self.position, self.voted, blocks, certificates, self.digests, self.signature

    @property
    def message(self) -> bytes:
        return RESTART_REPORT_TAG + tagged_hash(RESTART_REPORT_TAG, encode(self.values()[:-1]))

    @classmethod
    def of(cls, values: object) -> Report:
        """Parse a restart report. Raises PeerFault unless it is well formed and correctly signed."""
        fields = Fields(values, what="report", count=12)
        report = cls(
            fields.binary("genesis", 32),
            fields.binary("key", 32),
            fields.text("name", most=64),
            bool(fields.integer("knows_votes", most=1)),
            fields.integer("final_height"),
            (fields.integer("epoch"), fields.integer("view")),
            fields.binary("voted", 32),
            tuple(map(Block.decode, fields.binaries("blocks", most=_MAX_ITEMS))),
            tuple(map(Certificate.decode, fields.binaries("certificates", most=_MAX_ITEMS))),
            fields.binaries("digests", 32, most=_MAX_ITEMS),
            fields.binary("signature", 64),
        )
        if not report.blocks or not report.name.isprintable() or any(block.seal for block in report.blocks):
            raise PeerFault("a restart report has no blocks, a sealed block, or an unprintable name", code="malformed")
        if not verify(report.key, report.signature, report.message):
            raise PeerFault(f"the report of {report.name} is not signed by its node key", code="bad_signature")
        return report


def report_of(genesis: Genesis, keypair: Keypair, name: str, archive: Archive, recovery: Recovery) -> Report:
    """Build and sign a node's restart report from its store. The node must never vote under this genesis again."""
    finals: list[Block] = []
    for height in range(recovery.final_height, -1, -1):
        data = archive.final_block(height) if height else genesis.block.encode()
        if data is None:
            break  # The node began with a snapshot.
        finals.append(Block.decode(data))
        if archive.finalisation(height) is not None or genesis.restart_at(height) is not None:
            break
    final, first_view = finals[0].header, len(genesis.restarts) * VIEWS_PER_RESTART
    epoch = Epochs(genesis).epoch_after(final.height)
    claims = [((final.epoch, final.view), final.id)] + [
        ((vote.epoch, vote.view), vote.block)
        for vote in map(Vote.decode, recovery.votes)
        if vote.kind is VoteKind.FINALISE and vote.epoch >= epoch and vote.view > first_view
    ]
    above = (block for block in map(Block.decode, recovery.blocks) if block.height > final.height)
    blocks = (*reversed(finals), *(block for block in above if block.header.view > first_view))
    stored = dict.fromkeys(filter(None, (archive.finalisation(finals[-1].height), *recovery.certificates)))
    certificates = (each for each in map(Certificate.decode, stored) if each.view > first_view)
    batches = {digest: data for block in blocks for digest in block.digests if (data := archive.batch(digest))}
    report = Report(
        genesis.hash,
        keypair.public_key,
        name,
        recovery.may_vote,
        final.height,
        *max(claims),
        blocks,
        tuple(each for each in certificates if each.kind is not VoteKind.NULLIFY),
        tuple(sorted(batches)),
        batches=batches,
    )
    return replace(report, signature=keypair.sign(report.message))


@dataclass(frozen=True, slots=True)
class Choice:
    """The blocks that a network restart keeps above its base block, oldest first.

    ``risks`` lists the reasons why a final block might still be lost. If it is empty, none can be.
    """

    path: tuple[Block, ...]
    risks: tuple[str, ...]


def path_between(base: bytes, tip: bytes, blocks: Mapping[bytes, Block]) -> list[Block] | None:
    """Return the blocks above ``base`` up to ``tip``, oldest first, or None if these blocks do not link them."""
    path: list[Block] = []
    while tip != base:
        if tip not in blocks or len(path) == MAX_PATH_BLOCKS:
            return None
        path.append(blocks[tip])
        tip = path[-1].header.parent
    return path[::-1]


def choose(genesis: Genesis, base: Header, reports: Sequence[Report], sets: Mapping[int, Validators]) -> Choice:
    """Choose the last block before a restart: the highest that a reporting node finalised or voted to finalise.

    Only blocks that the reports contain, with all their batches, can be chosen.

    ``sets`` has the validators of each epoch, starting with the epoch of ``base``. Raises PeerFault unless ``base`` is
    final.
    """
    blocks = {block.id: block for report in reports for block in report.blocks}
    held = {digest for report in reports for digest in report.digests}
    voted, first_view = {report.voted for report in reports}, len(genesis.restarts) * VIEWS_PER_RESTART
    reach, path = (base.epoch, base.view), list[Block]()
    finalised = reach
    is_base_final = base == initial_header(genesis)
    chain = ValidatorChain(genesis, [sets[epoch] for epoch in sorted(sets)], max(sets, default=0))
    for certificate in {certificate for report in reports for certificate in report.certificates}:
        is_final = certificate.kind is VoteKind.FINALISE
        if (
            certificate.epoch not in sets
            or certificate.view <= first_view
            or not (is_final or certificate.block in voted)
        ):
            continue
        linked = path_between(base.id, certificate.block, blocks) or []
        if not _is_certified(certificate, base, [block.header for block in linked], chain):
            continue
        if is_final:
            is_base_final |= certificate.block == base.id
            finalised = max(finalised, (certificate.epoch, certificate.view))
        whole = list(takewhile(lambda block: held.issuperset(block.digests), linked))
        if whole and (position := (whole[-1].header.epoch, whole[-1].header.view)) > reach:
            reach, path = position, whole
    if not is_base_final:
        hint = "Propose the restart from another surviving node"
        raise PeerFault(f"no restart report proves that block {base.height} is final", hint=hint, code="no_certificate")
    epochs = Epochs(genesis)
    path = [block for block in path if block.header.epoch == epochs.epoch_after(block.height - 1)]  # No closing blocks.
    last = path[-1].header if path else base
    risks = ["a later block is final, and no report links it with its batches"] if finalised > reach else []
    for epoch in sorted({epochs.epoch_after(last.height), *([last.epoch] if path else [])}):
        risks += _too_few(epoch, sets.get(epoch), reports, reach)
    return Choice(tuple(path), tuple(risks))


def _is_certified(certificate: Certificate, base: Header, linked: Sequence[Header], chain: ValidatorChain) -> bool:
    """Return whether a certificate is valid, with the headers that lead from ``base`` to its block, if any."""
    try:
        if linked:
            require_child(base, linked[0])
        if linked or certificate.block == base.id:
            check_segment(linked or [base], certificate, chain.genesis, chain, certificate.kind)
        else:
            check_signatures(certificate, chain.genesis.network_id, chain[certificate.epoch], chain)
    except PeerFault:
        return False
    return True


def _too_few(epoch: int, validators: Validators | None, reports: Sequence[Report], reach: _Position) -> list[str]:
    """Return a risk if an epoch's reporters have too little weight to block a quorum; otherwise an empty list."""
    if validators is None:
        return [f"the proposer's node does not know the validators of epoch {epoch}"]
    counted = {report.key for report in reports if report.knows_votes and report.position <= reach}
    weight = sum(seat.weight for seat in validators.members if seat.key in counted)
    needed = validators.total_weight - validators.quorum + 1
    if weight >= needed:
        return []
    sentence = f"the reports that count weigh {weight} of {validators.total_weight} in epoch {epoch}, not {needed}"
    for report in reports:
        if report.position > reach:
            sentence += f"; {report.name} is further than the chosen block, so try proposing there"
        elif not report.knows_votes and validators.signer_index(report.key) is not None:
            sentence += f"; {report.name} has lost its vote log"
    return [sentence]


def restart_after(
    genesis: Genesis,
    path: Sequence[Block],
    last: Header,
    outcome: Outcome,
    seats: Sequence[Validator],
    record_hash: bytes,
) -> Restart:
    """Return the unsigned restart that follows the block ``last``, whose execution result is ``outcome``.

    ``last`` is the final block of ``path``, or the base block if the path is empty.
    """
    validators = Validators.of(Epochs(genesis).epoch_after(last.height), seats)
    view = (len(genesis.restarts) + 1) * VIEWS_PER_RESTART
    header = Header(
        network_id=genesis.network_id,
        epoch=validators.epoch,
        view=view,
        height=last.height + 1,
        parent=last.id,
        time_ms=last.time_ms + 1,
        proposer=validators.members[validators.leader(view)].key,
        batches_root=core.merkle_root([]),
        parent_state_root=outcome.state_root,
        parent_receipts_root=outcome.receipts_root,
        validators_hash=validators.hash,
        protocol_version=rules_version_after(last, outcome.version, Chainspec.of(genesis)),
        proof=restart_commitment(genesis.hash, last.height - len(path), validators, record_hash),
    )
    return Restart((*path, Block(header, ())), validators, record_hash)
