"""Checks exported files against the blocks that the validators signed. It needs no node."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from p2pledger.engine.ledger.finality import TrustAnchor, TrustedGenesis, trusted_hash
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.scratch import SCRATCH_HINT, scratch_directory, total_bytes
from p2pledger.market.index.past import Past
from p2pledger.oversight.data.checking import check_part, indexed, ledger_parts, stored
from p2pledger.oversight.data.export import Part, parts_in
from p2pledger.oversight.data.formats import FORMATS
from p2pledger.oversight.data.register_proofs import check_proofs, proofs_path
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.verification.walk import walk
from p2pledger.primitives.errors import InvalidInput, PeerFault


@dataclass(frozen=True, slots=True)
class ExportAudit:
    """The result for one export. ``block`` and ``height`` are the last proved ones, if it has the table ``ledger``."""

    verdicts: list[dict[str, Any]]
    """The verdict on each file, as a dict with the keys ``file``, ``ok``, ``reason`` and ``sentence``."""
    genesis_hash: bytes | None
    block: bytes
    height: int
    is_signed: bool
    """Whether validators' finality certificates prove the blocks. Only the simplex engine has such certificates."""


def audit_export(out: Path, known: TrustedGenesis) -> ExportAudit:
    """Verify every export file in the folder ``out``. ``known`` is the trusted genesis or its hash, if any."""
    parts = {
        part.path: (each, part) for each in TABLES.values() for form in FORMATS for part in parts_in(out, each, form)
    }
    if not parts:
        hint = "Name the folder that was given to 'p2pledger report export --out'"
        raise InvalidInput("there is no export here", where=str(out), hint=hint, code="no_file")
    verdicts: list[dict[str, Any]] = []
    past, height, block, is_signed = None, 0, b"", True
    genesis_hash = trusted_hash(known)
    with ExitStack() as stack:
        if ledger := ledger_parts(out):
            past, height = _replay(stack, out, ledger, known)
            genesis_hash, block = past.genesis.hash, past.index.block_at(height) or b""
            is_signed = past.genesis.engine == "simplex"
        reached: dict[tuple[str, str], int] = {}
        # Also files of other names: a query over the folder would read them.
        for path in sorted(path for name in TABLES for form in FORMATS for path in (out / name).rglob(f"*.{form}")):
            try:
                if path not in parts:
                    raise PeerFault("this is not the name of an export file", code="no_proof")
                each, part = parts[path]
                if each.spans_blocks:
                    before, reached[each.name, path.suffix] = reached.get((each.name, path.suffix)), part.last
                    if before not in (None, part.first - 1):
                        raise PeerFault(
                            f"it does not continue the previous file, which ends at height {before}",
                            code="broken_chain",
                        )
                if past is not None:
                    sentence = check_part(past, height, each, part)
                elif each.name == "register" and proofs_path(part).exists():
                    genesis_hash, sentence = check_proofs(part, known or genesis_hash)
                else:
                    raise PeerFault(
                        "the export has neither the 'ledger' table nor proofs of this file", code="no_proof"
                    )
                verdicts.append({"file": str(path), "ok": True, "reason": "", "sentence": sentence})
            except PeerFault as fault:
                verdicts.append({"file": str(path), "ok": False, "reason": fault.code, "sentence": str(fault)})
    return ExportAudit(verdicts, genesis_hash, block, height, is_signed)


def _replay(stack: ExitStack, out: Path, ledger: list[Part], known: TrustedGenesis) -> tuple[Past, int]:
    """Validate and index the exported blocks. Return the index, and the height up to which the blocks are proved."""
    needed_bytes = 2 * total_bytes(part.path for part in ledger)  # At least the blocks and their index.
    try:
        scratch = stack.enter_context(scratch_directory(out, needed_bytes))
    except OSError as error:
        what = "the exported blocks cannot be replayed"
        raise StorageFailed(what, where=str(out), why=error.strerror or str(error), hint=SCRATCH_HINT) from None
    with stored(ledger, scratch, known) as (genesis, store):
        proved = genesis.block.header
        for step in walk(genesis, store):
            if isinstance(known, TrustAnchor):
                known.require_no_conflict(step.block.header)
            if step.certificate or genesis.engine != "simplex":
                proved = step.block.header
        if isinstance(known, TrustAnchor) and proved.height:
            known.require_tied(proved, proved)
    return stack.enter_context(indexed(genesis, scratch)), proved.height
