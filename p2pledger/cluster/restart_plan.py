"""The restart file that members sign and accept: how it is made from reports, and how each signer checks it.

    plan   = [1, genesis hash, restart, bytes(record)]
    record = [bytes(base), [report, ...], [[epoch, bytes(row of VALIDATORS)], ...], [[name, policy], ...],
              [contact, ...]]

The restart block commits to the record. The file holds no transaction and no secret.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from p2pledger.cluster.restart_choice import Choice, Report, choose, path_between, restart_after
from p2pledger.engine.directory.contacts import Contact
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import ValidatorsRow
from p2pledger.engine.node.archive import Archive
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.server.store.anchor import scan_stored_batch
from p2pledger.market.execution.restarts import members_of, require_approved, require_seatable
from p2pledger.market.execution.transition import execute_block
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.hashing import RESTART_TAG, tagged_hash
from p2pledger.primitives.policies import Policy

MAX_PLAN_BYTES: Final = 48 * 2**20
_MAX_NAMES: Final = 40
_MAX_REPORTS: Final = 2_048
_MAX_MEMBERS: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class Record:
    """The evidence on which a restart is based.

    ``sets`` has the old validators by epoch, and ``contacts`` the new ones' addresses.
    """

    base: Block
    reports: tuple[Report, ...]
    sets: Mapping[int, Validators]
    members: Mapping[str, Policy]
    contacts: tuple[Contact, ...]

    def encode(self) -> bytes:
        sets = [(epoch, ValidatorsRow(each.members).encode()) for epoch, each in self.sets.items()]
        members = [(name, policy.values()) for name, policy in self.members.items()]
        contacts = [replace(contact, time_ms=0, signature=bytes(64)).values() for contact in self.contacts]
        return encode((self.base.encode(), [report.values() for report in self.reports], sets, members, contacts))

    @property
    def hash(self) -> bytes:
        return tagged_hash(RESTART_TAG, self.encode())

    @classmethod
    def of(cls, values: object) -> Record:
        fields, sets, members = Fields(values, what="record", count=5), {}, {}
        base = Block.decode(fields.binary("base"))
        reports = tuple(map(Report.of, fields.array("reports", most=_MAX_REPORTS)))
        for row in fields.array("sets", most=_MAX_REPORTS):
            entry = Fields(row, what="validator set", count=2)
            epoch = entry.integer("epoch")
            sets[epoch] = ValidatorsRow.decode(entry.binary("seats")).validators(epoch)
        for row in fields.array("members", most=_MAX_MEMBERS):
            entry = Fields(row, what="member", count=2)
            name = entry.text("name", most=200)
            members[name] = Policy.decode(entry.array("policy", most=3))
        contacts = (replace(Contact.decode(row), signature=b"") for row in fields.array("contacts", most=_MAX_REPORTS))
        return cls(base, reports, sets, members, tuple(contacts))


@dataclass(frozen=True, slots=True)
class Plan:
    """A proposed restart of the network whose genesis has ``genesis_hash``, with the evidence for it."""

    genesis_hash: bytes
    restart: Restart
    record: Record

    @property
    def new_hash(self) -> bytes:
        """The genesis hash after this restart is accepted."""
        return self.restart.genesis_hash

    def encode(self) -> bytes:
        return encode((1, self.genesis_hash, self.restart.values(), self.record.encode()))

    @classmethod
    def decode(cls, data: bytes) -> Plan:
        """Decode a restart file. Raises PeerFault or BadConfiguration if it is invalid."""
        fields = Fields(decode(data, limit_bytes=MAX_PLAN_BYTES, what="restart"), what="restart", count=4, version=1)
        genesis_hash, restart = fields.binary("genesis", 32), Restart.of(fields.value())
        record = Record.of(decode(fields.binary("record"), limit_bytes=MAX_PLAN_BYTES, what="record"))
        if record.hash != restart.record_hash or not restart.commits_to(genesis_hash):
            raise PeerFault("it was changed after it was proposed", code="bad_restart")
        return cls(genesis_hash, restart, record)

    def check(self, genesis: Genesis) -> Choice:
        """Verify that the plan's last block and addresses follow from its reports. No running node is needed.

        Raises PeerFault ``bad_restart`` if they do not.
        """
        record, restart = self.record, self.restart
        genesis.restarted(restart)
        _require_reports_of(genesis, record.reports)
        choice = choose(genesis, record.base.header, record.reports, record.sets)
        if choice.path != restart.blocks[:-1] or restart.blocks[0].header.parent != record.base.id:
            raise PeerFault(
                "the blocks that the restart file keeps do not follow from the reports in it", code="bad_restart"
            )
        seats = {(seat.key, seat.name) for seat in restart.validators.members}
        if {(contact.key, contact.name) for contact in record.contacts} != seats:
            raise PeerFault("the addresses in the restart file do not match the new validators", code="bad_restart")
        return choice

    def require_approved(self, genesis: Genesis) -> None:
        """Raise PeerFault ``too_few_approvals`` unless enough of the members that the file names have signed."""
        seated = self.record.sets.get(self.restart.header.epoch, self.restart.validators)
        try:
            require_approved(self.restart, genesis, self.record.members, seated)
        except PeerFault as error:
            missing = sorted(self.record.members.keys() - set(self.restart.approving_members(self.record.members)))
            error.why = f"not signed: {', '.join(missing[:_MAX_NAMES])}{', ...' * (len(missing) > _MAX_NAMES)}"
            error.hint = "Collect more signatures, and accept the file that 'p2pledger network restart assemble' writes"
            raise

    def stall_risks(self) -> list[str]:
        """Return a warning if the new validators' quorum depends on old keys whose vote logs are lost; else nothing."""
        record, validators = self.record, self.restart.validators
        old = {seat.key for each in record.sets.values() for seat in each.members} | {one.key for one in record.reports}
        gone = old - {report.key for report in record.reports if report.knows_votes}
        seats = [seat for seat in validators.members if seat.key in gone]
        if validators.total_weight - sum(seat.weight for seat in seats) >= validators.quorum:
            return []
        names = ", ".join(sorted(seat.name for seat in seats))
        return [f"the restart may have no quorum: the cards of {names} name old keys without a reported vote log"]

    def check_state(self, genesis: Genesis, archive: Archive, final: Entry) -> bool:
        """Compare the members, validators and roots with a node's own. Return False if the node is too far behind.

        Raises PeerFault ``bad_restart`` or ``abandoned_block``.
        """
        record, restart = self.record, self.restart
        if genesis.restarted(restart).excludes(final.block.header):
            raise PeerFault(
                f"this node holds block {final.block.height} as final, and the restart abandons it",
                hint="Propose again with a restart report from this node. To give that block up, move chain.db* away",
                code="abandoned_block",
            )
        last = restart.blocks[-2] if len(restart.blocks) > 1 else record.base
        outcome = _outcome_of(genesis, archive, final, last, record.reports)
        if outcome is None:
            return False
        own = restart_after(genesis, restart.blocks[:-1], last.header, outcome, restart.validators.members, record.hash)
        known = range(record.base.header.epoch, restart.header.epoch + 2)
        sets = {epoch: Epochs(genesis).validators(outcome.version, epoch) for epoch in record.sets if epoch in known}
        seated = Epochs(genesis).validators(outcome.version, restart.header.epoch)
        for what, agrees in (
            ("state", own.header == restart.header),
            ("members", members_of(outcome.version, genesis, seated) == record.members),
            ("validators", sets == record.sets),
        ):
            if not agrees:
                raise PeerFault(f"the restart file and this node disagree about the {what}", code="bad_restart")
        require_seatable(outcome.version, restart.validators)
        return True


