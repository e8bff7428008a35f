"""p2pledger cluster snapshot and restore: save the state of a cluster, and return to it."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.operating.cluster import ask
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, emit, list_command, print_rows, say, wants_csv

__all__ = ["restore", "snapshot"]


@list_command
def snapshot(
    name: Annotated[str, typer.Argument(help="What to call it: letters, digits, spaces and any of _ . + -")] = "",
    listed: Annotated[bool, typer.Option("--list", help="Only show the snapshots that there are.")] = False,
    delete: Annotated[bool, typer.Option("--delete", help="Delete the snapshot of this name.")] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Keep a running cluster as it is, under a name, for cluster restore.

    All nodes come to rest at one final height for a moment, and go on. Their blocks, votes and clocks are kept in the
    cluster's directory.

    \b
    Examples: p2pledger cluster snapshot opening
              p2pledger cluster snapshot --list
              p2pledger cluster snapshot opening --delete
    """
    import trio

    from p2pledger.cluster.consortium import load_genesis
    from p2pledger.cluster.control import request
    from p2pledger.cluster.snapshots import remove
    from p2pledger.primitives.errors import InvalidInput

    load_genesis(directory)
    if bool(name) == listed:
        hint = "Such as: p2pledger cluster snapshot opening"
        raise InvalidInput("name a snapshot, or ask for the --list", hint=hint, code="usage")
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
    """Put a cluster back to a snapshot: all its nodes, with their blocks, votes and clocks.

    What came after the snapshot is lost. One node alone cannot go back, for it would contradict its own votes. Programs
    that are connected should connect anew.

    \b
    Example: p2pledger cluster restore opening
    """
    from p2pledger.cluster.directory import ClusterState, refuse_institution
    from p2pledger.cluster.snapshots import restore_at_rest

    refuse_institution(directory)
    state = ClusterState.load(directory)
    if state is not None and state.supervisor.is_alive:
        ask(directory, "restore", name, as_json)
        return
    restore_at_rest(directory, name)
    _show(directory, as_json)
    say(f"The cluster does not run. When it starts, it goes on from {name!r}")


def _show(directory: Path, as_json: bool) -> None:
    from dataclasses import asdict
    from datetime import UTC, datetime

    from p2pledger.cluster.snapshots import snapshots_in

    found = snapshots_in(directory)
    if as_json:
        emit("p2pledger.cluster.snapshots/1", {"snapshots": [asdict(one) for one in found]})
        return
    if not found:
        say("There is no snapshot")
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
