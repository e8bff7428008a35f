"""The steps of a restart by agreement in an institution's directory (docs/operating/disaster-recovery.md)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from p2pledger import core
from p2pledger.client.access.cards import InstitutionCard, read_small_file
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.institution import NETWORK_JSON, Institution
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.cluster.restart_choice import Report, report_of
from p2pledger.cluster.restart_plan import Plan, propose
from p2pledger.engine.directory.applications import allow_installed, require_compiled_core
from p2pledger.engine.directory.config import GENESIS_FILE, LOG_FILE, SNAPSHOTS_FOLDER, load_keypair
from p2pledger.engine.directory.contacts import Contacts
from p2pledger.engine.directory.restore_detection import has_later_vote, require_newest_votes, require_original
from p2pledger.engine.directory.signed_files import approvals_text, parse_approvals, read_proposal, write_proposal
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.replay import replay
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.safety_stop import mark_chain_ended, require_no_stop
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore, replay_cache_bytes
from p2pledger.engine.server.store.anchor import scan_stored_batch
from p2pledger.engine.server.store.archive import StoreArchive, load_recovery
from p2pledger.engine.server.store.checkpoints import load_checkpoint
from p2pledger.engine.server.store.snapshots import load_newest_snapshot
from p2pledger.engine.storage.files import write_durably
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import BatchRecord
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair, verify

_MAX_REPORT_BYTES: Final = 2**30
_SIGNATURE_SCHEMA: Final = "p2pledger.restart.signature/1"
_SIGNED_FILE: Final = "restart_signed"
"""The file in an institution's directory with the old and new genesis hashes of the last restart that it signed."""


def restartable_genesis(directory: Path) -> Genesis:
    """Return the genesis of a directory or file. Raises InvalidInput ``wrong_engine`` unless its engine is simplex."""
    genesis = load_genesis(directory)
    if genesis.engine != "simplex":
        why = "its blocks have no finality votes from which to determine the last final block"
        raise InvalidInput(f"a network under {genesis.engine} cannot be restarted", why=why, code="wrong_engine")
    return genesis


@contextmanager
def _stopped_store(institution: Institution, genesis: Genesis) -> Iterator[Store]:
    folder, key = institution.node_folder, bytes.fromhex(institution.card.node_key)
    if not (folder / CHAIN_FILE).exists():
        raise InvalidInput("this node has no blocks", where=str(folder), code="no_store")
    require_compiled_core(genesis)
    allow_installed(folder, genesis)
    with _hinting():
        store = Store.open(
            folder, network_id=genesis.network_id, node_key=key, name="p2pledger network restart", fresh=False
        )
    with store:
        yield store


@contextmanager
def _hinting() -> Iterator[None]:
    try:
        yield
    except P2PLedgerError as error:
        if error.code == "directory_in_use":
            error.hint = "Stop the node first"
        raise