def propose(
    genesis: Genesis,
    archive: Archive,
    final: Entry,
    base: Block,
    reports: Sequence[Report],
    seats: Sequence[tuple[Validator, Contact]],
) -> Plan:
    """Build a restart plan on a stopped node, from the survivors' reports and the new validator seats.

    ``final`` is the node's newest final block, and ``base`` its newest one with a finality certificate. Raises
    InvalidInput or PeerFault.
    """
    assert final.outcome is not None
    if genesis.restart_above(final.block.height) is not None:
        hint = "Propose the restart from a node that has run since then"
        raise InvalidInput(
            "this node's chain ends before the network's previous restart", hint=hint, code="node_behind"
        )
    _require_reports_of(genesis, reports)
    epochs = Epochs(genesis)
    known = range(base.header.epoch, epochs.epoch_after(final.block.height) + 2)
    sets = {epoch: epochs.validators(final.outcome.version, epoch) for epoch in known}
    path = choose(genesis, base.header, reports, sets).path
    last = path[-1] if path else base
    outcome = _outcome_of(genesis, archive, final, last, reports)
    if outcome is None:
        hint = "Propose the restart from another surviving node"
        raise InvalidInput("no restart report proves this node's newest final block", hint=hint, code="no_certificate")
    contacts = tuple(contact for _, contact in seats)
    seated = epochs.validators(outcome.version, epochs.epoch_after(last.height))
    record = Record(base, tuple(reports), sets, members_of(outcome.version, genesis, seated), contacts)
    restart = restart_after(genesis, path, last.header, outcome, [seat for seat, _ in seats], record.hash)
    require_seatable(outcome.version, restart.validators)
    return Plan(genesis.hash, restart, record)


def _require_reports_of(genesis: Genesis, reports: Sequence[Report]) -> None:
    for report in reports:
        if report.genesis_hash != genesis.hash:
            raise PeerFault(f"the report of {report.name} is about another network or restart", code="wrong_genesis")


def _outcome_of(
    genesis: Genesis, archive: Archive, final: Entry, last: Block, reports: Sequence[Report]
) -> Outcome | None:
    """Execute the blocks after a node's newest final one up to ``last``. Return None if any is unavailable."""
    blocks = {block.id: block for report in reports for block in report.blocks}
    wanted = last.id
    while wanted != final.id:  # A node that is a little behind holds the missing blocks as not yet final.
        if wanted not in blocks and (data := archive.block(wanted)) is not None:
            blocks[wanted] = Block.decode(data)
        if wanted not in blocks or blocks[wanted].height <= final.block.height:
            return None
        wanted = blocks[wanted].header.parent
    path, outcome = path_between(final.id, last.id, blocks), final.outcome
    if path is None or outcome is None:
        return None
    sent = {digest: data for report in reports for digest, data in report.batches.items()}
    for block in path:
        batches = {digest: archive.batch(digest) or sent.get(digest) for digest in block.digests}
        if None in batches.values():
            return None
        if (block.header.parent_state_root, block.header.parent_receipts_root) != outcome.roots:
            raise PeerFault(f"block {block.height} cannot be executed on this node's state", code="foreign_state_root")
        columns = [scan_stored_batch(genesis, digest, data) for digest, data in batches.items()]
        outcome = execute_block(outcome.version, columns, header=block.header, spec=Chainspec.of(genesis))
    return outcome
