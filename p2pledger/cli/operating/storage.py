"""p2pledger node storage: show the data that a node retains, and prune it."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_rows
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

app = typer.Typer(help="Show disk use, and prune old blocks.", no_args_is_help=True)

_MIB = 1_048_576


@app.command()
@list_command
def show(directory: DirectoryOption = DEFAULT_DIRECTORY, as_json: JsonOption = False) -> None:
    """Show the heights that each node keeps, and its disk use. The nodes may be running."""
    from p2pledger.engine.server.disk_usage import usage_of
    from p2pledger.engine.storage.reserve import using_reserve

    found = []
    for folder in _folders(directory).values():
        with using_reserve(folder):  # SQLite creates files even to read.
            found.append(usage_of(folder))
    if as_json:
        from dataclasses import asdict

        emit("p2pledger.storage.show/1", {"nodes": [asdict(each) for each in found]})
        return
    rows = [
        (
            each.name,
            each.kind,
            f"{each.first_height} to {each.final_height}" if each.final_height else "none",
            ", ".join(map(str, each.snapshots)) or "none",
            f"{sum(each.bytes.values()) / _MIB:,.1f}",
        )
        for each in found
    ]
    print_rows(("node", "kind", "blocks", "snapshots", ">MiB"), rows)


@app.command()
@command
def prune(
    node: Annotated[str, typer.Argument(help="The node's name.")],
    keep: Annotated[int, typer.Option("--keep", min=1, metavar="BLOCKS", help="The number of recent blocks to keep.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Delete the old blocks of a stopped node, once. They can be recovered only from an archive node.

    On a full disk it works in the space that an institution's node has reserved.

    \b
    Example: p2pledger node storage prune VENUE-A --keep 100000
    """
    from p2pledger.engine.server.disk_usage import usage_of
    from p2pledger.engine.server.store.pruning import lagging_index_height, prune_directory
    from p2pledger.engine.storage.holds import lowest_hold
    from p2pledger.engine.storage.reserve import share_reserve, using_reserve
    from p2pledger.primitives.names import suggest_name

    folders = _folders(directory)
    if node not in folders:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, list(folders)), code="unknown_node")
    try:
        with using_reserve(folders[node]):
            before = usage_of(folders[node])
            blocks = prune_directory(folders[node], keep) if before.final_height else 0
            after = usage_of(folders[node])
            indexed = lagging_index_height(folders[node], after.first_height, after.final_height)
    except P2PLedgerError as error:
        if error.code == "directory_in_use":
            error.hint = "Stop the node first. With keep_blocks in its config.json it prunes while it runs"
        raise
    if blocks:
        share_reserve(folders[node])
    freed = max(0, sum(before.bytes.values()) - sum(after.bytes.values()))
    if as_json:
        values = {"node": node, "blocks": blocks, "freed_bytes": freed, "first_height": after.first_height}
        emit("p2pledger.storage.prune/1", values)
    else:
        pruned = f"{counted(blocks, 'block')} pruned, {freed / _MIB:,.1f} MiB freed"
        print(f"{node}: {pruned}; it answers from height {after.first_height} on")
    if after.final_height - after.first_height < keep:
        return
    if (hold := lowest_hold(folders[node])) is not None and hold.height <= after.first_height:
        echo(f"More blocks stay than --keep asks for: {hold.to_error()}.")
        raise SystemExit(1)
    if indexed is not None:
        echo(
            f"More blocks stay than --keep asks for: the index has only reached height {indexed}. Run the node until "
            f"it has caught up. On a full disk, first delete the files in {folders[node] / 'index' / 'feed'} "
            "(see 'p2pledger docs storage')."
        )
        raise SystemExit(1)
    echo("More blocks stay than --keep asks for: a node prunes only below a snapshot (see 'p2pledger docs storage').")


@app.command("prune-index")
@command
def prune_index(
    node: Annotated[str, typer.Argument(help="The node's name.")],
    keep_days: Annotated[
        int, typer.Option("--keep-days", min=1, metavar="DAYS", help="The number of days of history to keep.")
    ],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Delete old history from the index of a stopped node.

    This includes retired records. Only an archive node can rebuild it.

    \b
    Example: p2pledger node storage prune-index VENUE-A --keep-days 400
    """
    from p2pledger.engine.storage.holds import lowest_hold
    from p2pledger.engine.storage.reserve import using_reserve
    from p2pledger.market.index import pruning
    from p2pledger.primitives.names import suggest_name

    folders = _folders(directory)
    if node not in folders:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, list(folders)), code="unknown_node")
    try:
        with using_reserve(folders[node]):
            base, freed = pruning.prune_index(folders[node], keep_days)
    except P2PLedgerError as error:
        if error.code == "directory_in_use":
            error.hint = "Stop the node first. With index_keep_days in its config.json it prunes while it runs"
        raise
    if as_json:
        emit("p2pledger.storage.prune-index/1", {"node": node, "freed_bytes": freed, "first_height": base + 1})
    else:
        print(f"{node}: {freed / _MIB:,.1f} MiB freed; its index answers from height {base + 1} on")
    if (hold := lowest_hold(folders[node])) is not None and hold.height <= base + 1:
        echo(f"More history may stay than --keep-days asks for: {hold.to_error()}.")
        raise SystemExit(1)


def _folders(directory: Path) -> dict[str, Path]:
    """Return the node directories by name: those of a cluster or an institution, or this single node's."""
    from p2pledger.engine.directory.config import CONFIG_FILE, load_config

    found = [*directory.glob(CONFIG_FILE), *sorted(directory.glob(f"nodes/*/{CONFIG_FILE}"))]
    if not found:
        hint = "Name the directory of a cluster or a node with --directory"
        raise InvalidInput("there is no node here", where=str(directory), hint=hint, code="no_cluster")
    return {load_config(path.parent).name: path.parent for path in found}
