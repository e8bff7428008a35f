"""p2pledger cluster logs: show the log of one node, or those of several in time order."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, emit

if TYPE_CHECKING:
    from p2pledger.cluster.logs import LogEntry

_LINES: Final = 40


@command
def logs(
    nodes: Annotated[
        list[str] | None, typer.Argument(metavar="[NODE]...", help="The nodes' names; by default all nodes.")
    ] = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    lines: Annotated[
        int | None,
        typer.Option("--lines", "-n", min=0, help=f"The number of lines to show; {_LINES}, or all with --since."),
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new lines until Ctrl-C.")] = False,
    level: Annotated[
        str, typer.Option("--level", help="The lowest level to show: debug, info, warning, error or critical.")
    ] = "debug",
    events: Annotated[
        list[str] | None, typer.Option("--event", help="Show only this event, such as epoch; may be repeated.")
    ] = None,
    text: Annotated[
        str, typer.Option("--grep", metavar="TEXT", help="Show only lines that contain this text, in any case.")
    ] = "",
    since: Annotated[
        str, typer.Option("--since", metavar="WHEN", help="An age such as 5m, or a date or time by this machine.")
    ] = "",
    as_json: JsonOption = False,
) -> None:
    """Show the last lines of the nodes' logs, merged in time order.

    The lines of a single node are printed as they are stored. For several nodes, --json prints one object for each
    line.

    \b
    Examples: p2pledger cluster logs --follow --level warning
              p2pledger cluster logs CCDC CSDC --event session_closed --since 5m
              p2pledger cluster logs VENUE-A --lines 5
    """
    import time

    from p2pledger.client.access.consortium import node_directory
    from p2pledger.cluster.logs import POLL_S, LogFilter, MergedLog
    from p2pledger.engine.directory.config import LOG_FILE
    from p2pledger.primitives.errors import InvalidInput

    names = nodes or []
    with MergedLog(directory, names, LogFilter.of(level, events or (), text, since)) as log:
        entries = log.read(_LINES if lines is None and not since else lines)
        if len(names) == 1:
            path = node_directory(directory, names[0]) / LOG_FILE
            if not path.exists():
                raise InvalidInput("the node has no log yet", where=str(path), code="no_log")
            if as_json:
                values = {"node": names[0], "path": str(path), "lines": [entry.line for entry in entries]}
                emit("p2pledger.cluster.logs/1", values)
                return
        while True:
            _print(entries, max(map(len, log.names)), is_raw=len(names) == 1, as_json=as_json)
            if not follow:
                return
            time.sleep(POLL_S)
            entries = log.read_new()


def _print(entries: Iterable[LogEntry], name_width: int, *, is_raw: bool, as_json: bool) -> None:
    for entry in entries:
        if as_json:
            values = {"node": entry.node, "time": entry.time, "level": entry.level, "event": entry.event}
            emit("p2pledger.cluster.log-entry/1", {**values, "fields": entry.fields})
        else:
            print(entry.line if is_raw else entry.text(name_width), flush=True)
