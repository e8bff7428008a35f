"""p2pledger cluster snapshot and restore: save the state of a cluster, and return to it."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.operating.cluster import ask
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, echo, emit, list_command, print_rows, wants_csv


@list_command
def snapshot(
    name: Annotated[str, typer.Argument(help="The snapshot's name: letters, digits, spaces and any of _ . + -")] = "",
    listed: Annotated[bool, typer.Option("--list", help="List the existing snapshots.")] = False,
    delete: Annotated[bool, typer.Option("--delete", help="Delete the named snapshot.")] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Save a running cluster under a name, for 'cluster restore'.

    All nodes pause briefly at the same final height. Their blocks, votes and clocks are saved in the cluster's
    directory.

    \b
    Examples: p2pledger cluster snapshot opening
              p2pledger cluster snapshot --list
              p2pledger cluster snapshot opening --delete
    """
    import trio

    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.client.access.control import request
    from p2pledger.cluster.snapshots import remove
    from p2pledger.primitives.errors import InvalidInput

    load_genesis(directory)
    if bool(name) == listed:
        hint = "For example: p2pledger cluster snapshot opening"
        raise InvalidInput("give a snapshot's name, or --list", hint=hint, code="usage")
    if delete:
        remove(directory, name)
    elif name:
        trio.run(request, directory, "snapshot", name)
    _show(directory, as_json)


@command
def restore(
    name: Annotated[str, typer.Argument(help="The name of the snapshot.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Reset a cluster to a snapshot: all its nodes, with their blocks, votes and clocks.

    Everything after the snapshot is lost. A single node cannot be restored, because it would contradict its own votes.
    Nodes that were added later leave the cluster. It is refused if the network has nodes that the cluster does not run.
    Connected clients should reconnect. The clocks get the snapshot's offset from the machine's clock, not its time.
    Only a running cluster gets the snapshot's faults.

    \b
    Example: p2pledger cluster restore opening
    """
    from p2pledger.client.access.directory import ClusterState, require_not_institution
    from p2pledger.cluster.snapshots import restore_at_rest, world_of

    require_not_institution(directory)
    state = ClusterState.load(directory)
    if state is not None and state.supervisor.is_alive:
        ask(directory, "restore", name, as_json)
        return
    restore_at_rest(directory, name)
    _show(directory, as_json)
    echo(f"The cluster is not running. It will start from {name!r}")
    if faults := "; ".join(world_of(directory, name)[1].faults.sentences()):
        echo(f"A cluster starts without faults. To get the snapshot's ({faults}), restore it again after 'cluster up'")


def _show(directory: Path, as_json: bool) -> None:
    from dataclasses import asdict
    from datetime import UTC, datetime

    from p2pledger.cluster.snapshots import snapshots_in

    found = snapshots_in(directory)
    if as_json:
        emit("p2pledger.cluster.snapshots/1", {"snapshots": [asdict(one) for one in found]})
        return
    if not found:
        echo("There is no snapshot")
    rows = [
        (
            one.name,
            one.height,
            datetime.fromtimestamp(one.time_ms / 1_000, UTC).isoformat("T" if wants_csv() else " ", "seconds"),
            f"{one.size_bytes / 2**20:.1f}",
        )
        for one in found
    ]
    print_rows(("name", ">height", "taken", ">MiB"), rows, is_quiet=True)