def _final_entry(genesis: Genesis, store: Store) -> Entry:
    snapshots = Snapshots(store.directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
    with suppress(core.StateUnreadable, P2PLedgerError):
        states = StateStore(store.directory / STATE_FOLDER, genesis.network_id, replay_cache_bytes(store.directory))
        if recovery := load_checkpoint(store, snapshots, load_recovery(store), states, is_read_only=True):
            states.scrub()  # Damage must show while the snapshot can still take its place.
            return replay(genesis, StoreArchive(store), recovery)[0].root
    with closing(Journal(store.directory / LOG_FILE, level="warning")) as journal:
        recovery = load_newest_snapshot(store, snapshots, load_recovery(store), journal)
    return replay(genesis, StoreArchive(store), recovery)[0].root


def _own_report(institution: Institution, genesis: Genesis, store: Store) -> Report:
    folder, keypair = institution.node_folder, load_keypair(institution.node_folder)
    require_no_stop(folder)  # After a fork, no argument about quorums holds.
    knows_votes = store.may_vote and not has_later_vote(folder, keypair.public_key)
    try:
        require_original(folder)
        require_newest_votes(folder, *store.vote_log_position())
    except BadConfiguration:
        knows_votes = False
    recovery = replace(load_recovery(store), may_vote=knows_votes)
    report = report_of(genesis, keypair, institution.card.name, StoreArchive(store), recovery)
    mark_chain_ended(folder, genesis)
    return report


def make_report(institution: Institution) -> Report:
    """Return a stopped node's restart report, and permanently bar the node from voting on the current chain."""
    genesis = restartable_genesis(institution.directory)
    with _stopped_store(institution, genesis) as store:
        return _own_report(institution, genesis, store)


def encode_report(report: Report) -> bytes:
    return encode((1, report.values(), [report.batches[digest] for digest in report.digests]))


def load_report(path: Path, genesis: Genesis) -> Report:
    """Read a report file. Raises BadConfiguration unless it is signed and its batches are valid."""
    try:
        with path.open("rb") as file:
            if path.stat().st_size > _MAX_REPORT_BYTES:
                raise PeerFault("it is too large")
            values = decode(file.read(), limit_bytes=_MAX_REPORT_BYTES, what="report")
        fields = Fields(values, what="report", count=3, version=1)
        report = Report.of(fields.value())
        if report.genesis_hash != genesis.hash:
            raise PeerFault("it is about another network, or another restart of this one")
        batches = dict(zip(report.digests, fields.binaries("batches", most=len(report.digests)), strict=True))
        if not all(
            each.valid for each in core.verify_all(scan_stored_batch(genesis, *batch) for batch in batches.items())
        ):
            raise PeerFault("a batch has a bad signature")
    except (OSError, ValueError, PeerFault) as error:
        why = getattr(error, "strerror", "") or str(error)
        what, hint = "the report cannot be used", "Name the files that 'p2pledger network restart report' wrote"
        raise BadConfiguration(what, where=str(path), why=why, hint=hint, code="bad_report") from None
    return replace(report, batches=batches)


def load_plan(path: Path) -> Plan:
    """Read a restart file. Raises BadConfiguration if it is invalid."""
    data = read_small_file(path, "restart file")
    try:
        return Plan.decode(data)
    except (PeerFault, BadConfiguration) as error:
        what = "the restart file cannot be used"
        raise BadConfiguration(what, where=str(path), why=str(error), code="bad_restart") from None


def make_plan(institution: Institution, reports: Sequence[Report], cards: Sequence[InstitutionCard]) -> Plan:
    """Propose a restart from a surviving institution's node, and return the plan.

    The node stores the batches of the kept blocks, so that the other nodes can fetch them from it.
    """
    genesis = restartable_genesis(institution.directory)
    own = next((report for report in reports if report.key.hex() == institution.card.node_key), None)
    if own is None:
        hint = "Propose the restart from the surviving node with the greatest final height, and include its report"
        raise InvalidInput(f"the report of {institution.card.name} is missing", hint=hint, code="usage")
    if len({report.key for report in reports}) < len(reports):
        raise InvalidInput("two restart reports come from the same node", code="usage")
    for card in cards:
        if not card.is_validator:
            raise InvalidInput(f"{card.name} is a {card.kind}, not a validator", code="usage")
    seats = [(Validator(bytes.fromhex(card.node_key), card.weight, card.name), card.contact) for card in cards]
    sent = {digest: data for report in reports for digest, data in report.batches.items()}
    with _stopped_store(institution, genesis) as store:
        plan = propose(genesis, StoreArchive(store), _final_entry(genesis, store), own.blocks[0], reports, seats)
        missing = {digest for block in plan.restart.blocks for digest in block.digests if store.batch(digest) is None}
        batches = [scan_stored_batch(genesis, digest, sent[digest]) for digest in sorted(missing)]
        store.commit([BatchRecord(each.digest, each.maker, each.sequence, each.data) for each in batches])
    return plan


def genesis_before(plan: Plan, genesis: Genesis) -> Genesis:
    """Return the genesis on which a restart plan builds: ``genesis``, or its earlier form if it includes the plan."""
    if plan.genesis_hash == genesis.hash:
        return genesis
    if plan.new_hash in genesis.hashes:
        return replace(genesis, restarts=genesis.restarts[: genesis.hashes.index(plan.new_hash) - 1])
    is_ours = plan.genesis_hash[:8] == genesis.network_id
    raise InvalidInput(
        "this restart is not based on the local genesis" if is_ours else "this restart belongs to another network",
        why=f"it is based on {plan.genesis_hash.hex()}, and the local genesis is {genesis.hash.hex()}",
        hint="Accept restarts in order, and only one of two competing restarts" if is_ours else "",
        code="wrong_genesis",
    )


def check(plan: Plan, directory: Path, known_hash: bytes | None, institution: Institution | None) -> bool:
    """Verify a restart plan, and return whether it could be checked against the state of the institution's node.

    Without that state, the members and old validators in the file are taken on trust, so ``known_hash`` must be given.
    """
    genesis = restartable_genesis(directory)
    if genesis_before(plan, genesis) is not genesis:
        raise InvalidInput("this restart has already been accepted here", code="wrong_genesis")
    _require_hash(plan, known_hash)
    plan.check(genesis)
    is_checked = False
    if institution is not None and institution.card.has_node and (institution.node_folder / CHAIN_FILE).exists():
        with _stopped_store(institution, genesis) as store:
            is_checked = plan.check_state(genesis, StoreArchive(store), _final_entry(genesis, store))
    if not is_checked and known_hash is None:
        raise InvalidInput(
            "no node here has the state against which to check this restart",
            hint="Get the new genesis hash from a surviving member that you trust, over a different channel than the "
            "file, and pass it as --genesis-hash",
            code="usage",
        )
    return is_checked


def own_seat_risks(plan: Plan, institution: Institution) -> list[str]:
    """Return a warning if a restart plan seats this institution with a key that its node does not have."""
    card = institution.card
    return [
        f"the restart seats {card.name} with the key {seat.key.hex()}, but its node has the key {card.node_key}; "
        "send the proposer the present card.toml"
        for seat in plan.restart.validators.members
        if card.has_node and seat.name == card.name and seat.key.hex() != card.node_key
    ]


def _require_hash(plan: Plan, known_hash: bytes | None) -> None:
    if known_hash not in (None, plan.new_hash):
        raise InvalidInput(
            f"this restart has the genesis hash {plan.new_hash.hex()}, not the one that you gave",
            hint="Do not copy the hash from this message. Ask a surviving member for it, and check that you have the "
            "right file",
            code="wrong_genesis",
        )


def sign(plan: Plan, directory: Path, keypairs: Sequence[Keypair], out: Path, *, is_second: bool) -> None:
    """Sign a checked plan, and write the signatures.

    Signing a second plan could split the network, so it requires ``is_second``.
    """
    known = {key for policy in plan.record.members.values() for key, _ in policy.keys}
    for keypair in keypairs:
        if keypair.public_key not in known:
            raise InvalidInput(f"the key {keypair.public_key.hex()} is not a signing key of any member", code="no_key")
    marker = directory / _SIGNED_FILE
    before = marker.read_bytes() if marker.exists() else b""
    if before[:32] == plan.genesis_hash and before[32:] != plan.new_hash and not is_second:
        raise InvalidInput(
            f"this member has signed another restart, with the genesis hash {before[32:].hex()}",
            hint="If all members have given that one up and nobody has accepted it, add --replace",
            code="already_signed",
        )
    approvals = {keypair.public_key: keypair.sign(plan.restart.message) for keypair in keypairs}
    write_durably(marker, plan.genesis_hash + plan.new_hash)
    write_proposal(out, {"schema": _SIGNATURE_SCHEMA, "approvals": approvals_text(approvals.items())}, fresh=True)


def assemble(plan: Plan, files: Sequence[Path]) -> Plan:
    """Return the restart plan with the signatures from these files added.

    Raises InvalidInput if a signature is for another restart.
    """
    approvals = dict(plan.restart.approvals)

    def read(values: Any) -> tuple[tuple[bytes, bytes], ...]:
        return parse_approvals(values["approvals"])

    for path in files:
        for key, signature in read_proposal(path, _SIGNATURE_SCHEMA, read):
            if not verify(key, signature, plan.restart.message):
                raise InvalidInput("this signature is for another restart", where=str(path), code="bad_signature")
            approvals[key] = signature
    return replace(plan, restart=replace(plan.restart, approvals=tuple(sorted(approvals.items()))))


def _accepting(
    plan: Plan, directory: Path, known_hash: bytes | None, institution: Institution | None
) -> Genesis | None:
    """Verify a restart plan and return the genesis with it added; None if the local genesis already has it."""
    genesis = restartable_genesis(directory)
    if plan.new_hash in genesis.hashes:
        _require_hash(plan, known_hash)
        return None
    plan.require_approved(genesis)
    if not (check(plan, directory, known_hash, institution) or genesis.vouches_for(plan.restart)):
        confirm_risk(
            Risk.UNVERIFIED_SIGNERS,
            "too few founders have signed this restart with their original keys, and no node here knows the members, "
            "so whoever made the file may have invented them",
            "Have several members confirm the genesis hash",
        )
    return genesis.restarted(plan.restart)


def accept_in_file(plan: Plan, path: Path, known_hash: bytes | None) -> None:
    """Accept a restart in the bare genesis file of an application or a light client."""
    if (genesis := _accepting(plan, path, known_hash, None)) is not None:
        write_durably(path, genesis.encode())


def accept(plan: Plan, institution: Institution, known_hash: bytes | None) -> None:
    """Accept a restart in an institution's directory. After an interruption, a second call finishes the work.

    If ``unverified-signers`` is accepted, a matching ``known_hash`` suffices without a check of the members.
    """
    directory = institution.directory
    genesis = _accepting(plan, directory, known_hash, institution)
    if genesis is None:
        return
    contacts, height = plan.record.contacts, plan.restart.header.height
    network = replace(institution.network(), genesis=genesis, nodes=contacts, height=height)
    with ExitStack() as stack:
        if institution.card.has_node:
            with _hinting():
                stack.enter_context(institution.lock_node_directory())
            mark_chain_ended(institution.node_folder, load_genesis(directory))
            Contacts.of(contacts, height).save(institution.node_folder)
            write_durably(institution.node_folder / GENESIS_FILE, genesis.encode())
        write_durably(directory / NETWORK_JSON, network.encode())
        write_durably(directory / GENESIS_FILE, genesis.encode())
