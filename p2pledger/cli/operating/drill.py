"""p2pledger node drill: test a backup, without touching the network."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, ApplicationsOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit

if TYPE_CHECKING:
    from p2pledger.oversight.verification.drill import Drill


@command
def drill(
    file: Annotated[Path, typer.Argument(help="The file that 'node backup' wrote.")],
    member_key: Annotated[
        Path | None,
        typer.Option(
            "--member-key", metavar="FILE", help="Also check that this copy of the member key fits and signs."
        ),
    ] = None,
    directory: Annotated[
        Path | None,
        typer.Option(
            "--directory",
            "-d",
            envvar="P2PLEDGER_DIRECTORY",
            help="The institution whose backup it must be.",
        ),
    ] = None,
    as_json: JsonOption = False,
    application: ApplicationsOption = None,
) -> None:
    """Restore a backup into a temporary folder, verify it, and report its age.

    It contacts no node, and leaves no file. The folder is beside the backup, or else in TMPDIR. The exit code is 1 if
    a check fails, and 3 if the file is too damaged to restore or the directory holds no institution.
    An application's versions come from --application or the directory's node: code in the backup is never run.

    \b
    Example: p2pledger node drill alpha.backup --member-key Alpha.json -d alpha
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.directory import is_institution
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.engine.directory.applications import allow_installed
    from p2pledger.oversight.verification.drill import drill_backup
    from p2pledger.primitives.hashing import KEY_CHECK_TAG
    from p2pledger.primitives.text.display import escape_invisible

    keypair = KeyFile.load(member_key).keypair if member_key else None
    if keypair is not None:
        keypair.sign(KEY_CHECK_TAG + bytes(32))  # Any prompt comes before the long part.
    if directory is None and is_institution(DEFAULT_DIRECTORY):
        directory = DEFAULT_DIRECTORY
    own = None
    if directory is not None:
        institution = Institution.load(directory)
        own = institution.card, load_genesis(directory)
        allow_installed(institution.node_folder, own[1])
    result = drill_backup(file, application)
    findings, card = list(result.findings), result.card
    if own is not None:
        if (own[0].name, own[1].network_id) != (card.name, result.genesis.network_id):
            findings.append(f"it is a backup of {card.name} in {result.genesis.name}, and not of {directory}")
        elif own[1].hash != result.genesis.hash:
            findings.append(f"it and {directory} record different restarts of the network")
        else:
            card = own[0]  # The member key may have been rotated since the backup.
    if keypair is not None and keypair.public_key.hex() != card.member_key:
        findings.append(f"{member_key} is not the member key in the card of {card.name}")
    _show(file, result, [escape_invisible(finding) for finding in findings], as_json)
    if findings:
        raise SystemExit(1)


def _show(file: Path, result: Drill, findings: list[str], as_json: bool) -> None:
    age_s = max(0, int(time.time() - result.time_ms / 1_000))
    name, genesis_hash = result.card.name, result.genesis.hash.hex()
    if as_json:
        about = {"file": str(file), "ok": not findings, "name": name, "genesis_hash": genesis_hash}
        times = {"time_ms": result.time_ms, "age_s": age_s, "block_time_ms": result.block_time_ms}
        state = {"height": result.height, "state_root": result.state_root, "findings": findings}
        emit("p2pledger.node.drill/1", about | times | state)
        return
    print(f"name          {name}\ngenesis hash  {genesis_hash}")
    print(f"made          {_time_text(result.time_ms)}, {_age_text(age_s)} ago")
    newest = f", from {_time_text(result.block_time_ms)}" if result.block_time_ms else ""
    print(f"height        {result.height:,}{newest}")
    if result.state_root:
        print(f"state root    {result.state_root}")
    for finding in findings:
        print(f"FAILED        {finding}")
    if not findings:
        echo(f"{file} restores, and its blocks and snapshots are sound")


def _time_text(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ms // 1_000))


def _age_text(age_s: int) -> str:
    for unit, unit_s in ("day", 86_400), ("hour", 3_600), ("minute", 60):
        if age_s >= 2 * unit_s:
            return counted(age_s // unit_s, unit)
    return counted(age_s, "second")
