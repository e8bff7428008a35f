"""p2pledger verify: check stores, finality proofs and exports offline."""

from __future__ import annotations

from dataclasses import asdict
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, AcceptBlockOption, ApplicationsOption, DirectoryOption, JsonOption
from p2pledger.cli.output import command, echo, emit, table

if TYPE_CHECKING:
    from p2pledger.engine.ledger.finality import TrustedGenesis


@command
def verify(
    node: Annotated[str, typer.Argument(help="A node's name; by default all nodes of the cluster.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    certificate: Annotated[
        Path | None, typer.Option("--certificate", help="Verify this finality certificate instead of stores.")
    ] = None,
    genesis_hash: Annotated[
        str,
        typer.Option(
            "--genesis-hash", metavar="HEX", help="The genesis hash, for verifying files; by default the directory's."
        ),
    ] = "",
    as_json: JsonOption = False,
    export: Annotated[
        Path | None,
        typer.Option("--export", metavar="FOLDER", help="Verify the output of 'report export' instead of stores."),
    ] = None,
    accept_block: AcceptBlockOption = None,
    application: ApplicationsOption = None,
    installed: Annotated[
        bool, typer.Option("--installed", help="Run the application's copies in the directory. Only if you trust it.")
    ] = False,
) -> None:
    """Verify stored data offline: checksums, linkage, certificates and signatures. All blocks are re-executed.

    Exit code 1 if anything is wrong; the damaged block is named. The store of a running node is copied first.
    With --certificate a file is checked instead, which needs only the genesis hash.
    A network with an application needs --application for each version, or --installed to run the directory's copies.
    """
    from p2pledger.oversight.verification.stores import DAMAGE_HINT, Audit, audit_directory
    from p2pledger.primitives.errors import InvalidInput

    if installed:
        from p2pledger.cluster.applications import allow_on_nodes

        allow_on_nodes(directory)
    if application:
        from p2pledger.client.access.consortium import load_genesis
        from p2pledger.engine.directory.applications import allow_applications

        allow_applications(load_genesis(directory), application)
    if export is not None:
        from p2pledger.cli.proofs.verify_export import check_export

        if certificate is not None or node:
            raise InvalidInput("--export cannot be used with a node or with --certificate", code="usage")
        check_export(export, known_genesis(genesis_hash, directory, accept_block), as_json=as_json)
        return
    if certificate is not None:
        from p2pledger.cli.proofs.certificate import check_file

        known = known_genesis(genesis_hash, directory, accept_block)
        check_file(certificate, known, "p2pledger.verify.certificate/1", as_json=as_json)
        return
    if accept_block:
        raise InvalidInput("--accept-block needs --certificate or --export", code="usage")
    audits, unreadable, findings = audit_directory(directory, node)
    sound = [audit for audit in audits if not audit.findings]

    def verdict_of(audit: Audit) -> str:
        if audit.name in unreadable:
            return "UNREADABLE"
        return "DAMAGED" if audit.findings else "sound"

    if as_json:
        emit(
            "p2pledger.verify/1",
            {
                "directory": str(directory),
                "ok": not findings,
                "nodes": [
                    {
                        "name": audit.name,
                        "ok": not audit.findings,
                        "verdict": verdict_of(audit).lower(),
                        "height": audit.height,
                        "first_height": audit.first_height,
                        "executed_from": audit.executed_from,
                        "transactions": audit.transactions,
                        "state_root": audit.state_root,
                        "findings": list(audit.findings),
                        **({"pythons": [asdict(each) for each in audit.pythons]} if audit.pythons else {}),
                    }
                    for audit in audits
                ],
                "findings": findings,
            },
        )
    else:
        rows = [
            (audit.name, verdict_of(audit), audit.height, audit.transactions,
             audit.state_root[:16])
            for audit in audits
        ]  # fmt: skip
        print(
            table(("node", "verdict", "height", "transactions", "state root"), rows, right=("height", "transactions"))
        )
        for audit in sound:
            if audit.executed_from > 1:
                kept = f"{audit.name} keeps blocks from height {audit.first_height} on"
                echo(f"  {kept}; executed from height {audit.executed_from}, on a proved snapshot")
        pythons = max((audit.pythons for audit in audits), key=len, default=())
        for line, later in zip_longest(pythons, pythons[1:]):
            blocks = f"{line.height:,} to {later.height - 1:,}" if later else f"from {line.height:,} on"
            echo(f"  blocks {blocks} ran in Python {' or '.join(line.versions)}")
        for finding in findings:
            echo(f"  {finding}")
        if any(verdict_of(audit) == "DAMAGED" for audit in audits):
            echo(f"next: {DAMAGE_HINT}")
    if findings:
        raise SystemExit(1)


def known_genesis(text: str, directory: Path, accepted: list[str] | None = None) -> TrustedGenesis:
    """Return the trust anchor for a verification: the genesis hash in ``text``, or else the directory's genesis.

    Unlike its hash alone, the genesis can also verify files from before a network restart. It comes with the blocks
    that the directory has pinned or stored, and those that the user has ``accepted`` as HEIGHT:HASH. Raises
    InvalidInput if there is neither.
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.trust_anchor import load_trust_anchor
    from p2pledger.engine.directory.config import GENESIS_FILE
    from p2pledger.engine.directory.trusted_header import parse_trusted_block
    from p2pledger.primitives.errors import InvalidInput

    genesis = None if text or not (directory / GENESIS_FILE).is_file() else load_genesis(directory)
    if genesis is not None and genesis.engine == "simplex":
        blocks = frozenset(map(parse_trusted_block, accepted or ()))
        return load_trust_anchor(directory, genesis, lambda sentence: echo(f"warning: {sentence}"), blocks)
    if accepted:
        raise InvalidInput("--accept-block needs the directory of a simplex network, and no genesis hash", code="usage")
    if known := genesis or known_hash(text, directory):
        return known
    why = "anybody can found a network, and prove anything in it"
    hint = "Give the genesis hash, which you get from a member and not from the file, or the network's --directory"
    raise InvalidInput("the network that the file must belong to is not named", why=why, hint=hint, code="usage")


def known_hash(text: str, directory: Path) -> bytes | None:
    """Return the genesis hash in ``text``, or else that of the directory's genesis; None if there is neither."""
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.engine.directory.config import GENESIS_FILE
    from p2pledger.primitives.errors import InvalidInput

    if not text:
        return load_genesis(directory).hash if (directory / GENESIS_FILE).is_file() else None
    try:
        known = bytes.fromhex(text)
    except ValueError:
        known = b""
    if len(known) != 32:
        raise InvalidInput(
            f"{text!r} is not the hash of a genesis", why="it must have 64 hexadecimal digits", code="usage"
        )
    return known
