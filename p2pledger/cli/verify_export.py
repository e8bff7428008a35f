"""p2pledger verify --export: whether exported files say what the validators signed. It needs no node."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from p2pledger.cli.output import emit, say, table
from p2pledger.cli.walk import walk
from p2pledger.data.checking import check_part, indexed, ledger_parts, stored
from p2pledger.data.export import Part, parts_in
from p2pledger.data.formats import FORMATS
from p2pledger.data.register_proofs import check_proofs, proofs_path
from p2pledger.data.tables import TABLES
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.server.index.past import Past

__all__ = ["check_export"]


def check_export(out: Path, known: bytes | None, *, as_json: bool) -> None:
    """Prints a verdict for each file. Exit code 1 unless all are proved."""
    parts = {
        part.path: (each, part) for each in TABLES.values() for form in FORMATS for part in parts_in(out, each, form)
    }
    if not parts:
        hint = "Name the folder that was given to 'p2pledger export --out'"
        raise InvalidInput("there is no export here", where=str(out), hint=hint, code="no_file")
    verdicts: list[dict[str, Any]] = []
    genesis_hash, past, height, block, is_signed = known, None, 0, b"", True
    with ExitStack() as stack:
        if ledger := ledger_parts(out):
            past, height = _judged(stack, ledger, known)
            genesis_hash, block = past.genesis.hash, past.index.block_at(height) or b""
            is_signed = past.genesis.engine == "simplex"
        reached: dict[tuple[str, str], int] = {}
        # Also files of other names: a query over the folder would read them.
        for path in sorted(path for name in TABLES for form in FORMATS for path in (out / name).glob(f"*.{form}")):
            try:
                if path not in parts:
                    raise PeerFault("no export gives a file this name", code="no_proof")
                each, part = parts[path]
                if each.is_history:
                    before, reached[each.name, path.suffix] = reached.get((each.name, path.suffix)), part.last
                    if before not in (None, part.first - 1):
                        raise PeerFault(f"the file before it ends at height {before}", code="broken_chain")
                if past is not None:
                    sentence = check_part(past, height, each, part)
                elif each.name == "register" and proofs_path(part).exists():
                    genesis_hash, sentence = check_proofs(part, genesis_hash)
                else:
                    raise PeerFault("the export has neither the table ledger nor proofs of this file", code="no_proof")
                verdicts.append({"file": str(path), "ok": True, "reason": "", "sentence": sentence})
            except PeerFault as fault:
                verdicts.append({"file": str(path), "ok": False, "reason": fault.code, "sentence": str(fault)})
    ok = all(verdict["ok"] for verdict in verdicts)
    if as_json:
        about = {"genesis_hash": (genesis_hash or b"").hex(), "genesis_known": known is not None}
        emit(
            "p2pledger.verify.export/1",
            {"ok": ok, **about, "block": block.hex(), "signed_final": is_signed, "files": verdicts},
        )
    else:
        lines = [(each["file"], "proved" if each["ok"] else "NOT PROVED", each["sentence"]) for each in verdicts]
        print(table(("file", "verdict", ""), lines))
    if genesis_hash:
        say(f"genesis {genesis_hash.hex()} ({'as known here' if known else 'compare it with the one that you know'})")
    if not is_signed:
        say(f"nobody signs finality under this engine: compare block {block.hex()} of height {height} with a node")
    if not ok:
        raise SystemExit(1)


def _judged(stack: ExitStack, ledger: list[Part], known: bytes | None) -> tuple[Past, int]:
    """An index of the exported blocks, judged as a node's store is, and the height up to which they are proved."""
    scratch = Path(stack.enter_context(TemporaryDirectory(prefix="p2pledger-verify-")))
    with stored(ledger, scratch, known) as (genesis, store):
        proved = (step.block.height for step in walk(genesis, store) if step.certificate or genesis.engine != "simplex")
        height = max(proved, default=0)
    return stack.enter_context(indexed(genesis, scratch)), height
