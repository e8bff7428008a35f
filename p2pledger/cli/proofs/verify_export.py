"""p2pledger verify --export: print the result of ``verification/exports.py``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from p2pledger.cli.output import echo, emit, table
from p2pledger.oversight.verification.exports import audit_export

if TYPE_CHECKING:
    from p2pledger.engine.ledger.finality import TrustedGenesis


def check_export(out: Path, known: TrustedGenesis, *, as_json: bool) -> None:
    """Prints a verdict for each file. Exit code 1 unless all are proved."""
    found = audit_export(out, known)
    verdicts, genesis_hash, block = found.verdicts, found.genesis_hash, found.block.hex()
    ok = all(verdict["ok"] for verdict in verdicts)
    if as_json:
        about = {"genesis_hash": (genesis_hash or b"").hex(), "genesis_known": True}
        emit(
            "p2pledger.verify.export/1",
            {"ok": ok, **about, "block": block, "signed_final": found.is_signed, "files": verdicts},
        )
    else:
        lines = [(each["file"], "proved" if each["ok"] else "NOT PROVED", each["sentence"]) for each in verdicts]
        print(table(("file", "verdict", ""), lines))
    if genesis_hash:
        echo(f"genesis {genesis_hash.hex()} (as known here)")
    if not found.is_signed:
        echo(f"this engine has no finality certificates: compare block {block} of height {found.height} with a node")
    if not ok:
        raise SystemExit(1)
