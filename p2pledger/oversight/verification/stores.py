"""Verifies a node's store offline. Only the genesis is trusted.

First the checksum of every row is compared (storage.verify). Then the final chain is replayed from the genesis
(``walk.py``), and the resulting receipts must equal the stored ones. Under simplex, a quorum must also have signed the
newest finalisation, which proves all blocks below it through the parent links.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.institution import stored_nodes
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore, replay_cache_bytes
from p2pledger.engine.server.store.store_copies import readable_store_directory
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store, verify_directory
from p2pledger.market.conditions.applications import python_history
from p2pledger.market.serving.environment import explain_other_result
from p2pledger.oversight.verification.walk import closing_of, genesis_step, walk
from p2pledger.primitives.applications.code import reload_code
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.responses.applications import PythonLine

DAMAGE_HINT: Final = (
    "Delete nothing. After a start, a node looks for damaged blocks and snapshots and repairs them from its peers; "
    "'p2pledger docs storage' covers other damage"
)
_OTHER_RESULT: Final = (
    "The store may be sound: the application may not be deterministic, or a replacement may give other results"
)
_HOLDER: Final = "p2pledger verify"


@dataclass(frozen=True, slots=True)
class Audit:
    """The result of checking one store. ``findings`` is empty if it is valid. The roots are those after ``height``."""

    name: str
    height: int
    transactions: int
    state_root: str
    findings: tuple[str, ...]
    block_ids: tuple[bytes, ...] = ()
    """The identifiers of the final blocks from ``first_height`` on, for comparing stores with each other."""
    first_height: int = 1
    executed_from: int = 1
    """The first height that was re-executed: 1, or the height after a pruned store's snapshot.

    ``transactions`` counts from this height.
    """
    pythons: tuple[PythonLine, ...] = ()
    """The versions of Python in which the validators have run the network's application, if it has one."""

    def differs_at(self, other: Audit) -> int | None:
        """Return the lowest height at which the two stores have different blocks, or None."""
        first = max(self.first_height, other.first_height)
        pairs = zip(*(each.block_ids[first - each.first_height :] for each in (self, other)), strict=False)
        return next((height for height, (own, others) in enumerate(pairs, first) if own != others), None)


def audit_directory(directory: Path, node: str = "") -> tuple[list[Audit], set[str], list[str]]:
    """Check the store and snapshots of ``node``, or of all nodes of a directory, and compare their final blocks.

    Returns the audits, the names of the nodes whose store could not be read, and all findings.
    """
    genesis = load_genesis(directory)
    seats = stored_nodes(directory)
    if node and node not in seats:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, list(seats)), code="unknown_node")
    audits: list[Audit] = []
    sound: list[Audit] = []
    unreadable: set[str] = set()
    for name in [node] if node else sorted(seats):
        store = node_directory(directory, name)
        if not store.is_dir():
            audits.append(Audit(name, 0, 0, "", (f"{store}: the node's store is missing",)))
            continue
        try:
            audit = audit_store(genesis, store, node_key=seats[name].key, name=name)
            sound += [] if audit.findings else [audit]  # Its blocks are compared, whatever its snapshots are.
            damage = (*_damaged_snapshots(genesis, store), *_damaged_pages(genesis, store))
            audits.append(replace(audit, findings=audit.findings + damage))
        except P2PLedgerError as error:
            if error.code not in ("damaged_store", "wrong_store", "unknown_format", "storage_failed"):
                raise
            if error.code == "storage_failed":
                # The machine refuses it: that says nothing about what is in it.
                unreadable.add(name)
            audits.append(Audit(name, 0, 0, "", (str(error),)))
    findings = [f"{audit.name}: {finding}" for audit in audits for finding in audit.findings]
    for one in sound:
        for other in sound:
            if one.name < other.name and (at := one.differs_at(other)):
                findings.append(f"{one.name} and {other.name} have different final blocks at height {at}")
    return audits, unreadable, findings


def _damaged_snapshots(genesis: Genesis, directory: Path) -> Iterator[str]:
    snapshots = Snapshots(directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
    for path in snapshots.paths():
        try:
            snapshots.check(path)
        except P2PLedgerError as error:
            if path.exists():  # A running node deletes its old snapshots.
                yield str(error)


def _damaged_pages(genesis: Genesis, directory: Path) -> Iterator[str]:
    """Check the state on disk of a stopped node. A running node compacts these files, and scrubs them itself."""
    try:
        lock = DirectoryLock(directory, _HOLDER, reading=True)
    except DirectoryInUse:
        return
    states = StateStore(directory / STATE_FOLDER, genesis.network_id, replay_cache_bytes(directory))
    try:
        if (checkpoint := states.read_checkpoint()) is not None:
            states.resume(checkpoint, is_read_only=True)
            states.scrub()
    except core.StateUnreadable as error:
        yield f"{states.directory}: {error.strerror}. The node rebuilds this folder, which may take a second start"
    finally:
        lock.release()


def audit_store(
    genesis: Genesis,
    directory: Path,
    *,
    node_key: bytes,
    name: str,
    progress: Callable[[int], None] = lambda height: None,
) -> Audit:
    """Verify one node's store in full. If the node is running, a copy is checked.

    Raises WrongStore if the store belongs to another node.
    """
    with readable_store_directory(directory, _HOLDER) as folder:
        if rows := [str(finding) for finding in verify_directory(folder, name=_HOLDER)]:
            # Executing a damaged store would only report the first damage again.
            return Audit(name, 0, 0, "", tuple(rows))
        with Store.open_read_only(folder, network_id=genesis.network_id, node_key=node_key, name=_HOLDER) as store:
            return _walk(genesis, store, name, progress)


def _walk(genesis: Genesis, store: Store, name: str, progress: Callable[[int], None]) -> Audit:
    if genesis.application:
        reload_code(genesis.network_id)
    last = genesis_step(genesis)
    transactions = 0
    finalised = 0
    block_ids = [stored.id for stored in store.blocks(store.first_height, store.anchor_height)]

    def ended(*findings: str) -> Audit:
        root, heights = last.after.state_root.hex(), (store.first_height, store.anchor_height + 1)
        pythons = (
            python_history(last.after.version, Chainspec.of(genesis), last.block.height) if genesis.application else ()
        )
        return Audit(name, last.block.height, transactions, root, tuple(findings), tuple(block_ids), *heights, pythons)

    try:
        for last in walk(genesis, store):
            transactions += len(last.after)
            block_ids.append(last.block.id)
            if last.certificate is not None or genesis.restart_at(last.block.height):
                finalised = last.block.height
            progress(last.block.height)
        height = last.block.height
        if genesis.engine == "simplex" and finalised != height and closing_of(genesis, store, last) is None:
            return ended(f"no certificate proves the final blocks from height {finalised + 1} to {height}")
    except PeerFault as fault:
        has_other_root = "not what its header says" in str(fault)
        if genesis.application and (has_other_root or fault.code == "bad_receipts"):
            parent, height = (last.before, last.block.height) if has_other_root else (last.after, last.block.height + 1)
            if stop := explain_other_result(parent.version, genesis, height):
                raise stop from None
        if genesis.application and has_other_root:
            return ended(f"{fault}. {_OTHER_RESULT}")
        return ended(str(fault))
    return ended()
