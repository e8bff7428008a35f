"""Tests a backup: restores it into a scratch directory, and verifies the result. No socket is opened.

The restored node gets a key that no network knows, and never the member key. So even the remains of a killed drill
cannot act for the institution.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from p2pledger.client.access.cards import InstitutionCard
from p2pledger.cluster.backups import describe_backup, restore
from p2pledger.engine.directory.applications import Applications, allow_applications
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.scratch import SCRATCH_HINT, scratch_directory
from p2pledger.oversight.verification.stores import audit_directory
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError


@dataclass(frozen=True, slots=True)
class Drill:
    """The result of a drill. ``findings`` is empty if the backup is sound. Times are in Unix milliseconds.

    ``block_time_ms`` is the time of the newest block. It is 0 if there is none, or if the backup has findings.
    """

    card: InstitutionCard
    genesis: Genesis
    time_ms: int
    height: int
    block_time_ms: int = 0
    state_root: str = ""
    findings: tuple[str, ...] = ()


def drill_backup(path: Path, application: Applications = None) -> Drill:
    """Restore and verify a backup beside it, or in the temporary directory. Raises like ``restore``.

    The code in a backup is never run, so ``application`` gives the versions that this process does not have yet.
    """
    time_ms, size_bytes = describe_backup(path)
    try:
        with scratch_directory(path.parent, size_bytes) as scratch:
            return _restore_and_verify(path, scratch / "restored", time_ms, application)
    except OSError as error:
        why = error.strerror or str(error)
        raise P2PLedgerError(
            "the drill cannot write its files", why=why, hint=SCRATCH_HINT, code="file_system"
        ) from None


def _restore_and_verify(path: Path, directory: Path, time_ms: int, application: Applications) -> Drill:
    institution, height = restore(path, directory)
    card, genesis = institution.card, institution.node_genesis()
    allow_applications(genesis, application)
    if not height:
        return Drill(card, genesis, time_ms, height)
    [audit], _, _ = audit_directory(directory)
    if audit.findings:
        return Drill(card, genesis, time_ms, height, findings=audit.findings)
    with closing(FinalBlockReader(institution.node_folder, genesis.network_id, None)) as blocks:
        block_time_ms = Block.decode(blocks.block(height)).header.time_ms
    return Drill(card, genesis, time_ms, height, block_time_ms, audit.state_root)
