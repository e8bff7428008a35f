"""Checks a replacement of an application's version, which no vote has seen, against a node's final blocks."""

from __future__ import annotations

from pathlib import Path

from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.institution import stored_nodes
from p2pledger.engine.directory.applications import allow_installed, is_new_replacement
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.oversight.verification.stores import audit_store
from p2pledger.primitives.applications.code import ApplicationCode, allow_code
from p2pledger.primitives.errors import InvalidInput


def require_same_history(directory: Path, code: ApplicationCode) -> None:
    """Raise InvalidInput ``bad_application`` unless the blocks of a directory's nodes replay with a new replacement.

    This process then runs the replacement, so it must not go on after an error.
    """
    genesis = load_genesis(directory)
    for name, seat in stored_nodes(directory).items():
        folder = node_directory(directory, name)
        if is_new_replacement(folder, code) and (folder / CHAIN_FILE).exists():
            allow_installed(folder, genesis)
            allow_code(genesis.network_id, code)
            if findings := audit_store(genesis, folder, node_key=seat.key, name=name).findings:
                raise InvalidInput(
                    f"the blocks of {name} do not replay with this replacement",
                    where=code.path,
                    why=findings[0],
                    hint="It must give the same results for all earlier blocks. Nothing was installed",
                    code="bad_application",
                )
