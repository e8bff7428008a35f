"""p2pledger proof certificate: write a finality proof for a block, which anyone can verify offline (simplex)."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, emit

if TYPE_CHECKING:
    from p2pledger.engine.ledger.finality import Finality, TrustedGenesis


@command
def certificate(
    height: Annotated[int, typer.Option("--height", min=1, help="The block to prove final.")],
    out: Annotated[Path, typer.Option("--out", help="The file to write.")],
    node: Annotated[str, typer.Argument(help="The node whose store to read; by default the first validator.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Write a file that proves a block final. Anyone who knows the genesis can verify it.

    \b
    Examples: p2pledger proof certificate --height 7 --out block-7.final
              p2pledger proof verify block-7.final
    """
    from p2pledger.client.access.consortium import load_genesis, node_directory
    from p2pledger.client.access.institution import stored_nodes
    from p2pledger.engine.ledger.finality import check_finality
    from p2pledger.engine.storage.files import write_output
    from p2pledger.oversight.verification.finality import finality_in
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.names import suggest_name

    genesis = load_genesis(directory)
    seats = stored_nodes(directory)
    if node and node not in seats:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, list(seats)), code="unknown_node")
    name = node or sorted(seats)[0]
    proof = finality_in(genesis, node_directory(directory, name), seats[name].key, height)
    data = proof.encode()
    found = check_finality(data, genesis.hash)
    write_output(out, data)
    if as_json:
        emit("p2pledger.certificate/1", {"file": str(out), "bytes": len(data), **_values(found)})
    else:
        print(f"{out}: {len(data):,} bytes prove block {found.header.id.hex()} at height {height} final")


def read_proof(path: Path) -> bytes:
    from p2pledger.primitives.errors import InvalidInput

    try:
        return path.read_bytes()
    except OSError as error:
        raise InvalidInput(f"{path} cannot be read", why=error.strerror or "", code="no_file") from None


def checked[Found](path: Path, check: Callable[[bytes], Found], schema: str, as_json: bool) -> Found:
    """Verify a file and return the result. If it is invalid, print why (as ``schema`` with --json) and exit with 1."""
    from p2pledger.primitives.errors import PeerFault
    from p2pledger.primitives.text.saved_text import diagnose_corruption

    data = read_proof(path)
    try:
        return check(data)
    except PeerFault as fault:
        why = diagnose_corruption(data)
        if as_json:
            values = {"file": str(path), "ok": False, "reason": fault.code, "sentence": str(fault)}
            emit(schema, {**values, "spoilt": why})
        else:
            print(f"{path} proves nothing: {fault.code}\n  {fault}")
            if why:
                print(f"  {why}; ask for the file again, as an attachment or an archive")
        raise SystemExit(1) from None


def check_file(path: Path, genesis_hash: TrustedGenesis, schema: str, *, as_json: bool) -> None:
    """Print what a file proves. If it is invalid, print the reason and exit with code 1."""
    from p2pledger.engine.ledger.finality import check_finality

    found = checked(path, lambda data: check_finality(data, genesis_hash), schema, as_json)
    if as_json:
        values = {"file": str(path), "ok": True, "genesis_known": True, **_values(found)}
        emit(schema, values)
        return
    header, validators = found.header, found.validators
    print(f"block {header.id.hex()} is final")
    print(f"  height {header.height}, epoch {header.epoch}, view {header.view}")
    if found.certified != header:
        print(f"  as an ancestor of the block at height {found.certified.height}")
    print(f"  signed by {format_signers(found)}: {counted(len(found.signers), 'validator')} of {len(validators)}")
    print(f"  genesis {found.genesis_hash.hex()} (as known here)")


def format_signers(found: Finality) -> str:
    """Return the signers of a proof file. One whose name is unverified is shown by its key."""
    from p2pledger.primitives.text.display import escape_invisible

    names = list(found.signers)
    for seat in found.unverified_signers:
        names.remove(seat.name)
    names += [f"key {seat.key.hex()[:16]} (unverified name {seat.name!r})" for seat in found.unverified_signers]
    return escape_invisible(", ".join(names))


def signer_fields(found: Finality) -> dict[str, Any]:
    """Return the JSON fields for the signers of a proof file."""
    unverified = [{"name": seat.name, "key": seat.key.hex()} for seat in found.unverified_signers]
    return {"signers": list(found.signers), "unverified_signers": unverified}


def _values(found: Finality) -> dict[str, Any]:
    header, validators = found.header, found.validators
    return {
        "genesis_hash": found.genesis_hash.hex(),
        "height": header.height,
        "block": header.id.hex(),
        "epoch": header.epoch,
        "view": header.view,
        "time_ms": header.time_ms,
        "parent_state_root": header.parent_state_root.hex(),
        "certified_height": found.certified.height,
        "certified_epoch": found.certified.epoch,
        **signer_fields(found),
        "validators": len(validators),
        "quorum": validators.quorum,
    }
