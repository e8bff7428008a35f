"""p2pledger node doctor: check the machine, the rules version, and the placement of validators in regions."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, JsonOption
from p2pledger.cli.output import command, echo, emit, table


@command
def doctor(
    directory: Annotated[
        Path | None,
        typer.Option(
            "--directory", "-d", help="The directory whose disk and network to check; by default the current one."
        ),
    ] = None,
    as_json: JsonOption = False,
    network: Annotated[
        Path | None, typer.Option("--network", metavar="FILE", help="A manifest that places validators in regions.")
    ] = None,
) -> None:
    """Check whether this machine is fit to run nodes. Exit code 1 if something would fail.

    It tries a TLS handshake and the SQL that the stores need, and shows how far each index is behind its node.
    For a cluster, an institution or a manifest it also warns of each region whose loss would stop the network.
    For an institution it says who may read, who may issue and whether investors connect.
    For a network on an older rules version it lists the missing corrections, and says how to upgrade.
    It warns when memory or disk would run out within 30 days, and when finished records never leave the state.
    It warns of a failed snapshot, a stopped export that holds back pruning, and an institution's stopped node.
    It warns of retired node keys that are still on disk, a seat that is about to end, and a closed announced port.
    It fails for a safety or storage stop, for damaged blocks, and for a node that hangs, stalls or hears no quorum.
    It shows the peers' releases, and fails if a node's clock differs from theirs by more than max_drift_ms.
    It shows recent latencies and the slowest peers, and warns of a slow disk or signer and of skipped validators.
    """
    import os

    from p2pledger.engine.directory.config import GENESIS_FILE
    from p2pledger.engine.rpc.staleness import allow_stale
    from p2pledger.oversight.verification.access_checks import access_checks
    from p2pledger.oversight.verification.headroom import headroom_checks
    from p2pledger.oversight.verification.machine import check_machine
    from p2pledger.oversight.verification.node_checks import node_checks
    from p2pledger.oversight.verification.region_loss import region_check
    from p2pledger.oversight.verification.rules_advice import retention_check, rules_check

    checks = check_machine((directory or Path()).absolute())
    if directory is None and network is None:
        usual = Path(os.environ.get("P2PLEDGER_DIRECTORY") or DEFAULT_DIRECTORY)
        directory = Path() if Path(GENESIS_FILE).is_file() else usual
    checks += headroom_checks(directory) + node_checks(directory)
    with allow_stale():  # The state of a node without a quorum is still newer than the genesis.
        checks += filter(None, (rules_check(directory), retention_check(directory), region_check(directory, network)))
        checks += access_checks(directory)
    if as_json:
        emit("p2pledger.doctor/1", {"ok": all(check["ok"] for check in checks), "checks": checks})
    else:
        marks = {True: "ok", False: "FAILED"}
        rows = [(one["name"], "WARNING" if one.get("warning") else marks[one["ok"]], one["found"]) for one in checks]
        print(table(("check", "", "found"), rows))
        for item in checks:
            if item["advice"]:
                echo(f"  {item['name']}: {item['advice']}")
    if not all(check["ok"] for check in checks):
        raise SystemExit(1)
